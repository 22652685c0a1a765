//! The replicated state of all rooms: a pure function of the committed batches.
//!
//! Postcard encodes variants and fields by position, and old logs are replayed. So add variants only
//! at the end, and never change what an existing operation does. Rules that have changed apply from
//! a cluster's first [`Batch`] with notes, which it commits once all its origins know them.

mod batch;
mod clock;
mod lot;
mod poll;
mod receipts;
mod receivers;
pub(crate) mod sale;
mod sales;
mod schedule;
#[cfg(test)]
mod tests;

use schemars::JsonSchema;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

pub(crate) use self::batch::{Batch, Note, UnknownFormat};
pub(crate) use self::clock::Agenda;
use self::clock::Clock;
pub use self::lot::{Lot, LotTerms};
pub use self::poll::Poll;
use self::receipts::Receipts;
pub use self::receipts::{Outcome, Receipt, Refusal};
pub(crate) use self::receivers::{Receivers, Unreported};
pub use self::sale::SaleRefusal;
use self::sales::Decision;
#[doc(hidden)]
pub use self::sales::SaleAction;
pub(crate) use self::sales::{EndedSale, Request, SaleRoom};
use self::schedule::Schedule;
use crate::entry::{Hash, Head};

/// The highest amount or time: JavaScript's numbers hold it exactly.
pub const INTEGER_MAX: u64 = (1 << 53) - 1;
const ROOMS_MAX: usize = 100_000;
/// Per room. Beyond these, the oldest closed lot or the oldest poll is forgotten; the log keeps it.
const LOTS_MAX: usize = 1_000;
const POLLS_MAX: usize = 100;
/// Names of forgotten lots per room. Beyond it the room takes no further lot.
const FORGOTTEN_MAX: usize = 1_000_000;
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

impl Operation {
    /// A sale's operation as rooms without a sale, and older origins, know it.
    pub(crate) fn as_plain(&self) -> Option<Self> {
        let Action::Sale(action) = &self.action else { return None };
        let (room, subject, id) = (self.room.clone(), self.subject.clone(), self.id.clone());
        Some(Self { room, subject, id, action: action.plain()? })
    }
}

/// What an [`Operation`] asks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the fields are those of the API")]
pub enum Action {
    Bid {
        lot: String,
        amount: u64,
        shown: Option<u64>,
    },
    Vote {
        poll: String,
        choice: Choice,
    },
    PutLot {
        lot: String,
        terms: LotTerms,
    },
    CloseLot {
        lot: String,
    },
    PutPoll {
        poll: String,
        question: String,
        choices: Vec<String>,
    },
    ClosePoll {
        poll: String,
    },
    Ban {
        subject: String,
        banned: bool,
    },
    SlowMode {
        interval_ms: u64,
    },
    ShowProduct {
        product: Option<Product>,
    },
    #[doc(hidden)]
    Sale(Box<SaleAction>),
}

/// Something for sale, which pages show beside the video.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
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
            Self::Sale(action) => return action.fingerprint(),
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
    /// `None` until the first batch with notes. Snapshots have it after the fields above.
    #[serde(skip)]
    extension: Option<Extension>,
    /// By room. Snapshots have them after the extension.
    #[serde(skip)]
    sales: Sales,
    #[serde(skip)]
    schedule: Schedule,
}

pub(crate) type Sales = BTreeMap<String, SaleRoom>;

/// The state that batches with notes add.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Extension {
    clock: Clock,
    /// By room: hashes of the names of closed lots that it no longer lists.
    forgotten: BTreeMap<String, BTreeSet<u64>>,
    /// When rooms were deleted, for as long as their receipts may be remembered.
    deleted: BTreeMap<String, u64>,
    receivers: Receivers,
}

/// What a batch has done.
#[derive(Debug, Default)]
pub(crate) struct Effects {
    pub(crate) applied: Applied,
    /// Rooms that were deleted, before any of the lines.
    pub(crate) deleted: Vec<String>,
    /// Each with the end of its log before it.
    pub(crate) lines: Vec<(Head, Line)>,
    /// The entries that receivers are told of.
    closings: Vec<(String, Unreported)>,
    /// Older origins write these entries too, with a `minimum` that may be 0.
    has_older_format: bool,
}

impl Effects {
    fn write(&mut self, room: &str, head: &mut Head, time: u64, mut body: Value) -> (u64, Hash) {
        if self.has_older_format && body["bids"] == 0 && body["start"] == 0 {
            body["minimum"] = 0.into();
        }
        let (before, closes_lot) = (*head, event_of(&body).is_some());
        let text = head.append(room, time, body);
        if closes_lot {
            self.applied.closed.push((room.to_owned(), text.clone()));
            self.closings.push((room.to_owned(), Unreported { from: before, until: *head }));
        }
        self.lines.push((before, Line { room: room.to_owned(), offset: before.bytes, text }));
        (head.seq, head.hash)
    }

