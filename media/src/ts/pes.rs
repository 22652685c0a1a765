//! Reassembles the PES packets of one PID and parses their headers (ISO/IEC 13818-1 §2.4.3.6).
//!
//! A PES with a length is complete at its last byte. One without (usually video) ends where the
//! next begins, but waiting for that costs a frame of latency. Multiplexers stuff only the last
//! packet of a PES, so stuffing is taken as its end once [`EARLY_END_PROOFS`] PES have confirmed
//! this. Stuffing in the middle of a PES disables the shortcut permanently. A PES that fills its
//! last packet exactly waits for the next one.
//!
//! The length has 16 bits, so a multiplexer that sets it for video (VLC) splits a large frame over
//! several PES, of which only the first has a timestamp. These are joined here.

use bytes::{Buf, Bytes, BytesMut};

use super::PACKET_BYTES;
use super::event::LostReason;

/// Number of PES that must end with stuffing before stuffing is taken as the end.
const EARLY_END_PROOFS: u8 = 16;
/// A video PES of at least this length may continue in the next: VLC splits at 65,500 bytes of
/// payload. A frame that happens to have this size waits for the next one.
const FULL_BYTES: usize = 65_000;
/// Maximum size of an audio PES, which must declare a 16-bit length (ISO/IEC 13818-1 §2.4.3.7),
/// plus the surplus of its last packet.
const AUDIO_BYTES_MAX: usize = 6 + 0xffff + PACKET_BYTES;
/// A buffer that has grown beyond this is not reused for the next PES.
const REUSE_BYTES_MAX: usize = 64 << 10;

/// A PES with 33-bit timestamps.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct RawPes {
    pub(super) pts: Option<u64>,
    pub(super) dts: Option<u64>,
    pub(super) data: Bytes,
    pub(super) random_access: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Header {
    pts: Option<u64>,
    dts: Option<u64>,
    /// Bytes before the payload.
    length: usize,
    /// Size of the whole PES, if declared.
    total: Option<usize>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    /// Before the first PES or after a complete one; further payload is ignored as stuffing.
    Idle,
    /// Discarding payload until the next PES starts.
    Skipping,
    /// Receiving the header.
    Header,
    /// Receiving the payload.
    Payload(Header),
    /// Ended early, at a packet with stuffing.
    EarlyEnded,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum EarlyEnd {
    Proving(u8),
    On,
    Off,
}

/// Reassembles the PES of one PID.
#[derive(Debug)]
pub(super) struct Assembler {
    buffer: BytesMut,
    state: State,
    random_access: bool,
    early_end: EarlyEnd,
    /// The last packet had stuffing.
    stuffed: bool,
    /// Whether a frame may span several PES.
    is_video: bool,
    /// A frame that may continue in the next PES.
    pending: Option<Unit>,
}

/// The data of a frame so far.
#[derive(Debug)]
struct Unit {
    header: Header,
    random_access: bool,
    data: BytesMut,
}

/// A packet's payload and flags.
#[derive(Debug, Clone, Copy)]
pub(super) struct Chunk<'a> {
    pub(super) starts: bool,
    pub(super) random_access: bool,
    pub(super) stuffed: bool,
    pub(super) payload: &'a [u8],
}

impl Assembler {
    /// Creates an assembler for a video or audio PID.
    pub(super) fn new(video: bool) -> Self {
        Self {
            buffer: BytesMut::new(),
            state: State::Idle,
            random_access: false,
            early_end: EarlyEnd::Proving(0),
            stuffed: false,
            is_video: video,
            pending: None,
        }
    }

    /// Bytes buffered for the current frame.
    pub(super) fn len(&self) -> usize {
        self.buffer.len() + self.pending.as_ref().map_or(0, |unit| unit.data.len())
    }

    /// Drops the current frame.
    pub(super) fn skip_frame(&mut self) {
        self.pending = None;
        self.skip_pes();
    }

    /// Drops the current PES.
    fn skip_pes(&mut self) {
        self.clear_buffer();
        self.state = State::Skipping;
        self.stuffed = false;
    }

    fn clear_buffer(&mut self) {
        if self.buffer.capacity() > REUSE_BYTES_MAX {
            self.buffer = BytesMut::new();
        }
        self.buffer.clear();
    }

