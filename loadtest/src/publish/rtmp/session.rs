//! State machine of a publisher's RTMP connection: bytes in, bytes out, no socket.
//!
//! Handshake (RTMP 1.0 §5.2), `connect`, `createStream`, `publish`, then FLV tags as messages.

use bytes::{Bytes, BytesMut};
use headwater_media::codec::aac::AacConfig;
use headwater_media::codec::h264::H264Config;
use headwater_rtmp::amf0::{self, Value};
use headwater_rtmp::chunk::{ChunkLimits, ChunkReader, ChunkWriter, Message};
use headwater_rtmp::reply::kind::{
    AUDIO, COMMAND_AMF0, DATA_AMF0, SET_CHUNK_SIZE, USER_CONTROL, VIDEO,
};

use crate::source::AccessUnit;

/// Size of C1, S1, C2 and S2.
const HANDSHAKE_BYTES: usize = 1_536;
const VERSION: u8 = 3;
/// Chunk size for sending: a frame fits in one or a few chunks.
const CHUNK_BYTES: u32 = 65_536;

const LIMITS: ChunkLimits =
    ChunkLimits { streams: 64, message_bytes: 1 << 20, buffered_bytes: 4 << 20 };

/// User control events (§7.1.7).
const PING_REQUEST: [u8; 2] = [0, 6];
const PING_RESPONSE: [u8; 2] = [0, 7];

/// Chunk stream ids by use.
const ID_CONTROL: u8 = 2;
const ID_COMMAND: u8 = 3;
const ID_AUDIO: u8 = 4;
const ID_VIDEO: u8 = 6;

const CONNECT: f64 = 1.0;
const CREATE_STREAM: f64 = 4.0;
const PUBLISH: f64 = 5.0;

/// Why a session ended.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(super) enum SessionError {
    #[error("the server does not speak RTMP")]
    Malformed,
    /// The server refused, for this reason.
    #[error("the server refused: {0}")]
    Refused(String),
}

#[derive(Debug, PartialEq, Eq)]
enum State {
    Handshake,
    Connecting,
    Creating,
    Publishing,
    Live,
}

/// A publisher's RTMP session.
pub(super) struct Session {
    state: State,
    app: String,
    key: String,
    url: String,
    stream: u32,
    reader: ChunkReader,
    writer: ChunkWriter,
    input: BytesMut,
    out: BytesMut,
}

impl Session {
    /// Creates a session that publishes `key` in `app`; `url` is sent as `tcUrl`.
    pub(super) fn new(app: &str, key: &str, url: &str) -> Self {
        let mut out = BytesMut::from(&[VERSION][..]);
        out.resize(1 + HANDSHAKE_BYTES, 0);
        Self {
            state: State::Handshake,
            app: app.to_owned(),
            key: key.to_owned(),
            url: url.to_owned(),
            stream: 0,
            reader: ChunkReader::new(LIMITS),
            writer: ChunkWriter::default(),
            input: BytesMut::new(),
            out,
        }
    }

    /// Whether media may be sent.
    pub(super) fn is_live(&self) -> bool {
        self.state == State::Live
    }

    /// Takes the bytes to send.
    pub(super) fn take_output(&mut self) -> Bytes {
        self.out.split().freeze()
    }

    /// Handles received bytes.
    ///
    /// # Errors
    /// The bytes are not valid RTMP, or the server refused.
    pub(super) fn handle(&mut self, bytes: &[u8]) -> Result<(), SessionError> {
        self.input.extend_from_slice(bytes);
        if self.state == State::Handshake {
            if self.input.len() < 1 + 2 * HANDSHAKE_BYTES {
                return Ok(());
            }
            let answer = self.input.split_to(1 + 2 * HANDSHAKE_BYTES);
            if answer.first() != Some(&VERSION) {
                return Err(SessionError::Malformed);
            }
            // C2 echoes S1.
            self.out.extend_from_slice(answer.get(1..=HANDSHAKE_BYTES).unwrap_or_default());
            self.connect();
        }
        while let Some(message) =
            self.reader.read(&mut self.input).map_err(|_| SessionError::Malformed)?
        {
            self.message(&message)?;
        }
        Ok(())
    }

    fn connect(&mut self) {
        self.state = State::Connecting;
        self.send(ID_CONTROL, SET_CHUNK_SIZE, 0, 0, CHUNK_BYTES.to_be_bytes().to_vec());
        self.writer.set_chunk_size(CHUNK_BYTES);
        let object = Value::object([
            ("app", Value::text(&self.app)),
            ("type", Value::text("nonprivate")),
            ("flashVer", Value::text("FMLE/3.0 (compatible; headwater-loadtest)")),
            ("tcUrl", Value::text(&self.url)),
        ]);
        self.command(0, "connect", CONNECT, &[object]);
    }

