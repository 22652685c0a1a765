//! The interface through which requests trigger remote pulls and audio transcoding.

use headwater_media::{Broadcast, StreamName};

/// An audio codec that can be transcoded to on demand.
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

/// Supplies what requests need on demand: streams from other nodes, and transcoded audio.
pub trait Demand: Send + Sync {
    /// Returns the broadcast of a stream that is not packaged on this node, if it is available.
    fn find(&self, stream: &StreamName) -> Option<Broadcast>;

    /// Whether `stream` is published on another node. If it has ended here, its next broadcast is
    /// about to arrive.
    fn is_coming(&self, stream: &StreamName) -> bool;

    /// Signals that a player needs `stream`'s audio in `codec`. `made` means that it requested the
    /// transcoded track by name, which then continues even if the publisher now sends that codec.
    ///
    /// Returns whether such a track (`audio-aac`, `audio-opus` or the source) exists or is about
    /// to. Called often: must be fast.
    fn want(&self, stream: &StreamName, codec: AudioCodec, made: bool) -> bool;

    /// Keeps a running transcode to `codec` alive, for a player that uses another codec but has
    /// this one in its multivariant playlist.
    fn prolong(&self, stream: &StreamName, codec: AudioCodec);

    /// Whether the audio's codec may change with the publisher, in a stream that goes on. Players
    /// are then given the transcoded tracks, which keep theirs.
    fn is_audio_provisional(&self, _stream: &StreamName) -> bool {
        false
    }

    /// Starts a stream that is pulled on demand. Returns how long to wait for it: zero for other streams.
    /// Called again while the player waits.
    fn start(&self, _stream: &StreamName) -> std::time::Duration {
        std::time::Duration::ZERO
    }
}

/// Serves local streams only, with their audio as published.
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
