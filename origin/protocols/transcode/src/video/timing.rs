//! Gives decoded frames the source's groups and timestamps.
//!
//! The n-th raw frame in display order takes the place of the n-th source frame in decoding order: its
//! group, DTS and duration. So a rendition has the same segments and parts as its source, also if
//! that has B-frames. Where a raw frame is lost, the one before is repeated.

use std::collections::VecDeque;

use headwater_media::bus::FrameRef;
use headwater_media::codec::sei;
use headwater_media::{GroupSeq, MediaTime, WallTime};

use super::raw_frame::RawFrame;

/// A frame's group and index, which order the frames of a track.
pub(super) type Position = (GroupSeq, u32);

pub(super) fn position(frame: &FrameRef) -> Position {
    (frame.group.seq(), frame.index)
}

/// The closed captions of the source frame that is shown at the same time.
type CaptionData = Vec<[u8; 3]>;

/// A raw frame to encode.
#[derive(Clone)]
pub(super) struct TimedRawFrame {
    /// The source frame whose place it takes.
    pub(super) source: FrameRef,
    pub(super) pts: MediaTime,
    pub(super) capture: WallTime,
    pub(super) captions: CaptionData,
    pub(super) raw_frame: RawFrame,
}

/// The frames that are in the decoder.
#[derive(Default)]
pub(super) struct Timing {
    /// In decoding order.
    frames: VecDeque<FrameRef>,
    /// In display order.
    times: VecDeque<(MediaTime, WallTime, CaptionData)>,
    last: Option<RawFrame>,
}

impl Timing {
    pub(super) fn len(&self) -> usize {
        self.frames.len()
    }

    /// Notes a frame that the decoder gets.
    pub(super) fn add(&mut self, source: FrameRef) {
        let Some(frame) = source.frame() else { return };
        let at = self.times.partition_point(|(pts, ..)| pts.ticks() <= frame.pts.ticks());
        let captions = sei::caption_data(&source.group.header().config.codec, &frame.payload);
        self.times.insert(at, (frame.pts, frame.capture, captions));
        self.frames.push_back(source);
    }

    /// Takes the raw frame that is shown at `ticks`. Returns it, after stand-ins for any that were
    /// skipped.
    pub(super) fn decoded(
        &mut self,
        ticks: i64,
        raw_frame: Option<RawFrame>,
    ) -> Vec<TimedRawFrame> {
        let due = self.times.partition_point(|(pts, ..)| pts.ticks() <= ticks);
        let before = self.last.clone().or_else(|| raw_frame.clone());
        self.last = raw_frame.or_else(|| before.clone());
        let frames = self.frames.drain(..due).zip(self.times.drain(..due));
        let timed = frames.filter_map(|(source, (pts, capture, captions))| {
            let raw_frame = if pts.ticks() == ticks { self.last.clone() } else { before.clone() }?;
            Some(TimedRawFrame { source, pts, capture, captions, raw_frame })
        });
        timed.collect()
    }
}
