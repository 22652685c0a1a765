//! Drift correction for the peer's clock, so that its timestamps keep giving the right delivery
//! time (draft-sharabayko-srt-01 §4.5, §4.7).

use std::time::Duration;

use super::micros;

/// The offset is the minimum delay over this window: long enough to contain a packet without
/// queueing delay, short enough that 500 ppm of drift is only 5 ms.
const WINDOW: Duration = Duration::from_secs(10);
/// The correction moves by at most 1/`SLEW` of the elapsed time: twice NTP's slew rate of 500 ppm.
const SLEW: i64 = 1_000;

/// A peer's clock. Times are microseconds since its handshake arrived.
pub(super) struct PeerClock {
    /// The handshake's timestamp.
    first: u32,
    /// Offset from the peer's clock to ours.
    correction: i64,
    window_start: i64,
    /// Minimum packet delay in this window.
    min_delay: Option<i64>,
}

impl PeerClock {
    pub(super) fn new(first: u32) -> Self {
        Self { first, correction: 0, window_start: 0, min_delay: None }
    }

    /// Send time, on the peer's clock, of a packet arriving at `now`. Timestamps wrap after 71
    /// minutes, so the value nearest to `now` is used.
    pub(super) fn sent(&self, now: i64, timestamp: u32) -> i64 {
        let sent = timestamp.wrapping_sub(self.first);
        now + i64::from(sent.wrapping_sub(now as u32) as i32)
    }

    /// Converts a send time to our clock.
    pub(super) fn local(&self, sent: i64) -> i64 {
        sent + self.correction
    }

    /// Samples the delay of a first transmission. An error above `latency` is a clock step and is
    /// applied at once, as no loss can be recovered until then.
    pub(super) fn follow(&mut self, now: i64, sent: i64, latency: i64) {
        let delay = now - sent;
        let min_delay = self.min_delay.map_or(delay, |min_delay| min_delay.min(delay));
        let length = now - self.window_start;
        if length < micros(WINDOW) {
            self.min_delay = Some(min_delay);
            return;
        }
        let error = min_delay - self.correction;
        let limit = length / SLEW;
        self.correction += if error.abs() > latency { error } else { error.clamp(-limit, limit) };
        (self.window_start, self.min_delay) = (now, None);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: i64 = 1_000_000;
    const LATENCY: i64 = 120_000;

    /// Runs one packet per second for an hour from a clock that is off by `error`. Returns the
    /// worst remaining error.
    fn run(clock: &mut PeerClock, error: impl Fn(i64) -> i64) -> i64 {
        let mut worst = 0;
        for now in (0..3_600 * SECOND).step_by(SECOND as usize) {
            let delay = if now / SECOND % 7 == 0 { 0 } else { 30_000 };
            let stamp = (now - delay + error(now)) as u32;
            let sent = clock.sent(now, stamp.wrapping_add(clock.first));
            clock.follow(now, sent, LATENCY);
            if now > 60 * SECOND {
                worst = worst.max((clock.local(sent) - (now - delay)).abs());
            }
        }
        worst
    }

    #[test]
    fn drift_is_corrected_across_timestamp_wraparound() {
        for first in [0, u32::MAX - 5] {
            for ppm in [-200, 200] {
                let mut clock = PeerClock::new(first);
                let worst = run(&mut clock, |now| now / 1_000_000 * ppm);
                assert!(worst <= 5_000, "{worst} µs off at {ppm} ppm");
            }
        }
    }

    #[test]
    fn a_clock_step_is_corrected_within_two_windows() {
        for step in [-3 * SECOND, 3 * SECOND] {
            let mut clock = PeerClock::new(0);
            run(&mut clock, |now| if now > 30 * SECOND { step } else { 0 });
            assert_eq!(clock.correction, -step);
        }
    }

    #[test]
    fn a_timestamp_after_hours_of_silence_is_unwrapped() {
        let clock = PeerClock::new(100);
        let now = 5 * 3_600 * SECOND;
        assert_eq!(clock.sent(now, (now - 20_000 + 100) as u32), now - 20_000);
    }
}
