//! Reassembles H.264 and H.265 access units from chunks (packets, FLV tags, PES) cut anywhere.
//!
//! An access unit ends where the next one begins (ITU-T H.264 §7.4.1.2.3, H.265 §7.4.2.4.4), but
//! waiting for that costs a frame of latency. So once chunks have proved to be aligned with access
//! units, each is emitted at the end of its chunk. A chunk that continues an already emitted frame
//! disables this permanently.

use std::collections::VecDeque;
use std::ops::Range;

use bytes::{BufMut, Bytes, BytesMut};

use super::access_unit::{AccessUnit, AccessUnits, InBandSets, UnitKind, UnitPlace};
use super::frame_times::{DisplayOrder, FrameTimes};
use super::nal::{LENGTH_SIZE, Source, start_code};
use super::{CodecError, FrameStamp};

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

/// Whether chunks end on access unit boundaries.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Pieces {
    /// The number of chunks that have started with an access unit.
    Unproven(u32),
    Whole,
    Cut,
}

/// A chunk's number, counted from 1, and its timestamps.
#[derive(Clone, Copy, Default, Debug)]
struct Piece {
    number: u64,
    stamp: Option<FrameStamp>,
}

/// The access unit being assembled.
#[derive(Debug, Default)]
struct Open {
    /// Its length-prefixed NAL units.
    data: BytesMut,
    begun_in: u64,
    stamp: Option<FrameStamp>,
    /// Its first slice.
    slice: Option<Range<usize>>,
    /// The chunk of the first slice, if earlier chunks had only headers.
    slice_piece: Option<Piece>,
    /// Offset and chunk of the first NAL unit after the slices that belongs to the next frame.
    next: Option<(usize, Piece)>,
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
    tail_piece: Piece,
    /// `tail` contains the start of a NAL unit, not the remainder of a lost one.
    in_unit: bool,
    /// `tail` has no start code before this offset.
    searched: usize,
    open: Open,
    piece: Piece,
    /// The last chunk whose timestamp was used, and the last one checked for alignment.
    stamped: u64,
    judged: u64,
    pieces: Pieces,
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
            tail_piece: Piece::default(),
            in_unit: false,
            searched: 0,
            open: Open::default(),
            piece: Piece::default(),
            stamped: 0,
            judged: 0,
            pieces: Pieces::Unproven(0),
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

    /// Bytes buffered.
    #[must_use]
    pub fn buffered(&self) -> usize {
        self.tail.len() + self.open.data.len()
    }

    /// The next access unit, or why one was dropped.
    pub fn poll(&mut self) -> Option<Result<TimedUnit<S::Config>, CodecError>> {
        self.out.pop_front()
    }

