//! The multiplexer: frames in, transport packets out, without pacing or null packets.
//!
//! One program, one PES per frame, and tables before every video keyframe and at least every 100
//! ms. Timestamps are the frames' own plus [`TIME_OFFSET_TICKS`], wrapped to 33 bits.

mod events;

use bytes::{BufMut, BytesMut};
use thiserror::Error;

use self::events::EventStreams;
use super::opus::put_control_header;
use super::psi::CRC;
use super::{PACKET_BYTES, PID_PAT, SYNC_BYTE, StreamCodec};
use crate::codec::aac::AacConfig;
use crate::codec::aac::adts::write_adts_header;
use crate::codec::{Codec, MediaKind};
use crate::frame::Frame;
use crate::time::{ClockRate, MediaDuration, MediaTime};
use crate::track::TrackConfig;

/// Offset of PTS and DTS from the PCR, in 90 kHz ticks: 100 ms, enough for a frame to arrive in
/// time and small compared with SRT's latency.
pub const TIME_OFFSET_TICKS: i64 = 9_000;
/// Maximum amount by which video DTS is moved earlier than on the bus, in 90 kHz ticks.
pub(super) const DECODING_LEAD_TICKS: i64 = 5_000;
/// Minimum time between a video frame's last byte and its DTS (10 ms).
const DECODING_MARGIN_TICKS: i64 = 900;
/// Interval between tables, in 90 kHz ticks (100 ms; ETSI TR 101 290 requires 500 ms).
const TABLE_INTERVAL_TICKS: i64 = 9_000;
/// A PCR further than this from the end of the previous frame is flagged as a discontinuity, in 90
/// kHz ticks (1 s, far above any jitter).
const CLOCK_JUMP_TICKS: i64 = 90_000;
/// Maximum tracks per program, so that the PMT fits one packet.
const TRACKS_MAX: usize = 8;

const PID_PMT: u16 = 0x1000;
const PID_FIRST_TRACK: u16 = 0x100;
const PROGRAM: u16 = 1;
const TIME_MASK: u64 = (1 << 33) - 1;
const STREAM_ID_VIDEO: u8 = 0xe0;
const STREAM_ID_AUDIO: u8 = 0xc0;
const STREAM_ID_PRIVATE_1: u8 = 0xbd;
/// Payload size of a packet without an adaptation field.
const PAYLOAD_BYTES: usize = PACKET_BYTES - 4;
/// Adaptation field with a PCR: length, flags, PCR.
const PCR_FIELD_BYTES: usize = 8;

