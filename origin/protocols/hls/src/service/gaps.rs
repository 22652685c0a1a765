//! What a player gets that does not know `EXT-X-GAP`, and requests a gap.

use http::HeaderMap;
use http::header::USER_AGENT;

use super::reply::{self, Problem, Reply};
use super::serve::HlsService;
use crate::packager::StreamRenditions;
use crate::packager::snapshot::Snapshot;

impl HlsService {
    /// Video.js takes an empty segment for an error, and freezes for about twelve seconds. So at the
    /// gap that begins a discontinuity, a browser gets the next part, and later overwrites it.
    pub(super) async fn gap(
        &self,
        stream: &StreamRenditions,
        (name, msn): (&str, u64),
        request: &HeaderMap,
    ) -> Result<Reply, Problem> {
        let agent = reply::text(request, &USER_AGENT);
        let is_browser = agent.is_some_and(|agent| agent.starts_with("Mozilla/"));
        let rendition = stream
            .get(name)
            .filter(|it| is_browser && is_gap_after_discontinuity(it.version().snapshot(), msn));
        let Some(rendition) = rendition else { return Ok(reply::gap(request)) };
        let next = msn.saturating_add(1);
        let part = self.media(stream, &rendition, ("part", next), |it| it.part(next, 0)).await?;
        Ok(reply::filled_gap(part.data))
    }
}

fn is_gap_after_discontinuity(snapshot: &Snapshot, msn: u64) -> bool {
    let before = msn.checked_sub(1).and_then(|before| snapshot.find(before));
    let pair = before.zip(snapshot.find(msn));
    pair.is_some_and(|(before, own)| own.is_gap() && own.discontinuity != before.discontinuity)
}
