//! One track of an intake: its writer and position on the bus, and the order of its streams.

use std::collections::BTreeSet;
use std::sync::Arc;

use headwater_media::event::Events;
use headwater_media::{
    Epoch, Frame, GroupHeader, GroupSeq, MediaKind, TrackConfig, TrackName, TrackWriter,
};

use super::{CutOutcome, RefuseReason, STREAMS_WAITING_MAX};
use crate::wire::{Position, TrackEntry};

/// A track on this node's bus.
pub(super) struct LocalTrack {
    pub(super) name: TrackName,
    /// None once it is finished.
    pub(super) writer: Option<TrackWriter>,
    /// The newest group, below which none is taken.
    last: Option<(Epoch, GroupSeq)>,
    /// The highest group of earlier tracks of the same name.
    floor: Option<GroupSeq>,
    /// A group was lost: continue with one that starts with a keyframe.
    wants_independent: bool,
    /// The agreed end of the open group.
    cut: Option<(GroupSeq, u32)>,
    config: Option<Arc<TrackConfig>>,
}

impl LocalTrack {
    pub(super) fn new(name: TrackName, writer: TrackWriter, floor: Option<GroupSeq>) -> Self {
        let (last, cut, config) = (None, None, None);
        // Every reader starts with the first group.
        let wants_independent = writer.track().kind() == MediaKind::Video;
        Self { name, writer: Some(writer), last, floor, wants_independent, cut, config }
    }

    /// A track that was published on this node until now.
    pub(super) fn attach(writer: TrackWriter) -> Self {
        let newest = writer.track().newest();
        let mut local = Self::new(writer.track().name().clone(), writer, None);
        if let Some(newest) = newest {
            let header = newest.header();
            local.last = Some((header.epoch, header.seq));
            local.config = Some(Arc::clone(&header.config));
        }
        local
    }

    /// Whether its newest group comes from an owner before `epoch`.
    pub(super) fn is_older_than(&self, epoch: Epoch) -> bool {
        self.writer.is_some() && self.last.is_some_and(|(last, _)| last < epoch)
    }

    /// Counts groups of a higher epoch as groups of this one.
    pub(super) fn go_back(&mut self, epoch: Epoch) {
        if let Some((last, _)) = &mut self.last {
            *last = epoch.min(*last);
        }
    }

    /// The newest group.
    pub(super) fn last(&self) -> Option<GroupSeq> {
        self.last.map(|(_, seq)| seq)
    }

    /// Whether a new owner's group must wait for the rest of the group that was in flight when the
    /// previous owner died. `agreed` is the last epoch for which this node knows how groups in
    /// flight end.
    pub(super) fn must_wait_for_rest(&self, header: &GroupHeader, agreed: Epoch) -> bool {
        // A parent may know the new owner before this node learns where the old one's group ends.
        let unsettled = header.epoch > agreed && self.has_open_before(header.epoch);
        unsettled || self.missing_rest().is_some_and(|seq| header.seq > seq)
    }

    /// The open group with an agreed end whose rest has not arrived yet.
    fn missing_rest(&self) -> Option<GroupSeq> {
        let (seq, _) = self.cut?;
        let open = self.writer.as_ref()?.current()?;
        (open.seq() == seq).then_some(seq)
    }

    /// Whether a group from an owner before `epoch` is open.
    fn has_open_before(&self, epoch: Epoch) -> bool {
        let open = self.writer.as_ref().and_then(|writer| writer.current());
        open.is_some_and(|open| open.header().epoch < epoch)
    }

    /// The epoch of the newest group.
    pub(super) fn epoch(&self) -> Option<Epoch> {
        self.last.map(|(epoch, _)| epoch)
    }

    /// The next frame wanted; none before the first group.
    pub(super) fn position(&self) -> Option<Position> {
        let (epoch, last) = self.last?;
        let writer = self.writer.as_ref()?;
        let (group, frame) = match writer.current() {
            Some(open) => (open.seq(), open.len()),
            None => (last.next(), 0),
        };
        Some(Position { track: self.name.clone(), epoch, group, frame })
    }

