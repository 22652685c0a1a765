//! Whether the node has looked of late whether its streams are still its own.
//!
//! A process that was stopped (SIGSTOP, a frozen machine) wakes with frames in its sockets and
//! does not know what the cluster decided meanwhile. Not here: the looking (`bridge`).

use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use headwater_media::WallTime;

/// An interval has to be some time.
const INTERVAL_MIN: Duration = Duration::from_millis(5);

/// When the node last knew that its streams were its own. Read for each frame, without a lock.
#[derive(Debug)]
pub struct Pulse {
    /// After a pause longer than this no frame is taken before the node has asked the cluster.
    pause_max_micros: i64,
    /// Microseconds of wall-clock time; the far future until the first beat.
    at: AtomicI64,
}

impl Pulse {
    /// That of a node which the others hold for dead after `pause_max`. A stop that is shorter is
    /// noticed when the view of the cluster comes, and what was begun meanwhile is torn.
    #[must_use]
    pub fn new(pause_max: Duration) -> Self {
        let pause_max_micros = i64::try_from(pause_max.as_micros()).unwrap_or(i64::MAX);
        Self { pause_max_micros, at: AtomicI64::new(i64::MAX) }
    }

    /// How often it should beat, so that a pause is not mistaken.
    #[must_use]
    pub fn interval(&self) -> Duration {
        Duration::from_micros(self.pause_max_micros.unsigned_abs() / 6).max(INTERVAL_MIN)
    }

    /// How long it has not beaten.
    #[must_use]
    pub fn silence(&self, now: WallTime) -> Duration {
        let micros = now.micros().saturating_sub(self.at.load(Ordering::Relaxed));
        Duration::from_micros(micros.max(0).unsigned_abs())
    }

    /// The node knows now.
    pub fn beat(&self, now: WallTime) {
        self.at.store(now.micros(), Ordering::Relaxed);
    }

    /// There is nobody to ask: the node is never late.
    pub fn rest(&self) {
        self.at.store(i64::MAX, Ordering::Relaxed);
    }

    /// Whether it must ask first.
    #[must_use]
    pub fn is_late(&self, now: WallTime) -> bool {
        now.micros().saturating_sub(self.at.load(Ordering::Relaxed)) > self.pause_max_micros
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_that_has_paused_must_ask_before_it_takes_frames() {
        let pulse = Pulse::new(Duration::from_millis(300));
        let now = WallTime(1_700_000_000_000_000);
        assert!(!pulse.is_late(now), "one that nobody beats is never late");
        pulse.beat(now);
        assert!(!pulse.is_late(now.plus_micros(300_000)));
        assert!(pulse.is_late(now.plus_micros(300_001)));
        pulse.rest();
        assert!(!pulse.is_late(now.plus_micros(60_000_000)), "a node by itself asks nobody");
        pulse.beat(now);
        assert!(
            !pulse.is_late(now.plus_micros(-5_000_000)),
            "a clock that was set back is no pause"
        );
    }
}
