//! Collects a catalogue's lots, with the checks that spreadsheets and JSON share.

use super::findings::{Findings, FirstRows};
use super::form::LOTS;
use super::text::quoted;
use super::{Catalogue, Listing, Mistake};

#[derive(Default)]
pub(super) struct Lots {
    rows: Vec<(usize, Listing)>,
    names: FirstRows<String>,
}

impl Lots {
    /// Adds a lot. Members that had a mistake are empty.
    pub(super) fn add(&mut self, row: usize, listing: Listing, findings: &mut Findings) {
        if let Err(mistake) = listing.check() {
            findings.mistake(mistake.at(row));
        }
        let earlier = self.names.earlier(listing.lot.clone(), row);
        if let Some(first_row) = earlier.filter(|_| !listing.lot.is_empty()) {
            let lot = quoted(&listing.lot);
            let detail = format!("{lot} is also in row {first_row}: give each lot its own name");
            findings.mistake(Mistake::in_column("lot", detail).at(row));
        }
        self.rows.push((row, listing));
    }

    pub(super) fn finish(self, mut findings: Findings) -> Result<Catalogue, Vec<Mistake>> {
        let listings = || self.rows.iter().map(|(_, listing)| listing);
        let waiting = listings().filter(|lot| lot.closes_at.is_some() && lot.opens_at.is_none());
        let waiting: Vec<_> = waiting.map(|listing| listing.lot.clone()).collect();
        let pairs = listings().filter_map(|listing| listing.reserve.zip(listing.estimate_low));
        let high_reserves = pairs.filter(|(reserve, estimate)| reserve > estimate).count();
        let what = "lots with closes_at but no opens_at wait until the clerk opens them";
        findings.warn_about(what, &waiting);
        match high_reserves {
            0 => {}
            1 => findings.warn("1 lot has a reserve above its low estimate".to_owned()),
            count => findings.warn(format!("{count} lots have a reserve above their low estimate")),
        }
        findings.finish(self.rows, &LOTS)
    }
}
