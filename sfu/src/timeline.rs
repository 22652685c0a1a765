//! Maps the RTP timestamps of all tracks of a publisher to one wall-clock timeline.
//!
//! Capture time is `rtp + offset`. At first the offset comes from arrival times, using the least
//! delayed packet. Once RTCP sender reports (or abs-capture-time) map the RTP clock to the sender's
//! NTP clock, the target is `sender time + transit`. `transit` is the minimum over *all* synced
//! tracks, so extra network or encoder delay on one track does not shift it.
//!
//! The offset slews towards its target by at most [`SLEW_PER_MILLE`] of the elapsed time. Only an
//! error above [`JUMP_MICROS`] (the sender's clock was set) is corrected at once.

use headwater_media::{MediaTime, WallTime};

/// 2 %: an initial error of 40 ms is corrected in two seconds.
const SLEW_PER_MILLE: i64 = 20;
/// A larger error is stepped instead of slewed.
const JUMP_MICROS: i64 = 1_000_000;
/// The sender's RTP-to-NTP offset changes by less than this unless one of its clocks paused.
const PAUSED_MICROS: u64 = 100_000;
/// How long arrival times must agree with a changed offset before it is accepted.
const CONFIRM_MICROS: i64 = 1_000_000;
/// Rate at which the minimum transit time ages to follow clock drift: 500 ppm, more than any
/// crystal drifts.
const DECAY_PPM: i64 = 500;

/// A sender's mapping between its RTP clock and its wall clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ClockMapping {
    /// The sender's wall clock.
    pub(crate) ntp: WallTime,
    /// The RTP time at that moment.
    pub(crate) rtp: MediaTime,
}

impl ClockMapping {
    /// Offset from RTP time to the sender's wall clock, in microseconds.
    fn offset(self) -> i64 {
        self.ntp.micros().saturating_sub(self.rtp.micros())
    }
}

/// A running minimum that slowly rises with age.
#[derive(Clone, Copy, Debug)]
struct DecayingMin {
    micros: i64,
    at: WallTime,
}

impl DecayingMin {
    fn update(current: &mut Option<Self>, micros: i64, now: WallTime) -> i64 {
        let aged = current.map(|min| {
            let age = now.micros_since(min.at).max(0);
            let decay = age.saturating_mul(DECAY_PPM) / 1_000_000;
            // Carry the remainder over, or closely spaced frames would never age the minimum.
            let accounted = decay * (1_000_000 / DECAY_PPM);
            Self { micros: min.micros.saturating_add(decay), at: min.at.plus_micros(accounted) }
        });
        let min = aged.filter(|aged| aged.micros < micros).unwrap_or(Self { micros, at: now });
        *current = Some(min);
        min.micros
    }
}

/// An unconfirmed mapping that disagrees with the current one.
#[derive(Clone, Copy, Debug)]
struct Unconfirmed {
    mapping: ClockMapping,
    since: WallTime,
    /// The minimum lag since then.
    lag_min: i64,
}

/// The state of one track on the session's [`Timeline`].
#[derive(Debug, Default)]
pub(crate) struct TrackTimeline {
    mapping: Option<ClockMapping>,
    unconfirmed: Option<Unconfirmed>,
    by_arrival: Option<DecayingMin>,
    /// The current offset and when it was last updated.
    offset: Option<(i64, WallTime)>,
    /// The value of [`Timeline::resyncs`] that this state belongs to.
    resyncs: u32,
}

impl TrackTimeline {
    /// Handles the newest mapping. One that implies a paused clock (a stalled microphone) is
    /// accepted only if the next one agrees or frames keep arriving correspondingly late: a sender
    /// that was suspended reports the same while it flushes its buffer.
    fn take(&mut self, mapping: Option<ClockMapping>, lag: i64, arrival: WallTime) {
        let (Some(old), Some(new)) = (self.mapping, mapping) else {
            self.mapping = mapping.or(self.mapping);
            return;
        };
        let moved = new.offset().saturating_sub(old.offset());
        if moved.unsigned_abs() <= PAUSED_MICROS {
            (self.mapping, self.unconfirmed) = (mapping, None);
            return;
        }
        let fresh = Unconfirmed { mapping: new, since: arrival, lag_min: lag };
        let before = self.unconfirmed.unwrap_or(fresh);
        let same = before.mapping.offset().abs_diff(new.offset()) <= PAUSED_MICROS;
        let lag_min = before.lag_min.min(lag);
        let late =
            self.by_arrival.is_some_and(|known| lag_min.saturating_sub(known.micros) > moved / 2);
        let lasts = arrival.micros_since(before.since) >= CONFIRM_MICROS && late;
        if same && (before.mapping != new || lasts) {
            // Earlier arrival times no longer apply.
            (self.mapping, self.unconfirmed, self.by_arrival) = (mapping, None, None);
            if moved > 0 {
                // The clock paused rather than drifted: step instead of slewing.
                self.offset = None;
            }
        } else {
            self.unconfirmed = Some(if same { Unconfirmed { lag_min, ..before } } else { fresh });
        }
    }
}

