//! SRT listener for encoders that publish MPEG-TS and players that read it.
//!
//! [`SrtServer`] drives the sans-I/O `protocol` on one UDP port in one task, and feeds received
//! payloads to [`ts`]. Each reader has its own task (`play`). [`Remote`] is a connection of its
//! own to a source or a target.

mod callers;
mod command;
mod links;
mod merge;
mod metric_help;
mod metrics;
mod options;
mod pipe;
mod play;
mod port;
mod protocol;
mod remote;
mod server;
mod streamid;
pub mod ts;

pub use callers::LINK_PROTOCOL;
#[doc(hidden)]
pub use metric_help::METRICS;
pub use options::{PASSPHRASE_BYTES, SrtOptions};
pub use pipe::write_ts;
#[doc(hidden)]
pub use protocol::fuzz_target;
#[doc(hidden)]
pub use remote::{Remote, RemoteError, RemoteSettings};
pub use server::{SrtDeps, SrtServer};
pub use streamid::{Mode, STREAM_ID_BYTES_MAX, StreamId, StreamIdError};
