//! Black-box tests of the node's command line and HTTP interface, on loopback.
#![allow(clippy::disallowed_methods, reason = "driver: tests read the clock")]
#![allow(clippy::unwrap_used, reason = "a test's helpers fail by panicking")]

mod cli;
mod cluster;
mod config;
mod crowd;
mod http;
mod process;
mod support;
mod webrtc;