    /// Adds a chunk of an Annex B byte stream, cut anywhere.
    pub fn push_bytes(&mut self, data: &[u8], stamp: Option<FrameStamp>) {
        let before = self.begin_piece(stamp);
        if self.tail.is_empty()
            && begins_with_start_code(data)
            && self.is_whole(Source::AnnexB(data))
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
                self.judge_beginning(begin, at);
            }
            let long = at > 0 && self.tail.get(at - 1) == Some(&0);
            let piece = if at - usize::from(long) < begin { before } else { self.piece };
            let ended = self.tail.split_to(at + START_CODE_BYTES);
            let ended_piece = std::mem::replace(&mut self.tail_piece, piece);
            if std::mem::replace(&mut self.in_unit, true) {
                self.unit(without_zeros(ended.get(..at).unwrap_or_default()), ended_piece);
            }
            (begin, self.searched) = (begin.saturating_sub(at + START_CODE_BYTES), 0);
        }
        if is_first {
            self.judge_beginning(begin, self.tail.len());
        }
        self.searched = self.tail.len().saturating_sub(START_CODE_BYTES - 1);
        if !self.in_unit {
            drop(self.tail.split_to(std::mem::take(&mut self.searched)));
        }
        if self.pieces == Pieces::Whole {
            self.end_tail();
        }
        self.end_piece();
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
        match self.units.divided(data, length_size) {
            Ok(None) => self.push_units(Source::LengthPrefixed(data, length_size), stamp),
            Ok(Some(divided)) => self.push_units(Source::AnnexB(&divided), stamp),
            Err(error) => self.out.push_back(Err(error)),
        }
    }

    fn push_units(&mut self, source: Source<'_>, stamp: Option<FrameStamp>) {
        self.begin_piece(stamp);
        if self.is_whole(source) {
            return;
        }
        let (piece, mut ranges) = (self.piece, Vec::new());
        if let Err(error) = source.split(&mut ranges) {
            return self.out.push_back(Err(error));
        }
        let data = source.data();
        if self.buffered() + data.len() > BYTES_MAX {
            return self.too_large();
        }
        for unit in ranges.into_iter().filter_map(|range| data.get(range)) {
            self.unit(unit, piece);
        }
        self.end_piece();
    }

    /// Drops the pending access unit after a loss.
    pub fn reset(&mut self) {
        (self.tail, self.searched, self.in_unit) = (BytesMut::new(), 0, false);
        self.open = Open::default();
        self.is_lost = true;
    }

    /// Flushes the pending access unit at the end of the stream.
    pub fn finish(&mut self) {
        self.end_tail();
        self.cut();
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
    fn begin_piece(&mut self, stamp: Option<FrameStamp>) -> Piece {
        let number = self.piece.number + 1;
        std::mem::replace(&mut self.piece, Piece { number, stamp })
    }

    fn end_piece(&mut self) {
        if self.has_keyframe && matches!(self.pieces, Pieces::Unproven(2..)) {
            self.pieces = Pieces::Whole;
            self.end_tail();
        }
        let Some(slice) = self.open.slice.clone().filter(|_| self.pieces == Pieces::Whole) else {
            return;
        };
        let slice = self.open.data.get(slice).unwrap_or_default();
        if self.open.paired || !self.sets.is_field(slice) {
            self.cut();
        }
    }

    fn end_tail(&mut self) {
        let tail = std::mem::take(&mut self.tail);
        self.searched = 0;
        if std::mem::take(&mut self.in_unit) {
            self.unit(without_zeros(&tail), self.tail_piece);
        }
    }

    /// Fast path without buffering: emits a chunk that is exactly one access unit and returns true.
    fn is_whole(&mut self, source: Source<'_>) -> bool {
        if self.pieces != Pieces::Whole || !self.open.data.is_empty() {
            return false;
        }
        let Ok(Some(first)) = self.units.sole_picture(source) else { return false };
        let Some(slice) = source.data().get(first) else { return false };
        let sets = self.units.of(source).filter(|unit| S::kind(unit) == UnitKind::Set);
        // A malformed set is reported with its access unit.
        sets.for_each(|set| {
            self.sets.observe(set).ok();
        });
        if self.sets.is_field(slice) {
            return false;
        }
        let order = self.sets.display_order(slice);
        let unit = self.units.finish(source);
        (self.stamped, self.judged, self.is_lost) = (self.piece.number, self.piece.number, false);
        self.give(unit, self.piece.stamp, order);
        true
    }

    /// Returns the chunk's timestamp, at most once.
    fn claim(&mut self, piece: Piece) -> Option<FrameStamp> {
        if piece.number <= self.stamped {
            return None;
        }
        self.stamped = piece.number;
        piece.stamp
    }

    /// Checks whether a chunk starts inside a NAL unit, by its bytes before the first start code,
    /// `tail[begin..at]`.
    fn judge_beginning(&mut self, begin: usize, at: usize) {
        let goes_on = at < begin
            || self.tail.get(begin..at).is_some_and(|bytes| bytes.iter().any(|byte| *byte != 0));
        if goes_on && (self.in_unit || !self.is_lost) {
            (self.pieces, self.judged) = (Pieces::Cut, self.piece.number);
        }
    }

    /// Checks whether a chunk starts with an access unit, by its first NAL unit.
    fn judge(&mut self, place: UnitPlace, piece: Piece) {
        if piece.number <= self.judged || place == UnitPlace::Anywhere {
            return;
        }
        self.judged = piece.number;
        match (place, self.pieces) {
            (UnitPlace::Further, _) if !self.is_lost => self.pieces = Pieces::Cut,
            (UnitPlace::Before | UnitPlace::First, Pieces::Unproven(count)) => {
                self.pieces = Pieces::Unproven(count.saturating_add(1));
            }
            _ => {}
        }
    }

    /// Adds a complete NAL unit that started in `piece`.
    fn unit(&mut self, unit: &[u8], piece: Piece) {
        let place = S::place(unit);
        if unit.is_empty() || (place == UnitPlace::Anywhere && self.open.data.is_empty()) {
            return;
        }
        self.judge(place, piece);
        if self.open.slice.is_none() && self.open.data.len() > HEADERS_BYTES_MAX {
            return self.too_large();
        }
        if self.open.data.is_empty() {
            (self.open.stamp, self.open.begun_in) = (self.claim(piece), piece.number);
        }
        match (place, &self.open.slice) {
            (UnitPlace::Before, Some(_)) => {
                self.open.next.get_or_insert((self.open.data.len(), piece));
            }
            (UnitPlace::First, Some(slice)) => {
                let first = self.open.data.get(slice.clone()).unwrap_or_default();
                if !self.open.paired && self.sets.is_second_field(first, unit) {
                    (self.open.next, self.open.paired) = (None, true);
                } else {
                    self.open.next.get_or_insert((self.open.data.len(), piece));
                    self.cut();
                }
            }
            (UnitPlace::Further, Some(_)) => self.open.next = None,
            (UnitPlace::Further, None) => self.open.headless = true,
            _ => {}
        }
        if S::kind(unit) == UnitKind::Set {
            // A malformed set is reported with its access unit.
            self.sets.observe(unit).ok();
        }
        let at = self.open.data.len() + LENGTH_SIZE;
        self.open.data.put_u32(u32::try_from(unit.len()).unwrap_or(u32::MAX));
        self.open.data.put_slice(unit);
        if matches!(place, UnitPlace::First | UnitPlace::Further) && self.open.slice.is_none() {
            self.open.slice = Some(at..at + unit.len());
            self.open.slice_piece = Some(piece).filter(|piece| piece.number > self.open.begun_in);
            self.is_lost &= place == UnitPlace::Further;
        }
    }

    /// Emits the pending access unit; NAL units that belong to the next one stay pending.
    fn cut(&mut self) {
        let mut next = Open::default();
        if let Some((at, piece)) = self.open.next.take() {
            next.data = self.open.data.split_off(at);
            (next.stamp, next.begun_in) = (self.claim(piece), piece.number);
        }
        let Open { data, stamp, slice, slice_piece, headless, .. } =
            std::mem::replace(&mut self.open, next);
        let data = data.freeze();
        let Some(slice) = slice.and_then(|slice| data.get(slice)) else { return };
        if headless {
            return self.out.push_back(Err(CodecError::Headless));
        }
        // If the headers arrived in an earlier chunk, prefer the timestamp of the slice's chunk,
        // unless another access unit has claimed it.
        let beside = slice_piece.filter(|piece| piece.number != self.stamped);
        let stamp = beside.and_then(|piece| piece.stamp).or(stamp);
        let order = self.sets.display_order(slice);
        let unit = self.units.length_prefixed(&data, 4);
        self.give(unit, stamp, order);
    }

    fn give(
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
        let waits = stamp.is_none() && self.times.has_begun() && !self.times.knows_step();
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
fn without_zeros(unit: &[u8]) -> &[u8] {
    let zeros = unit.iter().rev().take_while(|byte| **byte == 0).count();
    unit.get(..unit.len() - zeros).unwrap_or_default()
}

#[cfg(test)]
mod tests;
