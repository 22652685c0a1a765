//! Cluster test harness: nodes as processes, publishers, viewers, and a recorder that compares
//! every byte that the nodes serve.

pub mod cache;
pub mod claims;
#[cfg(target_os = "linux")]
pub mod fleet;
pub mod ledger;
pub mod member;
pub mod publisher;
pub mod recorder;
pub mod viewers;

#[cfg(target_os = "linux")]
pub use fleet::Fleet;
pub use ledger::Ledger;
pub use member::{Member, Trio};
pub use publisher::{Clip, Publisher};
pub use recorder::Recorder;
pub use viewers::Viewers;
