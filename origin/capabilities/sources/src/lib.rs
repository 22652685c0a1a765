//! Where streams come from and go to besides their publishers and viewers: sources that are pulled,
//! targets that are pushed to, backup encoders, and fallbacks.
//!
//! Internal to Headwater: only what the crate `headwater` re-exports is a stable API.
#![doc(hidden)]

mod config;
mod fallback;
pub mod fuzz;
mod metric_help;
mod redundancy;
mod remote_url;
mod remotes;
#[cfg(test)]
mod tests;

pub use self::config::{Backups, Pull, Push, SCHEMA};
pub use self::fallback::Fallbacks;
pub use self::fallback::config::{Fallback, FallbackLimits, FirstAudio, Location, Stay};
pub use self::metric_help::METRICS;
pub use self::redundancy::{RedundancyView, Standbys};
pub use self::remote_url::RemoteUrl;
pub use self::remotes::Sources;
