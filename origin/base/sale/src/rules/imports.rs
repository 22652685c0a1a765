//! Takes the rows of a file of bidders or of commission bids, all or nothing.

use serde::{Deserialize, Serialize};

use super::{Bid, Commission, Journal, Particulars, Sale, Source};
use crate::Refusal;

/// What would become of a commission bid, after those before it in its file.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Trial {
    pub refusal: Option<Refusal>,
    /// A token or a clerk has given its paddle a name or a limit.
    pub is_known: bool,
    /// The amount of the bidder's maximum that it replaces.
    pub replaces: Option<u64>,
}

impl Commission {
    /// As the bid that follows entry `seq`.
    fn bid(&self, paddle: String, seq: u64) -> Bid {
        Bid {
            id: format!("file-{}", seq + 1),
            lot: self.lot.clone(),
            paddle,
            amount: Some(self.amount),
            source: Source::Max,
            shown: None,
            currency: None,
            identity: None,
        }
    }
}

impl Sale {
    /// A row without a name or a limit keeps what clerks have entered before.
    pub(super) fn enter_all(
        &mut self,
        rows: &[(String, Particulars)],
        journal: &mut Journal,
    ) -> Result<u64, Refusal> {
        self.all_or_nothing(journal, |sale, journal| {
            for (typed, row) in rows {
                let paddle = sale.paddle_meant(typed);
                sale.check_new_bidder(&paddle)?;
                let before = sale.bidders.get(&paddle).map(|bidder| bidder.entered.clone());
                let before = before.unwrap_or_default();
                let name = row.name.clone().or(before.name);
                let bid_limit = row.bid_limit.or(before.bid_limit);
                sale.enter(&paddle, &Particulars { name, bid_limit }, journal);
            }
            Ok(journal.seq)
        })
    }

    pub(super) fn leave_all(
        &mut self,
        rows: &[Commission],
        journal: &mut Journal,
    ) -> Result<u64, Refusal> {
        self.all_or_nothing(journal, |sale, journal| {
            for row in rows {
                let bid = row.bid(sale.paddle_meant(&row.paddle), journal.seq);
                sale.take_bid(&bid, journal)?;
            }
            Ok(journal.seq)
        })
    }

    /// Tries commission bids on a copy of the sale, whose log ends with entry `seq`.
    pub fn try_out(&self, rows: &[Commission], seq: u64, time: u64) -> Vec<Trial> {
        let mut sale = self.clone();
        let mut journal = Journal::new(seq, time, Some(""));
        let mut trials = Vec::new();
        for row in rows {
            let bid = row.bid(sale.paddle_meant(&row.paddle), journal.seq);
            let bidder = self.bidders.get(&bid.paddle);
            let earlier = sale.lot(&bid.lot).and_then(|lot| lot.bidding.maximum_of(&bid.paddle));
            trials.push(Trial {
                refusal: sale.take_bid(&bid, &mut journal).err(),
                is_known: bidder.is_some_and(|bidder| {
                    bidder.token.is_some() || bidder.entered != Particulars::default()
                }),
                replaces: earlier.map(|maximum| maximum.amount),
            });
            journal.drafts.clear();
        }
        trials
    }
}
