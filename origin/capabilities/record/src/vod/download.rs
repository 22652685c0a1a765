//! MP4 files. A download is a session: it has a slot, and ends with its token.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use axum::BoxError;
use axum::body::Body;
use axum::response::{IntoResponse as _, Redirect, Response};
use bytes::Bytes;
use futures_util::{Stream, StreamExt as _, stream};
use headwater_access::Ticket;
use headwater_access::shares::{Allowance, Claim};
use headwater_hls::service::{Ranged, range};
use headwater_http::{Problem, params};
use headwater_media::StreamName;
use http::header::{
    ACCEPT_RANGES, CACHE_CONTROL, CONTENT_DISPOSITION, CONTENT_LENGTH, CONTENT_RANGE, CONTENT_TYPE,
    ETAG, IF_RANGE, RANGE,
};
use http::{Method, StatusCode};

use super::layouts::Key;
use super::problems::{has_changed, not_served, nothing_stored};
use super::progress::Progress;
use super::versions::{Download, Version};
use super::{Visit, target};
use crate::archive::Windows;
use crate::config::RecordLimits;
use crate::download::{MayKeep, Mp4File};
use crate::{Archive, RecordingId, Selection, StorageError, Timeline};

/// A player that seeks asks for the next range before its last request is seen to have ended.
const SEEK_PATIENCE: Duration = Duration::from_secs(2);
/// The query's key that ends a growing file for good: the date of its last segment, in microseconds.
const UNTIL: &str = "until";

pub(super) async fn respond(visit: &Visit<'_>, archive: Arc<Archive>) -> Result<Response, Problem> {
    let header = |name| visit.parts.headers.get(name).and_then(|value| value.to_str().ok());
    let (stream, wanted) = (&visit.target.stream, header(RANGE));
    let (selection, _) = target::select(visit.recordings, &visit.target, visit.parts)?;
    let until = params::number(visit.parts, UNTIL, "a whole number")?;
    let (versions, this) = (&visit.recordings.versions, Download::of(visit, selection, until));
    let resumes = wanted.is_some_and(|range| !range.starts_with("bytes=0-"));
    let is_head = visit.parts.method == Method::HEAD;
    let begun = versions.of(this).filter(|_| resumes).unwrap_or_default();
    let mut until = begun.until.or(until);

    let slot = take_slot(visit, wanted.map_or(Duration::ZERO, |_| SEEK_PATIENCE)).await?;
    let (turn, progress) = (visit.limits.turn(visit.client).await?, Progress::of(visit, selection));
    let mut windows = Windows::new(visit.select(&archive, selection, &turn).await?);
    windows.end_after(until.unwrap_or(i64::MAX));
    let mut memory = visit.claim(&windows, 0).await?;
    let mut end = windows.read_last(&archive).await.map_err(not_served)?;
    let last = end.settled().last().ok_or_else(nothing_stored)?.leader.segment.date;
    let grows = until.is_none() && !progress.is_complete(&end);
    if grows {
        until = Some(last);
        // Each length of a growing file has other bytes, so a player gets an address for one.
        if wanted.is_some() && !resumes {
            if !is_head {
                versions.begin(this, Version { until, ..Version::default() }, wanted).await;
            }
            return Ok(redirect(visit, last));
        }
        windows.end_after(last);
        end.end_after(last);
    }
    // `HEAD` must not take one of the token's sessions.
    let mut ticket = None;
    if !is_head {
        let opened = visit.context.access.start_download(&visit.viewer).await;
        ticket = Some(opened.map_err(|refusal| visit.refused(&refusal))?);
    }
    let mut may_keep = visit.limits.spare_memory(visit.client, visit.memory())?;
    let file = lay_out(visit, &archive, (windows, end), &mut may_keep).await?;
    visit.memory().resize(&mut memory, file.memory_to_read())?;

    let tag = file.tag();
    let is_in_doubt = wanted.is_some_and(|range| begun.is_in_doubt(range));
    let is_same = match header(IF_RANGE) {
        Some(known) => known == tag,
        // Given the whole file, wget would skip its start and append the rest.
        None if is_in_doubt || begun.tag.is_some_and(|known| known != tag) => {
            return Err(has_changed(&format!("{UNTIL}={last}")));
        }
        None => !grows,
    };
    if !resumes && !is_head {
        let saved_length = if wanted.is_none() { file.length() } else { 0 };
        let version = Version { until, tag: Some(tag), saved_length, other_length: 0 };
        versions.begin(this, version, wanted).await;
    }
    let (mut response, bytes) =
        head_of(&file, wanted.filter(|_| is_same), &file_name(stream, selection));
    if let Some(ticket) = ticket {
        let pieces = file.read(archive, bytes, may_keep);
        *response.body_mut() = Body::from_stream(while_allowed(pieces, ticket, [slot, memory]));
    }
    Ok(response)
}

