//! Reassembles H.264 and H.265 access units from chunks (packets, FLV tags, PES) cut anywhere.
//!
//! An access unit ends where the next one begins (ITU-T H.264 §7.4.1.2.3, H.265 §7.4.2.4.4), but
//! waiting for that costs a frame of latency. So once chunks have proved to be aligned with access
//! units, each is emitted at the end of its chunk. A chunk that continues an already emitted frame
//! disables this permanently.

use std::collections::VecDeque;
use std::ops::Range;

use bytes::{BufMut, Bytes, BytesMut};

use super::access_unit::{AccessUnit, AccessUnits, InBandSets, UnitKind, UnitPosition};
use super::frame_times::{DisplayOrder, FrameTimes};
use super::nal::{LENGTH_SIZE, Source, start_code};
use super::{Codec, CodecError, FrameStamp};

/// Maximum size of an access unit: the default of `[limits] frame_bytes`.
const BYTES_MAX: usize = 16 << 20;
/// Maximum size of the NAL units before a frame's first slice.
const HEADERS_BYTES_MAX: usize = 1 << 20;
/// Maximum number of frames queued until the frame interval is known.
const WAITING_MAX: usize = 64;
/// Size of a short start code.
const START_CODE_BYTES: usize = 3;

/// An access unit with its timestamps.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TimedUnit<C> {
    /// In the bus's format.
    pub unit: AccessUnit<C>,
    /// `None` before the first timestamp.
    pub stamp: Option<FrameStamp>,
}

/// A frame of any codec in the bus's format, as an ingest's parser returns it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ParsedFrame {
    /// Empty if the input contained no frame, for example only a configuration.
    pub payload: Bytes,
    /// Whether decoding can start here.
    pub keyframe: bool,
    /// The configuration, if it changed.
    pub config: Option<Codec>,
    /// `None` before the first timestamp.
    pub stamp: Option<FrameStamp>,
}

impl ParsedFrame {
    /// An access unit without timestamps. `codec` wraps its configuration.
    pub fn new<C>(unit: AccessUnit<C>, codec: fn(C) -> Codec) -> Self {
        let AccessUnit { payload, keyframe, config_changed } = unit;
        Self { payload, keyframe, config: config_changed.map(codec), stamp: None }
    }
}

/// Whether chunks end on access unit boundaries.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Alignment {
    /// The number of chunks that have started with an access unit.
    Unproven(u32),
    Aligned,
    Unaligned,
}

/// A chunk's number, counted from 1, and its timestamps.
#[derive(Clone, Copy, Default, Debug)]
struct Chunk {
    number: u64,
    stamp: Option<FrameStamp>,
}

/// The access unit being assembled.
#[derive(Debug, Default)]
struct PendingUnit {
    /// Its length-prefixed NAL units.
    data: BytesMut,
    first_chunk: u64,
    stamp: Option<FrameStamp>,
    /// Its first slice.
    slice: Option<Range<usize>>,
    /// The chunk of the first slice, if earlier chunks had only headers.
    slice_chunk: Option<Chunk>,
    /// Offset and chunk of the first NAL unit after the slices that belongs to the next frame.
    next: Option<(usize, Chunk)>,
    /// Its first slice was lost or already emitted.
    headless: bool,
    /// It has both fields of its frame.
    paired: bool,
}

/// Reassembles one track's access units. Push chunks, then call [`Assembler::poll`] until it
/// returns `None`.
///
/// A chunk's timestamp belongs to the first access unit that starts in it (ISO/IEC 13818-1
/// §2.4.3.7); the timestamps of further ones are interpolated.
#[derive(Debug)]
pub struct Assembler<S: InBandSets> {
    units: AccessUnits<S>,
    /// All sets so far, including those of the pending access unit.
    sets: S,
    times: FrameTimes,
    /// The unprocessed end of a byte stream, whose last NAL unit may be incomplete.
    tail: BytesMut,
    tail_chunk: Chunk,
    /// `tail` contains the start of a NAL unit, not the remainder of a lost one.
    in_unit: bool,
    /// `tail` has no start code before this offset.
    searched: usize,
    pending: PendingUnit,
    chunk: Chunk,
    /// The last chunk whose timestamp was used, and the last one checked for alignment.
    stamped: u64,
    checked: u64,
    alignment: Alignment,
    has_keyframe: bool,
    /// At the start or after a loss: the next chunk may start inside an access unit.
    is_lost: bool,
    waiting: Vec<(AccessUnit<S::Config>, DisplayOrder)>,
    out: VecDeque<Result<TimedUnit<S::Config>, CodecError>>,
}

