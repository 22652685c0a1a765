//! Transcodes a broadcast's audio and video for viewers that cannot play them as published.

pub mod audio;
mod deprecated;
mod metric_help;
pub mod video;

#[doc(hidden)]
pub use metric_help::METRICS;
