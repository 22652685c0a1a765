//! The stream of a group: a head, then frames, each with a small head of its own, then the end.
//!
//! Times are coded as differences from those of a regular stream, so that a frame's head has about
//! five bytes.

use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use headwater_media::event::{self, Events};
use headwater_media::{
    ClockRate, DiscontinuitySeq, Epoch, Frame, GroupHeader, GroupSeq, MediaDuration, MediaTime,
    WallTime,
};

use super::config::{put_config, read_config};
use super::events::{EVENTS, read_events};
use super::input::{put_bytes, put_option};
use super::{
    CONFIG_BYTES_MAX, FRAME_HEAD_BYTES_MAX, GROUP_HEAD_BYTES_MAX, Input, WireError, put_uint,
    zigzag,
};

/// The request that a group's stream answers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StreamKind {
    /// A subscription's track. `order` counts the streams of this track from 0, so that the
    /// receiver can order them as they arrive.
    Subscription {
        /// The subscription.
        id: u64,
        /// The track's id in the subscription's list.
        track: u64,
        /// The stream's number among those of the track.
        order: u64,
    },
    /// A fetch.
    Fetch {
        /// The fetch.
        id: u64,
    },
}

/// The head of a group's stream.
#[derive(Clone, Debug)]
pub struct GroupHead {
    /// The request that it answers.
    pub kind: StreamKind,
    /// The group's header on the bus.
    pub header: GroupHeader,
    /// The index of the first frame that follows; above 0 after a resume.
    pub first_frame: u32,
}

const FLAG_INDEPENDENT: u8 = 1;
const KIND_SUBSCRIPTION: u8 = 1;
const KIND_FETCH: u8 = 2;
/// Nodes of earlier versions send the number of skipped groups here, and expect a number.
const RESERVED: u64 = 0;

/// Encodes the head of a group's stream.
///
/// # Errors
/// The track's configuration is over [`CONFIG_BYTES_MAX`].
pub fn encode_group_head(head: &GroupHead) -> Result<Bytes, WireError> {
    let header = &head.header;
    let mut config = BytesMut::new();
    put_config(&mut config, &header.config);
    if config.len() > CONFIG_BYTES_MAX {
        return Err(too_long("configuration", config.len(), CONFIG_BYTES_MAX));
    }
    let mut body = BytesMut::with_capacity(config.len() + 96);
    match head.kind {
        StreamKind::Subscription { id, track, order } => {
            body.put_u8(KIND_SUBSCRIPTION);
            put_uint(&mut body, id);
            put_uint(&mut body, track);
            put_uint(&mut body, order);
        }
        StreamKind::Fetch { id } => {
            body.put_u8(KIND_FETCH);
            put_uint(&mut body, id);
        }
    }
    put_uint(&mut body, head.first_frame.into());
    put_uint(&mut body, RESERVED);
    put_uint(&mut body, header.seq.0);
    put_uint(&mut body, header.epoch.0);
    put_uint(&mut body, header.discontinuity.0);
    put_uint(&mut body, zigzag(header.start.to_rate(header.config.rate).ticks()));
    put_uint(&mut body, zigzag(header.wall.0));
    body.put_u8(if header.independent { FLAG_INDEPENDENT } else { 0 });
    put_option(&mut body, header.expected_frames, |out, count| put_uint(out, count.into()));
    put_option(&mut body, header.target_duration_s, |out, seconds| put_uint(out, seconds.into()));
    put_bytes(&mut body, &config);
    let mut out = BytesMut::with_capacity(body.len() + 4);
    put_bytes(&mut out, &body);
    Ok(out.freeze())
}

fn too_long(what: &'static str, size: usize, limit: usize) -> WireError {
    let number = |count: usize| u64::try_from(count).unwrap_or(u64::MAX);
    WireError::TooLong { what, size: number(size), limit: number(limit) }
}

fn read_group_head(input: &mut Input<'_>) -> Result<GroupHead, WireError> {
    let body = input.run("group head", GROUP_HEAD_BYTES_MAX)?;
    // A body that ends within a field is malformed, not incomplete.
    read_group_body(&mut Input::new(body)).map_err(|error| match error {
        WireError::Truncated => WireError::Text("group head"),
        other => other,
    })
}

