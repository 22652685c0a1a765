//! Measures a rendition's bitrate and frame rate for the multivariant playlist.

use super::segment::{Segment, SegmentState};

/// Factor on the bitrate of the first, incomplete segment. Its keyframe already inflates the
/// estimate, but motion may increase later.
const ESTIMATE_FACTOR: f64 = 1.5;
/// Factor on the measured peak: `BANDWIDTH` must also cover future segments.
const PEAK_HEADROOM: f64 = 1.1;
/// Shorter segments give no meaningful bitrate.
const MEASURE_MICROS_MIN: i64 = 500_000;

/// Length of a measurement period; the last two are kept, because streams change over a day. Peaks
/// are kept longer, because video may be static for minutes.
const PERIOD_MICROS: i64 = 60_000_000;
const PEAK_PERIOD_MICROS: i64 = 3_600_000_000;

/// Measured rates of one rendition.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Rates {
    /// The current period and the previous one.
    periods: [Period; 2],
    /// Peak bitrates of the current and the previous peak period.
    peaks: [f64; 2],
    peak_micros: i64,
    estimate: f64,
    frame_rate: Option<f64>,
    /// Backs `Snapshot::is_closing`. Stored here because `Snapshot` was released with only public
    /// fields, and a new one would break its literals.
    pub(super) closing: bool,
}

/// Totals over consecutive segments.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
struct Period {
    bytes: u64,
    micros: i64,
}

impl Rates {
    /// Records a complete segment.
    pub fn complete(&mut self, segment: &Segment) {
        let SegmentState::Complete(duration) = segment.state else { return };
        let (bytes, micros) = (segment.bytes(), duration.micros());
        if micros <= 0 {
            return;
        }
        self.count(bytes, micros);
        if micros >= MEASURE_MICROS_MIN || self.frame_rate.is_none() {
            self.frame_rate = Some(f64::from(segment.frames()) / (micros as f64 / 1e6));
        }
    }

    fn count(&mut self, bytes: u64, micros: i64) {
        if self.periods[0].micros >= PERIOD_MICROS {
            self.periods = [Period::default(), self.periods[0]];
        }
        let newest = &mut self.periods[0];
        newest.bytes = newest.bytes.saturating_add(bytes);
        newest.micros = newest.micros.saturating_add(micros);
        if self.peak_micros >= PEAK_PERIOD_MICROS {
            (self.peaks, self.peak_micros) = ([0.0, self.peaks[0]], 0);
        }
        self.peak_micros = self.peak_micros.saturating_add(micros);
        if micros >= MEASURE_MICROS_MIN {
            self.peaks[0] = self.peaks[0].max(bitrate(bytes, micros));
        } else if self.highest() == 0.0 {
            self.estimate = bitrate(bytes, micros);
        }
    }

    /// Updates the initial estimate from a segment that is still open.
    pub fn growing(&mut self, segment: &Segment) {
        let micros = segment.micros();
        if self.highest() == 0.0 && micros > 0 {
            self.estimate = bitrate(segment.bytes(), micros) * ESTIMATE_FACTOR;
        }
    }

    fn highest(&self) -> f64 {
        self.peaks[0].max(self.peaks[1])
    }

    /// `BANDWIDTH`: the highest segment bitrate of the last one to two hours, in bits per second,
    /// and at least `floor`.
    #[must_use]
    pub fn peak(&self, floor: u64) -> u64 {
        let peak = if self.highest() > 0.0 { self.highest() } else { self.estimate };
        ((peak * PEAK_HEADROOM).ceil() as u64).max(floor)
    }

    /// `AVERAGE-BANDWIDTH`, in bits per second.
    #[must_use]
    pub fn average(&self, floor: u64) -> u64 {
        let [newest, before] = self.periods;
        let (bytes, micros) =
            (newest.bytes.saturating_add(before.bytes), newest.micros + before.micros);
        let measured = micros > 0;
        let average = if measured { bitrate(bytes, micros) } else { self.estimate };
        (average.ceil() as u64).max(if measured { 1 } else { floor })
    }

    /// The frame rate of the newest complete segment.
    #[must_use]
    pub fn frame_rate(&self) -> Option<f64> {
        self.frame_rate
    }
}

fn bitrate(bytes: u64, micros: i64) -> f64 {
    bytes as f64 * 8.0 / (micros as f64 / 1e6)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_measurements_expire() {
        let mut rates = Rates::default();
        let mut send = |minutes: u32, bitrate: u64| {
            for _ in 0..minutes * 30 {
                rates.count(bitrate / 4, 2_000_000);
            }
            (rates.average(0), rates.peak(0) / 10)
        };
        assert_eq!(send(600, 400_000), (400_000, 44_000));
        let (average, peak) = send(1, 4_000_000);
        assert!((1_000_000..4_000_000).contains(&average) && peak == 440_000, "{average}");
        assert_eq!(send(2, 4_000_000), (4_000_000, 440_000));
        assert_eq!(send(3, 400_000), (400_000, 440_000), "the peak is kept for an hour");
        assert_eq!(send(180, 400_000), (400_000, 44_000));
    }
}
