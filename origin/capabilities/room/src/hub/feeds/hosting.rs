//! The work of a room's host: takes the room over, and feeds entries and posts to its [`Host`].

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use headwater_media::StreamName;

use super::handover::Handovers;
use super::open_room::{FeedSource, OpenRoom, RoomState};
use super::open_rooms::OpenRooms;
use crate::Replica;
use crate::feed::Feed;
use crate::host::{Host, Post, Posted};
use crate::hub::decisions::Committer;
use crate::hub::{Failure, Node};
use crate::message::Refused;
use crate::replica::{Place, State};

/// The least time between a host's looks at the logs: a busy lot's bids share one `lot` message.
const ENTRIES_INTERVAL: Duration = Duration::from_millis(10);

fn moving() -> Refused {
    Refused::unavailable(Failure::RoomMoving)
}

pub(crate) struct Hosting {
    node: Arc<dyn Node>,
    /// `None` on a relay, which hosts no room.
    committer: Option<Arc<Committer>>,
    rooms: Arc<OpenRooms>,
    pub(crate) handovers: Handovers,
}

impl Hosting {
    pub(super) fn new(
        node: &Arc<dyn Node>,
        committer: Option<&Arc<Committer>>,
        rooms: &Arc<OpenRooms>,
    ) -> Self {
        Self {
            node: Arc::clone(node),
            committer: committer.cloned(),
            rooms: Arc::clone(rooms),
            handovers: Handovers::new(node, rooms),
        }
    }

    /// An origin that has just started may wrongly take itself for a host.
    pub(super) fn may_host(&self) -> bool {
        self.committer.as_ref().is_some_and(|committer| committer.has_caught_up())
    }

    pub(super) fn host_of(&self, room: &StreamName) -> Option<u64> {
        self.node.host_of(room).filter(|host| *host != self.node.id() || self.may_host())
    }

    /// Makes this node the room's host, if it still should be that once it has the room's messages.
    pub(super) async fn take_over(&self, room: &Arc<OpenRoom>) {
        let _turn = room.takeover.lock().await;
        if room.state.lock().is_hosted_here() {
            return;
        }
        self.handovers.collect(room).await;
        let this_node = Some(self.node.id());
        if self.host_of(&room.name) == this_node {
            self.rooms.change(room, |state| {
                self.rooms.subscriptions.set_parent(room, state, None);
                state.host = this_node;
                self.host_here(&room.name, state);
            });
        } else {
            room.state.lock().host = None;
            self.rooms.settle_now(&room.name);
        }
    }

    /// Sends the new entries of all rooms that this node hosts, as they are committed.
    pub(crate) async fn forward_entries(&self, replica: &Replica) {
        let mut changes = replica.changes.subscribe();
        loop {
            let changed = std::mem::take(&mut replica.state().changed);
            let names = changed.iter().filter_map(|name| StreamName::parse(name).ok());
            for room in names.filter_map(|name| self.rooms.find(&name)) {
                self.refresh(&room);
            }
            tokio::time::sleep(ENTRIES_INTERVAL).await;
            // The replica outlives this loop.
            drop(changes.changed().await);
        }
    }

    /// Sends a room's new entries, if this node hosts it.
    pub(super) fn refresh(&self, room: &OpenRoom) {
        self.rooms.change(room, |state| {
            if state.is_hosted_here() {
                self.host_here(&room.name, state);
            }
        });
    }

