//! Sends the new entries of a room's log, and then the states that they have changed.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use serde_json::Value;

use super::Tally;
use super::outlet::Outlet;
use super::sale::SaleProgress;
use crate::chain;
use crate::entry::Head;
use crate::feed::Effect;
use crate::outline::{Kind, Outline};
use crate::rules::{PollView, Room, RoomEntry, Rooms};

/// How far back in the log a new host begins: as much as a feed holds.
const REPLAYED_BYTES: u64 = 1 << 20;
/// The least time between two messages with new sums of a room's polls.
const VOTES_INTERVAL_MS: u64 = 100;
const SLOW_MODE_TOPIC: &str = "slow-mode";
const PRODUCT_TOPIC: &str = "product";

/// Where the states of a room come from.
pub(super) struct Source<'a> {
    pub(super) rooms: &'a Rooms,
    pub(super) name: &'a str,
    pub(super) room: &'a Room,
    pub(super) tallies: &'a BTreeMap<String, Tally>,
}

impl Source<'_> {
    /// `None` also while a counted poll's votes are being collected, since its sums would go back.
    fn poll<'a>(&'a self, name: &'a str) -> Option<PollView<'a>> {
        let mut view = self.room.polls.get(name)?.view(name);
        let Some((poll, counting)) = self.rooms.counted_poll(self.name, name) else {
            return Some(view);
        };
        view.counted = true;
        if poll.is_open() && counting.term > 0 {
            view.votes.clone_from(&self.tallies.get(name)?.votes);
        }
        Some(view)
    }
}

/// How much of a log a host has sent.
#[derive(Default)]
pub(crate) struct LogProgress {
    /// `None` before the first read.
    offset: Option<u64>,
    /// Whether `offset` may be within a line.
    is_mid_line: bool,
    /// The topics whose state has changed since it was sent; `None` for all.
    outdated: Option<BTreeSet<String>>,
    /// The polls with votes that are not sent yet, in the order of their turns.
    voted: VecDeque<String>,
    votes_sent_at: u64,
    sale: SaleProgress,
}

impl LogProgress {
    /// The part of a log of `log_bytes` that is to be read next, as offset and length.
    pub(crate) fn unread(&mut self, log_bytes: u64) -> Option<(u64, u64)> {
        let is_first = self.offset.is_none();
        let offset = *self.offset.get_or_insert(log_bytes.saturating_sub(REPLAYED_BYTES));
        self.is_mid_line |= is_first && offset > 0;
        if log_bytes == 0 {
            self.outdated = Some(BTreeSet::new());
        }
        (offset < log_bytes).then(|| (offset, (log_bytes - offset).min(REPLAYED_BYTES)))
    }

    /// Whether all of `log`, the bytes that [`Self::unread`] named, is there and intact.
    pub(crate) fn is_intact(&self, log: &[u8], size: u64) -> bool {
        let mut lines = chain::lines(log).skip(self.is_mid_line.into());
        log.len() as u64 == size
            && log.contains(&b'\n')
            && lines.all(|line| chain::hash_of(line).is_some())
    }

    /// Goes on after `head`, since the log cannot be read up to there. Listeners start over.
    pub(super) fn skip_to(&mut self, outlet: &mut Outlet, head: Head) {
        let sale = SaleProgress::after(head.seq);
        *self = Self { offset: Some(head.bytes), sale, ..Self::default() };
        if !outlet.has_reached(head.seq) {
            outlet.last.number += 1;
            outlet.mark_gap();
        }
    }

    /// Sends the entries in `log`, the bytes that [`Self::unread`] named.
    pub(super) fn send_entries(&mut self, outlet: &mut Outlet, log: &[u8]) {
        let mut has_skipped = false;
        for line in chain::lines(log) {
            self.offset = self.offset.map(|offset| offset + line.len() as u64);
            if std::mem::take(&mut self.is_mid_line) {
                has_skipped = true;
                continue;
            }
            let Ok(entry) = serde_json::from_slice::<Value>(line) else {
                tracing::error!(offset = self.offset, "an entry of a room's log is not JSON");
                continue;
            };
            let outline = Outline::of(&entry);
            let seq = outline.seq;
            let previous = seq.saturating_sub(1);
            if std::mem::take(&mut has_skipped) && !outlet.has_reached(previous) {
                outlet.mark_gap();
            }
            self.sale.begin_after(previous);
            let is_repeat = outlet.has_reached(seq);
            let effect = match outline.action {
                Some(_) => effect_in_sale(&outline, is_repeat),
                None => self.effect_in_room(&outline, is_repeat),
            };
            if let Some(effect) = effect {
                outlet.send_entry(effect, seq, entry);
            }
        }
    }