    /// Adds a packet's payload and emits completed or lost frames. A frame may have at most `limit`
    /// bytes.
    pub(super) fn push(
        &mut self,
        chunk: Chunk<'_>,
        limit: usize,
        out: &mut dyn FnMut(Result<RawPes, LostReason>),
    ) {
        if chunk.starts {
            self.end(out);
            self.state = State::Header;
            self.random_access = chunk.random_access;
        } else {
            match self.state {
                State::Idle | State::Skipping => return,
                State::EarlyEnded => {
                    self.early_end = EarlyEnd::Off;
                    self.skip_frame();
                    return out(Err(LostReason::EarlyEnd));
                }
                State::Header | State::Payload(_) if self.stuffed => {
                    self.early_end = EarlyEnd::Off;
                }
                State::Header | State::Payload(_) => {}
            }
        }
        let limit = if self.is_video { limit } else { limit.min(AUDIO_BYTES_MAX) };
        if self.len() + chunk.payload.len() > limit {
            self.skip_frame();
            return out(Err(LostReason::TooLarge));
        }
        self.buffer.extend_from_slice(chunk.payload);
        self.stuffed = chunk.stuffed;
        if self.state == State::Header {
            match Header::parse(&self.buffer) {
                Ok(None) => return,
                Ok(Some(header)) => {
                    if header.pts.is_some() {
                        self.release(out);
                    }
                    self.state = State::Payload(header);
                    let total = header.total.unwrap_or(0).min(limit);
                    self.buffer.reserve(total.saturating_sub(self.buffer.len()));
                }
                Err(None) => return self.skip_pes(),
                Err(Some(reason)) => {
                    self.skip_frame();
                    return out(Err(reason));
                }
            }
        }
        if let State::Payload(header) = self.state {
            match header.total {
                Some(total) if self.buffer.len() >= total => {
                    self.buffer.truncate(total);
                    self.complete(header, out);
                    self.state = State::Idle;
                }
                None if self.stuffed && self.early_end == EarlyEnd::On => {
                    self.complete(header, out);
                    self.state = State::EarlyEnded;
                }
                _ => {}
            }
        }
    }

    /// Flushes the current frame at the end of the stream.
    pub(super) fn finish(&mut self, out: &mut dyn FnMut(Result<RawPes, LostReason>)) {
        let is_open = matches!(self.state, State::Payload(header) if header.total.is_none());
        if is_open && self.early_end == EarlyEnd::On {
            // A complete PES would have ended with stuffing: the encoder stopped mid-frame.
            self.state = State::Idle;
            self.clear_buffer();
            out(Err(LostReason::Truncated));
        }
        self.end(out);
        self.release(out);
    }

    /// Ends the current PES at the start of the next one or the end of the stream.
    fn end(&mut self, out: &mut dyn FnMut(Result<RawPes, LostReason>)) {
        match std::mem::replace(&mut self.state, State::Idle) {
            State::Payload(header) if header.total.is_none() => {
                if let (true, EarlyEnd::Proving(proofs)) = (self.stuffed, self.early_end) {
                    self.early_end = match proofs + 1 {
                        EARLY_END_PROOFS => EarlyEnd::On,
                        proofs => EarlyEnd::Proving(proofs),
                    };
                }
                self.complete(header, out);
            }
            State::Header | State::Payload(_) => {
                self.pending = None;
                out(Err(LostReason::Truncated));
            }
            State::Idle | State::Skipping | State::EarlyEnded => {}
        }
        self.clear_buffer();
        self.stuffed = false;
    }

    /// Emits the frame of a completed PES, unless it may continue in the next one.
    fn complete(&mut self, header: Header, out: &mut dyn FnMut(Result<RawPes, LostReason>)) {
        // The remainder of a large buffer would keep the whole allocation alive.
        let is_large = self.buffer.capacity() > REUSE_BYTES_MAX;
        let mut data = self.buffer.split();
        if is_large {
            self.buffer = BytesMut::new();
        }
        data.advance(header.length.min(data.len()));
        // A PES with a timestamp has already released any pending frame.
        let unit = match self.pending.take() {
            Some(mut unit) => {
                unit.data.extend_from_slice(&data);
                unit
            }
            None => Unit { header, random_access: self.random_access, data },
        };
        let full = header.total.is_some_and(|total| total >= FULL_BYTES);
        self.pending = Some(unit);
        if !(full && self.is_video) {
            self.release(out);
        }
    }

    /// Emits the pending frame.
    fn release(&mut self, out: &mut dyn FnMut(Result<RawPes, LostReason>)) {
        if let Some(Unit { header, random_access, data }) = self.pending.take() {
            let Header { pts, dts, .. } = header;
            out(Ok(RawPes { pts, dts, data: data.freeze(), random_access }));
        }
    }
}

