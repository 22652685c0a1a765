//! What a buyer pays besides the hammer price.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::Terms;
use crate::INTEGER_MAX;

/// A share of an amount, in thousandths of a percent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rate(pub u32);

impl Rate {
    const OF_A_PERCENT: u32 = 1_000;

    /// `None` unless `percent` is from 0 to 100, with three decimals at most.
    pub fn from_percent(percent: f64) -> Option<Self> {
        let rate = percent * f64::from(Self::OF_A_PERCENT);
        let is_exact = (rate - rate.round()).abs() < 1e-6;
        ((0.0..=100.0).contains(&percent) && is_exact).then(|| Self(rate.round() as u32))
    }

    /// Without a fraction if it has none, as RFC 8785 writes numbers.
    pub fn percent(self) -> Value {
        match self.0 % Self::OF_A_PERCENT {
            0 => (self.0 / Self::OF_A_PERCENT).into(),
            _ => (f64::from(self.0) / f64::from(Self::OF_A_PERCENT)).into(),
        }
    }

    pub(super) fn of(self, amount: u64) -> u64 {
        Self::sum([(self, amount)])
    }

    /// The sum of each rate's share of its amount. Half a minor unit is rounded up, once.
    pub(super) fn sum(shares: impl IntoIterator<Item = (Self, u64)>) -> u64 {
        let product = |(rate, amount): (Self, u64)| u128::from(rate.0) * u128::from(amount);
        let sum: u128 = shares.into_iter().map(product).sum();
        let whole = 100 * u128::from(Self::OF_A_PERCENT);
        u64::try_from((sum + whole / 2) / whole).unwrap_or(INTEGER_MAX)
    }
}

/// How a bid has reached the house.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "BidChannel")]
#[serde(rename_all = "lowercase")]
pub enum Channel {
    /// The bidder's own bid or maximum.
    Internet,
    Floor,
    Phone,
    /// A maximum that a clerk has left.
    Commission,
}

impl Channel {
    pub fn name(self) -> &'static str {
        match self {
            Self::Internet => "internet",
            Self::Floor => "floor",
            Self::Phone => "phone",
            Self::Commission => "commission",
        }
    }
}

/// Those of the terms at a lot's hammer. The amounts follow later, since a buyer may be corrected.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Surcharges {
    premium_tax: Option<Rate>,
    pub(super) online_fee: Option<Rate>,
}

/// What a sold lot costs, in minor units.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Cost {
    pub(super) hammer: u64,
    pub(super) premium: u64,
    pub(super) fee: u64,
    pub(super) tax: u64,
    pub(super) total: u64,
}

impl Surcharges {
    pub(super) fn of(terms: &Terms) -> Self {
        Self { premium_tax: terms.premium_tax, online_fee: terms.online_fee }
    }

    pub(super) fn cost(self, hammer: u64, premium: u64, channel: Option<Channel>) -> Cost {
        let online_fee = self.online_fee.filter(|_| channel == Some(Channel::Internet));
        let fee = online_fee.map_or(0, |rate| rate.of(hammer));
        let tax = self.premium_tax.map_or(0, |rate| rate.of(premium.saturating_add(fee)));
        let total = [premium, fee, tax].into_iter().fold(hammer, u64::saturating_add);
        Cost { hammer, premium, fee, tax, total }
    }
}
