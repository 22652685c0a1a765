//! Sans-I/O state machine of one publisher's RTMP connection.
//!
//! Pass received bytes to [`Session::handle`] until it returns `None`, and send
//! [`Session::take_output`] after every call. Respond to [`Event::Publish`] with
//! [`Session::accept`] or [`Session::refuse`] before the next call.

use bytes::{Bytes, BytesMut};
use headwater_media::StreamName;

use super::amf0::{self, Value};
use super::chunk::{ChunkLimits, ChunkReader, Message};
use super::data::{self, DataMessage};
use super::error::RtmpError;
use super::handshake::Handshake;
use super::reply::{Replies, kind, user_control};
use super::{login, target};

/// Maximum `createStream` commands per connection. Encoders need one.
const STREAMS_MAX: u32 = 16;
/// Maximum commands without media in between. Encoders send about ten.
const COMMANDS_MAX: u32 = 256;
/// Maximum size of commands, metadata, and any message before a publish is accepted. Encoders send
/// less than 2 KiB.
const COMMAND_BYTES_MAX: usize = 64 * 1024;
/// Maximum bytes of incomplete messages before a publish is accepted.
const COMMAND_BUFFERED_BYTES_MAX: usize = 256 * 1024;
/// Acknowledgement window unless the client sets one.
const ACK_WINDOW_DEFAULT: u32 = 2_500_000;
/// Smallest window honoured: at most one 16-byte acknowledgement per 2 KiB.
const ACK_WINDOW_MIN: u32 = 4_096;
/// Maximum bytes between acknowledgements, whatever the window. Some encoders disconnect after 30 s
/// of silence, and static video fills a window slowly.
const ACK_BYTES_MAX: u32 = 128 << 10;

/// Maximum ad cues and events per read.
const DATA_MESSAGES_MAX: usize = 256;

/// Limits of a session.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SessionLimits {
    /// Maximum message size in bytes once a publish is accepted.
    pub message_bytes: usize,
    /// Maximum bytes of incomplete messages across all chunk streams.
    pub buffered_bytes: usize,
    /// Maximum chunk streams.
    pub chunk_streams: usize,
}

/// A pending publish request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PublishRequest {
    /// `{app}/{key}`.
    pub name: StreamName,
    /// The token in the URL, if there is one.
    pub token: Option<String>,
}

/// Why a publish is refused; each has a status code that encoders show.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Refusal {
    /// The name is in use or invalid: `NetStream.Publish.BadName`.
    BadName,
    /// The client may not publish it: `NetStream.Publish.Denied`.
    Denied,
    /// The server is at capacity: `NetStream.Publish.Failed`.
    Unavailable,
}

impl Refusal {
    fn code(self) -> &'static str {
        match self {
            Self::BadName => "NetStream.Publish.BadName",
            Self::Denied => "NetStream.Publish.Denied",
            Self::Unavailable => "NetStream.Publish.Failed",
        }
    }
}

/// An action of the client.
#[derive(Debug, Clone, PartialEq)]
pub enum Event {
    /// A publish request. Respond before the next call of [`Session::handle`].
    Publish(PublishRequest),
    /// `onMetaData`: an object.
    Metadata(Value),
    /// A video tag's body and its time in milliseconds, wrapping at 2^32.
    Video(u32, Bytes),
    /// An audio tag's body and its time in milliseconds, wrapping at 2^32.
    Audio(u32, Bytes),
    /// The client ended its stream and may publish another.
    Unpublished,
    /// The client was refused with a status, for this reason. Close the connection.
    Close(String),
}

/// What a server has sent to a client.
pub(crate) enum Received {
    Command(Vec<Value>),
    Media(Event),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    /// Before `connect`.
    New,
    /// A `connect` waits for the driver to say whether the client must log in.
    Connecting,
    /// Not publishing. After an earlier publish, trailing media is tolerated.
    Idle { published: bool },
    /// A publish on this message stream awaits a decision.
    Pending(u32),
    /// Publishing on this message stream.
    Live(u32),
    /// Closed by a status.
    Closed,
}

