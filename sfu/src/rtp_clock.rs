//! Maps frame times to the RTP timestamps sent to a viewer.
//!
//! Timestamps count from 1970, so that a player can tell a frame's capture time from its own.
//!
//! Between discontinuities, timestamps keep the exact frame spacing. After one (a publisher
//! reconnected, the timeline jumped) they are rebased on the frames' wall-clock times, which all
//! tracks share. So audio and video stay in sync, and timestamps never decrease.

use std::time::{Duration, Instant};

use headwater_media::{ClockRate, DiscontinuitySeq, MediaTime, WallTime};

use crate::now::Now;

/// Timestamps that are off the capture time by this much return to it, by a millisecond per frame.
const SLEWED_MICROS: std::ops::Range<i64> = 5_000..500_000;

/// Drift between media time and wall-clock time at which a track is rebased: half the lip sync
/// tolerance.
const DRIFT_MAX_MICROS: i64 = 40_000;

/// How far a track that was switched to may lag behind the last timestamp: longer than any group.
const CATCH_UP_MAX_SECONDS: i64 = 60;

/// An audio packet that starts within 1/100 s (at most half a packet) of the previous one's end is
/// treated as contiguous.
const AUDIO_SLACK_PER_SECOND: i64 = 100;

/// Timestamp step when the wall clock has not advanced: 1/100 s.
const STEPS_PER_SECOND: i64 = 100;

/// Relates the wall-clock times of a viewer's tracks to this machine's clock.
#[derive(Debug, Default)]
pub(crate) struct Origin {
    /// Known offset of the stream owner's clock from this machine's.
    known_micros: i64,
    /// Remaining amount by which frames' wall-clock times are ahead. It is subtracted, since no
    /// frame can be captured in the future.
    ahead_micros: i64,
}

impl Origin {
    /// The local instant of a frame's wall-clock time, at most now. `known_micros` is how far the
    /// clock that stamped the frame is ahead.
    pub(crate) fn instant_of(&mut self, wall: WallTime, known_micros: i64, now: Now) -> Instant {
        if self.known_micros != known_micros {
            (self.known_micros, self.ahead_micros) = (known_micros, 0);
        }
        let wall = wall.plus_micros(-known_micros);
        let ahead = wall.micros_since(now.wall);
        self.ahead_micros = self.ahead_micros.max(ahead).max(0);
        let ago = now.wall.micros_since(wall).saturating_add(self.ahead_micros);
        let ago = Duration::from_micros(u64::try_from(ago).unwrap_or_default());
        now.instant.checked_sub(ago).unwrap_or(now.instant)
    }
}

/// Generates one track's RTP timestamps.
#[derive(Debug)]
pub(crate) struct RtpClock {
    rate: ClockRate,
    base: Option<Base>,
    last: Option<i64>,
    /// The track was switched, and its frames may be older than the last one sent.
    catches_up: bool,
    /// The last audio packet.
    audio: Option<AudioPacket>,
}

#[derive(Debug, Clone, Copy)]
struct AudioPacket {
    /// The timestamp derived from the frame's time, and the one actually assigned.
    derived: i64,
    assigned: i64,
    samples: i64,
    /// Position on the broadcast's timeline.
    pts: MediaTime,
    discontinuity: DiscontinuitySeq,
}

#[derive(Debug, Clone, Copy)]
struct Base {
    discontinuity: DiscontinuitySeq,
    pts: MediaTime,
    out: i64,
    /// How far the timestamps are ahead of the wall clock after it stepped back.
    ahead: i64,
}

impl RtpClock {
    pub(crate) fn new(rate: ClockRate) -> Self {
        Self { rate, base: None, last: None, catches_up: false, audio: None }
    }

    /// Prepares for a track switch. Frames older than the last one sent get consecutive timestamps,
    /// so the player skips through them at once.
    pub(crate) fn change_track(&mut self) {
        (self.base, self.catches_up) = (None, self.last.is_some());
    }

