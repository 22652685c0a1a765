//! Warns the operator when offers are answered but no packets arrive, which points to a firewall or
//! unreachable candidate addresses.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

/// Consecutive failures before a warning; a single one may just be a closed tab.
const SUSPICIOUS: u32 = 3;
/// Minimum interval between warnings.
const WARN_EVERY: Duration = Duration::from_secs(60);

/// Counts consecutive sessions that received no packet.
#[derive(Debug, Default)]
pub(crate) struct Unreached {
    in_a_row: u32,
    warned: Option<Instant>,
}

impl Unreached {
    /// Records that a session has connected.
    pub(crate) fn reached(&mut self) {
        self.in_a_row = 0;
    }

    /// Records that a session ended without a packet. Returns whether a warning was logged.
    pub(crate) fn missed(&mut self, candidates: &[SocketAddr], now: Instant) -> bool {
        self.in_a_row = self.in_a_row.saturating_add(1);
        let silent = self.warned.is_some_and(|at| now < at + WARN_EVERY);
        if self.in_a_row < SUSPICIOUS || silent {
            return false;
        }
        self.warned = Some(now);
        let sent_to: Vec<_> = candidates.iter().map(ToString::to_string).collect();
        tracing::warn!(
            sessions = self.in_a_row, candidates = %sent_to.join(", "),
            "offers are answered, but no packet comes from who made them: let UDP and TCP through to these \
             addresses, or set [webrtc] public_addresses to the ones that players can reach"
        );
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_is_told_once_a_minute_while_nobody_gets_through() {
        #[allow(clippy::disallowed_methods, reason = "an origin for virtual time")]
        let start = Instant::now();
        let mut unreached = Unreached::default();
        let mut told = |second: u64| unreached.missed(&[], start + Duration::from_secs(second));
        assert_eq!([0, 1, 2, 3, 61, 62].map(&mut told), [false, false, true, false, false, true]);
        unreached.reached();
        assert!(!unreached.missed(&[], start + Duration::from_secs(200)));
    }
}
