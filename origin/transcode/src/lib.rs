//! Transcodes a broadcast's audio and video for viewers that cannot play them as published.

pub mod audio;
mod deprecated;
pub mod video;
