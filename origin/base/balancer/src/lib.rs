//! Decides which node takes a client, from the loads that nodes report. It has no socket and no clock.
//!
//! Internal to Headwater: it is no stable API.
#![doc(hidden)]

mod balancer;
mod egress;
mod random;
mod ranking;
mod table;
#[cfg(test)]
mod tests;
mod vacancy;

use std::time::Duration;

pub use balancer::{Balancer, Client, Condition, Decision, REDIRECTS_MAX, Reason};
pub use egress::Egress;
pub use ranking::RANKED_NODES_MAX;
pub use table::{Distances, LoadTable, Member};
pub use vacancy::{
    ClientKind, FULL_SHARE, ORIGIN_OFFER_SHARE, StreamKey, Vacancy, full_share,
    reported_streams_max,
};

/// How often a node reports its load, and learns that of the others.
pub const REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// The same while its load changes quickly, or it sends clients on.
pub const BUSY_REPORT_INTERVAL: Duration = Duration::from_millis(250);
