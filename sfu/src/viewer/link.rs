//! What a viewer's reports say about its link: bandwidth, loss and round-trip time. Sets the repair
//! of its tracks to match.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use headwater_media::WallTime;
use str0m::rtp::rtcp::{ReceptionReport, Twcc};

use super::tracks::DownTracks;
use crate::bandwidth::Estimator;
use crate::config::SfuConfig;
use crate::down_track::DownTrack;
use crate::egress::rtcp;
use crate::egress::stream::Stream;
use crate::now::Now;
use crate::repair::{LossSample, Repair};
use crate::stats::SessionCounters;

/// Packets that are read from one feedback message, which can claim 65,535 in a few bytes.
const REPORTED_PACKETS_MAX: usize = 2_048;

pub(super) struct LinkQuality {
    /// Set if the viewer sends transport-wide feedback on its video.
    estimator: Option<Box<Estimator>>,
    repair: Repair,
    config: Arc<SfuConfig>,
    counters: Arc<SessionCounters>,
}

impl LinkQuality {
    pub(super) fn new(config: Arc<SfuConfig>, counters: Arc<SessionCounters>) -> Self {
        Self { estimator: None, repair: Repair::default(), config, counters }
    }

    /// Begins to estimate the bandwidth, if the video's stream can probe it.
    pub(super) fn connected(&mut self, tracks: &DownTracks, now: Instant) {
        let can_probe = tracks.iter().any(|down_track| {
            down_track.is_video() && down_track.stream.as_ref().is_some_and(Stream::can_probe)
        });
        self.estimator = can_probe.then(|| Box::new(Estimator::new(now)));
    }

    pub(super) fn estimator(&mut self) -> Option<&mut Estimator> {
        self.estimator.as_deref_mut()
    }

    /// Whether the link has shown a limit.
    pub(super) fn is_limited(&self) -> bool {
        self.estimator.as_ref().is_some_and(|estimator| estimator.video_bitrate().is_some())
    }

    /// See [`Estimator::pace`].
    pub(super) fn pace(&self, now: Instant) -> Option<u64> {
        self.estimator.as_ref()?.pace(now)
    }

    /// See [`Estimator::deadline`].
    pub(super) fn probe_deadline(&self, last_visit: Instant) -> Option<Instant> {
        self.estimator.as_ref()?.deadline(last_visit)
    }

    /// Handles a block of a receiver report. Returns false if it is about none of `tracks`.
    pub(super) fn handle_report(
        &mut self,
        block: &ReceptionReport,
        tracks: &mut DownTracks,
        now: Now,
    ) -> bool {
        let has_video = tracks.iter().any(DownTrack::is_video);
        let Some(down_track) = tracks.by_ssrc(*block.ssrc) else { return false };
        if let Some(stream) = &mut down_track.stream {
            stream.acknowledged();
        }
        let loss = down_track.loss.take(block, now.instant);
        let is_main_track = down_track.is_video() || !has_video;
        if is_main_track && let Some(per_mille) = loss {
            self.handle_loss(per_mille, tracks, now.instant);
        }
        if let Some(micros) = round_trip(block.last_sr_time, block.last_sr_delay, now.wall) {
            self.counters.rtt_micros.store(micros, Ordering::Relaxed);
        }
        true
    }

    fn handle_loss(&mut self, per_mille: i32, tracks: &mut DownTracks, now: Instant) {
        self.counters.loss_per_mille.store(per_mille, Ordering::Relaxed);
        self.counters.reports.fetch_add(1, Ordering::Relaxed);
        // Transport-wide feedback comes sooner, and shows bursts.
        if self.estimator.as_ref().is_some_and(|estimator| estimator.has_feedback()) {
            return;
        }
        let lost = per_mille.max(0).cast_unsigned();
        let sample = LossSample { packets: 1_000, lost, ..LossSample::default() };
        self.adapt_repair(sample, tracks, now);
    }

    /// Updates the bandwidth estimate from transport-wide feedback. Returns the loss that this shows,
    /// or `None` if such feedback was not negotiated.
    pub(super) fn handle_twcc(
        &mut self,
        report: Twcc,
        tracks: &mut DownTracks,
        now: Instant,
    ) -> Option<LossSample> {
        let estimator = self.estimator.as_mut()?;
        // Any instant serves as the zero of the viewer's clock.
        let reported = report.into_iter(now, estimator.next_number().into());
        let micros = |arrival: Instant| arrival.saturating_duration_since(now).as_micros() as i64;
        let arrivals = reported.map(|(number, _, arrival)| (*number, arrival.map(micros)));
        let wanted = self.counters.video_wanted.load(Ordering::Relaxed);
        let sample = estimator.feedback(arrivals.take(REPORTED_PACKETS_MAX), wanted, now);
        let estimate = estimator.video_bitrate();
        if *self.counters.video_estimate.borrow() != estimate {
            self.counters.video_estimate.send_replace(estimate);
        }
        self.adapt_repair(sample, tracks, now);
        Some(sample)
    }

    /// Adapts the repair of both tracks to the link's loss.
    fn adapt_repair(&mut self, sample: LossSample, tracks: &mut DownTracks, now: Instant) {
        if !self.repair.observe(sample, now) {
            return;
        }
        let room = self.estimator.as_ref().and_then(|estimator| estimator.audio_packet_bytes());
        let audio_bytes_max = room.unwrap_or(usize::MAX).min(self.config.payload_bytes);
        for down_track in tracks.iter_mut() {
            let is_video = down_track.is_video();
            let Some(stream) = &mut down_track.stream else { continue };
            if is_video {
                stream.set_rtx_ratio(self.repair.video_budget().max(self.config.rtx_ratio));
            } else {
                stream.set_redundancy(self.repair.redundancy(audio_bytes_max));
            }
        }
    }
}

/// The round-trip time in microseconds from a receiver report (RFC 3550 §6.4.1), if it refers to a
/// sender report.
fn round_trip(last_report: u32, delay: u32, now: WallTime) -> Option<u64> {
    if last_report == 0 {
        return None;
    }
    let units = rtcp::ntp_middle(now).wrapping_sub(last_report).wrapping_sub(delay);
    // Negative after a clock step.
    let units = u64::try_from(units.cast_signed()).ok()?;
    Some(units * 1_000_000 / 65_536)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_round_trip_is_the_time_since_the_sender_report_without_the_viewers_delay() {
        let sent_at = WallTime(1_700_000_000_000_000);
        let report = rtcp::ntp_middle(sent_at);
        let half_a_second = 32_768;
        let after = |micros| sent_at.plus_micros(micros);
        assert_eq!(round_trip(report, half_a_second, after(750_000)), Some(250_000));
        assert_eq!(round_trip(report, half_a_second, after(250_000)), None, "a clock step");
        assert_eq!(round_trip(0, 0, after(750_000)), None, "no sender report yet");
    }
}