fn read_group_body(input: &mut Input<'_>) -> Result<GroupHead, WireError> {
    let kind = match input.byte()? {
        KIND_SUBSCRIPTION => StreamKind::Subscription {
            id: input.uint()?,
            track: input.uint()?,
            order: input.uint()?,
        },
        KIND_FETCH => StreamKind::Fetch { id: input.uint()? },
        other => return Err(WireError::Invalid { what: "stream kind", value: other.into() }),
    };
    let first_frame = input.small("first frame")?;
    let _reserved = input.uint()?;
    let (seq, epoch) = (GroupSeq(input.uint()?), Epoch(input.uint()?));
    let discontinuity = DiscontinuitySeq(input.uint()?);
    // These numbers are incremented, so the highest one is not allowed.
    for number in [seq.0, epoch.0, discontinuity.0] {
        if number == u64::MAX {
            return Err(WireError::Invalid { what: "group number", value: number });
        }
    }
    let (start, wall) = (input.int()?, WallTime(input.int()?));
    check_range("start", start, -TICKS_MAX, TICKS_MAX)?;
    check_range("wall time", wall.0, -WALL_MICROS_MAX, WALL_MICROS_MAX)?;
    let independent = input.byte()? & FLAG_INDEPENDENT != 0;
    let expected_frames = input.option("expected frames", |input| input.small("frames"))?;
    let target_duration_s = input.option("target duration", |input| input.small("seconds"))?;
    let config = read_config(&mut Input::new(input.run("configuration", CONFIG_BYTES_MAX)?))?;
    let start = MediaTime::new(start, config.rate);
    let config = Arc::new(config);
    let header = GroupHeader {
        seq,
        epoch,
        discontinuity,
        start,
        wall,
        independent,
        expected_frames,
        target_duration_s,
        config,
    };
    Ok(GroupHead { kind, header, first_frame })
}

/// Maximum distance from a timeline's zero, in ticks: three thousand years at 90 kHz. Sums and
/// products of such times fit 64 bits.
const TICKS_MAX: i64 = 1 << 53;
/// Maximum duration of a frame, and maximum time between its decoding and presentation, in ticks:
/// half a day at 90 kHz.
const FRAME_TICKS_MAX: i64 = (1 << 32) - 1;
/// Maximum distance from 1970, in microseconds.
const WALL_MICROS_MAX: i64 = 1 << 58;

fn check_range(what: &'static str, value: i64, min: i64, max: i64) -> Result<(), WireError> {
    if (min..=max).contains(&value) {
        return Ok(());
    }
    Err(WireError::Invalid { what, value: zigzag(value) })
}

const FRAME_KEY: u8 = 1;
const FRAME_DTS: u8 = 1 << 1;
const FRAME_DURATION: u8 = 1 << 2;
const FRAME_OFFSET: u8 = 1 << 3;
const FRAME_CAPTURE: u8 = 1 << 4;
const FRAME_KNOWN: u8 = 0x1f;
const GROUP_END: u8 = 0x80;

/// The expected values of a group's next frame, kept by both ends.
#[derive(Clone, Debug)]
pub struct FrameCoder {
    rate: ClockRate,
    dts: i64,
    duration: i64,
    /// `pts - dts`.
    offset: i64,
    capture: i64,
}

impl FrameCoder {
    /// For a new group.
    #[must_use]
    pub fn new(header: &GroupHeader) -> Self {
        Self {
            rate: header.config.rate,
            dts: header.start.to_rate(header.config.rate).ticks(),
            duration: header.config.parts.frame_ticks.into(),
            offset: 0,
            capture: header.wall.0,
        }
    }

    /// Encodes a frame's head; the payload follows.
    pub fn encode(&mut self, frame: &Frame, out: &mut BytesMut) {
        let dts = frame.dts.to_rate(self.rate).ticks();
        let duration = frame.duration.to_rate(self.rate).ticks();
        let offset = frame.pts.to_rate(self.rate).ticks().wrapping_sub(dts);
        let fields = [
            (FRAME_DTS, dts.wrapping_sub(self.dts)),
            (FRAME_DURATION, duration.wrapping_sub(self.duration)),
            (FRAME_OFFSET, offset.wrapping_sub(self.offset)),
            (FRAME_CAPTURE, frame.capture.0.wrapping_sub(self.capture)),
        ];
        let present = |(bit, delta): &(u8, i64)| if *delta == 0 { 0 } else { *bit };
        let key = if frame.keyframe { FRAME_KEY } else { 0 };
        out.put_u8(fields.iter().map(present).fold(key, |flags, bit| flags | bit));
        for (_, delta) in fields.iter().filter(|(_, delta)| *delta != 0) {
            put_uint(out, zigzag(*delta));
        }
        put_uint(out, u64::try_from(frame.payload.len()).unwrap_or(u64::MAX));
        self.expect_after(dts, duration, offset, frame.capture.0);
    }

