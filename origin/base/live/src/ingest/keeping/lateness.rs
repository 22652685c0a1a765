//! Learns how far a track's frames arrive behind those of the other tracks. Only a longer silence is a pause.

/// A peak counts for the rest of its window and for the next. It then fades by an eighth in each.
const WINDOW_MICROS: i64 = 5_000_000;
/// An encoder may hold its last frames until a pause is over. They are later than this, and the pause's
/// step in the timestamps follows them.
const HELD_MIN_MICROS: i64 = 1_000_000;

/// All times are on the broadcast's timeline, in microseconds.
#[derive(Default, Debug)]
pub(in crate::ingest) struct Lateness {
    /// The DTS of the publisher's last frame, and how late that was.
    pub(in crate::ingest) sent: i64,
    pub(in crate::ingest) last: i64,
    peak: i64,
    previous_peak: i64,
    fading_peak: i64,
    window_end: i64,
}

impl Lateness {
    /// Records a frame that arrived when another track had got `late` past it.
    pub(in crate::ingest) fn observe(&mut self, dts: i64, late: i64) {
        if dts - self.sent > HELD_MIN_MICROS {
            self.forget_held_frames(dts - self.sent);
        }
        if late > self.peak {
            self.peak = late;
        }
        self.sent = dts;
        self.last = late;
    }

    fn forget_held_frames(&mut self, step: i64) {
        for peak in [&mut self.peak, &mut self.previous_peak] {
            if (HELD_MIN_MICROS..2 * step).contains(peak) {
                *peak = 0;
            }
        }
    }

    /// The most that frames have lately been late, when the stream has got to `reached`.
    pub(in crate::ingest) fn usual(&mut self, reached: i64) -> i64 {
        if reached >= self.window_end {
            self.window_end = reached + WINDOW_MICROS;
            self.fading_peak = self.previous_peak.max(self.fading_peak - self.fading_peak / 8);
            self.previous_peak = self.peak;
            self.peak = self.last.max(0);
        }
        self.peak.max(self.previous_peak).max(self.fading_peak)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: i64 = 1_000_000;

    #[test]
    fn a_delay_is_remembered_and_fades() {
        let mut lateness = Lateness::default();
        let usual: Vec<_> = (1..200)
            .map(|second| {
                lateness.observe(second * SECOND, if second == 10 { 2 * SECOND } else { 0 });
                lateness.usual(second * SECOND)
            })
            .collect();
        assert_eq!((usual[5], usual[9], usual[19]), (0, 2 * SECOND, 2 * SECOND));
        assert!(usual[198] < SECOND / 20, "{usual:?}");
    }

    #[test]
    fn frames_that_an_encoder_held_through_a_pause_are_no_delay() {
        let mut lateness = Lateness::default();
        lateness.observe(10 * SECOND, 60 * SECOND);
        assert_eq!(lateness.usual(70 * SECOND), 60 * SECOND);
        lateness.observe(70 * SECOND, 0);
        assert_eq!(lateness.usual(70 * SECOND), 0);
    }
}
