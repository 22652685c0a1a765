//! Keeps audio samples in step with their timestamps, by adding and removing whole frames.
//!
//! Browsers play one sample after the other, so a hole or an overlap in the timestamps would shift all
//! later audio against the video.

use headwater_media::ClockRate;

/// A lag is steady once it has held this long. Audio that is timestamped by send time comes in
/// shorter bursts.
const WINDOW_MS: i64 = 250;
/// A lag is tolerated up to half a frame and this much, so that a correction leaves room for jitter.
const HYSTERESIS_MS: i64 = 6;
/// Short frames would otherwise be corrected for the jitter of a phone's timestamps.
const TOLERANCE_MIN_MS: i64 = 15;
/// A larger lag is never jitter.
const JITTER_MAX_MS: i64 = 200;

/// What to do about a frame of the publisher.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(in crate::ingest) enum Correction {
    /// It follows the last one.
    None,
    /// It is one too many: the device's clock is fast, or timestamps overlap.
    Drop,
    /// Silence has already taken its place.
    TooLate,
    /// It is played twice, because the device's clock is slow.
    Repeat,
    /// This many frames are missing before it.
    Silence(i64),
}

/// One track's position. Times are in samples. The *lag* of a frame is how far its timestamp is ahead
/// of the samples before it.
#[derive(Debug)]
pub(in crate::ingest) struct AudioKeeper {
    hz: i64,
    /// Where the next frame begins; `None` before the first.
    next: Option<i64>,
    /// The publisher's last timestamp.
    last_dts: i64,
    /// The length of the last frame, and the lag that is tolerated with it.
    samples: i64,
    tolerance: i64,
    /// The end of the silence that has filled a pause.
    filled_until: i64,
    /// Frames that are yet to be dropped.
    surplus: i64,
    /// How far the lag has lately fallen within a window. A lost frame only raises it.
    jitter: i64,
    window: Window,
}

/// The lags since the last correction, up to [`WINDOW_MS`].
#[derive(Debug)]
struct Window {
    samples_left: i64,
    lowest: i64,
    highest: i64,
    deepest_fall: i64,
}

impl Window {
    fn new(hz: i64) -> Self {
        let samples_left = hz * WINDOW_MS / 1_000;
        Self { samples_left, lowest: i64::MAX, highest: i64::MIN, deepest_fall: 0 }
    }

    fn add(&mut self, lag: i64, samples: i64) {
        self.samples_left -= samples;
        if lag < self.lowest {
            self.lowest = lag;
        }
        if lag > self.highest {
            self.highest = lag;
        } else if self.highest - lag > self.deepest_fall {
            self.deepest_fall = self.highest - lag;
        }
    }

    /// The part of the lag that has held throughout.
    fn steady_lag(&self) -> i64 {
        0.clamp(self.lowest, self.highest)
    }
}

impl AudioKeeper {
    pub(in crate::ingest) fn new(rate: ClockRate) -> Self {
        let hz = i64::from(rate.hz());
        Self {
            hz,
            next: None,
            last_dts: 0,
            samples: 0,
            tolerance: 0,
            filled_until: i64::MIN,
            surplus: 0,
            // Until the first window has measured it.
            jitter: hz * JITTER_MAX_MS / 1_000,
            window: Window::new(hz),
        }
    }

    /// Where the next frame begins, once there has been one.
    pub(in crate::ingest) fn next(&self) -> Option<i64> {
        self.next
    }

    /// The length of the publisher's last frame.
    pub(in crate::ingest) fn samples(&self) -> i64 {
        self.samples
    }

    /// Begins without a frame of the publisher.
    pub(in crate::ingest) fn begin_at(&mut self, dts: i64, samples: i64) {
        self.set_length(samples);
        self.next = Some(dts);
    }

    /// Judges a frame of `samples`, which is above 0. Call [`Self::advance`] for each frame that results.
    pub(in crate::ingest) fn judge(&mut self, dts: i64, samples: i64) -> Correction {
        let skipped = dts - self.last_dts - self.samples;
        self.last_dts = dts;
        if samples != self.samples {
            self.set_length(samples);
        }
        let Some(next) = self.next else {
            self.next = Some(dts);
            return Correction::None;
        };
        if dts + samples / 2 < self.filled_until {
            return Correction::TooLate;
        }
        if self.surplus > 0 {
            self.surplus -= 1;
            return Correction::Drop;
        }
        let lag = self.lag_to_correct(dts - next);
        if lag == 0 {
            return Correction::None;
        }
        self.window = Window::new(self.hz);
        let frames = (lag.abs() + samples / 2) / samples;
        if lag < 0 {
            self.surplus = frames - 1;
            Correction::Drop
        } else if frames == 1 && skipped < samples / 2 {
            Correction::Repeat
        } else {
            Correction::Silence(frames)
        }
    }