    pub(super) fn finish(&mut self) {
        if let Some(mut writer) = self.writer.take() {
            if writer.current().is_some() {
                writer.abort_group();
            }
            writer.finish();
        }
    }

    /// Starts a group, or continues the open one, at the frame `first`.
    pub(super) fn begin(&mut self, header: &GroupHeader, first: u32) -> Result<(), RefuseReason> {
        let writer = self.writer.as_mut().ok_or(RefuseReason::Old)?;
        let open = writer.current().map(|group| (group.seq(), group.len(), group.header().epoch));
        if self.last.is_some_and(|(epoch, _)| header.epoch < epoch) {
            return Err(RefuseReason::Fenced);
        }
        if let Some((seq, len, epoch)) = open
            && seq == header.seq
        {
            if epoch != header.epoch {
                // Two owners used the same number: the second one's bytes must not appear under it.
                self.abort_group(seq);
                return Err(RefuseReason::Fenced);
            }
            if first > len {
                self.abort_group(seq);
                return Err(RefuseReason::Gap);
            }
            return Ok(());
        }
        let newest = self.last.map(|(_, seq)| seq).max(self.floor);
        if newest.is_some_and(|newest| header.seq <= newest) {
            return Err(RefuseReason::Old);
        }
        if let Some((seq, ..)) = open {
            self.abort_group(seq);
        }
        if first > 0 {
            self.wants_independent = true;
            return Err(RefuseReason::Gap);
        }
        if self.wants_independent && !header.independent {
            return Err(RefuseReason::NotIndependent);
        }
        let header = self.with_known_config(header.clone());
        let position = (header.epoch, header.seq);
        let writer = self.writer.as_mut().ok_or(RefuseReason::Old)?;
        writer.begin_group(header).map_err(|_| RefuseReason::Old)?;
        // Another owner may start with a higher number although no group is missing.
        if let Some((_, last)) = self.last.filter(|(epoch, _)| *epoch == position.0) {
            let skipped = position.1.0.saturating_sub(last.0.saturating_add(1));
            metrics::counter!("headwater_relay_groups_skipped_total").increment(skipped);
        }
        self.last = Some(position);
        self.wants_independent = false;
        metrics::counter!("headwater_relay_received_groups_total").increment(1);
        Ok(())
    }

    /// Groups with equal configurations share one value.
    fn with_known_config(&mut self, mut header: GroupHeader) -> GroupHeader {
        match &self.config {
            Some(known) if *known == header.config => header.config = Arc::clone(known),
            _ => self.config = Some(Arc::clone(&header.config)),
        }
        header
    }

    pub(super) fn frame(
        &mut self,
        seq: GroupSeq,
        index: u32,
        (frame, events): (Frame, Events),
    ) -> Result<(), RefuseReason> {
        let writer = self.writer.as_mut().ok_or(RefuseReason::Old)?;
        let Some(open) = writer.current().filter(|open| open.seq() == seq) else {
            return Err(RefuseReason::Old);
        };
        let len = open.len();
        if index < len {
            metrics::counter!("headwater_relay_duplicate_frames_total").increment(1);
            return Ok(());
        }
        if index > len {
            return Err(RefuseReason::Gap);
        }
        if let Err(error) = writer.append_with(frame, events, None) {
            tracing::warn!(track = %self.name, group = %seq, %error,
                "the bus rejected a frame: the rest of its group is dropped");
            self.abort_group(seq);
            return Err(RefuseReason::Limit);
        }
        metrics::counter!("headwater_relay_received_frames_total").increment(1);
        if self.cut == Some((seq, len + 1)) {
            writer.end_group();
        }
        Ok(())
    }

