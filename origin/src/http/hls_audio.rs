//! Starts audio transcoding on demand for HLS clients.

use headwater_hls::service::{AudioCodec, Demand};
use headwater_live::streams::Streams;
use headwater_media::{Broadcast, StreamName};
use headwater_transcode::audio::{AudioBridges, AudioTarget};

/// Finds streams for HLS, and starts audio bridges and keeps them alive. HLS clients have no
/// sessions, so each playlist request counts as a listener.
pub struct HlsAudio {
    streams: Streams,
    bridges: AudioBridges,
}

impl HlsAudio {
    /// Serves the given node's streams.
    #[must_use]
    pub fn new(streams: Streams, bridges: AudioBridges) -> Self {
        Self { streams, bridges }
    }
}

impl Demand for HlsAudio {
    fn find(&self, stream: &StreamName) -> Option<Broadcast> {
        self.streams.find(stream)
    }

    fn is_coming(&self, stream: &StreamName) -> bool {
        self.streams.is_published_elsewhere(stream)
    }

    fn is_audio_provisional(&self, stream: &StreamName) -> bool {
        self.streams.may_change_codec(stream)
    }

    fn start(&self, stream: &StreamName) -> std::time::Duration {
        self.streams.demand(stream)
    }

    fn prolong(&self, stream: &StreamName, codec: AudioCodec) {
        if let Some(broadcast) = self.streams.get(stream) {
            self.bridges.prolong(&broadcast, target(codec));
        }
    }

    fn want(&self, stream: &StreamName, codec: AudioCodec, transcoded: bool) -> bool {
        let target = target(codec);
        let Some(broadcast) = self.streams.get(stream) else { return false };
        let listens = || self.bridges.listen(&broadcast, target).is_some();
        (transcoded && listens())
            || self.bridges.is_source(&broadcast, target)
            || listens()
            || self.bridges.is_transcoded_remotely(&broadcast)
    }
}

fn target(codec: AudioCodec) -> AudioTarget {
    match codec {
        AudioCodec::Aac => AudioTarget::Aac,
        AudioCodec::Opus => AudioTarget::Opus,
    }
}
