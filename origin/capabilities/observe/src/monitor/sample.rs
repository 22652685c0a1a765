//! Measures a publisher's stream on the bus.

use std::time::Duration;

use headwater_context::Context;
use headwater_context::meeting::CurrentSfu;
use headwater_live::layers::newest;
use headwater_media::{Broadcast, Codec, MediaKind, SessionId, Track, clock_step};

use super::publisher::Sample;
use headwater_context::measure::measure;

/// Enough to span keyframes that are far apart.
const GROUPS_MAX: usize = 8;
/// After this long, the owner repeats the last frame of video that has no audio.
const SILENCE_MIN: Duration = Duration::from_secs(2);

pub(super) fn take(
    context: &Context,
    sfu: &CurrentSfu,
    session: SessionId,
    broadcast: &Broadcast,
) -> Sample {
    let tracks = broadcast.tracks();
    // Transcoded tracks come after the published ones.
    let [video, audio] = [MediaKind::Video, MediaKind::Audio]
        .map(|kind| tracks.iter().find(|track| track.kind() == kind && !track.is_finished()));
    let rates = |track: Option<&Track>| measure(track?);
    let config = video.and_then(Track::config);
    let pixels = config
        .as_ref()
        .and_then(|config| config.codec.resolution())
        .map(|size| f64::from(size.width) * f64::from(size.height));
    let (now, captured) = (context.clock.now(), [video, audio].map(|track| newest(track?)));
    let webrtc_loss = || Some(sfu()?.session(session)?.loss.max(0.0));
    Sample {
        // A step of the node's clock is no drift of the publisher's.
        at_ms: (now.micros() - clock_step::micros()) / 1_000,
        media_ms: [video, audio]
            .into_iter()
            .flatten()
            .filter_map(|track| Some(track.newest()?.end().micros() / 1_000))
            .max(),
        is_silent: context.streams.silence(broadcast.name()) >= Some(SILENCE_MIN),
        bitrate: [video, audio].into_iter().filter_map(rates).map(|rate| rate.bitrate).sum(),
        bits_per_pixel: rates(video)
            .zip(pixels)
            .map(|(it, pixels)| it.bitrate as f64 / it.frame_rate.max(1.0) / pixels),
        keyframe_interval_ms: video.and_then(keyframe_interval_ms),
        has_b_frames: config.is_some_and(
            |config| matches!(&config.codec, Codec::H264(h264) if h264.reorder_frames > 0),
        ),
        loss: context.sessions.loss(session).or_else(webrtc_loss),
        audio_delay_ms: captured[0]
            .zip(captured[1])
            .map(|(video, audio)| video.micros_since(audio) / 1_000),
    }
}

/// The time between the last two keyframes, or since the last one if that is longer.
fn keyframe_interval_ms(track: &Track) -> Option<i64> {
    let window = track.summaries();
    let keyframes =
        window.iter().rev().take(GROUPS_MAX).filter(|group| group.independent && group.frames > 0);
    let mut starts = keyframes.map(|group| group.start.micros());
    let (end, last) = (window.last()?.end.micros(), starts.next()?);
    Some((last - starts.next()?).max(end - last) / 1_000)
}
