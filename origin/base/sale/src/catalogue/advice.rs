//! Warns where a catalogue's prices will not be what a clerk may expect.

use super::findings::warning_about;
use super::results::major_units;
use super::{Catalogue, Listing};

/// What a sale's terms say about lots without a `start`.
pub struct Opening<'a> {
    /// The sale's currency, as an ISO 4217 code.
    pub currency: &'a str,
    /// The first step of the table of increments.
    pub first_step: u64,
    /// Whether a start follows from the low estimate.
    pub has_start_percent: bool,
}

impl Catalogue {
    /// Warns about lots that open at the table's first step, and about bids that count per unit.
    pub fn warn_about_prices(&mut self, opening: &Opening) {
        let warnings = [self.low_starts(opening), self.bids_per_unit(opening)];
        self.warnings.extend(warnings.into_iter().flatten());
    }

    fn lots_where(&self, is_meant: impl Fn(&Listing) -> bool) -> Vec<&Listing> {
        self.rows.iter().map(|(_, listing)| listing).filter(|listing| is_meant(listing)).collect()
    }

    fn low_starts(&self, opening: &Opening) -> Option<String> {
        let is_set = |amount: Option<u64>| amount.is_some_and(|amount| amount > 0);
        let lots = self.lots_where(|listing| {
            let is_derived = opening.has_start_percent && is_set(listing.estimate_low);
            !is_set(listing.start) && !is_derived
        });
        let remedy = match opening.has_start_percent {
            true => "give them a `start` or a low estimate",
            false => "give them a `start`, or set `start_percent` in the sale's terms",
        };
        let price = money(opening.first_step, opening.currency);
        warning_about(&format!("lots without a start open at {price}; {remedy}"), &names(&lots))
    }

    fn bids_per_unit(&self, opening: &Opening) -> Option<String> {
        let lots = self.lots_where(|listing| listing.unit.is_some());
        let example = lots.iter().find(|listing| listing.units() > 1).or(lots.first())?;
        let bid = example.start.or(example.estimate_low).filter(|&amount| amount > 0);
        let bid = bid.unwrap_or(opening.first_step);
        let what = format!(
            "bids count per unit: on lot {}, a bid of {} per {} costs {} times that, {}. Leave \
             `unit` empty where a bid is for the whole lot. Lots with a unit",
            example.lot,
            money(bid, opening.currency),
            example.unit.as_deref()?,
            example.units(),
            money(bid.saturating_mul(example.units()), opening.currency),
        );
        warning_about(&what, &names(&lots))
    }
}

fn names(lots: &[&Listing]) -> Vec<String> {
    lots.iter().map(|listing| listing.lot.clone()).collect()
}

/// An amount as a message shows it, such as `5.00 GBP`.
#[must_use]
pub fn money(minor_units: u64, currency: &str) -> String {
    format!("{} {currency}", major_units(minor_units, currency, '.'))
}
