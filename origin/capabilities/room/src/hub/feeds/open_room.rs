//! A room with a feed on this node.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use headwater_media::StreamName;
use parking_lot::Mutex;
use tokio::sync::watch;

use super::children::{Interest, Mailbox, News};
use crate::cursor::Position;
use crate::feed::Feed;
use crate::host::Host;

/// Where a room's messages come from.
#[derive(Default)]
pub(crate) enum FeedSource {
    #[default]
    Unknown,
    Host(Box<Host>),
    Parent(u64),
}

pub(crate) struct OpenRoom {
    pub(crate) name: StreamName,
    pub(crate) state: Mutex<RoomState>,
    /// Held while this node fetches what the earlier host had.
    pub(crate) takeover: tokio::sync::Mutex<()>,
    /// Held while this node begins to count a poll.
    pub(crate) counting: Arc<tokio::sync::Mutex<()>>,
    /// Signals new messages.
    pub(crate) changes: watch::Sender<()>,
}

#[derive(Default)]
pub(crate) struct RoomState {
    pub(crate) feed: Feed,
    pub(crate) source: FeedSource,
    /// The host for which the source was chosen.
    pub(crate) host: Option<u64>,
    /// The feed has caught up with its source once.
    pub(crate) is_ready: bool,
    /// The highest run that this node or one below it has seen. A host must stay above it.
    pub(crate) highest_run: u64,
    /// The parent that last failed to answer.
    pub(crate) failed_parent: Option<u64>,
    pub(crate) used_at: u64,
    /// Another origin is taking the room over, so until then this one accepts no posts.
    pub(crate) yields_until: u64,
    /// Counted here, and not passed to the host yet.
    pub(crate) reactions: BTreeMap<String, u64>,
    /// The nodes that follow the room here, by session.
    pub(crate) children: HashMap<u64, Arc<Mailbox>>,
}

impl OpenRoom {
    pub(super) fn new(name: StreamName, now: u64) -> Self {
        Self {
            name,
            state: Mutex::new(RoomState { used_at: now, ..RoomState::default() }),
            takeover: tokio::sync::Mutex::default(),
            counting: Arc::default(),
            changes: watch::Sender::default(),
        }
    }

    /// Whether anybody waits for its messages.
    pub(super) fn is_followed(&self) -> bool {
        self.changes.receiver_count() > 0 || !self.state.lock().children.is_empty()
    }

    /// What this node has of the room, for a parent.
    pub(crate) fn interest(&self) -> Interest {
        let state = self.state.lock();
        Interest {
            room: self.name.clone(),
            after: state.feed.newest.position,
            highest_run: state.highest_known_run(),
            is_ready: state.is_ready,
        }
    }
}

impl RoomState {
    pub(super) fn is_hosted_here(&self) -> bool {
        matches!(self.source, FeedSource::Host(_))
    }

    pub(super) fn highest_known_run(&self) -> u64 {
        self.highest_run.max(self.feed.newest.position.run)
    }

    /// Forgets the messages, since the log no longer has their entries. Listeners get a gap.
    pub(super) fn start_over(&mut self) {
        self.highest_run = self.highest_known_run();
        let newest = self.feed.newest.position;
        self.feed = Feed::default();
        self.feed.evicted = Position { number: newest.number + 1, ..newest };
        self.is_ready = false;
    }

    /// Adds the messages that another node has sent.
    pub(super) fn take(&mut self, news: News) {
        if news.evicted > self.feed.newest.position {
            self.feed.evicted = news.evicted;
        }
        news.messages.into_iter().for_each(|message| self.feed.push(message));
        self.is_ready |= news.is_all;
    }
}
