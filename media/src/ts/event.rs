//! The demultiplexer's options and events.

use bytes::Bytes;

use super::{StreamCodec, StreamFormat};
use crate::language::Language;
use crate::scte35::{Cue, CueError};

/// Limits of a demultiplexer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DemuxOptions {
    /// Maximum size of one PES (16 MiB, like `[limits] frame_bytes`); a larger one is dropped.
    pub pes_bytes_max: usize,
    /// Maximum total size of all pending PES (32 MiB), so that many streams cannot each reach
    /// `pes_bytes_max`.
    pub buffered_bytes_max: usize,
}

impl Default for DemuxOptions {
    fn default() -> Self {
        Self { pes_bytes_max: 16 << 20, buffered_bytes_max: 32 << 20 }
    }
}

/// The demultiplexer's output.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Event {
    /// A supported elementary stream starts; its PES follow. Only from
    /// [`Demuxer::new`](super::Demuxer::new).
    Track {
        /// Its PID.
        pid: u16,
        /// Its codec.
        codec: StreamCodec,
    },
    /// Replaces [`Self::Track`] with
    /// [`Demuxer::with_all_formats`](super::Demuxer::with_all_formats).
    Stream {
        /// Its PID.
        pid: u16,
        /// Its format.
        format: StreamFormat,
        /// The spoken language, if the PMT declares it.
        language: Option<Language>,
    },
    /// The stream was removed from the program.
    TrackEnded {
        /// Its PID.
        pid: u16,
    },
    /// A complete PES of a track.
    Pes(Pes),
    /// Damaged data was dropped.
    Lost {
        /// The affected PID; `None` if the packet could not be parsed.
        pid: Option<u16>,
        /// Why.
        reason: LostReason,
    },
    /// A section of SCTE-35, or why it is unusable. Only from
    /// [`Demuxer::with_all_formats`](super::Demuxer::with_all_formats).
    Cues(Result<Vec<Cue>, CueError>),
    /// An ID3 tag or KLV, with its time as in [`Pes::pts`]. Only from
    /// [`Demuxer::with_all_formats`](super::Demuxer::with_all_formats).
    #[doc(hidden)]
    Metadata(Option<i64>, crate::event::Content),
    /// An elementary stream that is neither video nor audio, such as SCTE-35; reported once. Only
    /// from [`Demuxer::with_all_formats`](super::Demuxer::with_all_formats).
    Data {
        /// Its PID.
        pid: u16,
        /// The format's name, for a warning.
        name: &'static str,
    },
    /// Any other unsupported elementary stream; reported once.
    Unsupported {
        /// Its PID.
        pid: u16,
        /// `stream_type` of the PMT.
        stream_type: u8,
        /// The codec's name, for a warning.
        name: &'static str,
    },
}

/// A packetized elementary stream packet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Pes {
    /// The elementary stream's PID.
    pub pid: u16,
    /// Presentation time in 90 kHz ticks, unwrapped beyond 33 bits.
    pub pts: Option<i64>,
    /// Decoding time in 90 kHz ticks, unwrapped beyond 33 bits; `pts` if the header has none.
    pub dts: Option<i64>,
    /// The payload.
    pub data: Bytes,
    /// `random_access_indicator`: decoding can start here.
    pub random_access: bool,
}

/// Why data was dropped.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum LostReason {
    /// A sync byte is missing.
    Sync,
    /// The continuity counter shows missing packets.
    Continuity,
    /// A packet has `transport_error_indicator` set.
    TransportError,
    /// A header is inconsistent.
    Malformed,
    /// A table's CRC is wrong, or it is too long.
    Table,
    /// A PES is shorter than its declared length.
    Truncated,
    /// A PES is larger than the limit.
    TooLarge,
    /// A PES continued after stuffing had been taken as its end.
    EarlyEnd,
    /// A packet is encrypted.
    Scrambled,
}

impl LostReason {
    /// A short name for logs and metrics.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Sync => "sync",
            Self::Continuity => "continuity",
            Self::TransportError => "transport-error",
            Self::Malformed => "malformed",
            Self::Table => "table",
            Self::Truncated => "truncated",
            Self::TooLarge => "too-large",
            Self::EarlyEnd => "early-end",
            Self::Scrambled => "scrambled",
        }
    }
}
