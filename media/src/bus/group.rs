//! A group: an append-only list of frames that one writer extends while any number of readers read
//! it without a lock.

use std::any::Any;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use bytes::Bytes;

use crate::event::{Event, Events};
use crate::frame::Frame;
use crate::id::{DiscontinuitySeq, Epoch, GroupSeq};
use crate::time::{MediaTime, WallTime};
use crate::track::TrackConfig;

/// The properties of a group that are known when it begins.
#[derive(Clone, Debug)]
pub struct GroupHeader {
    /// The group's number, and its segment's.
    pub seq: GroupSeq,
    /// The ownership epoch in which it was created.
    pub epoch: Epoch,
    /// Groups with different numbers do not share a timeline.
    pub discontinuity: DiscontinuitySeq,
    /// `dts` of the first frame.
    pub start: MediaTime,
    /// Wall-clock time at which the first frame is displayed ([`TrackConfig::shown_from`]), set by
    /// the owner: `EXT-X-PROGRAM-DATE-TIME`.
    pub wall: WallTime,
    /// Whether the first frame is a keyframe; false marks a continuation cut at `max_group`.
    pub independent: bool,
    /// The frame count that the owner expects if the keyframe interval is regular. Only a hint, for
    /// `EXT-X-PRELOAD-HINT`.
    pub expected_frames: Option<u32>,
    /// `EXT-X-TARGETDURATION` in whole seconds, once the owner has determined it. It then stays the
    /// same for all tracks until the broadcast ends; the owner cuts groups so that none rounds to
    /// more.
    pub target_duration_s: Option<u32>,
    /// The configuration of all its frames.
    pub config: Arc<TrackConfig>,
}

/// A stored frame, with a cache for one derived value that all readers share. The SFU keeps the
/// frame's RTP payloads here, so that it is packetized once.
#[derive(Debug)]
pub struct FrameSlot {
    frame: Frame,
    events: Events,
    arrived: Option<WallTime>,
    derived: Mutex<Option<Arc<dyn Any + Send + Sync>>>,
}

impl FrameSlot {
    /// The frame.
    #[must_use]
    pub fn frame(&self) -> &Frame {
        &self.frame
    }

    /// The events that travel with the frame.
    #[doc(hidden)]
    #[must_use]
    pub fn events(&self) -> &Events {
        &self.events
    }

    /// When the complete frame arrived at this node, on the local clock, if the writer recorded it.
    /// Used to measure the node's own latency; not relayed.
    #[must_use]
    pub fn arrived(&self) -> Option<WallTime> {
        self.arrived
    }

    /// The value derived from this frame, computed by `make` unless it is cached. A frame caches
    /// one value: asking for another type than the cached one returns `None`.
    pub fn derived<T: Any + Send + Sync>(&self, make: impl FnOnce(&Frame) -> T) -> Option<Arc<T>> {
        // Locked once per frame and reader, not once per viewer that the reader serves.
        let mut derived = self.derived.lock().unwrap_or_else(PoisonError::into_inner);
        let value = derived.get_or_insert_with(|| Arc::new(make(&self.frame)));
        Arc::clone(value).downcast().ok()
    }
}

/// Buckets double in size from 16 slots, so 24 of them hold any group that the limits allow, and an
/// empty group costs one small array.
const BUCKETS: usize = 24;
const FIRST_BUCKET: u32 = 16;

/// A group: header, frames so far, and whether it has ended. Shared by reference.
pub struct Group {
    header: GroupHeader,
    buckets: [OnceLock<Box<[OnceLock<FrameSlot>]>>; BUCKETS],
    len: AtomicU32,
    /// 0 while open, else 1 + the final number of frames.
    ended: AtomicU32,
    incomplete: AtomicBool,
    is_hollow: bool,
    has_events: AtomicBool,
    bytes: AtomicU64,
}

fn bucket_and_offset(index: u32) -> (usize, usize) {
    let shifted = u64::from(index) + u64::from(FIRST_BUCKET);
    let bucket = (63 - shifted.leading_zeros()) - FIRST_BUCKET.trailing_zeros();
    let offset = shifted - (u64::from(FIRST_BUCKET) << bucket);
    (bucket as usize, offset as usize)
}

impl Group {
    pub(super) fn new(header: GroupHeader, is_hollow: bool) -> Self {
        Self {
            header,
            buckets: [const { OnceLock::new() }; BUCKETS],
            len: AtomicU32::new(0),
            ended: AtomicU32::new(0),
            incomplete: AtomicBool::new(false),
            is_hollow,
            has_events: AtomicBool::new(false),
            bytes: AtomicU64::new(0),
        }
    }

    /// The group's header.
    #[must_use]
    pub fn header(&self) -> &GroupHeader {
        &self.header
    }

    /// The group's number.
    #[must_use]
    pub fn seq(&self) -> GroupSeq {
        self.header.seq
    }

    /// Frames so far.
    #[must_use]
    pub fn len(&self) -> u32 {
        self.len.load(Ordering::Acquire)
    }

