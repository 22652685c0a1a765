//! Detects an outage within a session: a span of time that no track has frames for.
//!
//! Segment durations do not show it, so without a discontinuity, players that sum them would look
//! for the live edge in the wrong position.

use headwater_media::WallTime;

/// Minimum length of an outage. A browser's silent microphone sends a packet every 400 ms.
pub(super) const OUTAGE_MIN_MICROS: i64 = 500_000;
/// An outage also exceeds recent steps by this factor: a static screen share may send 1 fps.
const USUAL_STEPS: i64 = 3;
/// Nothing may arrive for at least this long. Otherwise one track has merely stalled while another,
/// which lags, still sends.
const SILENCE_MICROS: i64 = 400_000;
/// After a silence, the track that was ahead resumes within this time of the first frame.
const RESUME_WINDOW_MICROS: i64 = 1_000_000;

/// Follows a session's newest DTS on any track.
#[derive(Default, Debug)]
pub(super) struct OutageDetector {
    newest: Option<i64>,
    last_arrival: Option<WallTime>,
    /// When frames resumed after a silence, and the usual step before it.
    back: Option<(WallTime, i64)>,
    /// A decaying maximum of recent steps.
    usual: i64,
}

impl OutageDetector {
    /// Records a frame by its DTS in microseconds; returns whether an outage precedes it.
    pub(super) fn follows_outage(&mut self, at: i64, now: WallTime) -> bool {
        let last_arrival = self.last_arrival.replace(now);
        if last_arrival.is_some_and(|last_arrival| now.micros_since(last_arrival) >= SILENCE_MICROS)
        {
            self.back = Some((now, self.usual));
        }
        let step = at.saturating_sub(*self.newest.get_or_insert(at));
        if step <= 0 {
            return false;
        }
        (self.newest, self.usual) = (Some(at), step.max(self.usual - self.usual / 8));
        let is_outage = self.back.is_some_and(|(back, usual)| {
            let recent = now.micros_since(back) <= RESUME_WINDOW_MICROS;
            let long = step >= OUTAGE_MIN_MICROS && step > usual.saturating_mul(USUAL_STEPS);
            recent && long && usual > 0
        });
        if is_outage {
            self.back = None;
        }
        is_outage
    }

    /// Follows a step of our clock.
    pub(super) fn step_clock(&mut self, micros: i64) {
        self.last_arrival = self.last_arrival.map(|at| at.plus_micros(micros));
        self.back = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Counts the outages in a sequence of (DTS step, arrival step), in milliseconds.
    fn outages(steps: impl IntoIterator<Item = (i64, i64)>) -> usize {
        let mut detector = OutageDetector::default();
        let (mut at, mut now) = (1_000_000, WallTime(1_000_000_000));
        detector.follows_outage(at, now);
        let follows_outage = |(step, after): (i64, i64)| {
            (at, now) = (at + step * 1_000, now.plus_micros(after * 1_000));
            detector.follows_outage(at, now)
        };
        steps.into_iter().map(follows_outage).filter(|back| *back).count()
    }

    fn in_time(steps: &[i64]) -> Vec<(i64, i64)> {
        steps.iter().map(|step| (*step, *step)).collect()
    }

    #[test]
    fn every_outage_is_detected() {
        let busy = [33; 30];
        assert_eq!(outages(in_time(&[&busy[..], &[3_000], &busy, &[700], &busy].concat())), 2);
        // The first frame after the outage belongs to a track that lags by 800 ms.
        assert_eq!(outages([(33, 33), (33, 33), (400, 1_200), (800, 1), (33, 33)]), 1);
    }

    #[test]
    fn a_slow_source_is_not_an_outage() {
        assert_eq!(outages(in_time(&[1_000; 20])), 0);
        // A silent microphone with occasional packet loss.
        assert_eq!(outages(in_time(&[20, 20, 400, 400, 400, 800, 400, 20, 20, 400])), 0);
    }

    #[test]
    fn stalled_video_with_lagging_audio_is_not_an_outage() {
        let audio = |n: i64| if n == 0 { (-900, 20) } else { (20, 20) };
        let steps = [(33, 33), (33, 33)].into_iter().chain((0..40).map(audio));
        assert_eq!(outages(steps.chain([(900, 20), (33, 33)])), 0);
    }
}
