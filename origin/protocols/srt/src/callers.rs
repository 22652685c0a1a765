//! Resolves an SRT caller's stream id to a stream to publish or play.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use headwater_access::{Access, AccessRequest, Action, Credentials, Protocol};
use headwater_live::ingest::Publisher;
use headwater_live::sessions::{Role, SessionHandle, SessionInfo, Sessions};
use headwater_live::streams::{IngestRole, Streams};
use headwater_media::Broadcast;

use super::options::SrtOptions;
use super::streamid::{Mode, StreamId, StreamIdError};

/// A caller without a stream id never replaces a publisher that was active this recently, whatever
/// the takeover policy.
const DEFAULT_STREAM_TAKEOVER_AFTER: Duration = Duration::from_secs(2);

/// The `protocol` of a session with `role=link`.
pub const LINK_PROTOCOL: &str = "srt-link";

/// A caller whose handshake is not answered yet.
pub(super) struct PendingCaller {
    pub(super) key_length: u8,
    pub(super) user: Option<String>,
    pub(super) handle: Arc<SessionHandle>,
}

/// What a caller is granted.
pub(super) enum Grant {
    Publish(Box<Publisher>),
    Play(Broadcast),
    /// The default stream, once the caller sends data: until then it may be a player without a
    /// stream id.
    Default,
    /// One of several links with the same transport stream.
    Link,
}

/// Why a caller is refused: an HTTP status, and a text with cause and remedy.
pub(super) struct Refusal {
    pub(super) status: u16,
    pub(super) detail: String,
}

impl Refusal {
    pub(super) fn new(status: u16, detail: impl ToString) -> Self {
        Self { status, detail: detail.to_string() }
    }
}

/// What a caller asks for.
pub(super) struct Request {
    pub(super) id: StreamId,
    credentials: Credentials,
    /// It sent no stream id, so `id` names the default stream.
    is_default: bool,
    role: Option<IngestRole>,
    is_link: bool,
}

/// Parses a stream id.
pub(super) fn parse_request(
    stream_id: &[u8],
    options: &SrtOptions,
    streams: &Streams,
) -> Result<Request, Refusal> {
    match (StreamId::parse_with_credentials(stream_id), &options.default_stream) {
        (Err(StreamIdError::Missing), Some(stream)) => {
            let is_live = match streams.silence(stream) {
                Some(silence) => silence < DEFAULT_STREAM_TAKEOVER_AFTER,
                None => streams.is_published_elsewhere(stream),
            };
            if is_live && !streams.is_on_fallback(stream) {
                let detail =
                    format!("{stream} is already live: to play it, set streamid=read:{stream}");
                return Err(Refusal::new(409, detail));
            }
            let id = StreamId::publishing(stream.clone());
            Ok(Request {
                id,
                credentials: Credentials::default(),
                is_default: true,
                role: None,
                is_link: false,
            })
        }
        (Ok((id, credentials)), _) => {
            let text = headwater_access::request::percent_decoded(
                str::from_utf8(stream_id).unwrap_or_default().trim_end_matches('\0'),
            );
            let is_link = id.mode == Mode::Publish
                && text.split(['&', ',', '?', ':']).any(|pair| pair == "role=link");
            Ok(Request {
                id,
                credentials,
                is_default: false,
                role: IngestRole::in_query(&text),
                is_link,
            })
        }
        (Err(error), _) => Err(Refusal::new(error.status(), error)),
    }
}

/// Asks access control, opens the caller's session and looks up its stream.
pub(super) async fn admit(
    (access, sessions, streams): (&Access, &Sessions, &Streams),
    request: Request,
    peer: SocketAddr,
    key_length: u8,
) -> Result<(PendingCaller, Grant), Refusal> {
    let Request { id, credentials, is_default, role: ingest_role, is_link } = request;
    let (action, role) = match id.mode {
        Mode::Publish => (Action::Publish, Role::Publisher),
        Mode::Request => (Action::Play, Role::Viewer),
    };
    let question = AccessRequest::new(action, Some(&id.stream), Protocol::Srt, peer.ip());
    let ticket = access.admit(question.with(credentials)).await.map_err(|refusal| {
        // SRT has no 1429; 1402 is "overload".
        Refusal::new(if refusal.status() == 429 { 402 } else { refusal.status() }, refusal)
    })?;
    let protocol = if is_link { LINK_PROTOCOL } else { "srt" };
    let info = SessionInfo { role, protocol, stream: id.stream.clone(), peer };
    let handle = sessions.open_admitted(info, ticket).map_err(|full| Refusal::new(503, full))?;
    let grant = match (is_default, is_link) {
        (true, _) => Grant::Default,
        (_, true) => Grant::Link,
        _ => resolve(streams, (&id, ingest_role), &handle).await?,
    };
    Ok((PendingCaller { key_length, user: id.user, handle: Arc::new(handle) }, grant))
}

/// Starts publishing the requested stream, or looks it up for playback.
pub(super) async fn resolve(
    streams: &Streams,
    (request, role): (&StreamId, Option<IngestRole>),
    handle: &SessionHandle,
) -> Result<Grant, Refusal> {
    match request.mode {
        Mode::Publish => match streams.publish_as(&request.stream, handle, role).await {
            Ok(publisher) => Ok(Grant::Publish(Box::new(publisher))),
            Err(error) if error.is_busy() => Err(Refusal::new(409, error)),
            Err(error) if error.is_relay() => Err(Refusal::new(403, error)),
            Err(error) => Err(Refusal::new(503, error)),
        },
        Mode::Request => streams.wait(&request.stream, streams.demand(&request.stream)).await.map(Grant::Play).ok_or_else(|| {
            let name = &request.stream;
            let why = format!(
                "stream {name} is not live: to publish, add m=publish to the stream id or use publish:{name}"
            );
            Refusal::new(404, why)
        }),
    }
}
