//! An origin's side of the feed: sends each follower the entries or snapshot that it lacks.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use quinn::SendStream;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::Inner;
use crate::feed::MESSAGE_MAX;
use crate::feed::log::{FeedLog, Next, Resume, await_news};
use crate::feed::presence::Presence;
use crate::feed::wire::{FeedStart, Leadership, Message, Position};
use crate::id::NodeId;
use crate::transport::wire::{self, WireError};

/// The state shared by an origin's feeds.
pub(super) struct Feeds {
    pub(super) log: Arc<FeedLog>,
    pub(super) leadership: watch::Sender<Leadership>,
    pub(super) presence: Mutex<Presence>,
    /// One feed per node: a new one cancels the previous one.
    followers: Mutex<HashMap<NodeId, (u64, CancellationToken)>>,
    next_number: AtomicU64,
    /// The last encoded snapshot, shared by relays that connect at the same time.
    snapshot: tokio::sync::Mutex<Option<(Position, Bytes)>>,
}

/// Unregisters a feed on drop.
struct Registration<'a> {
    feeds: &'a Feeds,
    node: NodeId,
    number: u64,
    stop: CancellationToken,
}

impl Drop for Registration<'_> {
    fn drop(&mut self) {
        let mut followers = self.feeds.followers.lock();
        if followers.get(&self.node).is_some_and(|(number, _)| *number == self.number) {
            followers.remove(&self.node);
        }
        set_gauge(followers.len());
    }
}

fn set_gauge(followers: usize) {
    metrics::gauge!("headwater_cluster_feed_followers")
        .set(f64::from(u32::try_from(followers).unwrap_or(u32::MAX)));
}

impl Feeds {
    pub(super) fn new(log: Arc<FeedLog>, suspect_after: Duration) -> Feeds {
        Feeds {
            log,
            leadership: watch::Sender::default(),
            presence: Mutex::new(Presence::new(suspect_after)),
            followers: Mutex::default(),
            next_number: AtomicU64::new(0),
            snapshot: tokio::sync::Mutex::default(),
        }
    }

    fn register(&self, node: NodeId) -> Registration<'_> {
        let (number, stop) =
            (self.next_number.fetch_add(1, Ordering::Relaxed), CancellationToken::new());
        let mut followers = self.followers.lock();
        if let Some((_, before)) = followers.insert(node, (number, stop.clone())) {
            before.cancel();
        }
        set_gauge(followers.len());
        Registration { feeds: self, node, number, stop }
    }

    /// A snapshot newer than index `after` from which the ring continues; `None` while there is no
    /// state yet.
    async fn snapshot(&self, after: u64) -> Result<Option<(Position, Bytes)>, WireError> {
        let mut cached = self.snapshot.lock().await;
        if let Some((at, bytes)) = &*cached
            && at.index > after
            && self.log.resume(*at) == Resume::Continue
        {
            return Ok(Some((*at, bytes.clone())));
        }
        let Some((at, view)) = self.log.state() else { return Ok(None) };
        // Takes tens of milliseconds for a full table, which would delay heartbeats on this thread.
        let encoded = tokio::task::spawn_blocking(move || view.directory().encode()).await;
        let bytes = match encoded {
            Ok(Ok(bytes)) => Bytes::from(bytes),
            Ok(Err(_)) | Err(_) => return Err(WireError::Write("encoding a snapshot")),
        };
        *cached = Some((at, bytes.clone()));
        Ok(Some((at, bytes)))
    }
}

/// Feeds `node` from position `from` until the stream closes or this node stops.
pub(super) async fn serve(
    cluster: &Inner,
    feeds: &Feeds,
    node: NodeId,
    from: Option<Position>,
    mut send: SendStream,
) {
    let registration = feeds.register(node);
    let feed = Feed { cluster, feeds, node, send: &mut send };
    let fed = registration.stop.run_until_cancelled(feed.run(from)).await;
    match fed {
        Some(Ok(())) => tracing::debug!(node = node.0, "a feed ends"),
        Some(Err(error)) => tracing::debug!(node = node.0, %error, "a feed ends"),
        None => tracing::debug!(node = node.0, "the node opened another feed"),
    }
    let _ = send.finish();
}

struct Feed<'a> {
    cluster: &'a Inner,
    feeds: &'a Feeds,
    node: NodeId,
    send: &'a mut SendStream,
}