/// The protocol state of one connection.
#[derive(Debug)]
pub struct Session {
    handshake: Option<Handshake>,
    reader: ChunkReader,
    replies: Replies,
    limits: SessionLimits,
    state: State,
    app: String,
    tc_url: String,
    /// The query of `connect`, and then of the latest publish request.
    query: String,
    /// Set if clients must log in at `connect`.
    nonce: Option<String>,
    /// Whether the driver decides that for each `connect`.
    defers_connect: bool,
    connect_transaction: f64,
    streams: u32,
    commands: u32,
    aggregate: Option<Aggregate>,
    received: u32,
    unacknowledged: u32,
    ack_window: u32,
    data: Vec<DataMessage>,
}

/// An aggregate message being split.
#[derive(Debug)]
struct Aggregate {
    rest: Bytes,
    /// Offset for the timestamps of its tags.
    offset: u32,
}

impl Session {
    /// A session before its handshake. `seed` fills the handshake and need not be secret.
    #[must_use]
    pub fn new(limits: SessionLimits, seed: u64) -> Self {
        Self {
            handshake: Some(Handshake::new(seed)),
            reader: ChunkReader::new(before_publish(&limits)),
            replies: Replies::default(),
            limits,
            state: State::New,
            app: String::new(),
            tc_url: String::new(),
            query: String::new(),
            nonce: None,
            defers_connect: false,
            connect_transaction: 0.0,
            streams: 0,
            commands: 0,
            aggregate: None,
            received: 0,
            unacknowledged: 0,
            ack_window: ACK_WINDOW_DEFAULT,
            data: Vec::new(),
        }
    }

    /// The receiving half of a client, after its handshake: takes media, and leaves commands alone.
    pub(crate) fn of_client(limits: SessionLimits) -> Self {
        let reader = ChunkReader::new(publishing(&limits));
        Self { handshake: None, reader, state: State::Live(0), ..Self::new(limits, 0) }
    }

    pub(crate) fn replies(&mut self) -> &mut Replies {
        &mut self.replies
    }

    /// [`Self::handle`] for a client.
    pub(crate) fn next_for_client(
        &mut self,
        input: &mut BytesMut,
    ) -> Result<Option<Received>, RtmpError> {
        loop {
            if let Some(event) = self.next_of_aggregate()? {
                return Ok(Some(Received::Media(event)));
            }
            let Some(message) = self.reader.read(input)? else { return Ok(None) };
            let command = match message.kind {
                kind::COMMAND_AMF0 => &message.payload,
                kind::COMMAND_AMF3 => without_wrapper(&message.payload),
                _ => match self.message(message)? {
                    Some(event) => return Ok(Some(Received::Media(event))),
                    None => continue,
                },
            };
            return Ok(Some(Received::Command(amf0::decode_all(command)?)));
        }
    }

    /// Makes clients without credentials log in at `connect`, with this nonce.
    pub fn require_login(&mut self, nonce: String) {
        self.nonce = Some(nonce);
    }

    /// Makes [`Self::handle`] stop at `connect`, until [`Self::answer_connect`].
    pub(crate) fn defer_connect(&mut self) {
        self.defers_connect = true;
    }

    pub(crate) fn is_connecting(&self) -> bool {
        self.state == State::Connecting
    }

    pub(crate) fn app(&self) -> &str {
        &self.app
    }

    /// Accepts the `connect`, or with a `nonce` tells a client without credentials to log in.
    pub(crate) fn answer_connect(&mut self, nonce: Option<&str>) -> Option<Event> {
        let transaction = self.connect_transaction;
        if let Some(challenge) = nonce.and_then(|nonce| login::rejection(&self.query, nonce)) {
            self.state = State::Closed;
            self.replies.error(transaction, "NetConnection.Connect.Rejected", &challenge);
            let why = "asked for a user and a password; an encoder that has them connects again";
            return Some(Event::Close(why.into()));
        }
        self.state = State::Idle { published: false };
        self.replies.connected(transaction);
        None
    }

