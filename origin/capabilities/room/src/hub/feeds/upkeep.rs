//! Chooses each open room's source, passes its counts on, and has unused rooms dropped.
//!
//! A round visits only the rooms that have asked for it. All are visited when the cluster changes.

use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::Instant;

use super::Feeds;
use super::following::Follower;
use super::open_room::{FeedSource, OpenRoom, RoomState};
use crate::host::Post;
use crate::hub::Placement;

/// How often the cluster is looked at, and reactions and upvotes are passed on.
const ROUND_INTERVAL: Duration = Duration::from_millis(100);
/// The trees follow a change of the nodes within this time.
const REPLAN_DELAY: Duration = Duration::from_secs(1);
const EXPIRY_INTERVAL: Duration = Duration::from_secs(15);
/// Rooms that are visited before other tasks get a turn.
const ROOMS_PER_TURN: usize = 64;

pub(super) struct Upkeep<'a> {
    feeds: &'a Feeds,
    /// Followers of parents, takeovers, and counts on their way.
    tasks: JoinSet<()>,
    /// As of the last round, with whether this node could host then.
    placement: Option<(Placement, bool)>,
    generation: u64,
    replan_at: Option<Instant>,
    expiry_at: Instant,
}

impl<'a> Upkeep<'a> {
    pub(super) fn new(feeds: &'a Feeds) -> Self {
        let expiry_at = Instant::now();
        let generation = feeds.node.generation();
        Self {
            feeds,
            tasks: JoinSet::new(),
            placement: None,
            generation,
            replan_at: None,
            expiry_at,
        }
    }

    pub(super) async fn run(mut self) {
        let Feeds { rooms, children, .. } = self.feeds;
        let mut round_at = Instant::now();
        let mut has_children = false;
        loop {
            while self.tasks.try_join_next().is_some() {}
            self.follow_restore();
            if Instant::now() >= round_at {
                self.round().await;
                has_children = children.forget_silent();
                round_at = Instant::now() + ROUND_INTERVAL;
            }
            self.settle_all(rooms.take_unsettled()).await;
            let open = rooms.count();
            metrics::gauge!("headwater_rooms").set(open as f64);
            tokio::select! {
                () = rooms.upkeep.notified() => {}
                () = tokio::time::sleep_until(round_at), if open > 0 || has_children => {}
            }
        }
    }

    /// A relay outlasts a restore, with messages that are no longer true.
    fn follow_restore(&mut self) {
        let Feeds { node, rooms, .. } = self.feeds;
        let generation = node.generation();
        if std::mem::replace(&mut self.generation, generation) == generation {
            return;
        }
        for room in rooms.all().iter().filter(|room| room.state.lock().is_ready) {
            rooms.change(room, RoomState::start_over);
        }
    }

    async fn round(&mut self) {
        let now = Instant::now();
        self.follow_placement(now).await;
        self.pass_counts_on();
        self.feeds.rooms.bound_histories();
        if now >= self.expiry_at {
            self.expiry_at = now + EXPIRY_INTERVAL;
            self.feeds.rooms.drop_expired();
        }
    }

    /// Settles all rooms if their hosts may have changed. If the nodes have, it also has their parents
    /// chosen anew: at once, and again when the trees have followed.
    async fn follow_placement(&mut self, now: Instant) {
        let Feeds { node, rooms, hosting, .. } = self.feeds;
        let placement = node.placement().map(|placement| (placement, hosting.may_host()));
        let before = std::mem::replace(&mut self.placement, placement);
        let nodes_of = |known: Option<(Placement, bool)>| known.map(|(known, _)| known.nodes);
        let have_nodes_changed = nodes_of(placement) != nodes_of(before);
        let must_replan = have_nodes_changed || self.replan_at.take_if(|at| *at <= now).is_some();
        if have_nodes_changed {
            self.replan_at = Some(now + REPLAN_DELAY);
        }
        let forgets_hosts = must_replan || placement.is_none();
        if !forgets_hosts && placement == before {
            return;
        }
        let rooms = rooms.all();
        for room in rooms.iter().filter(|_| forgets_hosts) {
            let mut state = room.state.lock();
            state.host.take_if(|host| *host != node.id());
            if must_replan {
                state.failed_parent = None;
            }
        }
        self.settle_all(rooms).await;
    }

    async fn settle_all(&mut self, rooms: Vec<Arc<OpenRoom>>) {
        for turn in rooms.chunks(ROOMS_PER_TURN) {
            turn.iter().for_each(|room| self.settle(room));
            tokio::task::yield_now().await;
        }
    }

    /// Gives a room the source that its host calls for.
    fn settle(&mut self, room: &Arc<OpenRoom>) {
        let Feeds { node, hosting, .. } = self.feeds;
        let Some(host) = hosting.host_of(&room.name) else { return };
        let is_known = room.state.lock().host.replace(host) == Some(host);
        if host == node.id() && is_known {
            hosting.refresh(room);
        } else if host == node.id() {
            let hosting = Arc::clone(hosting);
            let room = Arc::clone(room);
            self.tasks.spawn(async move { hosting.take_over(&room).await });
        } else if !is_known {
            self.follow(room, host);
        }
    }

    /// Has a room follow this node's parent in the tree below `host`, or `host` if that has failed.
    fn follow(&mut self, room: &Arc<OpenRoom>, host: u64) {
        let Feeds { node, rooms, .. } = self.feeds;
        // Only first parents form a tree: two nodes may be each other's second.
        let planned = node.parents(&room.name, host).first().copied();
        let mut state = room.state.lock();
        let parent = planned.filter(|parent| Some(*parent) != state.failed_parent).unwrap_or(host);
        if rooms.subscriptions.set_parent(room, &mut state, Some(parent)) {
            let follower = Follower { node: Arc::clone(node), rooms: Arc::clone(rooms), parent };
            self.tasks.spawn(follower.run());
        }
    }

    fn pass_counts_on(&mut self) {
        let Feeds { node, rooms, posts, .. } = self.feeds;
        let now = node.now();
        for room in rooms.take_counting() {
            let reactions = rooms.change(&room, |state| {
                if let FeedSource::Host(host) = &mut state.source
                    && host.flush(&mut state.feed, now)
                {
                    rooms.note_counts(&room.name);
                }
                std::mem::take(&mut state.reactions)
            });
            if !reactions.is_empty() {
                let posts = Arc::clone(posts);
                let post = Post::Reactions(reactions);
                // Reactions that do not reach the host are not worth repeating.
                self.tasks.spawn(async move { drop(posts.send(&room.name, post).await) });
            }
        }
    }
}