impl Feed<'_> {
    async fn run(mut self, from: Option<Position>) -> Result<(), WireError> {
        let mut leadership = self.feeds.leadership.subscribe();
        let start = self.start(from).await;
        let now = leadership.borrow_and_update().clone();
        tracing::info!(node = self.node.0, ?start, ?from, "feeding a node");
        self.write(&Message::Opening { leadership: now, start }).await?;
        let mut after = match (start, from) {
            (FeedStart::Behind, _) => return Ok(()),
            (FeedStart::Continue, Some(from)) => from.index,
            _ => self.send_snapshot(0).await?,
        };
        let mut newest = self.feeds.log.newest();
        loop {
            newest.borrow_and_update();
            let commands = self.cluster.registry().map_or(0, |known| known.commands_of(self.node));
            match self.feeds.log.next(after, commands) {
                Next::Entries { to, entries } => {
                    self.write(&Message::Entries { after, to, entries }).await?;
                    after = to.index;
                }
                Next::Snapshot => after = self.send_snapshot(after).await?,
                Next::Wait => tokio::select! {
                    news = await_news(&mut newest) => if news.is_err() { return Ok(()) },
                    changed = leadership.changed() => {
                        if changed.is_err() {
                            return Ok(());
                        }
                        let now = leadership.borrow_and_update().clone();
                        self.write(&Message::Leadership(now)).await?;
                    }
                    _ = self.send.stopped() => return Ok(()),
                },
            }
        }
    }

    async fn start(&self, from: Option<Position>) -> FeedStart {
        let Some(from) = from else { return FeedStart::Snapshot };
        let resume = match self.feeds.log.resume(from) {
            Resume::Behind => match self.cluster.linearizable().await {
                Ok(()) => match self.feeds.log.resume(from) {
                    // This origin has everything that is committed, yet the relay has more.
                    Resume::Behind => Resume::Diverged,
                    resume => resume,
                },
                Err(_) => return FeedStart::Behind,
            },
            resume => resume,
        };
        match resume {
            Resume::Continue => FeedStart::Continue,
            Resume::Snapshot => FeedStart::Snapshot,
            Resume::Diverged => {
                let node = self.node.0;
                tracing::warn!(node, ?from, "resetting a node whose log has diverged");
                FeedStart::Reset
            }
            Resume::Behind => FeedStart::Behind,
        }
    }

    /// Sends a snapshot newer than index `after`, and returns its index.
    async fn send_snapshot(&mut self, after: u64) -> Result<u64, WireError> {
        let mut newest = self.feeds.log.newest();
        let (at, bytes) = loop {
            newest.borrow_and_update();
            match self.feeds.snapshot(after).await? {
                Some(snapshot) => break snapshot,
                None => newest.changed().await.map_err(|_| WireError::Cut)?,
            }
        };
        metrics::counter!("headwater_cluster_feed_snapshots_total").increment(1);
        tracing::debug!(
            node = self.node.0,
            index = at.index,
            bytes = bytes.len(),
            "sending a snapshot"
        );
        let length = u64::try_from(bytes.len()).unwrap_or(u64::MAX);
        self.write(&Message::Snapshot { at, length }).await?;
        self.send.write_chunk(bytes).await?;
        Ok(at.index)
    }

    async fn write(&mut self, message: &Message) -> Result<(), WireError> {
        wire::write(self.send, message, MESSAGE_MAX).await
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::command::Command;
    use crate::state::State;

    #[tokio::test]
    async fn the_cached_snapshot_is_reused_unless_a_newer_one_is_needed() {
        let log = Arc::new(FeedLog::default());
        let suspect_after = Duration::from_millis(300);
        let feeds = Feeds::new(Arc::clone(&log), suspect_after);
        let apply = |index| {
            let at = Position { term: 1, leader: NodeId(1), index };
            log.push(at, None::<&Command>);
            log.publish(at, Arc::new(State::default().directory().into()));
        };
        (1..=5).for_each(apply);
        let index = async |after| feeds.snapshot(after).await.unwrap().unwrap().0.index;
        assert_eq!(index(0).await, 5);
        (6..=9).for_each(apply);
        assert_eq!(index(0).await, 5, "the ring has the following entries");
        assert_eq!(index(5).await, 9, "this follower needs a newer snapshot");
    }
}