    fn expect_after(&mut self, dts: i64, duration: i64, offset: i64, capture: i64) {
        let micros = MediaDuration::new(duration, self.rate).micros();
        self.dts = dts.wrapping_add(duration);
        self.duration = duration;
        self.offset = offset;
        self.capture = capture.wrapping_add(micros);
    }

    /// Decodes a frame's head, or the group's end.
    fn decode(&self, input: &mut Input<'_>, frame_bytes: usize) -> Result<Head, WireError> {
        let flags = input.byte()?;
        if flags == GROUP_END {
            return Ok(Head::End(input.small("final frame count")?));
        }
        if flags == EVENTS {
            return Ok(Head::Events);
        }
        if flags & !FRAME_KNOWN != 0 {
            return Err(WireError::Invalid { what: "frame flags", value: flags.into() });
        }
        let mut field = |bit: u8, expected: i64| -> Result<i64, WireError> {
            let delta = if flags & bit == 0 { 0 } else { input.int()? };
            Ok(expected.wrapping_add(delta))
        };
        let dts = field(FRAME_DTS, self.dts)?;
        let duration = field(FRAME_DURATION, self.duration)?;
        let offset = field(FRAME_OFFSET, self.offset)?;
        let capture = field(FRAME_CAPTURE, self.capture)?;
        let size = input.count("frame", frame_bytes)?;
        check_range("time", dts, -TICKS_MAX, TICKS_MAX)?;
        check_range("presentation offset", offset, -FRAME_TICKS_MAX, FRAME_TICKS_MAX)?;
        check_range("duration", duration, 0, FRAME_TICKS_MAX)?;
        check_range("capture time", capture, -WALL_MICROS_MAX, WALL_MICROS_MAX)?;
        let keyframe = flags & FRAME_KEY != 0;
        Ok(Head::Frame(FrameHead { dts, duration, offset, capture, keyframe, size }))
    }

    /// Completes a decoded frame, and expects the next one.
    fn frame(&mut self, head: FrameHead, payload: Bytes) -> Frame {
        let FrameHead { dts, duration, offset, capture, keyframe, .. } = head;
        self.expect_after(dts, duration, offset, capture);
        Frame {
            pts: MediaTime::new(dts.wrapping_add(offset), self.rate),
            dts: MediaTime::new(dts, self.rate),
            duration: MediaDuration::new(duration, self.rate),
            keyframe,
            capture: WallTime(capture),
            payload,
        }
    }
}

#[derive(Clone, Copy)]
struct FrameHead {
    dts: i64,
    duration: i64,
    offset: i64,
    capture: i64,
    keyframe: bool,
    size: usize,
}

enum Head {
    Frame(FrameHead),
    Events,
    End(u32),
}

/// Encodes the end of a group with a total of `frames` frames; the stream is finished after it.
pub fn encode_group_end(frames: u32, out: &mut BytesMut) {
    out.put_u8(GROUP_END);
    put_uint(out, frames.into());
}

/// The contents of a group's stream, in order.
#[derive(Clone, Debug)]
pub enum GroupEvent {
    /// The head, first and once.
    Head(Box<GroupHead>),
    /// A frame.
    Frame(Frame),
    /// The end, with the group's total number of frames.
    End(u32),
}

/// Maximum allocation for a frame's stated length; the rest is allocated once that data has
/// arrived. More than all but the largest keyframes.
const PAYLOAD_TRUSTED_BYTES: usize = 1 << 20;

enum State {
    Head,
    Frames(FrameCoder),
    Events(FrameCoder),
    Payload(FrameCoder, FrameHead, Vec<u8>),
    Ended,
}

/// Decodes a group's stream as it arrives. Feed a chunk, then poll events until there is none.
///
/// A payload is copied once, out of the datagrams that carried it.
pub struct GroupDecoder {
    state: State,
    chunk: Bytes,
    /// A head that started in an earlier chunk.
    partial_head: Vec<u8>,
    frame_bytes: usize,
    events: Events,
    /// Events have come, and the head of their frame has not.
    awaits_frame: bool,
}

