//! The terms of a sale: its currency, its table of increments and what buyers pay.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::Rate;
use crate::INTEGER_MAX;
use crate::stored::by_name;

/// The ready tables reach this many powers of ten above 100.
const DECADES: u32 = 7;

// Stored by position: see `stored` to add a field.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Terms {
    pub title: Option<String>,
    pub currency: String,
    pub increments: Increments,
    /// A lot that closes by time stays open this long after a bid.
    pub extend_by_ms: u64,
    /// By rising `from`.
    pub premium: Vec<PremiumBand>,
    /// Of the premium and the online fee.
    #[serde(default, with = "by_name")]
    pub premium_tax: Option<Rate>,
    /// Of the hammer price, if the buyer's own online bid or maximum wins.
    #[serde(default, with = "by_name")]
    pub online_fee: Option<Rate>,
    /// Of the low estimate: the start of a lot that has none.
    #[serde(default, with = "by_name")]
    pub start_percent: Option<Rate>,
    /// The address of the conditions of sale.
    #[serde(default, with = "by_name")]
    pub conditions: Option<String>,
    #[serde(default, with = "by_name")]
    pub logo: Option<String>,
    /// Of the times in a catalogue file.
    #[serde(default, with = "by_name")]
    pub time_zone: Option<String>,
}

/// From this amount on, bids go up by `step`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "Increment")]
pub struct Band {
    pub from: u64,
    pub step: u64,
}

/// The amounts that can be bid: each band's `from`, and its steps up to the next band.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Increments(pub Vec<Band>);

impl Increments {
    /// Steps of 5 to 10 %, for a currency with this many decimals.
    pub fn usual(decimals: u32) -> Self {
        Self::by_decades(decimals, &[(100, 10), (200, 20), (500, 50)])
    }

    /// Bids from 200 to 500 go 200, 220, 250, 280, 300, and likewise in each higher power of ten.
    pub fn two_five_eight(decimals: u32) -> Self {
        let decade = [
            (100, 10),
            (200, 20),
            (220, 30),
            (280, 20),
            (320, 30),
            (380, 20),
            (420, 30),
            (480, 20),
            (500, 50),
        ];
        Self::by_decades(decimals, &decade)
    }

    /// Steps of 5 up to 100, and then the bands of `decade`, again and again at ten times the size.
    fn by_decades(decimals: u32, decade: &[(u64, u64)]) -> Self {
        let unit = 10_u64.pow(decimals);
        let mut bands = vec![Band { from: 0, step: 5 * unit }];
        for power in 0..DECADES {
            let scale = unit * 10_u64.pow(power);
            let band = |(from, step): &(u64, u64)| Band { from: from * scale, step: step * scale };
            bands.extend(decade.iter().map(band));
        }
        Self(bands)
    }

    /// The ready table with this name.
    pub fn named(name: &str, decimals: u32) -> Option<Self> {
        match name {
            "usual" => Some(Self::usual(decimals)),
            "2-5-8" => Some(Self::two_five_eight(decimals)),
            _ => None,
        }
    }

    /// Its name, if it is a ready table.
    pub(super) fn name(&self, decimals: u32) -> Option<&'static str> {
        let is_it = |name: &&str| Self::named(name, decimals).as_ref() == Some(self);
        ["usual", "2-5-8"].into_iter().find(is_it)
    }

    /// The band of `amount`, and where the next begins.
    fn band_of(&self, amount: u64) -> (Band, u64) {
        let later = self.0.partition_point(|band| band.from <= amount);
        let band = later.checked_sub(1).map_or(Band { from: 0, step: 1 }, |at| self.0[at]);
        (band, self.0.get(later).map_or(INTEGER_MAX, |next| next.from))
    }

    /// The highest step that is not above `amount`.
    pub fn round_down(&self, amount: u64) -> u64 {
        let (Band { from, step }, _) = self.band_of(amount);
        amount - (amount - from) % step.max(1)
    }

    /// The lowest step above `amount`.
    pub fn next_above(&self, amount: u64) -> u64 {
        let (Band { step, .. }, end) = self.band_of(amount);
        self.round_down(amount).saturating_add(step.max(1)).min(end)
    }
}

/// The premium on the part of a hammer price from this amount on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PremiumBand {
    pub from: u64,
    /// In thousandths of a percent.
    pub rate: u32,
}

impl PremiumBand {
    /// `None` unless `percent` is from 0 to 100, with three decimals at most.
    pub fn new(from: u64, percent: f64) -> Option<Self> {
        Rate::from_percent(percent).map(|Rate(rate)| Self { from, rate })
    }

    pub fn percent(self) -> Value {
        Rate(self.rate).percent()
    }
}

impl Terms {
    /// The premium on a hammer price. Half a minor unit is rounded up.
    pub fn premium_on(&self, hammer: u64) -> u64 {
        let mut rest = hammer;
        Rate::sum(self.premium.iter().rev().map(|band| {
            let part = rest.saturating_sub(band.from);
            rest -= part;
            (Rate(band.rate), part)
        }))
    }

    /// The start of a lot that has none of its own.
    pub(super) fn start_for(&self, estimate_low: Option<u64>) -> u64 {
        let share = self.start_percent.zip(estimate_low).map_or(0, |(rate, low)| rate.of(low));
        self.increments.round_down(share).max(self.increments.next_above(0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_band_begins_on_its_own_amount_also_between_two_steps_of_the_one_before() {
        let table = Increments(vec![Band { from: 0, step: 30 }, Band { from: 100, step: 25 }]);
        let amounts = [0, 89, 90, 99, 100, 130];
        assert_eq!(amounts.map(|amount| table.round_down(amount)), [0, 60, 90, 90, 100, 125]);
        assert_eq!(amounts.map(|amount| table.next_above(amount)), [30, 90, 100, 100, 125, 150]);
        assert_eq!(table.next_above(INTEGER_MAX), INTEGER_MAX);
    }

    #[test]
    fn the_usual_table_fits_the_currency() {
        assert_eq!(Increments::usual(2).next_above(120_000), 130_000);
        assert_eq!(Increments::usual(0).next_above(20_000), 22_000);
    }

    #[test]
    fn the_table_2_5_8_has_those_digits_in_each_power_of_ten() {
        let table = Increments::two_five_eight(0);
        let bids = std::iter::successors(Some(190), |amount| Some(table.next_above(*amount)));
        let expected = [190, 200, 220, 250, 280, 300, 320, 350, 380, 400, 420, 450, 480, 500, 550];
        assert_eq!(bids.take(expected.len()).collect::<Vec<_>>(), expected);
        assert_eq!(Increments::two_five_eight(2).next_above(220_000), 250_000);
        assert_eq!((table.name(0), table.name(2)), (Some("2-5-8"), None));
    }

    #[test]
    fn each_rate_of_the_premium_applies_to_its_part_of_the_price() {
        let bands = [(0, 26.4), (100_000, 20.0)];
        let premium = bands.map(|(from, percent)| PremiumBand::new(from, percent).unwrap());
        assert_eq!(premium.map(|band| band.percent().to_string()), ["26.4", "20"]);
        let terms = Terms { premium: premium.into(), ..Terms::default() };
        let hammers = [1, 2, 100_000, 150_000];
        assert_eq!(hammers.map(|hammer| terms.premium_on(hammer)), [0, 1, 26_400, 36_400]);
        assert_eq!([-1.0, 100.5, 1.0001].map(|percent| PremiumBand::new(0, percent)), [None; 3]);
    }
}
