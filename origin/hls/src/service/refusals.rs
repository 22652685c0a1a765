//! The error responses under `/hls/`.

use std::sync::Arc;

use headwater_media::Broadcast;
use http::StatusCode;

use super::path::{PathError, Target};
use super::reply::Failure;
use super::wait::Unanswered;
use crate::packager::Rendition;

pub(super) fn bad_path(error: PathError) -> Failure {
    match error {
        PathError::Name(why) => bad_request("invalid-stream-name", why),
        PathError::Unknown => Failure::new(
            StatusCode::NOT_FOUND,
            "not-found",
            "Not found",
            "playlists are at /hls/{stream}/index.m3u8 and what they list",
        ),
    }
}

pub(super) fn bad_request(slug: &'static str, why: impl Into<String>) -> Failure {
    Failure::new(StatusCode::BAD_REQUEST, slug, "Bad request", why)
}

pub(super) fn too_far(last: u64) -> Failure {
    let why = format!("that is too far ahead: the last whole segment of the playlist is {last}");
    bad_request("too-far-ahead", why)
}

pub(super) fn stream_not_found(target: &Target) -> Failure {
    let why = format!("stream {} is not live here; publish it or check the name", target.stream);
    Failure::new(StatusCode::NOT_FOUND, "stream-not-found", "Stream not found", why).retry_after(2)
}

pub(super) fn media_not_found(what: &str) -> Failure {
    let why =
        format!("the {what} is not there: it has left the playlist too long ago, or never was");
    Failure::new(StatusCode::NOT_FOUND, "media-not-found", "Media not found", why)
}

pub(super) fn not_in_hls(why: &str) -> Failure {
    let why = format!("HLS cannot carry this rendition: {why}; or play it by WHEP");
    Failure::new(StatusCode::NOT_FOUND, "codec-not-in-hls", "Codec not in HLS", why)
}

/// The error for a multivariant playlist that would be empty.
pub(super) fn nothing_to_list(list: &[Arc<Rendition>], broadcast: &Broadcast) -> Failure {
    if let Some(why) = broadcast.left_out().filter(|_| list.is_empty()) {
        let why = format!("the stream is published in codecs that are not carried: {why}");
        return Failure::new(StatusCode::NOT_FOUND, "codec-not-carried", "Codec not carried", why);
    }
    let unsupported = list.iter().find_map(|r| r.version().snapshot().unsupported.clone());
    match unsupported {
        Some(why) => not_in_hls(&why),
        None => unanswered(Unanswered::TimedOut),
    }
}

/// The stream's next broadcast has started on another node but has not arrived here.
pub(super) fn on_its_way() -> Failure {
    let detail = "the stream is published at another node, and is not here yet; try again";
    let title = "Media not ready";
    Failure::new(StatusCode::SERVICE_UNAVAILABLE, "media-not-ready", title, detail).retry_after(1)
}

pub(super) fn unanswered(why: Unanswered) -> Failure {
    let (slug, title, detail) = match why {
        Unanswered::Full => (
            "too-many-waiting",
            "Too many requests are waiting",
            "[limits] hls_waiting is reached; try again, or use another node",
        ),
        Unanswered::TimedOut => (
            "media-not-ready",
            "Media not ready",
            "nothing came in time: the publisher sends nothing, or no keyframes, or codecs that are not \
             carried (`headwater streams NAME` then has a warning), or its first segment has not ended, \
             which takes its keyframe interval ([media] max_group at most); try again",
        ),
        Unanswered::Draining => (
            "shutting-down",
            "Shutting down",
            "this node is shutting down; the stream goes on at the others",
        ),
    };
    Failure::new(StatusCode::SERVICE_UNAVAILABLE, slug, title, detail).retry_after(1)
}