    fn message(&mut self, message: &Message) -> Result<(), SessionError> {
        match (message.kind, &*message.payload) {
            (SET_CHUNK_SIZE, [a, b, c, d, ..]) => {
                let bytes = u32::from_be_bytes([*a, *b, *c, *d]) & 0x7fff_ffff;
                self.reader.set_chunk_size(bytes).map_err(|_| SessionError::Malformed)?;
            }
            (USER_CONTROL, payload) => {
                if let Some(stamp) = payload.strip_prefix(&PING_REQUEST) {
                    let answer = [&PING_RESPONSE[..], stamp].concat();
                    self.send(ID_CONTROL, USER_CONTROL, 0, 0, answer);
                }
            }
            (COMMAND_AMF0, payload) => {
                self.answer(&amf0::decode_all(payload).map_err(|_| SessionError::Malformed)?)?
            }
            _ => {}
        }
        Ok(())
    }

    fn answer(&mut self, values: &[Value]) -> Result<(), SessionError> {
        let refused = |info: &Value| {
            let reason: Vec<_> =
                ["code", "description"].iter().filter_map(|name| text(info, name)).collect();
            SessionError::Refused(reason.join(": "))
        };
        let [Value::String(name), rest @ ..] = values else { return Ok(()) };
        match (name.as_str(), rest) {
            ("_result", [Value::Number(CONNECT), ..]) if self.state == State::Connecting => {
                self.state = State::Creating;
                for (name, transaction) in [("releaseStream", 2.0), ("FCPublish", 3.0)] {
                    self.command(0, name, transaction, &[Value::Null, Value::text(&self.key)]);
                }
                self.command(0, "createStream", CREATE_STREAM, &[Value::Null]);
            }
            ("_result", [Value::Number(CREATE_STREAM), _, Value::Number(stream), ..])
                if self.state == State::Creating =>
            {
                self.state = State::Publishing;
                // Message stream ids are small integers.
                self.stream = *stream as u32;
                let arguments = [Value::Null, Value::text(&self.key), Value::text("live")];
                self.command(self.stream, "publish", PUBLISH, &arguments);
            }
            // Errors for legacy commands that a server may not implement.
            ("_error", [Value::Number(transaction), ..])
                if *transaction > CONNECT && *transaction < CREATE_STREAM => {}
            ("_error", [_, _, info, ..]) => return Err(refused(info)),
            ("onStatus", [_, _, info, ..]) => match (text(info, "level"), text(info, "code")) {
                (_, Some("NetStream.Publish.Start")) => self.state = State::Live,
                (Some("error"), _) => return Err(refused(info)),
                (_, Some(code)) if code.ends_with("BadName") || code.ends_with("Denied") => {
                    return Err(refused(info));
                }
                _ => {}
            },
            _ => {}
        }
        Ok(())
    }

    /// Sends metadata and both sequence headers. Call this before the first frame.
    pub(super) fn describe(&mut self, video: &H264Config, audio: Option<&AacConfig>, fps: f64) {
        let metadata = Value::object([
            ("width", Value::Number(f64::from(video.resolution.width))),
            ("height", Value::Number(f64::from(video.resolution.height))),
            ("framerate", Value::Number(fps)),
            ("videocodecid", Value::Number(7.0)),
            ("audiocodecid", Value::Number(if audio.is_some() { 10.0 } else { 0.0 })),
        ]);
        let set = [Value::text("@setDataFrame"), Value::text("onMetaData"), metadata];
        self.send(ID_AUDIO, DATA_AMF0, self.stream, 0, encode_all(&set));
        // Keyframe, AVC; sequence header; composition offset 0.
        let header = [&[0x17, 0, 0, 0, 0][..], &video.to_avcc()].concat();
        self.send(ID_VIDEO, VIDEO, self.stream, 0, header);
        if let Some(audio) = audio {
            // AAC, as FLV always labels it; sequence header.
            let header = [&[0xaf, 0][..], &audio.to_asc()].concat();
            self.send(ID_AUDIO, AUDIO, self.stream, 0, header);
        }
    }

    /// Sends a video frame.
    pub(super) fn video(&mut self, unit: &AccessUnit) {
        let (dts, pts) = (unit.dts / 90, unit.pts / 90);
        let offset = u32::try_from(pts.saturating_sub(dts)).unwrap_or(0);
        let frame = unit.without_parameter_sets();
        let mut payload = Vec::with_capacity(5 + frame.len());
        payload.extend([if unit.keyframe { 0x17 } else { 0x27 }, 1]);
        payload.extend(offset.to_be_bytes().iter().skip(1));
        payload.extend_from_slice(&frame);
        // RTMP timestamps wrap at 2^32.
        self.send(ID_VIDEO, VIDEO, self.stream, dts as u32, payload);
    }

    /// Sends an audio packet with this timestamp in milliseconds.
    pub(super) fn audio(&mut self, at_ms: u64, packet: &[u8]) {
        let payload = [&[0xaf, 1][..], packet].concat();
        self.send(ID_AUDIO, AUDIO, self.stream, at_ms as u32, payload);
    }

    /// Ends the stream.
    pub(super) fn end(&mut self) {
        if self.is_live() {
            let stream = Value::Number(f64::from(self.stream));
            self.command(0, "deleteStream", 0.0, &[Value::Null, stream]);
        }
    }

