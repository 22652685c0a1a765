//! Cuts a track's groups into parts. Boundaries depend only on frame durations and the track's
//! [`PartPlan`](headwater_media::PartPlan), never on arrival times, so all nodes produce identical
//! parts.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use headwater_media::event::Event;
use headwater_media::fmp4::subsamples::{Layout, ProtectedRanges};
use headwater_media::fmp4::{Fmp4Error, cenc, decode_time, emsg, fragment};
pub use headwater_media::handover::frames_in_parts;
use headwater_media::{Frame, Group, GroupHeader, GroupSeq, Item, MediaDuration, PartCount};

use super::protection::Key;
use super::rope::Rope;

/// Bits of the `mfhd` sequence number that hold the part index. Further parts reuse the last
/// number, which is harmless: players identify parts by URL.
const SEQUENCE_PART_BITS: u32 = 10;

/// A part: a CMAF chunk of one or more whole frames.
#[derive(Clone, Debug)]
pub struct Part {
    /// Index within the group, from 0.
    pub index: u32,
    /// Duration on the decode timeline.
    pub duration: MediaDuration,
    /// Number of frames.
    pub frames: u32,
    /// Whether it begins with a keyframe: `INDEPENDENT=YES`.
    pub independent: bool,
    /// The boxes of its events, `moof` and `mdat`.
    pub data: Rope,
}

impl Part {
    /// Its first frame's decode time, in ticks.
    pub(crate) fn decode_time(&self) -> Option<i64> {
        // The events' boxes are a piece of their own.
        self.data.pieces().iter().take(2).find_map(|piece| decode_time(piece))?.try_into().ok()
    }

    pub(crate) fn events(&self) -> Vec<Event> {
        self.data.pieces().first().map(|piece| emsg::read(piece, 0)).unwrap_or_default()
    }
}

/// An event from the [`Cutter`].
#[derive(Debug)]
pub enum Cut {
    /// A segment begins.
    Begin(GroupHeader),
    /// The segment's next part is complete.
    Part(Part),
    /// The segment is complete, with its duration from the first frame's `dts` to the last frame's
    /// end.
    End(MediaDuration),
    /// The segment is truncated: its frames on this node differ from those on others.
    Torn,
    /// The next part cannot be muxed; its frames are dropped.
    Broken(Fmp4Error),
    /// The track has ended.
    TrackEnd,
}

/// The `mfhd` sequence number of a part. Increases within and across groups (modulo 2^32).
#[must_use]
pub fn sequence_number(group: GroupSeq, part: u32) -> u32 {
    let part = part.min((1 << SEQUENCE_PART_BITS) - 1);
    let low = u32::try_from(group.0 & u64::from(u32::MAX >> SEQUENCE_PART_BITS)).unwrap_or(0);
    (low << SEQUENCE_PART_BITS) | part
}

/// Cuts one track.
#[derive(Debug, Default)]
pub struct Cutter {
    open: Option<Open>,
    key: Option<(Arc<Key>, u64, Layout)>,
}

#[derive(Debug)]
struct Open {
    group: Arc<Group>,
    next_part: u32,
    /// Number of frames already emitted in parts.
    cut: u32,
    pending: Vec<Frame>,
    count: PartCount,
    /// The key, the first frame's initialisation vector, and what to encrypt.
    key: Option<(Arc<Key>, u64, ProtectedRanges)>,
}

impl Cutter {
    /// Encrypts the next group.
    pub(super) fn encrypt(&mut self, key: Arc<Key>, first_iv: u64, layout: Layout) {
        self.key = Some((key, first_iv, layout));
    }

