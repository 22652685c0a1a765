//! What one node has done.

use std::collections::BTreeMap;

use serde_json::{Value, json};

/// A kind of traffic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    Access,
    Room,
    Feed,
    /// Entries of the log.
    Log,
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Traffic {
    pub(super) calls: u64,
    /// In both directions.
    pub(super) bytes: u64,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Counts {
    pub(super) answered: BTreeMap<Kind, Traffic>,
    pub(super) made: BTreeMap<Kind, Traffic>,
    /// Its calls to origins, by the second of the run.
    pub(super) to_origins: BTreeMap<u64, u64>,
    /// How often its rooms have asked the node for the time, a host or a setting.
    pub(super) steps: u64,
}

impl Counts {
    pub(super) fn total(&self) -> Traffic {
        let all = || self.answered.values().chain(self.made.values());
        Traffic { calls: all().map(|it| it.calls).sum(), bytes: all().map(|it| it.bytes).sum() }
    }
}

/// What some nodes have answered together, by kind.
pub(super) fn answered<'a>(nodes: impl Iterator<Item = &'a Counts>) -> Value {
    let mut sums = BTreeMap::<_, Traffic>::new();
    for (kind, traffic) in nodes.flat_map(|counts| &counts.answered) {
        let sum = sums.entry(format!("{kind:?}").to_lowercase()).or_default();
        sum.calls += traffic.calls;
        sum.bytes += traffic.bytes;
    }
    let describe =
        |(kind, Traffic { calls, bytes })| (kind, json!({ "calls": calls, "bytes": bytes }));
    Value::Object(sums.into_iter().map(describe).collect())
}
