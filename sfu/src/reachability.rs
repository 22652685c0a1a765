//! Warns the operator when offers are answered but no packets arrive, which points to a firewall or
//! unreachable candidate addresses.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

/// Consecutive failures before a warning; a single one may just be a closed tab.
const FAILURES_MIN: u32 = 3;
/// Minimum interval between warnings.
const WARN_INTERVAL: Duration = Duration::from_secs(60);

/// Counts consecutive sessions that received no packet.
#[derive(Debug, Default)]
pub(crate) struct Reachability {
    failures: u32,
    warned: Option<Instant>,
}

impl Reachability {
    /// Records that a session has connected.
    pub(crate) fn connected(&mut self) {
        self.failures = 0;
    }

    /// Records that a session ended without a packet. Returns whether a warning was logged.
    pub(crate) fn failed(&mut self, candidates: &[SocketAddr], now: Instant) -> bool {
        self.failures = self.failures.saturating_add(1);
        let throttled = self.warned.is_some_and(|at| now < at + WARN_INTERVAL);
        if self.failures < FAILURES_MIN || throttled {
            return false;
        }
        self.warned = Some(now);
        let sent_to: Vec<_> = candidates.iter().map(ToString::to_string).collect();
        tracing::warn!(
            sessions = self.failures, candidates = %sent_to.join(", "),
            "offers are answered, but no packets arrive from the clients: allow UDP and TCP to these \
             addresses, or set [webrtc] public_addresses to the ones that players can reach"
        );
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warns_once_a_minute_while_no_client_connects() {
        #[allow(clippy::disallowed_methods, reason = "an origin for virtual time")]
        let start = Instant::now();
        let mut unreached = Reachability::default();
        let mut warns = |second: u64| unreached.failed(&[], start + Duration::from_secs(second));
        assert_eq!([0, 1, 2, 3, 61, 62].map(&mut warns), [false, false, true, false, false, true]);
        unreached.connected();
        assert!(!unreached.failed(&[], start + Duration::from_secs(200)));
    }
}
