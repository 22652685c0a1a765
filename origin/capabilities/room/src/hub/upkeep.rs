//! Chooses each open room's source, passes its counts on, and drops unused rooms.
//!
//! A round visits only the rooms that have asked for it. All are visited when the cluster changes.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use headwater_media::StreamName;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::{Hub, OpenRoom, Placement, Source, count_refusal};
use crate::host::Post;

/// How often the cluster is looked at, and reactions and upvotes are passed on.
const ROUND_INTERVAL: Duration = Duration::from_millis(100);
/// The trees follow a change of the nodes within this time.
const REPLAN_DELAY: Duration = Duration::from_secs(1);
/// How long a room outlasts its last use. The host's copy is the chat history of later listeners.
const FOLLOWER_LINGER_MS: u64 = 30_000;
const HOST_LINGER_MS: u64 = 3_600_000;
const EXPIRY_INTERVAL: Duration = Duration::from_secs(15);
/// Rooms that are visited before other tasks get a turn.
const ROOMS_PER_TURN: usize = 64;

/// What the upkeep remembers between rounds.
struct Upkeep {
    tasks: JoinSet<()>,
    /// With whether this node had caught up.
    placement: Option<(Placement, bool)>,
    replan_at: Option<Instant>,
    expiry_at: Instant,
}

impl Hub {
    pub(super) async fn keep_rooms(self: &Arc<Self>) {
        let mut round_at = Instant::now();
        let mut upkeep =
            Upkeep { tasks: JoinSet::new(), placement: None, replan_at: None, expiry_at: round_at };
        let mut has_children = false;
        loop {
            while upkeep.tasks.try_join_next().is_some() {}
            if Instant::now() >= round_at {
                self.round(&mut upkeep).await;
                has_children = self.forget_silent_children();
                round_at = Instant::now() + ROUND_INTERVAL;
            }
            let unsettled = std::mem::take(&mut *self.unsettled.lock());
            let rooms = unsettled.iter().filter_map(|name| self.find(name)).collect();
            self.settle_all(rooms, &mut upkeep.tasks).await;
            let open = self.rooms.lock().len();
            metrics::gauge!("headwater_rooms").set(open as f64);
            tokio::select! {
                () = self.upkeep.notified() => {}
                () = tokio::time::sleep_until(round_at), if open > 0 || has_children => {}
            }
        }
    }

    async fn round(self: &Arc<Self>, upkeep: &mut Upkeep) {
        let now = Instant::now();
        let placement = self.node.placement().map(|placement| (placement, self.has_caught_up()));
        let before = std::mem::replace(&mut upkeep.placement, placement);
        let nodes = |placement: Option<(Placement, bool)>| placement.map(|(it, _)| it.nodes);
        let have_nodes_changed = nodes(placement) != nodes(before);
        let must_replan = have_nodes_changed || upkeep.replan_at.take_if(|at| *at <= now).is_some();
        if have_nodes_changed {
            upkeep.replan_at = Some(now + REPLAN_DELAY);
        }
        if must_replan || placement != before || placement.is_none() {
            let rooms = self.open_rooms();
            for room in rooms.iter().filter(|_| must_replan || placement.is_none()) {
                let mut state = room.state.lock();
                state.host = state.host.filter(|host| *host == self.node.id());
                state.failed_parent = state.failed_parent.filter(|_| !must_replan);
            }
            self.settle_all(rooms, &mut upkeep.tasks).await;
        }
        self.pass_counts_on(&mut upkeep.tasks);
        self.bound_histories();
        if now >= upkeep.expiry_at {
            upkeep.expiry_at = now + EXPIRY_INTERVAL;
            self.drop_expired();
        }
    }

    async fn settle_all(self: &Arc<Self>, rooms: Vec<Arc<OpenRoom>>, tasks: &mut JoinSet<()>) {
        for turn in rooms.chunks(ROOMS_PER_TURN) {
            turn.iter().for_each(|room| self.settle(room, tasks));
            tokio::task::yield_now().await;
        }
    }