impl<S: InBandSets> Default for Assembler<S> {
    fn default() -> Self {
        Self {
            units: AccessUnits::new(),
            sets: S::default(),
            times: FrameTimes::default(),
            tail: BytesMut::new(),
            tail_chunk: Chunk::default(),
            in_unit: false,
            searched: 0,
            pending: PendingUnit::default(),
            chunk: Chunk::default(),
            stamped: 0,
            checked: 0,
            alignment: Alignment::Unproven(0),
            has_keyframe: false,
            is_lost: true,
            waiting: Vec::new(),
            out: VecDeque::new(),
        }
    }
}

impl<S: InBandSets> Assembler<S> {
    /// Sets an out-of-band configuration: see [`AccessUnits::set_config`].
    ///
    /// # Errors
    /// A parameter set is malformed.
    pub fn set_config(&mut self, config: S::Config) -> Result<(), CodecError> {
        self.sets = S::of(&config)?;
        self.units.set_config(config)
    }

    /// Adds an out-of-band parameter set; the next keyframe reports it.
    ///
    /// # Errors
    /// It is malformed.
    pub fn add_set(&mut self, unit: &[u8]) -> Result<(), CodecError> {
        self.sets.observe(unit)?;
        self.units.add_set(unit)
    }

    /// See [`AccessUnits::has_intra_refresh`].
    #[must_use]
    pub fn has_intra_refresh(&self) -> bool {
        self.units.has_intra_refresh()
    }

    /// See [`AccessUnits::lacks_sets`].
    #[must_use]
    pub fn lacks_sets(&self) -> bool {
        self.units.lacks_sets()
    }

    /// Bytes buffered.
    #[must_use]
    pub fn buffered(&self) -> usize {
        self.tail.len() + self.pending.data.len()
    }

    /// The next access unit, or why one was dropped.
    pub fn poll(&mut self) -> Option<Result<TimedUnit<S::Config>, CodecError>> {
        self.out.pop_front()
    }

    /// Everything that [`Self::poll`] would return. `codec` wraps a changed configuration.
    pub fn drain(&mut self, codec: fn(S::Config) -> Codec) -> Vec<Result<ParsedFrame, CodecError>> {
        let frame =
            |TimedUnit { unit, stamp }| ParsedFrame { stamp, ..ParsedFrame::new(unit, codec) };
        self.out.drain(..).map(|unit| unit.map(frame)).collect()
    }

    /// Adds a chunk of an Annex B byte stream, cut anywhere.
    pub fn push_bytes(&mut self, data: &[u8], stamp: Option<FrameStamp>) {
        let previous = self.begin_chunk(stamp);
        if self.tail.is_empty()
            && begins_with_start_code(data)
            && self.try_fast_path(Source::AnnexB(data))
        {
            return;
        }
        if self.buffered() + data.len() > BYTES_MAX {
            return self.too_large();
        }
        // Offset of this chunk in `tail`.
        let mut begin = self.tail.len();
        let mut is_first = true;
        self.tail.extend_from_slice(data);
        while let Some(at) = start_code(&self.tail, self.searched) {
            if std::mem::take(&mut is_first) {
                self.check_chunk_start(begin, at);
            }
            let long = at > 0 && self.tail.get(at - 1) == Some(&0);
            let chunk = if at - usize::from(long) < begin { previous } else { self.chunk };
            let ended = self.tail.split_to(at + START_CODE_BYTES);
            let ended_chunk = std::mem::replace(&mut self.tail_chunk, chunk);
            if std::mem::replace(&mut self.in_unit, true) {
                self.unit(trim_zeros(ended.get(..at).unwrap_or_default()), ended_chunk);
            }
            (begin, self.searched) = (begin.saturating_sub(at + START_CODE_BYTES), 0);
        }
        if is_first {
            self.check_chunk_start(begin, self.tail.len());
        }
        self.searched = self.tail.len().saturating_sub(START_CODE_BYTES - 1);
        if !self.in_unit {
            drop(self.tail.split_to(std::mem::take(&mut self.searched)));
        }
        if self.alignment == Alignment::Aligned {
            self.end_tail();
        }
        self.end_chunk();
    }

    /// Adds a chunk of complete NAL units with start codes.
    pub fn push_annex_b(&mut self, data: &[u8], stamp: Option<FrameStamp>) {
        self.push_units(Source::AnnexB(data), stamp);
    }

    /// Adds a chunk of complete NAL units with length prefixes of `length_size` bytes.
    pub fn push_length_prefixed(
        &mut self,
        data: &Bytes,
        length_size: u8,
        stamp: Option<FrameStamp>,
    ) {
        match self.units.split_embedded(data, length_size) {
            Ok(None) => self.push_units(Source::LengthPrefixed(data, length_size), stamp),
            Ok(Some(annex_b)) => self.push_units(Source::AnnexB(&annex_b), stamp),
            Err(error) => self.out.push_back(Err(error)),
        }
    }

