//! What a player gets that does not know `EXT-X-GAP`, and requests a gap.

use http::HeaderMap;
use http::header::USER_AGENT;

use super::reply::{self, Reply};
use crate::packager::snapshot::Snapshot;
use crate::packager::{Rope, StreamRenditions};

/// Video.js takes an empty segment for an error, and freezes for about twelve seconds. So at the gap
/// that begins a discontinuity, a browser gets the next part, and later overwrites it.
pub(super) fn reply(stream: &StreamRenditions, name: &str, msn: u64, request: &HeaderMap) -> Reply {
    let agent = reply::text(request, &USER_AGENT);
    let is_browser = agent.is_some_and(|agent| agent.starts_with("Mozilla/"));
    let rendition = stream.get(name).filter(|_| is_browser);
    match rendition.and_then(|it| part_after_gap(it.version().snapshot(), msn)) {
        Some(part) => reply::filled_gap(part),
        None => reply::gap(request),
    }
}

/// The part that follows segment `msn`, if that is one of the gaps which begin a discontinuity. They
/// are listed with the old init section, so the part brings its own.
fn part_after_gap(snapshot: &Snapshot, msn: u64) -> Option<Rope> {
    let gap = snapshot.find(msn).filter(|segment| segment.is_gap())?;
    let media = snapshot.segments.iter().filter(|segment| !segment.is_gap());
    let before = media.clone().rfind(|segment| segment.seq < gap.seq)?;
    let next = media.clone().find(|segment| segment.seq > gap.seq)?;
    let part = next.parts.first()?;
    let is_leading =
        gap.discontinuity != before.discontinuity && gap.discontinuity == next.discontinuity;
    is_leading.then(|| Rope::concat([&next.init.data, &part.data]))
}
