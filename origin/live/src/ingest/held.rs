//! What a publisher sends while the node does not know whether the stream is still its own: after a
//! pause it asks the cluster first, which takes milliseconds.
//!
//! Not here: whether it knows (`ownership::pulse`), frames of a stream that is still asked for (`whip`).

use headwater_media::{Codec, MediaKind, WallTime};

use super::policy::{RawFrame, TrackId};

/// Two seconds of 16 Mb/s: a longer pause costs a publisher its session in most protocols.
const HELD_BYTES_MAX: usize = 4 << 20;
/// Frames of sound are small, and have a cost of their own.
const HELD_FRAMES_MAX: usize = 2_048;

/// How long a keyframe is asked for.
const ASKED_FOR_MICROS: i64 = 10_000_000;

/// What waits, in the order in which it came.
#[derive(Debug)]
pub(super) enum Step {
    Configure(TrackId, Codec),
    Push(TrackId, RawFrame, WallTime),
}

#[derive(Debug, Default)]
pub(super) struct Held {
    steps: Vec<Step>,
    frames: usize,
    bytes: usize,
    /// Pictures of which frames are missing until their next keyframe, and since when.
    torn: Vec<(TrackId, WallTime)>,
    pictures: Vec<TrackId>,
}

impl Held {
    pub(super) fn add_track(&mut self, track: TrackId, kind: MediaKind) {
        if kind == MediaKind::Video {
            self.pictures.push(track);
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.steps.is_empty()
    }

    pub(super) fn configure(&mut self, track: TrackId, codec: Codec) {
        // As many as frames at most: each comes with one.
        self.steps.push(Step::Configure(track, codec));
    }

    /// Keeps a frame; if it is too much, all are lost, and pictures go on with their next keyframes.
    pub(super) fn push(&mut self, track: TrackId, frame: RawFrame, now: WallTime) {
        self.frames += 1;
        self.bytes += frame.payload.len();
        if self.frames <= HELD_FRAMES_MAX && self.bytes <= HELD_BYTES_MAX {
            self.steps.push(Step::Push(track, frame, now));
            return;
        }
        let lost = u64::try_from(self.frames).unwrap_or(u64::MAX);
        metrics::counter!("headwater_ingest_dropped_total", "reason" => "paused").increment(lost);
        let came = |picture: &TrackId| {
            let of_it = |step: &Step| matches!(step, Step::Push(track, ..) if track == picture);
            *picture == track || self.steps.iter().any(of_it)
        };
        let torn = self.pictures.iter().filter(|picture| came(picture));
        self.torn = torn.map(|picture| (*picture, now)).collect();
        (self.frames, self.bytes) = (0, 0);
        // What was configured last holds on.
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

    /// All that waits.
    pub(super) fn take(&mut self) -> Vec<Step> {
        (self.frames, self.bytes) = (0, 0);
        std::mem::take(&mut self.steps)
    }

    /// Whether a frame cannot be shown, as others before it were lost.
    pub(super) fn is_incomplete(&mut self, track: TrackId, frame: &RawFrame) -> bool {
        if frame.keyframe && !self.torn.is_empty() {
            self.torn.retain(|(torn, _)| *torn != track);
        }
        self.torn.iter().any(|(torn, _)| *torn == track)
    }

    /// Whether a picture waits for a keyframe. One that has not come by now belongs to a picture that has
    /// stopped.
    pub(super) fn wants_keyframe(&self, now: WallTime) -> bool {
        self.torn.iter().any(|(_, since)| now.micros_since(*since) < ASKED_FOR_MICROS)
    }
}
