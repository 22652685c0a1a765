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
pub mod membership;
mod metric_help;
pub mod raft;
#[cfg(test)]
mod sim;
pub mod state;
pub mod store;
#[cfg(test)]
mod test_folder;
mod transport;
pub mod view;

#[doc(hidden)]
pub use metric_help::METRICS;
