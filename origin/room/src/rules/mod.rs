//! The replicated state of all rooms: a pure function of the committed batches.
//!
//! Postcard encodes variants and fields by position, and old logs are replayed. So add variants only
//! at the end, and never change what an existing operation does.

mod lot;
mod poll;
mod receipts;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

pub use self::lot::{Lot, LotTerms};
pub use self::poll::Poll;
use self::receipts::Receipts;
pub use self::receipts::{Outcome, Receipt, Refusal};
use crate::entry::{Hash, Head};

/// The highest amount or time: JavaScript's numbers hold it exactly.
pub const INTEGER_MAX: u64 = (1 << 53) - 1;
const ROOMS_MAX: usize = 100_000;
/// Per room. Beyond these, the oldest closed lot or the oldest poll is forgotten; the log keeps it.
const LOTS_MAX: usize = 1_000;
const POLLS_MAX: usize = 100;
const BANS_MAX: usize = 10_000;

/// A request to change a room.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Operation {
    /// The stream's name.
    pub room: String,
    /// Who asks; empty for the operator.
    pub subject: String,
    /// With room and subject, identifies a repeat.
    pub id: String,
    /// What is asked.
    pub action: Action,
}

/// What an [`Operation`] asks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the fields are those of the API")]
pub enum Action {
    Bid { lot: String, amount: u64, shown: Option<u64> },
    Vote { poll: String, choice: Choice },
    PutLot { lot: String, terms: LotTerms },
    CloseLot { lot: String },
    PutPoll { poll: String, question: String, choices: Vec<String> },
    ClosePoll { poll: String },
    Ban { subject: String, banned: bool },
    SlowMode { interval_ms: u64 },
    ShowProduct { product: Option<Product> },
}

/// Something for sale, which pages show beside the video.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Product {
    /// Its name.
    pub title: String,
    /// In minor units.
    pub price: Option<u64>,
    /// A code such as `EUR`.
    pub currency: Option<String>,
    /// Where to buy it.
    pub url: Option<String>,
    /// The URL of its image.
    pub image: Option<String>,
}

impl Action {
    /// The same for a repeat. A bid's `shown` may differ, since each node caps it.
    fn fingerprint(&self) -> u64 {
        let hash = match self {
            Self::Bid { lot, amount, .. } => Hash::key(&["bid", lot, &amount.to_string()]),
            Self::Vote { poll, choice: Choice::Index(index) } => {
                Hash::key(&["vote", poll, &index.to_string()])
            }
            Self::Vote { poll, choice: Choice::Text(text) } => Hash::key(&["vote", poll, text]),
            // The node makes the operator's ids.
            _ => 0,
        };
        hash as u64
    }
}

/// One of a poll's choices.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Choice {
    /// From 0.
    Index(u64),
    /// Its text.
    Text(String),
}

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

/// A new line of a room's log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Line {
    /// The room.
    pub room: String,
    /// Where in the log it begins.
    pub offset: u64,
    /// With its newline.
    pub text: String,
}

/// What the proposer of a batch learns.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Applied {
    /// One for each operation.
    pub receipts: Vec<Receipt>,
    /// The room and the entry of each lot that has closed.
    pub closed: Vec<(String, String)>,
}

/// All rooms.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rooms {
    /// The latest batch's time, in milliseconds since 1970. It never goes back.
    time: u64,
    rooms: BTreeMap<String, Room>,
    /// The rooms with a lot that opens or closes by time.
    timed: BTreeSet<String>,
    /// Bidders may have been locked out by an election since the latest batch.
    leader_changed: bool,
    receipts: Receipts,
}

/// Writes one room's entries at one time.
struct Writer<'a> {
    room: &'a str,
    time: u64,
    lines: &'a mut Vec<Line>,
    closed: &'a mut Vec<(String, String)>,
}

impl Writer<'_> {
    fn write(&mut self, head: &mut Head, body: Value) -> Outcome {
        let (offset, closes_lot) = (head.bytes, body["kind"] == "lot" && body["state"] == "closed");
        let text = head.append(self.room, self.time, body);
        self.closed.extend(closes_lot.then(|| (self.room.to_owned(), text.clone())));
        self.lines.push(Line { room: self.room.to_owned(), offset, text });
        Ok((head.seq, head.hash))
    }
}