/// Why a track or frame cannot be multiplexed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum MuxError {
    /// The codec is not supported in MPEG-TS.
    #[error("{0} is not carried in MPEG-TS: read by WHEP or HLS, or publish H.264 or H.265")]
    Codec(&'static str),
    /// No track, or too many.
    #[error("a program has 1 to {TRACKS_MAX} tracks, not {0}")]
    Tracks(usize),
    /// There is no track with that index.
    #[error("there is no track {0}")]
    NoTrack(usize),
    /// The track's codec differs from the declared one.
    #[error("the track's codec has changed to {0}")]
    CodecChanged(&'static str),
    /// The payload is not a sequence of NAL units with 4-byte lengths.
    #[error("a NAL unit's length exceeds the frame")]
    NalUnits,
    /// ADTS cannot express the AAC configuration.
    #[error("ADTS cannot carry {channels} channels at {sample_rate} Hz")]
    Adts {
        /// In Hz.
        sample_rate: u32,
        /// Channels.
        channels: u8,
    },
    /// An audio frame is too large for its header's length field.
    #[error("an audio frame of {0} bytes is too large")]
    FrameSize(usize),
}

impl StreamCodec {
    /// A track's codec as declared in the PMT.
    fn declared(codec: &Codec) -> Result<Self, MuxError> {
        Ok(match codec {
            Codec::H264(_) => Self::H264,
            Codec::H265(_) => Self::H265,
            Codec::Aac(_) => Self::AacAdts,
            Codec::Opus(config) => Self::Opus { channels: config.channels },
            Codec::Av1(_) | Codec::Vp8(_) | Codec::Vp9(_) => {
                return Err(MuxError::Codec(codec.name()));
            }
        })
    }

    fn stream_type(self) -> u8 {
        match self {
            Self::H264 => 0x1b,
            Self::H265 => 0x24,
            Self::AacAdts => 0x0f,
            Self::Opus { .. } => 0x06,
        }
    }

    fn stream_id(self) -> u8 {
        match self {
            Self::H264 | Self::H265 => STREAM_ID_VIDEO,
            Self::AacAdts => STREAM_ID_AUDIO,
            Self::Opus { .. } => STREAM_ID_PRIVATE_1,
        }
    }
}

#[derive(Debug)]
struct Track {
    kind: StreamCodec,
    pid: u16,
    continuity: u8,
    /// How much earlier than on the bus its DTS is. Never increases, so that DTS never goes back.
    lead: i64,
}

impl Track {
    /// Ticks by which to move a frame's DTS earlier. A video frame may still be arriving until the
    /// next one starts, and must be complete before it is decoded.
    fn lead(&mut self, config: &TrackConfig) -> i64 {
        if config.codec.kind() == MediaKind::Video {
            let frame = MediaDuration::new(config.parts.frame_ticks.into(), config.rate);
            let most =
                TIME_OFFSET_TICKS - DECODING_MARGIN_TICKS - frame.to_rate(ClockRate::VIDEO).ticks();
            self.lead = self.lead.min(most).max(0);
            self.lead
        } else {
            0
        }
    }
}

/// The PCR at the start of a frame.
#[derive(Debug, Clone, Copy)]
struct Clock {
    ticks: i64,
    discontinuity: bool,
}

/// A multiplexer of one program.
#[derive(Debug)]
pub struct Muxer {
    tracks: Vec<Track>,
    /// The track that carries the PCR.
    clock: usize,
    pat_continuity: u8,
    pmt_continuity: u8,
    /// The PMT's 5-bit version; receivers ignore a PMT whose version they have seen.
    version: u8,
    tables_at: Option<i64>,
    /// End of the PCR track's last frame.
    clock_end: Option<i64>,
    /// Reused buffer for the current PES.
    pes: BytesMut,
    events: EventStreams,
}

impl Muxer {
    /// Creates a multiplexer for these tracks, which [`Self::push`] identifies by index. The first
    /// video track carries the PCR, or else the first track.
    ///
    /// # Errors
    /// A codec is not supported, or there are no tracks or too many.
    pub fn new<'a>(configs: impl IntoIterator<Item = &'a TrackConfig>) -> Result<Self, MuxError> {
        let (mut tracks, mut clock) = (Vec::new(), None);
        for (index, config) in configs.into_iter().enumerate() {
            let kind = StreamCodec::declared(&config.codec)?;
            if config.codec.kind() == MediaKind::Video {
                clock = clock.or(Some(index));
            }
            if index >= TRACKS_MAX {
                return Err(MuxError::Tracks(index + 1));
            }
            tracks.push(Track {
                kind,
                pid: PID_FIRST_TRACK + index as u16,
                continuity: 0,
                lead: DECODING_LEAD_TICKS,
            });
        }
        if tracks.is_empty() {
            return Err(MuxError::Tracks(0));
        }
        Ok(Self {
            tracks,
            clock: clock.unwrap_or(0),
            pat_continuity: 0,
            pmt_continuity: 0,
            version: 0,
            tables_at: None,
            clock_end: None,
            pes: BytesMut::new(),
            events: EventStreams::default(),
        })
    }

    /// Replaces the program's tracks.
    ///
    /// # Errors
    /// As [`Self::new`]; nothing changes on error.
    pub fn change<'a>(
        &mut self,
        configs: impl IntoIterator<Item = &'a TrackConfig>,
    ) -> Result<(), MuxError> {
        let mut next = Self::new(configs)?;
        for (track, before) in next.tracks.iter_mut().zip(&self.tracks) {
            (track.continuity, track.lead) = (before.continuity, before.lead);
        }
        next.version = (self.version + 1) & 0x1f;
        (next.pat_continuity, next.pmt_continuity) = (self.pat_continuity, self.pmt_continuity);
        next.events = std::mem::take(&mut self.events);
        *self = next;
        Ok(())
    }

    /// Moves the PCR to `track`, after the previous PCR track has ended.
    pub fn set_pcr_track(&mut self, track: usize) {
        if track != self.clock && track < self.tracks.len() {
            (self.clock, self.clock_end, self.tables_at) = (track, None, None);
            self.version = (self.version + 1) & 0x1f;
        }
    }

    /// Appends a frame to `out` as whole packets. Nothing is appended on error.
    ///
    /// # Errors
    /// The track does not exist or has another codec, the payload is malformed, or the audio frame
    /// cannot be described by its header.
    pub fn push(
        &mut self,
        track: usize,
        frame: &Frame,
        config: &TrackConfig,
        out: &mut BytesMut,
    ) -> Result<(), MuxError> {
        let known = self.tracks.get(track).ok_or(MuxError::NoTrack(track))?;
        let kind = known.kind;
        if StreamCodec::declared(&config.codec) != Ok(kind) {
            return Err(MuxError::CodecChanged(config.codec.name()));
        }
        let is_clock = track == self.clock;
        let after_pause = config.pause_before(frame).map(|pause| {
            let left = frame.duration.ticks() - pause.ticks();
            let duration = MediaDuration::new(left, frame.duration.rate());
            Frame { dts: frame.dts.plus(pause), duration, ..frame.clone() }
        });
        let frame = after_pause.as_ref().unwrap_or(frame);
        let clock = frame.dts.to_rate(ClockRate::VIDEO).ticks();
        let mut pes = std::mem::take(&mut self.pes);
        pes.clear();
        let lead = self.tracks.get_mut(track).map_or(0, |track| track.lead(config));
        let written = write_pes(&mut pes, (kind, lead), frame, config);
        if written.is_ok() {
            let random_access = frame.keyframe || config.codec.kind() == MediaKind::Audio;
            let keyframe = frame.keyframe && config.codec.kind() == MediaKind::Video;
            let due = |at: i64| !(0..TABLE_INTERVAL_TICKS).contains(&clock.saturating_sub(at));
            if keyframe || is_clock && self.tables_at.is_none_or(due) || self.tables_at.is_none() {
                self.tables(out);
                self.tables_at = Some(clock);
            }
            let pcr = is_clock.then(|| {
                let jumped = |end: i64| clock.abs_diff(end) > CLOCK_JUMP_TICKS.unsigned_abs();
                let discontinuity = self.clock_end.is_some_and(jumped);
                let duration = frame.duration.to_rate(ClockRate::VIDEO).ticks();
                self.clock_end = Some(clock.saturating_add(duration));
                Clock { ticks: clock, discontinuity }
            });
            if let Some(track) = self.tracks.get_mut(track) {
                packets(out, (track.pid, &mut track.continuity), &pes, pcr, random_access);
            }
        }
        self.pes = pes;
        written
    }

    pub(super) fn tables(&mut self, out: &mut BytesMut) {
        let mut body = BytesMut::new();
        body.put_u16(PROGRAM);
        body.put_u16(0xe000 | PID_PMT);
        section(out, (PID_PAT, &mut self.pat_continuity), 0, (1, 0), &body);
        body.clear();
        let clock_pid = self.tracks.get(self.clock).map_or(0x1fff, |track| track.pid);
        body.put_u16(0xe000 | clock_pid);
        self.events.describe_program(&mut body);
        for track in &self.tracks {
            body.put_u8(track.kind.stream_type());
            body.put_u16(0xe000 | track.pid);
            match track.kind {
                StreamCodec::Opus { channels } => {
                    body.put_u16(0xf000 | 10);
                    body.put_slice(b"\x05\x04Opus");
                    body.put_slice(&[0x7f, 2, 0x80, channels]);
                }
                StreamCodec::H265 => {
                    body.put_u16(0xf000 | 6);
                    body.put_slice(b"\x05\x04HEVC");
                }
                StreamCodec::H264 | StreamCodec::AacAdts => body.put_u16(0xf000),
            }
        }
        self.events.describe_streams(&mut body);
        section(out, (PID_PMT, &mut self.pmt_continuity), 2, (PROGRAM, self.version), &body);
    }
}

