//! The state of a simulation at one second.

use serde::Serialize;

/// One simulated second.
#[derive(Debug, Clone, Copy, Default, Serialize)]
pub struct Sample {
    /// End of the second.
    pub at_s: f64,
    /// Viewers that are playing.
    pub viewers: u64,
    /// Viewers still looking for a node with capacity.
    pub waiting: u64,
    /// Copies of streams from node to node.
    pub hop_copies: u64,
    /// Of them, copies between regions.
    pub far_copies: u64,
    /// Minimum between regions: one into each region where a stream is watched.
    pub far_copies_least: u64,
    /// Highest demand on a node.
    pub node_mbps_max: f64,
    /// Mean demand on a node.
    pub node_mbps_mean: f64,
    /// Relays whose uplink is overloaded.
    pub overloaded_relays: u64,
    /// Origins whose uplink is overloaded.
    pub overloaded_origins: u64,
}
