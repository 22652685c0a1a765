//! Finds H.265 keyframes and reads slice headers.

use super::sps::NumberingFormat;
use super::{ParameterSets, nal_type, unit_type};
use crate::codec::CodecError;
use crate::codec::bits::BitReader;
use crate::codec::nal::{length_prefixed_units, unescape};

/// Converts one H.265 track's access units.
///
/// A keyframe is an intra random access point: IDR, CRA or BLA. The leading frames of a CRA may be
/// corrupt for a viewer who joins there. Only the base layer is carried.
pub type AccessUnits = crate::codec::AccessUnits<ParameterSets>;

/// Whether a unit has a complete header and belongs to the base layer (`nuh_layer_id` 0).
pub(super) fn is_base(unit: &[u8]) -> bool {
    matches!(unit, [first, second, ..] if first & 1 == 0 && second >> 3 == 0)
}

pub(super) fn is_slice(unit: &[u8]) -> bool {
    is_base(unit) && unit_type(unit) <= nal_type::SLICE_LAST
}

pub(super) fn is_random_access(unit: &[u8]) -> bool {
    (nal_type::IRAP_FIRST..=nal_type::IRAP_LAST).contains(&unit_type(unit))
}

/// `slice_pic_parameter_set_id` of a slice (§7.3.6.1).
pub(super) fn slice_pps(unit: &[u8]) -> Result<u8, CodecError> {
    let rbsp = unescape(unit, 32);
    let mut r = BitReader::new(&rbsp, "H.265 slice header");
    // The header, first_slice_segment_in_pic_flag, and no_output_of_prior_pics_flag.
    r.skip(if is_random_access(unit) { 18 } else { 17 })?;
    r.ue_byte("slice_pic_parameter_set_id", 63)
}

/// `slice_pic_order_cnt_lsb` of a frame's first slice (§7.3.6.1); 0 for an IDR frame.
pub(super) fn slice_order(
    unit: &[u8],
    pps: &[u8],
    format: &NumberingFormat,
) -> Result<u32, CodecError> {
    if matches!(unit_type(unit), nal_type::IDR_W_RADL | nal_type::IDR_N_LP) {
        return Ok(0);
    }
    let rbsp = unescape(pps, 32);
    let mut r = BitReader::new(&rbsp, "H.265 PPS");
    r.skip(16)?;
    r.skip_codes(2)?; // its id and that of the SPS
    r.skip(1)?; // dependent_slice_segments_enabled_flag
    let has_output_flag = r.flag()?;
    let extra_bits = r.bits(3)?;
    let rbsp = unescape(unit, 32);
    let mut r = BitReader::new(&rbsp, "H.265 slice header");
    r.skip(if is_random_access(unit) { 18 } else { 17 })?;
    r.ue()?; // slice_pic_parameter_set_id
    r.skip(extra_bits as usize)?;
    r.ue()?; // slice_type
    r.skip(usize::from(has_output_flag) + 2 * usize::from(format.separate_planes))?;
    r.bits(format.order_bits)
}

/// Whether an access unit (4-byte length prefixes, as on the bus) starts with its frame's first
/// slice.
///
/// # Errors
/// The lengths do not fit the data.
pub fn has_first_slice(access_unit: &[u8]) -> Result<bool, CodecError> {
    let units = length_prefixed_units(access_unit, 4)?;
    let first = units.iter().find(|unit| is_slice(unit));
    // `first_slice_segment_in_pic_flag` directly follows the NAL header (§7.3.6.1).
    Ok(first.and_then(|first| first.get(2)).is_some_and(|flags| flags & 0x80 != 0))
}

/// Whether decoding can start at an access unit (4-byte length prefixes, as on the bus), given its
/// parameter sets.
///
/// # Errors
/// The lengths do not fit the data.
pub fn is_keyframe(access_unit: &[u8]) -> Result<bool, CodecError> {
    let units = length_prefixed_units(access_unit, 4)?;
    Ok(units.iter().find(|unit| is_slice(unit)).is_some_and(|unit| is_random_access(unit)))
}