    fn into_lines(self) -> (Applied, Vec<Line>) {
        (self.applied, self.lines.into_iter().map(|(_, line)| line).collect())
    }
}

pub(crate) const LOT_CLOSED: &str = "lot.closed";
pub(crate) const LOT_REOPENED: &str = "lot.reopened";

/// The webhook that reports an entry. A result is reported again when its buyer is corrected.
pub(crate) fn event_of(entry: &Value) -> Option<&'static str> {
    match entry["action"].as_str() {
        _ if entry["kind"] != "lot" => None,
        Some("reopen") => Some(LOT_REOPENED),
        Some("edit") if entry["changes"]["buyer"].is_null() => None,
        _ => (entry["state"] == "closed").then_some(LOT_CLOSED),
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

    /// The rooms whose names follow `name`.
    pub(crate) fn after(&self, name: &str) -> impl Iterator<Item = (&String, &Room)> {
        self.rooms.range::<str, _>((Bound::Excluded(name), Bound::Unbounded))
    }

    /// The end of a room's log, which is empty if there is no such room.
    pub(crate) fn head(&self, name: &str) -> Head {
        self.rooms.get(name).map(|room| room.head).unwrap_or_default()
    }

    /// The latest batch's time.
    pub(crate) fn time(&self) -> u64 {
        self.time
    }

    pub(crate) fn extension(&self) -> Option<&Extension> {
        self.extension.as_ref()
    }

    pub(crate) fn sales(&self) -> &Sales {
        &self.sales
    }

    /// Completes a state that was decoded.
    pub(crate) fn complete(&mut self, extension: Option<Extension>, sales: Sales) {
        (self.extension, self.sales, self.schedule) = (extension, sales, Schedule::default());
    }

    /// The names of a room's lots that take bids.
    pub(crate) fn open_lots(&self, room: &str) -> impl Iterator<Item = &String> {
        let plain = self.rooms.get(room).into_iter().flat_map(|room| &room.lots);
        let of_sale = self.sales.get(room).into_iter().flat_map(|room| room.sale.lots());
        let plain = plain.filter_map(|(name, lot)| lot.is_open().then_some(name));
        plain.chain(of_sale.filter_map(|(name, lot)| lot.is_open().then_some(name)))
    }

    pub(crate) fn receivers(&self) -> Option<&Receivers> {
        self.extension.as_ref().map(|extension| &extension.receivers)
    }

    /// When a room of this name was last deleted, unless that was long ago.
    pub(crate) fn deleted_at(&self, name: &str) -> Option<u64> {
        self.extension.as_ref()?.deleted.get(name).copied()
    }

    /// The rooms that were deleted after `time`, unless that was long ago.
    pub(crate) fn deleted_after(&self, time: u64) -> impl Iterator<Item = &String> {
        let deleted = self.extension.iter().flat_map(|extension| &extension.deleted);
        deleted.filter(move |(_, at)| **at > time).map(|(name, _)| name)
    }

    /// When the leader must next commit a batch, even an empty one.
    #[must_use]
    pub fn next_due(&self) -> Option<u64> {
        let timers = self.timed.iter().flat_map(|room| self.timers(room));
        timers
            .map(|(_, timer)| timer.due)
            .min()
            .map(|due| if self.leader_changed { 0 } else { due })
    }

    /// Notes an election. The next batch extends the open lots.
    pub fn leader_changed(&mut self) {
        self.leader_changed = !self.timed.is_empty();
    }

    /// Like [`Self::apply`], from and to postcard. A batch that cannot be read counts as empty.
    pub fn apply_encoded(&mut self, time: u64, batch: &[u8]) -> (Vec<u8>, Vec<Line>) {
        let batch = Batch::decode(batch).unwrap_or_default();
        let (applied, lines) = self.apply_batch(time, &batch).into_lines();
        (postcard::to_stdvec(&applied).unwrap_or_default(), lines)
    }

    /// Opens and closes the lots that are due at the leader's `time`, then applies `batch` in order.
    pub fn apply(&mut self, time: u64, batch: &[Operation]) -> (Applied, Vec<Line>) {
        self.apply_batch(time, &Batch { operations: batch.to_vec(), notes: None }).into_lines()
    }

    pub(crate) fn apply_batch(&mut self, time: u64, batch: &Batch) -> Effects {
        self.time = self.time.max(time.min(INTEGER_MAX));
        if batch.notes.is_some() && self.extension.is_none() {
            (self.extension, self.schedule) = (Some(Extension::default()), Schedule::default());
        }
        self.prepare_schedule();
        let mut effects =
            Effects { has_older_format: self.extension.is_none(), ..Effects::default() };
        let notes = batch.notes.as_deref().unwrap_or_default();
        for note in notes {
            self.take_note(note, &mut effects);
        }
        self.pass_time(notes, &mut effects);
        for operation in &batch.operations {
            let receipt = self.answer(operation, &mut effects);
            effects.applied.receipts.push(receipt);
        }
        let changed: BTreeSet<_> = effects.lines.iter().map(|(_, line)| &line.room).collect();
        changed.into_iter().for_each(|room| self.reschedule(room));
        if let Some(Extension { receivers, .. }) = &mut self.extension {
            effects.closings.iter().for_each(|(room, entry)| receivers.add(room, *entry));
        }
        effects
    }

    /// Takes the notes that are not about time.
    fn take_note(&mut self, note: &Note, effects: &mut Effects) {
        let Some(Extension { receivers, .. }) = &mut self.extension else { return };
        match note {
            Note::Receivers { origin, ids, members } => receivers.register(*origin, ids, members),
            Note::Reported { receiver, room, until } => receivers.advance(receiver, room, *until),
            Note::Delete { room, head } if self.room(room).is_some_and(|it| it.head == *head) => {
                self.delete(room);
                effects.deleted.push(room.clone());
            }
            _ => {}
        }
    }

    pub(crate) fn delete(&mut self, name: &str) {
        self.rooms.remove(name);
        self.sales.remove(name);
        self.reschedule(name);
        let Some(extension) = &mut self.extension else { return };
        extension.forgotten.remove(name);
        extension.receivers.forget(name);
        // Receipts before this time are the deleted room's, and those from it on its successor's.
        self.time = (self.time + 1).min(INTEGER_MAX);
        let oldest_receipt = self.receipts.oldest_time();
        extension.deleted.retain(|_, at| oldest_receipt.is_some_and(|oldest| oldest < *at));
        extension.deleted.insert(name.to_owned(), self.time);
    }

    /// Decides an operation, or repeats the earlier decision.
    fn answer(&mut self, operation: &Operation, effects: &mut Effects) -> Receipt {
        let (Operation { room, subject, id, action }, time) = (operation, self.time);
        let (key, asked) = (Hash::key(&[room, subject, id]), action.fingerprint());
        let since = self.deleted_at(room).unwrap_or(0);
        match self.receipts.get(key).filter(|(_, receipt)| receipt.time >= since) {
            Some((first, receipt)) if *first == asked => return receipt.clone(),
            Some(_) => return Receipt { time, outcome: Err(Refusal::IdReused), bid: None },
            None => {}
        }
        let (outcome, counted) = self.perform(operation, effects);
        let bid = match action {
            Action::Bid { lot, amount, .. } => Some((lot.clone(), *amount)),
            Action::Sale(action) => {
                action.bid().and_then(|bid| Some((bid.lot.clone(), counted.or(bid.amount)?)))
            }
            _ => None,
        };
        self.receipts.insert(key, asked, Receipt { time, outcome, bid })
    }

    fn perform(&mut self, operation: &Operation, effects: &mut Effects) -> Decision {
        if let Some(decision) = self.perform_in_sale(operation, effects) {
            return decision;
        }
        let plain = operation.as_plain();
        (self.perform_plain(plain.as_ref().unwrap_or(operation), effects), None)
    }

    fn perform_plain(&mut self, operation: &Operation, effects: &mut Effects) -> Outcome {
        let name = &operation.room;
        let is_new = !self.rooms.contains_key(name);
        if is_new {
            match operation.action {
                Action::Bid { .. } | Action::Vote { .. } => return Err(Refusal::NotOpen),
                Action::CloseLot { .. } | Action::ClosePoll { .. } => {
                    return Err(Refusal::NotFound);
                }
                _ if self.rooms.len() >= ROOMS_MAX => return Err(Refusal::Full),
                _ => {}
            }
        }
        let room = self.rooms.entry(name.clone()).or_default();
        let performed = match &mut self.extension {
            Some(extension) => extension.perform(room, operation, self.time),
            None => room.perform(operation, self.time),
        };
        match performed {
            Ok(body) => {
                let body = match self.sales.get(name) {
                    Some(sale) => sale.conceal(body, room.head.seq + 1),
                    None => body,
                };
                Ok(effects.write(name, &mut room.head, self.time, body))
            }
            Err(refusal) => {
                if is_new && self.extension.is_some() {
                    self.rooms.remove(name);
                }
                Err(refusal)
            }
        }
    }
}

