//! The Headwater node as a library: ingest, packager, HTTP, pages; the binary is ten lines.
//!
//! Not here: the live media model (`headwater-media`), WebRTC (`headwater-sfu`).

pub mod assets;
pub mod bridge;
pub mod cli;
pub mod config;
pub mod demo;
mod deprecated;
mod descriptors;
#[doc(hidden)]
pub mod fuzz;
pub mod http;
pub mod logging;
pub mod metrics;
pub mod node;
pub mod ownership;
pub mod whip;

#[doc(hidden)]
pub use deprecated::{auth, clock, ingest, packager, pictures, sessions, streams, transcode};
