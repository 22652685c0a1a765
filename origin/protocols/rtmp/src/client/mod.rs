//! Sans-I/O client that plays a stream from another server, or publishes one there.
//!
//! Pass received bytes to [`Client::handle`] until it returns `None`, and send
//! [`Client::take_output`] at the start and after every call.

mod address;
mod file;
mod tags;
#[cfg(test)]
mod tests;

use bytes::{BufMut as _, Bytes, BytesMut};
use headwater_media::{Codec, Frame, MediaKind, TrackConfig, WallTime};

pub use self::address::Address;
pub use self::file::FlvReader;
pub use self::tags::four_cc;
use crate::amf0::Value;
use crate::chunk::Message;
use crate::error::RtmpError;
use crate::handshake::{PACKET_BYTES, VERSION};
use crate::ingest::FlvIngest;
use crate::reply::{AUDIO_FOUR_CCS, CAPS_EX, VIDEO_FOUR_CCS, kind, user_control};
use crate::session::{Event, Received, Session, SessionLimits};

const LIMITS: SessionLimits =
    SessionLimits { message_bytes: 16 << 20, buffered_bytes: 32 << 20, chunk_streams: 64 };
/// Transaction ids.
const CONNECT: f64 = 1.0;
const CREATE_STREAM: f64 = 4.0;
/// `play`'s start: the live stream, or else a recorded one.
const LIVE_OR_RECORDED: f64 = -2_000.0;
/// Some servers send nothing before they know the player's buffer.
const BUFFER_MILLIS: u32 = 3_000;
/// Characters of a server's description that are shown.
const DESCRIPTION_CHARS_MAX: usize = 400;

/// Why the connection cannot go on.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ClientError {
    /// The first byte is not RTMP's.
    #[error("the server does not speak RTMP at this port: check the port, and rtmp:// or rtmps://")]
    NotRtmp,
    /// The server violates the protocol.
    #[error("the server's RTMP is damaged: {0}")]
    Protocol(#[from] RtmpError),
    /// The server rejects `connect`, with this description. See [`Address::log_in`].
    #[error("the server refuses the connection: {0}")]
    Rejected(String),
    /// The server refuses or ends the stream.
    #[error("{}: {description}", meaning(code))]
    Refused {
        /// Such as `NetStream.Publish.BadName`.
        code: String,
        /// In the server's words.
        description: String,
    },
}

fn meaning(code: &str) -> &'static str {
    match code.rsplit('.').next().unwrap_or_default() {
        "StreamNotFound" => "the server has no such stream, or it is not live",
        "BadName" => "the server refuses the stream key, or that is in use",
        "Denied" | "Unauthorized" | "Rejected" => "the server refuses the credentials",
        _ => "the server refuses the stream",
    }
}

/// What the server has done.
#[derive(Debug)]
#[non_exhaustive]
pub enum ClientEvent {
    /// It takes the stream that this client publishes.
    Accepted,
    /// It sends media or metadata, or ends the stream with [`Event::Unpublished`].
    Media(Event),
}

/// One connection.
pub struct Client {
    address: Address,
    publishes: bool,
    session: Session,
    has_shaken_hands: bool,
    /// The message stream.
    stream: u32,
    /// The codecs that the server says it takes by Enhanced RTMP.
    offered: Vec<String>,
    /// The configurations last sent: video, audio.
    sent: [Option<Codec>; 2],
    /// The video's configuration has changed. Keyframes then have their parameter sets, since some
    /// servers parse with the first header alone.
    repeats_sets: bool,
    /// The decode time, in microseconds, of the first frame that was sent.
    zero: Option<i64>,
}

impl Client {
    /// A client that `publishes`, or else plays.
    #[must_use]
    pub fn new(address: Address, publishes: bool) -> Self {
        let mut session = Session::of_client(LIMITS);
        // With version 0 in C1, servers expect no digest.
        let greeting = session.replies().raw();
        greeting.put_u8(VERSION);
        greeting.put_u64(0);
        greeting.extend((8..PACKET_BYTES).map(|at| (at * 167) as u8));
        let (offered, sent) = Default::default();
        Self {
            address,
            publishes,
            session,
            has_shaken_hands: false,
            stream: 0,
            offered,
            sent,
            repeats_sets: false,
            zero: None,
        }
    }

    /// Bytes to send, in order.
    pub fn take_output(&mut self) -> Bytes {
        self.session.take_output()
    }

    /// Counts received bytes. Call once per read, before [`Self::handle`].
    pub fn received(&mut self, bytes: usize) {
        if self.has_shaken_hands {
            self.session.received(bytes);
        }
    }

