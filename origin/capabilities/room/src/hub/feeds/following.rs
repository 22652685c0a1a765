//! Follows a parent from which this node gets rooms' feeds. The parent's side is in `children`.

use std::hash::{BuildHasher as _, RandomState};
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::children::{News, Watch, Watched};
use super::open_room::{FeedSource, OpenRoom};
use super::open_rooms::OpenRooms;
use crate::hub::calls::{Call, ask};
use crate::hub::{Failure, Node};

/// The least time from one request to the next, however busy the rooms are.
const REQUEST_INTERVAL: Duration = Duration::from_millis(10);
const RETRY_PAUSE_MIN: Duration = Duration::from_millis(100);
const RETRY_PAUSE_MAX: Duration = Duration::from_millis(800);
/// How soon a parent that had no slot for a room is asked again.
const REFUSAL_PAUSE: Duration = Duration::from_secs(1);

pub(super) struct Follower {
    pub(super) node: Arc<dyn Node>,
    pub(super) rooms: Arc<OpenRooms>,
    pub(super) parent: u64,
}

impl Follower {
    /// Follows the parent for as long as it is some room's source.
    pub(super) async fn run(self) {
        let mut pause = RETRY_PAUSE_MIN;
        loop {
            let began = Instant::now();
            let ended = match self.watch().await {
                Ok(()) => return,
                Err(Failure::NotUnderstood) => {
                    // An older relay may plan another tree, which could close a cycle.
                    self.avoid_parent(self.followed());
                    self.poll_older().await
                }
                Err(failure) => Err(failure),
            };
            if let Err(error) = ended {
                tracing::debug!(parent = self.parent, %error, "cannot follow rooms");
            }
            self.avoid_parent(self.followed());
            if began.elapsed() > RETRY_PAUSE_MAX {
                pause = RETRY_PAUSE_MIN;
            }
            tokio::time::sleep(pause).await;
            pause = (pause * 2).min(RETRY_PAUSE_MAX);
        }
    }

    /// Ends when no room is left, or with the first request that fails.
    async fn watch(&self) -> Result<(), Failure> {
        let mut session = None;
        let mut holds_long = true;
        let mut refused = Vec::new();
        let mut retry_at = Instant::now();
        loop {
            if Instant::now() >= retry_at {
                for room in refused.drain(..) {
                    self.rooms.subscriptions.renew(self.parent, &room);
                }
                retry_at = Instant::now() + REFUSAL_PAUSE;
            }
            let Some(watch) = self.next_watch(session) else { return Ok(()) };
            session = Some(watch.session);
            let next_at = Instant::now() + REQUEST_INTERVAL;
            let mut watched = Err(Failure::NotUnderstood);
            if holds_long {
                watched = self.ask_with_long_hold(watch.clone()).await;
                holds_long = !matches!(watched, Err(Failure::NotUnderstood));
            }
            if !holds_long {
                watched = ask(&*self.node, Some(self.parent), &Call::Watch(watch)).await;
            }
            match watched? {
                Watched::UnknownSession => session = None,
                Watched::News(news, full) => {
                    news.into_iter().for_each(|news| self.take_news(news));
                    self.avoid_parent(
                        full.iter().filter_map(|room| self.rooms.find(room)).collect(),
                    );
                    refused.extend(full);
                }
            }
            if Instant::now() < next_at {
                tokio::time::sleep_until(next_at).await;
            }
        }
    }

    /// Ends the hold as soon as this node follows other rooms.
    async fn ask_with_long_hold(&self, watch: Watch) -> Result<Watched, Failure> {
        let (parent, session) = (Some(self.parent), watch.session);
        let end_hold = async {
            self.rooms.subscriptions.until_untold(self.parent).await;
            ask::<()>(&*self.node, parent, &Call::EndHold(session)).await?;
            std::future::pending().await
        };
        let call = Call::WatchLong(watch);
        tokio::select! {
            biased;
            watched = ask(&*self.node, parent, &call) => watched,
            failed = end_hold => failed,
        }
    }

    /// `None` once no room is left.
    fn next_watch(&self, session: Option<u64>) -> Option<Watch> {
        let untold = self.rooms.subscriptions.take_untold(self.parent, session.is_none())?;
        let new_session = || RandomState::new().hash_one((self.node.id(), self.node.now()));
        Some(Watch {
            session: session.unwrap_or_else(new_session),
            is_first: session.is_none(),
            added: untold.added.iter().map(|room| room.interest()).collect(),
            dropped: untold.dropped,
            has_more: untold.has_more,
        })
    }

    /// Like [`Self::watch`], for a parent that keeps no sessions.
    async fn poll_older(&self) -> Result<(), Failure> {
        loop {
            self.rooms.subscriptions.mark_all_told(self.parent);
            let interests: Vec<_> = self.followed().iter().map(|room| room.interest()).collect();
            if interests.is_empty() {
                return Ok(());
            }
            let news: Vec<News> =
                ask(&*self.node, Some(self.parent), &Call::Follow(interests)).await?;
            news.into_iter().for_each(|news| self.take_news(news));
        }
    }

    fn followed(&self) -> Vec<Arc<OpenRoom>> {
        self.rooms.subscriptions.rooms_of(self.parent)
    }

    /// Has these rooms follow their hosts in place of the parent.
    fn avoid_parent(&self, rooms: Vec<Arc<OpenRoom>>) {
        for room in rooms {
            let mut state = room.state.lock();
            if state.host != Some(self.parent) {
                state.failed_parent = Some(self.parent);
                state.host = None;
                self.rooms.settle_now(&room.name);
            }
        }
    }

    fn take_news(&self, news: News) {
        let Some(room) = self.rooms.find(&news.room) else { return };
        self.rooms.change(&room, |state| {
            // It may have got another source meanwhile. A parent that it has returned to has not been
            // told yet where to begin.
            let is_source =
                matches!(state.source, FeedSource::Parent(parent) if parent == self.parent);
            if is_source && self.rooms.subscriptions.is_told(self.parent, &room.name) {
                state.take(news);
            }
        });
    }
}
