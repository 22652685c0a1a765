//! Serves streams to children: those owned here, and those pulled from other nodes on demand.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use futures_util::future::OptionFuture;
use headwater_live::streams::Streams;
use headwater_media::{Broadcast, BroadcastState, Epoch, StreamName};
use headwater_relay::hop::{Found, Hold, Hop, Source};
use headwater_relay::parent::{Refusal, Terms};
use headwater_relay::pulls::{Pull, Pulls, UNWATCHED, WATCHED};
use headwater_relay::route::{Route, StreamPath};
use headwater_relay::wire::{Announced, Load, RefusalCode, StartAt};
use headwater_transcode::audio::{AudioBridges, AudioTarget, Listening};
use tokio::sync::watch;
use tokio::task::AbortHandle;

use super::Bridge;
use super::load::LoadMeter;

/// Interval at which a subscription checks for a new owner and renews its audio bridges.
const REFRESH_INTERVAL: Duration = Duration::from_millis(250);

/// A child's subscription: sets its priority, and stops its task when dropped.
#[derive(Debug)]
struct Subscription {
    task: AbortHandle,
    priority: watch::Sender<u8>,
}

impl Hold for Subscription {
    fn terms(&self, terms: Terms) {
        self.priority.send_replace(child_priority(terms));
    }
}

/// A child's priority, clamped so that it can neither outrank all others nor have its stream
/// evicted.
fn child_priority(terms: Terms) -> u8 {
    terms.priority.clamp(UNWATCHED, WATCHED)
}

impl Drop for Subscription {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// The transcoded audio that a child gets.
#[derive(Clone, Copy, PartialEq)]
enum Audio {
    Requested,
    /// It runs an older release, which requests none.
    All,
}

/// Keeps a stream available for a child across changes of owner.
struct SubscriptionTask {
    streams: Streams,
    pulls: Pulls,
    audio_bridges: AudioBridges,
    broadcast: Broadcast,
    path: watch::Sender<StreamPath>,
    pull: Option<Pull>,
    priority: watch::Receiver<u8>,
    audio: Audio,
}

impl SubscriptionTask {
    /// While this node owns the stream, keeps its audio transcoded to the codecs that viewers need: only
    /// the owner transcodes, so that all nodes serve the same bytes. Otherwise pulls the stream.
    async fn run(mut self) {
        let mut requests = self.broadcast.watch_rendition_requests();
        loop {
            let mut changes = None;
            let owned = self.owned();
            let transcodes = self.transcodes(owned.is_some());
            if let Some(epoch) = owned {
                self.pull = None;
                self.announce(StreamPath { epoch, route: Route::owner() });
            } else if let Some(pull) = self.pull() {
                let mut path = pull.path();
                let now = path.borrow_and_update().clone();
                changes = Some(path);
                self.announce(now);
            }
            let moved = OptionFuture::from(changes.as_mut().map(watch::Receiver::changed));
            tokio::select! {
                () = tokio::time::sleep(REFRESH_INTERVAL) => {}
                Some(Ok(())) = moved => {}
                Ok(()) = self.priority.changed() => {}
                _ = requests.changed(), if owned.is_some() => {}
            }
            drop(transcodes);
        }
    }

    /// Elsewhere than at the owner, requests travel on by themselves.
    #[allow(clippy::disallowed_methods, reason = "driver: requests expire")]
    fn transcodes(&self, is_owned: bool) -> Vec<Listening> {
        // Not for a child that only prefetches the stream.
        let needs_all = self.audio == Audio::All && *self.priority.borrow() >= WATCHED;
        let requests = self.broadcast.rendition_requests(Instant::now());
        let is_requested = |to: AudioTarget| requests.iter().any(|it| it.name == to.track_name());
        let needed =
            AudioTarget::ALL.into_iter().filter(|to| needs_all || is_owned && is_requested(*to));
        needed.filter_map(|to| self.audio_bridges.listen(&self.broadcast, to)).collect()
    }

    fn owned(&self) -> Option<Epoch> {
        let (broadcast, epoch) = self.streams.owned(self.broadcast.name())?;
        broadcast.is(&self.broadcast).then_some(epoch)
    }

    /// The pull that feeds the child's broadcast, not a later one of the same name.
    fn pull(&mut self) -> Option<&Pull> {
        if self.pull.as_ref().is_none_or(|pull| !pull.is_held()) {
            let name = self.broadcast.name();
            let here = self.pulls.get(name).filter(|(here, _)| here.is(&self.broadcast));
            self.pull = here.and_then(|_| self.pulls.pull(name).ok());
        }
        let priority = *self.priority.borrow_and_update();
        self.pull.as_ref().inspect(|pull| pull.prefer(priority))
    }

