//! Carries broadcasts between nodes over QUIC, with a stream for each group.
//!
//! A node creates a [`hop::Hop`] for each connection to another node. It offers its streams to
//! children through [`hop::Source`], and receives streams for its viewers through [`pulls::Pulls`],
//! as ordinary broadcasts: packager and SFU read them unchanged and produce the same bytes.
//! `docs/wire.md` specifies the protocol. Ownership of streams and access between nodes are up to
//! `headwater-cluster`.

pub mod child;
pub mod choice;
pub mod clock;
mod deprecated;
pub mod drop_policy;
pub mod hop;
pub mod intake;
mod metric_help;
pub mod parent;
pub mod plan;
pub mod pulls;
pub mod route;
#[cfg(test)]
mod testing;
pub mod wire;

#[doc(hidden)]
pub use deprecated::feed;
#[doc(hidden)]
pub use metric_help::METRICS;
