//! The Headwater node as a library: configuration, command line, HTTP routes and the wiring of the
//! protocols and capabilities. To embed a node, start at [`node::Node`].

mod access;
mod app;
pub mod assets;
mod backup;
mod bind_errors;
mod capabilities;
pub mod cli;
pub mod config;
pub mod demo;
mod deprecated;
mod fd_limit;
#[doc(hidden)]
pub mod fuzz;
pub mod http;
pub mod logging;
pub mod metrics;
pub mod node;
mod quorum;
mod reload;

#[doc(hidden)]
pub use deprecated::{auth, clock, ingest, packager, pictures, sessions, streams, transcode};

/// The receiving end of a WHIP session.
pub mod whip {
    pub use headwater_whip::WhipSink;
}

/// Media links to other nodes.
pub mod bridge {
    pub use headwater_mesh::{Bridge, BridgeParts, HopReport, TreeOverrides};

    #[doc(hidden)]
    pub use crate::deprecated::bridge::*;
}

/// Stream ownership as the cluster decides it.
pub mod ownership {
    pub use headwater_mesh::ownership::{Clustered, NewsQueue, StreamsHolder};

    #[doc(hidden)]
    pub use crate::deprecated::ownership::*;
}
