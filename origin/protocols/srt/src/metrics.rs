//! The `headwater_srt_*` metrics.

use metrics::{Counter, counter, gauge, histogram};

use super::protocol::{ConnStats, PortStats};

/// Converts a connection's totals into counter increments.
#[derive(Default)]
pub(super) struct SessionMeter {
    last: ConnStats,
}

impl SessionMeter {
    /// The share of the packets since the last count that were lost at first.
    pub(super) fn loss(&self, stats: &ConnStats) -> Option<f64> {
        let received = stats.inbound.received.saturating_sub(self.last.inbound.received);
        let lost = stats.inbound.lost.saturating_sub(self.last.inbound.lost);
        (received > 0).then(|| (lost as f64 / received as f64).min(1.0))
    }

    /// Records the change since the last call.
    pub(super) fn count(&mut self, stats: ConnStats) {
        let last = std::mem::replace(&mut self.last, stats);
        let packets = |direction: &'static str, count: u64| {
            counter!("headwater_srt_packets_total", "direction" => direction).increment(count);
        };
        let retransmitted = |direction: &'static str, count: u64| {
            counter!("headwater_srt_packets_retransmitted_total", "direction" => direction)
                .increment(count);
        };
        let dropped = |direction: &'static str, count: u64| {
            counter!("headwater_srt_packets_dropped_total", "direction" => direction)
                .increment(count);
        };
        packets("in", stats.inbound.received.saturating_sub(last.inbound.received));
        packets("out", stats.outbound.sent.saturating_sub(last.outbound.sent));
        retransmitted("in", stats.inbound.recovered.saturating_sub(last.inbound.recovered));
        retransmitted("out", stats.outbound.resent.saturating_sub(last.outbound.resent));
        dropped("in", stats.inbound.dropped.saturating_sub(last.inbound.dropped));
        dropped("out", stats.outbound.expired.saturating_sub(last.outbound.expired));
        counter!("headwater_srt_packets_lost_total")
            .increment(stats.inbound.lost.saturating_sub(last.inbound.lost));
        counter!("headwater_srt_packets_undecryptable_total")
            .increment(stats.packets_undecryptable.saturating_sub(last.packets_undecryptable));
        if !stats.rtt.is_zero() {
            histogram!("headwater_srt_rtt_seconds").record(stats.rtt.as_secs_f64());
        }
    }

    /// The totals as of the last call.
    pub(super) fn total(&self) -> ConnStats {
        self.last
    }
}

/// Converts the port's totals into counter increments.
#[derive(Default)]
pub(super) struct PortMeter {
    last: PortStats,
}

impl PortMeter {
    /// Records the change since the last call.
    pub(super) fn count(&mut self, stats: PortStats, connections: usize) {
        let last = std::mem::replace(&mut self.last, stats);
        let discarded = |reason: &'static str, count: u64| {
            counter!("headwater_srt_datagrams_discarded_total", "reason" => reason)
                .increment(count);
        };
        discarded("malformed", stats.malformed.saturating_sub(last.malformed));
        discarded("stray", stats.stray.saturating_sub(last.stray));
        discarded("bad-cookie", stats.bad_cookie.saturating_sub(last.bad_cookie));
        discarded("rate-limited", stats.rate_limited.saturating_sub(last.rate_limited));
        gauge!("headwater_srt_connections").set(connections as f64);
    }
}

/// Counts a refused caller and returns the reason label.
pub(super) fn refused(code: u32) -> &'static str {
    let reason = reject_name(code);
    counter!("headwater_srt_rejects_total", "reason" => reason).increment(1);
    reason
}

/// The remedy for a reject code whose label does not make it obvious.
pub(super) fn remedy(code: u32) -> Option<&'static str> {
    match code {
        10 => Some("set the caller's passphrase to that of [srt] passphrase"),
        11 => Some("set a passphrase on both the caller and [srt], or on neither"),
        12 | 13 => Some("use the live transmission type (transtype=live)"),
        14 => Some("turn off the caller's packet filter (FEC): lost packets are retransmitted"),
        15 => Some("publish over one link: bonding is not supported"),
        17 => Some("use AES-CTR (cryptomode=1), or update the caller to libsrt 1.5.4 or later"),
        _ => None,
    }
}

/// The metric label of a libsrt reject code.
fn reject_name(code: u32) -> &'static str {
    match code {
        4 => "malformed-handshake-or-key-length",
        5 => "too-many-connections",
        8 => "version",
        10 => "wrong-passphrase",
        11 => "encryption-mismatch",
        12 => "message-mode",
        13 => "congestion-control",
        14 => "packet-filter",
        15 => "group",
        17 => "cipher",
        1_400 => "bad-request",
        1_401 => "unauthorized",
        1_403 => "forbidden",
        1_404 => "not-found",
        1_405 => "mode",
        1_409 => "conflict",
        1_415 => "type",
        1_503 => "overload",
        _ => "other",
    }
}

/// Counters of media bytes received and sent.
pub(super) fn bytes() -> (Counter, Counter) {
    (counter!("headwater_srt_received_bytes_total"), counter!("headwater_srt_sent_bytes_total"))
}

/// Counts a failed socket call.
pub(super) fn socket_error(call: &'static str) {
    counter!("headwater_srt_socket_errors_total", "call" => call).increment(1);
}

/// Counts a message rejected by a reader's send buffer.
pub(super) fn unsent() {
    counter!("headwater_srt_messages_unsent_total").increment(1);
}

/// Counts a reader skipping to a newer group.
pub(super) fn skipped() {
    counter!("headwater_srt_reader_skips_total").increment(1);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_code_that_is_sent_has_a_name() {
        for status in [400, 401, 403, 404, 405, 409, 415, 503] {
            assert_ne!(reject_name(1_000 + status), "other", "{status}");
        }
        for code in [4, 5, 8, 10, 11, 12, 13, 14, 15, 17] {
            assert_ne!(reject_name(code), "other", "{code}");
        }
        assert_eq!(reject_name(9_999), "other");
    }
}
