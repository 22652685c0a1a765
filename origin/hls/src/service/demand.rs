//! What requests want that may not be here yet.
//!
//! Not here: who gets or makes it (`transcode`, `streams`).

use headwater_media::{Broadcast, StreamName};

/// A codec for sound that can be made on demand.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum AudioCodec {
    /// AAC-LC.
    Aac,
    /// Opus.
    Opus,
}

impl AudioCodec {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Aac => "aac",
            Self::Opus => "opus",
        }
    }
}

/// Told what requests want that may not be here yet: a stream of another node, and a stream's sound
/// in some codec, so that it can be made while someone listens.
pub trait Demand: Send + Sync {
    /// Somebody wants `stream`, which is not packaged here: gives it, where it can be had.
    fn find(&self, stream: &StreamName) -> Option<Broadcast>;

    /// Whether `stream` is published at another node: where it is over here, its next broadcast is on its
    /// way.
    fn is_coming(&self, stream: &StreamName) -> bool;

    /// Somebody listens to `stream` in `codec`, or (`made`) to the very track that is made in it, which goes on
    /// for him though the publisher sends that codec himself by now. Returns whether a track in that codec is there or
    /// about to come (`audio-aac`, `audio-opus`, or the source's own). Called often: must be quick.
    fn want(&self, stream: &StreamName, codec: AudioCodec, made: bool) -> bool;

    /// Somebody plays the stream's sound in one codec, and was told that there is this one: if it is made now, it
    /// goes on.
    fn prolong(&self, stream: &StreamName, codec: AudioCodec);
}

/// Gets nothing and makes nothing: streams are those that are here, with their sound as it was
/// published.
#[derive(Clone, Copy, Debug, Default)]
pub struct NoDemand;

impl Demand for NoDemand {
    fn find(&self, _: &StreamName) -> Option<Broadcast> {
        None
    }

    fn is_coming(&self, _: &StreamName) -> bool {
        false
    }

    fn want(&self, _: &StreamName, _: AudioCodec, _: bool) -> bool {
        false
    }

    fn prolong(&self, _: &StreamName, _: AudioCodec) {}
}
