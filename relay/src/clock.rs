//! The offset between this node's clock and a peer's.

use std::collections::VecDeque;
use std::time::Duration;

use headwater_media::WallTime;

/// Number of recent samples from which the best is used: on a hop in use, those of the last 1.6 s.
const SAMPLES_MAX: usize = 16;

/// Estimates the offset between two wall clocks from pings (the arithmetic of RFC 5905 §8). The
/// sample with the shortest round trip is the most accurate: its error is at most half of that.
#[derive(Clone, Debug, Default)]
pub struct ClockOffset {
    samples: VecDeque<(i64, i64)>,
}

impl ClockOffset {
    /// Takes a sample: a ping was sent at `sent` and answered at `now` by our clock, and the peer
    /// received it at `received` by its own. Ignored if our clock was set back in between.
    pub fn take(&mut self, sent: WallTime, received: WallTime, now: WallTime) {
        let round_trip = now.micros_since(sent);
        if round_trip < 0 {
            return;
        }
        if self.samples.len() == SAMPLES_MAX {
            self.samples.pop_front();
        }
        let offset = received.micros_since(sent.plus_micros(round_trip / 2));
        self.samples.push_back((round_trip, offset));
    }

    /// The peer's clock minus ours, in microseconds.
    #[must_use]
    pub fn micros(&self) -> Option<i64> {
        self.samples.iter().min_by_key(|(round_trip, _)| *round_trip).map(|(_, offset)| *offset)
    }

    /// The shortest recent round trip, including the peer's processing time.
    #[must_use]
    pub fn round_trip(&self) -> Option<Duration> {
        let shortest = self.samples.iter().map(|(round_trip, _)| *round_trip).min()?;
        Some(Duration::from_micros(shortest.unsigned_abs()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_sample_with_the_shortest_round_trip_counts() {
        let mut clock = ClockOffset::default();
        assert_eq!(clock.micros(), None);
        // The peer's clock is 5 s ahead; 1 ms there, 9 ms back.
        clock.take(WallTime(0), WallTime(5_001_000), WallTime(10_000));
        assert_eq!(clock.micros(), Some(4_996_000));
        // 1 ms in each direction.
        clock.take(WallTime(20_000), WallTime(5_021_000), WallTime(22_000));
        assert_eq!(clock.micros(), Some(5_000_000));
        assert_eq!(clock.round_trip(), Some(Duration::from_millis(2)));
    }

    #[test]
    fn a_sample_is_ignored_if_the_clock_was_set_back() {
        let mut clock = ClockOffset::default();
        clock.take(WallTime(10_000), WallTime(0), WallTime(9_000));
        assert_eq!(clock.micros(), None);
    }
}
