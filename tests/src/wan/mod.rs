//! An emulated wide-area network with one network namespace per host.
//!
//! It does not need `netem`: each namespace has a TUN device, and this process forwards the packets
//! with delay and loss. A separate management network without either connects the test to the
//! hosts.

pub mod link;
mod namespace;
pub mod network;

pub use link::{Link, Links};
pub use network::{Host, HostSpec, Network};
