//! One room without its sale: plain lots, polls, bans, slow mode and the product on show.

use std::collections::{BTreeMap, BTreeSet};

use headwater_sale::to_json;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::poll::PollView;
use super::room_entry::{Ballot, Ban, RoomEntry};
use super::{Action, Lot, LotTerms, Operation, Poll, Product, Refusal, RoomView, SaleRefusal};
use crate::entry::Head;

/// Beyond these, the oldest closed lot or the oldest poll is forgotten; the log keeps it.
pub(super) const LOTS_MAX: usize = 1_000;
pub(super) const POLLS_MAX: usize = 100;
const BANS_MAX: usize = 10_000;

/// The state of one room.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Room {
    /// The end of its log.
    pub head: Head,
    /// By name.
    pub lots: BTreeMap<String, Lot>,
    /// By name.
    pub polls: BTreeMap<String, Poll>,
    /// Subjects that may only listen.
    pub bans: BTreeSet<String>,
    /// The least time between a subject's chat messages.
    pub slow_mode_ms: u64,
    /// The product on show.
    pub product: Option<Product>,
}

impl Room {
    /// Decides an operation, and returns its entry.
    pub(super) fn perform<'a>(
        &'a mut self,
        operation: &'a Operation,
        time: u64,
    ) -> Result<RoomEntry<'a>, Refusal> {
        let Operation { subject, id, action, .. } = operation;
        if self.bans.contains(subject) {
            return Err(Refusal::Banned);
        }
        match action {
            Action::Bid { lot: name, amount, shown } => {
                let lot = self.lots.get_mut(name).ok_or(Refusal::NotOpen)?;
                lot.bid(subject, *amount, time)?;
                let closes_at = lot.closes_at();
                Ok(RoomEntry::Bid {
                    id,
                    subject,
                    lot: name,
                    amount: *amount,
                    shown: *shown,
                    closes_at,
                })
            }
            Action::Vote { poll: name, choice } => {
                let poll = self.polls.get_mut(name).ok_or(Refusal::NotOpen)?;
                let choice = poll.vote(subject, choice)?;
                Ok(RoomEntry::Vote { poll: name, ballot: Some(Ballot { id, subject, choice }) })
            }
            Action::PutLot { lot: name, terms } => self.put_lot(name, terms, time),
            Action::CloseLot { lot: name } => {
                let lot = self.lots.get_mut(name).ok_or(Refusal::NotFound)?;
                lot.close(time)?;
                Ok(lot.entry(name))
            }
            Action::PutPoll { poll: name, question, choices } => {
                self.put_poll(name, Poll::new(question, choices, time))?;
                Ok(RoomEntry::Poll(PollView::new(name, question, choices, time)))
            }
            Action::ClosePoll { poll: name } => {
                let poll = self.polls.get_mut(name).ok_or(Refusal::NotFound)?;
                poll.close()?;
                Ok(poll.entry(name))
            }
            Action::Ban { subject, banned } => {
                self.set_ban(subject, *banned)?;
                Ok(RoomEntry::Ban { ban: Some(Ban { subject, banned: *banned }) })
            }
            Action::SlowMode { interval_ms } => {
                self.slow_mode_ms = *interval_ms;
                Ok(self.slow_mode_entry())
            }
            Action::ShowProduct { product } => {
                self.product.clone_from(product);
                Ok(self.product_entry())
            }
            Action::Sale(_) => Err(SaleRefusal::NoSale.into()),
            Action::PutCountedPoll { .. } | Action::PollResult { .. } => Err(Refusal::NotFound),
        }
    }

    pub(super) fn put_lot<'a>(
        &'a mut self,
        name: &'a str,
        terms: &LotTerms,
        time: u64,
    ) -> Result<RoomEntry<'a>, Refusal> {
        let lot = match self.lots.get(name) {
            Some(known) => known.with_terms(terms, time)?,
            None => Lot::new(terms, time)?,
        };
        if !self.has_slot_for(name) {
            let oldest = self.lot_to_forget(name).ok_or(Refusal::Full)?.clone();
            self.lots.remove(&oldest);
        }
        let lot = self.lots.entry(name.to_owned()).insert_entry(lot).into_mut();
        Ok(lot.entry(name))
    }

    fn has_slot_for(&self, lot: &str) -> bool {
        self.lots.len() < LOTS_MAX || self.lots.contains_key(lot)
    }

    /// The closed lot that must give its slot to `new`.
    pub(super) fn lot_to_forget(&self, new: &str) -> Option<&String> {
        if self.has_slot_for(new) {
            return None;
        }
        let closed = self.lots.iter().filter(|(_, lot)| lot.is_closed());
        closed.min_by_key(|(_, lot)| lot.closes_at()).map(|(name, _)| name)
    }

    pub(super) fn put_poll(&mut self, name: &str, poll: Poll) -> Result<(), Refusal> {
        if self.polls.get(name).is_some_and(Poll::has_votes) {
            return Err(Refusal::Begun);
        }
        self.polls.insert(name.to_owned(), poll);
        if self.polls.len() > POLLS_MAX
            && let Some((oldest, _)) = self.polls.iter().min_by_key(|(_, poll)| poll.opened_at())
        {
            self.polls.remove(&oldest.clone());
        }
        Ok(())
    }

    fn set_ban(&mut self, subject: &str, banned: bool) -> Result<(), Refusal> {
        if !banned {
            self.bans.remove(subject);
        } else if self.bans.len() < BANS_MAX {
            self.bans.insert(subject.to_owned());
        } else {
            return Err(Refusal::Full);
        }
        Ok(())
    }

    pub(crate) fn slow_mode_entry(&self) -> RoomEntry<'_> {
        RoomEntry::SlowMode { interval: self.slow_mode_ms }
    }

    pub(crate) fn product_entry(&self) -> RoomEntry<'_> {
        RoomEntry::Product { product: self.product.as_ref() }
    }

    /// The state, as the API shows it.
    #[must_use]
    pub fn describe(&self) -> Value {
        to_json(&RoomView::of(self))
    }
}
