//! LL-HLS viewers that behave like hls.js: they load the multivariant playlist, reload media
//! playlists by blocking requests with delta updates, start at `PART-HOLD-BACK`, and fetch each
//! part once it is listed, over persistent connections.
//!
//! All viewers of a stream receive the same bytes. So each version of a playlist is parsed and
//! checked once and only compared for the others, and the kernel discards the parts of all but a
//! sample of the viewers. A viewer then costs little more than its system calls.

mod attributes;
pub mod check;
pub mod client;
mod connection;
pub mod crowd;
mod driver_thread;
pub mod findings;
pub mod h1;
pub mod h2;
pub mod multivariant;
pub mod player;
pub mod playlist;
pub mod poller_thread;
pub mod pollers;
pub mod probe;
pub mod response;
pub mod streams;
pub mod target;
pub mod timeline;
mod tls;
pub mod units;
pub mod viewers;

#[allow(deprecated, reason = "the old names stay reachable")]
pub use crate::deprecated::{askers, fleet};
