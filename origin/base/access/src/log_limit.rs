//! Limits the log lines that refused clients can cause. Metrics still count every refusal.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

const LINES_PER_SECOND: u32 = 10;

/// A rate limit for one kind of log line.
#[derive(Default)]
pub struct LogLimit(Mutex<Option<(Instant, u32)>>);

impl LogLimit {
    /// A limit with its whole budget left.
    #[must_use]
    pub const fn new() -> Self {
        Self(Mutex::new(None))
    }

    /// Whether one more line may be written now.
    #[allow(clippy::disallowed_methods, reason = "driver: reads the clock")]
    pub fn may_log(&self) -> bool {
        let now = Instant::now();
        let mut lines = self.0.lock();
        let current = lines.filter(|(since, _)| now < *since + Duration::from_secs(1));
        let (since, count) = current.unwrap_or((now, 0));
        *lines = Some((since, count.saturating_add(1)));
        count < LINES_PER_SECOND
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_refusals_cannot_fill_the_log() {
        let limit = LogLimit::new();
        let lines = (0..1_000).filter(|_| limit.may_log()).count();
        assert!((10..100).contains(&lines), "{lines}");
    }
}
