//! `/vod/`: recordings as playlists, segments and MP4 files.
//!
//! As in `/hls/`, a first request is authorized, and what it leads to lies below `{stream}/-/`, or below
//! `{stream}/-/~PASS/` if the stream needs credentials.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Extension, Router};
use futures_util::StreamExt as _;
use headwater_access::{Access, Action, Protocol};
use headwater_media::{StreamName, WallTime};
use headwater_record::{Archive, DownloadError, RecordingId, Selection, StorageError, TrackKind};
use http::StatusCode;
use http::header::{CACHE_CONTROL, CONTENT_DISPOSITION, CONTENT_TYPE};
use http::request::Parts;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;
use tokio::sync::Semaphore;

use super::params::{self, PathParam};
use super::rooms::{ANY_ORIGIN, preflight};
use super::service::Peer;
use super::{App, NodeServices, Problem, errors};
use crate::config::{Input, Value as _};

/// Segments that are being read from storage, and MP4 files that are being sent.
static READS: Semaphore = Semaphore::const_new(128);
static DOWNLOADS: Semaphore = Semaphore::const_new(8);
/// A clip that ended this recently may lack its last segment.
const UPLOAD_DELAY_MICROS: i64 = 15_000_000;
const PLAYLIST: &str = "application/vnd.apple.mpegurl";

pub(super) fn router() -> Router<Arc<App>> {
    Router::new().route("/vod/{*path}", get(respond).options(preflight))
}

fn not_found(detail: &str) -> Problem {
    Problem::new(StatusCode::NOT_FOUND, "recording-not-found", "Recording not found", detail)
}

fn invalid(detail: &str) -> Problem {
    Problem::new(StatusCode::BAD_REQUEST, "invalid-query", "Invalid query", detail)
}

/// Viewers do not learn the storage's address.
fn storage_failed(error: StorageError) -> Problem {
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

/// A request's path.
struct Target<'a> {
    stream: StreamName,
    /// The path from its folder to the stream's `-/`; `None` below that.
    inward: Option<&'static str>,
    pass: Option<&'a str>,
    recording: Option<RecordingId>,
    file: &'a str,
}

impl<'a> Target<'a> {
    fn parse(path: &'a str) -> Result<Self, Problem> {
        if let Some((stream, rest)) = path.split_once("/-/") {
            let (pass, rest) = rest
                .strip_prefix('~')
                .and_then(|it| it.split_once('/'))
                .map_or((None, rest), |(pass, rest)| (Some(pass), rest));
            let (recording, file) = rest
                .split_once('/')
                .map_or((None, rest), |(id, file)| (RecordingId::parse(id), file));
            return Ok(Self {
                stream: params::stream(stream)?,
                inward: None,
                pass,
                recording,
                file,
            });
        }
        let (folder, file) = path
            .rsplit_once('/')
            .ok_or_else(|| not_found("the path is /vod/STREAM/RECORDING/index.m3u8"))?;
        let named = folder.rsplit_once('/').filter(|_| file.starts_with("index."));
        let (stream, recording) =
            named.map_or((folder, None), |(stream, id)| (stream, RecordingId::parse(id)));
        Ok(Self {
            stream: params::stream(stream)?,
            inward: Some(if named.is_some() { "../-/" } else { "-/" }),
            pass: None,
            recording,
            file,
        })
    }

    /// Returns the folder for the URIs of a multivariant playlist.
    async fn authorize(
        &self,
        access: &Access,
        peer: SocketAddr,
        parts: &Parts,
    ) -> Result<String, Problem> {
        let http = params::for_access(peer, parts);
        let decide = async {
            if let Some(pass) = self.pass {
                return access.check_recording_pass(&self.stream, pass).map(|()| String::new());
            }
            let question = http.question(access, Action::Play, Some(&self.stream), Protocol::Hls);
            let grant = access.authorize(&question).await?;
            let Some(inward) = self.inward else {
                return Access::check_recordings(&grant).map(|()| String::new());
            };
            let pass = access.issue_recording_pass(&question, &grant).await?;
            Ok(pass.map_or(inward.into(), |pass| format!("{inward}~{pass}/")))
        };
        decide.await.map_err(|it| errors::refused(&it, http, access))
    }
}

async fn respond(
    State(app): State<Arc<App>>,
    Extension(services): Extension<Arc<NodeServices>>,
    Extension(Peer(peer)): Extension<Peer>,
    path: PathParam,
    parts: Parts,
) -> Response {
    let answer = async {
        let path = params::path(path)?;
        let target = Target::parse(&path)?;
        let folder = target.authorize(&app.access, peer, &parts).await?;
        let archive = services.recordings.archives.of(&target.stream).map_err(storage_failed)?;
        let archive =
            archive.ok_or_else(|| not_found("no [[record]] of this node matches the stream"))?;
        match target.recording.zip(target.file.split_once('/')) {
            Some((recording, _)) => segment(&archive, &target, recording, &parts).await,
            None => timeline((&app, &services), archive, (&target, &folder), &parts).await,
        }
    };
    (ANY_ORIGIN, answer.await).into_response()
}

