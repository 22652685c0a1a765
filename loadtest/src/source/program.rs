//! Merges a stream's video frames and audio packets in the order in which they are due.

use super::audio::SAMPLES_PER_SECOND;
use super::{AccessUnit, AudioCodec, Settings, Video};

/// A frame or packet to send.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Item {
    /// A video frame.
    Video(AccessUnit),
    /// An audio packet.
    Audio {
        /// Timestamp in samples at 48 kHz, from the start of the stream.
        pts: u64,
        /// Its contents.
        packet: &'static [u8],
    },
}

/// Generates a stream's video and audio.
#[derive(Debug)]
pub struct Program {
    video: Video,
    audio: Option<AudioCodec>,
    packets: u64,
}

impl Program {
    /// Creates a stream. It has audio in this codec if the settings ask for audio.
    #[must_use]
    pub fn new(settings: Settings, audio: AudioCodec, stream: u32, seed: u64) -> Self {
        let audio = settings.audio.then_some(audio);
        Self { video: Video::new(settings, stream, seed), audio, packets: 0 }
    }

    /// Generates keyframes on request instead of at a fixed interval.
    pub fn keyframes_on_request(&mut self) {
        self.video.keyframes_on_request();
    }

    /// The video generator.
    #[must_use]
    pub fn video(&self) -> &Video {
        &self.video
    }

    /// Makes the next possible frame a keyframe.
    pub fn want_keyframe(&mut self) {
        self.video.want_keyframe();
    }

    /// When the next item is due, in microseconds from the start of the stream.
    #[must_use]
    pub fn due_us(&self) -> u64 {
        self.audio_due_us().map_or(self.video.due_us(), |audio| audio.min(self.video.due_us()))
    }

    /// Returns the next item; a video frame is stamped with `now_us`.
    pub fn next_item(&mut self, now_us: u64) -> Item {
        match (self.audio, self.audio_due_us()) {
            (Some(codec), Some(due)) if due < self.video.due_us() => {
                let pts = self.packets * codec.packet_samples();
                self.packets += 1;
                Item::Audio { pts, packet: codec.packet() }
            }
            _ => Item::Video(self.video.next_unit(now_us)),
        }
    }

    fn audio_due_us(&self) -> Option<u64> {
        let samples = self.packets * self.audio?.packet_samples();
        Some(samples * 1_000_000 / SAMPLES_PER_SECOND)
    }
}
