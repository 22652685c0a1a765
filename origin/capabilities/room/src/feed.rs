//! A room's recent messages on one node.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::ops::Bound;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::cursor::{Cursor, Position};

/// History beyond either of these is evicted, oldest first.
const HISTORY_MAX: usize = 8_192;
const HISTORY_BYTES_MAX: usize = 2 << 20;
/// Lots, polls and questions, whose newest message outlasts the history.
const TOPICS_MAX: usize = 1_500;
/// Chat messages and bids that a new listener gets.
const RECENT_MAX: usize = 50;

/// Begins the topic of the message that empties the feed of a deleted room. The time follows.
const DELETION: &str = "deletion/";

/// The topic of a sale's terms.
pub(crate) const SALE_TOPIC: &str = "sale";
/// The topic of the clerk's notice. Like all that begin with [`SALE_TOPIC`], it is never evicted.
pub(crate) const NOTICE_TOPIC: &str = "sale-notice";
/// Begins the topic of a sale's lot. The sale's own limit bounds these.
const SALE_LOT: &str = "sale/";

/// What a message means for the feed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Effect {
    /// New listeners get it while it is recent.
    History,
    /// New listeners do not get it.
    Passing,
    /// It is the current state of this topic.
    State(String),
    /// It removes a chat message or a question.
    Deletes(Position),
}

/// Which lots of a sale a new listener gets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lots {
    Open,
    /// It reads the others from the catalogue.
    Current,
}

/// A broadcast message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Message {
    pub(crate) cursor: Cursor,
    /// It is entry `cursor.seq` of the log.
    pub(crate) is_entry: bool,
    pub(crate) effect: Effect,
    /// One JSON object.
    pub(crate) text: String,
}

impl Message {
    /// It empties the feed. Listeners get a `gap` in its place.
    pub(crate) fn is_deletion(&self) -> bool {
        matches!(&self.effect, Effect::State(topic) if topic.starts_with(DELETION))
    }

    fn is_of_sale_lot(&self) -> bool {
        matches!(&self.effect, Effect::State(topic) if topic.starts_with(SALE_LOT))
    }

    /// It is about a lot of a sale that is not open. New listeners find those in the catalogue.
    fn is_of_idle_lot(&self) -> bool {
        self.is_of_sale_lot() && !self.text.contains(r#""state":"open""#)
    }
}

/// What a feed must know of the message with a sale's terms.
#[derive(Default, Deserialize)]
#[serde(default)]
struct SaleTerms {
    first_seq: u64,
    current: Option<String>,
}

impl SaleTerms {
    fn in_message(text: &str) -> Self {
        serde_json::from_str(text).unwrap_or_default()
    }
}

pub(crate) fn sale_lot_topic(lot: &str) -> String {
    format!("{SALE_LOT}{lot}")
}

pub(crate) fn deletion_topic(time: u64) -> String {
    format!("{DELETION}{time}")
}

/// The topic of the question that was first sent at `position`.
pub(crate) fn question_topic(position: Position) -> String {
    format!("question/{}-{}", position.run, position.number)
}

#[derive(Default)]
pub(crate) struct Feed {
    messages: BTreeMap<Position, Arc<Message>>,
    /// The positions and sizes of the history, oldest first.
    history: VecDeque<(Position, usize)>,
    history_bytes: usize,
    topics: HashMap<String, Position>,
    /// The topics that are lots of a sale.
    sale_lots: usize,
    /// Lots and bids before this entry are an earlier sale's.
    pub(crate) sale_first_seq: u64,
    /// Messages up to here may be missing.
    pub(crate) evicted: Position,
    pub(crate) newest: Cursor,
}

impl Feed {
    /// Ignores a message that is not newer than all others.
    pub(crate) fn push(&mut self, message: Message) {
        let position = message.cursor.position;
        if position <= self.newest.position {
            return;
        }
        if message.is_deletion() {
            *self = Self { evicted: position, ..Self::default() };
        }
        self.newest = Cursor { position, seq: self.newest.seq.max(message.cursor.seq) };
        match &message.effect {
            Effect::State(topic) => {
                self.set_topic(topic, position);
                if topic == SALE_TOPIC {
                    self.forget_earlier_sale(&message.text);
                }
            }
            Effect::Deletes(deleted) => {
                let topic = question_topic(*deleted);
                self.topics.remove(&topic);
                let state = Effect::State(topic);
                self.messages.retain(|at, message| at != deleted && message.effect != state);
            }
            Effect::History | Effect::Passing => {}
        }
        self.history.push_back((position, message.text.len()));
        self.history_bytes += message.text.len();
        self.messages.insert(position, Arc::new(message));
        self.trim(HISTORY_BYTES_MAX);
    }