    /// Whether it has no frames yet.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The final frame count, once the group has ended. It is below [`Self::len`] if the group was
    /// shortened: the extra frames are still readable by index but no longer count.
    #[must_use]
    pub fn final_len(&self) -> Option<u32> {
        self.ended.load(Ordering::Acquire).checked_sub(1)
    }

    /// Whether the group ended incomplete on this node because a relay hop did not deliver its
    /// frames in time. A segment built from it would differ from that on other nodes.
    #[must_use]
    pub fn is_incomplete(&self) -> bool {
        self.incomplete.load(Ordering::Acquire)
    }

    /// Whether only its first frame has a payload, since its broadcast was asleep. Its times and sizes
    /// are true. Cursors pass over it.
    #[must_use]
    pub fn is_hollow(&self) -> bool {
        self.is_hollow
    }

    /// Payload bytes so far.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }

    /// The slot at `index`, if that frame has arrived.
    #[must_use]
    pub fn slot(&self, index: u32) -> Option<&FrameSlot> {
        if index >= self.len() {
            return None;
        }
        let (bucket, offset) = bucket_and_offset(index);
        self.buckets.get(bucket)?.get()?.get(offset)?.get()
    }

    /// The frame at `index`, if it has arrived.
    #[must_use]
    pub fn frame(&self, index: u32) -> Option<&Frame> {
        self.slot(index).map(FrameSlot::frame)
    }

    /// Whether any frame so far has events.
    #[doc(hidden)]
    #[must_use]
    pub fn has_events(&self) -> bool {
        self.has_events.load(Ordering::Relaxed)
    }

    /// The events of all its frames so far.
    #[doc(hidden)]
    pub fn events(&self) -> impl Iterator<Item = &Event> {
        let frames = if self.has_events() { self.len() } else { 0 };
        (0..frames).filter_map(|index| self.slot(index)).flat_map(|slot| slot.events.iter())
    }

    /// The capture time that players give to zero on the broadcast's timeline. `next` stands in for the
    /// first frame while there is none.
    #[doc(hidden)]
    #[must_use]
    pub fn date_of_zero(&self, next: &Frame) -> WallTime {
        let first = self.header.config.shown_from(self.frame(0).unwrap_or(next));
        self.header.wall.plus_micros(first.micros().saturating_neg())
    }

    /// End of the last frame so far on the decoding timeline; the group's start while empty.
    #[must_use]
    pub fn end(&self) -> MediaTime {
        let last = self
            .final_len()
            .unwrap_or_else(|| self.len())
            .checked_sub(1)
            .and_then(|last| self.frame(last));
        last.map_or(self.header.start, |frame| frame.dts.plus(frame.duration))
    }

    /// Appends a frame. Only the track's writer calls this, and never after [`Self::close`].
    pub(super) fn push(&self, mut frame: Frame, events: Events, arrived: Option<WallTime>) -> bool {
        let index = self.len.load(Ordering::Relaxed);
        let (bucket, offset) = bucket_and_offset(index);
        let Some(cell) = self.buckets.get(bucket) else { return false };
        let slots = cell.get_or_init(|| {
            (0..(FIRST_BUCKET as usize) << bucket).map(|_| OnceLock::new()).collect()
        });
        let mut size = frame.payload.len() as u64;
        if !events.is_empty() {
            size += events.cost() as u64;
            self.has_events.store(true, Ordering::Relaxed);
        }
        if self.is_hollow && index > 0 {
            frame.payload = Bytes::new();
        }
        let slot = FrameSlot { frame, events, arrived, derived: Mutex::new(None) };
        if slots.get(offset).is_none_or(|cell| cell.set(slot).is_err()) {
            return false;
        }
        self.bytes.fetch_add(size, Ordering::Relaxed);
        self.len.store(index + 1, Ordering::Release);
        true
    }

    /// Frees the frames' derived values, which use as much memory as the frames themselves.
    pub(super) fn forget_derived(&self) {
        for slot in (0..self.len()).filter_map(|index| self.slot(index)) {
            *slot.derived.lock().unwrap_or_else(PoisonError::into_inner) = None;
        }
    }

    /// Closes the group as incomplete; a reader that sees the end also sees the flag.
    pub(super) fn abort(&self) {
        self.incomplete.store(true, Ordering::Release);
        self.close();
    }

    pub(super) fn close(&self) {
        self.close_at(u32::MAX);
    }

    /// Closes the group after at most `frames` frames.
    pub(super) fn close_at(&self, frames: u32) {
        let len = self.len.load(Ordering::Relaxed).min(frames);
        self.ended.store(len + 1, Ordering::Release);
    }
}

impl std::fmt::Debug for Group {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Group")
            .field("seq", &self.header.seq)
            .field("len", &self.len())
            .field("final_len", &self.final_len())
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn indices_fill_buckets_without_gap_or_overlap() {
        let mut expected = (0usize, 0usize);
        for index in 0..100_000u32 {
            assert_eq!(bucket_and_offset(index), expected, "index {index}");
            expected.1 += 1;
            if expected.1 == (FIRST_BUCKET as usize) << expected.0 {
                expected = (expected.0 + 1, 0);
            }
        }
        assert!(bucket_and_offset(u32::MAX - FIRST_BUCKET).0 < 32);
    }
}
