//! The start of an H.264 slice header, and the recovery point SEI message.

use super::nal_type;
use super::sps::NumberingFormat;
use crate::codec::CodecError;
use crate::codec::bits::BitReader;
use crate::codec::nal::unescape;

/// Bytes of a slice to unescape: enough for the NAL header, the fields read here in real streams,
/// and emulation prevention.
const HEAD_BYTES: usize = 32;

/// The first fields of a slice header (§7.3.3).
pub(super) struct Slice {
    /// The slice starts at the first macroblock.
    pub(super) first: bool,
    pub(super) intra: bool,
    pub(super) pps: u8,
}

impl Slice {
    pub(super) fn parse(unit: &[u8]) -> Result<Self, CodecError> {
        let rbsp = unescape(unit, HEAD_BYTES);
        let mut r = BitReader::new(&rbsp, "H.264 slice header");
        r.skip(8)?;
        let first = r.ue()? == 0; // first_mb_in_slice
        let slice_type = r.ue_max("slice_type", 9)?;
        Ok(Self {
            first,
            intra: matches!(slice_type, 2 | 4 | 7 | 9),
            pps: r.ue_byte("pic_parameter_set_id", 255)?,
        })
    }
}

/// The frame number, field and picture order count of a slice header (§7.3.3).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Numbering {
    pub(super) frame: u32,
    /// For a single field: whether it is the bottom one.
    pub(super) field: Option<bool>,
    /// `pic_order_cnt_lsb`; 0 if absent.
    pub(super) order: u32,
}

impl Numbering {
    pub(super) fn parse(unit: &[u8], format: &NumberingFormat) -> Result<Self, CodecError> {
        let rbsp = unescape(unit, HEAD_BYTES);
        let mut r = BitReader::new(&rbsp, "H.264 slice header");
        r.skip(8)?;
        r.skip_codes(3)?; // first_mb_in_slice, slice_type, pic_parameter_set_id
        if format.separate_planes {
            r.skip(2)?; // colour_plane_id
        }
        let frame = r.bits(format.frame_bits)?;
        let is_field = format.interlaced && r.flag()?;
        let field = if is_field { Some(r.flag()?) } else { None };
        if super::unit_type(unit) == nal_type::IDR {
            r.ue()?; // idr_pic_id
        }
        Ok(Self { frame, field, order: r.bits(format.order_bits)? })
    }
}

pub(super) fn is_slice(unit: &[u8]) -> bool {
    matches!(super::unit_type(unit), nal_type::SLICE | nal_type::PARTITION_A | nal_type::IDR)
}

/// Bytes of an SEI unit searched for a recovery point, which in practice precedes user data.
const SEI_BYTES_MAX: usize = 1_024;

/// The `recovery_frame_cnt` of an SEI unit's recovery point (§D.1.8). A malformed unit yields
/// `None`, not an error: decoding never depends on SEI.
pub(super) fn recovery_frames(unit: &[u8]) -> Option<u32> {
    const RECOVERY_POINT: usize = 6;
    let rbsp = unescape(unit, SEI_BYTES_MAX);
    let mut rest = rbsp.get(1..).unwrap_or_default();
    // The last byte is the RBSP trailing bits.
    while rest.len() > 1 {
        let (kind, after) = sei_number(rest)?;
        let (size, body) = sei_number(after)?;
        let (message, next) = body.split_at_checked(size)?;
        if kind == RECOVERY_POINT {
            return BitReader::new(message, "recovery point").ue().ok();
        }
        rest = next;
    }
    None
}

/// Reads a number coded as a run of 255s and a final byte (§7.3.2.3.1); also returns the rest.
fn sei_number(data: &[u8]) -> Option<(usize, &[u8])> {
    let full = data.iter().take_while(|byte| **byte == 0xff).count();
    let (last, rest) = data.get(full..)?.split_first()?;
    Some((full * 255 + usize::from(*last), rest))
}