impl Rooms {
    /// A room, once the operator has put something into it.
    #[must_use]
    pub fn room(&self, name: &str) -> Option<&Room> {
        self.rooms.get(name)
    }

    /// All rooms, by name.
    pub fn iter(&self) -> impl Iterator<Item = (&String, &Room)> {
        self.rooms.iter()
    }

    /// When the leader must next commit a batch, even an empty one.
    #[must_use]
    pub fn next_due(&self) -> Option<u64> {
        let lots = self
            .timed
            .iter()
            .filter_map(|name| self.rooms.get(name))
            .flat_map(|room| room.lots.values());
        lots.filter_map(Lot::due).min().map(|due| if self.leader_changed { 0 } else { due })
    }

    /// Notes an election. The next batch extends the open lots.
    pub fn leader_changed(&mut self) {
        self.leader_changed = !self.timed.is_empty();
    }

    /// Like [`Self::apply`], from and to postcard. A batch that cannot be read counts as empty.
    pub fn apply_encoded(&mut self, time: u64, batch: &[u8]) -> (Vec<u8>, Vec<Line>) {
        let (applied, lines) =
            self.apply(time, &postcard::from_bytes::<Vec<_>>(batch).unwrap_or_default());
        (postcard::to_stdvec(&applied).unwrap_or_default(), lines)
    }

    /// Opens and closes the lots that are due at the leader's `time`, then applies `batch` in order.
    pub fn apply(&mut self, time: u64, batch: &[Operation]) -> (Applied, Vec<Line>) {
        self.time = self.time.max(time.min(INTEGER_MAX));
        let (time, mut applied, mut lines) = (self.time, Applied::default(), Vec::new());
        let leader_changed = std::mem::take(&mut self.leader_changed);
        self.timed.retain(|name| {
            let Some(Room { head, lots, .. }) = self.rooms.get_mut(name) else { return false };
            let mut writer =
                Writer { room: name, time, lines: &mut lines, closed: &mut applied.closed };
            for (name, lot) in lots.iter_mut() {
                let is_extended = leader_changed && lot.extend(time);
                if lot.advance(time) || is_extended {
                    let _ = writer.write(head, lot.describe(name));
                }
            }
            lots.values().any(|lot| lot.due().is_some())
        });
        for operation in batch {
            let Operation { room, subject, id, action } = operation;
            let key = Hash::key(&[room, subject, id]);
            let asked = action.fingerprint();
            let repeated = self.receipts.get(key).map(|(first, receipt)| match *first == asked {
                true => receipt.clone(),
                false => Receipt { time, outcome: Err(Refusal::IdReused), bid: None },
            });
            let receipt = repeated.unwrap_or_else(|| {
                let mut writer =
                    Writer { room, time, lines: &mut lines, closed: &mut applied.closed };
                let outcome = self.perform(operation, &mut writer);
                let bid = match action {
                    Action::Bid { lot, amount, .. } => Some((lot.clone(), *amount)),
                    _ => None,
                };
                self.receipts.insert(key, asked, Receipt { time, outcome, bid })
            });
            applied.receipts.push(receipt);
        }
        (applied, lines)
    }

    fn perform(&mut self, operation: &Operation, writer: &mut Writer<'_>) -> Outcome {
        let name = &operation.room;
        if !self.rooms.contains_key(name) {
            match operation.action {
                Action::Bid { .. } | Action::Vote { .. } => return Err(Refusal::NotOpen),
                Action::CloseLot { .. } | Action::ClosePoll { .. } => {
                    return Err(Refusal::NotFound);
                }
                _ if self.rooms.len() >= ROOMS_MAX => return Err(Refusal::Full),
                _ => {}
            }
        }
        if matches!(operation.action, Action::PutLot { .. }) {
            self.timed.insert(name.clone());
        }
        let room = self.rooms.entry(name.clone()).or_default();
        let body = room.perform(operation, writer.time)?;
        writer.write(&mut room.head, body)
    }
}