    /// The queries of the stream key and the server URL, which carry the credentials.
    #[must_use]
    pub fn query(&self) -> &str {
        &self.query
    }

    /// Bytes to send, in order.
    pub fn take_output(&mut self) -> Bytes {
        self.replies.take()
    }

    /// The ad cues and events since the last call.
    pub(crate) fn take_data(&mut self) -> Vec<DataMessage> {
        std::mem::take(&mut self.data)
    }

    /// Whether a publish is in progress.
    #[must_use]
    pub fn is_live(&self) -> bool {
        matches!(self.state, State::Live(_))
    }

    /// Counts received bytes for acknowledgements (RTMP 1.0 §5.4.3). Call once per read, before
    /// [`Self::handle`].
    pub fn received(&mut self, bytes: usize) {
        let bytes = u32::try_from(bytes).unwrap_or(u32::MAX);
        self.received = self.received.wrapping_add(bytes);
        self.unacknowledged = self.unacknowledged.saturating_add(bytes);
        // At half the window, so that a strict sender never stalls on the last byte.
        let due = (self.ack_window / 2).min(ACK_BYTES_MAX);
        if self.handshake.is_none() && self.unacknowledged >= due {
            self.unacknowledged = 0;
            self.replies.acknowledge(self.received);
        }
    }

    /// Consumes `input` up to the next event. `None` means that more input is needed; at most a
    /// partial handshake packet or chunk header then remains in `input`.
    ///
    /// # Errors
    /// If the client violates the protocol. Close the connection.
    pub fn handle(&mut self, input: &mut BytesMut) -> Result<Option<Event>, RtmpError> {
        if let Some(handshake) = &mut self.handshake {
            if !handshake.handle(input, self.replies.raw())? {
                return Ok(None);
            }
            self.handshake = None;
        }
        loop {
            if matches!(self.state, State::Connecting | State::Pending(_) | State::Closed) {
                return Ok(None);
            }
            if let Some(event) = self.next_of_aggregate()? {
                return Ok(Some(event));
            }
            let Some(message) = self.reader.read(input)? else { return Ok(None) };
            if let Some(event) = self.message(message)? {
                return Ok(Some(event));
            }
        }
    }

    /// Accepts the pending publish.
    pub fn accept(&mut self) {
        let State::Pending(stream) = self.state else { return };
        self.state = State::Live(stream);
        self.reader.set_limits(publishing(&self.limits));
        self.replies.user_control(user_control::STREAM_BEGIN, stream.to_be_bytes());
        let code = "NetStream.Publish.Start";
        self.replies.status(stream, "status", code, "The stream is being published.");
    }

    /// Refuses the pending publish. Send the output, then close.
    pub fn refuse(&mut self, refusal: Refusal, why: &str) {
        let State::Pending(stream) = self.state else { return };
        self.state = State::Closed;
        self.replies.status(stream, "error", refusal.code(), why);
    }

    /// Ends a live publish from the server's side. Send the output, then close.
    pub fn end(&mut self, refusal: Option<Refusal>, why: &str) {
        let State::Live(stream) = self.state else { return };
        self.state = State::Closed;
        match refusal {
            Some(refusal) => self.replies.status(stream, "error", refusal.code(), why),
            None => {
                self.replies.status(stream, "status", "NetStream.Unpublish.Success", why);
            }
        }
    }

