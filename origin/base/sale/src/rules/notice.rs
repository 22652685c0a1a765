//! The clerk's notice to all bidders, and the pause.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Journal, LotCommand, Sale, SaleRefusal};
use crate::INTEGER_MAX;

/// After a pause, a lot that has this long left needs no more time.
const TIME_ENOUGH_MS: u64 = 5 * 60_000;

/// What the clerk tells everybody. Without a text or a pause there is none.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "SaleNotice")]
pub struct Notice {
    pub text: Option<String>,
    /// Open lots take no bids, and nothing opens or closes by time.
    pub paused: bool,
}

/// The notice as a sale keeps it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Noticeboard {
    text: Option<String>,
    paused_at: Option<u64>,
    /// The entry that last changed it, or 0.
    revision: u64,
}

impl Noticeboard {
    /// For the sale that entry `seq` begins.
    pub(super) fn cleared(&self, seq: u64) -> Self {
        let has_been_used = self.revision > 0;
        Self { revision: if has_been_used { seq } else { 0 }, ..Self::default() }
    }
}

impl Sale {
    pub fn notice(&self) -> Notice {
        Notice { text: self.noticeboard.text.clone(), paused: self.is_paused() }
    }

    /// The entry that last changed the notice; 0 if the room has never had one.
    pub fn notice_revision(&self) -> u64 {
        self.noticeboard.revision
    }

    pub(super) fn is_paused(&self) -> bool {
        self.noticeboard.paused_at.is_some()
    }

    pub(super) fn require_running(&self) -> Result<(), SaleRefusal> {
        if self.is_paused() { Err(SaleRefusal::Paused) } else { Ok(()) }
    }

    pub(super) fn post_notice(&mut self, notice: &Notice, journal: &mut Journal) -> u64 {
        let seq = journal.notice(notice);
        let paused_before = self.noticeboard.paused_at;
        let paused_at = notice.paused.then(|| paused_before.unwrap_or(journal.time));
        self.noticeboard = Noticeboard { text: notice.text.clone(), paused_at, revision: seq };
        self.revision = seq;
        if let Some(began) = paused_before.filter(|began| !notice.paused && *began < journal.time) {
            self.make_up_for_pause(began, journal);
        }
        seq
    }

    /// Gives the lots that end soon the time that they had left. Later ones make way, so that all
    /// still close in their order.
    fn make_up_for_pause(&mut self, began: u64, journal: &mut Journal) {
        let length = journal.time - began;
        let delayed = |time: u64| time.saturating_add(length).min(INTEGER_MAX);
        let unclosed = self.lots.values_mut().filter(|lot| lot.outcome.is_none());
        let mut timed: Vec<_> = unclosed
            .filter_map(|lot| Some((lot.listing.closes_at.filter(|end| *end > began)?, lot)))
            .collect();
        timed.sort_by_key(|(end, _)| *end);
        let mut first_that_stays = journal.time.saturating_add(TIME_ENOUGH_MS);
        for (end, lot) in timed {
            if end >= first_that_stays {
                break;
            }
            first_that_stays = first_that_stays.max(delayed(end) + 1);
            lot.listing.closes_at = Some(delayed(end));
            if let Some(opens_at) = lot.listing.opens_at.filter(|at| !lot.has_opened && *at > began)
            {
                lot.listing.opens_at = Some(delayed(opens_at));
            }
            lot.revision =
                journal.lot(&LotCommand::Extend(delayed(end)), lot, &self.terms, self.rules);
        }
    }
}
