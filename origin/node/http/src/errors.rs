//! Error responses that several routes share.

use headwater_access::request::HttpRequest;
use headwater_access::{Access, Refusal};
use headwater_live::sessions::OpenError;
use headwater_media::StreamName;
use http::StatusCode;
use http::header::WWW_AUTHENTICATE;

use crate::Problem;

/// 503 for a new viewer under `[limits] uplink_load`.
pub fn uplink_full() -> Problem {
    metrics::counter!("headwater_viewers_refused_total").increment(1);
    limit_reached(
        "this node's uplink is full ([limits] uplink_load): try another node, or later",
        5,
    )
}

/// 503 for a new viewer under `[limits] memory_load`.
pub fn memory_full() -> Problem {
    metrics::counter!("headwater_viewers_refused_total").increment(1);
    limit_reached(
        "this node's memory is full ([limits] memory_load): try another node, or later",
        5,
    )
}

/// 404 for a session.
pub fn no_such_session() -> Problem {
    Problem::new(
        StatusCode::NOT_FOUND,
        "session-not-found",
        "Session not found",
        "there is no such session, or it has ended",
    )
}

/// 404 for a stream that is published on another node and not relayed to this one.
pub fn published_elsewhere(name: &StreamName) -> Problem {
    let detail = format!(
        "{name} is published on another node and has no viewers here; \
         `headwater cluster explain {name}` shows where it is"
    );
    Problem::new(StatusCode::NOT_FOUND, "stream-not-found", "Stream not found", detail)
}

/// 503 from a relay whose directory may be out of date.
pub fn without_origin(name: &StreamName) -> Problem {
    let detail = format!(
        "this relay reaches no origin, so it cannot tell whether {name} is live; try another node"
    );
    Problem::new(StatusCode::SERVICE_UNAVAILABLE, "media-not-ready", "Media not ready", detail)
        .retry_after(1)
}

/// 404 for a stream that is not live.
pub fn no_such_stream(name: &StreamName) -> Problem {
    let detail = format!("{name} has no publisher; try again when it is live");
    Problem::new(StatusCode::NOT_FOUND, "stream-not-found", "Stream not found", detail)
        .retry_after(2)
}

/// 404 for a stream with a publisher but no playable track.
pub fn nothing_to_play(name: &StreamName, warnings: &[String]) -> Problem {
    let why = match warnings {
        [] => "its publisher has sent no audio or video yet".to_owned(),
        warnings => warnings.join("; "),
    };
    let detail = format!("{name} is published, but has nothing to play: {why}");
    Problem::new(StatusCode::NOT_FOUND, "stream-not-found", "Nothing to play", detail)
        .retry_after(2)
}

/// 404 for a live stream with only unsupported codecs; `why` says what to change.
pub fn unsupported_codecs(why: &str) -> Problem {
    let detail = format!("the stream uses only unsupported codecs: {why}");
    Problem::new(StatusCode::NOT_FOUND, "codec-not-carried", "Codec not carried", detail)
}

/// 503 for a remote stream that has not reached this node yet.
pub fn not_relayed_yet(name: &StreamName) -> Problem {
    let detail =
        format!("{name} is published on another node and has not reached this one yet; try again");
    Problem::new(StatusCode::SERVICE_UNAVAILABLE, "media-not-ready", "Media not ready", detail)
        .retry_after(1)
}

/// 503 for a node at its session limit.
pub fn session_limit(error: OpenError) -> Problem {
    limit_reached(error.to_string(), 2)
}

/// 503 for a limit that may have room again after `retry_seconds`.
pub fn limit_reached(detail: impl Into<String>, retry_seconds: u32) -> Problem {
    Problem::new(StatusCode::SERVICE_UNAVAILABLE, "limit-reached", "Limit reached", detail)
        .retry_after(retry_seconds)
}

/// 415 for a request body.
pub fn unsupported_media_type(detail: impl Into<String>) -> Problem {
    let status = StatusCode::UNSUPPORTED_MEDIA_TYPE;
    Problem::new(status, "unsupported-media-type", "Unsupported media type", detail)
}

/// 400 for a body that cannot be read or parsed.
pub fn malformed_body(detail: impl Into<String>) -> Problem {
    Problem::new(StatusCode::BAD_REQUEST, "malformed-body", "Malformed body", detail)
}

/// The response to a refusal by access control.
pub fn refused(refusal: &Refusal, request: HttpRequest<'_>, access: &Access) -> Problem {
    let status = StatusCode::from_u16(refusal.status()).unwrap_or(StatusCode::FORBIDDEN);
    let (slug, title) = refusal.problem();
    let problem = Problem::new(status, slug, title, refusal.to_string()).offering(refusal.offer());
    match refusal.retry_after() {
        Some(seconds) => problem.retry_after(seconds),
        None if status == StatusCode::UNAUTHORIZED => {
            problem.with_header(WWW_AUTHENTICATE, request.challenge(access))
        }
        None => problem,
    }
}

/// 400 for a request that is well-formed, but wrong.
pub fn invalid(detail: impl Into<String>) -> Problem {
    Problem::new(StatusCode::BAD_REQUEST, "invalid-request", "Invalid request", detail)
}

/// 404 for a resource.
pub fn not_found(detail: impl Into<String>) -> Problem {
    Problem::new(StatusCode::NOT_FOUND, "not-found", "Not found", detail)
}

/// 405; the caller adds `Allow`.
pub fn wrong_method(detail: impl Into<String>) -> Problem {
    Problem::new(StatusCode::METHOD_NOT_ALLOWED, "method-not-allowed", "Wrong method", detail)
}

impl From<tokio::task::JoinError> for Problem {
    fn from(error: tokio::task::JoinError) -> Self {
        tracing::error!(%error, "a request's task has failed");
        let detail = "the node is stopping, or has an internal error that its log describes";
        Self::new(StatusCode::SERVICE_UNAVAILABLE, "unavailable", "Unavailable", detail)
    }
}
