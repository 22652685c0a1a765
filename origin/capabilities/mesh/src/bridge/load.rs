//! Measures this node's load, which is reported to children in each reply to a ping.
#![allow(clippy::disallowed_methods, reason = "driver: measures rates")]

use std::time::Instant;

use headwater_relay::wire::Load;

/// A shorter time counts as this, since the kernel counts CPU time in hundredths of a second.
const SECONDS_MIN: f64 = 0.25;

/// Turns CPU time and bytes sent into rates.
pub(super) struct LoadMeter {
    sampled_at: Instant,
    cpu_seconds: f64,
    sent_bytes: u64,
    cores: f64,
}

impl LoadMeter {
    pub(super) fn new() -> Self {
        Self::now(headwater_system::cores::usable())
    }

    fn now(cores: f64) -> Self {
        Self {
            sampled_at: Instant::now(),
            cpu_seconds: headwater_context::metrics::cpu_seconds(),
            sent_bytes: sent_bytes(),
            cores,
        }
    }

    /// The load since the previous sample. Values that `/proc` lacks are 0.
    pub(super) fn sample(&mut self, children: usize) -> Load {
        let before = std::mem::replace(self, Self::now(self.cores));
        let seconds = self
            .sampled_at
            .saturating_duration_since(before.sampled_at)
            .as_secs_f64()
            .max(SECONDS_MIN);
        let busy = (self.cpu_seconds - before.cpu_seconds) / seconds / self.cores;
        let sent = self.sent_bytes.saturating_sub(before.sent_bytes) as f64 / seconds;
        // The casts saturate.
        Load {
            cpu_permille: (busy * 1_000.0) as u16,
            children: u32::try_from(children).unwrap_or(u32::MAX),
            sent_bytes_per_s: sent as u64,
        }
    }
}

/// Bytes sent by this host's busiest interface. A sum would count bridged and bonded interfaces
/// twice.
fn sent_bytes() -> u64 {
    max_sent_bytes(&std::fs::read_to_string("/proc/self/net/dev").unwrap_or_default())
}

/// The largest transmit byte count (ninth column), excluding loopback.
fn max_sent_bytes(table: &str) -> u64 {
    let interfaces = table.lines().filter_map(|line| line.split_once(':'));
    let others = interfaces.filter(|(name, _)| name.trim() != "lo");
    let sent = others.filter_map(|(_, columns)| columns.split_ascii_whitespace().nth(8));
    sent.filter_map(|column| column.parse::<u64>().ok()).max().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_busiest_interface_counts_except_loopback() {
        let table = "\
Inter-|   Receive                                                |  Transmit
 face |bytes    packets errs drop fifo frame compressed multicast|bytes    packets errs drop
    lo: 9000      10    0    0    0     0          0         0     9000      10    0    0
  eth0: 5000      20    0    0    0     0          0         0     7000      30    0    0
  eth1:    1       1    0    0    0     0          0         0       50       1    0    0
";
        assert_eq!(max_sent_bytes(table), 7_000);
        assert_eq!(max_sent_bytes("nonsense: 1 2"), 0);
    }

    #[test]
    fn a_busy_node_reports_cpu_load() {
        let mut meter = LoadMeter::new();
        // The kernel counts in hundredths of a second.
        let used = headwater_context::metrics::cpu_seconds;
        let before = used();
        while used() < before + 0.05 {}
        let load = meter.sample(3);
        assert!(load.cpu_permille > 0, "{load:?}");
        assert_eq!(load.children, 3);
    }
}
