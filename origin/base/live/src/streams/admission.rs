//! Admits a publisher: checks the node's limits and policy, claims the stream from the cluster, and
//! starts the session.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use dashmap::Entry;
use headwater_media::handover::{Grant, Stop, UnixMillis};
use headwater_media::{
    Broadcast, BroadcastState, Epoch, SessionId, StreamName, TrackWriter, WallTime,
};
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

use super::published::Published;
use super::table::Stream;
use super::transcoded::{TRANSCODED_TRACKS, TranscodedTracks};
use super::{Policy, PublishError, Shared, Streams};
use crate::fallback::is_fallback;
use crate::ingest::{EndReason, Publisher, PublisherControl, StreamCore, first_group_for_unknown};
use crate::ownership::{ClaimError, Granted, InheritedTiming, OwnerUpdate, PublishRequest};
use crate::sessions::{SessionHandle, SessionRef};

/// The terms on which a new publisher would be admitted.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Admission {
    /// It would replace no publisher.
    Free,
    /// It would replace the current publisher.
    GivesWay,
}

/// Releases a grant that its session did not collect.
struct GrantGuard {
    streams: Streams,
    name: StreamName,
    granted: Option<Granted>,
}

impl Drop for GrantGuard {
    fn drop(&mut self) {
        if let Some(Granted { grant, .. }) = self.granted.take() {
            tracing::info!(stream = %self.name, epoch = grant.epoch.0,
                "the publisher disconnected before its stream was granted");
            count_refusal("gone");
            self.streams.release_grant(&self.name, grant);
        }
    }
}

impl Streams {
    /// Claims `name` from the cluster and lets `session` publish it, as a new broadcast or by
    /// resuming the one that waits for a publisher.
    ///
    /// # Errors
    /// The stream has a publisher, the node or the cluster is full, there is no quorum, or the node
    /// is draining.
    pub async fn publish(
        &self,
        name: &StreamName,
        session: &SessionHandle,
    ) -> Result<Publisher, PublishError> {
        let request = self.request(name, session.id())?;
        if self.is_on_fallback(name) {
            return Ok(self.publish_after_fallback(name, session.reference()));
        }
        self.claim_and_start(request, &session.reference(), false).await
    }

    /// A publisher that `was_standby` continues another node's timeline too.
    pub(super) async fn claim_and_start(
        &self,
        request: PublishRequest,
        session: &SessionRef,
        was_standby: bool,
    ) -> Result<Publisher, PublishError> {
        let name = &request.stream.clone();
        let _pending = self.shared.table.read(name, Published::pending_claim);
        let granted = self.claim(request).await.inspect_err(|error| {
            if is_fallback(session.id) {
                return;
            }
            count_refusal(match error {
                ClaimError::Busy { .. } => "busy",
                ClaimError::NoQuorum => "no_quorum",
                ClaimError::TooManyStreams(_) => "limit",
                ClaimError::NotHere(_) => "not_here",
                ClaimError::Relay(_) => "relay",
            });
        })?;
        self.start(name, (session, was_standby), granted)
    }

    /// Checks locally whether [`Self::publish`] would be allowed now, for protocols that set up a
    /// session first.
    ///
    /// # Errors
    /// As [`Self::publish`].
    pub fn may_publish(&self, name: &StreamName) -> Result<Admission, PublishError> {
        self.check_accepting()?;
        let (options, now) = (&self.shared.options, self.shared.clock.now());
        let replace = options.policy == Policy::Replace;
        // Read first: a slot acquired for this very name after the lookup must not count against
        // it.
        let used = self.shared.table.used_slots();
        let silence = |stream: &Published| stream.silence(now).filter(|_| !stream.is_on_fallback());
        match self.shared.table.read(name, silence) {
            Some(Some(silence)) if replace || silence >= options.takeover_after => {
                Ok(Admission::GivesWay)
            }
            Some(Some(_)) => Err(busy(name)),
            None if used >= options.streams_max => Err(too_many_streams(used)),
            // Under `Reject` the claim itself reports a publisher on another node.
            _ if replace && self.is_published_elsewhere(name) && !self.is_on_fallback(name) => {
                Ok(Admission::GivesWay)
            }
            _ => Ok(Admission::Free),
        }
    }

    /// How many further streams this node takes from publishers.
    #[doc(hidden)]
    #[must_use]
    pub fn free_slots(&self) -> usize {
        if self.is_draining() || self.shared.ownership.takes_nobody().is_some() {
            return 0;
        }
        self.shared.options.streams_max.saturating_sub(self.shared.table.used_slots())
    }

    /// Whether this node takes publishers at all.
    pub(super) fn check_accepting(&self) -> Result<(), PublishError> {
        if let Some(error) = self.shared.ownership.takes_nobody() {
            count_refusal("relay");
            return Err(error.into());
        }
        if self.is_draining() { Err(PublishError::Draining) } else { Ok(()) }
    }