    pub(crate) fn history_bytes(&self) -> usize {
        self.history_bytes
    }

    /// Evicts history until `bytes_max` remain.
    pub(crate) fn trim(&mut self, bytes_max: usize) {
        while self.history.len() > HISTORY_MAX || self.history_bytes > bytes_max {
            let Some((oldest, bytes)) = self.history.pop_front() else { break };
            self.history_bytes -= bytes;
            self.evicted = self.evicted.max(oldest);
            if !self.messages.get(&oldest).is_some_and(|message| self.is_current(message)) {
                self.messages.remove(&oldest);
            }
        }
    }

    fn set_topic(&mut self, topic: &str, position: Position) {
        let mut outdated = self.topics.insert(topic.to_owned(), position);
        self.sale_lots += usize::from(outdated.is_none() && topic.starts_with(SALE_LOT));
        if self.topics.len() - self.sale_lots > TOPICS_MAX {
            // Questions go first: clients make them.
            let rank = |topic: &str| (topic.starts_with(DELETION), !topic.starts_with("question/"));
            let evictable = self.topics.iter().filter(|(topic, _)| !topic.starts_with(SALE_TOPIC));
            let oldest = evictable.min_by_key(|(topic, at)| (rank(topic), **at));
            outdated =
                oldest.map(|(topic, _)| topic.clone()).and_then(|topic| self.topics.remove(&topic));
        }
        if let Some(outdated) =
            outdated.filter(|at| self.history.front().is_none_or(|(first, _)| at < first))
        {
            self.messages.remove(&outdated);
        }
    }

    /// Once `terms` are a later sale's, no lot of an earlier one is current.
    fn forget_earlier_sale(&mut self, terms: &str) {
        let first = SaleTerms::in_message(terms).first_seq;
        if first <= self.sale_first_seq {
            return;
        }
        self.sale_first_seq = first;
        let is_earlier = |topic: &String, at: &mut Position| {
            topic.starts_with(SALE_LOT)
                && self.messages.get(at).is_none_or(|lot| lot.cursor.seq < first)
        };
        let earlier: Vec<_> = self.topics.extract_if(is_earlier).map(|(_, at)| at).collect();
        self.sale_lots -= earlier.len();
        for at in earlier.iter().filter(|at| **at <= self.evicted) {
            self.messages.remove(at);
        }
    }

    fn is_current(&self, message: &Message) -> bool {
        matches!(&message.effect, Effect::State(topic) if self.topics.get(topic) == Some(&message.cursor.position))
    }

    pub(crate) fn get(&self, position: Position) -> Option<&Message> {
        self.messages.get(&position).map(Arc::as_ref)
    }

    /// The newest message about a topic.
    pub(crate) fn state_of(&self, topic: &str) -> Option<&Message> {
        self.get(*self.topics.get(topic)?)
    }

    /// The terms of a sale, and its current lot if that is open.
    pub(crate) fn current_of_sale(&self) -> impl Iterator<Item = &Message> {
        let terms = self.state_of(SALE_TOPIC);
        let current = terms.and_then(|terms| {
            self.state_of(&sale_lot_topic(&SaleTerms::in_message(&terms.text).current?))
        });
        terms.into_iter().chain(current.filter(|lot| !lot.is_of_idle_lot()))
    }

