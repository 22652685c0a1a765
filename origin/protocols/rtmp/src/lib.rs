//! RTMP and Enhanced RTMP ingest: `rtmp://HOST/{app}/{key}` publishes the stream `{app}/{key}`.
//!
//! [`session`] is the sans-I/O protocol, built on [`handshake`], [`chunk`] and [`amf0`]. [`flv`]
//! parses tags and [`tracks`] turns them into frames. [`RtmpServer`] drives them. Playback is
//! not supported. [`client`] is the other side, for sources and targets.

pub mod amf0;
pub mod chunk;
#[doc(hidden)]
pub mod client;
mod connection;
mod cue;
mod data;
mod deprecated;
pub mod error;
pub mod flv;
pub mod handshake;
mod ingest;
mod login;
mod metric_help;
#[cfg(test)]
mod mutation_tests;
mod options;
mod parser;
pub mod reply;
mod server;
pub mod session;
pub mod target;
#[cfg(test)]
pub(crate) mod testing;
pub mod tracks;

#[doc(hidden)]
pub use ingest::{FlvIngest, IngestError};
#[doc(hidden)]
pub use metric_help::METRICS;
pub use options::{RtmpDeps, RtmpOptions};
pub use server::RtmpServer;
