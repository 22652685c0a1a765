//! SRT listener for encoders that publish MPEG-TS and players that read it.
//!
//! [`SrtServer`] drives the sans-I/O `protocol` on one UDP port in one task, and feeds received
//! payloads to [`ts`]. Each reader has its own task (`play`).

mod callers;
mod command;
mod metrics;
mod options;
mod play;
mod port;
mod protocol;
mod server;
mod streamid;
pub mod ts;

pub use options::{PASSPHRASE_BYTES, SrtOptions};
#[doc(hidden)]
pub use protocol::fuzz_target;
pub use server::{SrtDeps, SrtServer};
pub use streamid::{Mode, STREAM_ID_BYTES_MAX, StreamId, StreamIdError};