    /// Hands over the ad cues and events since the last call.
    pub fn pass_data(&mut self, ingest: &FlvIngest, now: WallTime) {
        ingest.pass_data(self.session.take_data(), now);
    }

    /// The [`four_cc`] of each codec that the server says it takes.
    #[must_use]
    pub fn offered(&self) -> &[String] {
        &self.offered
    }

    /// Consumes `input` up to the next event. `None` means that more input is needed.
    ///
    /// # Errors
    /// The connection cannot go on.
    pub fn handle(&mut self, input: &mut BytesMut) -> Result<Option<ClientEvent>, ClientError> {
        if !self.has_shaken_hands {
            if input.first().is_some_and(|version| *version != VERSION) {
                return Err(ClientError::NotRtmp);
            }
            if input.len() <= 2 * PACKET_BYTES {
                return Ok(None);
            }
            let greeting = input.split_to(1 + 2 * PACKET_BYTES);
            self.session.replies().raw().put_slice(&greeting[1..=PACKET_BYTES]);
            self.has_shaken_hands = true;
            self.connect();
        }
        while let Some(received) = self.session.next_for_client(input)? {
            let event = match received {
                Received::Media(event) => Some(ClientEvent::Media(event)),
                Received::Command(values) => self.command(&values)?,
            };
            if event.is_some() {
                return Ok(event);
            }
        }
        Ok(None)
    }

    fn connect(&mut self) {
        let (app, tc_url) =
            (Value::String(self.address.app()), Value::String(self.address.tc_url()));
        let codecs = VIDEO_FOUR_CCS.iter().chain(&AUDIO_FOUR_CCS).map(|name| Value::text(name));
        // Servers tell encoders from players by the start of `flashVer`.
        let properties = if self.publishes {
            Value::object([
                ("app", app),
                ("type", Value::text("nonprivate")),
                ("flashVer", Value::text("FMLE/3.0 (compatible; Headwater)")),
                ("tcUrl", tc_url),
            ])
        } else {
            Value::object([
                ("app", app),
                ("flashVer", Value::text("LNX 9,0,124,2")),
                ("tcUrl", tc_url),
                ("fpad", Value::Boolean(false)),
                ("capabilities", Value::Number(15.0)),
                ("audioCodecs", Value::Number(4_071.0)),
                ("videoCodecs", Value::Number(252.0)),
                ("videoFunction", Value::Number(1.0)),
                ("fourCcList", Value::Array(codecs.collect())),
                ("capsEx", Value::Number(CAPS_EX)),
            ])
        };
        let command = [Value::text("connect"), Value::Number(CONNECT), properties];
        self.session.replies().command(0, &command);
    }

    fn call(&mut self, stream: u32, name: &str, transaction: f64, arguments: &[Value]) {
        let head = [Value::text(name), Value::Number(transaction), Value::Null];
        self.session.replies().command(stream, &[&head, arguments].concat());
    }

    fn command(&mut self, values: &[Value]) -> Result<Option<ClientEvent>, ClientError> {
        let name = values.first().and_then(Value::as_str).unwrap_or_default();
        let transaction = values.get(1).and_then(Value::as_number).unwrap_or_default();
        let text =
            |key| values.iter().find_map(|value| value.get(key)?.as_str()).unwrap_or_default();
        let description =
            if text("description").is_empty() { text("code") } else { text("description") };
        let description: String = description.chars().take(DESCRIPTION_CHARS_MAX).collect();
        let is_error = match name {
            "_error" if transaction == CONNECT => return Err(ClientError::Rejected(description)),
            "_error" => transaction == CREATE_STREAM,
            "onStatus" => text("level") == "error" || text("code").ends_with(".StreamNotFound"),
            _ => false,
        };
        if is_error {
            return Err(ClientError::Refused { code: text("code").into(), description });
        }
        match (name, text("code")) {
            ("_result", _) if transaction == CONNECT => self.create_stream(values),
            ("_result", _) if transaction == CREATE_STREAM => {
                self.start(values.get(3).and_then(Value::as_number).unwrap_or(1.0) as u32);
            }
            ("onStatus", "NetStream.Publish.Start") => return Ok(Some(ClientEvent::Accepted)),
            (
                "onStatus",
                "NetStream.Play.Stop"
                | "NetStream.Play.UnpublishNotify"
                | "NetStream.Unpublish.Success",
            ) => {
                return Ok(Some(ClientEvent::Media(Event::Unpublished)));
            }
            _ => {}
        }
        Ok(None)
    }

