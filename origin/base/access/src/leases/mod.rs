//! Counts sessions across the cluster, for `max_sessions`.
//!
//! The leader keeps a *lease* for each counted session in memory, for as long as the session's node
//! is heard. So a node reports only starts and ends. When the leader's record of a node may be wrong,
//! after an election or a lost call, the node begins a new *run* and reports all its leases once.

mod exchange;
mod ledger;
mod older;
mod reporter;
#[cfg(test)]
mod tests;

use std::time::Duration;

use serde::{Deserialize, Serialize};

pub(crate) use self::exchange::Leases;

/// How often a node compares its sessions with what it has reported, and lets the leader hear it.
pub(crate) const REVIEW_INTERVAL: Duration = Duration::from_secs(1);
/// How long a silent node or HLS player keeps its leases.
pub(crate) const LIFETIME: Duration = Duration::from_secs(7);

/// A session that counts towards its holder's limit.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Lease {
    pub(crate) holder: u64,
    pub(crate) max: u32,
    pub(crate) session: u64,
    /// A hash of the client's address.
    pub(crate) client: u64,
    /// An HLS player, whose leaving nobody reports. A new session from its address replaces it, so
    /// that reloading a page works.
    pub(crate) is_replaceable: bool,
}

/// What a node wants for a lease.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) enum Step {
    /// A new session takes a slot, or else that of a player at its address.
    Start,
    /// A session that was granted earlier, here or at another node, keeps its slot or takes a free one.
    Keep,
    /// This node no longer has the session.
    End,
    /// Takes nothing. Refused if other addresses have all of its holder's slots.
    Probe,
    /// Takes nothing. Asks for the session that its address has of its holder.
    Find,
}

/// The leader's answer to a [`Step`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) enum Outcome {
    Done,
    Refused,
    Found(u64),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct Run {
    /// Random, for each process.
    process: u64,
    /// Rises within a process.
    number: u64,
}

/// One call to the leader. Calls under way together never change the same lease.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Batch {
    run: Run,
    steps: Vec<(Step, Lease)>,
    /// The run has reported all leases, so those of earlier runs are void.
    is_complete: bool,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct BatchAnswer {
    /// Names the leader's record of this run. Another number means that leases may be missing.
    record: u64,
    /// One for each step.
    outcomes: Vec<Outcome>,
    /// The node's sessions that have given way to others since its last call.
    replaced: Vec<u64>,
}

/// A call about leases. Releases without batches ignore `batch`, and renew each lease regularly.
#[derive(Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct LeaseUpdate {
    #[serde(skip_serializing_if = "Option::is_none")]
    batch: Option<Batch>,
    release: Vec<Lease>,
    renew: Vec<Lease>,
    acquire: Option<Lease>,
    probe: Option<Lease>,
    find: Option<Lease>,
}

/// The answer to a [`LeaseUpdate`].
#[derive(Debug, Serialize, Deserialize)]
#[serde(untagged)]
pub(crate) enum LeaseAnswer {
    /// To an update without a batch: the sessions that are refused, or the one that was found.
    Sessions(Vec<u64>),
    /// `None` if a later run of the node has begun.
    Batch(Option<BatchAnswer>),
}
