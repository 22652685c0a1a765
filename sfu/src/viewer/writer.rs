//! Gives a frame its RTP timestamp, capture time and playout delay, and writes its packets.

use std::sync::atomic::Ordering;
use std::time::Duration;

use headwater_media::codec::opus::packet_duration_samples;
use headwater_media::{Codec, Frame, GroupHeader, WallTime};

use super::frame::{FrameView, Progress};
use super::visit::Visit;
use crate::down_track::DownTrack;
use crate::egress::playout_delay::PlayoutDelay;
use crate::egress::stream::FrameOut;
use crate::error::CloseReason;
use crate::metrics;
use crate::now::Now;
use crate::rtp_clock::{Origin, RtpClock};
use crate::stats::{DropReason, SessionCounters};

/// The playout delay is sent again once the mean hold of batches has changed by this much.
const HOLD_CHANGE_MICROS: i64 = 15_000;

#[derive(Default)]
pub(super) struct FrameWriter {
    origin: Origin,
    /// The mean hold that the last playout delay allowed for.
    announced_hold_micros: i64,
}

impl FrameWriter {
    /// Writes as many of a frame's packets as the pacer's `budget` allows. A frame that cannot be sent
    /// at all is marked as sent.
    ///
    /// # Errors
    /// The session cannot go on without this frame's track, whose codec cannot be sent.
    pub(super) fn write(
        &mut self,
        visit: &mut Visit<'_>,
        view: &FrameView<'_>,
        progress: &mut Progress,
        mean_hold_micros: i64,
        budget: &mut i64,
    ) -> Result<(), CloseReason> {
        let counters = visit.counters;
        let now = visit.now;
        let from = std::mem::replace(&mut progress.sent, view.packet_count());
        let Some(down_track) = visit.tracks.get_mut(view.track_index) else { return Ok(()) };
        let Some(frame) = view.frame.frame() else { return Ok(()) };
        let header = view.frame.group.header();
        let Some(types) = down_track.payload_types(visit.rtc, &header.config) else {
            counters.count_drop(DropReason::Codec, 1);
            metrics::dropped(DropReason::Codec, 1);
            return visit.tracks.check_sendable();
        };
        let Some(wall) = progress.compressed.or_else(|| view.wall_time()) else { return Ok(()) };
        if from == 0 {
            progress.stamp = match progress.compressed {
                Some(compressed) => down_track.clock.stamp_by_wall(compressed),
                None => stamp(&mut down_track.clock, frame, header, wall),
            };
        }
        let ahead = down_track.track.clock_ahead_micros();
        let is_real_time = !down_track.clock.catches_up();
        let capture_at = is_real_time.then(|| self.origin.instant_of(wall, ahead, now));

        let video = down_track.is_video();
        let needs_delay = video && (frame.keyframe || self.is_delay_outdated(mean_hold_micros));
        let playout_delay = needs_delay.then(|| {
            let own_hold = progress.held_since.map_or(Duration::ZERO, |since| now.instant - since);
            let age = age_on_arrival(down_track, wall, counters, now);
            let mean_age = age.saturating_add(mean_hold_micros - own_hold.as_micros() as i64);
            PlayoutDelay::towards(counters.target_latency_micros.load(Ordering::Relaxed), mean_age)
        });

        let Some(stream) = &mut down_track.stream else { return Ok(()) };
        let frame_out = FrameOut {
            packets: view.packets,
            from,
            // The low 32 bits are the RTP timestamp.
            time: progress.stamp as u32,
            video,
            playout_delay,
            padding: progress.padding,
        };
        let (next, sent) =
            stream.send(&mut visit.egress, &frame_out, types, capture_at, now.instant, budget);
        visit.sent += sent;
        progress.sent = next;
        if next == view.packet_count() {
            counters.frames.fetch_add(1, Ordering::Relaxed);
            if needs_delay {
                self.announced_hold_micros = mean_hold_micros;
            }
            if frame.keyframe && video {
                counters.keyframes.fetch_add(1, Ordering::Relaxed);
            }
        }
        Ok(())
    }

    fn is_delay_outdated(&self, mean_hold_micros: i64) -> bool {
        (mean_hold_micros - self.announced_hold_micros).abs() >= HOLD_CHANGE_MICROS
    }
}

/// The RTP timestamp of a frame that keeps its own time.
fn stamp(clock: &mut RtpClock, frame: &Frame, header: &GroupHeader, wall: WallTime) -> i64 {
    let samples = match header.config.codec {
        Codec::Opus(_) => packet_duration_samples(&frame.payload).ok(),
        _ => None,
    };
    match samples {
        Some(samples) => clock.stamp_audio(frame.pts, wall, header.discontinuity, samples.into()),
        None => clock.stamp(frame.pts, wall, header.discontinuity),
    }
}

/// How old a frame of this wall-clock time is at the viewer if it is sent now, in microseconds.
pub(super) fn age_on_arrival(
    down_track: &DownTrack,
    wall: WallTime,
    counters: &SessionCounters,
    now: Now,
) -> i64 {
    let one_way = counters.rtt_micros.load(Ordering::Relaxed).cast_signed() / 2;
    let ahead = down_track.track.clock_ahead_micros();
    now.wall.micros_since(wall).saturating_add(ahead).saturating_add(one_way)
}