impl Header {
    /// Parses a header; `Ok(None)` if more bytes are needed, `Err(None)` for a stream without
    /// media.
    fn parse(bytes: &[u8]) -> Result<Option<Self>, Option<LostReason>> {
        let [a, b, c, id, high, low, rest @ ..] = bytes else { return Ok(None) };
        if (*a, *b, *c) != (0, 0, 1) {
            return Err(Some(LostReason::Malformed));
        }
        // Maps, padding, private 2, ECM, EMM, DSM-CC, H.222.1 type E and directories have no
        // header of this kind, and no media.
        if matches!(id, 0xbc | 0xbe | 0xbf | 0xf0 | 0xf1 | 0xf2 | 0xf8 | 0xff) {
            return Err(None);
        }
        let [marks, flags, length, fields @ ..] = rest else { return Ok(None) };
        if marks & 0xc0 != 0x80 {
            return Err(Some(LostReason::Malformed));
        }
        let Some(fields) = fields.get(..usize::from(*length)) else { return Ok(None) };
        let malformed = Some(LostReason::Malformed);
        let (pts, dts) = match flags >> 6 {
            0 => (None, None),
            2 => (Some(time(fields, 0).ok_or(malformed)?), None),
            3 => {
                let pts = time(fields, 0).ok_or(malformed)?;
                (Some(pts), Some(time(fields, 5).ok_or(malformed)?))
            }
            _ => return Err(malformed),
        };
        let length = 9 + usize::from(*length);
        let total = match u16::from_be_bytes([*high, *low]) {
            0 => None,
            declared => Some(6 + usize::from(declared)),
        };
        if total.is_some_and(|total| total < length) {
            return Err(malformed);
        }
        Ok(Some(Self { pts, dts: dts.or(pts), length, total }))
    }
}

