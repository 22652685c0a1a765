//! The Headwater node as a library: configuration, command line, HTTP routes and the wiring of the
//! protocol crates. To embed a node, start at [`node::Node`].

mod access;
mod ads;
pub mod assets;
mod backup;
pub mod bridge;
pub mod cli;
pub mod config;
pub mod demo;
mod deprecated;
mod drm;
mod fd_limit;
#[doc(hidden)]
pub mod fuzz;
pub mod http;
pub mod logging;
pub mod metrics;
mod monitor;
pub mod node;
pub mod ownership;
mod quality;
mod recordings;
mod redundancy;
mod rooms;
mod shared_map;
mod sources;
mod steering;
mod stream_rules;
mod telemetry;
mod webhooks;

#[doc(hidden)]
pub use deprecated::{auth, clock, ingest, packager, pictures, sessions, streams, transcode};

/// The receiving end of a WHIP session.
pub mod whip {
    pub use headwater_whip::WhipSink;
}
