//! Feeds and reads the viewer estimate of `packager::audience` with the current time.
#![allow(clippy::disallowed_methods, reason = "driver: reads the clock")]

use std::time::Instant;

use headwater_media::StreamName;

use crate::packager::snapshot::Snapshot;
use crate::packager::{Packager, Rendition, StreamRenditions, served_micros};

/// Records that `players` received `snapshot` in response to a request for `(msn, part)`.
pub(super) fn record(
    stream: &StreamRenditions,
    rendition: &Rendition,
    (msn, part): (Option<u64>, Option<u64>),
    snapshot: &Snapshot,
    players: u64,
) {
    let micros = served_micros(snapshot, msn, part);
    let players = i64::try_from(players).unwrap_or(i64::MAX);
    stream.note_served(rendition.kind(), Instant::now(), micros.saturating_mul(players));
}

/// The estimated number of HLS viewers of a stream on this node.
#[must_use]
pub fn viewers(packager: &Packager, stream: &StreamName) -> usize {
    packager.get(stream).map_or(0, |stream| stream.viewers(Instant::now()))
}

/// The estimated number of HLS viewers of all streams on this node.
#[must_use]
pub fn viewers_in_all(packager: &Packager) -> usize {
    let now = Instant::now();
    packager.list().iter().map(|stream| stream.viewers(now)).sum()
}
