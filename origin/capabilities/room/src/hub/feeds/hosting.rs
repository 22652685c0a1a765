//! The work of a room's host: takes the room over, and feeds entries and posts to its [`Host`].

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use headwater_media::StreamName;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::handover::Handovers;
use super::open_room::{FeedSource, OpenRoom, RoomState};
use super::open_rooms::OpenRooms;
use crate::Replica;
use crate::feed::Feed;
use crate::host::{Demand, Host, Post, Posted, Tally};
use crate::hub::decisions::Committer;
use crate::hub::{Failure, Node};
use crate::message::Refused;
use crate::replica::{Place, State};
use crate::rules::Rooms;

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
    orphaned_polls: Mutex<Vec<(StreamName, String, u64)>>,
    has_orphaned_polls: Notify,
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
            orphaned_polls: Mutex::default(),
            has_orphaned_polls: Notify::new(),
        }
    }

    /// An origin that has just started may wrongly take itself for a host.
    pub(super) fn may_host(&self) -> bool {
        self.committer.as_ref().is_some_and(|committer| committer.has_caught_up())
    }

    pub(crate) fn host_of(&self, room: &StreamName) -> Option<u64> {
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
        let is_new = !matches!(&state.source, FeedSource::Host(host) if host.run() >= highest_run);
        if is_new {
            state.source = FeedSource::Host(Box::new(Host::new(highest_run, now)));
        }
        let FeedSource::Host(host) = &mut state.source else { return };
        // Locked throughout, so that the states are those after the last entry.
        let mut replicated = committer.replica.state();
        if let Some(time) = replicated.rooms.deleted_at(name.as_str()) {
            host.forget_deleted(&mut state.feed, time, now);
        }
        let log = (&*committer.replica, &mut *replicated, name.as_str());
        let has_sent_all = send_entries(host, &mut state.feed, log, now);
        host.send_states(&mut state.feed, &replicated.rooms, name.as_str(), now);
        if !has_sent_all || host.log.has_unsent_votes() {
            self.rooms.settle_soon(name);
        }
        if is_new {
            self.note_orphaned_polls(name, &replicated.rooms);
        }
        state.is_ready = true;
    }

    fn note_orphaned_polls(&self, name: &StreamName, rooms: &Rooms) {
        for poll_name in rooms.room(name.as_str()).into_iter().flat_map(|room| room.polls.keys()) {
            if let Some((poll, counting)) = rooms.counted_poll(name.as_str(), poll_name)
                && poll.is_open()
                && counting.term > 0
            {
                self.orphaned_polls.lock().push((
                    name.clone(),
                    poll_name.clone(),
                    poll.opened_at(),
                ));
                self.has_orphaned_polls.notify_one();
            }
        }
    }

    /// Waits for counted polls that an earlier host has begun to count. Each has its room and opening time.
    pub(crate) async fn next_orphaned_polls(&self) -> Vec<(StreamName, String, u64)> {
        self.has_orphaned_polls.notified().await;
        std::mem::take(&mut *self.orphaned_polls.lock())
    }

    /// Works on a poll's tally, if this node counts it. Listeners then get its new sums.
    pub(crate) fn with_tally<T>(
        &self,
        room: &OpenRoom,
        poll: &str,
        work: impl FnOnce(&mut Tally) -> T,
    ) -> Option<T> {
        let mut state = room.state.lock();
        let FeedSource::Host(host) = &mut state.source else { return None };
        let tally = host.tallies.get_mut(poll)?;
        let before: u64 = tally.votes.iter().sum();
        let result = work(tally);
        if tally.votes.iter().sum::<u64>() != before {
            host.log.note_votes(poll);
            self.rooms.settle_soon(&room.name);
        }
        Some(result)
    }

    /// Does nothing if the room has moved on.
    pub(crate) fn set_tally(&self, room: &OpenRoom, poll: &str, tally: Tally) {
        if let FeedSource::Host(host) = &mut room.state.lock().source {
            host.tallies.insert(poll.to_owned(), tally);
            host.log.note_votes(poll);
            self.rooms.settle_soon(&room.name);
        }
    }

    /// Notes how many texts a second `node` is offered in each room, and returns the sums of all nodes.
    pub(crate) fn hear_demand(&self, node: u64, rooms: &[(StreamName, u32)]) -> Vec<Demand> {
        let (rate, now) = (self.node.limits().chat_rate, self.node.now());
        let hear = |(name, per_second): &(StreamName, u32)| {
            let room = self.rooms.find(name)?;
            let FeedSource::Host(host) = &mut room.state.lock().source else { return None };
            Some(host.hear_demand(node, *per_second, rate, now))
        };
        rooms.iter().map(|room| hear(room).unwrap_or_default()).collect()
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
    pub(crate) async fn hosted(&self, name: &StreamName) -> Result<Arc<OpenRoom>, Refused> {
        if self.host_of(name) != Some(self.node.id()) {
            return Err(moving());
        }
        let room = self.rooms.open(name)?;
        self.take_over(&room).await;
        Ok(room)
    }

    fn post_in(&self, room: &OpenRoom, post: Post) -> Posted {
        let replica = &self.committer.as_ref().ok_or_else(moving)?.replica;
        let (chat_rate, now) = (self.node.limits().chat_rate, self.node.now());
        if matches!(post, Post::Upvote { .. } | Post::Reactions(_)) {
            self.rooms.note_counts(&room.name);
        }
        self.rooms.change(room, |state| {
            // More is left only if the clock was set back.
            let yield_left = state.yields_until.saturating_sub(now);
            let is_yielding = (1..=2 * super::handover::YIELD_MS).contains(&yield_left);
            if !state.is_hosted_here() || is_yielding {
                return Err(moving().into());
            }
            self.host_here(&room.name, state);
            let FeedSource::Host(host) = &mut state.source else { return Err(moving().into()) };
            host.post(
                &mut state.feed,
                replica.rooms().room(room.name.as_str()),
                post,
                (chat_rate, now),
            )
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
