//! Access control and TLS, with nodes as real processes, real encoders, nginx and Debian's `pebble`
//! as the ACME server. The operator's own services are small HTTP servers in the test.
//!
//! `tests/run long flood` floods the node for longer.
#![allow(clippy::unwrap_used, reason = "a test's helpers fail by panicking")]
#![allow(clippy::disallowed_methods, reason = "driver: reads the clock")]
#![allow(clippy::print_stdout, reason = "the tests report what they measure")]

mod cache;
mod changes;
mod cluster;
mod entries;
mod flood;
mod https;
mod pebble;
mod players;
mod recordings;
mod renewal;
mod services;
mod support;
mod tls;
