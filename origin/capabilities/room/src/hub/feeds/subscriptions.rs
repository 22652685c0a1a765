//! Which parent feeds which rooms, and what each parent has yet to be told of that.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use headwater_media::StreamName;
use parking_lot::Mutex;
use tokio::sync::watch;

use super::open_room::{FeedSource, OpenRoom, RoomState};

/// Changes in one request, which keeps it below the cluster's message limit.
const CHANGES_MAX: usize = 1_000;

/// The rooms that one parent feeds.
#[derive(Default)]
struct Subscription {
    rooms: HashMap<StreamName, Arc<OpenRoom>>,
    /// Added or dropped, and the parent not told yet.
    changed: HashSet<StreamName>,
}

/// What a parent is told next.
#[derive(Default)]
pub(super) struct Untold {
    pub(super) added: Vec<Arc<OpenRoom>>,
    pub(super) dropped: Vec<StreamName>,
    pub(super) has_more: bool,
}

/// By parent. A room's state may be locked before these, never after.
#[derive(Default)]
pub(super) struct Subscriptions {
    by_parent: Mutex<HashMap<u64, Subscription>>,
    /// Signals that some parent has something to be told.
    changes: watch::Sender<()>,
}

impl Subscriptions {
    /// Changes a room's parent. Returns whether that is one which is not being followed yet.
    pub(super) fn set_parent(
        &self,
        room: &Arc<OpenRoom>,
        state: &mut RoomState,
        parent: Option<u64>,
    ) -> bool {
        let mut subscriptions = self.by_parent.lock();
        if let FeedSource::Parent(old) = state.source {
            if Some(old) == parent {
                return false;
            }
            if let Some(subscription) = subscriptions.get_mut(&old) {
                subscription.rooms.remove(&room.name);
                subscription.changed.insert(room.name.clone());
                self.changes.send_replace(());
            }
        }
        state.source = parent.map_or(FeedSource::Unknown, FeedSource::Parent);
        let Some(parent) = parent else { return false };
        let is_new = !subscriptions.contains_key(&parent);
        let subscription = subscriptions.entry(parent).or_default();
        subscription.rooms.insert(room.name.clone(), Arc::clone(room));
        subscription.changed.insert(room.name.clone());
        self.changes.send_replace(());
        is_new
    }

    /// Has the parent told about a room again.
    pub(super) fn renew(&self, parent: u64, room: &StreamName) {
        if let Some(subscription) = self.by_parent.lock().get_mut(&parent) {
            subscription.changed.insert(room.clone());
            self.changes.send_replace(());
        }
    }

    /// Waits until the parent has something to be told.
    pub(super) async fn until_untold(&self, parent: u64) {
        let mut changes = self.changes.subscribe();
        let is_told = || self.by_parent.lock().get(&parent).is_none_or(|it| it.changed.is_empty());
        while is_told() && changes.changed().await.is_ok() {}
    }

    pub(super) fn is_told(&self, parent: u64, room: &StreamName) -> bool {
        self.by_parent
            .lock()
            .get(&parent)
            .is_some_and(|subscription| !subscription.changed.contains(room))
    }

    /// For a parent that is told all rooms in each request.
    pub(super) fn mark_all_told(&self, parent: u64) {
        self.by_parent.lock().entry(parent).or_default().changed.clear();
    }

    pub(super) fn rooms_of(&self, parent: u64) -> Vec<Arc<OpenRoom>> {
        let subscriptions = self.by_parent.lock();
        let Some(subscription) = subscriptions.get(&parent) else { return Vec::new() };
        subscription.rooms.values().cloned().collect()
    }

    /// A new session knows no room yet. `None` ends the subscription, as it has no rooms.
    pub(super) fn take_untold(&self, parent: u64, is_new_session: bool) -> Option<Untold> {
        let mut subscriptions = self.by_parent.lock();
        let Subscription { rooms, changed } = subscriptions.get_mut(&parent)?;
        if rooms.is_empty() {
            subscriptions.remove(&parent);
            return None;
        }
        if is_new_session {
            *changed = rooms.keys().cloned().collect();
        }
        let mut untold = Untold::default();
        for name in changed.extract_if(|_| true).take(CHANGES_MAX) {
            match rooms.get(&name) {
                Some(room) => untold.added.push(Arc::clone(room)),
                None => untold.dropped.push(name),
            }
        }
        untold.has_more = !changed.is_empty();
        changed.shrink_to(changed.len() * 2);
        Some(untold)
    }
}
