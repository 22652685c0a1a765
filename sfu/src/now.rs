//! The current time, which the worker passes to the state machines.

use std::time::{Duration, Instant};

use headwater_media::WallTime;

/// The monotonic clock and the wall clock, read together.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Now {
    pub(crate) instant: Instant,
    pub(crate) wall: WallTime,
}

impl Now {
    /// The wall-clock time of another instant.
    pub(crate) fn wall_at(&self, instant: Instant) -> WallTime {
        let micros = |d: Duration| i64::try_from(d.as_micros()).unwrap_or(i64::MAX);
        if instant <= self.instant {
            self.wall.plus_micros(micros(self.instant - instant).saturating_neg())
        } else {
            self.wall.plus_micros(micros(instant - self.instant))
        }
    }
}