    /// Gives a room the source that its host calls for.
    fn settle(self: &Arc<Self>, room: &Arc<OpenRoom>, tasks: &mut JoinSet<()>) {
        let Some(host) = self.host_of(&room.name) else { return };
        let is_known = room.state.lock().host.replace(host) == Some(host);
        if host == self.node.id() && is_known {
            self.change(room, |state| {
                if matches!(state.source, Source::Host(_)) {
                    self.host_here(&room.name, state);
                }
            });
        } else if host == self.node.id() {
            let (hub, room) = (Arc::clone(self), Arc::clone(room));
            tasks.spawn(async move { hub.take_over(&room).await });
        } else if !is_known {
            // Only first parents form a tree: two nodes may be each other's second.
            let planned = self.node.parents(&room.name, host).first().copied();
            let mut state = room.state.lock();
            let parent = planned.filter(|it| Some(*it) != state.failed_parent).unwrap_or(host);
            if let Some(parent) = self.set_source(room, &mut state, Some(parent)) {
                tasks.spawn(Arc::clone(self).follow(parent));
            }
        }
    }

    fn pass_counts_on(self: &Arc<Self>, tasks: &mut JoinSet<()>) {
        let (counting, now) = (std::mem::take(&mut *self.counting.lock()), self.now());
        for room in counting.iter().filter_map(|name| self.find(name)) {
            let reactions = self.change(&room, |state| {
                if let Source::Host(host) = &mut state.source {
                    host.flush(&mut state.feed, now);
                }
                std::mem::take(&mut state.reactions)
            });
            if !reactions.is_empty() {
                let hub = Arc::clone(self);
                // Reactions that do not reach the host are not worth repeating.
                tasks.spawn(
                    async move { drop(hub.post(&room.name, Post::Reactions(reactions)).await) },
                );
            }
        }
    }

    /// Shortens the largest histories until all take three quarters of their limit.
    fn bound_histories(&self) {
        let limit = self.node.limits().history_bytes;
        if self.history_bytes.load(Ordering::Relaxed) <= limit {
            return;
        }
        count_refusal("history");
        let rooms = self.open_rooms();
        let sizes: Vec<_> =
            rooms.iter().map(|room| room.state.lock().feed.history_bytes()).collect();
        let mut share = sizes.iter().copied().max().unwrap_or(0);
        while sizes.iter().map(|size| share.min(*size)).sum::<usize>() > limit / 4 * 3 {
            share = share * 3 / 4;
        }
        rooms.iter().for_each(|room| self.change(room, |state| state.feed.trim(share)));
    }

    fn drop_expired(&self) {
        let now = self.now();
        let is_expired = |room: &OpenRoom| {
            let state = room.state.lock();
            let is_host = matches!(state.source, Source::Host(_));
            let linger = if is_host { HOST_LINGER_MS } else { FOLLOWER_LINGER_MS };
            now.saturating_sub(state.used_at) >= linger
        };
        let mut rooms = self.rooms.lock();
        let expired = rooms.extract_if(|_, room| !room.is_followed() && is_expired(room));
        expired.for_each(|(_, room)| self.close(&room));
    }

    /// Drops up to a tenth of the rooms, of those that nobody follows. Returns whether there were any.
    pub(super) fn drop_least_used(&self, rooms: &mut HashMap<StreamName, Arc<OpenRoom>>) -> bool {
        let unused = rooms.values().filter(|room| !room.is_followed());
        let mut unused: Vec<_> =
            unused.map(|it| (it.state.lock().used_at, Arc::clone(it))).collect();
        unused.sort_unstable_by_key(|(used_at, _)| *used_at);
        for (_, room) in unused.iter().take(rooms.len().div_ceil(10)) {
            rooms.remove(&room.name);
            self.close(room);
        }
        !unused.is_empty()
    }

    fn close(&self, room: &Arc<OpenRoom>) {
        self.change(room, |state| {
            self.set_source(room, state, None);
            state.feed.trim(0);
        });
    }
}
