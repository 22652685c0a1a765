//! CMAF tracks (ISO/IEC 23000-19 over ISO/IEC 14496-12): the initialisation section and the
//! fragments of one track. Both are pure functions, so that every node writes the same bytes.
//!
//! An init section is `ftyp`, `moov`; a fragment (a part, a CMAF chunk) is `moof`, `mdat`.
//! Fragments have no `styp`, which RFC 8216bis does not require, so a segment is exactly the
//! concatenation of its parts. No offset is relative to the start of the file, so boxes such as
//! `prft` or `emsg` may precede a fragment.

mod boxes;
pub mod cenc;
mod demux;
#[doc(hidden)]
pub mod emsg;
mod entry;
mod fragment;
mod init;
mod movie;
mod movie_index;
#[cfg(any(test, feature = "test-reader"))]
pub mod read;
mod sample_table;
mod samples;
#[doc(hidden)]
pub mod subsamples;
#[cfg(test)]
mod tests;

use thiserror::Error;

use crate::codec::CodecError;
use crate::time::ClockRate;

#[doc(hidden)]
pub use demux::file::{FileTrack, read_file};
pub use demux::{DemuxedTrack, Demuxer, TrackContent};
#[doc(hidden)]
pub use fragment::empty_fragment;
pub use fragment::{Fragment, decode_time, fragment};
pub use init::init_section;
pub use movie::Movie;
#[doc(hidden)]
pub use movie_index::{HeadPiece, MovieIndex, TableId};
pub use sample_table::SampleTable;
pub use samples::Samples;

/// The `track_ID` of every track, since each track has its own files.
pub const TRACK_ID: u32 = 1;

/// Why a track or fragment cannot be written as CMAF.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum Fmp4Error {
    /// The codec is not supported in CMAF.
    #[error("{0} is not carried in CMAF: publish or transcode to H.264, H.265, AV1 or VP9")]
    Codec(&'static str),
    /// The codec's headers cannot be written as a configuration record.
    #[error("codec configuration: {0}")]
    Config(#[from] CodecError),
    /// A fragment needs at least one frame.
    #[error("a fragment needs at least one frame")]
    Empty,
    /// A frame's clock rate differs from the track's.
    #[error("frame {index} has a clock rate of {} Hz, but its track has {} Hz", got.hz(), want.hz())]
    Rate {
        /// The frame's index in the fragment.
        index: usize,
        /// The frame's rate.
        got: ClockRate,
        /// The track's rate.
        want: ClockRate,
    },
    /// `tfdt` is unsigned.
    #[error("the first frame's decoding time is negative: {0}")]
    NegativeTime(i64),
    /// A frame does not start where the previous one ends.
    #[error("frame {index} has DTS {got}, but the previous frame ends at {want}")]
    Gap {
        /// The frame's index in the fragment.
        index: usize,
        /// Its `dts`.
        got: i64,
        /// The previous frame's `dts` plus `duration`.
        want: i64,
    },
    /// A value does not fit its field.
    #[error("frame {index}: {field} {value} does not fit its field")]
    Range {
        /// The frame's index in the fragment.
        index: usize,
        /// Which field.
        field: &'static str,
        /// Its value.
        value: i64,
    },
    /// The codec's frames cannot be encrypted.
    #[error("{0} cannot be encrypted: publish H.264 or H.265")]
    Encryption(&'static str),
    /// The `mdat` size exceeds 32 bits.
    #[error("the fragment is larger than 4 GiB")]
    TooLarge,
}