    /// Begins a run if necessary, and sends the log's new entries and the states after them.
    fn host_here(&self, name: &StreamName, state: &mut RoomState) {
        let Some(committer) = &self.committer else { return };
        let now = self.node.now();
        let highest_run = state.highest_known_run();
        if !matches!(&state.source, FeedSource::Host(host) if host.run() >= highest_run) {
            state.source = FeedSource::Host(Box::new(Host::new(highest_run, now)));
        }
        let FeedSource::Host(host) = &mut state.source else { return };
        // Locked throughout, so that the states are those after the last entry.
        let mut replicated = committer.replica.state();
        if let Some(time) = replicated.rooms.deleted_at(name.as_str()) {
            host.forget_deleted(&mut state.feed, time, now);
        }
        let log = (&*committer.replica, &mut *replicated, name.as_str());
        if !send_entries(host, &mut state.feed, log, now) {
            self.rooms.settle_soon(name);
        }
        if let Some(room) = replicated.rooms.room(name.as_str()) {
            host.send_states(&mut state.feed, room, replicated.rooms.sale(name.as_str()), now);
        }
        state.is_ready = true;
    }

    /// Decides a post, if this node is the room's host.
    pub(super) async fn post(&self, name: &StreamName, post: Post) -> Posted {
        self.post_in(&*self.hosted(name).await?, post)
    }

    /// Decides another node's posts.
    pub(crate) async fn post_all(&self, posts: Vec<(StreamName, Post)>) -> Vec<Posted> {
        // Rooms are taken over side by side, and the posts then decided in their order.
        let rooms = join_all(posts.iter().map(|(room, _)| self.hosted(room))).await;
        rooms.into_iter().zip(posts).map(|(room, (_, post))| self.post_in(&*room?, post)).collect()
    }

    /// Opens a room that this node should host, and takes it over.
    async fn hosted(&self, name: &StreamName) -> Result<Arc<OpenRoom>, Refused> {
        if self.host_of(name) != Some(self.node.id()) {
            return Err(moving());
        }
        let room = self.rooms.open(name)?;
        self.take_over(&room).await;
        Ok(room)
    }

    fn post_in(&self, room: &OpenRoom, post: Post) -> Posted {
        let replica = &self.committer.as_ref().ok_or_else(moving)?.replica;
        let now = self.node.now();
        if matches!(post, Post::Upvote { .. } | Post::Reactions(_)) {
            self.rooms.note_counts(&room.name);
        }
        self.rooms.change(room, |state| {
            // More is left only if the clock was set back.
            let yield_left = state.yields_until.saturating_sub(now);
            let is_yielding = (1..=2 * super::handover::YIELD_MS).contains(&yield_left);
            if !state.is_hosted_here() || is_yielding {
                return Err(moving());
            }
            self.host_here(&room.name, state);
            let FeedSource::Host(host) = &mut state.source else { return Err(moving()) };
            host.post(&mut state.feed, replica.rooms().room(room.name.as_str()), post, now)
        })
    }
}

/// Sends the entries that the host has not sent yet, and returns whether it got to the end. Listeners
/// never get an entry from a damaged file, and do not wait for its repair.
fn send_entries(
    host: &mut Host,
    feed: &mut Feed,
    (replica, state, room): (&Replica, &mut State, &str),
    now: u64,
) -> bool {
    // A part from the file, and the tail.
    for _ in 0..2 {
        let Some((offset, limit)) = host.log.unread(state.rooms.head(room).bytes) else {
            return true;
        };
        let place = state.locate(room, offset, limit);
        let size = match &place {
            Place::Tail(bytes) => bytes.len() as u64,
            Place::File { .. } if state.logs.defects.contains_key(room) => {
                host.skip_to(feed, state.stored(room), now);
                continue;
            }
            Place::File { .. } if state.logs.unchecked.contains(room) => return false,
            Place::File { size, .. } => *size,
        };
        match replica.read_at(room, place) {
            Ok(log) if host.log.is_intact(&log, size) => host.send_entries(feed, &log, now),
            Ok(_) => {
                state.logs.found_defect(room);
                replica.defects_found.notify_one();
                host.skip_to(feed, state.stored(room), now);
            }
            Err(error) => {
                tracing::debug!(room, %error, "cannot read a room's log yet");
                return false;
            }
        }
    }
    host.log.unread(state.rooms.head(room).bytes).is_none()
}
