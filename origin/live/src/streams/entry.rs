//! The state of one stream that is published on this node.

use std::sync::Arc;

use headwater_media::handover::{Cut, Progress, Stop, UnixMillis};
use headwater_media::{Broadcast, Epoch, WallTime};
use parking_lot::Mutex;

use super::MadeTracks;
use crate::ingest::{EndReason, PublisherControl, StreamCore};
use crate::streams::remote::tracks_of;

/// A stream that is published here, or waits for its publisher to reconnect.
pub(super) struct Entry {
    pub(super) broadcast: Broadcast,
    pub(super) core: Arc<Mutex<StreamCore>>,
    pub(super) made: MadeTracks,
    pub(super) publisher: Option<PublisherControl>,
    pub(super) since: WallTime,
    /// When the last publisher left.
    pub(super) waiting_since: Option<WallTime>,
    /// The publisher has stopped but its groups are still open: if another node takes over, the
    /// cluster decides where they end.
    is_unsettled: bool,
    /// The stream had frames on another node before.
    is_inherited: bool,
    /// Cloned by each publisher whose claim for this stream is pending.
    asked_for: Arc<()>,
}

impl Entry {
    pub(super) fn new(core: StreamCore, made: MadeTracks, now: WallTime) -> Self {
        let (broadcast, is_inherited) = (core.broadcast().clone(), core.is_inherited());
        let core = Arc::new(Mutex::new(core));
        let (publisher, waiting_since, is_unsettled) = (None, None, false);
        Self {
            broadcast,
            core,
            made,
            publisher,
            since: now,
            waiting_since,
            is_unsettled,
            is_inherited,
            asked_for: Arc::new(()),
        }
    }

    /// Keeps the stream from expiring until the result is dropped.
    pub(super) fn await_answer(&self) -> Arc<()> {
        Arc::clone(&self.asked_for)
    }

    /// Whether a publisher has reconnected and waits for the cluster's reply.
    pub(super) fn is_asked_for(&self) -> bool {
        Arc::strong_count(&self.asked_for) > 1
    }

    /// Whether the stream never had a frame, on any node.
    pub(super) fn is_blank(&self) -> bool {
        !self.is_inherited && self.broadcast.tracks().iter().all(|track| track.newest().is_none())
    }

    /// Microseconds since the last publisher left; 0 while there is one.
    pub(super) fn waited(&self, now: WallTime) -> i64 {
        self.waiting_since.map_or(0, |since| now.micros_since(since).max(0))
    }

    /// Stops accepting frames from the publisher of `epoch`. [`Self::settle`] ends its open groups.
    pub(super) fn halt(&mut self, epoch: Epoch, now: WallTime) {
        let mut core = self.core.lock();
        if core.halt(epoch) {
            self.made.halt(core.numbers().next_group);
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
                self.made.cut(cuts);
            }
            None if is_unsettled => {
                core.end_groups();
                self.made.end_groups();
            }
            Some(_) | None => {}
        }
    }

    /// Lists the time without a publisher as gaps, once its groups have ended.
    pub(super) fn mark_absence(&self, now: WallTime) {
        if self.publisher.is_some() || self.is_unsettled {
            return;
        }
        let mut core = self.core.lock();
        while let Some(mark) = core.next_mark(now) {
            if let Err(error) = core.mark(mark).and_then(|()| self.made.mark(mark)) {
                tracing::error!(stream = %self.broadcast.name(), %error, "a gap could not begin");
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
            tracks: tracks_of(&self.broadcast, |group| group.final_len().unwrap_or(group.len())),
        }
    }
}