    fn push_units(&mut self, source: Source<'_>, stamp: Option<FrameStamp>) {
        self.begin_chunk(stamp);
        if self.try_fast_path(source) {
            return;
        }
        let (chunk, mut ranges) = (self.chunk, Vec::new());
        if let Err(error) = source.split(&mut ranges) {
            return self.out.push_back(Err(error));
        }
        let data = source.data();
        if self.buffered() + data.len() > BYTES_MAX {
            return self.too_large();
        }
        for unit in ranges.into_iter().filter_map(|range| data.get(range)) {
            self.unit(unit, chunk);
        }
        self.end_chunk();
    }

    /// Drops the pending access unit after a loss.
    pub fn reset(&mut self) {
        (self.tail, self.searched, self.in_unit) = (BytesMut::new(), 0, false);
        self.pending = PendingUnit::default();
        self.is_lost = true;
    }

    /// Flushes the pending access unit at the end of the stream.
    pub fn finish(&mut self) {
        self.end_tail();
        self.finish_pending();
        for (unit, _) in self.waiting.drain(..) {
            self.out.push_back(Ok(TimedUnit { unit, stamp: None }));
        }
    }

    fn too_large(&mut self) {
        let value = BYTES_MAX as u64;
        self.reset();
        self.out.push_back(Err(CodecError::Invalid { what: "bytes of an access unit", value }));
    }

    /// Returns the previous chunk.
    fn begin_chunk(&mut self, stamp: Option<FrameStamp>) -> Chunk {
        let number = self.chunk.number + 1;
        std::mem::replace(&mut self.chunk, Chunk { number, stamp })
    }

    fn end_chunk(&mut self) {
        if self.has_keyframe && matches!(self.alignment, Alignment::Unproven(2..)) {
            self.alignment = Alignment::Aligned;
            self.end_tail();
        }
        let Some(slice) =
            self.pending.slice.clone().filter(|_| self.alignment == Alignment::Aligned)
        else {
            return;
        };
        let slice = self.pending.data.get(slice).unwrap_or_default();
        if self.pending.paired || !self.sets.is_field(slice) {
            self.finish_pending();
        }
    }

    fn end_tail(&mut self) {
        let tail = std::mem::take(&mut self.tail);
        self.searched = 0;
        if std::mem::take(&mut self.in_unit) {
            self.unit(trim_zeros(&tail), self.tail_chunk);
        }
    }

    /// Fast path without buffering: emits a chunk that is exactly one access unit and returns true.
    fn try_fast_path(&mut self, source: Source<'_>) -> bool {
        if self.alignment != Alignment::Aligned || !self.pending.data.is_empty() {
            return false;
        }
        let Ok(Some(first)) = self.units.single_frame(source) else { return false };
        let Some(slice) = source.data().get(first) else { return false };
        let sets = self.units.units_of(source).filter(|unit| S::kind(unit) == UnitKind::Set);
        // A malformed set is reported with its access unit.
        sets.for_each(|set| {
            self.sets.observe(set).ok();
        });
        if self.sets.is_field(slice) {
            return false;
        }
        let order = self.sets.display_order(slice);
        let unit = self.units.finish(source);
        (self.stamped, self.checked, self.is_lost) = (self.chunk.number, self.chunk.number, false);
        self.emit(unit, self.chunk.stamp, order);
        true
    }

    /// Returns the chunk's timestamp, at most once.
    fn claim(&mut self, chunk: Chunk) -> Option<FrameStamp> {
        if chunk.number <= self.stamped {
            return None;
        }
        self.stamped = chunk.number;
        chunk.stamp
    }

    /// Checks whether a chunk starts inside a NAL unit, by its bytes before the first start code,
    /// `tail[begin..at]`.
    fn check_chunk_start(&mut self, begin: usize, at: usize) {
        let continues = at < begin
            || self.tail.get(begin..at).is_some_and(|bytes| bytes.iter().any(|byte| *byte != 0));
        if continues && (self.in_unit || !self.is_lost) {
            (self.alignment, self.checked) = (Alignment::Unaligned, self.chunk.number);
        }
    }

    /// Checks whether a chunk starts with an access unit, by its first NAL unit.
    fn check_first_unit(&mut self, position: UnitPosition, chunk: Chunk) {
        if chunk.number <= self.checked || position == UnitPosition::Anywhere {
            return;
        }
        self.checked = chunk.number;
        match (position, self.alignment) {
            (UnitPosition::Continuation, _) if !self.is_lost => {
                self.alignment = Alignment::Unaligned
            }
            (UnitPosition::Prefix | UnitPosition::First, Alignment::Unproven(count)) => {
                self.alignment = Alignment::Unproven(count.saturating_add(1));
            }
            _ => {}
        }
    }