    /// Time since the last frame of the stream's publisher on this node, if it has one.
    #[must_use]
    pub fn silence(&self, name: &StreamName) -> Option<Duration> {
        let now = self.shared.clock.now();
        self.shared.table.read(name, |stream| stream.silence(now))?
    }

    /// Checks the node's own limits and policy, and builds the request for the cluster.
    pub(super) fn request(
        &self,
        name: &StreamName,
        session: SessionId,
    ) -> Result<PublishRequest, PublishError> {
        let gives_way = self.may_publish(name)? == Admission::GivesWay;
        Ok(self.request_for(
            name,
            session,
            gives_way || self.shared.options.policy == Policy::Replace,
        ))
    }

    pub(super) fn request_for(
        &self,
        name: &StreamName,
        session: SessionId,
        takeover: bool,
    ) -> PublishRequest {
        let options = &self.shared.options;
        let waiting = |stream: &Published| stream.publisher.is_none().then(|| stream.epoch());
        PublishRequest {
            stream: name.clone(),
            session,
            takeover: takeover
                || self.shared.table.read(name, Published::is_on_fallback) == Some(true),
            takeover_after: options.takeover_after,
            left: self.shared.table.read(name, waiting).flatten(),
            floor: first_group_for_unknown(self.shared.clock.now()),
        }
    }

    /// Claims the stream. Cancel safe: a grant that arrives after the caller has gone is released.
    async fn claim(&self, request: PublishRequest) -> Result<Granted, ClaimError> {
        let (sender, receiver) = oneshot::channel();
        let streams = self.clone();
        tokio::spawn(async move {
            let name = request.stream.clone();
            let claimed = streams.shared.ownership.claim(request).await;
            let guard = claimed.map(|granted| GrantGuard { streams, name, granted: Some(granted) });
            // Drops the guard if the caller has gone.
            let _ = sender.send(guard);
        });
        let cancelled = || ClaimError::NotHere("the claim was cancelled".to_owned());
        let mut guard = receiver.await.map_err(|_| cancelled())??;
        guard.granted.take().ok_or_else(cancelled)
    }

    /// Returns an unused grant, so that a publisher on any node can claim the stream.
    fn release_grant(&self, name: &StreamName, grant: Grant) {
        let Grant { epoch, first_group: next_group, discontinuity, .. } = grant;
        let now = UnixMillis::of(self.shared.clock.now());
        let stop = Stop { stream: name.clone(), epoch, next_group, discontinuity, now };
        self.shared.ownership.tell(OwnerUpdate::Paused(stop));
    }

    /// Makes `session` the publisher of a stream that was granted to it.
    fn start(
        &self,
        name: &StreamName,
        (session, was_standby): (&SessionRef, bool),
        Granted { grant, heritage }: Granted,
    ) -> Result<Publisher, PublishError> {
        let shared = &self.shared;
        let (now, epoch) = (shared.clock.now(), grant.epoch);
        let entry = shared.table.streams.entry(name.clone());
        // While the claim was pending, the node may have begun to drain or filled up, and another
        // node may have been granted the stream.
        if self.is_draining() {
            self.release_grant(name, grant);
            return Err(PublishError::Draining);
        }
        let pulled = shared.upstream.get(name).map(|(_, pulled)| pulled);
        if pulled.is_some_and(|pulled| pulled > epoch) || shared.ownership.is_over(name, epoch) {
            return Err(busy(name));
        }
        let mut guard = match entry {
            Entry::Occupied(entry) if matches!(entry.get(), Stream::Published(_)) => {
                entry.into_ref()
            }
            entry => {
                if let Err(used) = shared.table.acquire_slot(shared.options.streams_max) {
                    self.release_grant(name, grant);
                    return Err(too_many_streams(used));
                }
                entry.insert(Stream::Published(self.new_stream(name, heritage, now)))
            }
        };
        let stream = match guard.value_mut() {
            Stream::Published(stream) if stream.epoch() < epoch => stream,
            // Another session of this node claimed it at the same time and got a later epoch.
            _ => return Err(busy(name)),
        };
        if let Some(current) = &stream.publisher {
            current.end(EndReason::Replaced);
        }
        stream.settle(None);
        stream.core.lock().begin_as(session.id, now, grant, was_standby);
        stream.transcoded.begin(epoch);
        let (weak, owned_name) = (Arc::downgrade(shared), name.clone());
        let on_leave = Box::new(move || publisher_left(&weak, &owned_name, epoch));
        let (core, detector) = (Arc::clone(&stream.core), Arc::clone(&shared.pause_detector));
        let (mut publisher, control) = Publisher::new(core, session.id, epoch, detector, on_leave);
        publisher.on_cue = shared.on_cue.get().cloned();
        stream.publisher = Some(control.clone());
        stream.waiting_since = None;
        drop(guard);
        tokio::spawn(end_when_kicked(session.kicked.clone(), control));
        self.changed();
        tracing::info!(stream = %name, session = %session.id, epoch = epoch.0,
            first_group = grant.first_group.0, protocol = session.protocol, "publishing");
        Ok(publisher)
    }