/// State shared by all tracks of a session.
#[derive(Debug, Default)]
pub(crate) struct Timeline {
    transit: Option<DecayingMin>,
    /// How often the sender's clock was resynchronized with ours.
    resyncs: u32,
}

impl Timeline {
    /// The capture time of a frame that arrived at `arrival`, and whether it is based on the
    /// sender's clock. `mapping` is the newest one known.
    pub(crate) fn capture(
        &mut self,
        track: &mut TrackTimeline,
        rtp: MediaTime,
        arrival: WallTime,
        mapping: Option<ClockMapping>,
    ) -> (WallTime, bool) {
        let rtp_micros = rtp.micros();
        let lag = arrival.micros().saturating_sub(rtp_micros);
        if std::mem::replace(&mut track.resyncs, self.resyncs) != self.resyncs {
            // A step or pause of the sender's clock, detected on one track, applies to all.
            track.by_arrival = None;
        }
        track.take(mapping, lag, arrival);
        let by_arrival = DecayingMin::update(&mut track.by_arrival, lag, arrival);
        let target = match track.mapping {
            None => by_arrival,
            Some(mapping) => {
                let sender = mapping.offset();
                let transit = by_arrival.saturating_sub(sender);
                sender.saturating_add(self.min_transit(transit, arrival))
            }
        };
        let offset = match track.offset {
            None => target,
            Some((offset, at)) => {
                let error = target.saturating_sub(offset);
                let step_max =
                    arrival.micros_since(at).max(0).saturating_mul(SLEW_PER_MILLE) / 1_000;
                if error.saturating_abs() > JUMP_MICROS {
                    target
                } else {
                    offset.saturating_add(error.clamp(-step_max, step_max))
                }
            }
        };
        track.offset = Some((offset, arrival));
        (WallTime(rtp_micros.saturating_add(offset)), track.mapping.is_some())
    }

