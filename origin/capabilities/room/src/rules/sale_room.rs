//! A sale in its room: gives it its commands, and seals and chains the entries that it drafts.

use std::collections::{BTreeSet, VecDeque};

use headwater_sale::{
    Bid, Command, Draft, Journal, PrivateCancellation, PrivateMaximum, Sale, SaleSummary, Source,
    to_json,
};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::effects::{Log, Written};
use super::uploads::Uploads;
use super::{Receipt, Refusal};
use crate::entry::{Head, Members, SALE_VERSION};
use crate::secret::Secret;

/// The results of older ones are only in the log.
const ENDED_SALES_MAX: usize = 500;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct EndedSale {
    pub(crate) summary: SaleSummary,
    /// The ends of the log before and after it.
    pub(crate) entries: (Head, Head),
}

/// What a room with sale terms has besides its [`Room`](super::Room).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SaleRoom {
    pub(crate) sale: Sale,
    pub(crate) secret: Secret,
    pub(super) uploads: Uploads,
    /// The clerk who has last written an entry.
    pub(crate) last_clerk: Option<String>,
    /// Newest first.
    pub(crate) ended: VecDeque<EndedSale>,
}

impl SaleRoom {
    pub(super) fn new(secret: Secret) -> Self {
        Self {
            sale: Sale::default(),
            secret,
            uploads: Uploads::default(),
            last_clerk: None,
            ended: VecDeque::new(),
        }
    }

    /// Has the sale decide a command, and appends its entries.
    pub(super) fn run(
        &mut self,
        command: &Command,
        clerk: Option<&str>,
        log: &mut Log,
    ) -> Result<Written, Refusal> {
        let has_newest_rules = log.effects.has_newest_rules;
        let mut journal =
            Journal::new(log.head.seq, log.time, clerk).with_newest_rules(has_newest_rules);
        let ending = matches!(command, Command::Next(_)).then(|| self.sale.summary());
        let accepted = self.sale.apply(command, &mut journal)?;
        if let Some(summary) = ending {
            self.note_ended(summary, *log.head);
        }
        if let Some(clerk) = clerk {
            self.last_clerk = Some(clerk.to_owned());
        }
        let outbid = journal.outbid.into_iter().filter(|_| has_newest_rules);
        log.effects.outbid.extend(outbid.map(|(lot, paddle)| (log.room.to_owned(), lot, paddle)));
        let mut own = Written::at(*log.head);
        for draft in journal.drafts {
            let written = log.append(self.seal(draft, log.next_seq()));
            if written.seq == accepted.seq {
                own = written;
            }
        }
        Ok(Written { amount: accepted.amount, ..own })
    }

    /// Runs a command that the sale itself has found due.
    pub(super) fn run_due(&mut self, command: &Command, log: &mut Log) {
        let is_accepted = self.run(command, None, log).is_ok();
        debug_assert!(is_accepted, "{command:?} was due");
    }

    fn note_ended(&mut self, summary: SaleSummary, end: Head) {
        let start = self.ended.front().map_or_else(Head::default, |last| last.entries.1);
        self.ended.truncate(ENDED_SALES_MAX - 1);
        self.ended.push_front(EndedSale { summary, entries: (start, end) });
    }

    /// The members of entry `seq`, with the draft's private ones encrypted.
    pub(super) fn seal(&self, draft: Draft, seq: u64) -> Value {
        let mut members = draft.public;
        members["v"] = SALE_VERSION.into();
        if let Some(private) = draft.private {
            self.secret.seal(seq, &mut members, private);
        }
        members
    }

    /// Whether a command bids for a paddle or an account that is banned.
    pub(super) fn is_banned(
        &self,
        command: &Command,
        is_clerks: bool,
        bans: &BTreeSet<String>,
    ) -> bool {
        match command {
            Command::Bid(bid) | Command::Replace { bid, .. } => {
                let account = bid.identity.as_ref().and_then(|identity| identity.subject.as_ref());
                bans.contains(&bid.paddle)
                    || account.is_some_and(|account| bans.contains(account))
                    || is_clerks && self.is_typed_paddle_banned(&bid.paddle, bans)
            }
            Command::LeaveAll(rows) => {
                rows.iter().any(|row| self.is_typed_paddle_banned(&row.paddle, bans))
            }
            _ => false,
        }
    }

    /// A clerk may type a paddle without its zeros.
    pub(crate) fn is_typed_paddle_banned(&self, typed: &str, bans: &BTreeSet<String>) -> bool {
        bans.contains(typed) || bans.contains(&self.sale.paddle_meant(typed))
    }

    /// The `private` that belongs in the receipt of an accepted maximum, or of its cancellation.
    pub(super) fn disclosure(&self, command: &Command, receipt: &Receipt) -> Option<Members> {
        let (seq, _) = receipt.outcome.ok()?;
        let private = match command {
            Command::Bid(bid) if bid.source == Source::Max => {
                let (_, amount) = receipt.bid.as_ref()?;
                let bid = Bid { paddle: self.sale.paddle_meant(&bid.paddle), ..bid.clone() };
                to_json(&PrivateMaximum::of(&bid, *amount))
            }
            Command::CancelMaximum(cancellation) => to_json(&PrivateCancellation::of(cancellation)),
            _ => return None,
        };
        Some(self.secret.salted(seq, private))
    }
}
