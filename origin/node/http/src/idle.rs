//! Tracks how long a connection has had no request in flight.
#![allow(clippy::disallowed_methods, reason = "driver: reads the clock")]

use std::sync::Arc;
use std::time::{Duration, Instant};

use headwater_live::slots::Idle;
use parking_lot::Mutex;

/// The requests of one connection.
#[derive(Debug)]
pub(crate) struct Requests {
    state: Mutex<State>,
    /// Read by the listener to evict idle connections.
    idle: Idle,
}

#[derive(Debug, Default)]
struct State {
    in_flight: usize,
    /// When the last request ended; `None` while one is in flight.
    idle_since: Option<Instant>,
}

impl Requests {
    /// Keeps `idle` up to date.
    pub(crate) fn new(idle: Idle) -> Self {
        Self { state: Mutex::default(), idle }
    }

    /// Counts a request as in flight until the returned guard is dropped.
    pub(crate) fn begin(self: &Arc<Self>) -> InFlight {
        let mut state = self.state.lock();
        state.in_flight += 1;
        state.idle_since = None;
        self.idle.set_busy();
        InFlight { requests: Arc::clone(self) }
    }

    pub(crate) fn in_flight(&self) -> usize {
        self.state.lock().in_flight
    }

    pub(crate) fn has_had_any(&self) -> bool {
        let state = self.state.lock();
        state.in_flight > 0 || state.idle_since.is_some()
    }

    /// Time since the last request ended; `None` during a request and before the first.
    pub(crate) fn idle_for(&self, now: Instant) -> Option<Duration> {
        let since = self.state.lock().idle_since?;
        Some(now.saturating_duration_since(since))
    }
}

/// A request whose response has not been sent completely.
#[derive(Debug)]
pub(crate) struct InFlight {
    requests: Arc<Requests>,
}

impl InFlight {
    /// Keeps an upgraded connection from becoming idle: evicting it would not close its socket.
    pub(crate) fn never_end(&self) {
        self.requests.state.lock().in_flight += 1;
    }
}

impl Drop for InFlight {
    fn drop(&mut self) {
        let mut state = self.requests.state.lock();
        state.in_flight = state.in_flight.saturating_sub(1);
        if state.in_flight == 0 {
            let now = Instant::now();
            state.idle_since = Some(now);
            self.requests.idle.set_idle_since(now);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_connection_is_idle_after_its_last_response() {
        let requests = Arc::new(Requests::new(Idle::new()));
        let later = || Instant::now() + Duration::from_secs(5);
        assert_eq!(requests.idle_for(later()), None, "no request yet");
        let (first, second) = (requests.begin(), requests.begin());
        drop(first);
        assert_eq!(requests.idle_for(later()), None, "another is in flight");
        drop(second);
        assert!(requests.idle_for(later()).unwrap() >= Duration::from_secs(4));
        let _third = requests.begin();
        assert_eq!(requests.idle_for(later()), None);
    }

    #[test]
    fn an_upgraded_connection_is_never_idle() {
        let requests = Arc::new(Requests::new(Idle::new()));
        requests.begin().never_end();
        assert_eq!(requests.idle_for(Instant::now()), None);
    }
}
