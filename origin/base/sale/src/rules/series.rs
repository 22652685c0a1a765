//! Ends a sale, so that its room can have the next.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Journal, LotOutcome, Particulars, Rules, Sale, SaleLot, SaleRefusal, Terms};
use crate::LotState;

const SUMMARY_TITLE_CHARS: usize = 100;

/// What a clerk says to begin the next sale.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NextSale {
    pub title: Option<String>,
    /// The number of the sale that the clerk means to end.
    pub ends: Option<u32>,
    /// Waiting lots and their maximums may go with it.
    pub drops_waiting: bool,
    /// The names and limits that clerks have entered hold for the next sale too.
    pub keeps_bidders: bool,
}

/// A sale that has ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "EarlierSale")]
pub struct SaleSummary {
    /// Its number in the room, from 1.
    pub sale: u32,
    /// The first 100 characters.
    title: Option<String>,
    /// When its last lot closed, in milliseconds since 1970.
    closed_at: Option<u64>,
    /// The number of its lots.
    lots: usize,
    /// The number of those that were sold.
    sold: usize,
}

impl Sale {
    /// From 1.
    pub fn number(&self) -> u32 {
        self.earlier.saturating_add(1)
    }

    /// A sale without lots and bidders, which entry `seq` begins.
    pub(super) fn following(earlier: u32, terms: Terms, rules: Rules, seq: u64) -> Self {
        let empty = Self { terms, earlier, rules, ..Self::default() };
        Self { first_seq: seq, catalogue: seq, revision: seq, ..empty }
    }

    pub(super) fn begin_next(
        &mut self,
        next: &NextSale,
        journal: &mut Journal,
    ) -> Result<u64, SaleRefusal> {
        let has = |state| self.lots.values().any(|lot: &SaleLot| lot.state() == state);
        if next.ends.is_some_and(|number| number != self.number()) {
            return Err(SaleRefusal::OtherSale);
        }
        if self.lots.is_empty() {
            return Err(SaleRefusal::NoLots);
        }
        if has(LotState::Open) {
            return Err(SaleRefusal::LotsOpen);
        }
        if has(LotState::Waiting) && !next.drops_waiting {
            return Err(SaleRefusal::LotsWaiting);
        }
        let terms = Terms { title: next.title.clone(), ..self.terms.clone() };
        let seq = journal.next_sale(&terms, self.rules, self.number().saturating_add(1));
        let mut following = Self::following(self.number(), terms, self.rules, seq);
        following.began_at = self.began_at;
        following.noticeboard = self.noticeboard.cleared(seq);
        if self.rules != Rules::First {
            following.purchases = self.purchases_at_end();
        }
        let ended = std::mem::replace(self, following);
        for (paddle, bidder) in ended.bidders.iter().filter(|_| next.keeps_bidders) {
            if bidder.entered != Particulars::default() {
                self.enter(paddle, &bidder.entered, journal);
            }
        }
        Ok(seq)
    }

    pub fn summary(&self) -> SaleSummary {
        let closed = || self.lots.values().filter(|lot| lot.outcome.is_some());
        let title = self.terms.title.as_ref();
        SaleSummary {
            sale: self.number(),
            title: title.map(|title| title.chars().take(SUMMARY_TITLE_CHARS).collect()),
            closed_at: closed().filter_map(|lot| lot.listing.closes_at).max(),
            lots: self.lots.len(),
            sold: closed().filter(|lot| lot.outcome == Some(LotOutcome::Sold)).count(),
        }
    }
}