    /// Continues the broadcast that was pulled from the previous owner, or creates a new one.
    fn new_stream(
        &self,
        name: &StreamName,
        heritage: Option<InheritedTiming>,
        now: WallTime,
    ) -> Published {
        let ingest = self.shared.options.ingest.clone();
        let (mut core, transcoded) = match self.shared.upstream.detach(name) {
            Some((broadcast, mut writers)) if broadcast.state() != BroadcastState::Ended => {
                let is_transcoded = |writer: &mut TrackWriter| {
                    let track = writer.track();
                    let name = track.name().as_str();
                    TRANSCODED_TRACKS.contains(&name) || broadcast.rendition(name).is_some()
                };
                let transcoded = writers.extract_if(.., is_transcoded).collect();
                (StreamCore::adopt(broadcast, ingest, writers), transcoded)
            }
            _ => {
                let broadcast = Broadcast::new(name.clone(), self.shared.options.bus);
                (StreamCore::new(broadcast, ingest), Vec::new())
            }
        };
        // An adopted broadcast needs this too: it is empty if the pull began after the owner died.
        core.inherit(heritage);
        core.use_settings(Arc::clone(&self.shared.event_settings));
        core.use_transcoder(Arc::clone(&self.shared.transcoder));
        if self.shared.is_swept.load(Ordering::Relaxed) {
            core.await_bursts();
        }
        let clock = (self.shared.clock, Arc::clone(&self.shared.pause_detector));
        let transcoded = TranscodedTracks::new(core.broadcast().clone(), clock, transcoded);
        Published::new(core, transcoded, now)
    }
}

/// Runs when a [`Publisher`] is dropped.
fn publisher_left(shared: &Weak<Shared>, name: &StreamName, epoch: Epoch) {
    let Some(shared) = shared.upgrade() else { return };
    let now = shared.clock.now();
    shared.table.update(name, |stream| {
        let Some(control) = stream.publisher.take_if(|control| control.epoch == epoch) else {
            return;
        };
        // Stops `end_when_kicked`.
        control.ended.cancel();
        stream.halt(epoch, now);
        // After a pause another node may have taken over, and the cluster decides where groups end.
        if !shared.pause_detector.is_late(now) {
            stream.settle(None);
        }
        shared.ownership.tell(OwnerUpdate::Paused(stream.stop(now)));
        tracing::info!(stream = %name, epoch = epoch.0, "the publisher has left");
    });
}

async fn end_when_kicked(kicked: CancellationToken, control: PublisherControl) {
    tokio::select! {
        () = kicked.cancelled() => control.end(EndReason::Kicked),
        () = control.ended.cancelled() => {}
    }
}

fn busy(name: &StreamName) -> PublishError {
    count_refusal("busy");
    PublishError::Busy(name.clone())
}

fn too_many_streams(used: usize) -> PublishError {
    count_refusal("limit");
    PublishError::TooManyStreams(used)
}

fn count_refusal(reason: &'static str) {
    metrics::counter!("headwater_publish_refused_total", "reason" => reason).increment(1);
}

#[cfg(test)]
mod tests {
    use headwater_media::upstream::NoUpstream;

    use super::*;
    use crate::clock::Clock;
    use crate::ownership::Standalone;
    use crate::sessions::{Role, SessionInfo, Sessions};
    use crate::streams::StreamsOptions;

    #[tokio::test]
    async fn a_stream_whose_first_publisher_is_refused_expires() {
        let (clock, name) = (Clock::start(), StreamName::parse("a").unwrap());
        let options =
            StreamsOptions { reconnect_window: Duration::ZERO, ..StreamsOptions::default() };
        let streams = Streams::new(clock, options, Standalone::new(), NoUpstream);
        let sessions = Sessions::new(clock, 100);
        let peer = "127.0.0.1:9".parse().unwrap();
        let info =
            SessionInfo { role: Role::Publisher, protocol: "srt", stream: name.clone(), peer };
        let session = sessions.open(info).unwrap();
        let request = streams.request(&name, session.id()).unwrap();
        let mut granted = streams.claim(request).await.unwrap();
        // Not above the new stream's epoch.
        granted.grant.epoch = Epoch(0);
        assert!(streams.start(&name, (&session.reference(), false), granted).is_err());
        streams.sweep();
        assert!(streams.get(&name).is_none());
        assert_eq!(streams.shared.table.used_slots(), 0);
    }
}
