//! MP4 files. A download is a session: it has a slot, and ends with its token.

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
use http::header::{
    ACCEPT_RANGES, CACHE_CONTROL, CONTENT_DISPOSITION, CONTENT_LENGTH, CONTENT_RANGE, CONTENT_TYPE,
    ETAG, IF_RANGE, RANGE,
};
use http::{Method, StatusCode};

use super::layouts::Key;
use super::problems::{not_served, nothing_stored, too_long_for_a_file};
use super::progress::Progress;
use super::{Visit, target};
use crate::config::RecordLimits;
use crate::download::{self, Layout};
use crate::{Archive, DownloadError, RecordingId, Selection, StorageError, Timeline};

/// A player that seeks asks for the next range before its last request is seen to have ended.
const SEEK_PATIENCE: Duration = Duration::from_secs(2);
/// The query's key that ends a growing file for good: the date of its last segment, in microseconds.
const UNTIL: &str = "until";

pub(super) async fn respond(visit: &Visit<'_>, archive: Arc<Archive>) -> Result<Response, Problem> {
    let header = |name| visit.parts.headers.get(name).and_then(|value| value.to_str().ok());
    let (stream, mut wanted) = (&visit.target.stream, header(RANGE));
    let (selection, _) = target::select(visit.recordings, &visit.target, visit.parts)?;
    let (versions, this) = (&visit.limits.versions, (visit.client, stream.clone(), selection));
    let resumes = wanted.is_some_and(|range| !range.starts_with("bytes=0-"));
    let until = params::number(visit.parts, UNTIL, "a whole number")?
        .or_else(|| versions.of(&this).filter(|_| resumes));
    let slots = Allowance {
        total: visit.context.startup.section::<RecordLimits>().downloads.into(),
        share: visit.context.config().section::<RecordLimits>().client_downloads.into(),
    };
    let patience = wanted.map_or(Duration::ZERO, |_| SEEK_PATIENCE);
    let slot = visit.limits.download(visit.client, slots, patience).await?;
    let (turn, progress) = (visit.limits.turn(visit.client).await?, Progress::of(visit, selection));
    let (mut timeline, mut memory) = visit.timeline(&archive, selection, &turn).await?;
    until.into_iter().for_each(|date| timeline.end_after(date));
    let last = timeline.settled().last().ok_or_else(nothing_stored)?.leader.segment.date;
    let grows = until.is_none() && !progress.is_complete(&timeline);
    if until.is_none() && !resumes && visit.parts.method != Method::HEAD {
        versions.begin(this, grows.then_some(last));
    }
    if grows {
        // Each length of a growing file has other bytes, so a player gets an address for one.
        if wanted.is_some() && !resumes {
            let query =
                visit.parts.uri.query().map(|query| format!("{query}&")).unwrap_or_default();
            let location = format!("{}?{query}{UNTIL}={last}", visit.target.file);
            return Ok(
                ([(CACHE_CONTROL, "no-store")], Redirect::temporary(&location)).into_response()
            );
        }
        timeline.end_after(last);
        wanted = wanted.filter(|_| header(IF_RANGE).is_some());
    }
    // `HEAD` must not take one of the token's sessions.
    let mut ticket = None;
    if visit.parts.method != Method::HEAD {
        let opened = visit.context.access.start_download(&visit.viewer).await;
        ticket = Some(opened.map_err(|refusal| visit.refused(&refusal))?);
    }
    let layout = lay_out(visit, &archive, timeline, &mut memory).await?;
    let (length, tag) = (layout.length(), layout.tag());
    let wanted = wanted.filter(|_| header(IF_RANGE).is_none_or(|known| known == tag));
    let (status, bytes, content_range) =
        match wanted.map_or(Ranged::Whole, |wanted| range(wanted, length)) {
            Ranged::Whole => (StatusCode::OK, 0..length, None),
            Ranged::Partial(bytes) => {
                let text = format!("bytes {}-{}/{length}", bytes.start, bytes.end - 1);
                (StatusCode::PARTIAL_CONTENT, bytes, Some([(CONTENT_RANGE, text)]))
            }
            Ranged::Unsatisfiable => {
                let headers = [(CONTENT_RANGE, format!("bytes */{length}"))];
                return Ok((StatusCode::RANGE_NOT_SATISFIABLE, headers).into_response());
            }
        };
    let id = match selection {
        Selection::Recording(id) | Selection::Dvr(id, _) => id,
        Selection::Clip(from, _) => RecordingId::at(from),
    };
    let name = format!("attachment; filename=\"{}-{id}.mp4\"", stream.as_str().replace('/', "-"));
    let headers = [
        (CONTENT_TYPE, "video/mp4".into()),
        (CONTENT_DISPOSITION, name),
        (CONTENT_LENGTH, (bytes.end - bytes.start).to_string()),
        (ACCEPT_RANGES, "bytes".into()),
        (ETAG, tag),
        (CACHE_CONTROL, "no-store".into()),
    ];
    let file = download::read(archive, stream.clone(), layout, bytes);
    let body = ticket.map_or_else(Body::empty, |ticket| {
        Body::from_stream(while_allowed(file, ticket, [slot, memory]))
    });
    Ok((status, headers, content_range, body).into_response())
}

/// `claim` holds the timeline's memory, and afterwards the layout's.
async fn lay_out(
    visit: &Visit<'_>,
    archive: &Archive,
    timeline: Timeline,
    claim: &mut Claim,
) -> Result<Arc<Layout>, Problem> {
    let (memory, stream) = (visit.memory(), &visit.target.stream);
    let key = Key::new(stream, &timeline);
    let layout = match visit.limits.layouts.get(&key) {
        Some(known) => known,
        None => {
            let (mut held, mut shortage) = (0, None);
            let fits = |bytes| {
                let bytes = timeline.memory() + bytes;
                let is_possible = bytes <= memory.for_requests().share;
                if is_possible && std::mem::replace(&mut held, bytes) != bytes {
                    shortage = memory.resize(claim, bytes).err();
                }
                is_possible && shortage.is_none()
            };
            let made = Layout::new(archive, stream, &timeline, fits).await;
            let layout = Arc::new(made.map_err(|error| match error {
                DownloadError::TooLong { minutes_max, .. } => {
                    shortage.unwrap_or_else(|| too_long_for_a_file(minutes_max / 2))
                }
                other => not_served(other),
            })?);
            visit.limits.layouts.insert(key, &layout, memory.for_layouts());
            layout
        }
    };
    memory.resize(claim, layout.memory())?;
    Ok(layout)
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
