//! The node's wall clock. Pure cores take a `WallTime` as an argument instead.
#![allow(clippy::disallowed_methods, reason = "driver: reads the clock")]

use std::time::{Instant, SystemTime, UNIX_EPOCH};

use headwater_media::{WallTime, clock_step};

/// A smaller step of the system clock is not followed, since each is a discontinuity for players.
const STEP_MIN_MICROS: i64 = 500_000;

/// Wall-clock time, read from the system clock once and then advanced by the monotonic clock. It steps
/// only in [`Self::follow_system`], after which the streams move their dates and keep their timelines.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    instant: Instant,
    /// Without the steps that have been followed.
    wall: WallTime,
}

impl Clock {
    /// Starts at the current system time.
    #[must_use]
    pub fn start() -> Self {
        Self { instant: Instant::now(), wall: system().plus_micros(-clock_step::micros()) }
    }

    /// Steps all clocks of this process if the system clock has been set. Returns by how many microseconds.
    #[doc(hidden)]
    pub fn follow_system(&self) -> Option<i64> {
        let before = clock_step::micros();
        // The process may be suspended between reading the two clocks, but not twice in a row.
        let steps =
            [(); 2].map(|()| system().micros_since(self.unstepped(Instant::now())) - before);
        let step = steps.into_iter().min_by_key(|step| step.abs())?;
        (step.abs() >= STEP_MIN_MICROS).then(|| {
            clock_step::set_micros(before + step);
            step
        })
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
        self.unstepped(instant).plus_micros(clock_step::micros())
    }

    fn unstepped(&self, instant: Instant) -> WallTime {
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