    /// How listeners get an entry that is not a sale's, if they do. Notes the state that it changes.
    fn effect_in_room(&mut self, entry: &Outline, is_repeat: bool) -> Option<Effect> {
        let topic = topic_of(entry);
        match entry.kind {
            Kind::Ban | Kind::Retraction | Kind::Other => None,
            // Listeners learn only the sums of the votes.
            Kind::Vote => {
                self.note_votes(entry.poll?);
                None
            }
            // Nodes that followed another host may lack it. Listeners skip what they have.
            _ if is_repeat => Some(Effect::Passing),
            Kind::Bid => {
                self.note_outdated(topic);
                Some(Effect::History)
            }
            Kind::Lot | Kind::Poll | Kind::SlowMode | Kind::Product => {
                let topic = topic?;
                self.voted.retain(|poll| Some(poll.as_str()) != entry.poll);
                if let Some(outdated) = &mut self.outdated {
                    outdated.remove(&topic);
                }
                Some(Effect::State(topic))
            }
        }
    }

    fn note_outdated(&mut self, topic: Option<String>) {
        if let Some(outdated) = &mut self.outdated {
            outdated.extend(topic);
        }
    }

    /// Has a poll's sums sent in its turn.
    pub(crate) fn note_votes(&mut self, poll: &str) {
        if !self.voted.iter().any(|known| known == poll) {
            self.voted.push_back(poll.to_owned());
        }
    }

    pub(crate) fn has_unsent_votes(&self) -> bool {
        !self.voted.is_empty()
    }

    /// Sends the states that entries have changed, once all of the room's entries are sent.
    pub(super) fn send_states(&mut self, outlet: &mut Outlet, source: &Source) {
        let head = source.room.head;
        if self.offset != Some(head.bytes) || head.seq < outlet.feed.newest.seq {
            return;
        }
        match self.outdated.replace(BTreeSet::new()) {
            Some(outdated) if outdated.is_empty() => {}
            Some(outdated) => send_room_states(outlet, source, Some(outdated)),
            None => {
                self.voted.clear();
                send_room_states(outlet, source, None);
            }
        }
        self.send_votes(outlet, source);
        if let Some(sale) = source.rooms.sale(source.name) {
            self.sale.send(outlet, sale, head.seq);
        }
    }

    fn send_votes(&mut self, outlet: &mut Outlet, source: &Source) {
        if self.votes_sent_at.abs_diff(outlet.now) >= VOTES_INTERVAL_MS
            && let Some(name) = self.voted.pop_front()
            && let Some(view) = source.poll(&name)
        {
            self.votes_sent_at = outlet.now;
            outlet.send(Effect::State(poll_topic(&name)), &view);
        }
    }
}

/// Of a sale, listeners get only the public bids and retractions as they are in the log.
fn effect_in_sale(entry: &Outline, is_repeat: bool) -> Option<Effect> {
    let is_sent = entry.encrypted.is_none() && matches!(entry.kind, Kind::Bid | Kind::Retraction);
    is_sent.then_some(if is_repeat { Effect::Passing } else { Effect::History })
}

/// Sends the states of the `outdated` topics, or of all.
fn send_room_states(outlet: &mut Outlet, source: &Source, outdated: Option<BTreeSet<String>>) {
    let room = source.room;
    let mut send = |topic: String, state: RoomEntry| {
        if outdated.as_ref().is_none_or(|topics| topics.contains(&topic)) {
            outlet.send(Effect::State(topic), &state);
        }
    };
    for (name, lot) in &room.lots {
        send(lot_topic(name), lot.entry(name));
    }
    for name in room.polls.keys() {
        if let Some(view) = source.poll(name) {
            send(poll_topic(name), RoomEntry::Poll(view));
        }
    }
    if room.slow_mode_ms > 0 {
        send(SLOW_MODE_TOPIC.to_owned(), room.slow_mode_entry());
    }
    if room.product.is_some() {
        send(PRODUCT_TOPIC.to_owned(), room.product_entry());
    }
}

fn lot_topic(name: &str) -> String {
    format!("lot/{name}")
}

pub(crate) fn poll_topic(name: &str) -> String {
    format!("poll/{name}")
}

/// The topic whose state an entry gives or changes.
fn topic_of(entry: &Outline) -> Option<String> {
    match entry.kind {
        Kind::Lot | Kind::Bid => entry.lot.map(lot_topic),
        Kind::Poll | Kind::Vote => entry.poll.map(poll_topic),
        Kind::SlowMode => Some(SLOW_MODE_TOPIC.to_owned()),
        Kind::Product => Some(PRODUCT_TOPIC.to_owned()),
        Kind::Ban | Kind::Retraction | Kind::Other => None,
    }
}