    fn message(&mut self, message: Message) -> Result<Option<Event>, RtmpError> {
        let Message { kind, stream, timestamp, payload } = message;
        match kind {
            kind::SET_CHUNK_SIZE => self.reader.set_chunk_size(number(kind, &payload)?)?,
            kind::ABORT => self.reader.abort(number(kind, &payload)?),
            kind::WINDOW_ACK_SIZE => {
                self.ack_window = number(kind, &payload)?.max(ACK_WINDOW_MIN);
            }
            kind::ACKNOWLEDGEMENT | kind::SET_PEER_BANDWIDTH => drop(number(kind, &payload)?),
            kind::USER_CONTROL => self.user_control(&payload)?,
            kind::AUDIO | kind::VIDEO | kind::AGGREGATE => {
                return self.media(kind, timestamp, payload);
            }
            kind::DATA_AMF0 | kind::DATA_AMF3 => return Ok(self.data(kind, timestamp, &payload)),
            kind::COMMAND_AMF0 => return self.command(stream, &payload),
            kind::COMMAND_AMF3 => return self.command(stream, without_wrapper(&payload)),
            // Ingest needs neither shared objects nor unknown types.
            _ => {}
        }
        Ok(None)
    }

    fn user_control(&mut self, payload: &[u8]) -> Result<(), RtmpError> {
        let Some((event, rest)) = payload.split_first_chunk::<2>() else {
            return Err(RtmpError::ShortMessage(kind::USER_CONTROL));
        };
        if u16::from_be_bytes(*event) == user_control::PING_REQUEST {
            let Some(value) = rest.first_chunk::<4>() else {
                return Err(RtmpError::ShortMessage(kind::USER_CONTROL));
            };
            self.replies.user_control(user_control::PING_RESPONSE, *value);
        }
        Ok(())
    }

    fn media(&mut self, kind: u8, time: u32, body: Bytes) -> Result<Option<Event>, RtmpError> {
        match self.state {
            State::Live(_) => {}
            State::Idle { published: true } => return Ok(None),
            _ => return Err(RtmpError::WrongOrder { command: "media", needs: "publish" }),
        }
        match kind {
            // An empty tag is only a keep-alive.
            _ if body.is_empty() => Ok(None),
            kind::VIDEO | kind::AUDIO => {
                // Some encoders send a command every minute, for days.
                self.commands = 0;
                let event = if kind == kind::VIDEO { Event::Video } else { Event::Audio };
                Ok(Some(event(time, body)))
            }
            _ => {
                let first = super::flv::tag_header(&body)
                    .ok_or(RtmpError::ShortMessage(kind::AGGREGATE))?;
                let offset = time.wrapping_sub(first.timestamp);
                self.aggregate = Some(Aggregate { rest: body, offset });
                self.next_of_aggregate()
            }
        }
    }

    /// The next audio or video tag of the current aggregate message (RTMP 1.0 §7.1.6).
    fn next_of_aggregate(&mut self) -> Result<Option<Event>, RtmpError> {
        while let Some(aggregate) = &mut self.aggregate {
            if aggregate.rest.is_empty() {
                self.aggregate = None;
                break;
            }
            let Some((tag, body)) = super::flv::split_tag(&mut aggregate.rest) else {
                return Err(RtmpError::ShortMessage(kind::AGGREGATE));
            };
            let time = tag.timestamp.wrapping_add(aggregate.offset);
            match tag.kind {
                kind::VIDEO | kind::AUDIO => {
                    if let Some(event) = self.media(tag.kind, time, body)? {
                        return Ok(Some(event));
                    }
                }
                kind::DATA_AMF0 => drop(self.script_tag(time, &body)),
                _ => {}
            }
        }
        Ok(None)
    }

    /// The body of a data tag in an FLV file.
    pub(crate) fn script_tag(&mut self, time: u32, body: &[u8]) -> Option<Event> {
        self.data(kind::DATA_AMF0, time, body)
    }

    /// A data message that cannot be used does not end the session.
    fn data(&mut self, kind: u8, time: u32, payload: &[u8]) -> Option<Event> {
        if !self.is_live() {
            return None;
        }
        let payload = if kind == kind::DATA_AMF3 { without_wrapper(payload) } else { payload };
        let values =
            (payload.len() <= COMMAND_BYTES_MAX).then(|| amf0::decode_all(payload).ok()).flatten();
        let Some(values) = values else {
            self.keep(DataMessage::Dropped("it is too large, or not AMF0"));
            return None;
        };
        let prefixes = values.iter().take_while(|value| value.as_str() == Some(data::KEPT)).count();
        let (name, arguments) = values[prefixes..].split_first()?;
        if name.as_str()? == "onMetaData" {
            return arguments.first().cloned().map(Event::Metadata);
        }
        self.keep(DataMessage::read(name.as_str()?, arguments, (time, prefixes > 0))?);
        None
    }

