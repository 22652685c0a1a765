//! The frames from the newest keyframe to the live edge, with which a viewer's video starts.
//!
//! They get timestamps 1 ms apart, ending at the newest frame's, so the player decodes them at full
//! speed and shows the live edge.

use std::sync::Arc;
use std::time::Duration;

use headwater_media::WallTime;
use headwater_media::bus::FrameRef;

use super::frame::{Progress, Queued, wall_time};
use crate::packetize::LocalPackets;

/// Timestamp spacing of backlog frames.
const STEP_MICROS: i64 = 1_000;

/// One track's backlog.
pub(super) struct Backlog {
    pub(super) track_index: usize,
    /// Oldest first.
    pub(super) frames: Vec<(FrameRef, Arc<LocalPackets>)>,
}

impl Backlog {
    pub(super) fn payload_bytes(&self) -> usize {
        let frames = self.frames.iter().filter_map(|(frame, _)| frame.frame());
        frames.map(|frame| frame.payload.len()).sum()
    }

    /// The media time that it covers.
    pub(super) fn span(&self) -> Duration {
        let oldest = self.frames.first().and_then(|(frame, _)| wall_time(frame));
        let Some((newest, oldest)) = self.newest().zip(oldest) else { return Duration::ZERO };
        Duration::from_micros(newest.micros_since(oldest).max(0).unsigned_abs())
    }

    fn newest(&self) -> Option<WallTime> {
        self.frames.last().and_then(|(frame, _)| wall_time(frame))
    }

    /// Its frames with their compressed times.
    pub(super) fn into_queued(self) -> impl Iterator<Item = Queued> {
        let newest = self.newest();
        let track_index = self.track_index;
        let frames_after = (0..self.frames.len()).rev();
        self.frames.into_iter().zip(frames_after).map(move |((frame, packets), frames_after)| {
            let compressed = newest.and_then(|newest| compressed_time(newest, frames_after));
            let progress = Progress { compressed, ..Progress::default() };
            Queued { track_index, frame, packets, progress }
        })
    }
}

/// The time of a frame that `frames_after` others follow. The newest frame keeps its own.
fn compressed_time(newest: WallTime, frames_after: usize) -> Option<WallTime> {
    let micros_before = frames_after as i64 * STEP_MICROS;
    (frames_after > 0).then(|| newest.plus_micros(-micros_before))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn older_frames_are_a_millisecond_apart_and_the_newest_keeps_its_time() {
        let times = [2, 1, 0].map(|frames_after| compressed_time(WallTime(50_000), frames_after));
        assert_eq!(times, [Some(WallTime(48_000)), Some(WallTime(49_000)), None]);
    }
}
