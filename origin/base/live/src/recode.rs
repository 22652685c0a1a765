//! The interface to a transcoder for published audio that no output carries.

use bytes::Bytes;
use headwater_media::codec::CodecError;
use headwater_media::codec::ac3::Ac3Header;
use headwater_media::codec::mpeg_audio::MpegAudioHeader;
use headwater_media::ts::StreamFormat;
use headwater_media::{Codec, MediaTime};

/// Why audio cannot be decoded or encoded.
pub type RecodeError = Box<dyn std::error::Error + Send + Sync>;

/// Creates a recoder for frames with the given header.
pub type NewRecoder = fn(&SourceHeader) -> Result<Box<dyn Recoder>, RecodeError>;

/// The header of an audio frame that has to be transcoded.
#[derive(Clone, Copy)]
pub enum SourceHeader {
    /// MP1, MP2 or MP3.
    Mpeg(MpegAudioHeader),
    /// AC-3 or E-AC-3.
    Ac3(Ac3Header),
}

impl SourceHeader {
    /// Reads the header at the start of `data`.
    ///
    /// # Errors
    /// No frame of `codec` starts there.
    pub fn parse(codec: StreamFormat, data: &[u8]) -> Result<Self, CodecError> {
        match codec {
            StreamFormat::Ac3 => Ac3Header::parse(data).map(Self::Ac3),
            _ => MpegAudioHeader::parse(data).map(Self::Mpeg),
        }
    }

    /// The size of the frame.
    #[must_use]
    pub fn frame_bytes(&self) -> usize {
        match self {
            Self::Mpeg(header) => header.frame_bytes,
            Self::Ac3(header) => header.frame_bytes,
        }
    }

    /// The frame's sample count and sample rate.
    #[must_use]
    pub fn length(&self) -> (u16, u32) {
        match self {
            Self::Mpeg(header) => (header.samples, header.sample_rate),
            Self::Ac3(header) => (header.samples, header.sample_rate),
        }
    }

    /// Whether the same decoder can decode both frames.
    #[must_use]
    pub fn is_compatible(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Mpeg(one), Self::Mpeg(other)) => {
                let kind = |it: &MpegAudioHeader| (it.layer, it.sample_rate, it.channels);
                kind(one) == kind(other)
            }
            (Self::Ac3(one), Self::Ac3(other)) => {
                let kind = |it: &Ac3Header| (it.enhanced, it.sample_rate, it.mono);
                kind(one) == kind(other)
            }
            _ => false,
        }
    }
}

/// Transcodes one track to AAC, keeping the publisher's timestamps.
pub trait Recoder: Send {
    /// The codec configuration of the output.
    fn codec(&self) -> Option<Codec>;

    /// Takes the frame that starts at `time`, and returns the AAC frames that it completes.
    ///
    /// # Errors
    /// This frame cannot be decoded; the next one may be.
    fn push(
        &mut self,
        frame: &[u8],
        time: MediaTime,
    ) -> Result<Vec<(MediaTime, Bytes)>, RecodeError>;
}

/// The [`NewRecoder`] of a program without a transcoder.
///
/// # Errors
/// Always.
pub fn no_recoder(_: &SourceHeader) -> Result<Box<dyn Recoder>, RecodeError> {
    Err("this program has no audio transcoder".into())
}
