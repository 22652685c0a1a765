//! Buffers a publisher's frames for the milliseconds in which the node, after a process pause,
//! confirms that it still owns the stream.

use headwater_media::{Codec, MediaKind, WallTime};

use super::types::{RawFrame, TrackId};

/// Two seconds at 16 Mb/s. In most protocols a longer pause ends the session anyway.
const BYTES_MAX: usize = 4 << 20;
/// Audio frames are small, but each has a fixed overhead.
const FRAMES_MAX: usize = 2_048;

/// How long to keep requesting a keyframe after an overflow.
const KEYFRAME_WAIT_MICROS: i64 = 10_000_000;

/// A buffered call, replayed in order.
#[derive(Debug)]
pub(super) enum Step {
    Configure(TrackId, Codec),
    Push(TrackId, RawFrame, WallTime),
}

#[derive(Debug, Default)]
pub(super) struct PauseBuffer {
    steps: Vec<Step>,
    frames: usize,
    bytes: usize,
    /// Video tracks that lost frames and wait for a keyframe, with the time of the loss.
    awaiting_keyframe: Vec<(TrackId, WallTime)>,
    video_tracks: Vec<TrackId>,
}

impl PauseBuffer {
    pub(super) fn add_track(&mut self, track: TrackId, kind: MediaKind) {
        if kind == MediaKind::Video {
            self.video_tracks.push(track);
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.steps.is_empty()
    }

    pub(super) fn configure(&mut self, track: TrackId, codec: Codec) {
        // Bounded by the frame limit: each configuration arrives with a frame.
        self.steps.push(Step::Configure(track, codec));
    }

    /// Buffers a frame. On overflow all frames are dropped, and video resumes at its next keyframe.
    pub(super) fn push(&mut self, track: TrackId, frame: RawFrame, now: WallTime) {
        self.frames += 1;
        self.bytes += frame.payload.len();
        if self.frames <= FRAMES_MAX && self.bytes <= BYTES_MAX {
            self.steps.push(Step::Push(track, frame, now));
            return;
        }
        let lost = u64::try_from(self.frames).unwrap_or(u64::MAX);
        metrics::counter!("headwater_ingest_dropped_total", "reason" => "paused").increment(lost);
        let lost_frames = |video: &TrackId| {
            let is_its_frame =
                |step: &Step| matches!(step, Step::Push(track, ..) if track == video);
            *video == track || self.steps.iter().any(is_its_frame)
        };
        let affected = self.video_tracks.iter().filter(|video| lost_frames(video));
        self.awaiting_keyframe = affected.map(|video| (*video, now)).collect();
        (self.frames, self.bytes) = (0, 0);
        // Keep each track's latest configuration.
        let mut known = Vec::new();
        self.steps.reverse();
        self.steps.retain(|step| match step {
            Step::Configure(track, _) if !known.contains(track) => {
                known.push(*track);
                true
            }
            _ => false,
        });
        self.steps.reverse();
    }

    /// Empties the buffer.
    pub(super) fn take(&mut self) -> Vec<Step> {
        (self.frames, self.bytes) = (0, 0);
        std::mem::take(&mut self.steps)
    }

    /// Whether a frame cannot be decoded because earlier ones were dropped.
    pub(super) fn is_undecodable(&mut self, track: TrackId, frame: &RawFrame) -> bool {
        if frame.keyframe && !self.awaiting_keyframe.is_empty() {
            self.awaiting_keyframe.retain(|(id, _)| *id != track);
        }
        self.awaiting_keyframe.iter().any(|(id, _)| *id == track)
    }

    /// Whether a video track waits for a keyframe. After [`KEYFRAME_WAIT_MICROS`] the track is
    /// assumed to have stopped.
    pub(super) fn wants_keyframe(&self, now: WallTime) -> bool {
        self.awaiting_keyframe
            .iter()
            .any(|(_, since)| now.micros_since(*since) < KEYFRAME_WAIT_MICROS)
    }
}
