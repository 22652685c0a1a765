//! The error responses under `/hls/`.

use std::sync::Arc;

use headwater_media::{Broadcast, BroadcastState};
use http::StatusCode;

use super::path::{PathError, Target};
use super::reply::Problem;
use super::wait::WaitError;
use crate::packager::Rendition;

pub(super) fn bad_path(error: PathError) -> Problem {
    match error {
        PathError::Name(why) => bad_request("invalid-stream-name", why),
        PathError::Unknown => Problem::new(
            StatusCode::NOT_FOUND,
            "not-found",
            "Not found",
            "unknown path: start from the playlist at /hls/{stream}/index.m3u8, or from \
             /dash/{stream}/manifest.mpd",
        ),
    }
}

pub(super) fn bad_request(slug: &'static str, why: impl Into<String>) -> Problem {
    Problem::new(StatusCode::BAD_REQUEST, slug, "Bad request", why)
}

pub(super) fn too_far(last: u64) -> Problem {
    let why =
        format!("the request is too far ahead: the playlist's last complete segment is {last}");
    bad_request("too-far-ahead", why)
}

pub(super) fn stream_not_found(target: &Target) -> Problem {
    let why = format!("stream {} is not live here; publish it or check the name", target.stream);
    Problem::new(StatusCode::NOT_FOUND, "stream-not-found", "Stream not found", why).retry_after(2)
}

pub(super) fn source_not_started(target: &Target) -> Problem {
    let why = format!(
        "the source of {} has not started; /api/v1/sources tells an operator why",
        target.stream
    );
    Problem::new(StatusCode::NOT_FOUND, "stream-not-found", "Stream not found", why).retry_after(2)
}

pub(super) fn media_not_found(what: &str) -> Problem {
    let why = format!("the {what} has expired or never existed; reload the playlist");
    Problem::new(StatusCode::NOT_FOUND, "media-not-found", "Media not found", why)
}

pub(super) fn not_in_hls(why: &str) -> Problem {
    let why = format!("HLS cannot carry this rendition: {why}; or play it by WHEP");
    Problem::new(StatusCode::NOT_FOUND, "codec-not-in-hls", "Codec not in HLS", why)
}

/// The error for a rendition that waits for its key, if it does.
pub(super) fn key_unavailable(rendition: &Rendition) -> Option<Problem> {
    let why = format!(
        "the stream is protected, and its key is unavailable: {}",
        rendition.key_problem()?
    );
    Some(
        Problem::new(StatusCode::SERVICE_UNAVAILABLE, "key-unavailable", "Key unavailable", why)
            .retry_after(2),
    )
}

/// The error for a multivariant playlist that would be empty.
pub(super) fn nothing_to_list(list: &[Arc<Rendition>], broadcast: &Broadcast) -> Problem {
    if let Some(why) = broadcast.left_out().filter(|_| list.is_empty()) {
        let why = format!("the stream uses only unsupported codecs: {why}");
        return Problem::new(StatusCode::NOT_FOUND, "codec-not-carried", "Codec not carried", why);
    }
    if let Some(problem) = list.iter().find_map(|rendition| key_unavailable(rendition)) {
        return problem;
    }
    let unsupported = list.iter().find_map(|r| r.version().snapshot().unsupported.clone());
    match unsupported {
        Some(why) => not_in_hls(&why),
        None if broadcast.state() == BroadcastState::Ended => ended_early(broadcast),
        None => wait_failed(WaitError::TimedOut),
    }
}

fn ended_early(broadcast: &Broadcast) -> Problem {
    let why = format!("stream {} has ended before it had a segment to play", broadcast.name());
    Problem::new(StatusCode::NOT_FOUND, "stream-not-found", "Stream not found", why).retry_after(2)
}

/// The stream's next broadcast has started on another node but has not arrived here.
pub(super) fn stream_pending() -> Problem {
    let detail =
        "the stream is published on another node and has not reached this one yet; try again";
    let title = "Media not ready";
    Problem::new(StatusCode::SERVICE_UNAVAILABLE, "media-not-ready", title, detail).retry_after(1)
}

pub(super) fn wait_failed(why: WaitError) -> Problem {
    let (slug, title, detail) = match why {
        WaitError::Full => (
            "too-many-waiting",
            "Too many requests are waiting",
            "[limits] hls_waiting is reached; try again, or use another node",
        ),
        WaitError::TimedOut => (
            "media-not-ready",
            "Media not ready",
            "timed out waiting for media: the publisher sends nothing, no keyframes, or unsupported \
             codecs (see the warning in `headwater streams NAME`), or its first segment has not \
             ended, which takes one keyframe interval ([media] max_group at most), or this node \
             cannot reach the stream's origin; try again",
        ),
        WaitError::Draining => (
            "shutting-down",
            "Shutting down",
            "this node is shutting down; play the stream from another node",
        ),
    };
    Problem::new(StatusCode::SERVICE_UNAVAILABLE, slug, title, detail).retry_after(1)
}
