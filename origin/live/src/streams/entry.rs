//! One stream that this node publishes: how its publisher stops, and where its groups end then.
//!
//! Not here: the table of them (`super`), who decides that it stops (`elsewhere`).

use std::sync::Arc;

use headwater_media::handover::{Cut, Progress, Stop, UnixMillis};
use headwater_media::{Broadcast, Epoch, WallTime};
use parking_lot::Mutex;

use super::MadeTracks;
use crate::ingest::{EndReason, PublisherControl, StreamCore};
use crate::streams::remote::tracks_of;

/// A stream that is published here, or waits for its publisher.
pub(super) struct Entry {
    pub(super) broadcast: Broadcast,
    pub(super) core: Arc<Mutex<StreamCore>>,
    pub(super) made: MadeTracks,
    pub(super) publisher: Option<PublisherControl>,
    pub(super) since: WallTime,
    /// When the last publisher left.
    pub(super) waiting_since: Option<WallTime>,
    /// It left and its groups are open still: another node may have the stream, and the cluster then
    /// says where they end.
    is_unsettled: bool,
    /// Another node had frames of it before.
    is_inherited: bool,
    /// Shared with those who have asked the cluster for it and wait for the answer.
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

    /// The stream goes on waiting for as long as this is kept.
    pub(super) fn await_answer(&self) -> Arc<()> {
        Arc::clone(&self.asked_for)
    }

    /// Whether a publisher is back, and only the cluster's answer is missing.
    pub(super) fn is_asked_for(&self) -> bool {
        Arc::strong_count(&self.asked_for) > 1
    }

    /// Whether no frame of it has ever come, neither here nor at another node.
    pub(super) fn is_blank(&self) -> bool {
        !self.is_inherited && self.broadcast.tracks().iter().all(|track| track.newest().is_none())
    }

    /// Microseconds since the last publisher left; 0 while there is one.
    pub(super) fn waited(&self, now: WallTime) -> i64 {
        self.waiting_since.map_or(0, |since| now.micros_since(since).max(0))
    }

    /// The publisher of `epoch` adds nothing any more. Open groups end by [`Self::settle`].
    pub(super) fn halt(&mut self, epoch: Epoch, now: WallTime) {
        let mut core = self.core.lock();
        if core.halt(epoch) {
            self.made.halt(core.numbers().next_group);
            self.is_unsettled = true;
        }
        drop(core);
        self.waiting_since = Some(now);
    }

    /// Ends the groups of a publisher that adds nothing any more: where the cluster has agreed that
    /// they end if it has, else with what they have.
    pub(super) fn settle(&mut self, agreed: Option<&[Cut]>) {
        let is_unsettled = std::mem::take(&mut self.is_unsettled);
        let mut core = self.core.lock();
        match agreed {
            // The publisher may have left before the cluster's word came: its groups have ended, maybe
            // with more than anybody else has.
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

    /// The numbers as they are when its publishing stops.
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

    /// The owner's word on how far it is: exact if it has stopped.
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