    fn create_stream(&mut self, result: &[Value]) {
        for name in ["fourCcList", "videoFourCcInfoMap", "audioFourCcInfoMap"] {
            match result.iter().find_map(|value| value.get(name)) {
                Some(Value::Array(list)) => {
                    self.offered.extend(list.iter().filter_map(Value::as_str).map(Into::into))
                }
                Some(Value::Object(map)) => {
                    self.offered.extend(map.iter().map(|(name, _)| name.clone()))
                }
                _ => {}
            }
        }
        self.session.replies().raise_chunk_size();
        if self.publishes {
            let key = [Value::text(self.address.key())];
            self.call(0, "releaseStream", CONNECT + 1.0, &key);
            self.call(0, "FCPublish", CONNECT + 2.0, &key);
        }
        self.call(0, "createStream", CREATE_STREAM, &[]);
    }

    fn start(&mut self, stream: u32) {
        self.stream = stream;
        let key = Value::text(self.address.key());
        if self.publishes {
            return self.call(stream, "publish", CREATE_STREAM + 1.0, &[key, Value::text("live")]);
        }
        self.call(stream, "play", 0.0, &[key, Value::Number(LIVE_OR_RECORDED)]);
        let event = user_control::SET_BUFFER_LENGTH.to_be_bytes();
        let buffer = [&event[..], &stream.to_be_bytes(), &BUFFER_MILLIS.to_be_bytes()].concat();
        self.session.replies().control(kind::USER_CONTROL, &buffer);
    }

    /// Describes the tracks that are sent from now on, and sends their headers if they are the first.
    pub fn announce(&mut self, tracks: &[&TrackConfig]) {
        let video = tracks.iter().find(|track| track.codec.kind() == MediaKind::Video);
        let frame_rate = video
            .map(|video| f64::from(video.rate.hz()) / f64::from(video.parts.frame_ticks.max(1)));
        let metadata =
            tags::metadata(tracks.iter().map(|track| &track.codec), frame_rate.unwrap_or(0.0));
        self.send(kind::DATA_AMF0, 0, metadata);
        if self.zero.is_none() {
            tracks.iter().for_each(|track| self.configure(&track.codec, 0));
        }
    }

    /// Publishes a frame. Decode times must not go back, nor before the first frame's.
    pub fn write(&mut self, frame: &Frame, codec: &Codec) {
        let zero = *self.zero.get_or_insert(frame.dts.micros());
        let [dts, pts] =
            [frame.dts, frame.pts].map(|time| ((time.micros() - zero).max(0) + 500) / 1_000);
        // Timestamps wrap.
        self.configure(codec, dts as u32);
        let with_sets = self.repeats_sets && frame.keyframe;
        let payload =
            if with_sets { &with_parameter_sets(codec, &frame.payload) } else { &frame.payload };
        let tag = tags::tag(codec, frame.keyframe, Some(pts - dts), payload);
        self.send(message_kind(codec), dts as u32, tag);
    }

    /// Publishes an event, before the frame that carries it.
    #[doc(hidden)]
    pub fn write_event(&mut self, event: &headwater_media::event::Event, frame: &Frame) {
        let zero = *self.zero.get_or_insert(frame.dts.micros());
        let timestamp = (event.due.max(frame.dts.micros()) - zero).max(0) / 1_000;
        if let Some(message) = crate::data::write(&event.content) {
            self.send(kind::DATA_AMF0, timestamp as u32, message);
        }
    }

    fn configure(&mut self, codec: &Codec, timestamp: u32) {
        let sent = &mut self.sent[usize::from(codec.kind() == MediaKind::Audio)];
        if sent.as_ref() != Some(codec) {
            self.repeats_sets |= sent.is_some() && codec.kind() == MediaKind::Video;
            *sent = Some(codec.clone());
            self.send(message_kind(codec), timestamp, tags::header(codec));
        }
    }

    fn send(&mut self, kind: u8, timestamp: u32, payload: Bytes) {
        self.session.replies().media(&Message { kind, stream: self.stream, timestamp, payload });
    }

    /// Ends the stream that this client publishes.
    pub fn unpublish(&mut self) {
        self.call(0, "FCUnpublish", 0.0, &[Value::text(self.address.key())]);
        self.call(0, "deleteStream", 0.0, &[Value::Number(self.stream.into())]);
    }
}

/// For other codecs than H.264, the payload as it is.
fn with_parameter_sets(codec: &Codec, payload: &Bytes) -> Bytes {
    let Codec::H264(config) = codec else { return payload.clone() };
    let mut whole = BytesMut::new();
    for set in config.sps.iter().chain(&config.pps) {
        whole.put_u32(u32::try_from(set.len()).unwrap_or(0));
        whole.put_slice(set);
    }
    whole.put_slice(payload);
    whole.freeze()
}

fn message_kind(codec: &Codec) -> u8 {
    if codec.kind() == MediaKind::Video { kind::VIDEO } else { kind::AUDIO }
}
