//! Cluster membership, stream ownership and epochs, replicated with Raft.
//! Media transport between nodes is in `headwater-relay`.

pub mod application;
pub mod campaign;
pub mod claim;
pub mod cluster;
pub mod command;
pub mod control;
mod deprecated;
pub mod detect;
pub mod endpoint;
pub mod feed;
pub mod id;
pub mod identity;
mod layout;
pub mod membership;
mod metric_help;
pub mod raft;
pub mod state;
pub mod store;
#[cfg(test)]
mod test_folder;
mod thread_safe;
#[doc(hidden)]
pub mod time;
mod transport;
pub mod view;

#[doc(hidden)]
pub use metric_help::METRICS;

/// What a simulation needs to put its own disks and network under Raft. Not a stable API.
#[doc(hidden)]
pub mod simulated {
    pub use crate::feed::simulated::{FeedReplica, FeedSender, FeedSource};
    pub use crate::store::checksum::unseal_value;
    pub use crate::store::journal::{Done, Journal, MetaKey, Pending, Recovered, Write};
    pub use crate::transport::raft_messages::{AppendResponse, Candidacy};
    pub use crate::transport::raft_server::{install, vote};
}