    fn keep(&mut self, message: DataMessage) {
        match self.data.get_mut(DATA_MESSAGES_MAX - 1) {
            Some(last) => *last = DataMessage::Dropped("too many came at once"),
            None => self.data.push(message),
        }
    }

    fn command(&mut self, stream: u32, payload: &[u8]) -> Result<Option<Event>, RtmpError> {
        self.commands += 1;
        if self.commands > COMMANDS_MAX {
            return Err(RtmpError::TooManyCommands(COMMANDS_MAX));
        }
        if payload.len() > COMMAND_BYTES_MAX {
            let (length, max) = (payload.len(), COMMAND_BYTES_MAX);
            return Err(RtmpError::MessageTooLong { length, max });
        }
        let values = amf0::decode_all(payload)?;
        let name = values.first().and_then(Value::as_str).unwrap_or_default();
        let transaction = values.get(1).and_then(Value::as_number).unwrap_or_default();
        let argument = values.get(3);
        if self.state == State::New && name != "connect" {
            return Err(RtmpError::WrongOrder { command: "a command", needs: "connect" });
        }
        match name {
            "connect" => return self.connect(transaction, values.get(2)),
            "createStream" => {
                self.streams += 1;
                if self.streams > STREAMS_MAX {
                    return Err(RtmpError::TooManyStreams(STREAMS_MAX));
                }
                self.replies.result(transaction, Value::Number(f64::from(self.streams)));
            }
            "_checkbw" => self.replies.result(transaction, Value::Null),
            // Cameras that use the SRS client library accept only this reply.
            "releaseStream" => self.replies.result(transaction, Value::Undefined),
            "FCPublish" => {
                self.replies.result(transaction, Value::Undefined);
                self.flash_status("onFCPublish", "NetStream.Publish.Start", argument);
            }
            "getStreamLength" => self.replies.result(transaction, Value::Number(0.0)),
            "publish" => return self.publish(stream, argument),
            "FCUnpublish" => {
                self.replies.result(transaction, Value::Undefined);
                self.flash_status("onFCUnpublish", "NetStream.Unpublish.Success", argument);
                return Ok(self.unpublish());
            }
            "deleteStream" | "closeStream" => return Ok(self.unpublish()),
            "play" | "play2" => return Ok(Some(self.refuse_play(stream))),
            // Ignore statuses, and responses to requests that we never send.
            "_result" | "_error" | "onStatus" => {}
            _ if transaction != 0.0 => {
                let why = "Unknown command: this server only accepts publishers.";
                self.replies.error(transaction, "NetConnection.Call.Failed", why);
            }
            _ => {}
        }
        Ok(None)
    }

    fn connect(
        &mut self,
        transaction: f64,
        object: Option<&Value>,
    ) -> Result<Option<Event>, RtmpError> {
        if self.state != State::New {
            return Err(RtmpError::WrongOrder { command: "connect", needs: "a new connection" });
        }
        let text = |name| object.and_then(|object| object.get(name)).and_then(Value::as_str);
        let app = text("app").unwrap_or_default();
        let tc_url = text("tcUrl").unwrap_or_default();
        let refused = if app.len() > target::TEXT_BYTES_MAX || tc_url.len() > target::TEXT_BYTES_MAX
        {
            Some(format!("app and tcUrl are limited to {} bytes", target::TEXT_BYTES_MAX))
        } else {
            target::check_app(app).err().map(|error| error.to_string())
        };
        if let Some(why) = refused {
            self.state = State::Closed;
            self.replies.error(transaction, "NetConnection.Connect.Rejected", &why);
            return Ok(Some(Event::Close(why)));
        }
        self.query = target::query("", app, tc_url);
        self.app = app.to_owned();
        self.tc_url = tc_url.to_owned();
        (self.state, self.connect_transaction) = (State::Connecting, transaction);
        if self.defers_connect {
            return Ok(None);
        }
        let nonce = self.nonce.clone();
        Ok(self.answer_connect(nonce.as_deref()))
    }

