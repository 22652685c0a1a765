//! The rooms that have a feed on this node: opens and drops them, and bounds their memory.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use headwater_media::StreamName;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

use super::open_room::{OpenRoom, RoomState};
use super::subscriptions::Subscriptions;
use crate::cursor::Cursor;
use crate::host::count_reaction;
use crate::hub::{Node, count_refusal};
use crate::message::Denial;

/// How long a room outlasts its last use. The host's copy is the chat history of later listeners.
const FOLLOWER_LINGER_MS: u64 = 30_000;
const HOST_LINGER_MS: u64 = 3_600_000;

type ByName = HashMap<StreamName, Arc<OpenRoom>>;

pub(crate) struct OpenRooms {
    node: Arc<dyn Node>,
    rooms: Mutex<ByName>,
    history_bytes: AtomicUsize,
    /// Signals new messages in any room.
    pub(super) changes: watch::Sender<()>,
    /// Which parent feeds which rooms.
    pub(super) subscriptions: Subscriptions,
    /// Rooms whose source is to be chosen, or whose host has work left.
    unsettled: Mutex<HashSet<StreamName>>,
    /// Rooms with reactions or upvotes that are not passed on yet.
    counting: Mutex<HashSet<StreamName>>,
    /// Wakes the upkeep before its next round.
    pub(super) upkeep: Notify,
}

impl OpenRooms {
    pub(super) fn new(node: &Arc<dyn Node>) -> Self {
        Self {
            node: Arc::clone(node),
            rooms: Mutex::default(),
            history_bytes: AtomicUsize::new(0),
            changes: watch::Sender::default(),
            subscriptions: Subscriptions::default(),
            unsettled: Mutex::default(),
            counting: Mutex::default(),
            upkeep: Notify::new(),
        }
    }

    pub(crate) fn find(&self, name: &StreamName) -> Option<Arc<OpenRoom>> {
        self.rooms.lock().get(name).cloned()
    }

    pub(super) fn all(&self) -> Vec<Arc<OpenRoom>> {
        self.rooms.lock().values().cloned().collect()
    }

    pub(super) fn count(&self) -> usize {
        self.rooms.lock().len()
    }

    /// The cursor of a room's newest message on this node.
    pub(crate) fn newest_in(&self, name: &StreamName) -> Cursor {
        self.find(name).map(|room| room.state.lock().feed.newest).unwrap_or_default()
    }

    /// Finds or opens a room, and marks it as used.
    pub(crate) fn open(&self, name: &StreamName) -> Result<Arc<OpenRoom>, Denial> {
        let now = self.node.now();
        let mut rooms = self.rooms.lock();
        if let Some(room) = rooms.get(name) {
            room.state.lock().used_at = now;
            return Ok(Arc::clone(room));
        }
        let rooms_max = self.node.limits().open_rooms;
        if rooms.len() >= rooms_max && !self.drop_least_used(&mut rooms) {
            count_refusal("open_rooms");
            return Err(Denial::OpenRooms(rooms_max));
        }
        let room = Arc::new(OpenRoom::new(name.clone(), now));
        rooms.insert(name.clone(), Arc::clone(&room));
        self.settle_now(name);
        Ok(room)
    }

    /// Changes a room, and wakes its listeners and this node's children if they have something new.
    pub(super) fn change<T>(&self, room: &OpenRoom, change: impl FnOnce(&mut RoomState) -> T) -> T {
        let mut state = room.state.lock();
        let before = (state.feed.newest, state.is_ready);
        let bytes_before = state.feed.history_bytes();
        let result = change(&mut state);
        // Wrapping, so a shorter history subtracts.
        let growth = state.feed.history_bytes().wrapping_sub(bytes_before);
        self.history_bytes.fetch_add(growth, Ordering::Relaxed);
        if before != (state.feed.newest, state.is_ready) {
            state.children.values().for_each(|mailbox| mailbox.announce(&room.name));
            drop(state);
            room.changes.send_replace(());
            self.changes.send_replace(());
        }
        result
    }

    /// Has the upkeep look at a room on its next round.
    pub(super) fn settle_soon(&self, name: &StreamName) {
        self.unsettled.lock().insert(name.clone());
    }

    pub(super) fn settle_now(&self, name: &StreamName) {
        self.settle_soon(name);
        self.upkeep.notify_one();
    }

    pub(super) fn take_unsettled(&self) -> Vec<Arc<OpenRoom>> {
        self.take_named(&self.unsettled)
    }

    /// Counts a reaction here. The upkeep passes the counts to the room's host.
    pub(crate) fn count_reaction(&self, name: &StreamName, reaction: String) -> Result<(), Denial> {
        count_reaction(&mut self.open(name)?.state.lock().reactions, reaction, 1);
        self.note_counts(name);
        Ok(())
    }

    pub(super) fn note_counts(&self, name: &StreamName) {
        self.counting.lock().insert(name.clone());
    }

    pub(super) fn take_counting(&self) -> Vec<Arc<OpenRoom>> {
        self.take_named(&self.counting)
    }

    fn take_named(&self, names: &Mutex<HashSet<StreamName>>) -> Vec<Arc<OpenRoom>> {
        let names = std::mem::take(&mut *names.lock());
        names.iter().filter_map(|name| self.find(name)).collect()
    }

    /// Shortens the largest histories until all take three quarters of their limit.
    pub(super) fn bound_histories(&self) {
        let limit = self.node.limits().history_bytes;
        if self.history_bytes.load(Ordering::Relaxed) <= limit {
            return;
        }
        count_refusal("history");
        let rooms = self.all();
        let sizes: Vec<_> =
            rooms.iter().map(|room| room.state.lock().feed.history_bytes()).collect();
        let mut share = sizes.iter().copied().max().unwrap_or(0);
        while sizes.iter().map(|size| share.min(*size)).sum::<usize>() > limit / 4 * 3 {
            share = share * 3 / 4;
        }
        rooms.iter().for_each(|room| self.change(room, |state| state.feed.trim(share)));
    }

    pub(super) fn drop_expired(&self) {
        let now = self.node.now();
        let is_expired = |room: &OpenRoom| {
            let state = room.state.lock();
            let linger = if state.is_hosted_here() { HOST_LINGER_MS } else { FOLLOWER_LINGER_MS };
            now.saturating_sub(state.used_at) >= linger
        };
        let mut rooms = self.rooms.lock();
        let expired = rooms.extract_if(|_, room| !room.is_followed() && is_expired(room));
        expired.for_each(|(_, room)| self.close(&room));
    }

    /// Drops up to a tenth of the rooms, of those that nobody follows. Returns whether there were any.
    fn drop_least_used(&self, rooms: &mut ByName) -> bool {
        let unused = rooms.values().filter(|room| !room.is_followed());
        let mut unused: Vec<_> =
            unused.map(|room| (room.state.lock().used_at, Arc::clone(room))).collect();
        unused.sort_unstable_by_key(|(used_at, _)| *used_at);
        for (_, room) in unused.iter().take(rooms.len().div_ceil(10)) {
            rooms.remove(&room.name);
            self.close(room);
        }
        !unused.is_empty()
    }

    fn close(&self, room: &Arc<OpenRoom>) {
        self.change(room, |state| {
            self.subscriptions.set_parent(room, state, None);
            state.feed.trim(0);
        });
    }
}
