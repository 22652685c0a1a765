//! Transcodes a broadcast's audio for outputs that cannot carry the published codec.

pub mod audio;
mod deprecated;