    /// Whether the last timestamp was synthetic: the previous one plus one tick.
    pub(crate) fn catches_up(&self) -> bool {
        self.catches_up
    }

    /// The extended RTP timestamp of a frame.
    pub(crate) fn stamp(
        &mut self,
        pts: MediaTime,
        wall: WallTime,
        discontinuity: DiscontinuitySeq,
    ) -> i64 {
        let by_wall = MediaTime::new(wall.micros(), ClockRate::MICROS).to_rate(self.rate);
        let drift_max = i64::from(self.rate.hz()) * DRIFT_MAX_MICROS / 1_000_000;
        let by_wall = by_wall.ticks();
        let behind = self.last.map_or(0, |last| last.saturating_sub(by_wall));
        self.catches_up &= (0..=CATCH_UP_MAX_SECONDS * i64::from(self.rate.hz())).contains(&behind);
        if self.catches_up {
            return self.after_last(by_wall);
        }
        self.slew(pts, by_wall);
        let kept = self.base.filter(|base| base.discontinuity == discontinuity).and_then(|base| {
            let out = base.out.saturating_add(pts.since(base.pts).to_rate(self.rate).ticks());
            let drift = out.saturating_sub(by_wall).saturating_sub(base.ahead);
            (drift.saturating_abs() <= drift_max).then_some(out)
        });
        let out = kept.unwrap_or_else(|| {
            let out = match self.last {
                // The wall clock stepped back: continue after the last timestamp.
                Some(last) if by_wall <= last => {
                    last.saturating_add(i64::from(self.rate.hz()) / STEPS_PER_SECOND)
                }
                _ => by_wall,
            };
            self.base = Some(Base { discontinuity, pts, out, ahead: out.saturating_sub(by_wall) });
            out
        });
        self.after_last(out)
    }

    /// By how many microseconds a frame's timestamp would be ahead of its capture time `wall`.
    pub(crate) fn ahead_of(
        &self,
        pts: MediaTime,
        wall: WallTime,
        discontinuity: DiscontinuitySeq,
    ) -> i64 {
        let Some(base) = self.base.filter(|base| base.discontinuity == discontinuity) else {
            return 0;
        };
        let stamped = MediaTime::new(base.out, self.rate).plus(pts.since(base.pts)).micros();
        let ahead = stamped.saturating_sub(wall.micros());
        // A timestamp that is far behind is rebased at once.
        if ahead < -DRIFT_MAX_MICROS { 0 } else { ahead }
    }

    /// Moves the base towards the capture time, which follows a drifting encoder in steps.
    fn slew(&mut self, pts: MediaTime, by_wall: i64) {
        let Some(base) = &mut self.base else { return };
        let out = base.out.saturating_add(pts.since(base.pts).to_rate(self.rate).ticks());
        let error = out.saturating_sub(by_wall);
        let ticks_per_ms = i64::from(self.rate.hz()) / 1_000;
        if SLEWED_MICROS.contains(&(error.saturating_abs() / ticks_per_ms).saturating_mul(1_000)) {
            base.out -= error.signum() * ticks_per_ms;
            base.ahead = (base.ahead - ticks_per_ms).max(0);
        }
    }

    /// The timestamp of an audio packet of `samples` samples. Audio timestamps count samples: a
    /// capture device's clock drifts against the frame times, and a receiver drops or stretches
    /// packets that are not contiguous. Sender reports carry the actual time.
    pub(crate) fn stamp_audio(
        &mut self,
        pts: MediaTime,
        wall: WallTime,
        discontinuity: DiscontinuitySeq,
        samples: i64,
    ) -> i64 {
        let derived = self.stamp(pts, wall, discontinuity);
        let assigned = self.audio.map_or(derived, |last| {
            let step = derived.saturating_sub(last.derived);
            let slack = (i64::from(self.rate.hz()) / AUDIO_SLACK_PER_SECOND).min(last.samples / 2);
            // An occasional rebase due to the publisher's clock drift is not a gap.
            let passed = pts.since(last.pts).to_rate(self.rate).ticks();
            let follows =
                last.discontinuity == discontinuity && (passed - last.samples).abs() <= slack;
            let is_next = follows || (step - last.samples).abs() <= slack;
            let step = if is_next { last.samples } else { step.max(last.samples) };
            last.assigned.saturating_add(step)
        });
        self.audio = Some(AudioPacket { derived, assigned, samples, pts, discontinuity });
        assigned
    }

