//! A viewer's bandwidth estimate, from transport-wide feedback
//! (draft-holmer-rmcat-transport-wide-cc-extensions-01).
//!
//! The SFU paces video to it and probes for more. The node chooses the layer ([`Bandwidth`]).

mod estimator;
mod history;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::sync::atomic::Ordering;

use tokio::sync::watch;

pub(crate) use self::estimator::Estimator;
use crate::stats::SessionCounters;

/// The video bitrate that a viewer's link carries.
pub struct Bandwidth {
    counters: Arc<SessionCounters>,
    estimate: watch::Receiver<Option<u32>>,
}

impl Bandwidth {
    pub(crate) fn new(counters: Arc<SessionCounters>) -> Self {
        Self { estimate: counters.video_estimate.subscribe(), counters }
    }

    /// In bits per second of payload, beside the audio. `None` while the link shows no limit, and for
    /// players without `transport-cc` and RTX.
    #[must_use]
    pub fn video_bitrate(&self) -> Option<u32> {
        *self.estimate.borrow()
    }

    /// Waits until [`Self::video_bitrate`] changes. Cancel-safe.
    pub async fn changed(&mut self) {
        // Cannot fail: `counters` keeps the sender alive.
        let _ = self.estimate.changed().await;
    }

    /// Sets the bitrate of the largest layer, which a limited link is probed for.
    pub fn set_wanted(&self, bitrate: u32) {
        self.counters.video_wanted.store(bitrate, Ordering::Relaxed);
    }
}
