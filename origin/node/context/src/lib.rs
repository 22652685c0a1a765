//! What a capability may use of its node, and what the node asks of a capability.
//!
//! Internal to Headwater: only what the crate `headwater` re-exports is a stable API.
#![doc(hidden)]

pub mod calls;
mod capability;
mod context;
pub mod gather;
pub mod measure;
pub mod meeting;
mod metric_help;
pub mod metrics;
pub mod own_changes;
pub mod problems;
pub mod relay_owners;
pub mod relay_values;
pub mod restarts;
pub mod shared_map;
pub mod stream_rules;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
pub mod values;
pub mod versions;
pub mod xml;

pub use capability::Capability;
pub use context::Context;
pub use metric_help::METRICS;