    fn announce(&self, now: StreamPath) {
        self.path.send_if_modified(|path| {
            let changed = *path != now;
            *path = now;
            changed
        });
    }
}

impl Bridge {
    fn hold(
        &self,
        broadcast: Broadcast,
        path: StreamPath,
        pull: Option<Pull>,
        (priority, audio): (u8, Audio),
    ) -> Found {
        let (sender, path) = watch::channel(path);
        let (priority, wanted) = watch::channel(priority);
        let task = SubscriptionTask {
            streams: self.streams.clone(),
            pulls: self.pulls.clone(),
            audio_bridges: self.audio_bridges.clone(),
            broadcast: broadcast.clone(),
            path: sender,
            pull,
            priority: wanted,
            audio,
        };
        let task = tokio::spawn(task.run());
        let subscription = Subscription { task: task.abort_handle(), priority };
        Found { broadcast, standing: path, hold: Some(Arc::new(subscription)) }
    }

    fn subscribe(
        &self,
        stream: &StreamName,
        from: (Epoch, &StartAt),
        (terms, audio): (Terms, Audio),
    ) -> Result<Found, Refusal> {
        if self.leaving.load(Ordering::Relaxed) {
            return Err(Refusal::new(RefusalCode::GoingAway));
        }
        self.subscribed.lock().insert(stream.clone(), self.clock.now());
        let priority = child_priority(terms);
        let owned = || {
            let (broadcast, epoch) = self.streams.owned(stream)?;
            Some(self.hold(
                broadcast,
                StreamPath { epoch, route: Route::owner() },
                None,
                (priority, audio),
            ))
        };
        if let Some(found) = owned() {
            return Ok(found);
        }
        let owner = self.owner(stream);
        let known = self
            .pulls
            .get(stream)
            .filter(|(broadcast, _)| broadcast.state() != BroadcastState::Ended || owner.is_some());
        let epoch = match (owner, known) {
            (Some((_, epoch)), _) | (None, Some((_, epoch))) => epoch,
            (None, None) => {
                // The child may learn of a new owner before this node does, or learn that this node
                // is the owner before the publisher has started here.
                let view = self.cluster.view().borrow().clone();
                let known = view.epoch_of(stream);
                let owner = view.stream(stream).and_then(|record| record.owner());
                let lags =
                    from.0 > known || owner.is_some_and(|owner| owner.node == self.cluster.node());
                let code = if lags { RefusalCode::EpochTooOld } else { RefusalCode::NotFound };
                return Err(Refusal { epoch: known, ..Refusal::new(code) });
            }
        };
        let pull = self.pulls.pull_from(stream, (epoch, from.1), priority).map_err(|error| {
            tracing::warn!(%stream, %error, "cannot pull the stream for a child");
            Refusal { epoch, ..Refusal::new(RefusalCode::Limit) }
        })?;
        if let Some(found) = owned() {
            // A publisher has started here meanwhile, so the pull is not needed.
            return Ok(found);
        }
        let (broadcast, path) = (pull.broadcast(), pull.path().borrow().clone());
        if broadcast.state() == BroadcastState::Ended {
            // The owner's current broadcast has not arrived yet.
            return Err(Refusal { epoch, ..Refusal::new(RefusalCode::EpochTooOld) });
        }
        Ok(self.hold(broadcast, path, Some(pull), (priority, audio)))
    }

    /// Updates the load and the stream list that children see.
    pub(super) fn update_announcements(&self, meter: &mut LoadMeter) {
        let is_subscribed = |hop: &Hop| hop.status().borrow().subscriptions > 0;
        let children = self.children().iter().filter(|hop| is_subscribed(hop)).count();
        *self.load.lock() = meter.sample(children);
        let published = self.streams.list().into_iter().map(|broadcast| broadcast.name().clone());
        let pulled = self.pulls.list().into_iter().map(|(name, _)| name);
        let names: BTreeSet<StreamName> = published.chain(pulled).collect();
        self.subscribed.lock().retain(|name, _| names.contains(name));
        let here = names.into_iter().filter_map(|stream| {
            let known = self.streams.owned(&stream).or_else(|| self.pulls.get(&stream));
            let (broadcast, epoch) = known?;
            Some(Announced { stream, epoch, state: broadcast.state() })
        });
        let here: Vec<_> = here.collect();
        self.announced.send_if_modified(|before| {
            let changed = **before != here;
            if changed {
                *before = Arc::new(here);
            }
            changed
        });
    }
}

impl Source for Bridge {
    fn find(&self, stream: &StreamName) -> Result<Found, Refusal> {
        let here = self.streams.owned(stream).or_else(|| self.pulls.get(stream));
        let (broadcast, epoch) = here.ok_or_else(|| Refusal::new(RefusalCode::NotFound))?;
        Ok(Found::owned(broadcast, epoch))
    }

    fn take(
        &self,
        stream: &StreamName,
        from: (Epoch, &StartAt),
        terms: Terms,
    ) -> Result<Found, Refusal> {
        self.subscribe(stream, from, (terms, Audio::All))
    }

    fn take_as_requested(
        &self,
        stream: &StreamName,
        from: (Epoch, &StartAt),
        terms: Terms,
    ) -> Result<Found, Refusal> {
        self.subscribe(stream, from, (terms, Audio::Requested))
    }

    fn announced(&self) -> Option<watch::Receiver<Arc<Vec<Announced>>>> {
        Some(self.announced.subscribe())
    }

    fn load(&self) -> Load {
        *self.load.lock()
    }
}
