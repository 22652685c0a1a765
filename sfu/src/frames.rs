//! The media that the node and the SFU exchange: a publisher's frames and a viewer's tracks.

use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use headwater_media::{MediaKind, MediaTime, Track, WallTime};

use crate::error::CloseReason;

/// Which of a publisher's encoded streams a frame belongs to.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct TrackSlot {
    /// Video or audio.
    pub kind: MediaKind,
    /// Zero-based index of the m-line in the offer.
    pub line: usize,
    /// Simulcast layer (RFC 8851), if the publisher sends several.
    pub rid: Option<Arc<str>>,
}

/// The codec of an incoming frame.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum IncomingCodec {
    /// H.264; the frame is an Annex B byte stream with 4-byte start codes.
    H264,
    /// VP8; the frame is one encoded frame.
    Vp8,
    /// VP9; the frame is one frame or superframe.
    Vp9,
    /// AV1; the frame is a temporal unit, each OBU with a size field, without temporal delimiter.
    Av1,
    /// Opus; the frame is one packet.
    Opus {
        /// 1 or 2, as negotiated.
        channels: u8,
    },
}

impl IncomingCodec {
    /// A short name that matches [`headwater_media::Codec::name`].
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::H264 => "h264",
            Self::Vp8 => "vp8",
            Self::Vp9 => "vp9",
            Self::Av1 => "av1",
            Self::Opus { .. } => "opus",
        }
    }
}

/// One encoded frame from a publisher, in decoding order within its track.
#[derive(Clone, Debug)]
pub struct IncomingFrame {
    /// The encoded stream that it belongs to.
    pub track: TrackSlot,
    /// The publisher may change the codec from one frame to the next.
    pub codec: IncomingCodec,
    /// The RTP timestamp, extended to 64 bits. Its origin is arbitrary and differs between tracks.
    pub time: MediaTime,
    /// Capture time by this machine's clock. All tracks of a session share this timeline (see
    /// [`Self::synced`]), so it determines lip sync.
    pub capture: WallTime,
    /// Whether `capture` is based on the sender's clock (RTCP sender reports or abs-capture-time).
    /// False for about the first second, when arrival times are used instead. The transition is
    /// slewed, never stepped.
    pub synced: bool,
    /// Whether decoding can start here, according to the RTP payload.
    pub keyframe: bool,
    /// False after unrecovered packet loss: unless this is a keyframe, it may not decode correctly.
    /// A keyframe has already been requested.
    pub contiguous: bool,
    /// The encoded frame.
    pub data: Bytes,
    /// Arrival time of its first packet.
    pub received: Instant,
}

/// The tracks to send to a viewer, chosen by the node (a simulcast layer, the Opus rendition). A
/// track that WebRTC or the player does not support is omitted with a warning.
#[derive(Clone, Debug, Default)]
pub struct PlayTracks {
    /// The video track.
    pub video: Option<Track>,
    /// The audio track; should be Opus.
    pub audio: Option<Track>,
}

/// The sink accepts no more frames; the session will be closed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SinkClosed;

/// Receives a publisher's media. Called on a worker thread, so it must not block.
pub trait PublisherSink: Send {
    /// Receives a frame.
    ///
    /// # Errors
    /// [`SinkClosed`] ends the session.
    fn frame(&mut self, frame: IncomingFrame) -> Result<(), SinkClosed>;

    /// Whether a keyframe was requested since the last call; polled about every 50 ms. Requests are
    /// coalesced to one per `keyframe_spacing`.
    fn wants_keyframe(&mut self, now: Instant) -> bool;

    /// Receives a message of the data channel labelled `events`, and may answer it.
    #[doc(hidden)]
    fn event(&mut self, _message: &[u8]) -> Option<Vec<u8>> {
        None
    }

    /// The frame with this [`IncomingFrame::capture`] has that `abs-capture-time`.
    #[doc(hidden)]
    fn encoder_clock(&mut self, _capture: WallTime, _by_encoder: WallTime) {}

    /// ICE and DTLS are connected.
    fn connected(&mut self) {}

    /// The session has ended. Called once, after all other calls.
    fn closed(&mut self, reason: CloseReason);
}