    pub(super) fn end(&mut self, seq: GroupSeq, frames: u32) {
        let Some(writer) = &mut self.writer else { return };
        match writer.current().filter(|open| open.seq() == seq).map(|open| open.len()) {
            Some(len) if len >= frames => writer.end_group_at(frames),
            Some(_) => self.abort_group(seq),
            None => {}
        }
    }

    /// Ends the open group as incomplete, if it is `seq`.
    pub(super) fn abort_group(&mut self, seq: GroupSeq) {
        if let Some(writer) = &mut self.writer
            && writer.current().is_some_and(|open| open.seq() == seq)
        {
            self.wants_independent = writer.track().kind() == MediaKind::Video;
            writer.abort_group();
            metrics::counter!("headwater_relay_groups_torn_total").increment(1);
        }
    }

    pub(super) fn cut(&mut self, seq: GroupSeq, frames: u32) -> CutOutcome {
        let Some(writer) = &mut self.writer else { return CutOutcome::NotOpen };
        let Some(len) = writer.current().filter(|open| open.seq() == seq).map(|open| open.len())
        else {
            // It may have ended here with frames that no other node received.
            writer.shorten_group(seq, frames);
            return CutOutcome::NotOpen;
        };
        if len < frames {
            self.cut = Some((seq, frames));
            return CutOutcome::Missing(len);
        }
        writer.end_group_at(frames);
        CutOutcome::Complete
    }
}

/// Whether a stream may be read now, among those of its track.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Turn {
    /// It is next.
    Now,
    /// Others come before it.
    Later,
    /// Others come before it, and missing ones before those were just abandoned.
    Advanced,
    /// Its turn has passed.
    Over,
}

/// A track in a subscription's list, and which of its streams have been read.
pub(super) struct ListedTrack {
    pub(super) id: u64,
    pub(super) name: TrackName,
    /// The number of the next stream to read.
    pub(super) next: u64,
    /// The stream that is being read.
    pub(super) reading: Option<u64>,
    /// Streams that arrived before their turn.
    pub(super) waiting: BTreeSet<u64>,
    /// Streams that will not arrive.
    dropped: BTreeSet<u64>,
    /// The total number of streams, once the track has ended.
    pub(super) finished: Option<u64>,
}

impl ListedTrack {
    pub(super) fn new(entry: &TrackEntry) -> Self {
        Self {
            id: entry.id,
            name: entry.name.clone(),
            next: 0,
            reading: None,
            waiting: BTreeSet::new(),
            dropped: BTreeSet::new(),
            finished: entry.finished,
        }
    }

    /// Decides whether the stream numbered `order` is read now. It waits for earlier ones while
    /// there is time (`may_wait`) and not too many wait.
    pub(super) fn turn(&mut self, order: u64, may_wait: bool) -> Turn {
        if order < self.next {
            self.waiting.remove(&order);
            return Turn::Over;
        }
        self.pass_dropped();
        if self.reading.is_none() && order == self.next {
            return Turn::Now;
        }
        self.waiting.insert(order);
        if may_wait && self.waiting.len() <= STREAMS_WAITING_MAX {
            return Turn::Later;
        }
        // Abandon everything before the first stream that waits.
        let first = self.waiting.first().copied().unwrap_or(order);
        self.reading = None;
        self.next = first;
        metrics::counter!("headwater_relay_groups_overtaken_total").increment(1);
        if first == order { Turn::Now } else { Turn::Advanced }
    }

    pub(super) fn drop_order(&mut self, order: u64, kept_max: usize) {
        if order < self.next {
            return;
        }
        if self.dropped.len() >= kept_max {
            self.dropped.pop_first();
        }
        self.dropped.insert(order);
        self.waiting.remove(&order);
    }

    pub(super) fn pass_dropped(&mut self) {
        while self.reading.is_none() && self.dropped.remove(&self.next) {
            self.next = self.next.saturating_add(1);
        }
    }

    /// Whether the track has ended and all its streams have been read.
    pub(super) fn is_complete(&self) -> bool {
        self.reading.is_none() && self.finished.is_some_and(|count| self.next >= count)
    }
}