/// Reads a 33-bit timestamp from five bytes, checking its three marker bits.
fn time(fields: &[u8], at: usize) -> Option<u64> {
    let &[a, b, c, d, e] = fields.get(at..)?.first_chunk::<5>()?;
    if a & c & e & 1 == 0 {
        return None;
    }
    let (a, b, c, d, e) = (u64::from(a), u64::from(b), u64::from(c), u64::from(d), u64::from(e));
    Some((a >> 1 & 7) << 30 | b << 22 | (c >> 1) << 15 | d << 7 | e >> 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn start(length: u16, data: &[u8]) -> Vec<u8> {
        let mut bytes = vec![0, 0, 1, 0xe0];
        bytes.extend(length.to_be_bytes());
        bytes.extend([0x80, 0x80, 5, 0x21, 0, 1, 0, 1]);
        bytes.extend(data);
        bytes
    }

    fn push(
        assembler: &mut Assembler,
        starts: bool,
        stuffed: bool,
        payload: &[u8],
    ) -> Vec<Result<Bytes, LostReason>> {
        let mut out = Vec::new();
        let chunk = Chunk { starts, random_access: false, stuffed, payload };
        assembler.push(chunk, 1_000, &mut |pes| out.push(pes.map(|pes| pes.data)));
        out
    }

    fn proven() -> Assembler {
        let mut assembler = Assembler::new(true);
        for _ in 0..EARLY_END_PROOFS + 1 {
            push(&mut assembler, true, true, &start(0, b"x"));
        }
        assembler
    }

    #[test]
    fn a_pes_with_a_length_is_complete_at_its_last_byte() {
        let mut assembler = Assembler::new(true);
        assert_eq!(push(&mut assembler, true, false, &start(12, b"ab")), []);
        let out = push(&mut assembler, false, false, b"cd surplus");
        assert_eq!(out, [Ok(Bytes::from_static(b"abcd"))]);
        assert_eq!(push(&mut assembler, false, false, b"more"), []);
    }

    #[test]
    fn a_pes_without_a_length_ends_where_the_next_begins() {
        let mut assembler = Assembler::new(true);
        assert_eq!(push(&mut assembler, true, false, &start(0, b"ab")), []);
        assert_eq!(push(&mut assembler, false, true, b"cd"), []);
        let out = push(&mut assembler, true, false, &start(0, b"ef"));
        assert_eq!(out, [Ok(Bytes::from_static(b"abcd"))]);
    }

    #[test]
    fn proven_stuffing_ends_a_pes_at_once() {
        let mut assembler = proven();
        assert_eq!(push(&mut assembler, true, false, &start(0, b"ab")).len(), 0);
        assert_eq!(push(&mut assembler, false, true, b"cd"), [Ok(Bytes::from_static(b"abcd"))]);
        assert_eq!(push(&mut assembler, true, false, &start(0, b"ef")), []);
        assert_eq!(push(&mut assembler, true, true, &start(0, b"")).len(), 2);
    }

    #[test]
    fn a_pes_truncated_by_the_end_of_the_stream_is_dropped() {
        let ended = |assembler: &mut Assembler| {
            let mut out = Vec::new();
            assembler.finish(&mut |pes| out.push(pes.map(|pes| pes.data)));
            out
        };
        let mut assembler = proven();
        push(&mut assembler, true, false, &start(0, b"ab"));
        assert_eq!(ended(&mut assembler), [Err(LostReason::Truncated)]);
        // Without evidence from stuffing, the PES may be complete.
        let mut assembler = Assembler::new(true);
        push(&mut assembler, true, false, &start(0, b"ab"));
        assert_eq!(ended(&mut assembler), [Ok(Bytes::from_static(b"ab"))]);
    }

    #[test]
    fn stuffing_within_a_pes_disables_the_early_end_permanently() {
        let mut assembler = proven();
        assert_eq!(push(&mut assembler, true, true, &start(0, b"ab")).len(), 1);
        assert_eq!(push(&mut assembler, false, false, b"cd"), [Err(LostReason::EarlyEnd)]);
        for _ in 0..3 * EARLY_END_PROOFS {
            push(&mut assembler, true, true, &start(0, b"x"));
        }
        push(&mut assembler, true, true, &start(0, b"ab"));
        assert_eq!(push(&mut assembler, false, true, b"cd"), []);
        let out = push(&mut assembler, true, false, &start(0, b""));
        assert_eq!(out, [Ok(Bytes::from_static(b"abcd"))]);
    }

    #[test]
    fn stuffing_within_a_pes_is_no_proof() {
        let mut assembler = Assembler::new(true);
        push(&mut assembler, true, true, &start(0, b"ab"));
        push(&mut assembler, false, true, b"cd");
        for _ in 0..3 * EARLY_END_PROOFS {
            push(&mut assembler, true, true, &start(0, b"x"));
        }
        let out = push(&mut assembler, true, true, &start(0, b"y"));
        assert_eq!(out, [Ok(Bytes::from_static(b"x"))]);
    }

    /// A PES of `length` payload bytes, with or without a timestamp.
    fn timed(time: bool, length: u16, fill: u8) -> Vec<u8> {
        let mut bytes = vec![0, 0, 1, 0xe0];
        bytes.extend((length + if time { 8 } else { 3 }).to_be_bytes());
        bytes.extend(if time { &[0x80, 0x80, 5, 0x21, 0, 1, 0, 1][..] } else { &[0x80, 0, 0] });
        bytes.resize(bytes.len() + usize::from(length), fill);
        bytes
    }

    fn push_pes(assembler: &mut Assembler, bytes: &[u8], limit: usize) -> Vec<(bool, usize)> {
        let mut out = Vec::new();
        for (index, payload) in bytes.chunks(184).enumerate() {
            let chunk = Chunk { starts: index == 0, random_access: false, stuffed: false, payload };
            assembler.push(chunk, limit, &mut |pes| {
                out.push(pes.map_or((false, 0), |pes| (pes.pts.is_some(), pes.data.len())));
            });
        }
        out
    }

    #[test]
    fn a_frame_split_over_several_pes_is_joined() {
        const LIMIT: usize = 1 << 20;
        let mut assembler = Assembler::new(true);
        assert_eq!(push_pes(&mut assembler, &timed(true, 65_500, 1), LIMIT), []);
        assert_eq!(push_pes(&mut assembler, &timed(false, 65_500, 2), LIMIT), []);
        // A shorter PES ends the frame.
        let last = push_pes(&mut assembler, &timed(false, 9_000, 3), LIMIT);
        assert_eq!((last, assembler.len()), (vec![(true, 140_000)], 0));
        // So does a PES with its own timestamp, which is emitted at once.
        assert_eq!(push_pes(&mut assembler, &timed(true, 65_500, 4), LIMIT), []);
        let next = push_pes(&mut assembler, &timed(true, 9_000, 5), LIMIT);
        assert_eq!(next, [(true, 65_500), (true, 9_000)]);
        // So does the end of the stream.
        assert_eq!(push_pes(&mut assembler, &timed(true, 65_500, 6), LIMIT), []);
        let mut ended = 0;
        assembler.finish(&mut |pes| ended += pes.unwrap().data.len());
        assert_eq!(ended, 65_500);
        // Audio never waits.
        let audio = push_pes(&mut Assembler::new(false), &timed(true, 65_500, 7), LIMIT);
        assert_eq!(audio, [(true, 65_500)]);
    }

    #[test]
    fn a_split_frame_is_bounded_and_dropped_as_a_whole() {
        let mut assembler = Assembler::new(true);
        assert_eq!(push_pes(&mut assembler, &timed(true, 65_500, 1), 100_000), []);
        assert_eq!(push_pes(&mut assembler, &timed(false, 65_500, 2), 100_000), [(false, 0)]);
        assert_eq!(assembler.len(), 0);
        assert_eq!(push_pes(&mut assembler, &timed(true, 65_500, 3), 100_000), []);
        assembler.skip_frame();
        assert_eq!(assembler.len(), 0);
        assert_eq!(push_pes(&mut assembler, &timed(true, 100, 4), 100_000), [(true, 100)]);
    }

    #[test]
    fn large_buffers_are_freed_after_emitted_and_dropped_frames() {
        const LIMIT: usize = 1 << 20;
        let endless = start(0, &vec![0; 2 << 20]);
        let mut video = Assembler::new(true);
        assert_eq!(push_pes(&mut video, &endless, LIMIT), [(false, 0)]);
        assert_eq!(video.buffer.capacity(), 0);
        push_pes(&mut video, &start(0, &vec![0; 500_000]), LIMIT);
        assert_eq!(push_pes(&mut video, &start(0, &[0]), LIMIT), [(true, 500_000)]);
        assert!(video.buffer.capacity() < 1_000);
        // Audio has a lower limit.
        let mut audio = Assembler::new(false);
        assert_eq!(push_pes(&mut audio, &endless[..66_000], LIMIT), [(false, 0)]);
    }

    #[test]
    fn a_header_may_span_packets() {
        let mut assembler = Assembler::new(true);
        let bytes = start(9, b"z");
        for (index, byte) in bytes.iter().enumerate() {
            let out = push(&mut assembler, index == 0, false, &[*byte]);
            let want = if index + 1 == bytes.len() { 1 } else { 0 };
            assert_eq!(out.len(), want, "byte {index}");
        }
    }

    #[test]
    fn times_of_33_bits_are_read() {
        let field = [0x3f, 0xff, 0xff, 0xff, 0xff, 0x11, 0, 1, 0, 3];
        assert_eq!(time(&field, 0), Some((1 << 33) - 1));
        assert_eq!(time(&field, 5), Some(1));
        assert_eq!(time(&field, 6), None);
        assert_eq!(time(&[0x20, 0, 1, 0, 1], 0), None);
    }

    #[test]
    fn bad_headers_are_rejected_and_padding_is_skipped() {
        type Given = &'static [Result<Bytes, LostReason>];
        let cases: [(&[u8], Given); 6] = [
            (&[0, 0, 2, 0xe0, 0, 0, 0x80, 0, 0], &[Err(LostReason::Malformed)]),
            (&[0, 0, 1, 0xe0, 0, 0, 0x00, 0, 0], &[Err(LostReason::Malformed)]),
            (&[0, 0, 1, 0xe0, 0, 0, 0x80, 0x40, 0], &[Err(LostReason::Malformed)]),
            (&[0, 0, 1, 0xe0, 0, 0, 0x80, 0x80, 1, 0], &[Err(LostReason::Malformed)]),
            (
                &[0, 0, 1, 0xe0, 0, 4, 0x80, 0, 9, 0, 0, 0, 0, 0, 0, 0, 0, 0],
                &[Err(LostReason::Malformed)],
            ),
            (&[0, 0, 1, 0xbe, 0, 9, 0xff, 0xff, 0xff], &[]),
        ];
        for (bytes, want) in cases {
            assert_eq!(push(&mut Assembler::new(true), true, false, bytes), want, "{bytes:x?}");
        }
    }

    #[test]
    fn a_pes_over_the_limit_is_dropped_once() {
        let mut assembler = Assembler::new(true);
        push(&mut assembler, true, false, &start(0, &[0; 500]));
        assert_eq!(push(&mut assembler, false, false, &[0; 500]), [Err(LostReason::TooLarge)]);
        assert_eq!(push(&mut assembler, false, false, &[0; 500]), []);
        assert_eq!(assembler.len(), 0);
        assert_eq!(push(&mut assembler, true, false, &start(9, b"k")).len(), 1);
    }
}
