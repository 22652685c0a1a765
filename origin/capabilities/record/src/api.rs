//! `/api/v1/recordings` and `/api/v1/streams/{stream}/-/record`.

mod storages;

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::join_all;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use headwater_http::api::{Api, Call, Json, Parameter};
use headwater_http::{Problem, errors};
use headwater_media::StreamName;
use http::{Method, StatusCode};
use schemars::JsonSchema;
use serde::Serialize;

use crate::archive::REQUESTS_MAX;
use crate::recordings::{Archives, Command, Recordings};
use crate::{Archive, RecordingId, StorageError};

const STREAM: Parameter<String> = Parameter::new("stream", "Only the recordings of this stream");
const LIMIT: Parameter<usize> = Parameter::new("limit", "The most to return; by default 100");
const LIMIT_DEFAULT: usize = 100;

pub(crate) fn add(recordings: Arc<Recordings>, api: &mut Api) {
    const RECORD: &str = "/api/v1/streams/{stream}/-/record";
    const PAUSE: &str = "/api/v1/streams/{stream}/-/record/pause";
    let mut api = api.with(recordings);
    storages::add(&mut api);
    api.add(
        (Method::GET, "/api/v1/recordings"),
        "listRecordings",
        "Recordings, newest first",
        list,
    )
    .parameter(&STREAM)
    .parameter(&LIMIT);
    let start = |recordings, call| command(recordings, call, Command::Start);
    api.add((Method::POST, RECORD), "startRecording", "Starts or resumes a recording", start)
        .fails(&[404, 409]);
    let stop = |recordings, call| command(recordings, call, Command::Stop);
    api.add((Method::DELETE, RECORD), "stopRecording", "Stops the recording", stop)
        .fails(&[404, 409]);
    let pause = |recordings, call| command(recordings, call, Command::Pause);
    api.add((Method::POST, PAUSE), "pauseRecording", "Pauses the recording", pause)
        .fails(&[404, 409]);
}

#[derive(Serialize, JsonSchema)]
struct RecordingList {
    recordings: Vec<RecordingView>,
    /// The count before the limit is applied.
    total: usize,
    /// For each storage that cannot be read, or written by this node, its location and the cause.
    /// Its recordings may be missing here.
    problems: Vec<String>,
}

#[derive(Serialize, JsonSchema)]
#[schemars(rename = "Recording")]
struct RecordingView {
    stream: String,
    id: String,
    /// `unknown` if the cluster's value cannot be read.
    #[schemars(extend("enum" = ["recording", "paused", "finished", "unknown"]))]
    state: &'static str,
    #[schemars(extend("format" = "date-time"))]
    start: String,
    #[schemars(extend("format" = "date-time"))]
    end: String,
    /// The path of its HLS playlist.
    playlist: String,
    /// The path of its MP4 file.
    download: String,
    /// Whether some of its index cannot be read.
    damaged: bool,
    /// For operators: a folder below which it plays without a token.
    preview: Option<String>,
}

/// A recording after a command.
#[derive(Serialize, JsonSchema)]
struct RecordingChange {
    id: String,
    #[schemars(extend("enum" = ["recording", "paused", "finished"]))]
    state: &'static str,
    /// The path of its HLS playlist.
    playlist: String,
}

/// A recording, with its storage's location.
type Stored = (StreamName, RecordingId, Arc<Archive>, String);