    fn command(&mut self, stream: u32, name: &str, transaction: f64, arguments: &[Value]) {
        let values = [&[Value::text(name), Value::Number(transaction)], arguments].concat();
        self.send(ID_COMMAND, COMMAND_AMF0, stream, 0, encode_all(&values));
    }

    fn send(&mut self, id: u8, kind: u8, stream: u32, timestamp: u32, payload: impl Into<Bytes>) {
        let message = Message { kind, stream, timestamp, payload: payload.into() };
        self.writer.write(id, &message, &mut self.out);
    }
}

fn encode_all(values: &[Value]) -> Bytes {
    let mut out = BytesMut::new();
    values.iter().for_each(|value| amf0::encode(value, &mut out));
    out.freeze()
}

fn text<'a>(object: &'a Value, name: &str) -> Option<&'a str> {
    object.get(name)?.as_str()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A session after the handshake, and the messages it has sent.
    fn connected() -> (Session, Vec<Message>) {
        let mut session = Session::new("live", "key", "rtmp://h/live");
        assert_eq!(session.take_output().len(), 1 + HANDSHAKE_BYTES);
        let mut answer = vec![VERSION];
        answer.resize(1 + 2 * HANDSHAKE_BYTES, 5);
        session.handle(&answer).unwrap();
        let out = session.take_output();
        assert!(out[..HANDSHAKE_BYTES].iter().all(|byte| *byte == 5), "C2 repeats S1");
        let messages = messages(&out[HANDSHAKE_BYTES..]);
        (session, messages)
    }

    fn messages(bytes: &[u8]) -> Vec<Message> {
        let (mut reader, mut input) = (ChunkReader::new(LIMITS), BytesMut::from(bytes));
        reader.set_chunk_size(CHUNK_BYTES).unwrap();
        std::iter::from_fn(|| reader.read(&mut input).unwrap()).collect()
    }

    fn answer(session: &mut Session, values: &[Value]) -> Result<Vec<Message>, SessionError> {
        let payload = encode_all(values);
        let message = Message { kind: COMMAND_AMF0, stream: 0, timestamp: 0, payload };
        let mut bytes = BytesMut::new();
        ChunkWriter::default().write(3, &message, &mut bytes);
        session.handle(&bytes)?;
        Ok(messages(&session.take_output()))
    }

    fn names(messages: &[Message]) -> Vec<Value> {
        messages
            .iter()
            .filter_map(|m| amf0::decode_all(&m.payload).unwrap().into_iter().next())
            .collect()
    }

    fn status(code: &str, level: &str) -> [Value; 4] {
        let info = Value::object([("level", Value::text(level)), ("code", Value::text(code))]);
        [Value::text("onStatus"), Value::Number(0.0), Value::Null, info]
    }

    #[test]
    fn a_stream_is_published_in_the_order_of_encoders() {
        let (mut session, sent) = connected();
        assert_eq!(sent[0].kind, SET_CHUNK_SIZE);
        assert_eq!(names(&sent[1..]), [Value::text("connect")]);
        let result = [Value::text("_result"), Value::Number(CONNECT), Value::Null, Value::Null];
        let sent = answer(&mut session, &result).unwrap();
        let expected = ["releaseStream", "FCPublish", "createStream"].map(Value::text);
        assert_eq!(names(&sent), expected);
        let created =
            [Value::text("_result"), Value::Number(CREATE_STREAM), Value::Null, Value::Number(3.0)];
        let sent = answer(&mut session, &created).unwrap();
        assert_eq!((names(&sent), sent[0].stream), (vec![Value::text("publish")], 3));
        assert!(!session.is_live());
        answer(&mut session, &status("NetStream.Publish.Start", "status")).unwrap();
        assert!(session.is_live());
    }

    #[test]
    fn a_refusal_reports_the_servers_reason() {
        let (mut session, _) = connected();
        let refusal = status("NetStream.Publish.BadName", "error");
        let error = answer(&mut session, &refusal).unwrap_err();
        assert_eq!(error.to_string(), "the server refused: NetStream.Publish.BadName");
    }

    #[test]
    fn a_ping_is_answered() {
        let (mut session, _) = connected();
        let payload = Bytes::from_static(&[0, 6, 1, 2, 3, 4]);
        let ping = Message { kind: USER_CONTROL, stream: 0, timestamp: 0, payload };
        let mut bytes = BytesMut::new();
        ChunkWriter::default().write(2, &ping, &mut bytes);
        session.handle(&bytes).unwrap();
        assert_eq!(messages(&session.take_output())[0].payload[..], [0, 7, 1, 2, 3, 4]);
    }

    #[test]
    fn a_server_of_another_protocol_is_recognized() {
        let mut session = Session::new("a", "b", "c");
        let other = vec![b'H'; 1 + 2 * HANDSHAKE_BYTES];
        assert_eq!(session.handle(&other), Err(SessionError::Malformed));
    }
}
