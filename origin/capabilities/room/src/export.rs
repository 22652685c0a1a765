//! Sends a room's log, as much of it as its reader may see.

use std::sync::Arc;

use axum::body::Body;
use axum::response::{IntoResponse as _, Response};
use futures_util::{StreamExt as _, stream};
use headwater_http::Problem;
use headwater_media::StreamName;
use headwater_sale::to_json;
use http::header::{CACHE_CONTROL, CONTENT_LENGTH, CONTENT_TYPE};
use memchr::memmem;
use serde::Serialize;
use serde_json::Value;

use crate::chain;
use crate::entry::VERSION;
use crate::hub::{Hub, LogReader};
use crate::message::{Reason, Refused};
use crate::outline::Outline;

/// So much of a log is read before the answer begins, so that damage in it gets a status and a reason.
const READ_FIRST_BYTES: usize = 2 << 20;

pub(crate) enum Edition {
    /// The file's bytes.
    Stored,
    /// With `private`, for a clerk with this proof.
    Private(Vec<u8>),
    /// Without who has voted or is banned.
    Bidders,
}

struct LogExport {
    hub: Arc<Hub>,
    room: StreamName,
    reader: LogReader,
    edition: Edition,
}

fn unreadable(error: serde_json::Error) -> Refused {
    Refused::unreadable(format!("an entry of the room's log is not JSON ({error})"))
}

impl LogExport {
    async fn next(&mut self) -> Result<Option<Vec<u8>>, Refused> {
        let Some(entries) = self.reader.next().await.map_err(Refused::unreadable)? else {
            return Ok(None);
        };
        Ok(Some(match &self.edition {
            Edition::Stored => entries,
            Edition::Private(proof) => {
                self.hub.queries.with_private(&self.room, &entries, proof).await?
            }
            Edition::Bidders => for_bidders(&entries).map_err(unreadable)?,
        }))
    }
}

/// An entry's place in the chain.
#[derive(Serialize)]
struct Link<'a> {
    seq: u64,
    previous: &'a str,
    hash: &'a str,
}

/// Leaves of each vote and ban of version 1 only its place in the chain.
pub(crate) fn for_bidders(entries: &[u8]) -> serde_json::Result<Vec<u8>> {
    let mut text = Vec::with_capacity(entries.len());
    for line in chain::lines(entries) {
        let has = |member: &str| memmem::find(line, member.as_bytes()).is_some();
        let personal = (has(r#""kind":"vote""#) || has(r#""kind":"ban""#))
            .then(|| serde_json::from_slice::<Value>(line))
            .transpose()?;
        match personal.as_ref().map(Outline::of).filter(|entry| entry.v <= VERSION) {
            Some(Outline { seq, previous, hash, .. }) => {
                let link = to_json(&Link { seq, previous, hash });
                text.extend(format!("{link}\n").bytes());
            }
            None => text.extend_from_slice(line),
        }
    }
    Ok(text)
}

/// If entries are missing beyond the part that is read first, the response breaks off.
pub(crate) async fn send_log(
    hub: &Arc<Hub>,
    room: StreamName,
    edition: Edition,
) -> Result<Response, Problem> {
    let refuse = |refused: Refused| match refused.is(Reason::Unavailable) {
        true => Problem::from(refused).retry_after(1),
        false => refused.into(),
    };
    let reader = hub.export_log(&room).await.map_err(|why| refuse(Refused::unreadable(why)))?;
    let size = matches!(edition, Edition::Stored).then(|| [(CONTENT_LENGTH, reader.remaining())]);
    let mut export = LogExport { hub: Arc::clone(hub), room, reader, edition };
    let mut first = Vec::new();
    while first.len() < READ_FIRST_BYTES
        && let Some(entries) = export.next().await.map_err(refuse)?
    {
        first.extend(entries);
    }
    let rest = stream::try_unfold(export, |mut export| async move {
        let next = export.next().await;
        let next = next.inspect_err(|error| tracing::warn!(%error, "cannot export a room's log"));
        next.map(|chunk| chunk.map(|chunk| (chunk, export)))
    });
    let body = Body::from_stream(stream::iter([Ok(first)]).chain(rest));
    let headers = [(CONTENT_TYPE, "application/x-ndjson"), (CACHE_CONTROL, "no-store")];
    Ok((headers, size, body).into_response())
}
