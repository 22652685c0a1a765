//! Audio tags: legacy AAC, and Enhanced RTMP's FourCC codecs.

use bytes::Bytes;

use super::{FlvError, TrackTags, modifiers, tracks, u8};
#[allow(deprecated, reason = "re-exports old names")]
#[doc(hidden)]
pub use crate::deprecated::parse_audio;

/// The codec of an audio tag.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AudioCodec {
    /// AAC.
    Aac,
    /// Opus.
    Opus,
    /// An unsupported codec, by legacy id.
    Legacy(u8),
    /// An unsupported codec, by FourCC.
    FourCc([u8; 4]),
}

impl AudioCodec {
    pub(super) fn from_legacy(id: u8) -> Self {
        if id == 10 { Self::Aac } else { Self::Legacy(id) }
    }

    /// The codec of a FourCC.
    #[must_use]
    pub fn from_four_cc(four_cc: [u8; 4]) -> Self {
        match &four_cc {
            b"mp4a" => Self::Aac,
            b"Opus" => Self::Opus,
            _ => Self::FourCc(four_cc),
        }
    }

    /// The codec for `audiocodecid` in `onMetaData`: a legacy id or a numeric FourCC.
    #[must_use]
    pub fn from_number(number: u32) -> Self {
        match u8::try_from(number) {
            Ok(id) => Self::from_legacy(id),
            Err(_) => Self::from_four_cc(number.to_be_bytes()),
        }
    }

    /// A name for logs.
    #[must_use]
    pub fn name(self) -> String {
        let known = match self {
            Self::Aac => "AAC",
            Self::Opus => "Opus",
            Self::Legacy(0 | 3) => "PCM",
            Self::Legacy(1) => "ADPCM",
            Self::Legacy(2 | 14) | Self::FourCc([b'.', b'm', b'p', b'3']) => "MP3",
            Self::Legacy(4..=6) => "Nellymoser",
            Self::Legacy(7) => "G.711 A-law",
            Self::Legacy(8) => "G.711 mu-law",
            Self::Legacy(11) => "Speex",
            Self::FourCc([b'a', b'c', b'-', b'3']) => "AC-3",
            Self::FourCc([b'e', b'c', b'-', b'3']) => "E-AC-3",
            Self::FourCc([b'f', b'L', b'a', b'C']) => "FLAC",
            Self::Legacy(id) => return format!("audio codec {id}"),
            Self::FourCc(four_cc) => return format!("audio codec {}", four_cc.escape_ascii()),
        };
        known.to_owned()
    }
}

/// A parsed audio tag.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AudioTag {
    /// The codec's header: an AudioSpecificConfig, or an Opus identification header.
    Header(AudioCodec, Bytes),
    /// A packet.
    Frame {
        /// Its codec.
        codec: AudioCodec,
        /// Timestamp offset in nanoseconds.
        nanos: u32,
        /// The packet.
        data: Bytes,
    },
    /// The end of the sequence.
    End,
}

/// The `SoundFormat` value that marks an Enhanced RTMP header.
const EX_HEADER: u8 = 9;

const SEQUENCE_START: u8 = 0;
const CODED_FRAMES: u8 = 1;
const SEQUENCE_END: u8 = 2;
const MULTICHANNEL_CONFIG: u8 = 4;
const MULTITRACK: u8 = 5;

/// Parses the body of an audio message.
///
/// # Errors
/// If it is truncated or has an unknown packet type.
pub fn audio_tags(mut body: Bytes) -> Result<TrackTags<AudioTag>, FlvError> {
    let first = u8(&mut body)?;
    let format = first >> 4;
    if format == EX_HEADER {
        return enhanced(first & 0x0f, body);
    }
    let codec = AudioCodec::from_legacy(format);
    if codec != AudioCodec::Aac {
        return Ok(vec![(0, AudioTag::Frame { codec, nanos: 0, data: body })]);
    }
    match u8(&mut body)? {
        0 => Ok(vec![(0, AudioTag::Header(codec, body))]),
        1 if body.is_empty() => Ok(Vec::new()),
        1 => Ok(vec![(0, AudioTag::Frame { codec, nanos: 0, data: body })]),
        other => Err(FlvError::PacketType(other)),
    }
}

fn enhanced(packet_type: u8, mut body: Bytes) -> Result<TrackTags<AudioTag>, FlvError> {
    let modified = modifiers(packet_type, &mut body)?;
    let (packet_type, tracks) = tracks(modified.packet_type, MULTITRACK, body)?;
    let mut tags = Vec::with_capacity(tracks.len());
    for track in tracks {
        let codec = AudioCodec::from_four_cc(track.four_cc);
        let tag = match packet_type {
            SEQUENCE_START => AudioTag::Header(codec, track.body),
            CODED_FRAMES if track.body.is_empty() => continue,
            CODED_FRAMES => AudioTag::Frame { codec, nanos: modified.nanos, data: track.body },
            SEQUENCE_END => AudioTag::End,
            MULTICHANNEL_CONFIG => continue,
            other => return Err(FlvError::PacketType(other)),
        };
        tags.push((track.id, tag));
    }
    Ok(tags)
}
