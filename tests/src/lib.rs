//! Shared code of the end-to-end tests.

pub mod cluster;
pub mod conformance;
pub mod namespace;
pub mod node;
pub mod options;
pub mod paced;
pub mod paths;
pub mod program;
pub mod random;
pub mod skip;
pub mod timing;
#[cfg(target_os = "linux")]
pub mod wan;
pub mod webrtc;
