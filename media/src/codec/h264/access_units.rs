//! Finds H.264 keyframes.

use super::slice::{Slice, is_slice, recovery_frames};
use super::{ParameterSets, nal_type, unit_type};
use crate::codec::CodecError;
use crate::codec::nal::length_prefixed_units;

/// Converts one H.264 track's access units.
///
/// A keyframe is an IDR frame, or an I-frame with a recovery point SEI message whose
/// `recovery_frame_cnt` is 0. Open-GOP encoders send the latter, often with no IDR frame after the
/// first, so viewers could not join otherwise; its leading frames may be corrupt for a viewer who
/// joins there. A gradual recovery point (intra refresh) is not a keyframe. In a field pair, the
/// first field decides.
pub type AccessUnits = crate::codec::AccessUnits<ParameterSets>;

/// The keyframe rule of [`AccessUnits`], regardless of whether the parameter sets are known.
pub(super) fn starts_decoding<'a>(
    mut units: impl Iterator<Item = &'a [u8]>,
    first_slice: &[u8],
) -> bool {
    if unit_type(first_slice) == nal_type::IDR {
        return true;
    }
    let recovers =
        units.any(|unit| unit_type(unit) == nal_type::SEI && recovery_frames(unit) == Some(0));
    recovers && Slice::parse(first_slice).is_ok_and(|slice| slice.intra)
}

/// Whether decoding can start at an access unit (4-byte length prefixes, as on the bus), given its
/// parameter sets; the rule is that of [`AccessUnits`].
///
/// # Errors
/// The lengths do not fit the data.
pub fn is_keyframe(access_unit: &[u8]) -> Result<bool, CodecError> {
    let units = length_prefixed_units(access_unit, 4)?;
    let first = units.iter().find(|unit| is_slice(unit));
    Ok(first.is_some_and(|first| starts_decoding(units.iter().copied(), first)))
}

/// Whether an access unit (4-byte length prefixes, as on the bus) starts with its frame's first
/// macroblock; false if its first slices were lost. Assumes no arbitrary slice order, which live
/// encoders do not use.
///
/// # Errors
/// The lengths do not fit the data, or the slice header is malformed.
pub fn has_first_slice(access_unit: &[u8]) -> Result<bool, CodecError> {
    let units = length_prefixed_units(access_unit, 4)?;
    let first = units.iter().find(|unit| is_slice(unit));
    first.map_or(Ok(false), |first| Slice::parse(first).map(|slice| slice.first))
}
