//! FLV tags as carried by RTMP: legacy and Enhanced RTMP (v1 and v2).

pub mod audio;
pub mod video;

pub use audio::{AudioCodec, AudioTag, audio_tags};
use bytes::{Buf, Bytes};
use thiserror::Error;
pub use video::{VideoCodec, VideoPacket, video_tags};

#[allow(deprecated, reason = "re-exports old names")]
#[doc(hidden)]
pub use crate::deprecated::{Parsed, VideoTag, parse_audio, parse_video};

/// An invalid FLV tag from the publisher.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum FlvError {
    /// The tag ends inside its header.
    #[error("truncated tag")]
    Truncated,
    /// An unknown packet type.
    #[error("unknown packet type {0}")]
    PacketType(u8),
    /// A nested multitrack packet or an unknown multitrack type.
    #[error("unknown multitrack type {0}")]
    Multitrack(u8),
    /// More tracks in one packet than [`TRACKS_MAX`].
    #[error("more than {TRACKS_MAX} tracks in one packet")]
    TooManyTracks,
    /// More modifiers on one packet than [`MODIFIERS_MAX`].
    #[error("more than {MODIFIERS_MAX} modifiers on one packet")]
    TooManyModifiers,
}

/// Maximum `ModEx` modifiers per packet. The specification defines only one kind.
pub const MODIFIERS_MAX: usize = 8;

/// Maximum tracks per packet.
pub const TRACKS_MAX: usize = 16;

/// A packet's tags with their track ids. Track 0 is the default.
pub type TrackTags<T> = Vec<(u8, T)>;

/// The header of a tag in an aggregate message or a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TagHeader {
    /// 8 audio, 9 video, 18 script data.
    pub kind: u8,
    /// Body size in bytes.
    pub length: usize,
    /// Milliseconds, wrapping at 2^32.
    pub timestamp: u32,
}

const TAG_HEADER_BYTES: usize = 11;
/// Size of the `PreviousTagSize` field after a tag.
const BACK_POINTER_BYTES: usize = 4;

/// Parses a tag header without consuming it.
#[must_use]
pub fn tag_header(bytes: &[u8]) -> Option<TagHeader> {
    let [kind, a, b, c, low @ ..] = *bytes.first_chunk::<TAG_HEADER_BYTES>()?;
    let [d, e, f, high, ..] = low;
    Some(TagHeader {
        kind: kind & 0x1f,
        length: usize::try_from(u32::from_be_bytes([0, a, b, c])).ok()?,
        timestamp: u32::from_be_bytes([high, d, e, f]),
    })
}

/// Splits off one tag and its `PreviousTagSize`, which the last tag may lack. `None` if the tag is
/// truncated.
#[must_use]
pub fn split_tag(bytes: &mut Bytes) -> Option<(TagHeader, Bytes)> {
    let header = tag_header(bytes)?;
    bytes.advance(TAG_HEADER_BYTES);
    let body = take(bytes, header.length).ok()?;
    bytes.advance(BACK_POINTER_BYTES.min(bytes.len()));
    Some((header, body))
}

fn take(bytes: &mut Bytes, count: usize) -> Result<Bytes, FlvError> {
    if bytes.len() < count { Err(FlvError::Truncated) } else { Ok(bytes.split_to(count)) }
}

fn u8(bytes: &mut Bytes) -> Result<u8, FlvError> {
    bytes.try_get_u8().map_err(|_| FlvError::Truncated)
}

fn u24(bytes: &mut Bytes) -> Result<u32, FlvError> {
    let [a, b, c] = array(bytes)?;
    Ok(u32::from_be_bytes([0, a, b, c]))
}

/// SI24: two's complement.
fn i24(bytes: &mut Bytes) -> Result<i32, FlvError> {
    let [a, b, c] = array(bytes)?;
    Ok(i32::from_be_bytes([a, b, c, 0]) >> 8)
}

fn array<const N: usize>(bytes: &mut Bytes) -> Result<[u8; N], FlvError> {
    let found = *bytes.first_chunk::<N>().ok_or(FlvError::Truncated)?;
    bytes.advance(N);
    Ok(found)
}

/// Enhanced RTMP v2's packet modifiers, the same for audio and video.
struct Modifiers {
    /// The packet type after them.
    packet_type: u8,
    /// Timestamp offset in nanoseconds, below 1,000,000.
    nanos: u32,
}

/// Packet type of a modifier.
const MOD_EX: u8 = 7;
/// Modifier type of the nanosecond timestamp offset.
const MOD_EX_NANOS: u8 = 0;
/// The offset refines a millisecond timestamp.
const NANOS_MAX: u32 = 999_999;

/// Parses the modifiers of a packet whose first type is `packet_type`.
fn modifiers(packet_type: u8, body: &mut Bytes) -> Result<Modifiers, FlvError> {
    let mut found = Modifiers { packet_type, nanos: 0 };
    let mut count = 0;
    while found.packet_type == MOD_EX {
        count += 1;
        if count > MODIFIERS_MAX {
            return Err(FlvError::TooManyModifiers);
        }
        let mut size = usize::from(u8(body)?) + 1;
        if size == 256 {
            size = usize::from(u16::from_be_bytes(array(body)?)) + 1;
        }
        let mut data = take(body, size)?;
        let types = u8(body)?;
        if types >> 4 == MOD_EX_NANOS && size >= 3 {
            found.nanos = u24(&mut data)?.min(NANOS_MAX);
        }
        found.packet_type = types & 0x0f;
    }
    Ok(found)
}

/// One track of a packet.
struct TrackBody {
    id: u8,
    four_cc: [u8; 4],
    body: Bytes,
}

const ONE_TRACK: u8 = 0;
const MANY_TRACKS: u8 = 1;
const MANY_TRACKS_MANY_CODECS: u8 = 2;

/// Returns an enhanced packet's inner type and tracks. `multitrack` is the multitrack packet type,
/// which differs between audio and video.
fn tracks(
    packet_type: u8,
    multitrack: u8,
    mut body: Bytes,
) -> Result<(u8, Vec<TrackBody>), FlvError> {
    if packet_type != multitrack {
        let four_cc = array(&mut body)?;
        return Ok((packet_type, vec![TrackBody { id: 0, four_cc, body }]));
    }
    let types = u8(&mut body)?;
    let (kind, packet_type) = (types >> 4, types & 0x0f);
    if packet_type == multitrack || kind > MANY_TRACKS_MANY_CODECS {
        let value = if packet_type == multitrack { packet_type } else { kind };
        return Err(FlvError::Multitrack(value));
    }
    let mut four_cc = [0; 4];
    if matches!(kind, ONE_TRACK | MANY_TRACKS) {
        four_cc = array(&mut body)?;
    }
    let mut found = Vec::new();
    loop {
        if found.len() >= TRACKS_MAX {
            return Err(FlvError::TooManyTracks);
        }
        if kind == MANY_TRACKS_MANY_CODECS {
            four_cc = array(&mut body)?;
        }
        let id = u8(&mut body)?;
        let track = if kind == ONE_TRACK {
            std::mem::take(&mut body)
        } else {
            let size = usize::try_from(u24(&mut body)?).map_err(|_| FlvError::Truncated)?;
            take(&mut body, size)?
        };
        found.push(TrackBody { id, four_cc, body: track });
        if body.is_empty() {
            return Ok((packet_type, found));
        }
    }
}

#[cfg(test)]
mod tests;
