//! Counts the viewers of the last minute who found no room in their region, for autoscalers.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use headwater_media::tick;

const STEP: Duration = Duration::from_secs(2);
const STEPS: usize = 30;

/// Those of the step in progress.
#[derive(Default)]
pub(crate) struct UnmetViewers(AtomicU64);

impl UnmetViewers {
    pub(crate) fn count(&self) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }

    #[cfg(test)]
    pub(crate) fn in_step(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    /// Never returns.
    pub(crate) async fn export(&self) {
        let mut steps = VecDeque::new();
        loop {
            steps.push_front(self.0.swap(0, Ordering::Relaxed));
            steps.truncate(STEPS);
            metrics::gauge!("headwater_unmet_viewers").set(steps.iter().sum::<u64>() as f64);
            tick::next(STEP).await;
        }
    }
}