    /// Processes the track's next item and emits the resulting events.
    pub fn push(&mut self, item: &Item, mut emit: impl FnMut(Cut)) {
        match item {
            Item::Group { group, .. } => {
                let (header, group) = (group.header(), Arc::clone(group));
                emit(Cut::Begin(header.clone()));
                let (pending, count) = (Vec::new(), PartCount::default());
                let key = self.key.take().map(|(key, first_iv, layout)| {
                    (key, first_iv, ProtectedRanges::new(&header.config.codec, layout))
                });
                // The window reports such a codec.
                let is_usable = key.is_none() || cenc::supports(&header.config.codec);
                self.open =
                    is_usable.then_some(Open { group, next_part: 0, cut: 0, pending, count, key });
            }
            Item::Frame(at) => {
                if let (Some(open), Some(frame)) = (&mut self.open, at.frame()) {
                    open.append(frame, &mut emit);
                }
            }
            Item::GroupEnd(group) => {
                if let Some(mut open) = self.open.take() {
                    // Truncated if the pending frames may be only the start of a part, or if an
                    // emitted part has frames beyond the group's final length.
                    let frames = group.final_len().unwrap_or(u32::MAX);
                    if group.is_incomplete() || !open.keep(frames) {
                        return emit(Cut::Torn);
                    }
                    open.cut(&mut emit);
                    emit(Cut::End(group.end().since(group.header().start)));
                }
            }
            Item::End => emit(Cut::TrackEnd),
        }
    }
}

impl Open {
    fn append(&mut self, frame: &Frame, emit: &mut impl FnMut(Cut)) {
        // A timeline jump starts a new part, because a fragment's frames must be contiguous.
        let config = &self.group.header().config;
        let (ends, pts) = (self.count.add(&config.parts, frame), config.shown_from(frame));
        if ends.before {
            self.cut(emit);
        }
        self.pending.push(Frame { pts, ..frame.clone() });
        if ends.with {
            self.cut(emit);
        }
    }

    /// Drops pending frames beyond the group's first `frames`. Returns false if some were already
    /// emitted.
    fn keep(&mut self, frames: u32) -> bool {
        let Some(rest) = frames.checked_sub(self.cut) else { return false };
        self.pending.truncate(usize::try_from(rest).unwrap_or(usize::MAX));
        true
    }

    /// The events of the frames that have been cut, from the index `from` on.
    fn event_boxes(&self, from: u32) -> Bytes {
        let mut boxes = BytesMut::new();
        for slot in (from..self.cut).filter_map(|index| self.group.slot(index)) {
            emsg::write(slot.events(), self.group.header().config.rate, &mut boxes);
        }
        boxes.freeze()
    }

    fn cut(&mut self, emit: &mut impl FnMut(Cut)) {
        let Some(first) = self.pending.first() else { return };
        let frames = u32::try_from(self.pending.len()).unwrap_or(u32::MAX);
        let config = &self.group.header().config;
        let sequence = sequence_number(self.group.seq(), self.next_part);
        let muxed = match &mut self.key {
            Some((key, first_iv, protected)) => {
                // A player may start at any independent part, and must learn the key there.
                let names_key = self.next_part == 0 || first.keyframe;
                let position = (first_iv.wrapping_add(self.cut.into()), names_key);
                key.encryption.next_fragment(sequence, &self.pending, config, position, protected)
            }
            None => fragment(sequence, &self.pending, config),
        };
        let from = self.cut;
        self.cut = self.cut.saturating_add(frames);
        let ticks = self.pending.iter().map(|frame| frame.duration.ticks().max(0)).sum();
        match muxed {
            Ok(muxed) => {
                let data = match self.group.has_events() {
                    true => Rope::new(
                        [self.event_boxes(from)].into_iter().chain(muxed.chunks().cloned()),
                    ),
                    false => Rope::new(muxed.chunks().cloned()),
                };
                emit(Cut::Part(Part {
                    index: self.next_part,
                    duration: MediaDuration::new(ticks, config.rate),
                    frames,
                    independent: first.keyframe,
                    data,
                }));
                self.next_part += 1;
            }
            Err(error) => emit(Cut::Broken(error)),
        }
        self.pending.clear();
    }
}
