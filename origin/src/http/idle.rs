//! Knows since when a connection has no request under way.
//!
//! Not here: closing the connection (`library`).
#![allow(clippy::disallowed_methods, reason = "driver: reads the clock")]

use std::sync::Arc;
use std::time::{Duration, Instant};

use headwater_live::slots::Idle;
use parking_lot::Mutex;

/// The requests of one connection.
#[derive(Debug)]
pub(super) struct Requests {
    state: Mutex<State>,
    /// Where the listener looks.
    idle: Idle,
}

#[derive(Debug, Default)]
struct State {
    underway: usize,
    /// When the last one that was under way ended, while none is.
    idle_since: Option<Instant>,
}

impl Requests {
    /// None yet; `idle` is kept up to date.
    pub(super) fn new(idle: Idle) -> Self {
        Self { state: Mutex::default(), idle }
    }

    /// A request begins; it is over when what is given back is dropped.
    pub(super) fn begin(self: &Arc<Self>) -> Underway {
        let mut state = self.state.lock();
        state.underway += 1;
        state.idle_since = None;
        self.idle.ends();
        Underway { of: Arc::clone(self) }
    }

    /// How many there are now.
    pub(super) fn underway(&self) -> usize {
        self.state.lock().underway
    }

    /// For how long there has been none; nothing while there is one, and before the first.
    pub(super) fn idle_for(&self, now: Instant) -> Option<Duration> {
        let since = self.state.lock().idle_since?;
        Some(now.saturating_duration_since(since))
    }
}

/// A request that is under way, until its answer is sent.
#[derive(Debug)]
pub(super) struct Underway {
    of: Arc<Requests>,
}

impl Drop for Underway {
    fn drop(&mut self) {
        let mut state = self.of.state.lock();
        state.underway = state.underway.saturating_sub(1);
        if state.underway == 0 {
            let now = Instant::now();
            state.idle_since = Some(now);
            self.of.idle.since(now);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_connection_is_idle_from_the_end_of_its_last_body_on() {
        let requests = Arc::new(Requests::new(Idle::new()));
        let later = || Instant::now() + Duration::from_secs(5);
        assert_eq!(requests.idle_for(later()), None, "not asked anything yet");
        let (first, second) = (requests.begin(), requests.begin());
        drop(first);
        assert_eq!(requests.idle_for(later()), None, "another is under way");
        drop(second);
        assert!(requests.idle_for(later()).unwrap() >= Duration::from_secs(4));
        let _third = requests.begin();
        assert_eq!(requests.idle_for(later()), None);
    }
}
