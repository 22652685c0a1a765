//! A frame on its way to one viewer.

use std::sync::Arc;
use std::time::Instant;

use headwater_media::bus::FrameRef;
use headwater_media::{Codec, WallTime};

use crate::batcher::FrameSize;
use crate::packetize::LocalPackets;

/// A borrowed frame with its packets.
#[derive(Clone, Copy)]
pub(crate) struct FrameView<'a> {
    pub(crate) track_index: usize,
    pub(crate) frame: &'a FrameRef,
    pub(crate) packets: &'a Arc<LocalPackets>,
}

impl FrameView<'_> {
    /// An owned copy for the queue. Frames sent at once avoid these reference count updates.
    pub(super) fn queued(&self, progress: Progress) -> Queued {
        Queued {
            track_index: self.track_index,
            frame: self.frame.clone(),
            packets: Arc::clone(self.packets),
            progress,
        }
    }

    pub(super) fn packet_count(&self) -> usize {
        self.packets.payloads.len()
    }

    pub(super) fn size(&self) -> FrameSize {
        FrameSize {
            is_video: !self.is_audio(),
            packets: self.packet_count(),
            payload_bytes: self.frame.frame().map_or(0, |frame| frame.payload.len()),
        }
    }

    fn is_audio(&self) -> bool {
        matches!(self.frame.group.header().config.codec, Codec::Opus(_))
    }

    pub(super) fn is_keyframe(&self) -> bool {
        self.frame.frame().is_some_and(|frame| frame.keyframe)
    }

    /// Whether it is audio or a delta frame, in the middle of a group without events.
    pub(super) fn is_ordinary(&self) -> bool {
        let is_delta = self.frame.frame().is_some_and(|frame| !frame.keyframe);
        (self.is_audio() || is_delta) && self.frame.index > 0 && !self.frame.group.has_events()
    }

    pub(super) fn wall_time(&self) -> Option<WallTime> {
        wall_time(self.frame)
    }
}

/// Send progress of a frame.
#[derive(Clone, Copy, Default)]
pub(super) struct Progress {
    /// Packets sent so far.
    pub(super) sent: usize,
    /// The RTP timestamp, fixed when the first packet is sent.
    pub(super) stamp: i64,
    /// For a backlog frame, its compressed time, shortly before the newest frame's.
    pub(super) compressed: Option<WallTime>,
    /// For a frame of a batch, when it arrived, and the padding that it gets.
    pub(super) held_since: Option<Instant>,
    pub(super) padding: u8,
}

/// A frame that waits for its batch or for the pacer.
pub(super) struct Queued {
    pub(super) track_index: usize,
    pub(super) frame: FrameRef,
    pub(super) packets: Arc<LocalPackets>,
    pub(super) progress: Progress,
}

impl Queued {
    pub(super) fn view(&self) -> FrameView<'_> {
        FrameView { track_index: self.track_index, frame: &self.frame, packets: &self.packets }
    }

    pub(super) fn unsent_bytes(&self) -> usize {
        let unsent = self.packets.payloads.iter().skip(self.progress.sent);
        unsent.map(|payload| payload.len()).sum()
    }
}

/// A frame's wall-clock time.
pub(super) fn wall_time(frame: &FrameRef) -> Option<WallTime> {
    let header = frame.group.header();
    let first = frame.group.frame(0);
    let group_start = first.map_or(header.start, |first| header.config.shown_from(first));
    let offset = frame.frame()?.pts.since(group_start);
    Some(header.wall.plus_micros(offset.micros()))
}
