//! One encoded frame.

use bytes::Bytes;

use crate::time::{MediaDuration, MediaTime, WallTime};

#[doc(hidden)]
pub use crate::deprecated::frame::*;

/// One encoded access unit with its final timestamps.
///
/// Payloads by codec: H.264 and H.265 are length-prefixed NAL units (4-byte lengths) without
/// parameter sets that equal the configuration's; AV1 is a temporal unit without temporal
/// delimiter OBUs, each OBU with a size field; VP8 and VP9 a frame (or superframe); AAC a raw
/// access unit without ADTS; Opus a packet.
#[derive(Clone, Debug)]
pub struct Frame {
    /// Presentation time.
    pub pts: MediaTime,
    /// Decoding time. The next frame's `dts` is this plus `duration`, except for jumps, which only
    /// occur at the start of a part.
    pub dts: MediaTime,
    /// Duration on the decoding timeline; never changes once set.
    pub duration: MediaDuration,
    /// Whether decoding can start here.
    pub keyframe: bool,
    /// Capture time on the owner's clock, as accurate as the publisher allows.
    pub capture: WallTime,
    /// The access unit.
    pub payload: Bytes,
}
