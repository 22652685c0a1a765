//! Starts the transcoded renditions that players ask for, and lists them before they run.
#![allow(clippy::disallowed_methods, reason = "driver: reads the clock")]

use std::time::{Duration, Instant};

use headwater_media::{BroadcastState, PlannedRendition, RenditionRequest};

use super::readiness::is_active;
use crate::packager::StreamRenditions;
use crate::packager::manifest::{PROMISED_MICROS, UPDATE_MICROS};
use crate::packager::multivariant::{Entry, Labelled};

/// How far behind the live edge a player is that sends blocking playlist requests. The less a
/// rendition must catch up, the sooner such a player can switch to it.
pub(super) const NEAR_BACKLOG: Duration = Duration::from_millis(300);
/// The same for an HLS player that starts: the hold-back with a keyframe every two seconds. The
/// player may begin with the oldest segment, and stays that far behind.
pub(super) const START_BACKLOG: Duration = Duration::from_millis(2400);
/// The same for all others, which have seconds of buffer. It covers what a DASH manifest has
/// promised, until the player has the next one.
pub(super) const FAR_BACKLOG: Duration =
    Duration::from_micros((PROMISED_MICROS + UPDATE_MICROS).unsigned_abs());

/// Requests the rendition `name`, and the lowest, which players start with and fall back to. Returns
/// whether `name` is a planned rendition.
pub(super) fn request(stream: &StreamRenditions, name: Option<&str>, backlog: Duration) -> bool {
    let (broadcast, planned) = (stream.broadcast(), stream.broadcast().renditions());
    let request = |plan: &PlannedRendition, backlog| {
        broadcast.request_rendition(RenditionRequest {
            name: plan.name.clone(),
            at: Instant::now(),
            backlog,
        });
    };
    let named =
        planned.iter().find(|plan| Some(plan.name.as_str()) == name && plan.problem.is_none());
    named.inspect(|plan| request(plan, backlog));
    lowest(&planned).inspect(|plan| request(plan, backlog.max(START_BACKLOG)));
    named.is_some() && broadcast.state() != BroadcastState::Ended
}

fn lowest(planned: &[PlannedRendition]) -> Option<&PlannedRendition> {
    planned.iter().rfind(|plan| plan.is_offered())
}

/// How far behind the live edge a player is that asks for the playlist `name` without blocking.
/// Every player keeps the lowest rendition running, so only one that starts can find it idle.
pub(super) fn playlist_backlog(stream: &StreamRenditions, name: &str) -> Duration {
    match lowest(&stream.broadcast().renditions()) {
        Some(plan) if plan.name.as_str() == name => START_BACKLOG,
        _ => FAR_BACKLOG,
    }
}

/// The entries of the ladder: as measured for renditions that run, else as planned.
pub(super) fn entries(stream: &StreamRenditions) -> Vec<Entry> {
    let entry = |plan: &PlannedRendition| {
        let running = stream
            .get(plan.name.as_str())
            .filter(|it| is_active(stream, it))
            .map(|it| it.version());
        let running = running.filter(|version| version.snapshot().has_whole_segment());
        running
            .and_then(|version| Entry::of(&plan.name, version.snapshot()))
            .unwrap_or_else(|| Entry::planned(plan))
    };
    let broadcast = stream.broadcast();
    let can_play = |plan: &&PlannedRendition| {
        plan.is_offered()
            && (broadcast.state() != BroadcastState::Ended || broadcast.track(&plan.name).is_some())
    };
    broadcast.renditions().iter().filter(can_play).map(entry).collect()
}

/// Players start with the first variant, before they know their link. hls.js loads all of it from the
/// last keyframe on before it shows a frame or chooses again.
pub(super) fn put_lowest_first(stream: &StreamRenditions, entries: &mut [Labelled]) {
    let is_transcoded =
        |entry: &Labelled| stream.broadcast().rendition(entry.name.as_str()).is_some();
    if let Some(lowest) = entries.iter().rposition(is_transcoded) {
        entries[..=lowest].rotate_right(1);
    }
}
