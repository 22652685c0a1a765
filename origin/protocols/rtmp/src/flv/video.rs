//! Video tags: legacy AVC and HEVC, and Enhanced RTMP's FourCC codecs.

use bytes::Bytes;

use super::{FlvError, TrackTags, i24, modifiers, tracks, u8};
use crate::amf0;
#[allow(deprecated, reason = "re-exports old names")]
#[doc(hidden)]
pub use crate::deprecated::{VideoTag, parse_video};

/// The codec of a video tag.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum VideoCodec {
    /// H.264.
    Avc,
    /// H.265.
    Hevc,
    /// AV1.
    Av1,
    /// VP9.
    Vp9,
    /// An unsupported codec, by legacy id.
    Legacy(u8),
    /// An unsupported codec, by FourCC.
    FourCc([u8; 4]),
}

impl VideoCodec {
    pub(super) fn from_legacy(id: u8) -> Self {
        match id {
            7 => Self::Avc,
            // Non-standard, but used by encoders that predate Enhanced RTMP.
            12 => Self::Hevc,
            other => Self::Legacy(other),
        }
    }

    /// The codec of a FourCC.
    #[must_use]
    pub fn from_four_cc(four_cc: [u8; 4]) -> Self {
        match &four_cc {
            b"avc1" => Self::Avc,
            b"hvc1" => Self::Hevc,
            b"av01" => Self::Av1,
            b"vp09" => Self::Vp9,
            _ => Self::FourCc(four_cc),
        }
    }

    /// The codec for `videocodecid` in `onMetaData`: a legacy id or a numeric FourCC.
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
            Self::Avc => "H.264",
            Self::Hevc => "H.265",
            Self::Av1 => "AV1",
            Self::Vp9 => "VP9",
            Self::Legacy(2) => "Sorenson H.263",
            Self::Legacy(3 | 6) => "Screen Video",
            Self::Legacy(4 | 5) => "VP6",
            Self::Legacy(8) | Self::FourCc([b'v', b'p', b'0', b'8']) => "VP8",
            Self::FourCc([b'v', b'v', b'c', b'1']) => "VVC",
            Self::Legacy(id) => return format!("video codec {id}"),
            Self::FourCc(four_cc) => return format!("video codec {}", four_cc.escape_ascii()),
        };
        known.to_owned()
    }
}

/// The parsed content of a video tag for one track.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum VideoPacket {
    /// The decoder configuration record (`avcC`, `hvcC`, `av1C`, `vpcC`).
    Header(VideoCodec, Bytes),
    /// An access unit.
    Frame {
        /// Its codec.
        codec: VideoCodec,
        /// From the tag's frame type.
        keyframe: bool,
        /// `pts - dts` in milliseconds.
        composition: i32,
        /// Timestamp offset in nanoseconds.
        nanos: u32,
        /// The access unit.
        data: Bytes,
    },
    /// The end of the sequence.
    End,
    /// An AV1 sequence start in MPEG-2 TS format, which is unsupported.
    TsHeader(VideoCodec),
    /// Transfer characteristics of later frames (ITU-T H.273). `None` defers to the codec headers.
    Transfer(Option<u32>),
}

const KEYFRAME: u8 = 1;
const COMMAND_FRAME: u8 = 5;

const SEQUENCE_START: u8 = 0;
const CODED_FRAMES: u8 = 1;
const SEQUENCE_END: u8 = 2;
const CODED_FRAMES_X: u8 = 3;
const METADATA: u8 = 4;
const TS_SEQUENCE_START: u8 = 5;
const MULTITRACK: u8 = 6;

/// Parses the body of a video message.
///
/// # Errors
/// If it is truncated or has an unknown packet type.
pub fn video_tags(mut body: Bytes) -> Result<TrackTags<VideoPacket>, FlvError> {
    let first = u8(&mut body)?;
    let frame_type = (first >> 4) & 0x07;
    if first & 0x80 != 0 {
        return enhanced(frame_type, first & 0x0f, body);
    }
    if frame_type == COMMAND_FRAME {
        return Ok(Vec::new());
    }
    let codec = VideoCodec::from_legacy(first & 0x0f);
    if matches!(codec, VideoCodec::Legacy(_)) {
        return Ok(vec![(0, frame(codec, frame_type, 0, 0, body))]);
    }
    let packet_type = u8(&mut body)?;
    let composition = i24(&mut body)?;
    match packet_type {
        0 => Ok(vec![(0, VideoPacket::Header(codec, body))]),
        1 if body.is_empty() => Ok(Vec::new()),
        1 => Ok(vec![(0, frame(codec, frame_type, composition, 0, body))]),
        2 => Ok(vec![(0, VideoPacket::End)]),
        other => Err(FlvError::PacketType(other)),
    }
}

fn frame(
    codec: VideoCodec,
    frame_type: u8,
    composition: i32,
    nanos: u32,
    data: Bytes,
) -> VideoPacket {
    VideoPacket::Frame { codec, keyframe: frame_type == KEYFRAME, composition, nanos, data }
}

fn enhanced(
    frame_type: u8,
    packet_type: u8,
    mut body: Bytes,
) -> Result<TrackTags<VideoPacket>, FlvError> {
    let modified = modifiers(packet_type, &mut body)?;
    if frame_type == COMMAND_FRAME && modified.packet_type != METADATA {
        return Ok(Vec::new());
    }
    let (packet_type, tracks) = tracks(modified.packet_type, MULTITRACK, body)?;
    let mut tags = Vec::with_capacity(tracks.len());
    for mut track in tracks {
        let codec = VideoCodec::from_four_cc(track.four_cc);
        let has_composition =
            matches!(codec, VideoCodec::Avc | VideoCodec::Hevc) || track.four_cc == *b"vvc1";
        let tag = match packet_type {
            SEQUENCE_START => VideoPacket::Header(codec, track.body),
            CODED_FRAMES | CODED_FRAMES_X => {
                let has_composition = has_composition && packet_type == CODED_FRAMES;
                let composition = if has_composition { i24(&mut track.body)? } else { 0 };
                if track.body.is_empty() {
                    continue;
                }
                frame(codec, frame_type, composition, modified.nanos, track.body)
            }
            SEQUENCE_END => VideoPacket::End,
            TS_SEQUENCE_START => VideoPacket::TsHeader(codec),
            METADATA => match transfer(&track.body) {
                Some(transfer) => VideoPacket::Transfer(transfer),
                None => continue,
            },
            other => return Err(FlvError::PacketType(other)),
        };
        tags.push((track.id, tag));
    }
    Ok(tags)
}

/// The transfer characteristics in a metadata packet's name-value pairs. The outer `None` means
/// that there is no `colorInfo`.
fn transfer(body: &[u8]) -> Option<Option<u32>> {
    let values = amf0::decode_all(body).ok()?;
    let (pairs, _) = values.as_chunks::<2>();
    let [_, info] = pairs.iter().find(|[name, _]| name.as_str() == Some("colorInfo"))?;
    let config = info.get("colorConfig");
    let number = config.and_then(|config| config.get("transferCharacteristics")?.as_number());
    // Values above 255 are undefined.
    Some((0..=255).find(|transfer| number == Some(f64::from(*transfer))))
}
