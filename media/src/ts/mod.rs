//! MPEG-TS (ISO/IEC 13818-1) without I/O: a demultiplexer for SRT publishers and a multiplexer for
//! SRT viewers.
//!
//! Both support H.264, H.265, AAC in ADTS and Opus. The demultiplexer can also accept AV1, AAC in
//! LATM, MPEG audio and AC-3. Parsing of PES payloads is in `codec`.

mod av1;
mod continuity;
mod cues;
mod demux;
mod event;
mod metadata;
mod mux;
mod opus;
mod packet;
mod pes;
mod psi;
#[cfg(test)]
mod tests;

pub use demux::Demuxer;
pub use event::{DemuxOptions, Event, LostReason, Pes};
pub use mux::{MuxError, Muxer, TIME_OFFSET_TICKS};
pub use opus::{OpusUnitError, OpusUnits};
pub use psi::SCTE_35;
#[doc(hidden)]
pub use psi::may_be_metadata;

/// Size of a transport packet.
pub const PACKET_BYTES: usize = 188;
/// Size of seven packets: the payload of one SRT datagram.
pub const CHUNK_BYTES: usize = 7 * PACKET_BYTES;

const SYNC_BYTE: u8 = 0x47;
const PID_PAT: u16 = 0;
const PID_NULL: u16 = 0x1fff;
/// Lower PIDs are reserved for system tables.
const PID_FIRST: u16 = 0x10;

/// The format of an elementary stream, as [`Event::Stream`] reports it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StreamFormat {
    /// H.264 as an Annex B byte stream; access units need not be aligned with PES.
    H264,
    /// H.265 as an Annex B byte stream; access units need not be aligned with PES.
    H265,
    /// AV1 as ffmpeg writes it: unlabelled private data, with one temporal unit in each PES.
    Av1,
    /// AAC in ADTS; a PES contains one or more frames.
    AacAdts,
    /// AAC in LATM with LOAS headers.
    AacLatm,
    /// MP1, MP2 or MP3.
    MpegAudio,
    /// AC-3 or E-AC-3.
    Ac3,
    /// Opus with control headers; a PES contains one or more packets: see [`OpusUnits`].
    Opus {
        /// 1 or 2.
        channels: u8,
    },
}

impl StreamFormat {
    /// Whether it is video.
    #[must_use]
    pub fn is_video(self) -> bool {
        matches!(self, Self::H264 | Self::H265 | Self::Av1)
    }
}

/// The formats that [`Event::Track`] reports: those that [`Muxer`] also writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StreamCodec {
    /// See [`StreamFormat::H264`].
    H264,
    /// See [`StreamFormat::H265`].
    H265,
    /// See [`StreamFormat::AacAdts`].
    AacAdts,
    /// See [`StreamFormat::Opus`].
    Opus {
        /// 1 or 2.
        channels: u8,
    },
}

impl StreamCodec {
    /// Whether it is video.
    #[must_use]
    pub fn is_video(self) -> bool {
        matches!(self, Self::H264 | Self::H265)
    }

    /// The codec of `format`, or the format's name if it has none.
    fn of(format: StreamFormat) -> Result<Self, &'static str> {
        match format {
            StreamFormat::H264 => Ok(Self::H264),
            StreamFormat::H265 => Ok(Self::H265),
            StreamFormat::AacAdts => Ok(Self::AacAdts),
            StreamFormat::Opus { channels } => Ok(Self::Opus { channels }),
            StreamFormat::Av1 => Err("AV1"),
            StreamFormat::AacLatm => Err("AAC in LATM"),
            StreamFormat::MpegAudio => Err("MPEG audio"),
            StreamFormat::Ac3 => Err("AC-3 or E-AC-3"),
        }
    }
}