/// Writes a table as one section in one packet; [`TRACKS_MAX`] ensures that it fits.
fn section(
    out: &mut BytesMut,
    (pid, continuity): (u16, &mut u8),
    table: u8,
    (extension, version): (u16, u8),
    body: &[u8],
) {
    let start = out.len();
    header(out, pid, true, 0x10, continuity);
    out.put_u8(0); // pointer_field: the section follows immediately
    let section = out.len();
    out.put_u8(table);
    out.put_u16(0xb000 | (5 + body.len() + 4) as u16);
    out.put_u16(extension);
    out.put_slice(&[0xc1 | version << 1, 0, 0]); // current, the only section
    out.put_slice(body);
    let crc = CRC.checksum(out.get(section..).unwrap_or_default());
    out.put_u32(crc);
    out.put_bytes(0xff, (start + PACKET_BYTES).saturating_sub(out.len()));
}

const _: () = assert!(
    4 + 1 + 8 + 4 + TRACKS_MAX * (5 + 10) + 4 <= PACKET_BYTES,
    "a PMT of all tracks fits one packet"
);

/// Writes the 4-byte packet header and increments the continuity counter.
fn header(out: &mut BytesMut, pid: u16, starts: bool, control: u8, continuity: &mut u8) {
    out.put_u8(SYNC_BYTE);
    out.put_u16(u16::from(starts) << 14 | pid);
    out.put_u8(control | *continuity);
    *continuity = (*continuity + 1) & 0x0f;
}

