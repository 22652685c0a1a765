//! Resolves an SRT caller's stream id to a stream to publish or play.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use headwater_live::ingest::Publisher;
use headwater_live::sessions::SessionHandle;
use headwater_live::streams::Streams;
use headwater_media::Broadcast;

use super::options::SrtOptions;
use super::streamid::{Mode, StreamId, StreamIdError};

/// A caller without a stream id never replaces a publisher that was active this recently, whatever
/// the takeover policy.
const DEFAULT_STREAM_TAKEOVER_AFTER: Duration = Duration::from_secs(2);

/// A caller whose handshake is not answered yet.
pub(super) struct PendingCaller {
    pub(super) peer: SocketAddr,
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

/// Parses a stream id. The flag is true if there was none and the default stream is used.
pub(super) fn parse_request(
    stream_id: &[u8],
    options: &SrtOptions,
    streams: &Streams,
) -> Result<(StreamId, bool), Refusal> {
    match (StreamId::parse(stream_id), &options.default_stream) {
        (Err(StreamIdError::Missing), Some(stream)) => {
            let is_live = match streams.silence(stream) {
                Some(silence) => silence < DEFAULT_STREAM_TAKEOVER_AFTER,
                None => streams.is_published_elsewhere(stream),
            };
            if is_live {
                let detail =
                    format!("{stream} is already live: to play it, set streamid=read:{stream}");
                return Err(Refusal::new(409, detail));
            }
            Ok((StreamId::publishing(stream.clone()), true))
        }
        (request, _) => Ok((request.map_err(|error| Refusal::new(error.status(), error))?, false)),
    }
}

/// Starts publishing the requested stream, or looks it up for playback.
pub(super) async fn resolve(
    streams: &Streams,
    request: &StreamId,
    handle: &SessionHandle,
) -> Result<Grant, Refusal> {
    match request.mode {
        Mode::Publish => match streams.publish(&request.stream, handle).await {
            Ok(publisher) => Ok(Grant::Publish(Box::new(publisher))),
            Err(error) if error.is_busy() => Err(Refusal::new(409, error)),
            Err(error) if error.is_relay() => Err(Refusal::new(403, error)),
            Err(error) => Err(Refusal::new(503, error)),
        },
        Mode::Request => streams.find(&request.stream).map(Grant::Play).ok_or_else(|| {
            let name = &request.stream;
            let why = format!(
                "stream {name} is not live: to publish, add m=publish to the stream id or use publish:{name}"
            );
            Refusal::new(404, why)
        }),
    }
}