    /// A timestamp from a wall-clock time alone, for backlog frames, which are not shown at their
    /// own time.
    pub(crate) fn stamp_by_wall(&mut self, wall: WallTime) -> i64 {
        let by_wall = MediaTime::new(wall.micros(), ClockRate::MICROS).to_rate(self.rate);
        self.after_last(by_wall.ticks())
    }

    /// Keeps timestamps strictly increasing: receivers would merge two frames that share one.
    fn after_last(&mut self, out: i64) -> i64 {
        let out = self.last.map_or(out, |last| out.max(last.saturating_add(1)));
        self.last = Some(out);
        out
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stamp(clock: &mut RtpClock, pts: i64, wall: i64, d: u64) -> i64 {
        let pts = MediaTime::new(pts, ClockRate::VIDEO);
        clock.stamp(pts, WallTime(wall), DiscontinuitySeq(d))
    }

    #[test]
    fn frame_spacing_is_exact_despite_wall_clock_jitter() {
        let mut clock = RtpClock::new(ClockRate::VIDEO);
        let first = stamp(&mut clock, 900, 5_000_000, 0);
        for n in 1..100 {
            let wobble = if n % 2 == 0 { 700 } else { -700 };
            let wall = 5_000_000 + n * 33_333 + wobble;
            assert_eq!(stamp(&mut clock, 900 + n * 3_000, wall, 0), first + n * 3_000);
        }
    }

    #[test]
    fn a_new_publisher_is_rebased_on_the_wall_clock_and_never_steps_back() {
        let mut clock = RtpClock::new(ClockRate::VIDEO);
        let first = stamp(&mut clock, 1_000_000, 0, 0);
        let after = stamp(&mut clock, 5, 3_000_000, 1);
        assert_eq!(after, first + 270_000);
        let back = stamp(&mut clock, 900_000, 1_000_000, 2);
        assert!(back > after);
        assert!(stamp(&mut clock, 903_000, 1_033_333, 2) > back);
    }

    #[test]
    fn a_wall_clock_that_steps_back_keeps_the_frame_spacing() {
        let mut clock = RtpClock::new(ClockRate::VIDEO);
        let mut last = stamp(&mut clock, 0, 1_000_000, 0);
        for n in 1..50 {
            let next = stamp(&mut clock, n * 3_000, n * 33_333, 0);
            assert_eq!(next - last, if n == 1 { 900 } else { 3_000 }, "frame {n}");
            last = next;
        }
    }

    #[test]
    fn a_jump_of_the_timeline_without_a_discontinuity_is_corrected() {
        let mut clock = RtpClock::new(ClockRate::VIDEO);
        let first = stamp(&mut clock, 0, 0, 0);
        let next = stamp(&mut clock, 90_000_000, 33_333, 0);
        assert!((next - first - 3_000).abs() <= 1, "{}", next - first);
    }

    #[test]
    fn a_switched_track_catches_up_and_then_runs_in_real_time() {
        let mut clock = RtpClock::new(ClockRate::VIDEO);
        let first = stamp(&mut clock, 0, 0, 0);
        let last = stamp(&mut clock, 90_000, 1_000_000, 0);
        assert_eq!(last, first + 90_000);
        clock.change_track();
        for n in 0..=30 {
            let old = stamp(&mut clock, 7 + n * 3_000, n * 33_333, 0);
            assert_eq!(old, last + 1 + n, "frame {n}");
        }
        let next = stamp(&mut clock, 7 + 93_000, 1_033_333, 0);
        assert!((next - last - 3_000).abs() <= 1, "{}", next - last);
        assert_eq!(stamp(&mut clock, 7 + 96_000, 1_067_000, 0), next + 3_000);
    }

    #[test]
    fn audio_timestamps_count_samples_despite_device_clock_drift() {
        // An occasional frame is slightly shorter or longer, to compensate for drift.
        for other in [884, 1_036] {
            let mut clock = RtpClock::new(ClockRate::OPUS);
            let (mut pts, mut last) = (0, None);
            let mut next = |pts: i64| {
                let (time, wall) = (MediaTime::new(pts, ClockRate::OPUS), WallTime(pts * 125 / 6));
                clock.stamp_audio(time, wall, DiscontinuitySeq(0), 960)
            };
            for n in 0..10_000 {
                let stamp = next(pts);
                assert!(last.is_none_or(|last| stamp - last == 960), "packet {n}");
                last = Some(stamp);
                pts += if n % 100 == 0 { other } else { 960 };
            }
            // A real gap is preserved.
            assert_eq!(next(pts + 48_000) - last.unwrap(), 48_960);
        }
    }

    #[test]
    fn audio_has_no_gap_when_the_publishers_clock_runs_slower_than_ours() {
        let mut clock = RtpClock::new(ClockRate::OPUS);
        let mut last = None;
        for n in 0..10_000 {
            let time = MediaTime::new(n * 960, ClockRate::OPUS);
            // 0.1 % drift, far more than real clocks have.
            let wall = WallTime(n * 20_020);
            let stamp = clock.stamp_audio(time, wall, DiscontinuitySeq(0), 960);
            assert!(last.is_none_or(|last| stamp - last == 960), "packet {n}");
            last = Some(stamp);
        }
    }

    #[test]
    fn timestamps_stay_the_capture_time_although_the_encoder_drifts() {
        for step in [-60_000, 60_000] {
            let (mut clock, start) = (RtpClock::new(ClockRate::VIDEO), 1_800_000_000_000_000);
            for n in 0..1_000 {
                let wall = start + n * 100_000 / 3 + n / 100 * step;
                let error = stamp(&mut clock, n * 3_000, wall, 0) - wall / 100 * 9;
                assert!(n % 100 < 50 || error.abs() < 500, "frame {n} is off by {error} ticks");
            }
        }
    }

    #[test]
    fn tracks_of_a_viewer_share_one_origin() {
        let (mut video, mut audio) =
            (RtpClock::new(ClockRate::VIDEO), RtpClock::new(ClockRate::OPUS));
        let v = stamp(&mut video, 7, 1_000_000, 0);
        let pts = MediaTime::new(123, ClockRate::OPUS);
        let a = audio.stamp(pts, WallTime(1_500_000), DiscontinuitySeq(0));
        assert_eq!(a * 90_000 / 48_000 - v, 45_000);
    }

    #[test]
    fn a_capture_time_in_the_future_is_clamped_to_now() {
        #[allow(clippy::disallowed_methods, reason = "an origin for virtual time")]
        let now = Now { instant: Instant::now(), wall: WallTime(10_000_000) };
        let mut origin = Origin::default();
        assert_eq!(
            origin.instant_of(WallTime(9_000_000), 0, now),
            now.instant - Duration::from_secs(1)
        );
        assert_eq!(origin.instant_of(WallTime(12_000_000), 0, now), now.instant);
        // From then on both tracks are shifted alike.
        assert_eq!(
            origin.instant_of(WallTime(11_000_000), 0, now),
            now.instant - Duration::from_secs(1)
        );
        // A known clock offset resets the shift.
        let known = origin.instant_of(WallTime(11_500_000), 2_000_000, now);
        assert_eq!(known, now.instant - Duration::from_millis(500));
    }
}