impl GroupDecoder {
    /// For a stream with frames of at most `frame_bytes` bytes (`[limits] frame_bytes`).
    #[must_use]
    pub fn new(frame_bytes: usize) -> Self {
        Self {
            state: State::Head,
            chunk: Bytes::new(),
            partial_head: Vec::new(),
            frame_bytes,
            events: Events::default(),
            awaits_frame: false,
        }
    }

    /// The events of the frame that [`Self::poll`] has just returned.
    pub(crate) fn take_events(&mut self) -> Events {
        std::mem::take(&mut self.events)
    }

    /// Takes the next bytes. All events of the previous chunk must have been polled.
    pub fn feed(&mut self, chunk: Bytes) {
        debug_assert!(self.chunk.is_empty(), "events are taken before more is fed");
        self.chunk = chunk;
    }

    /// The next complete event.
    ///
    /// # Errors
    /// The data breaks the protocol or a limit; stop the stream.
    pub fn poll(&mut self) -> Result<Option<GroupEvent>, WireError> {
        match &mut self.state {
            State::Head => {
                let Some(head) = self.take(read_group_head, GROUP_HEAD_BYTES_MAX + 3)? else {
                    return Ok(None);
                };
                self.state = State::Frames(FrameCoder::new(&head.header));
                Ok(Some(GroupEvent::Head(Box::new(head))))
            }
            State::Frames(coder) => {
                let (coder, limit) = (coder.clone(), self.frame_bytes);
                match self.take(|input| coder.decode(input, limit), FRAME_HEAD_BYTES_MAX)? {
                    None => Ok(None),
                    Some(Head::End(frames)) => {
                        self.state = State::Ended;
                        Ok(Some(GroupEvent::End(frames)))
                    }
                    Some(Head::Events) if self.awaits_frame => {
                        Err(WireError::Text("frame after events"))
                    }
                    Some(Head::Events) => {
                        self.state = State::Events(coder);
                        self.poll()
                    }
                    Some(Head::Frame(head)) => {
                        self.awaits_frame = false;
                        let capacity = head.size.min(PAYLOAD_TRUSTED_BYTES);
                        self.state = State::Payload(coder, head, Vec::with_capacity(capacity));
                        self.poll()
                    }
                }
            }
            State::Events(coder) => {
                let coder = coder.clone();
                let Some(events) = self.take(read_events, event::FRAME_BYTES_MAX + 4)? else {
                    return Ok(None);
                };
                (self.state, self.events, self.awaits_frame) = (State::Frames(coder), events, true);
                self.poll()
            }
            State::Payload(coder, head, payload) => {
                let missing = head.size - payload.len();
                if payload.len() >= PAYLOAD_TRUSTED_BYTES {
                    payload.reserve_exact(missing);
                }
                let part = self.chunk.split_to(missing.min(self.chunk.len()));
                payload.extend_from_slice(&part);
                if payload.len() < head.size {
                    return Ok(None);
                }
                let frame = coder.frame(*head, std::mem::take(payload).into());
                self.state = State::Frames(coder.clone());
                Ok(Some(GroupEvent::Frame(frame)))
            }
            State::Ended if self.chunk.is_empty() => Ok(None),
            State::Ended => Err(WireError::Text("stream after its group's end")),
        }
    }

    /// Reads one head from the rest of earlier chunks and this one.
    fn take<T>(
        &mut self,
        read: impl Fn(&mut Input<'_>) -> Result<T, WireError>,
        limit: usize,
    ) -> Result<Option<T>, WireError> {
        let before = self.partial_head.len();
        if before == 0 {
            let mut input = Input::new(&self.chunk);
            match read(&mut input) {
                Ok(value) => {
                    self.chunk.advance(input.consumed());
                    return Ok(Some(value));
                }
                Err(WireError::Truncated) => {}
                Err(error) => return Err(error),
            }
        }
        let more = self.chunk.len().min(limit.saturating_sub(before));
        self.partial_head.extend_from_slice(self.chunk.get(..more).unwrap_or_default());
        let mut input = Input::new(&self.partial_head);
        match read(&mut input) {
            Ok(value) => {
                self.chunk.advance(input.consumed().saturating_sub(before));
                self.partial_head.clear();
                Ok(Some(value))
            }
            Err(WireError::Truncated) if self.partial_head.len() >= limit => {
                Err(too_long("head", self.partial_head.len(), limit))
            }
            Err(WireError::Truncated) => {
                self.chunk.advance(more);
                Ok(None)
            }
            Err(error) => Err(error),
        }
    }
}
