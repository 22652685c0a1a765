//! Puts lots into a sale's catalogue, and keeps that in order.

use std::collections::BTreeSet;

use super::{Journal, Sale, SaleLot, SaleRefusal};
use crate::LotState;
use crate::catalogue::{LOTS_MAX, Listing};

const _: () = assert!(LOTS_MAX == 5_000, "`SaleRefusal::TooManyLots` names the limit");

impl Sale {
    /// Why a listing cannot go into the catalogue at `time`. `index` is its place in its list.
    pub fn objection(
        &self,
        index: usize,
        listing: &Listing,
        updates: bool,
        time: u64,
    ) -> Option<SaleRefusal> {
        let index = u32::try_from(index).unwrap_or(u32::MAX);
        let stays = |known: &SaleLot| !updates || known.state() != LotState::Waiting;
        if self.lots.get(&listing.lot).is_some_and(stays) {
            return Some(SaleRefusal::LotExists { index });
        }
        listing.closes_at.filter(|end| *end <= time).map(|_| SaleRefusal::LotEnded { index })
    }

    fn check_listings(
        &self,
        listings: &[Listing],
        updates: bool,
        time: u64,
    ) -> Result<(), SaleRefusal> {
        let mut names = BTreeSet::new();
        for (index, listing) in listings.iter().enumerate() {
            if !names.insert(&listing.lot) {
                return Err(SaleRefusal::LotExists { index: index as u32 });
            }
            if let Some(objection) = self.objection(index, listing, updates, time) {
                return Err(objection);
            }
            if self.lots.get(&listing.lot).is_some_and(|known| !known.keeps_units_with(listing)) {
                return Err(SaleRefusal::UnitsFixed);
            }
        }
        let added = names.iter().filter(|name| !self.lots.contains_key(**name)).count();
        if self.lots.len() + added > LOTS_MAX { Err(SaleRefusal::TooManyLots) } else { Ok(()) }
    }

    /// Afterwards the listed lots have the list's order. A known lot moves only if that needs it, and
    /// a list of new lots goes to the end.
    pub(super) fn list(
        &mut self,
        listings: &[Listing],
        updates: bool,
        journal: &mut Journal,
    ) -> Result<u64, SaleRefusal> {
        self.check_listings(listings, updates, journal.time)?;
        let first_known = listings.iter().find_map(|listing| self.position_of(&listing.lot, 0));
        // The first position behind the lots that are done.
        let mut next = first_known.unwrap_or(self.order.len());
        for listing in listings {
            let known = self.position_of(&listing.lot, next);
            let position = known.map_or(next, |at| if at < next { next - 1 } else { at });
            self.put(listing, (known, position), journal);
            next = position + 1;
        }
        Ok(journal.seq)
    }

    /// Lists one lot as its entry says.
    pub(super) fn list_at(
        &mut self,
        listing: &Listing,
        position: usize,
        journal: &mut Journal,
    ) -> Result<u64, SaleRefusal> {
        self.check_listings(std::slice::from_ref(listing), true, journal.time)?;
        self.put(listing, (self.position_of(&listing.lot, position), position), journal);
        Ok(journal.seq)
    }

    /// The search begins at `likely`.
    fn position_of(&self, name: &str, likely: usize) -> Option<usize> {
        self.lots.get(name)?;
        let likely = likely.min(self.order.len());
        (likely..self.order.len()).chain(0..likely).find(|at| self.order[*at] == name)
    }

    fn put(
        &mut self,
        listing: &Listing,
        (from, to): (Option<usize>, usize),
        journal: &mut Journal,
    ) {
        let name = from.map_or_else(|| listing.lot.clone(), |from| self.order.remove(from));
        let position = to.min(self.order.len());
        self.order.insert(position, name);
        let seq = journal.listing(listing, position);
        let new = SaleLot { sale: self.number(), ..SaleLot::default() };
        let lot = self.lots.entry(listing.lot.clone()).or_insert(new);
        lot.listing = listing.clone();
        lot.listed = seq;
        lot.revision = seq;
        self.catalogue = seq;
        self.revision = seq;
    }
}
