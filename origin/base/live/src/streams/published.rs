//! The state of one stream that is published on this node.

use std::sync::Arc;
use std::time::Duration;

use headwater_media::handover::{Cut, Progress, Stop, TrackProgress, UnixMillis};
use headwater_media::{Broadcast, Epoch, Group, WallTime};
use parking_lot::Mutex;

use super::transcoded::TranscodedTracks;
use crate::ingest::{EndReason, PublisherControl, StreamCore};

/// A stream that is published here, or waits for its publisher to reconnect.
pub(super) struct Published {
    pub(super) broadcast: Broadcast,
    pub(super) core: Arc<Mutex<StreamCore>>,
    pub(super) transcoded: TranscodedTracks,
    pub(super) publisher: Option<PublisherControl>,
    pub(super) since: WallTime,
    /// Since when it has had no publisher. Set from the start, so that the stream expires if its
    /// first publisher is refused.
    pub(super) waiting_since: Option<WallTime>,
    /// The publisher has stopped but its groups are still open: if another node takes over, the
    /// cluster decides where they end.
    is_unsettled: bool,
    /// The stream had frames on another node before.
    is_inherited: bool,
    /// Cloned by each publisher whose claim for this stream is pending.
    pending_claims: Arc<()>,
}

impl Published {
    pub(super) fn new(core: StreamCore, transcoded: TranscodedTracks, now: WallTime) -> Self {
        let (broadcast, is_inherited) = (core.broadcast().clone(), core.is_inherited());
        let core = Arc::new(Mutex::new(core));
        let (publisher, waiting_since, is_unsettled) = (None, Some(now), false);
        Self {
            broadcast,
            core,
            transcoded,
            publisher,
            since: now,
            waiting_since,
            is_unsettled,
            is_inherited,
            pending_claims: Arc::new(()),
        }
    }

    /// Keeps the stream from expiring until the result is dropped.
    pub(super) fn pending_claim(&self) -> Arc<()> {
        Arc::clone(&self.pending_claims)
    }

    /// Whether a publisher has reconnected and waits for the cluster's reply.
    pub(super) fn has_pending_claim(&self) -> bool {
        Arc::strong_count(&self.pending_claims) > 1
    }

    /// Whether the stream never had a frame, on any node.
    pub(super) fn never_had_frames(&self) -> bool {
        !self.is_inherited && self.broadcast.tracks().iter().all(|track| track.newest().is_none())
    }

    /// Time since the publisher's last frame, if there is a publisher.
    pub(super) fn silence(&self, now: WallTime) -> Option<Duration> {
        self.publisher.as_ref().map(|_| self.core.lock().silent_for(now))
    }

    /// Microseconds since the last publisher left; 0 while there is one.
    pub(super) fn waited(&self, now: WallTime) -> i64 {
        self.waiting_since.map_or(0, |since| now.micros_since(since).max(0))
    }

    /// Stops accepting frames from the publisher of `epoch`. [`Self::settle`] ends its open groups.
    pub(super) fn halt(&mut self, epoch: Epoch, now: WallTime) {
        let mut core = self.core.lock();
        if core.halt(epoch) {
            self.transcoded.halt(core.numbers().next_group);
            self.is_unsettled = true;
        }
        drop(core);
        self.waiting_since = Some(now);
    }

    /// Ends the groups of a stopped publisher: at the cuts agreed by the cluster, or else after
    /// their last frame.
    pub(super) fn settle(&mut self, agreed: Option<&[Cut]>) {
        let is_unsettled = std::mem::take(&mut self.is_unsettled);
        let mut core = self.core.lock();
        match agreed {
            // If the publisher left before the cluster decided, its groups have already ended,
            // possibly with more frames than any other node has.
            Some(cuts) if is_unsettled || self.publisher.is_none() => {
                core.cut(cuts);
                self.transcoded.cut(cuts);
            }
            None if is_unsettled => {
                core.end_groups();
                self.transcoded.end_groups();
            }
            Some(_) | None => {}
        }
    }

    /// Lists the time without a publisher as gaps, once its groups have ended.
    pub(super) fn add_gap_markers(&self, now: WallTime) {
        if self.publisher.is_some() || self.is_unsettled {
            return;
        }
        let mut core = self.core.lock();
        while let Some(marker) = core.next_gap_marker(now) {
            if let Err(error) =
                core.add_gap_marker(marker).and_then(|()| self.transcoded.add_gap_marker(marker))
            {
                tracing::error!(stream = %self.broadcast.name(), %error, "cannot add a gap marker");
                return;
            }
        }
    }

    /// The sequence numbers at which publishing stops.
    pub(super) fn stop(&self, now: WallTime) -> Stop {
        let numbers = self.core.lock().numbers();
        Stop {
            stream: self.broadcast.name().clone(),
            epoch: numbers.epoch,
            next_group: numbers.next_group,
            discontinuity: numbers.discontinuity,
            now: UnixMillis::of(now),
        }
    }

    /// Ends the broadcast and its publisher's session.
    pub(super) fn end(&mut self, now: WallTime) -> Stop {
        self.settle(None);
        if let Some(publisher) = &self.publisher {
            publisher.end(EndReason::Draining);
        }
        self.core.lock().end();
        self.transcoded.end();
        let stop = self.stop(now);
        tracing::info!(stream = %stop.stream, next_group = stop.next_group.0, "the stream has ended");
        stop
    }

    pub(super) fn epoch(&self) -> Epoch {
        self.core.lock().numbers().epoch
    }

    pub(super) fn stop_publisher(&mut self, reason: EndReason, now: WallTime) {
        if let Some(control) = self.publisher.take() {
            control.end(reason);
            self.halt(control.epoch, now);
        }
    }

    /// The stream's position on its owner; final if `fenced`.
    pub(super) fn progress(&self, fenced: bool) -> Progress {
        let numbers = self.core.lock().numbers();
        Progress {
            epoch: numbers.epoch,
            fenced,
            next_group: numbers.next_group,
            discontinuity: numbers.discontinuity,
            tracks: track_progress(&self.broadcast, |group| {
                group.final_len().unwrap_or(group.len())
            }),
        }
    }
}

/// The position of each track: its newest group, and that group's frames as counted by `frames_of`.
pub(super) fn track_progress(
    broadcast: &Broadcast,
    frames_of: impl Fn(&Group) -> u32,
) -> Vec<TrackProgress> {
    let tracks = broadcast.tracks();
    let newest = tracks.iter().filter_map(|track| Some((track.name(), track.newest()?)));
    newest
        .filter(|(_, group)| !group.is_incomplete())
        .map(|(name, group)| TrackProgress {
            track: name.clone(),
            group: group.seq(),
            frames: frames_of(&group),
        })
        .collect()
}
