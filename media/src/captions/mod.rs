//! Captions: decodes those within the video, writes WebVTT, and lists a stream's caption tracks.

mod cea608;
mod cea708;
mod decoder;
mod grid;
#[cfg(test)]
mod tests;
mod tracks;
pub mod webvtt;

pub use self::decoder::Decoder;
pub use self::tracks::{CaptionTracks, Channel};