    fn min_transit(&mut self, transit: i64, arrival: WallTime) -> i64 {
        // A step of the sender's clock invalidates all earlier transit times.
        if self.transit.is_some_and(|s| transit.saturating_sub(s.micros) > JUMP_MICROS) {
            self.transit = None;
            self.resyncs = self.resyncs.wrapping_add(1);
        }
        DecayingMin::update(&mut self.transit, transit, arrival)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_media::ClockRate;

    const SECOND: i64 = 1_000_000;
    /// The sender's clock is two months off.
    const SENDER_AHEAD: i64 = -5_000_000 * SECOND;

    struct Source {
        rate: ClockRate,
        rtp_base: i64,
        delay: i64,
        track: TrackTimeline,
    }

    impl Source {
        fn rtp(&self, at: i64) -> MediaTime {
            MediaTime::new(self.rtp_base + at * i64::from(self.rate.hz()) / SECOND, self.rate)
        }

        /// The error in the estimated capture time of a frame captured at `at`.
        fn error(&mut self, timeline: &mut Timeline, at: i64, synced: bool) -> i64 {
            let rtp = self.rtp(at);
            let mapping = synced.then(|| ClockMapping { ntp: WallTime(at + SENDER_AHEAD), rtp });
            let arrival = WallTime(at + self.delay);
            timeline.capture(&mut self.track, rtp, arrival, mapping).0.micros() - at
        }
    }

    fn sources() -> (Source, Source) {
        let video = Source {
            rate: ClockRate::VIDEO,
            rtp_base: 1_234_567,
            delay: 60_000,
            track: TrackTimeline::default(),
        };
        let audio = Source {
            rate: ClockRate::OPUS,
            rtp_base: 4_000_000_000,
            delay: 20_000,
            track: TrackTimeline::default(),
        };
        (video, audio)
    }

    #[test]
    fn tracks_line_up_once_both_have_reports_and_never_jump() {
        let (mut timeline, (mut video, mut audio)) = (Timeline::default(), sources());
        let mut last = (60_000, 20_000);
        for step in 0..1_000 {
            let at = 100 * SECOND + step * 20_000;
            let errors = (
                video.error(&mut timeline, at, step > 40),
                audio.error(&mut timeline, at, step > 60),
            );
            assert!((errors.0 - last.0).abs() <= 420, "video moved from {last:?} to {errors:?}");
            assert!((errors.1 - last.1).abs() <= 420, "audio moved from {last:?} to {errors:?}");
            last = errors;
        }
        assert!((last.0 - last.1).abs() < 1_000, "{last:?}");
        assert!((last.0 - 20_000).abs() < 3_000, "{last:?}");
    }

    #[test]
    fn jitter_does_not_move_the_timeline() {
        let (mut timeline, (mut video, _)) = (Timeline::default(), sources());
        let mut seed = 1u64;
        for step in 0..2_000 {
            seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            video.delay = 20_000 + if step == 0 { 0 } else { (seed >> 48) as i64 };
            let error = video.error(&mut timeline, step * 33_333, step > 30);
            assert!((19_900..27_000).contains(&error), "step {step}: {error}");
        }
    }

    #[test]
    fn audio_and_video_resynchronize_after_a_microphone_stall() {
        for pause in [3 * SECOND, 10 * SECOND] {
            let (mut timeline, (mut video, mut audio)) = (Timeline::default(), sources());
            let mut last = (0, 0);
            for step in 0..3_000 {
                let at = 100 * SECOND + step * 20_000;
                last.0 = video.error(&mut timeline, at, true);
                if step == 1_000 {
                    // Audio timestamps count only captured samples.
                    audio.rtp_base -= pause * 48 / 1_000;
                }
                if step < 1_000 || step * 20_000 >= 1_000 * 20_000 + pause {
                    last.1 = audio.error(&mut timeline, at, true);
                }
            }
            assert!((last.0 - last.1).abs() < 5_000, "{pause}: {last:?}");
        }
    }

    #[test]
    fn a_sender_that_sets_its_clock_is_followed() {
        let (mut timeline, (mut video, _)) = (Timeline::default(), sources());
        for step in 0..100 {
            video.error(&mut timeline, step * 33_333, true);
        }
        let at = 100 * 33_333;
        let rtp = MediaTime::new(video.rtp_base + at * 9 / 100, ClockRate::VIDEO);
        for ahead in [3_600 * SECOND, -7_200 * SECOND] {
            let mapping = Some(ClockMapping { ntp: WallTime(at + ahead), rtp });
            let arrival = WallTime(at + 60_000);
            let (capture, _) = timeline.capture(&mut video.track, rtp, arrival, mapping);
            assert!((capture.micros() - at - 60_000).abs() < 2 * JUMP_MICROS, "{capture:?}");
        }
    }

    #[test]
    fn absurd_numbers_do_not_overflow() {
        let mut timeline = Timeline::default();
        let mut track = TrackTimeline::default();
        for (rtp, ntp) in [(i64::MAX, i64::MIN), (i64::MIN, i64::MAX), (0, 0), (i64::MAX, 5)] {
            let rtp = MediaTime::new(rtp, ClockRate::VIDEO);
            let mapping = Some(ClockMapping { ntp: WallTime(ntp), rtp });
            timeline.capture(&mut track, rtp, WallTime(1), mapping);
        }
    }

    #[test]
    fn a_suspended_sender_keeps_its_timeline_despite_one_wrong_report() {
        let (mut timeline, (mut video, mut audio)) = (Timeline::default(), sources());
        let mut last = (0, 0);
        for step in 0..2_000 {
            let at = 100 * SECOND + step * 20_000;
            let stopped = (1_000..1_150).contains(&step);
            // Three seconds of buffered media arrive at once, with a report that dates them to now.
            let late = if stopped { 103 * SECOND + 20 * SECOND - at } else { 0 };
            let (rtp_v, rtp_a) = (video.rtp(at), audio.rtp(at));
            let wrong = |rtp| ClockMapping { ntp: WallTime(at + late + SENDER_AHEAD), rtp };
            let mut capture = |source: &mut Source, rtp| {
                let mapping =
                    Some(if stopped { source.track.mapping.unwrap() } else { wrong(rtp) });
                let mapping = if step == 1_100 { Some(wrong(rtp)) } else { mapping };
                let arrival = WallTime(at + late + source.delay);
                timeline.capture(&mut source.track, rtp, arrival, mapping).0.micros() - at
            };
            last = (capture(&mut video, rtp_v), capture(&mut audio, rtp_a));
            assert!(step < 50 || last.0.abs() < 100_000, "{last:?} at step {step}");
        }
        assert!((last.0 - last.1).abs() < 5_000, "{last:?}");
    }
}
