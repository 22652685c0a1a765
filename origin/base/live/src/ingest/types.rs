//! The options, frames and errors of the publishing interface.

use std::time::Duration;

use bytes::Bytes;
use headwater_media::{MediaTime, WallTime};
use thiserror::Error;

/// Settings for all publishers of a node.
#[derive(Clone, Debug)]
pub struct IngestOptions {
    /// Target duration of a part (`[hls] part_target`, 135 ms). Shorter parts mean lower latency
    /// and more requests.
    pub part_target: Duration,
    /// Interval of keyframe requests, for publishers that support them, and the group duration of
    /// audio-only streams (`[ingest] keyframe_interval`, 2 s).
    pub keyframe_interval: Duration,
    /// Maximum group duration (`[media] max_group`, 10 s). If keyframes are farther apart, a group
    /// starts without one.
    pub max_group: Duration,
    /// Maximum bitrate of one publisher, averaged over several seconds (`[limits]
    /// publisher_bitrate`, 100 Mb/s).
    pub publisher_bitrate_bps: u64,
}

impl Default for IngestOptions {
    fn default() -> Self {
        Self {
            part_target: Duration::from_millis(135),
            keyframe_interval: Duration::from_secs(2),
            max_group: Duration::from_secs(10),
            publisher_bitrate_bps: 100_000_000,
        }
    }
}

/// Identifies a track of one [`super::Publisher`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TrackId(pub(super) usize);

/// A frame as a protocol delivers it.
#[derive(Clone, Debug)]
pub struct RawFrame {
    /// Presentation time on the publisher's timeline, which all its tracks share.
    pub pts: MediaTime,
    /// Decode time on the same timeline.
    pub dts: MediaTime,
    /// Whether decoding can start here.
    pub keyframe: bool,
    /// Capture time on this node's clock, if the protocol provides it.
    pub capture: Option<WallTime>,
    /// The access unit in the format of the bus (see [`headwater_media::Frame`]).
    pub payload: Bytes,
}

/// Why a publisher's session ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum EndReason {
    /// Another publisher took the stream over (`[ingest] policy = "replace"`).
    #[error("another publisher took over the stream")]
    Replaced,
    /// The cluster gave the stream to another node while this one was unreachable.
    #[error("the cluster has given the stream to another publisher, at another node")]
    Fenced,
    /// An operator removed the node from its cluster.
    #[error("this node was removed from its cluster: publish at another one")]
    Removed,
    /// An operator ended it.
    #[error("an operator ended the session")]
    Kicked,
    /// The node is shutting down.
    #[error("the node is shutting down")]
    Draining,
}

/// Why a frame was rejected.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum PushError {
    /// The session has ended.
    #[error("the session is over: {0}")]
    Ended(EndReason),
    /// The frame is over `[limits] frame_bytes`.
    #[error("a frame of {size} bytes is over the limit of {limit} (`[limits] frame_bytes`)")]
    FrameTooLarge {
        /// Its size in bytes.
        size: usize,
        /// The limit in bytes.
        limit: usize,
    },
    /// The publisher exceeds `[limits] publisher_bitrate`.
    #[error(
        "the publisher sends {bps} b/s, over the limit of {limit} (`[limits] publisher_bitrate`)"
    )]
    Bitrate {
        /// The measured bitrate in b/s.
        bps: u64,
        /// The limit in b/s.
        limit: u64,
    },
    /// Timestamps jump too often to build a timeline.
    #[error(
        "the publisher's timestamps jumped {0} times within a minute: check the encoder's clock"
    )]
    TimestampsUnusable(u32),
    /// The broadcast has reached `[limits] tracks`.
    #[error("the broadcast has {0} tracks, the limit (`[limits] tracks`)")]
    TooManyTracks(usize),
    /// No configuration is known for the track yet; the frame was dropped.
    #[error("the track's codec headers have not arrived yet")]
    NotConfigured,
    /// No such track in this session.
    #[error("no such track")]
    NoTrack,
}

impl PushError {
    /// Whether the session must end; otherwise only this frame is lost.
    #[must_use]
    pub fn is_fatal(&self) -> bool {
        match self {
            Self::Ended(_)
            | Self::FrameTooLarge { .. }
            | Self::Bitrate { .. }
            | Self::TimestampsUnusable(_) => true,
            Self::TooManyTracks(_) | Self::NotConfigured | Self::NoTrack => false,
        }
    }
}
