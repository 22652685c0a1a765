//! The writing end of a track, which also enforces the window's limits.

use std::sync::Arc;

use thiserror::Error;

use super::group::{Group, GroupHeader};
use super::track::{Track, TrackShared};
use crate::codec::Codec;
use crate::event::Events;
use crate::frame::Frame;
use crate::id::GroupSeq;
use crate::time::{MediaDuration, WallTime};
use crate::track::PartCount;

/// Why a write was rejected. Nothing was written.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum WriteError {
    /// Group numbers must increase.
    #[error("group {next} does not come after group {last}")]
    GroupNotAfter {
        /// The newest group.
        last: GroupSeq,
        /// The rejected group.
        next: GroupSeq,
    },
    /// A frame was appended while no group was open.
    #[error("no group is open")]
    NoGroup,
    /// The group has reached `[limits] group_frames`, or several times `[limits] track_bytes`:
    /// begin a new one.
    #[error("the group is full at {0} frames")]
    GroupFull(u32),
    /// The payload is over `[limits] frame_bytes`.
    #[error("a frame of {size} bytes is over the limit of {limit}")]
    FrameTooLarge {
        /// Its size in bytes.
        size: usize,
        /// The limit in bytes.
        limit: usize,
    },
}

/// Size limit of an open group, as a multiple of `track_bytes`: an endless group from another node
/// must not exhaust memory.
const GROUP_BYTES_FACTOR: u64 = 8;

/// Groups whose measures a dormant track keeps.
const SUMMARIES_MAX: usize = 8;

/// The only writer of a track. Dropping it leaves the track open; [`TrackWriter::finish`] ends it.
pub struct TrackWriter {
    shared: Arc<TrackShared>,
    current: Option<Arc<Group>>,
    parts: PartCount,
    /// The oldest group whose frames may still have derived values.
    derived_from: GroupSeq,
}

impl TrackWriter {
    pub(crate) fn new(shared: Arc<TrackShared>) -> Self {
        Self { shared, current: None, parts: PartCount::default(), derived_from: GroupSeq(0) }
    }

    /// A reader's handle.
    #[must_use]
    pub fn track(&self) -> Track {
        Track { shared: Arc::clone(&self.shared) }
    }

    /// The open group.
    #[must_use]
    pub fn current(&self) -> Option<&Arc<Group>> {
        self.current.as_ref()
    }

    /// Ends the open group, if any, and begins another.
    ///
    /// # Errors
    /// [`WriteError::GroupNotAfter`] unless its number is above the last group's.
    pub fn begin_group(&mut self, header: GroupHeader) -> Result<(), WriteError> {
        let window = self.shared.window.load_full();
        if let Some(last) = window.last()
            && header.seq <= last.seq()
        {
            return Err(WriteError::GroupNotAfter { last: last.seq(), next: header.seq });
        }
        if let Some(open) = self.current.take() {
            open.close();
        }
        // VP8 and VP9 keep their derived values: picture ids continue from earlier frames.
        let has_picture_ids = matches!(header.config.codec, Codec::Vp8(_) | Codec::Vp9(_));
        if header.independent && !has_picture_ids {
            // New readers do not start in older groups, and lagging ones derive the values again.
            let older = window.split_last().map_or(&[][..], |(_, older)| older);
            let cached = older.iter().rev().take_while(|group| group.seq() >= self.derived_from);
            cached.for_each(|group| group.forget_derived());
            self.derived_from = window.last().map_or(header.seq, |last| last.seq());
        }
        let last = window.last().map(Arc::as_ref);
        let is_hollow = self.shared.dormancy.hollows(&header, last, self.shared.has_users());
        let group = Arc::new(Group::new(header, is_hollow));
        let mut kept: Vec<_> = self.within_limits(&window).to_vec();
        if kept.len() < window.len() && !self.shared.dropped.load().is_empty() {
            self.shared.dropped.store(Arc::default());
        }
        kept.push(Arc::clone(&group));
        self.shared.window.store(Arc::new(kept));
        self.current = Some(group);
        self.parts = PartCount::default();
        self.wake(false);
        Ok(())
    }

