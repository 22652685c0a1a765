//! Tells other capabilities where the clip of a span is, if that was recorded.

use std::time::Duration;

use async_trait::async_trait;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use headwater_context::meeting::Clips;
use headwater_media::{StreamName, WallTime};

use crate::archive::REQUESTS_MAX;
use crate::recordings::Recordings;
use crate::{RecordService, StorageError};

/// A sale's results must not wait long for the storage.
const LISTING_TIMEOUT: Duration = Duration::from_secs(2);
const FOR_EVER: WallTime = WallTime(i64::MAX);

type Span = (WallTime, WallTime);

#[async_trait]
impl Clips for RecordService {
    async fn paths(&self, stream: &StreamName, spans: &[Span]) -> Vec<Option<String>> {
        let whole = spans.iter().copied().reduce(|all, one| (all.0.min(one.0), all.1.max(one.1)));
        let Some(whole) = whole else { return Vec::new() };
        let listed = tokio::time::timeout(LISTING_TIMEOUT, recorded(&self.0, stream, whole)).await;
        // The links work once the storage does, which reports its own failures.
        let recorded = listed.ok().and_then(Result::ok).unwrap_or_else(|| vec![whole]);
        let path = |(from, to): &Span| {
            let is_recorded = recorded.iter().any(|(start, end)| start < to && from < end);
            let (from, to) = (from.to_rfc3339_millis(), to.to_rfc3339_millis());
            is_recorded.then(|| format!("/vod/{stream}/clip.mp4?from={from}&to={to}"))
        };
        spans.iter().map(path).collect()
    }
}

/// The spans of those recordings of a stream that may reach into `from` to `to`.
async fn recorded(
    recordings: &Recordings,
    name: &StreamName,
    (from, to): Span,
) -> Result<Vec<Span>, StorageError> {
    let Some(archive) = recordings.archives.of(name)? else { return Ok(Vec::new()) };
    let mut ids = archive.recordings(name).await?;
    ids.retain(|id| id.micros() < to.micros());
    ids.drain(..ids.partition_point(|id| id.micros() <= from.micros()).saturating_sub(1));
    let summaries = stream::iter(ids).map(|id| archive.summary(name, id)).buffered(REQUESTS_MAX);
    let summaries: Vec<_> = summaries.try_collect().await?;
    let stored = summaries.into_iter().flatten().map(|summary| (summary.start, summary.end));
    // Its newest part is not stored yet.
    let running = recordings.running(name).map(|id| (WallTime(id.micros()), FOR_EVER));
    Ok(stored.chain(running).collect())
}
