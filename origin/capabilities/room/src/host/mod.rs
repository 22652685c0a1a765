//! What a room's host decides: it numbers the log's entries, chat, questions and counts into one feed.

mod conversation;
mod entries;
mod outlet;
mod sale;

use self::conversation::Conversation;
pub(crate) use self::conversation::{Author, Post, Posted, count_reaction};
use self::entries::LogProgress;
use self::outlet::Outlet;
use crate::cursor::Position;
use crate::entry::Head;
use crate::feed::{Effect, Feed, deletion_topic};
use crate::message::Notice;
use crate::rules::{Room, SaleRoom};

pub(crate) struct Host {
    /// Of its last message.
    last: Position,
    pub(crate) log: LogProgress,
    conversation: Conversation,
}

impl Host {
    /// Its run is above `highest_run`. Since it is also at least the time, it is above the runs of
    /// earlier hosts that this node has not heard of.
    pub(crate) fn new(highest_run: u64, now: u64) -> Self {
        Self::after(Position { run: now.max(highest_run.saturating_add(1)), number: 0 })
    }

    fn after(last: Position) -> Self {
        Self { last, log: LogProgress::default(), conversation: Conversation::default() }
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
    pub(crate) fn send_states(
        &mut self,
        feed: &mut Feed,
        room: &Room,
        sale: Option<&SaleRoom>,
        now: u64,
    ) {
        self.log.send_states(&mut Outlet { last: &mut self.last, feed, now }, room, sale);
    }

    /// Decides a post.
    pub(crate) fn post(
        &mut self,
        feed: &mut Feed,
        room: Option<&Room>,
        post: Post,
        now: u64,
    ) -> Posted {
        self.conversation.post(&mut Outlet { last: &mut self.last, feed, now }, room, post)
    }

    /// Sends the reactions and upvotes that were counted.
    pub(crate) fn flush(&mut self, feed: &mut Feed, now: u64) {
        self.conversation.flush(&mut Outlet { last: &mut self.last, feed, now });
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