    fn publish(&mut self, stream: u32, key: Option<&Value>) -> Result<Option<Event>, RtmpError> {
        if self.is_live() {
            let why = "This connection is already publishing: open another for a second stream.";
            self.replies.status(stream, "error", Refusal::BadName.code(), why);
            return Ok(None);
        }
        if stream == 0 || stream > self.streams {
            return Err(RtmpError::WrongOrder { command: "publish", needs: "createStream" });
        }
        self.state = State::Pending(stream);
        let key = key.and_then(Value::as_str).unwrap_or_default();
        let name = if key.len() > target::TEXT_BYTES_MAX {
            Err(format!("a stream key is limited to {} bytes", target::TEXT_BYTES_MAX))
        } else {
            target::stream_name(&self.app, key).map_err(|error| error.to_string())
        };
        match name {
            Ok(name) => {
                let token = target::token(key, &self.app, &self.tc_url);
                self.query = target::query(key, &self.app, &self.tc_url);
                Ok(Some(Event::Publish(PublishRequest { name, token })))
            }
            Err(why) => {
                self.refuse(Refusal::BadName, &why);
                Ok(Some(Event::Close(why)))
            }
        }
    }

    fn unpublish(&mut self) -> Option<Event> {
        let State::Live(stream) = self.state else { return None };
        self.state = State::Idle { published: true };
        self.aggregate = None;
        let code = "NetStream.Unpublish.Success";
        self.replies.status(stream, "status", code, "The stream has ended.");
        Some(Event::Unpublished)
    }

    fn refuse_play(&mut self, stream: u32) -> Event {
        self.state = State::Closed;
        let why = "RTMP playback is not supported: use WHEP (WebRTC) or HLS.";
        self.replies.status(stream, "error", "NetStream.Play.Failed", why);
        Event::Close(why.to_owned())
    }

    /// `onFCPublish` and `onFCUnpublish`, which some encoders wait for.
    fn flash_status(&mut self, command: &str, code: &str, key: Option<&Value>) {
        let shown: String =
            key.and_then(Value::as_str).unwrap_or_default().chars().take(64).collect();
        let shown = shown.split('?').next().unwrap_or_default();
        let info =
            Value::object([("code", Value::text(code)), ("description", Value::text(shown))]);
        self.replies.command(0, &[Value::text(command), Value::Number(0.0), Value::Null, info]);
    }
}

fn before_publish(limits: &SessionLimits) -> ChunkLimits {
    ChunkLimits {
        streams: limits.chunk_streams,
        message_bytes: limits.message_bytes.min(COMMAND_BYTES_MAX),
        buffered_bytes: limits.buffered_bytes.min(COMMAND_BUFFERED_BYTES_MAX),
    }
}

fn publishing(limits: &SessionLimits) -> ChunkLimits {
    ChunkLimits {
        streams: limits.chunk_streams,
        message_bytes: limits.message_bytes,
        buffered_bytes: limits.buffered_bytes,
    }
}

/// The 32-bit value of a control message.
fn number(kind: u8, payload: &[u8]) -> Result<u32, RtmpError> {
    let bytes = payload.first_chunk::<4>().ok_or(RtmpError::ShortMessage(kind))?;
    Ok(u32::from_be_bytes(*bytes))
}

/// AMF3's command and data messages start with a format byte, 0 where AMF0 follows.
fn without_wrapper(payload: &[u8]) -> &[u8] {
    payload.strip_prefix(&[0]).unwrap_or(payload)
}

#[cfg(test)]
mod tests;