/// A storage that fails costs only its own recordings. If all fail, so does the list.
async fn list(recordings: Arc<Recordings>, call: Call) -> Result<Json<RecordingList>, Problem> {
    let (limit, only) = (call.query(&LIMIT)?.unwrap_or(LIMIT_DEFAULT), call.query_stream(&STREAM)?);
    let locations = match &only {
        Some(stream) => recordings.archives.locations_of(stream).into_iter().collect(),
        None => recordings.archives.locations(),
    };
    let (mut all, mut failures) = (Vec::new(), BTreeMap::new());
    let listings = locations.iter().map(|to| stored_in(&recordings.archives, to, only.clone()));
    for (to, listed) in locations.iter().zip(join_all(listings).await) {
        match listed {
            Ok(stored) => all.extend(stored),
            Err(error) => drop(failures.insert(to, error)),
        }
    }
    all.sort_by(|one, other| (other.1, &one.0).cmp(&(one.1, &other.0)));
    // One that ran while `to` changed is in both storages.
    all.dedup_by(|one, other| (&one.0, one.1) == (&other.0, other.1));
    let newest = all.iter().take(limit);
    let views: Vec<_> = newest.map(|one| describe(&recordings, one, call.is_operator())).collect();
    let described: Vec<_> = stream::iter(views).buffered(REQUESTS_MAX).collect().await;
    let mut views = Vec::new();
    for ((.., to), view) in all.iter().zip(described) {
        match view {
            Ok(view) => views.extend(view),
            Err(error) => drop(failures.insert(to, error)),
        }
    }
    let mut causes = BTreeMap::from_iter(recordings.upload_problems(only.as_ref()));
    causes.extend(failures.iter().map(|(to, error)| ((*to).clone(), error.to_string())));
    let problems: Vec<_> = causes.iter().map(|(to, cause)| format!("{to}: {cause}")).collect();
    if !failures.is_empty() && failures.len() == locations.len() && views.is_empty() {
        let (status, detail) = (StatusCode::SERVICE_UNAVAILABLE, problems.join("; "));
        let problem = Problem::new(status, "storage-unavailable", "Storage unavailable", detail);
        return Err(problem.retry_after(2));
    }
    Ok(Json(RecordingList { recordings: views, total: all.len(), problems }))
}

/// The recordings in one storage, of all streams that are recorded there or `only` of one.
async fn stored_in(
    archives: &Archives,
    to: &str,
    only: Option<StreamName>,
) -> Result<Vec<Stored>, StorageError> {
    let archive = &archives.open(to)?;
    archive.check(only.as_ref()).await?;
    let mut streams = match only {
        Some(stream) => vec![stream],
        None => archive.streams().await?,
    };
    streams.retain(|stream| archives.locations_of(stream).iter().any(|known| known == to));
    let of_stream = |stream: StreamName| async move {
        let ids = archive.recordings(&stream).await?.into_iter();
        Ok(ids.map(|id| (stream.clone(), id, Arc::clone(archive), to.to_owned())).collect())
    };
    stream::iter(streams).map(of_stream).buffered(REQUESTS_MAX).try_concat().await
}

async fn describe(
    recordings: &Recordings,
    &(ref stream, id, ref archive, _): &Stored,
    is_operator: bool,
) -> Result<Option<RecordingView>, StorageError> {
    let combined = recordings.archives.combined(stream).ok().flatten();
    let Some(summary) = combined.as_ref().unwrap_or(archive).summary(stream, id).await? else {
        return Ok(None);
    };
    let pass = recordings.context.access.operator_recording_pass(stream).filter(|_| is_operator);
    Ok(Some(RecordingView {
        stream: stream.to_string(),
        id: id.to_string(),
        state: match recordings.state(stream) {
            Ok(Some(state)) if state.id == id => state.name(),
            Ok(_) => "finished",
            Err(_) => "unknown",
        },
        start: summary.start.to_rfc3339_millis(),
        end: summary.end.to_rfc3339_millis(),
        playlist: format!("/vod/{stream}/{id}/index.m3u8"),
        download: format!("/vod/{stream}/{id}/index.mp4"),
        damaged: summary.is_damaged,
        preview: pass.map(|pass| format!("/vod/{stream}/-/~{pass}/")),
    }))
}

async fn command(
    recordings: Arc<Recordings>,
    call: Call,
    command: Command,
) -> Result<Json<RecordingChange>, Problem> {
    let (stream, view) = (call.stream()?, recordings.context.cluster.view().borrow().clone());
    let conflict = |kind, detail| Problem::new(StatusCode::CONFLICT, kind, "Not recording", detail);
    if view.stream(&stream).and_then(|record| record.owner()).is_none() {
        return Err(errors::no_such_stream(&stream));
    }
    let rule = recordings.archives.rule(&stream);
    if command == Command::Start && rule.as_ref().is_some_and(|rule| !rule.enabled) {
        return Err(conflict(
            "no-storage",
            "the stream's [[record]] is turned off: set enabled = true",
        ));
    }
    if command == Command::Start && rule.is_none() {
        let detail = "no [[record]] of this node matches the stream: add one, with automatic = \
                      false if only the API starts it";
        return Err(conflict("no-storage", detail));
    }
    let state = recordings.command(&stream, command).await?;
    let state =
        state.ok_or_else(|| conflict("not-recording", "the stream is not being recorded"))?;
    let playlist = format!("/vod/{stream}/{}/index.m3u8", state.id);
    Ok(Json(RecordingChange { id: state.id.to_string(), state: state.name(), playlist }))
}