impl Room {
    /// Returns the members of the operation's entry.
    fn perform(
        &mut self,
        Operation { subject, id, action, .. }: &Operation,
        time: u64,
    ) -> Result<Value, Refusal> {
        if self.bans.contains(subject) {
            return Err(Refusal::Banned);
        }
        match action {
            Action::Bid { lot: name, amount, shown } => {
                let lot = self.lots.get_mut(name).ok_or(Refusal::NotOpen)?;
                lot.bid(subject, *amount, time)?;
                Ok(json!({
                    "kind": "bid", "id": id, "subject": subject, "lot": name, "amount": amount, "shown": shown,
                    "closes_at": lot.closes_at(),
                }))
            }
            Action::Vote { poll: name, choice } => {
                let index =
                    self.polls.get_mut(name).ok_or(Refusal::NotOpen)?.vote(subject, choice)?;
                Ok(
                    json!({ "kind": "vote", "id": id, "subject": subject, "poll": name, "choice": index }),
                )
            }
            Action::PutLot { lot: name, terms } => self.put_lot(name, terms, time),
            Action::CloseLot { lot: name } => {
                let lot = self.lots.get_mut(name).ok_or(Refusal::NotFound)?;
                lot.close(time)?;
                Ok(lot.describe(name))
            }
            Action::PutPoll { poll: name, question, choices } => {
                self.put_poll(name, Poll::new(question, choices, time))
            }
            Action::ClosePoll { poll: name } => {
                let poll = self.polls.get_mut(name).ok_or(Refusal::NotFound)?;
                poll.close()?;
                Ok(poll.describe(name))
            }
            Action::Ban { banned: true, .. } if self.bans.len() >= BANS_MAX => Err(Refusal::Full),
            Action::Ban { subject, banned } => {
                if *banned {
                    self.bans.insert(subject.clone())
                } else {
                    self.bans.remove(subject)
                };
                Ok(json!({ "kind": "ban", "subject": subject, "banned": banned }))
            }
            Action::SlowMode { interval_ms } => {
                self.slow_mode_ms = *interval_ms;
                Ok(self.describe_slow_mode())
            }
            Action::ShowProduct { product } => {
                self.product.clone_from(product);
                Ok(self.describe_product())
            }
        }
    }

    fn put_lot(&mut self, name: &str, terms: &LotTerms, time: u64) -> Result<Value, Refusal> {
        let lot = match self.lots.get(name) {
            Some(known) => known.with_terms(terms, time)?,
            None => Lot::new(terms, time)?,
        };
        if self.lots.len() >= LOTS_MAX && !self.lots.contains_key(name) {
            let closed = self.lots.iter().filter(|(_, lot)| lot.is_closed());
            let oldest =
                closed.min_by_key(|(_, lot)| lot.closes_at()).ok_or(Refusal::Full)?.0.clone();
            self.lots.remove(&oldest);
        }
        let described = lot.describe(name);
        self.lots.insert(name.to_owned(), lot);
        Ok(described)
    }

    fn put_poll(&mut self, name: &str, poll: Poll) -> Result<Value, Refusal> {
        if self.polls.get(name).is_some_and(Poll::has_votes) {
            return Err(Refusal::Begun);
        }
        let described = poll.describe(name);
        self.polls.insert(name.to_owned(), poll);
        if self.polls.len() > POLLS_MAX {
            let oldest = self
                .polls
                .iter()
                .min_by_key(|(_, poll)| poll.opened_at())
                .map(|(name, _)| name.clone());
            self.polls.retain(|name, _| Some(name) != oldest.as_ref());
        }
        Ok(described)
    }

    pub(crate) fn describe_slow_mode(&self) -> Value {
        json!({ "kind": "slow-mode", "interval": self.slow_mode_ms })
    }

    pub(crate) fn describe_product(&self) -> Value {
        json!({ "kind": "product", "product": self.product })
    }

    /// The state, as the API shows it.
    #[must_use]
    pub fn describe(&self) -> Value {
        json!({
            "seq": self.head.seq,
            "hash": self.head.hash.to_string(),
            "lots": self.lots.iter().map(|(name, lot)| lot.describe(name)).collect::<Vec<_>>(),
            "polls": self.polls.iter().map(|(name, poll)| poll.describe(name)).collect::<Vec<_>>(),
            "bans": self.bans,
            "slow_mode": self.slow_mode_ms,
            "product": self.product,
        })
    }
}
