//! An origin's side of the feed: sends each follower the entries or snapshot that it lacks.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use parking_lot::Mutex;
use quinn::SendStream;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::MESSAGE_MAX;
use super::attendance::{Attendance, AttendanceOptions};
use super::log::{FeedLog, Next, Resume};
use super::wire::{How, Message, Position, Standing};
use crate::cluster::Inner;
use crate::id::NodeId;
use crate::transport::wire::{self, WireError};

/// The state shared by an origin's feeds.
pub(crate) struct Feeds {
    pub(crate) log: Arc<FeedLog>,
    pub(crate) standing: watch::Sender<Standing>,
    pub(crate) attendance: Mutex<Attendance>,
    /// One feed per node: a new one cancels the previous one.
    followers: Mutex<HashMap<NodeId, (u64, CancellationToken)>>,
    entered: AtomicU64,
    /// The last encoded snapshot, shared by relays that connect at the same time.
    snapshot: tokio::sync::Mutex<Option<(Position, Bytes)>>,
}

/// Unregisters a feed on drop.
struct Entered<'a> {
    feeds: &'a Feeds,
    node: NodeId,
    number: u64,
    stop: CancellationToken,
}

impl Drop for Entered<'_> {
    fn drop(&mut self) {
        let mut followers = self.feeds.followers.lock();
        if followers.get(&self.node).is_some_and(|(number, _)| *number == self.number) {
            followers.remove(&self.node);
        }
        tell(followers.len());
    }
}

fn tell(followers: usize) {
    metrics::gauge!("headwater_cluster_feed_followers")
        .set(f64::from(u32::try_from(followers).unwrap_or(u32::MAX)));
}

impl Feeds {
    pub(crate) fn new(log: Arc<FeedLog>, options: AttendanceOptions) -> Feeds {
        Feeds {
            log,
            standing: watch::Sender::default(),
            attendance: Mutex::new(Attendance::new(options)),
            followers: Mutex::default(),
            entered: AtomicU64::new(0),
            snapshot: tokio::sync::Mutex::default(),
        }
    }

    fn enter(&self, node: NodeId) -> Entered<'_> {
        let (number, stop) =
            (self.entered.fetch_add(1, Ordering::Relaxed), CancellationToken::new());
        let mut followers = self.followers.lock();
        if let Some((_, before)) = followers.insert(node, (number, stop.clone())) {
            before.cancel();
        }
        tell(followers.len());
        Entered { feeds: self, node, number, stop }
    }

    /// A snapshot newer than index `after` from which the ring continues; `None` while there is no
    /// state yet.
    async fn snapshot(&self, after: u64) -> Result<Option<(Position, Bytes)>, WireError> {
        let mut kept = self.snapshot.lock().await;
        if let Some((at, bytes)) = &*kept
            && at.index > after
            && self.log.resume(*at) == Resume::On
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
        *kept = Some((at, bytes.clone()));
        Ok(Some((at, bytes)))
    }
}

/// Feeds `node` from position `from` until the stream closes or this node stops.
pub(crate) async fn serve(
    cluster: &Inner,
    feeds: &Feeds,
    node: NodeId,
    from: Option<Position>,
    mut send: SendStream,
) {
    let entered = feeds.enter(node);
    let feed = Feed { cluster, feeds, node, send: &mut send };
    let fed = entered.stop.run_until_cancelled(feed.run(from)).await;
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
        let mut standing = self.feeds.standing.subscribe();
        let how = self.how(from).await;
        let now = standing.borrow_and_update().clone();
        tracing::info!(node = self.node.0, ?how, ?from, "feeding a node");
        self.write(&Message::Opening { standing: now, how }).await?;
        let mut after = match (how, from) {
            (How::Behind, _) => return Ok(()),
            (How::On, Some(from)) => from.index,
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
                    changed = newest.changed() => if changed.is_err() { return Ok(()) },
                    changed = standing.changed() => {
                        if changed.is_err() {
                            return Ok(());
                        }
                        let now = standing.borrow_and_update().clone();
                        self.write(&Message::Standing(now)).await?;
                    }
                    _ = self.send.stopped() => return Ok(()),
                },
            }
        }
    }

    async fn how(&self, from: Option<Position>) -> How {
        let Some(from) = from else { return How::Snapshot };
        let resume = match self.feeds.log.resume(from) {
            Resume::Behind => match self.cluster.linearizable().await {
                Ok(()) => match self.feeds.log.resume(from) {
                    // This origin has everything that is committed, yet the relay has more.
                    Resume::Behind => Resume::Other,
                    resume => resume,
                },
                Err(_) => return How::Behind,
            },
            resume => resume,
        };
        match resume {
            Resume::On => How::On,
            Resume::Snapshot => How::Snapshot,
            Resume::Other => {
                let node = self.node.0;
                tracing::warn!(node, ?from, "resetting a node whose log has diverged");
                How::Anew
            }
            Resume::Behind => How::Behind,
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
    async fn a_snapshot_is_kept_for_who_needs_no_newer_one() {
        let log = Arc::new(FeedLog::default());
        let options = AttendanceOptions::new(Duration::from_millis(300));
        let feeds = Feeds::new(Arc::clone(&log), options);
        let apply = |index| {
            let at = Position { term: 1, leader: NodeId(1), index };
            log.push(at, None::<&Command>);
            log.publish(at, Arc::new(State::default().directory().into()));
        };
        (1..=5).for_each(apply);
        let place = async |after| feeds.snapshot(after).await.unwrap().unwrap().0.index;
        assert_eq!(place(0).await, 5);
        (6..=9).for_each(apply);
        assert_eq!(place(0).await, 5, "the ring has the following entries");
        assert_eq!(place(5).await, 9, "this follower needs a newer snapshot");
    }
}
