//! The streams that are live on a node: their registry, their ownership, and the timeline that
//! every protocol publishes into.
//!
//! A protocol opens a session ([`sessions::Sessions::open`]), claims a name
//! ([`streams::Streams::publish`]) and pushes frames into the [`ingest::Publisher`] that it gets.
//! Outputs find a broadcast by name and read its tracks from the bus.

pub mod clock;
mod deprecated;
#[doc(hidden)]
pub mod events;
#[doc(hidden)]
pub mod fallback;
pub mod ingest;
pub mod layers;
pub mod listen;
mod metric_help;
pub mod ownership;
#[doc(hidden)]
pub mod placer;
#[doc(hidden)]
pub mod proxy_protocol;
pub mod recode;
pub mod sessions;
#[doc(hidden)]
pub mod share;
pub mod slots;
#[doc(hidden)]
pub mod still;
pub mod streams;
#[doc(hidden)]
pub mod video_transcoder;

#[doc(hidden)]
pub use metric_help::METRICS;
