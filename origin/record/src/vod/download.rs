//! MP4 files. A download is a session: it has a slot, and ends with its token.

use crate::config::RecordLimits;
use headwater_http::Problem;
use std::sync::Arc;

use crate::{Archive, RecordingId, Selection, StorageError};
use axum::BoxError;
use axum::body::Body;
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use futures_util::{Stream, StreamExt as _, stream};
use headwater_access::Ticket;
use headwater_access::shares::{Allowance, Claim};
use http::Method;
use http::header::{CACHE_CONTROL, CONTENT_DISPOSITION, CONTENT_TYPE};

use super::problems::{not_served, nothing_stored};
use super::{Visit, target};

pub(super) async fn respond(visit: &Visit<'_>, archive: Arc<Archive>) -> Result<Response, Problem> {
    let stream = &visit.target.stream;
    let (selection, _) = target::select(visit.recordings, &visit.target, visit.parts)?;
    let slots = Allowance {
        total: visit.context.startup.section::<RecordLimits>().downloads.into(),
        share: visit.context.config().section::<RecordLimits>().client_downloads.into(),
    };
    let slot = visit.limits.download(visit.client, slots)?;
    // `HEAD` must not take one of the token's sessions.
    let mut ticket = None;
    if visit.parts.method != Method::HEAD {
        let opened = visit.context.access.start_download(&visit.viewer).await;
        ticket = Some(opened.map_err(|refusal| visit.refused(&refusal))?);
    }
    let turn = visit.limits.turn(visit.client).await?;
    // A file's timeline is short, so after this the slot bounds its memory.
    let (timeline, _claim) = visit.timeline(&archive, selection, &turn).await?;
    if timeline.is_empty() {
        return Err(nothing_stored());
    }
    let file = crate::mp4(archive, stream.clone(), timeline).await.map_err(not_served)?;
    let id = match selection {
        Selection::Recording(id) | Selection::Dvr(id, _) => id,
        Selection::Clip(from, _) => RecordingId::at(from),
    };
    let name = format!("attachment; filename=\"{}-{id}.mp4\"", stream.as_str().replace('/', "-"));
    let headers = [
        (CONTENT_TYPE, "video/mp4".into()),
        (CONTENT_DISPOSITION, name),
        (CACHE_CONTROL, "no-store".into()),
    ];
    let body = match ticket {
        Some(ticket) => Body::from_stream(while_allowed(file, ticket, slot)),
        // Of unknown length, like the file.
        None => Body::from_stream(stream::empty::<Result<Bytes, BoxError>>()),
    };
    Ok((headers, body).into_response())
}

/// Fails when the ticket ends, so that the client sees an incomplete file. The slot is free after the
/// last piece, or when the listener closes a connection that has stalled.
fn while_allowed(
    file: impl Stream<Item = Result<Bytes, StorageError>> + Send + 'static,
    ticket: Ticket,
    slot: Claim,
) -> impl Stream<Item = Result<Bytes, BoxError>> + Send + 'static {
    stream::try_unfold((file.boxed(), ticket, slot), |(mut file, ticket, slot)| async move {
        let Some(next) = ticket.ended().run_until_cancelled(file.next()).await else {
            return Err("the download's token has ended".into());
        };
        let piece = next.transpose().inspect_err(|error| {
            tracing::warn!(%error, "a download ends early: its recording cannot be read");
        })?;
        Ok(piece.map(|piece| (piece, (file, ticket, slot))))
    })
}