/// Splits a PES into packets, padding the last one with adaptation field stuffing.
fn packets(
    out: &mut BytesMut,
    (pid, continuity): (u16, &mut u8),
    pes: &[u8],
    pcr: Option<Clock>,
    random_access: bool,
) {
    let (mut rest, mut first) = (pes, true);
    while first || !rest.is_empty() {
        let pcr = pcr.filter(|_| first);
        let flags = u8::from(pcr.is_some_and(|clock| clock.discontinuity)) << 7
            | u8::from(random_access && first) << 6
            | u8::from(pcr.is_some()) << 4;
        let field = match (flags, pcr) {
            (0, _) => 0,
            (_, None) => 2,
            (_, Some(_)) => PCR_FIELD_BYTES,
        };
        let taken = rest.len().min(PAYLOAD_BYTES - field);
        let field = PAYLOAD_BYTES - taken;
        let control = if field > 0 { 0x30 } else { 0x10 };
        header(out, pid, first, control, continuity);
        if let Some(length) = field.checked_sub(1) {
            out.put_u8(length as u8);
            if length > 0 {
                out.put_u8(flags);
                let mut filled = length - 1;
                if let Some(clock) = pcr {
                    // 33 bits of base, 6 reserved, 9 of extension, which stays 0.
                    let base = clock.ticks.cast_unsigned() & TIME_MASK;
                    out.put_uint(base << 15 | 0x3f << 9, 6);
                    filled -= 6;
                }
                out.put_bytes(0xff, filled);
            }
        }
        let (now, later) = rest.split_at(taken);
        out.put_slice(now);
        (rest, first) = (later, false);
    }
}