    fn set_length(&mut self, samples: i64) {
        self.samples = samples;
        self.tolerance =
            (samples / 2 + self.ticks(HYSTERESIS_MS)).max(self.ticks(TOLERANCE_MIN_MS));
    }

    /// A lag that jitter does not explain, or else 0.
    fn lag_to_correct(&mut self, lag: i64) -> i64 {
        let is_far_behind = lag < 0 && -lag > self.tolerance + self.ticks(JITTER_MAX_MS);
        if lag > self.tolerance + self.jitter || is_far_behind {
            return lag;
        }
        self.window.add(lag, self.samples);
        if self.window.samples_left > 0 {
            return 0;
        }
        let window = std::mem::replace(&mut self.window, Window::new(self.hz));
        self.jitter = window.deepest_fall.max(self.jitter / 2).min(self.ticks(JITTER_MAX_MS));
        let steady = window.steady_lag();
        if steady.abs() > self.tolerance { steady } else { 0 }
    }

    /// The DTS of the next frame that goes to the bus.
    pub(in crate::ingest) fn advance(&mut self) -> i64 {
        let dts = match self.next {
            Some(next) => next,
            None => self.last_dts,
        };
        self.next = Some(dts + self.samples);
        dts
    }

    /// Like [`Self::advance`], for silence in a pause that still lasts.
    pub(in crate::ingest) fn advance_in_pause(&mut self) -> i64 {
        let dts = self.advance();
        self.filled_until = dts + self.samples;
        dts
    }

    /// Leaves a hole: the next frame begins at `dts`.
    pub(in crate::ingest) fn skip_to(&mut self, dts: i64) {
        self.next = self.next.map(|next| next.max(dts));
    }

    fn ticks(&self, millis: i64) -> i64 {
        self.hz * millis / 1_000
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const AAC: i64 = 1_024;

    /// The corrections for frames with these timestamps, and the largest lag that is left, in ms.
    fn keep(timestamps: impl IntoIterator<Item = i64>) -> (Vec<Correction>, i64) {
        let mut keeper = AudioKeeper::new(ClockRate::OPUS);
        let (mut corrections, mut worst) = (Vec::new(), 0);
        for dts in timestamps {
            let correction = keeper.judge(dts, AAC);
            let frames = match correction {
                Correction::Drop | Correction::TooLate => 0,
                Correction::None => 1,
                Correction::Repeat => 2,
                Correction::Silence(frames) => frames + 1,
            };
            let placed = (0..frames).map(|_| keeper.advance()).reduce(i64::max);
            worst = worst.max(placed.map_or(0, |placed| (placed - dts).abs() / 48));
            corrections.extend((correction != Correction::None).then_some(correction));
        }
        (corrections, worst)
    }

    #[test]
    fn timestamps_in_milliseconds_need_no_correction() {
        assert_eq!(keep((0..10_000).map(|n| n * AAC / 48 * 48)), (Vec::new(), 0));
    }

    #[test]
    fn a_slow_clock_gets_repeats_and_a_fast_one_loses_frames() {
        for (per_mille, kind) in [(1, Correction::Repeat), (30, Correction::Repeat)]
            .into_iter()
            .chain([(-1, Correction::Drop), (-30, Correction::Drop)])
        {
            let (corrections, worst) =
                keep((0..10_000).map(|n| n * AAC * (1_000 + per_mille) / 1_000));
            assert!(corrections.iter().all(|correction| *correction == kind), "{corrections:?}");
            assert!(corrections.len().abs_diff(10 * per_mille.unsigned_abs() as usize) <= 1);
            assert!(worst <= 35, "{worst} ms at {per_mille} per mille");
        }
    }

    #[test]
    fn missing_frames_become_silence_at_once() {
        let sent = (0..500).filter(|n| ![200, 300, 301, 302].contains(n));
        let expected = vec![Correction::Silence(1), Correction::Silence(3)];
        assert_eq!(keep(sent.map(|n| n * AAC)), (expected, 0));
    }

    #[test]
    fn audio_timestamped_by_send_time_is_left_whole() {
        // Bursts of packets, a millisecond apart or with equal timestamps.
        for (burst, apart) in [(2, 48), (4, 48), (2, 0), (4, 0), (6, 0)] {
            for first in 0..burst {
                let sent = (first..3_000).map(|n| n / burst * burst * AAC + n % burst * apart);
                let (corrections, _) = keep(sent);
                assert_eq!(corrections, [], "{burst} at a time, from number {first}");
            }
        }
    }

    #[test]
    fn frames_for_which_silence_has_been_sent_are_too_late() {
        let mut keeper = AudioKeeper::new(ClockRate::OPUS);
        keeper.judge(0, AAC);
        keeper.advance();
        assert_eq!([(); 2].map(|()| keeper.advance_in_pause()), [AAC, 2 * AAC]);
        let judged = [1, 2, 3].map(|n| keeper.judge(n * AAC, AAC));
        assert_eq!(judged, [Correction::TooLate, Correction::TooLate, Correction::None]);
    }
}
