//! Measures how much of a stream has arrived at a node, and how late.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Each frame moves the reported delay by this fraction of the difference: it averages about half a
/// second of frames.
const DELAY_SMOOTHING: u64 = 16;

/// How much of a stream has arrived, and how late.
#[derive(Default, Debug)]
pub struct Flow {
    bytes: AtomicU64,
    /// The smoothed time from capture to arrival, plus one; 0 if unknown.
    delay_micros: AtomicU64,
}

impl Flow {
    /// Counts payload bytes that arrived.
    pub fn came(&self, bytes: u64) {
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Notes a frame's time from capture to arrival. If frames of two tracks arrive at once, one
    /// may be lost: the figure is only for display.
    pub fn took(&self, micros: u64) {
        let before = self.delay_micros.load(Ordering::Relaxed);
        let smoothed = match before.checked_sub(1) {
            Some(before) => before - before / DELAY_SMOOTHING + micros / DELAY_SMOOTHING,
            None => micros,
        };
        self.delay_micros.store(smoothed.saturating_add(1), Ordering::Relaxed);
    }

    /// Payload bytes so far.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }

    /// The recent time from a frame's capture to its arrival here.
    #[must_use]
    pub fn delay(&self) -> Option<Duration> {
        self.delay_micros.load(Ordering::Relaxed).checked_sub(1).map(Duration::from_micros)
    }
}

/// Where a stream comes from, and how fast.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ReceiveStats {
    /// The present parent; none while one is looked for, and for streams published here.
    pub parent: Option<u64>,
    /// Payload bytes received, from all parents.
    pub bytes: u64,
    /// The recent time from a frame's capture to its arrival here; none while the owner's clock is
    /// unknown.
    pub delay: Option<Duration>,
}
