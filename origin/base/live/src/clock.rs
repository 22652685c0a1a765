//! The node's monotonic wall clock. Pure cores take a `WallTime` as an argument instead.
#![allow(clippy::disallowed_methods, reason = "driver: reads the clock")]

use std::time::{Instant, SystemTime, UNIX_EPOCH};

use headwater_media::WallTime;

/// Wall-clock time, read from the system clock once and then advanced by the monotonic clock, so
/// that a step of the system clock does not break any timeline.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    instant: Instant,
    wall: WallTime,
}

impl Clock {
    /// Starts at the current system time.
    #[must_use]
    pub fn start() -> Self {
        Self { instant: Instant::now(), wall: system() }
    }

    /// How far the system clock has moved away from this one, in microseconds.
    #[must_use]
    pub fn off_by(&self) -> i64 {
        system().micros_since(self.now())
    }

    /// The current time.
    #[must_use]
    pub fn now(&self) -> WallTime {
        self.at(Instant::now())
    }

    /// The time at `instant`.
    #[must_use]
    pub fn at(&self, instant: Instant) -> WallTime {
        let micros =
            |duration: std::time::Duration| i64::try_from(duration.as_micros()).unwrap_or(i64::MAX);
        match instant.checked_duration_since(self.instant) {
            Some(after) => self.wall.plus_micros(micros(after)),
            None => self.wall.plus_micros(-micros(self.instant.duration_since(instant))),
        }
    }
}

fn system() -> WallTime {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    WallTime(i64::try_from(since.as_micros()).unwrap_or(i64::MAX))
}
