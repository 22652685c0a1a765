//! Copies a session's counters from the SFU at intervals, and counts it as a viewer once it plays.

use std::sync::atomic::Ordering;
use std::time::Duration;

use headwater_live::clock::Clock;
use headwater_live::sessions::SessionHandle;
use headwater_media::WallTime;
use headwater_sfu::SessionStats;
use tokio::time::{Instant, Interval};

/// How often a session's counters are updated.
const COUNT_INTERVAL: Duration = Duration::from_secs(1);
/// Counter updates are aligned to this grid, so that a thousand viewers cause ten wakeups per
/// second instead of a thousand.
const COUNT_STEP_MICROS: i64 = 100_000;
/// How often a new session is checked for having connected, which makes it count as a viewer. At
/// the default `[limits] webrtc_half_open` of 1,000, that is 4,000 checks per second.
const CONNECT_INTERVAL: Duration = Duration::from_millis(250);

pub(super) struct Meter {
    clock: Clock,
    ticks: Interval,
    is_connected: bool,
    is_viewer: bool,
}

impl Meter {
    pub(super) fn new(clock: Clock) -> Self {
        let ticks = tokio::time::interval(CONNECT_INTERVAL);
        Self { clock, ticks, is_connected: false, is_viewer: false }
    }

    /// Waits until [`Self::update`] is due. Cancel-safe.
    pub(super) async fn tick(&mut self) {
        self.ticks.tick().await;
    }

    /// Whether the session counts as a viewer.
    pub(super) fn is_viewer(&self) -> bool {
        self.is_viewer
    }

    pub(super) fn update(
        &mut self,
        session: &SessionHandle,
        stats: &SessionStats,
        is_standby: bool,
    ) {
        let counters = session.counters();
        counters.bytes_in.store(stats.bytes_in, Ordering::Relaxed);
        counters.bytes_out.store(stats.bytes_out, Ordering::Relaxed);
        counters.frames_out.store(stats.frames, Ordering::Relaxed);
        counters.frames_dropped.store(stats.drops.iter().sum(), Ordering::Relaxed);
        if stats.connected && !self.is_connected {
            self.is_connected = true;
            let first = Instant::now() + until_next_step(self.clock.now());
            self.ticks = tokio::time::interval_at(first, COUNT_INTERVAL);
        }
        if self.is_connected && !self.is_viewer && !is_standby {
            self.is_viewer = true;
            session.connected();
        }
    }
}

fn until_next_step(now: WallTime) -> Duration {
    let micros = COUNT_STEP_MICROS - now.0.rem_euclid(COUNT_STEP_MICROS);
    Duration::from_micros(micros.unsigned_abs())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sessions_that_connect_within_one_step_are_counted_together() {
        for micros in [1_200_000, 1_230_000, 1_299_999] {
            let wait = until_next_step(WallTime(micros));
            assert_eq!(micros + wait.as_micros() as i64, 1_300_000);
        }
    }
}
