//! Follows the parents from which this node gets its rooms' feeds. Their side is in `children`.

use std::collections::{HashMap, HashSet};
use std::hash::{BuildHasher as _, RandomState};
use std::sync::Arc;
use std::time::Duration;

use headwater_media::StreamName;
use tokio::time::Instant;

use super::calls::{Call, NOT_UNDERSTOOD, ask};
use super::children::{Interest, News, Watch, Watched};
use super::{Hub, OpenRoom, RoomState, Source};

/// Changes in one request, which keeps it below the cluster's message limit.
const CHANGES_MAX: usize = 1_000;
const RETRY_PAUSE_MIN: Duration = Duration::from_millis(100);
const RETRY_PAUSE_MAX: Duration = Duration::from_millis(800);
/// How soon a parent that had no slot for a room is asked again.
const REFUSAL_PAUSE: Duration = Duration::from_secs(1);

/// The rooms that one parent feeds.
#[derive(Default)]
pub(super) struct Subscription {
    rooms: HashMap<StreamName, Arc<OpenRoom>>,
    /// Added or dropped, and the parent not told yet.
    changed: HashSet<StreamName>,
}

impl Hub {
    /// Changes a room's source. Returns a parent that is not being followed yet.
    pub(super) fn set_source(
        &self,
        room: &Arc<OpenRoom>,
        state: &mut RoomState,
        parent: Option<u64>,
    ) -> Option<u64> {
        let mut subscriptions = self.subscriptions.lock();
        if let Source::Parent(old) = state.source {
            if Some(old) == parent {
                return None;
            }
            if let Some(subscription) = subscriptions.get_mut(&old) {
                subscription.rooms.remove(&room.name);
                subscription.changed.insert(room.name.clone());
            }
        }
        state.source = parent.map_or(Source::Unknown, Source::Parent);
        let is_new = !subscriptions.contains_key(&parent?);
        let subscription = subscriptions.entry(parent?).or_default();
        subscription.rooms.insert(room.name.clone(), Arc::clone(room));
        subscription.changed.insert(room.name.clone());
        parent.filter(|_| is_new)
    }

    /// Tells the parent about a room again.
    pub(super) fn renew_interest(&self, parent: u64, room: &StreamName) {
        if let Some(subscription) = self.subscriptions.lock().get_mut(&parent) {
            subscription.changed.insert(room.clone());
        }
    }

    /// Follows `parent` for as long as it is some room's source.
    pub(super) async fn follow(self: Arc<Self>, parent: u64) {
        let mut pause = RETRY_PAUSE_MIN;
        loop {
            let began = Instant::now();
            let error = match self.watch(parent).await {
                Ok(()) => return,
                Err(error) if error == NOT_UNDERSTOOD => {
                    // An older relay may plan another tree, which could close a cycle.
                    self.avoid(parent, self.rooms_below(parent));
                    self.poll_older(parent).await
                }
                Err(error) => error,
            };
            tracing::debug!(parent, error, "cannot follow rooms");
            self.avoid(parent, self.rooms_below(parent));
            pause = if began.elapsed() > RETRY_PAUSE_MAX { RETRY_PAUSE_MIN } else { pause };
            tokio::time::sleep(pause).await;
            pause = (pause * 2).min(RETRY_PAUSE_MAX);
        }
    }

    /// Ends when no room is left, or with the first request that fails.
    async fn watch(&self, parent: u64) -> Result<(), String> {
        let (mut session, mut refused, mut retry_at) = (None, Vec::new(), Instant::now());
        loop {
            if Instant::now() >= retry_at {
                refused.drain(..).for_each(|room| self.renew_interest(parent, &room));
                retry_at = Instant::now() + REFUSAL_PAUSE;
            }
            let Some(watch) = self.next_watch(parent, session) else { return Ok(()) };
            session = Some(watch.session);
            match ask(&*self.node, Some(parent), &Call::Watch(watch)).await? {
                Watched::UnknownSession => session = None,
                Watched::News(news, full) => {
                    news.into_iter().for_each(|news| self.take_news(parent, news));
                    self.avoid(parent, full.iter().filter_map(|room| self.find(room)).collect());
                    refused.extend(full);
                }
            }
        }
    }

