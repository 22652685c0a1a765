//! The error responses below `/vod/`.

use crate::{DownloadError, StorageError};
use headwater_http::Problem;
use http::StatusCode;

pub(super) fn not_found(detail: &str) -> Problem {
    Problem::new(StatusCode::NOT_FOUND, "recording-not-found", "Recording not found", detail)
}

pub(super) fn invalid(detail: &str) -> Problem {
    Problem::new(StatusCode::BAD_REQUEST, "invalid-query", "Invalid query", detail)
}

/// `query` asks for the file's present version.
pub(super) fn has_changed(query: &str) -> Problem {
    let detail = format!(
        "the part that you have may be of another version of this file: download it anew, with \
         {query} in the query so that it can be resumed"
    );
    Problem::new(StatusCode::CONFLICT, "recording-changed", "Recording changed", detail)
}

pub(super) fn not_preloaded() -> Problem {
    let detail = "that would take one of the token's max_sessions: ask without preload to play";
    Problem::new(StatusCode::CONFLICT, "not-preloaded", "Not preloaded", detail)
}

/// Viewers do not learn the storage's address.
pub(super) fn storage_failed(error: StorageError) -> Problem {
    if matches!(error, StorageError::NotFound) {
        return not_found("the recording has no such file");
    }
    tracing::debug!(%error, "cannot read a recording");
    let detail = "the storage cannot be read; /api/v1/recordings tells an operator why";
    Problem::new(
        StatusCode::SERVICE_UNAVAILABLE,
        "storage-unavailable",
        "Storage unavailable",
        detail,
    )
    .retry_after(2)
}

pub(super) fn nothing_stored() -> Problem {
    not_found("nothing of this is stored, or not yet")
}

fn not_one_file(detail: String) -> Problem {
    Problem::new(StatusCode::UNPROCESSABLE_ENTITY, "not-one-file", "Cannot be one file", detail)
}

fn part_length(minutes_max: Option<i64>) -> String {
    match minutes_max {
        Some(minutes @ 120..) => format!("of up to {} hours", minutes / 60),
        Some(minutes @ 1..) => format!("of up to {minutes} minutes"),
        _ => "that are shorter".into(),
    }
}

/// An MP4 file of which one window would take more than one client's share of memory.
pub(super) fn too_long_for_a_file(minutes_max: i64) -> Problem {
    let length = part_length(Some(minutes_max));
    not_one_file(format!(
        "this is too long for one file ([limits] playlist_memory): ask for parts {length}, with from and to"
    ))
}

/// A playlist that would take more than one client's share of memory.
pub(super) fn too_long(minutes_max: Option<i64>) -> Problem {
    metrics::counter!("headwater_access_limited_total", "limit" => "playlist_length").increment(1);
    let length = part_length(minutes_max);
    let detail = format!(
        "this is too long for one playlist ([limits] playlist_memory): ask for parts {length}, \
         with clip.m3u8?from=TIME&to=TIME or a shorter dvr"
    );
    Problem::new(StatusCode::UNPROCESSABLE_ENTITY, "playlist-too-long", "Playlist too long", detail)
}

/// Why a selection cannot be served.
pub(super) fn not_served(error: DownloadError) -> Problem {
    match error {
        DownloadError::Storage(error) => storage_failed(error),
        DownloadError::DamagedIndex { .. } => {
            let status = StatusCode::INTERNAL_SERVER_ERROR;
            Problem::new(status, "recording-damaged", "Recording damaged", error.to_string())
        }
        other => not_one_file(other.to_string()),
    }
}

/// The task that makes a timeline was cancelled, or has panicked.
pub(super) fn not_made(error: &tokio::task::JoinError) -> Problem {
    tracing::error!(%error, "cannot make a recording's timeline");
    let detail = "this node could not make the playlist, and its log says why: use another";
    Problem::new(StatusCode::INTERNAL_SERVER_ERROR, "internal", "Internal error", detail)
}
