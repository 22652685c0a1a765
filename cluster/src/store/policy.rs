//! When a snapshot is due. The larger the state, the rarer, so that snapshots take a fixed share of an
//! origin's work, and a new origin has installed one long before the next.

use tokio::sync::watch;

/// No snapshot follows another sooner.
const ENTRIES_MIN: u64 = 5_000;
/// An entry counts as its size and this much, for the work of replaying it.
const ENTRY_BYTES: u64 = 16 << 10;

/// The log since the last snapshot.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Growth {
    entries: u64,
    bytes: u64,
    snapshot_bytes: u64,
}

impl Growth {
    pub(crate) fn is_snapshot_due(&self) -> bool {
        self.entries >= ENTRIES_MIN && self.bytes >= self.snapshot_bytes
    }
}

/// Keeps a [`Growth`], and signals only when a snapshot is due. Clones count together.
#[derive(Clone, Debug, Default)]
pub(crate) struct Gauge(watch::Sender<Growth>);

impl Gauge {
    pub(crate) fn subscribe(&self) -> watch::Receiver<Growth> {
        self.0.subscribe()
    }

    pub(super) fn add_entry(&self, bytes: usize) {
        self.0.send_if_modified(|growth| {
            growth.entries += 1;
            growth.bytes += bytes as u64 + ENTRY_BYTES;
            growth.is_snapshot_due()
        });
    }

    /// A snapshot has all entries so far.
    pub(super) fn restart(&self) {
        self.0.send_modify(|growth| *growth = Growth { entries: 0, bytes: 0, ..*growth });
    }

    pub(super) fn set_snapshot_bytes(&self, bytes: usize) {
        metrics::gauge!("headwater_cluster_snapshot_bytes").set(bytes as f64);
        self.0.send_modify(|growth| growth.snapshot_bytes = bytes as u64);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_larger_state_waits_for_more_entries_or_for_as_many_bytes() {
        let entries_until_due = |snapshot_bytes, entry_bytes| {
            let gauge = Gauge::default();
            gauge.add_entry(1 << 30);
            gauge.restart();
            gauge.set_snapshot_bytes(snapshot_bytes);
            let is_due = |_: &u32| {
                gauge.add_entry(entry_bytes);
                gauge.subscribe().borrow().is_snapshot_due()
            };
            (1..).find(is_due).unwrap()
        };
        assert_eq!(entries_until_due(1 << 20, 0), 5_000);
        assert_eq!(entries_until_due(1 << 30, 0), 65_536);
        assert_eq!(entries_until_due(1 << 30, 112 << 10), 8_192);
    }
}
