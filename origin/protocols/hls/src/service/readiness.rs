//! Decides when a stream's renditions are ready to be listed, and which of them are still active.

use std::sync::Arc;
use std::time::Duration;

use headwater_media::{BroadcastState, MediaKind, TrackName};
use http::header::ACCEPT_ENCODING;
use http::{HeaderMap, StatusCode};

use super::demand::AudioCodec;
use super::reply::Problem;
use crate::packager::snapshot::Snapshot;
use crate::packager::{Rendition, StreamRenditions};

/// After this much media and as much elapsed time, stop waiting for a track that was announced but
/// never arrived. Both are needed: a pulled stream arrives with a backlog, audio before video.
const SETTLED_MICROS: i64 = 3_000_000;
/// The first segments of all renditions are listed within this time of each other.
const FOLLOW_MICROS: i64 = 750_000;
/// A camera's keyframes may be ten seconds apart: that is so many waits for a source to connect.
const WAITS_PER_KEYFRAME: u32 = 2;
const SETTLED: Duration = Duration::from_micros(SETTLED_MICROS.unsigned_abs());

/// The whole segments without which a player fails for good. Chromium's own, which alone has this
/// header, needs three.
pub(super) fn segments_to_start(headers: &HeaderMap) -> u32 {
    let encodings = headers.get(ACCEPT_ENCODING);
    if encodings.is_some_and(|it| it.as_bytes().ends_with(b"identity;q=1, *;q=0")) { 3 } else { 1 }
}

/// How much longer than usual a player waits for whole `segments` of a stream that has been dormant, or
/// that it has started by waiting `on_demand`.
pub(super) fn wake_time(stream: &StreamRenditions, on_demand: Duration, segments: u32) -> Duration {
    if stream.list().iter().any(|one| has_segments(one, segments)) {
        return Duration::ZERO;
    } else if stream.age() < SETTLED || !on_demand.is_zero() {
        return (segments + 1) * WAITS_PER_KEYFRAME * on_demand;
    }
    let tracks = stream.broadcast().tracks();
    let target = tracks.iter().find_map(|track| track.newest()?.header().target_duration_s);
    Duration::from_secs(target.unwrap_or(0).into())
}

fn has_segments(rendition: &Rendition, count: u32) -> bool {
    let version = rendition.version();
    let snapshot = version.snapshot();
    let whole = snapshot.listed().iter().filter(|it| !it.is_gap() && snapshot.lists_whole(it));
    whole.take(count as usize).count() == count as usize
}

/// Whether waiting longer would not improve the multivariant playlist, for a player that needs so many
/// whole `segments`.
pub(super) fn is_settled(
    list: &[Arc<Rendition>],
    wanted: &[AudioCodec],
    stream: &StreamRenditions,
    segments: u32,
) -> bool {
    let versions: Vec<_> = list.iter().map(|rendition| rendition.version()).collect();
    let ready = |snapshot: &Snapshot| snapshot.is_ready() || snapshot.unsupported.is_some();
    let all_ready = list.len() >= stream.broadcast().tracks().len()
        && !list.is_empty()
        && versions.iter().all(|version| ready(version.snapshot()));
    let old = versions.iter().any(|version| {
        let snapshot = version.snapshot();
        let micros_after = |count: u32| -> i64 {
            snapshot.segments.iter().skip(count as usize).map(|segment| segment.micros()).sum()
        };
        let long = micros_after(segments) >= FOLLOW_MICROS && micros_after(0) >= SETTLED_MICROS;
        let runs = snapshot.is_ready() && long && stream.age() >= SETTLED;
        snapshot.ended || runs
    });
    let has = |codec: &AudioCodec| {
        let mut snapshots = versions.iter().map(|version| version.snapshot());
        snapshots.any(|snapshot| snapshot.is_ready() && is_in(snapshot, *codec))
    };
    ((all_ready && players_can_start(stream, wanted, segments)) || old) && wanted.iter().all(has)
}

/// Whether the transcoded audio in each of the `wanted` codecs is up to date, with whole `segments`.
pub(super) fn has_transcoded(
    stream: &StreamRenditions,
    wanted: &[AudioCodec],
    segments: u32,
) -> bool {
    wanted.iter().all(|codec| {
        let rendition = stream.get(&format!("audio-{}", codec.name()));
        rendition.is_some_and(|one| is_active(stream, &one) && has_segments(&one, segments))
    })
}

fn is_in(snapshot: &Snapshot, codec: AudioCodec) -> bool {
    snapshot.config.as_ref().is_some_and(|config| config.codec.name() == codec.name())
}

/// Whether players can start, or never will. They need complete `segments` of video and of
/// audio, also of transcoded audio, and retry only after a second, or not at all.
fn players_can_start(stream: &StreamRenditions, wanted: &[AudioCodec], segments: u32) -> bool {
    let list = stream.list();
    let plays = |one: &&Arc<Rendition>| {
        one.version().snapshot().unsupported.is_none() && is_active(stream, one)
    };
    let first = |kind| list.iter().filter(plays).find(|one| one.kind() == kind);
    let firsts = [MediaKind::Video, MediaKind::Audio].into_iter().filter_map(first);
    let in_codec = |codec: &AudioCodec| {
        list.iter().filter(plays).find(|one| is_in(one.version().snapshot(), *codec))
    };
    let mut needed = firsts.chain(wanted.iter().filter_map(in_codec));
    needed.all(|one| has_segments(one, segments))
}

/// Whether a rendition is still being produced, or ended together with its stream.
///
/// It stops early if a reconnected publisher omits its track, a browser drops a simulcast layer, or
/// the audio ceases. Players would stall on such a rendition forever.
pub(super) fn is_active(stream: &StreamRenditions, rendition: &Rendition) -> bool {
    let broadcast = stream.broadcast();
    broadcast.state() == BroadcastState::Ended
        || (broadcast.track(rendition.name()).is_some() && stream.keeps_up(rendition))
}

/// Whether `rendition` is a transcoded one that has yet to begin segment `msn`, which its source has.
pub(super) fn is_being_transcoded(
    stream: &StreamRenditions,
    rendition: &Rendition,
    msn: u64,
) -> bool {
    let broadcast = stream.broadcast();
    let source = broadcast.track(&TrackName::video()).and_then(|source| source.newest());
    broadcast.rendition(rendition.name().as_str()).is_some_and(|plan| plan.problem.is_none())
        && source.is_some_and(|newest| msn <= newest.seq().0)
        && rendition.version().snapshot().segments.last().is_none_or(|last| last.seq.0 < msn)
}

/// Returns the rendition unless it has stopped, in which case the error makes its player restart
/// with the remaining ones.
pub(super) fn require_active(
    stream: &StreamRenditions,
    rendition: Arc<Rendition>,
) -> Result<Arc<Rendition>, Problem> {
    if is_active(stream, &rendition) { Ok(rendition) } else { Err(stopped()) }
}

/// The error for a rendition that has stopped.
pub(super) fn stopped() -> Problem {
    let why = "this rendition has stopped: reload the multivariant playlist";
    let title = "Rendition not found";
    Problem::new(StatusCode::NOT_FOUND, "rendition-not-found", title, why)
}

pub(super) fn require_rendition(
    stream: &StreamRenditions,
    name: &str,
) -> Result<Arc<Rendition>, Problem> {
    stream.get(name).ok_or_else(|| {
        let names: Vec<_> = stream.list().iter().map(|other| other.name().to_string()).collect();
        let detail = format!("the stream has no such rendition; it has: {}", names.join(", "));
        Problem::new(StatusCode::NOT_FOUND, "rendition-not-found", "Rendition not found", detail)
    })
}