async fn take_slot(visit: &Visit<'_>, patience: Duration) -> Result<Claim, Problem> {
    let slots = Allowance {
        total: visit.context.startup.section::<RecordLimits>().downloads.into(),
        share: visit.context.config().section::<RecordLimits>().client_downloads.into(),
    };
    visit.limits.download(visit.client, slots, patience).await
}

fn redirect(visit: &Visit<'_>, until: i64) -> Response {
    let query = visit.parts.uri.query().map(|query| format!("{query}&")).unwrap_or_default();
    let location = format!("{}?{query}{UNTIL}={until}", visit.target.file);
    ([(CACHE_CONTROL, "no-store")], Redirect::temporary(&location)).into_response()
}

/// `end` is the last window.
async fn lay_out(
    visit: &Visit<'_>,
    archive: &Archive,
    (windows, end): (Windows, Timeline),
    may_keep: &mut impl MayKeep,
) -> Result<Mp4File, Problem> {
    let (layouts, stream) = (&visit.limits.layouts, &visit.target.stream);
    let key = Key::new(stream, &windows, &end);
    drop(end);
    if let Some(known) = layouts.get(&key) {
        return Ok(known);
    }
    let file =
        Mp4File::new(archive, stream.clone(), windows, may_keep).await.map_err(not_served)?;
    layouts.insert(key, file.clone(), visit.memory().for_layouts());
    Ok(file)
}

fn file_name(stream: &StreamName, selection: Selection) -> String {
    let id = match selection {
        Selection::Recording(id) | Selection::Dvr(id, _) => id,
        Selection::Clip(from, _) => RecordingId::at(from),
    };
    format!("{}-{id}.mp4", stream.as_str().replace('/', "-"))
}

/// The answer to a `Range`, without its body, and the bytes of the file that this has.
fn head_of(file: &Mp4File, wanted: Option<&str>, name: &str) -> (Response, Range<u64>) {
    let length = file.length();
    let (status, bytes, content_range) =
        match wanted.map_or(Ranged::Whole, |wanted| range(wanted, length)) {
            Ranged::Whole => (StatusCode::OK, 0..length, None),
            Ranged::Partial(bytes) => {
                let text = format!("bytes {}-{}/{length}", bytes.start, bytes.end - 1);
                (StatusCode::PARTIAL_CONTENT, bytes, Some([(CONTENT_RANGE, text)]))
            }
            Ranged::Unsatisfiable => {
                let text = format!("bytes */{length}");
                (StatusCode::RANGE_NOT_SATISFIABLE, 0..0, Some([(CONTENT_RANGE, text)]))
            }
        };
    let headers = [
        (CONTENT_TYPE, "video/mp4".into()),
        (CONTENT_DISPOSITION, format!("attachment; filename=\"{name}\"")),
        (CONTENT_LENGTH, (bytes.end - bytes.start).to_string()),
        (ACCEPT_RANGES, "bytes".into()),
        (ETAG, file.tag()),
        (CACHE_CONTROL, "no-store".into()),
    ];
    ((status, headers, content_range, ()).into_response(), bytes)
}

/// Fails when the ticket ends, so that the client sees an incomplete file. The slot is free after the
/// last piece, or when the listener closes a connection that has stalled.
fn while_allowed(
    file: impl Stream<Item = Result<Bytes, StorageError>> + Send + 'static,
    ticket: Ticket,
    claims: [Claim; 2],
) -> impl Stream<Item = Result<Bytes, BoxError>> + Send + 'static {
    stream::try_unfold((file.boxed(), ticket, claims), |(mut file, ticket, claims)| async move {
        let Some(next) = ticket.ended().run_until_cancelled(file.next()).await else {
            return Err("the download's token has ended".into());
        };
        let piece = next.transpose().inspect_err(|error| {
            tracing::warn!(%error, "a download ends early: its recording cannot be read");
        })?;
        Ok(piece.map(|piece| (piece, (file, ticket, claims))))
    })
}
