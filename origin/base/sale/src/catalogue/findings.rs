//! Collects a catalogue's lots, mistakes and warnings, with the checks that every format shares.

use std::collections::HashMap;

use super::text::quoted;
use super::{Catalogue, LOTS_MAX, Listing, Mistake};

const MISTAKES_MAX: usize = 100;
/// Maximum number of names in one warning.
const NAMES_MAX: usize = 10;

#[derive(Default)]
pub(super) struct Findings {
    rows: Vec<(usize, Listing)>,
    row_by_lot: HashMap<String, usize>,
    mistakes: Vec<Mistake>,
    warnings: Vec<String>,
}

impl Findings {
    pub(super) fn mistake(&mut self, mistake: Mistake) {
        if self.mistakes.len() < MISTAKES_MAX {
            self.mistakes.push(mistake);
        }
    }

    pub(super) fn warn(&mut self, warning: String) {
        self.warnings.push(warning);
    }

    /// Warns about the named things, if there are any.
    pub(super) fn warn_about(&mut self, what: &str, names: &[String]) {
        let shown = names[..names.len().min(NAMES_MAX)].join(", ");
        match names.len() {
            0 => {}
            1..=NAMES_MAX => self.warn(format!("{what}: {shown}")),
            count => self.warn(format!("{what}: {shown} and {} more", count - NAMES_MAX)),
        }
    }

    /// Adds a lot. Members that had a mistake are empty.
    pub(super) fn add(&mut self, row: usize, listing: Listing) {
        if let Err(mistake) = listing.check() {
            self.mistake(mistake.at(row));
        }
        let first_row = *self.row_by_lot.entry(listing.lot.clone()).or_insert(row);
        if first_row != row && !listing.lot.is_empty() {
            let lot = quoted(&listing.lot);
            let detail = format!("{lot} is also in row {first_row}: give each lot its own name");
            self.mistake(Mistake::in_column("lot", detail).at(row));
        }
        self.rows.push((row, listing));
    }

    pub(super) fn finish(mut self) -> Result<Catalogue, Vec<Mistake>> {
        if self.rows.is_empty() && self.mistakes.is_empty() {
            self.mistake(Mistake::in_file("the catalogue has no lots: add at least one"));
        }
        if !self.mistakes.is_empty() {
            return Err(self.mistakes);
        }
        let listings = || self.rows.iter().map(|(_, listing)| listing);
        let waiting = listings().filter(|lot| lot.closes_at.is_some() && lot.opens_at.is_none());
        let waiting: Vec<_> = waiting.map(|listing| listing.lot.clone()).collect();
        let pairs = listings().filter_map(|listing| listing.reserve.zip(listing.estimate_low));
        let high_reserves = pairs.filter(|(reserve, estimate)| reserve > estimate).count();
        let what = "lots with closes_at but no opens_at wait until the clerk opens them";
        self.warn_about(what, &waiting);
        match high_reserves {
            0 => {}
            1 => self.warn("1 lot has a reserve above its low estimate".to_owned()),
            count => self.warn(format!("{count} lots have a reserve above their low estimate")),
        }
        Ok(Catalogue { rows: self.rows, warnings: self.warnings })
    }
}

pub(super) fn too_many_lots() -> Mistake {
    Mistake::in_file(format!("more than {LOTS_MAX} lots: divide them among several sales"))
}
