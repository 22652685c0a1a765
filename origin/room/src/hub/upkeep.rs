//! Keeps each open room going: chooses its source, does the host's work, and drops unused rooms.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use headwater_media::StreamName;
use tokio::task::JoinSet;

use super::{Hub, OpenRoom, RoomState, Source};
use crate::Replica;
use crate::host::{Host, Post, Posted};
use crate::message::Refused;

/// How often sources are checked, and reactions and upvotes passed on.
const UPKEEP_INTERVAL: Duration = Duration::from_millis(100);
/// The least time between a host's looks at the logs: a busy lot's bids share one `lot` message.
const ENTRIES_INTERVAL: Duration = Duration::from_millis(10);
/// How long a room outlasts its last use. The host's copy is the chat history of later listeners.
const FOLLOWER_LINGER_MS: u64 = 30_000;
const HOST_LINGER_MS: u64 = 3_600_000;

impl Hub {
    /// Runs the rooms until the future is dropped.
    pub async fn run(self: Arc<Self>) {
        let origin = async {
            if let Some(replica) = &self.replica {
                while self.node.catch_up().await.is_err() {
                    tokio::time::sleep(UPKEEP_INTERVAL).await;
                }
                self.has_caught_up.store(true, Ordering::Relaxed);
                tokio::join!(
                    self.keep_time(replica),
                    self.repair_logs(replica),
                    self.forward_entries(replica)
                );
            }
        };
        tokio::join!(origin, self.keep_rooms());
    }

    async fn keep_rooms(self: &Arc<Self>) {
        let mut tasks = JoinSet::new();
        loop {
            while tasks.try_join_next().is_some() {}
            let now = self.now();
            self.rooms.lock().retain(|_, room| is_in_use(room, now));
            let rooms = self.open_rooms();
            metrics::gauge!("headwater_rooms").set(rooms.len() as f64);
            for room in &rooms {
                if !room.taken_over.initialized()
                    && self.host_of(&room.name) == Some(self.node.id())
                {
                    let (hub, room) = (Arc::clone(self), Arc::clone(room));
                    tasks.spawn(async move {
                        hub.take_over(&room).await;
                        hub.opened.notify_one();
                    });
                } else if let Some(parent) = self.choose_source(room)
                    && self.followed.lock().insert(parent)
                {
                    tasks.spawn(Arc::clone(self).follow(parent));
                }
                let reactions = std::mem::take(&mut room.state.lock().reactions);
                if !reactions.is_empty() {
                    let (hub, name) = (Arc::clone(self), room.name.clone());
                    // Reactions that do not reach the host are not worth repeating.
                    tasks.spawn(
                        async move { drop(hub.post(&name, Post::Reactions(reactions)).await) },
                    );
                }
                self.change(room, |state| {
                    if let Source::Host(host) = &mut state.source {
                        host.flush(&mut state.feed, now);
                    }
                });
            }
            tokio::select! {
                () = self.opened.notified() => {}
                () = tokio::time::sleep(UPKEEP_INTERVAL), if !rooms.is_empty() => {}
            }
        }
    }

    /// Makes this node the room's host, or else returns the parent to follow.
    fn choose_source(&self, room: &OpenRoom) -> Option<u64> {
        let host = self.host_of(&room.name)?;
        if host == self.node.id() {
            self.change(room, |state| self.host_here(&room.name, state));
            return None;
        }
        // Only first parents form a tree: two nodes may be each other's second.
        let planned = self.node.parents(&room.name, host).first().copied();
        let mut state = room.state.lock();
        let parent = planned.filter(|it| Some(*it) != state.failed_parent).unwrap_or(host);
        state.source = Source::Parent(parent);
        Some(parent)
    }

    /// Begins a run if necessary, and sends the log's new entries.
    fn host_here(&self, name: &StreamName, state: &mut RoomState) {
        let Some(replica) = &self.replica else { return };
        let (now, highest_run) =
            (self.now(), state.highest_run.max(state.feed.newest.position.run));
        if !matches!(&state.source, Source::Host(host) if host.run() >= highest_run) {
            state.source = Source::Host(Box::new(Host::new(highest_run, now)));
        }
        let Source::Host(host) = &mut state.source else { return };
        // Locked throughout, so that the states are those after the last entry.
        let rooms = replica.rooms();
        let room = rooms.room(name.as_str());
        if let Some((offset, limit)) = host.unread(room.map_or(0, |room| room.head.bytes)) {
            match replica.files.read(name.as_str(), offset, limit) {
                Ok(log) => host.send_entries(&mut state.feed, &log, now),
                Err(error) => tracing::error!(room = %name, %error, "cannot read a room's log"),
            }
        }
        if let Some(room) = room {
            host.send_states(&mut state.feed, room, now);
        }
        state.is_ready = true;
    }

    async fn forward_entries(&self, replica: &Replica) {
        let mut changes = replica.changes.subscribe();
        while changes.changed().await.is_ok() {
            for room in self.open_rooms() {
                self.change(&room, |state| {
                    if matches!(state.source, Source::Host(_)) {
                        self.host_here(&room.name, state);
                    }
                });
            }
            tokio::time::sleep(ENTRIES_INTERVAL).await;
        }
    }

    /// Decides a post, if this node is the room's host.
    pub(super) async fn post_here(&self, name: &StreamName, post: Post) -> Posted {
        let moved = || Refused::unavailable("the room is moving to another node");
        let replica = self
            .replica
            .as_ref()
            .filter(|_| self.host_of(name) == Some(self.node.id()))
            .ok_or_else(moved)?;
        let room = self.open(name)?;
        self.take_over(&room).await;
        self.change(&room, |state| {
            self.host_here(name, state);
            let Source::Host(host) = &mut state.source else { return Err(moved()) };
            host.post(&mut state.feed, replica.rooms().room(name.as_str()), post, self.now())
        })
    }
}

fn is_in_use(room: &OpenRoom, now: u64) -> bool {
    let mut state = room.state.lock();
    if room.changes.receiver_count() > 0 {
        state.used_at = now;
    }
    let linger =
        if matches!(state.source, Source::Host(_)) { HOST_LINGER_MS } else { FOLLOWER_LINGER_MS };
    now.saturating_sub(state.used_at) < linger
}
