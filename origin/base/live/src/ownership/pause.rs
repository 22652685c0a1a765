//! Detects process pauses (SIGSTOP, a frozen VM). After one, the sockets hold frames of streams
//! that the cluster may have given to another node.

use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use headwater_media::WallTime;

/// Lower bound of [`PauseDetector::interval`].
const INTERVAL_MIN: Duration = Duration::from_millis(5);

/// When the node last confirmed that it owns its streams. Read for every frame, without a lock.
#[derive(Debug)]
pub struct PauseDetector {
    /// After a longer pause, no frame is accepted until the node has checked with the cluster.
    pause_max_micros: i64,
    /// Microseconds of wall-clock time; the far future until the first beat.
    at: AtomicI64,
}

impl PauseDetector {
    /// For a node that its peers declare dead after `pause_max`. A takeover during a shorter pause
    /// is noticed with the next cluster view, and groups started in the meantime are aborted.
    #[must_use]
    pub fn new(pause_max: Duration) -> Self {
        let pause_max_micros = i64::try_from(pause_max.as_micros()).unwrap_or(i64::MAX);
        Self { pause_max_micros, at: AtomicI64::new(i64::MAX) }
    }

    /// How often to call [`Self::beat`] to avoid false alarms.
    #[must_use]
    pub fn interval(&self) -> Duration {
        Duration::from_micros(self.pause_max_micros.unsigned_abs() / 6).max(INTERVAL_MIN)
    }

    /// Time since the last beat.
    #[must_use]
    pub fn silence(&self, now: WallTime) -> Duration {
        let micros = now.micros().saturating_sub(self.at.load(Ordering::Relaxed));
        Duration::from_micros(micros.max(0).unsigned_abs())
    }

    /// Records that ownership is confirmed as of `now`.
    pub fn beat(&self, now: WallTime) {
        self.at.store(now.micros(), Ordering::Relaxed);
    }

    /// Disables detection until the next beat, for a node without peers.
    pub fn disable(&self) {
        self.at.store(i64::MAX, Ordering::Relaxed);
    }

    /// Whether the node must confirm its ownership before it accepts frames.
    #[must_use]
    pub fn is_late(&self, now: WallTime) -> bool {
        now.micros().saturating_sub(self.at.load(Ordering::Relaxed)) > self.pause_max_micros
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_paused_node_must_confirm_ownership_before_accepting_frames() {
        let detector = PauseDetector::new(Duration::from_millis(300));
        let now = WallTime(1_700_000_000_000_000);
        assert!(!detector.is_late(now), "inactive before the first beat");
        detector.beat(now);
        assert!(!detector.is_late(now.plus_micros(300_000)));
        assert!(detector.is_late(now.plus_micros(300_001)));
        detector.disable();
        assert!(!detector.is_late(now.plus_micros(60_000_000)), "disabled without peers");
        detector.beat(now);
        assert!(
            !detector.is_late(now.plus_micros(-5_000_000)),
            "a backward clock step is not a pause"
        );
    }
}