/// Writes the PES of a frame: header and elementary stream.
fn write_pes(
    out: &mut BytesMut,
    (kind, lead): (StreamCodec, i64),
    frame: &Frame,
    config: &TrackConfig,
) -> Result<(), MuxError> {
    let ticks =
        |time: MediaTime| time.to_rate(ClockRate::VIDEO).ticks().wrapping_add(TIME_OFFSET_TICKS);
    // If the source is slower than its nominal frame rate, PTS on the bus may precede DTS. A PES
    // forbids that (ISO/IEC 13818-1 §2.7.5), and the fix must not reorder frames.
    let dts = ticks(frame.dts).wrapping_sub(lead);
    let pts = ticks(frame.pts).max(dts);
    let [pts, dts] = [pts, dts].map(|ticks| ticks.cast_unsigned() & TIME_MASK);
    out.put_slice(&[0, 0, 1, kind.stream_id(), 0, 0]);
    out.put_u8(0x84); // data alignment: an access unit begins here
    if pts == dts {
        out.put_slice(&[0x80, 5]);
        put_time(out, 2, pts);
    } else {
        out.put_slice(&[0xc0, 10]);
        put_time(out, 3, pts);
        put_time(out, 1, dts);
    }
    match &config.codec {
        Codec::H264(codec) => {
            out.put_slice(&[0, 0, 0, 1, 0x09, 0xf0]);
            let sets = codec.sps.iter().chain(&codec.pps);
            annex_b(out, frame, sets, |head| head & 0x1f == 9)?;
        }
        Codec::H265(codec) => {
            out.put_slice(&[0, 0, 0, 1, 0x46, 0x01, 0x50]);
            let sets = codec.vps.iter().chain(&codec.sps).chain(&codec.pps);
            annex_b(out, frame, sets, |head| head >> 1 & 0x3f == 35)?;
        }
        Codec::Aac(codec) => {
            out.put_slice(&adts_header(codec, frame.payload.len())?);
            out.put_slice(&frame.payload);
        }
        Codec::Opus(_) => {
            put_control_header(out, frame.payload.len());
            out.put_slice(&frame.payload);
        }
        other => return Err(MuxError::Codec(other.name())),
    }
    // The length field has 16 bits; only video may leave it unspecified.
    let length = out.len().saturating_sub(6);
    match u16::try_from(length) {
        Ok(length) => {
            if let Some(field) = out.get_mut(4..6) {
                field.copy_from_slice(&length.to_be_bytes());
            }
            Ok(())
        }
        Err(_) if kind.stream_id() == STREAM_ID_VIDEO => Ok(()),
        Err(_) => Err(MuxError::FrameSize(frame.payload.len())),
    }
}

/// Writes a 33-bit timestamp as five bytes with marker bits.
fn put_time(out: &mut BytesMut, prefix: u64, time: u64) {
    let bits = prefix << 36
        | (time >> 30 & 7) << 33
        | 1 << 32
        | (time >> 15 & 0x7fff) << 17
        | 1 << 16
        | (time & 0x7fff) << 1
        | 1;
    out.put_uint(bits, 5);
}

/// Writes a frame's NAL units with start codes, after the parameter sets on keyframes. Skips the
/// access unit delimiter, which the caller has written.
fn annex_b<'a>(
    out: &mut BytesMut,
    frame: &Frame,
    sets: impl Iterator<Item = &'a bytes::Bytes>,
    is_delimiter: impl Fn(u8) -> bool,
) -> Result<(), MuxError> {
    if frame.keyframe {
        for set in sets {
            out.put_slice(&[0, 0, 0, 1]);
            out.put_slice(set);
        }
    }
    let mut rest: &[u8] = &frame.payload;
    while !rest.is_empty() {
        let (length, after) = rest.split_first_chunk::<4>().ok_or(MuxError::NalUnits)?;
        let length = usize::try_from(u32::from_be_bytes(*length)).unwrap_or(usize::MAX);
        let (unit, after) = after.split_at_checked(length).ok_or(MuxError::NalUnits)?;
        rest = after;
        match unit.first() {
            Some(&head) if !is_delimiter(head) => {
                out.put_slice(&[0, 0, 1]);
                out.put_slice(unit);
            }
            _ => {}
        }
    }
    Ok(())
}

/// The ADTS header of a frame with `payload` bytes.
fn adts_header(config: &AacConfig, payload: usize) -> Result<[u8; 7], MuxError> {
    // An empty frame has a header unless the configuration is the cause.
    write_adts_header(config, payload).map_err(|_| match write_adts_header(config, 0) {
        Ok(_) => MuxError::FrameSize(payload),
        Err(_) => MuxError::Adts { sample_rate: config.sample_rate, channels: config.channels },
    })
}
