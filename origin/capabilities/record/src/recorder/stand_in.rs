//! Finds video that can be recorded. If the publisher's cannot be packaged, as with VP8, that is its
//! largest rendition.
#![allow(clippy::disallowed_methods, reason = "driver: reads the clock")]

use std::sync::Arc;
use std::time::{Duration, Instant};

use headwater_hls::packager::{Rendition, StreamRenditions};
use headwater_media::{PlannedRendition, RenditionRequest, TrackName};

/// How far a rendition goes back when it starts.
const BACKLOG_MAX: Duration = Duration::from_secs(10);

/// The rendition that stands in for a stream's video, or why none can. `None` if none is needed.
fn plan(stream: &StreamRenditions) -> Option<Result<PlannedRendition, &'static str>> {
    stream.get(TrackName::video().as_str())?.version().snapshot().unsupported.as_ref()?;
    let plans = stream.broadcast().renditions();
    let unplanned = "no rendition is planned; set `[transcode] repair`";
    let cause =
        || plans.iter().find_map(|plan| plan.problem).map_or(unplanned, |problem| problem.advice());
    Some(plans.iter().find(|plan| plan.problem.is_none()).cloned().ok_or_else(cause))
}

/// Says why a recording of the stream gets no video, if so.
pub(crate) fn warning(stream: &StreamRenditions) -> Option<String> {
    let cause = plan(stream)?.err()?;
    Some(format!("the recording has no video, since that cannot be transcoded to H.264: {cause}"))
}

/// The renditions that have been asked for.
#[derive(Default)]
pub(super) struct StandIn {
    wanted: Option<TrackName>,
    /// The one before, which has the video up to a change of its size.
    earlier: Option<TrackName>,
}

impl StandIn {
    /// Keeps the stand-in running, with at most `backlog` of the past if it has to start.
    pub(super) fn request(&mut self, stream: &StreamRenditions, backlog: Duration) {
        let Some(Ok(PlannedRendition { name, .. })) = plan(stream) else { return };
        if self.wanted.as_ref() != Some(&name) {
            self.earlier = self.wanted.replace(name.clone());
        }
        let (at, backlog) = (Instant::now(), backlog.min(BACKLOG_MAX));
        stream.broadcast().request_rendition(RenditionRequest { name, at, backlog });
    }

    /// The renditions that may have video. Of two with the same segment, the first counts.
    pub(super) fn renditions(&self, stream: &StreamRenditions) -> Vec<Arc<Rendition>> {
        let names = [Some(&TrackName::video()), self.wanted.as_ref(), self.earlier.as_ref()]
            .map(|name| stream.get(name?.as_str()));
        names.into_iter().flatten().collect()
    }
}
