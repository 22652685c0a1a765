//! The terms of a sale: its currency, its table of increments and its buyer's premium.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::INTEGER_MAX;

/// A percent in the unit of [`PremiumBand::rate`].
const RATE_OF_A_PERCENT: u32 = 1_000;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Terms {
    pub title: Option<String>,
    pub currency: String,
    pub increments: Increments,
    /// A lot that closes by time stays open this long after a bid.
    pub extend_by_ms: u64,
    /// By rising `from`.
    pub premium: Vec<PremiumBand>,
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
        let unit = 10_u64.pow(decimals);
        let decade = |scale: u64| {
            [(100, 10), (200, 20), (500, 50)]
                .map(|(from, step)| Band { from: from * scale * unit, step: step * scale * unit })
        };
        let higher = (0..7).flat_map(|power| decade(10_u64.pow(power)));
        Self([Band { from: 0, step: 5 * unit }].into_iter().chain(higher).collect())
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
        let rate = percent * f64::from(RATE_OF_A_PERCENT);
        let is_exact = (rate - rate.round()).abs() < 1e-6;
        ((0.0..=100.0).contains(&percent) && is_exact)
            .then(|| Self { from, rate: rate.round() as u32 })
    }

    /// Without a fraction if it has none, as RFC 8785 writes numbers.
    pub fn percent(self) -> Value {
        match self.rate % RATE_OF_A_PERCENT {
            0 => (self.rate / RATE_OF_A_PERCENT).into(),
            _ => (f64::from(self.rate) / f64::from(RATE_OF_A_PERCENT)).into(),
        }
    }
}

impl Terms {
    /// The premium on a hammer price. Half a minor unit is rounded up.
    pub fn premium_on(&self, hammer: u64) -> u64 {
        let (mut rest, mut sum) = (hammer, 0_u128);
        for band in self.premium.iter().rev() {
            sum += u128::from(rest.saturating_sub(band.from)) * u128::from(band.rate);
            rest = rest.min(band.from);
        }
        let whole = 100 * u128::from(RATE_OF_A_PERCENT);
        u64::try_from((sum + whole / 2) / whole).unwrap_or(INTEGER_MAX)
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