    /// Adds a complete NAL unit that started in `chunk`.
    fn unit(&mut self, unit: &[u8], chunk: Chunk) {
        let position = S::position(unit);
        if unit.is_empty() || (position == UnitPosition::Anywhere && self.pending.data.is_empty()) {
            return;
        }
        self.check_first_unit(position, chunk);
        if self.pending.slice.is_none() && self.pending.data.len() > HEADERS_BYTES_MAX {
            return self.too_large();
        }
        if self.pending.data.is_empty() {
            (self.pending.stamp, self.pending.first_chunk) = (self.claim(chunk), chunk.number);
        }
        match (position, &self.pending.slice) {
            (UnitPosition::Prefix, Some(_)) => {
                self.pending.next.get_or_insert((self.pending.data.len(), chunk));
            }
            (UnitPosition::First, Some(slice)) => {
                let first = self.pending.data.get(slice.clone()).unwrap_or_default();
                if !self.pending.paired && self.sets.is_second_field(first, unit) {
                    (self.pending.next, self.pending.paired) = (None, true);
                } else {
                    self.pending.next.get_or_insert((self.pending.data.len(), chunk));
                    self.finish_pending();
                }
            }
            (UnitPosition::Continuation, Some(_)) => self.pending.next = None,
            (UnitPosition::Continuation, None) => self.pending.headless = true,
            _ => {}
        }
        if S::kind(unit) == UnitKind::Set {
            // A malformed set is reported with its access unit.
            self.sets.observe(unit).ok();
        }
        let at = self.pending.data.len() + LENGTH_SIZE;
        self.pending.data.put_u32(u32::try_from(unit.len()).unwrap_or(u32::MAX));
        self.pending.data.put_slice(unit);
        if matches!(position, UnitPosition::First | UnitPosition::Continuation)
            && self.pending.slice.is_none()
        {
            self.pending.slice = Some(at..at + unit.len());
            self.pending.slice_chunk =
                Some(chunk).filter(|chunk| chunk.number > self.pending.first_chunk);
            self.is_lost &= position == UnitPosition::Continuation;
        }
    }

    /// Emits the pending access unit; NAL units that belong to the next one stay pending.
    fn finish_pending(&mut self) {
        let mut next = PendingUnit::default();
        if let Some((at, chunk)) = self.pending.next.take() {
            next.data = self.pending.data.split_off(at);
            (next.stamp, next.first_chunk) = (self.claim(chunk), chunk.number);
        }
        let PendingUnit { data, stamp, slice, slice_chunk, headless, .. } =
            std::mem::replace(&mut self.pending, next);
        let data = data.freeze();
        let Some(slice) = slice.and_then(|slice| data.get(slice)) else { return };
        if headless {
            return self.out.push_back(Err(CodecError::Headless));
        }
        // If the headers arrived in an earlier chunk, prefer the timestamp of the slice's chunk,
        // unless another access unit has claimed it.
        let slice_chunk = slice_chunk.filter(|chunk| chunk.number != self.stamped);
        let stamp = slice_chunk.and_then(|chunk| chunk.stamp).or(stamp);
        let order = self.sets.display_order(slice);
        let unit = self.units.length_prefixed(&data, 4);
        self.emit(unit, stamp, order);
    }

    fn emit(
        &mut self,
        unit: Result<AccessUnit<S::Config>, CodecError>,
        stamp: Option<FrameStamp>,
        order: DisplayOrder,
    ) {
        if let Some(stamp) = stamp.filter(|_| !self.waiting.is_empty()) {
            let waiting = std::mem::take(&mut self.waiting);
            self.times.learn(stamp.dts, i64::try_from(waiting.len()).unwrap_or(0));
            for (unit, order) in waiting {
                let stamp = self.times.next(None, order);
                self.out.push_back(Ok(TimedUnit { unit, stamp }));
            }
        }
        let waits = stamp.is_none() && self.times.has_begun() && !self.times.knows_interval();
        match unit {
            Ok(unit) => {
                self.has_keyframe |= unit.keyframe;
                if waits && self.waiting.len() < WAITING_MAX {
                    return self.waiting.push((unit, order));
                }
                let stamp = self.times.next(stamp, order);
                self.out.push_back(Ok(TimedUnit { unit, stamp }));
            }
            Err(error) => {
                self.times.next(stamp, order);
                self.out.push_back(Err(error));
            }
        }
    }
}

fn begins_with_start_code(data: &[u8]) -> bool {
    let code = data.iter().take_while(|byte| **byte == 0).count();
    code >= START_CODE_BYTES - 1 && data.get(code) == Some(&1)
}

/// Strips a NAL unit's trailing zeros (ITU-T H.264 Annex B).
fn trim_zeros(unit: &[u8]) -> &[u8] {
    let zeros = unit.iter().rev().take_while(|byte| **byte == 0).count();
    unit.get(..unit.len() - zeros).unwrap_or_default()
}

#[cfg(test)]
mod tests;