/// What a room remembers of a lot that it has forgotten.
fn key(lot: &str) -> u64 {
    Hash::key(&[lot]) as u64
}

impl Extension {
    fn has_forgotten(&self, room: &str, lot: &str) -> bool {
        self.forgotten.get(room).is_some_and(|names| names.contains(&key(lot)))
    }

    /// Like [`Room::perform`], but a lot stays closed also when the room has forgotten it, and when
    /// its end has passed and only waits to be confirmed. Its currency stays once it has bids.
    fn perform(
        &mut self,
        room: &mut Room,
        operation: &Operation,
        time: u64,
    ) -> Result<Value, Refusal> {
        let (Action::Bid { lot, .. } | Action::PutLot { lot, .. } | Action::CloseLot { lot }) =
            &operation.action
        else {
            return room.perform(operation, time);
        };
        let forgotten = self.forgotten.get(&operation.room);
        let is_closed = match room.lots.get(lot) {
            Some(known) => {
                let is_bid = matches!(operation.action, Action::Bid { .. });
                is_bid && known.has_ended(time) && !self.clock.holds(&operation.room)
            }
            None => self.has_forgotten(&operation.room, lot),
        };
        if is_closed {
            return Err(Refusal::Closed);
        }
        let is_put = matches!(operation.action, Action::PutLot { .. });
        let displaced = room.lot_to_forget(lot).filter(|_| is_put).map(|name| key(name));
        if displaced.is_some() && forgotten.is_some_and(|names| names.len() >= FORGOTTEN_MAX) {
            return Err(Refusal::Full);
        }
        let fixed = room.lots.get(lot).filter(|lot| !lot.is_closed()).and_then(Lot::fixed_currency);
        let body = match (&operation.action, fixed) {
            (Action::PutLot { terms, .. }, Some(fixed)) => {
                if terms.currency.as_ref().is_some_and(|currency| currency != fixed) {
                    return Err(SaleRefusal::CurrencyInUse.into());
                }
                let terms = LotTerms { currency: Some(fixed.to_owned()), ..terms.clone() };
                room.put_lot(lot, &terms, time)?
            }
            _ => room.perform(operation, time)?,
        };
        if let Some(displaced) = displaced {
            self.forgotten.entry(operation.room.clone()).or_default().insert(displaced);
        }
        Ok(body)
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
            Action::Sale(_) => Err(SaleRefusal::NoSale.into()),
        }
    }

    fn put_lot(&mut self, name: &str, terms: &LotTerms, time: u64) -> Result<Value, Refusal> {
        let lot = match self.lots.get(name) {
            Some(known) => known.with_terms(terms, time)?,
            None => Lot::new(terms, time)?,
        };
        if !self.has_slot_for(name) {
            let oldest = self.lot_to_forget(name).ok_or(Refusal::Full)?.clone();
            self.lots.remove(&oldest);
        }
        let described = lot.describe(name);
        self.lots.insert(name.to_owned(), lot);
        Ok(described)
    }

    fn has_slot_for(&self, lot: &str) -> bool {
        self.lots.len() < LOTS_MAX || self.lots.contains_key(lot)
    }

    /// The closed lot that must give its slot to `new`.
    fn lot_to_forget(&self, new: &str) -> Option<&String> {
        if self.has_slot_for(new) {
            return None;
        }
        let closed = self.lots.iter().filter(|(_, lot)| lot.is_closed());
        closed.min_by_key(|(_, lot)| lot.closes_at()).map(|(name, _)| name)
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
        json!(self.view(None))
    }

    pub(crate) fn view<'a>(&'a self, name: Option<&'a str>) -> RoomView<'a> {
        RoomView {
            room: name,
            seq: self.head.seq,
            hash: self.head.hash.to_string(),
            lots: self.lots.iter().map(|(name, lot)| lot.view(name)).collect(),
            polls: self.polls.iter().map(|(name, poll)| poll.view(name)).collect(),
            bans: Some(&self.bans),
            slow_mode: self.slow_mode_ms,
            product: self.product.as_ref(),
            sale: None,
        }
    }
}

#[derive(JsonSchema)]
#[serde(untagged)]
#[expect(dead_code, reason = "it only describes the API")]
enum AnyLot {
    Plain(Box<lot::LotView<'static>>),
    OfSale(Box<sale::SaleLotView>),
}

/// A room's state.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "Room")]
pub(crate) struct RoomView<'a> {
    /// Its stream's name.
    #[serde(skip_serializing_if = "Option::is_none")]
    room: Option<&'a str>,
    /// The number of entries in its log.
    seq: u64,
    /// Of the last entry.
    hash: String,
    /// Those of a sale come last, in the catalogue's order.
    #[schemars(with = "Vec<AnyLot>")]
    lots: Vec<lot::LotView<'a>>,
    polls: Vec<poll::PollView<'a>>,
    /// Banned subjects. Callers without credentials do not get them.
    #[serde(skip_serializing_if = "Option::is_none")]
    bans: Option<&'a BTreeSet<String>>,
    /// The least milliseconds between a subject's chat messages.
    slow_mode: u64,
    product: Option<&'a Product>,
    /// If it has sale terms.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) sale: Option<sale::SaleView>,
}