async fn segment(
    archive: &Archive,
    target: &Target<'_>,
    recording: RecordingId,
    parts: &Parts,
) -> Result<Response, Problem> {
    let (track, name) = target.file.split_once('/').unwrap_or_default();
    let number =
        name.strip_suffix(".m4s").or_else(|| name.strip_prefix("init-")?.strip_suffix(".mp4"));
    if !matches!(track, "video" | "audio") || number.is_none_or(|it| it.parse::<u64>().is_err()) {
        return Err(storage_failed(StorageError::NotFound));
    }
    let _slot = READS.acquire().await;
    let mut bytes =
        archive.get(&target.stream, recording, target.file).await.map_err(storage_failed)?;
    if let Some(ticks) = params::number(parts, "ticks", "a whole number")? {
        bytes = headwater_record::shorten(&bytes, ticks)
            .ok_or_else(|| invalid("this file cannot be cut"))?;
    }
    // A shared cache must not answer those without a pass.
    let cache = if target.pass.is_some() {
        "max-age=86400, immutable"
    } else {
        "private, max-age=86400, immutable"
    };
    Ok(([(CONTENT_TYPE, format!("{track}/mp4")), (CACHE_CONTROL, cache.into())], bytes)
        .into_response())
}

/// What the request selects, and the query that selects the same.
fn select(
    services: &NodeServices,
    target: &Target<'_>,
    parts: &Parts,
) -> Result<(Selection, String), Problem> {
    let recording =
        target.recording.or_else(|| RecordingId::parse(&params::query(parts, "recording")?));
    if let Some(length) = params::query(parts, "dvr") {
        let length = Duration::read(Input::Text(&length))
            .ok_or_else(|| invalid("dvr is a duration such as 2h"))?;
        let id = recording.or_else(|| services.recordings.running(&target.stream));
        let id = id.ok_or_else(|| not_found("DVR needs a stream that is being recorded"))?;
        return Ok((
            Selection::Dvr(id, length),
            format!("dvr={}s&recording={id}", length.as_secs()),
        ));
    }
    if let Some(id) = recording {
        return Ok((Selection::Recording(id), format!("recording={id}")));
    }
    if !matches!(target.file, "clip.m3u8" | "clip.mp4") && target.inward.is_some() {
        return Err(not_found(
            "a stream has RECORDING/index.m3u8, RECORDING/index.mp4, clip.m3u8 and clip.mp4",
        ));
    }
    // A query turns the `+` of a time zone into a space.
    let time =
        |key| OffsetDateTime::parse(&params::query(parts, key)?.replace(' ', "+"), &Rfc3339).ok();
    let [from, to] = ["from", "to"]
        .map(|key| time(key).map(|it| WallTime((it.unix_timestamp_nanos() / 1_000) as i64)));
    let dates = from.zip(to).filter(|(from, to)| from < to && from.0 > 0);
    let (from, to) = dates
        .ok_or_else(|| invalid("a clip needs from and a later to, such as 2027-01-31T20:00:00Z"))?;
    Ok((
        Selection::Clip(from, to),
        format!("from={}&to={}", from.to_rfc3339_micros(), to.to_rfc3339_micros()),
    ))
}

async fn timeline(
    (app, services): (&App, &NodeServices),
    archive: Arc<Archive>,
    (target, folder): (&Target<'_>, &str),
    parts: &Parts,
) -> Result<Response, Problem> {
    let ((selection, query), stream, now) =
        (select(services, target, parts)?, &target.stream, app.clock.now());
    let timeline = archive.timeline(stream, selection, now).await.map_err(storage_failed)?;
    let nothing = || not_found("nothing of this is stored, or not yet");
    let running = services.recordings.running(stream);
    let is_complete = match selection {
        Selection::Recording(id) | Selection::Dvr(id, _) => running != Some(id),
        Selection::Clip(_, to) => {
            running.is_none() || now.micros_since(to) > UPLOAD_DELAY_MICROS || timeline.reaches(to)
        }
    };
    let playlist = match target.file {
        "index.m3u8" | "clip.m3u8" | "dvr.m3u8" => {
            timeline.multivariant(|track| format!("{folder}{}.m3u8?{query}", track.as_str()))
        }
        "video.m3u8" if target.inward.is_none() => timeline.playlist(TrackKind::Video, is_complete),
        "audio.m3u8" if target.inward.is_none() => timeline.playlist(TrackKind::Audio, is_complete),
        "index.mp4" | "clip.mp4" if !timeline.is_empty() => {
            let slot = DOWNLOADS.try_acquire().map_err(|_| {
                errors::limit_reached("too many MP4 files are being downloaded", 10)
            })?;
            let file = headwater_record::mp4(archive, stream.clone(), timeline).await.map_err(
                |error| match error {
                    DownloadError::Storage(error) => storage_failed(error),
                    other => Problem::new(
                        StatusCode::UNPROCESSABLE_ENTITY,
                        "not-one-file",
                        "Cannot be one file",
                        other.to_string(),
                    ),
                },
            )?;
            let id = match selection {
                Selection::Recording(id) | Selection::Dvr(id, _) => id,
                Selection::Clip(from, _) => RecordingId::at(from),
            };
            let name =
                format!("attachment; filename=\"{}-{id}.mp4\"", stream.as_str().replace('/', "-"));
            let body = Body::from_stream(file.inspect(move |_| {
                let _held = &slot;
            }));
            return Ok((
                [
                    (CONTENT_TYPE, "video/mp4".into()),
                    (CONTENT_DISPOSITION, name),
                    (CACHE_CONTROL, "no-store".into()),
                ],
                body,
            )
                .into_response());
        }
        _ => None,
    };
    Ok(([(CONTENT_TYPE, PLAYLIST), (CACHE_CONTROL, "no-store")], playlist.ok_or_else(nothing)?)
        .into_response())
}
