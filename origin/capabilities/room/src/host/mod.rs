//! What a room's host decides: it numbers the log's entries, chat, questions and counts into one feed.

mod chat_rate;
mod conversation;
mod entries;
mod outlet;
mod sale;
mod tally;
mod writers;

use std::collections::BTreeMap;

pub(crate) use self::chat_rate::Demand;
use self::conversation::Conversation;
pub(crate) use self::conversation::{Author, Post, Posted, count_reaction};
pub(crate) use self::entries::poll_topic;
use self::entries::{LogProgress, Source};
use self::outlet::Outlet;
pub(crate) use self::tally::{Ballot, Mark, Tally};
use crate::cursor::Position;
use crate::entry::Head;
use crate::feed::{Effect, Feed, deletion_topic};
use crate::message::Notice;
use crate::rules::{Room, Rooms};

/// How long a closed poll's tally is kept at least, so that a repeated vote gets its first answer.
const CLOSED_TALLY_MS: u64 = 60_000;

pub(crate) struct Host {
    /// Of its last message.
    last: Position,
    pub(crate) log: LogProgress,
    conversation: Conversation,
    /// Of the polls that this host counts, by name.
    pub(crate) tallies: BTreeMap<String, Tally>,
}

impl Host {
    /// Its run is above `highest_run`. Since it is also at least the time, it is above the runs of
    /// earlier hosts that this node has not heard of.
    pub(crate) fn new(highest_run: u64, now: u64) -> Self {
        Self::after(Position { run: now.max(highest_run.saturating_add(1)), number: 0 })
    }

    fn after(last: Position) -> Self {
        let (log, conversation, tallies) = Default::default();
        Self { last, log, conversation, tallies }
    }

    pub(crate) fn run(&self) -> u64 {
        self.last.run
    }

    /// Goes on after `head`, since the log cannot be read up to there. Listeners start over.
    pub(crate) fn skip_to(&mut self, feed: &mut Feed, head: Head, now: u64) {
        self.log.skip_to(&mut Outlet { last: &mut self.last, feed, now }, head);
    }

    /// Empties the feed of a room that was deleted at `time`, unless that is done.
    pub(crate) fn forget_deleted(&mut self, feed: &mut Feed, time: u64, now: u64) {
        let topic = deletion_topic(time);
        if feed.state_of(&topic).is_none() {
            *self = Self::after(self.last);
            feed.newest.seq = 0;
            Outlet { last: &mut self.last, feed, now }.send(Effect::State(topic), &Notice::Gap);
        }
    }

    /// Sends the entries in `log`, the bytes that [`LogProgress::unread`] named.
    pub(crate) fn send_entries(&mut self, feed: &mut Feed, log: &[u8], now: u64) {
        self.log.send_entries(&mut Outlet { last: &mut self.last, feed, now }, log);
    }

    /// Sends the lots, polls and standings that have changed, once all of the room's entries are sent.
    pub(crate) fn send_states(&mut self, feed: &mut Feed, rooms: &Rooms, name: &str, now: u64) {
        self.tallies.retain(|poll, tally| {
            let counted = rooms.counted_poll(name, poll);
            let same = counted.filter(|(poll, _)| poll.opened_at() == tally.opened_at);
            same.is_some_and(|(poll, _)| {
                poll.is_open() || now < *tally.closed_at.get_or_insert(now) + CLOSED_TALLY_MS
            })
        });
        let Some(room) = rooms.room(name) else { return };
        let source = Source { rooms, name, room, tallies: &self.tallies };
        self.log.send_states(&mut Outlet { last: &mut self.last, feed, now }, &source);
    }

    /// Decides a post.
    pub(crate) fn post(
        &mut self,
        feed: &mut Feed,
        room: Option<&Room>,
        post: Post,
        (chat_rate, now): (u32, u64),
    ) -> Posted {
        let outlet = &mut Outlet { last: &mut self.last, feed, now };
        self.conversation.post(outlet, room, post, chat_rate)
    }

    /// Notes how many texts a second a node is offered, and returns the sum of all.
    pub(crate) fn hear_demand(
        &mut self,
        node: u64,
        per_second: u32,
        rate: u32,
        now: u64,
    ) -> Demand {
        self.conversation.chat_rate.hear(node, per_second, rate, now)
    }

    /// Sends the reactions and some of the upvotes that were counted. Returns whether more wait.
    pub(crate) fn flush(&mut self, feed: &mut Feed, now: u64) -> bool {
        self.conversation.flush(&mut Outlet { last: &mut self.last, feed, now })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::feed::Message;

    #[test]
    fn a_new_host_repeats_entries_for_those_who_followed_another() {
        let log = br#"{"kind":"bid","lot":"1","seq":1}
{"kind":"bid","lot":"1","seq":2}
"#;
        let mut feed = Feed::default();
        for run in [10, 30] {
            let mut host = Host::new(0, run);
            host.log.unread(log.len() as u64);
            host.send_entries(&mut feed, log, run);
        }
        let seqs = |messages: Vec<std::sync::Arc<Message>>| {
            messages.iter().map(|message| message.cursor.seq).collect::<Vec<_>>()
        };
        assert_eq!(seqs(feed.after(Position { run: 20, number: 1 }, usize::MAX)), [1, 2]);
        assert_eq!(seqs(feed.introduction()), [1, 2]);
    }
}
