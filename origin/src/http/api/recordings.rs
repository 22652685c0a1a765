//! `/api/v1/recordings` and `/api/v1/streams/{stream}/-/record`.

use std::cmp::Reverse;
use std::sync::Arc;

use axum::Extension;
use axum::response::Response;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use headwater_media::StreamName;
use headwater_record::{Archive, RecordingId, StorageError};
use http::StatusCode;
use http::request::Parts;
use serde_json::{Value, json};

use super::stream_actions::change_problem;
use super::{Reader, json};
use crate::http::{App, NodeServices, Problem, errors, params};
use crate::recordings::Command;

const LIMIT_DEFAULT: usize = 100;
/// Concurrent requests to the storage.
const REQUESTS_MAX: usize = 16;

fn unavailable(error: StorageError) -> Problem {
    Problem::new(
        StatusCode::SERVICE_UNAVAILABLE,
        "storage-unavailable",
        "Storage unavailable",
        error.to_string(),
    )
    .retry_after(2)
}

pub(super) async fn list(
    reader: Reader,
    Extension(services): Extension<Arc<NodeServices>>,
    parts: Parts,
) -> Result<Response, Problem> {
    let limit = params::number(&parts, "limit", "a whole number")?.unwrap_or(LIMIT_DEFAULT);
    let archives = &services.recordings.archives;
    let streams = match params::query(&parts, "stream") {
        Some(name) => vec![params::stream(&name)?],
        None => archives.streams().await.map_err(unavailable)?,
    };
    let of_stream = |stream: StreamName| async move {
        let Some(archive) = archives.storage_of(&stream)? else { return Ok(Vec::new()) };
        Ok(archive
            .recordings(&stream)
            .await?
            .into_iter()
            .map(|id| (stream.clone(), id, Arc::clone(&archive)))
            .collect())
    };
    let mut all: Vec<_> = stream::iter(streams)
        .map(of_stream)
        .buffered(REQUESTS_MAX)
        .try_concat()
        .await
        .map_err(unavailable)?;
    all.sort_by_key(|(_, id, _)| Reverse(*id));
    let total = all.len();
    let described: Vec<_> =
        all.into_iter().take(limit).map(|it| describe(&reader, &services, it)).collect();
    let described: Vec<_> =
        stream::iter(described).buffered(REQUESTS_MAX).try_collect().await.map_err(unavailable)?;
    Ok(json(
        json!({ "recordings": described.into_iter().flatten().collect::<Vec<_>>(), "total": total }),
    ))
}

async fn describe(
    reader: &Reader,
    services: &NodeServices,
    (stream, id, archive): (StreamName, RecordingId, Arc<Archive>),
) -> Result<Option<Value>, StorageError> {
    let Some(summary) = archive.summary(&stream, id).await? else { return Ok(None) };
    let state = match services.recordings.state(&stream) {
        Ok(Some(state)) if state.id == id => state.name(),
        Ok(_) => "finished",
        Err(_) => "unknown",
    };
    let pass = reader.app.access.operator_recording_pass(&stream).filter(|_| reader.is_operator);
    Ok(Some(json!({
        "stream": stream, "id": id.to_string(), "state": state,
        "start": summary.start.to_rfc3339_millis(), "end": summary.end.to_rfc3339_millis(),
        "playlist": format!("/vod/{stream}/{id}/index.m3u8"), "download": format!("/vod/{stream}/{id}/index.mp4"),
        "damaged": summary.is_damaged,
        "preview": pass.map(|pass| format!("/vod/{stream}/-/~{pass}/")),
    })))
}

pub(super) async fn command(
    app: &App,
    services: &NodeServices,
    stream: &StreamName,
    command: Command,
) -> Result<Response, Problem> {
    let conflict = |kind, detail| Problem::new(StatusCode::CONFLICT, kind, "Not recording", detail);
    if app.cluster.view().borrow().stream(stream).and_then(|it| it.owner()).is_none() {
        return Err(errors::no_such_stream(stream));
    }
    if command == Command::Start && services.recordings.archives.rule(stream).is_none() {
        return Err(conflict(
            "no-storage",
            "no [[record]] of this node matches the stream: add one, with automatic = false if only the API starts it",
        ));
    }
    let state = services.recordings.command(stream, command).await.map_err(change_problem)?;
    let state =
        state.ok_or_else(|| conflict("not-recording", "the stream is not being recorded"))?;
    Ok(json(
        json!({ "id": state.id.to_string(), "state": state.name(), "playlist": format!("/vod/{stream}/{}/index.m3u8", state.id) }),
    ))
}