    /// Whether the newest message about a sale's lot has it open.
    pub(crate) fn shows_open(&self, topic: &str) -> bool {
        self.state_of(topic).is_some_and(|message| !message.is_of_idle_lot())
    }

    /// The messages after `position`, about `bytes_max` at most.
    pub(crate) fn after(&self, position: Position, bytes_max: usize) -> Vec<Arc<Message>> {
        let mut bytes = 0;
        let later = self
            .messages
            .range((Bound::Excluded(position), Bound::Unbounded))
            .map(|(_, message)| message);
        let fits = |message: &&Arc<Message>| {
            let has_room = bytes < bytes_max;
            bytes += message.text.len();
            has_room
        };
        later.take_while(fits).cloned().collect()
    }

    /// For a new listener: the state of every topic, and recent history.
    pub(crate) fn introduction(&self) -> Vec<Arc<Message>> {
        self.introduction_with(Lots::Open)
    }

    pub(crate) fn introduction_with(&self, lots: Lots) -> Vec<Arc<Message>> {
        let current = self.current_of_sale().last().map(|message| message.cursor.position);
        let mut recent = 0;
        let is_wanted = |message: &&Arc<Message>| {
            let is_other_lot = message.is_of_sale_lot() && Some(message.cursor.position) != current;
            if lots == Lots::Current && is_other_lot {
                return false;
            }
            let is_of_earlier_sale = message.is_entry && message.cursor.seq < self.sale_first_seq;
            let is_history = message.effect == Effect::History && !is_of_earlier_sale;
            recent += usize::from(is_history);
            self.is_current(message) && !message.is_of_idle_lot()
                || is_history && recent <= RECENT_MAX
        };
        let mut wanted: Vec<_> = self.messages.values().rev().filter(is_wanted).cloned().collect();
        wanted.reverse();
        wanted
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(number: u64) -> Position {
        Position { run: 1, number }
    }

    fn push(feed: &mut Feed, effect: Effect) {
        let number = feed.newest.position.number + 1;
        let cursor = Cursor { position: at(number), seq: 0 };
        feed.push(Message { cursor, is_entry: false, effect, text: number.to_string() });
    }

    fn numbers(messages: &[Arc<Message>]) -> Vec<u64> {
        messages.iter().map(|message| message.cursor.position.number).collect()
    }

    #[test]
    fn the_newest_state_outlasts_a_flood_of_history() {
        let mut feed = Feed::default();
        push(&mut feed, Effect::State("lot/1".into()));
        push(&mut feed, Effect::State("lot/1".into()));
        (0..HISTORY_MAX * 2).for_each(|_| push(&mut feed, Effect::History));
        assert_eq!(feed.messages.len(), HISTORY_MAX + 1);
        assert_eq!(
            (numbers(&feed.introduction())[0], feed.introduction().len()),
            (2, RECENT_MAX + 1)
        );
        assert_eq!(numbers(&feed.after(at(0), 2)), [2, feed.evicted.number + 1]);
        push(&mut feed, Effect::State("lot/1".into()));
        assert_eq!(feed.messages.len(), HISTORY_MAX);
    }

    #[test]
    fn questions_never_displace_a_lot() {
        let mut feed = Feed::default();
        push(&mut feed, Effect::State("lot/1".into()));
        (0..HISTORY_MAX * 2).for_each(|n| push(&mut feed, Effect::State(format!("question/{n}"))));
        assert!(feed.state_of("lot/1").is_some());
        assert_eq!((feed.topics.len(), feed.messages.len()), (TOPICS_MAX, HISTORY_MAX + 1));
    }

    #[test]
    fn a_deleted_question_is_gone_with_its_updates() {
        let mut feed = Feed::default();
        push(&mut feed, Effect::State(question_topic(at(1))));
        push(&mut feed, Effect::History);
        push(&mut feed, Effect::State(question_topic(at(1))));
        push(&mut feed, Effect::Deletes(at(1)));
        assert_eq!(numbers(&feed.after(at(0), usize::MAX)), [2, 4]);
        assert_eq!(numbers(&feed.introduction()), [2]);
    }
}
