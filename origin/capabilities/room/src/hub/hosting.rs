//! The work of a room's host: feeds the log's entries and clients' posts to its [`Host`].

use std::sync::Arc;
use std::time::Duration;

use headwater_media::StreamName;

use super::{Hub, OpenRoom, RoomState, Source};
use crate::Replica;
use crate::feed::Feed;
use crate::host::{Host, Post, Posted};
use crate::message::Refused;
use crate::replica::{Place, State};

/// The least time between a host's looks at the logs: a busy lot's bids share one `lot` message.
const ENTRIES_INTERVAL: Duration = Duration::from_millis(10);

fn moving() -> Refused {
    Refused::unavailable("the room is moving to another node")
}

impl Hub {
    /// Begins a run if necessary, and sends the log's new entries.
    pub(super) fn host_here(&self, name: &StreamName, state: &mut RoomState) {
        let Some(committer) = &self.committer else { return };
        let (now, highest_run) =
            (self.now(), state.highest_run.max(state.feed.newest.position.run));
        if !matches!(&state.source, Source::Host(host) if host.run() >= highest_run) {
            state.source = Source::Host(Box::new(Host::new(highest_run, now)));
        }
        let Source::Host(host) = &mut state.source else { return };
        // Locked throughout, so that the states are those after the last entry.
        let mut replicated = committer.replica.state();
        if let Some(time) = replicated.rooms.deleted_at(name.as_str()) {
            host.forget_deleted(&mut state.feed, time, now);
        }
        let log = (&*committer.replica, &mut *replicated, name.as_str());
        if !send_entries(host, &mut state.feed, log, now) {
            self.settle_soon(name);
        }
        if let Some(room) = replicated.rooms.room(name.as_str()) {
            host.send_states(&mut state.feed, room, now);
            if let Some(sale) = replicated.rooms.sale(name.as_str()) {
                host.send_sale(&mut state.feed, sale, room.head, now);
            }
        }
        state.is_ready = true;
    }

    pub(super) async fn forward_entries(&self, replica: &Replica) {
        let mut changes = replica.changes.subscribe();
        loop {
            let changed = std::mem::take(&mut replica.state().changed);
            let names = changed.iter().filter_map(|name| StreamName::parse(name).ok());
            for room in names.filter_map(|name| self.find(&name)) {
                self.change(&room, |state| {
                    if matches!(state.source, Source::Host(_)) {
                        self.host_here(&room.name, state);
                    }
                });
            }
            tokio::time::sleep(ENTRIES_INTERVAL).await;
            // The replica outlives this loop.
            drop(changes.changed().await);
        }
    }

    /// Decides a post, if this node is the room's host.
    pub(super) async fn post_here(&self, name: &StreamName, post: Post) -> Posted {
        self.post_in(&*self.hosted(name).await?, post)
    }

    /// Opens a room that this node should host, and takes it over.
    pub(super) async fn hosted(&self, name: &StreamName) -> Result<Arc<OpenRoom>, Refused> {
        if self.host_of(name) != Some(self.node.id()) {
            return Err(moving());
        }
        let room = self.open(name)?;
        self.take_over(&room).await;
        Ok(room)
    }

    pub(super) fn post_in(&self, room: &OpenRoom, post: Post) -> Posted {
        let (replica, now) = (&self.committer().map_err(|_| moving())?.replica, self.now());
        if matches!(post, Post::Upvote { .. } | Post::Reactions(_)) {
            self.counting.lock().insert(room.name.clone());
        }
        self.change(room, |state| {
            if !matches!(state.source, Source::Host(_)) || now < state.yields_until {
                return Err(moving());
            }
            self.host_here(&room.name, state);
            let Source::Host(host) = &mut state.source else { return Err(moving()) };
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
        let Some((offset, limit)) = host.unread(state.rooms.head(room).bytes) else { return true };
        let place = state.locate(room, offset, limit);
        let size = match &place {
            Place::Tail(bytes) => bytes.len() as u64,
            Place::File { .. } if state.logs.defects.contains_key(room) => {
                host.skip_to(feed, state.stored(room));
                continue;
            }
            Place::File { .. } if state.logs.unchecked.contains(room) => return false,
            Place::File { size, .. } => *size,
        };
        match replica.read_at(room, place) {
            Ok(log) if host.is_intact(&log, size) => host.send_entries(feed, &log, now),
            Ok(_) => {
                state.logs.found_defect(room);
                replica.defects_found.notify_one();
                host.skip_to(feed, state.stored(room));
            }
            Err(error) => {
                tracing::debug!(room, %error, "cannot read a room's log yet");
                return false;
            }
        }
    }
    host.unread(state.rooms.head(room).bytes).is_none()
}