    /// `None` ends the subscription, as it has no rooms.
    fn next_watch(&self, parent: u64, session: Option<u64>) -> Option<Watch> {
        let mut subscriptions = self.subscriptions.lock();
        let Subscription { rooms, changed } = subscriptions.get_mut(&parent)?;
        if rooms.is_empty() {
            subscriptions.remove(&parent);
            return None;
        }
        if session.is_none() {
            *changed = rooms.keys().cloned().collect();
        }
        let (mut added, mut dropped) = (Vec::new(), Vec::new());
        for name in changed.extract_if(|_| true).take(CHANGES_MAX) {
            match rooms.get(&name) {
                Some(room) => added.push(Arc::clone(room)),
                None => dropped.push(name),
            }
        }
        let has_more = !changed.is_empty();
        changed.shrink_to(changed.len() * 2);
        drop(subscriptions);
        Some(Watch {
            session: session
                .unwrap_or_else(|| RandomState::new().hash_one((self.node.id(), self.now()))),
            is_first: session.is_none(),
            added: added.iter().map(|room| interest_in(room)).collect(),
            dropped,
            has_more,
        })
    }

    /// Follows a parent that keeps no sessions. Returns why that has ended.
    async fn poll_older(&self, parent: u64) -> String {
        loop {
            self.subscriptions.lock().entry(parent).or_default().changed.clear();
            let interests: Vec<_> =
                self.rooms_below(parent).iter().map(|it| interest_in(it)).collect();
            if interests.is_empty() {
                return "no room is left".into();
            }
            match ask::<Vec<News>>(&*self.node, Some(parent), &Call::Follow(interests)).await {
                Ok(news) => news.into_iter().for_each(|news| self.take_news(parent, news)),
                Err(error) => return error,
            }
        }
    }

    fn rooms_below(&self, parent: u64) -> Vec<Arc<OpenRoom>> {
        let subscriptions = self.subscriptions.lock();
        subscriptions
            .get(&parent)
            .map(|it| it.rooms.values().cloned().collect())
            .unwrap_or_default()
    }

    /// Has these rooms follow their hosts in place of `parent`.
    fn avoid(&self, parent: u64, rooms: Vec<Arc<OpenRoom>>) {
        for room in rooms {
            let mut state = room.state.lock();
            if state.host != Some(parent) {
                (state.failed_parent, state.host) = (Some(parent), None);
                self.settle_now(&room.name);
            }
        }
    }

    fn take_news(&self, parent: u64, news: News) {
        let Some(room) = self.find(&news.room) else { return };
        self.change(&room, |state| {
            // It may have got another source meanwhile. A parent that it has returned to has not been
            // told yet where to begin.
            let is_told = || {
                let subscriptions = self.subscriptions.lock();
                subscriptions.get(&parent).is_some_and(|it| !it.changed.contains(&room.name))
            };
            if matches!(state.source, Source::Parent(it) if it == parent) && is_told() {
                state.take(news);
            }
        });
    }
}

impl RoomState {
    pub(super) fn take(&mut self, news: News) {
        if news.evicted > self.feed.newest.position {
            self.feed.evicted = news.evicted;
        }
        news.messages.into_iter().for_each(|message| self.feed.push(message));
        self.is_ready |= news.is_all;
    }
}

pub(super) fn interest_in(room: &OpenRoom) -> Interest {
    let state = room.state.lock();
    let after = state.feed.newest.position;
    let highest_run = state.highest_run.max(after.run);
    Interest { room: room.name.clone(), after, highest_run, is_ready: state.is_ready }
}