    /// The newest ended groups that fit within `window` and `track_bytes`.
    fn within_limits<'a>(&self, ended: &'a [Arc<Group>]) -> &'a [Arc<Group>] {
        let limits = &self.shared.limits;
        let (mut bytes, mut kept_micros, mut keep) = (0u64, 0i64, 0usize);
        let window = i64::try_from(limits.window.as_micros()).unwrap_or(i64::MAX);
        for group in ended.iter().rev() {
            bytes = bytes.saturating_add(group.bytes());
            if kept_micros >= window || bytes > limits.track_bytes as u64 {
                break;
            }
            let length: MediaDuration = group.end().since(group.header().start);
            kept_micros = kept_micros.saturating_add(length.micros().max(0));
            keep += 1;
        }
        ended.get(ended.len() - keep..).unwrap_or(ended)
    }

    /// Appends a frame to the open group.
    ///
    /// # Errors
    /// No open group, a full one, or a frame over the limit.
    pub fn append(&mut self, frame: Frame) -> Result<(), WriteError> {
        self.append_arrived(frame, None)
    }

    /// Like [`Self::append`], and records when the frame arrived at this node: see
    /// [`FrameSlot::arrived`].
    ///
    /// # Errors
    /// See [`Self::append`].
    ///
    /// [`FrameSlot::arrived`]: super::FrameSlot::arrived
    pub fn append_arrived(
        &mut self,
        frame: Frame,
        arrived: Option<WallTime>,
    ) -> Result<(), WriteError> {
        self.append_with(frame, Events::default(), arrived)
    }

    /// Like [`Self::append_arrived`], with the frame's events.
    #[doc(hidden)]
    pub fn append_with(
        &mut self,
        frame: Frame,
        events: Events,
        arrived: Option<WallTime>,
    ) -> Result<(), WriteError> {
        let limits = &self.shared.limits;
        let size = frame.payload.len();
        if size > limits.frame_bytes {
            return Err(WriteError::FrameTooLarge { size, limit: limits.frame_bytes });
        }
        let group = self.current.as_ref().ok_or(WriteError::NoGroup)?;
        let bytes_max = (limits.track_bytes as u64).saturating_mul(GROUP_BYTES_FACTOR);
        if group.len() >= limits.group_frames || group.bytes() > bytes_max {
            return Err(WriteError::GroupFull(group.len()));
        }
        let mut parts = self.parts;
        let ends = parts.add(&group.header().config.parts, &frame);
        if !group.push(frame, events, arrived) {
            return Err(WriteError::GroupFull(group.len()));
        }
        let is_first_keyframe = group.len() == 1 && group.header().independent;
        if is_first_keyframe && self.shared.dormancy.is_dormant() && !self.shared.has_users() {
            self.keep_only(group);
        }
        self.parts = parts;
        self.shared.changes.send_replace(false);
        if ends.before || ends.with {
            self.notify_parts();
        }
        Ok(())
    }

    fn keep_only(&self, newest: &Arc<Group>) {
        let mut summaries = self.track().summaries();
        summaries.pop();
        summaries.drain(..summaries.len().saturating_sub(SUMMARIES_MAX));
        self.shared.window.store(Arc::new(vec![Arc::clone(newest)]));
        self.shared.dropped.store(Arc::new(summaries));
    }

    /// Ends the open group without beginning another (the publisher left, or the boundary is
    /// known before the next frame).
    pub fn end_group(&mut self) {
        if let Some(open) = self.current.take() {
            open.close();
            self.wake(false);
        }
    }

    /// Ends the open group after `frames` frames; any later frames no longer count. Readers that
    /// have already read past that point still get the group's end.
    pub fn end_group_at(&mut self, frames: u32) {
        if let Some(open) = self.current.take() {
            open.close_at(frames);
            self.wake(false);
        }
    }

    /// Shortens an ended group to `frames` frames: see [`Track::shortened`]. The group may have
    /// left the window while readers still keep what they built from it. Returns whether anything
    /// changed.
    pub fn shorten_group(&mut self, seq: GroupSeq, frames: u32) -> bool {
        let group = self.track().group(seq);
        let changed = match &group {
            Some(group) => group.final_len().is_some_and(|len| len > frames),
            None => {
                let oldest = self.shared.window.load().first().map(|group| group.seq());
                let reported = self.track().shortened();
                oldest.is_some_and(|oldest| seq < oldest) && reported < Some((seq, frames))
            }
        };
        if changed {
            group.inspect(|group| group.close_at(frames));
            self.shared.shortened.store(Some(Arc::new((seq, frames))));
            self.wake(false);
        }
        changed
    }

    /// Ends the open group as incomplete: its remaining frames will not reach this node. See
    /// [`Group::is_incomplete`].
    pub fn abort_group(&mut self) {
        if let Some(open) = self.current.take() {
            open.abort();
            self.wake(false);
        }
    }

    /// Ends the track.
    pub fn finish(mut self) {
        self.end_group();
        self.wake(true);
    }

    /// Wakes all readers at a group boundary or the end of the track.
    fn wake(&self, finished: bool) {
        self.shared.changes.send_replace(finished);
        self.shared.groups.send_modify(|groups| *groups += 1);
        self.notify_parts();
    }

    fn notify_parts(&self) {
        self.shared.parts.send_modify(|parts| *parts += 1);
    }
}

impl std::fmt::Debug for TrackWriter {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("TrackWriter").field("name", &self.shared.name).finish_non_exhaustive()
    }
}
