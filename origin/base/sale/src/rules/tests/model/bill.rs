//! What the model's buyer pays.

use crate::Terms;

/// 100%, in the unit of a rate.
pub(super) const WHOLE: u64 = 100_000;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Bill {
    pub(crate) hammer: u64,
    pub(crate) premium: u64,
    pub(crate) fee: u64,
    pub(crate) tax: u64,
    pub(crate) total: u64,
}

impl Bill {
    pub(super) fn new(terms: &Terms, hammer: u64, is_online: bool) -> Self {
        let rounded = |share: u64| (share + WHOLE / 2) / WHOLE;
        let rate = |rate: Option<crate::Rate>| rate.map_or(0, |rate| u64::from(rate.0));
        // Each minor unit of the hammer price pays the rate of its own band.
        let rate_at = |amount| {
            let band = terms.premium.iter().rfind(|band| band.from <= amount);
            band.map_or(0, |band| u64::from(band.rate))
        };
        let premium = rounded((0..hammer).map(rate_at).sum());
        let fee = if is_online { rounded(hammer * rate(terms.online_fee)) } else { 0 };
        let tax = rounded((premium + fee) * rate(terms.premium_tax));
        Self { hammer, premium, fee, tax, total: hammer + premium + fee + tax }
    }
}
