//! The bodies of `avcC`, `hvcC` and `vpcC`, checked against the sizes of their fields.

use bytes::Bytes;

use crate::codec::CodecError;
use crate::codec::h264::{AVCC_PPS_MAX, AVCC_SPS_MAX, H264Config};
use crate::codec::h265::H265Config;
use crate::codec::vp9::Vp9Config;

/// Maximum parameter sets of one kind in an `hvcC`: the count has 16 bits.
const HVCC_SETS_MAX: usize = 65_535;
/// Maximum size of a parameter set: the length has 16 bits.
const SET_BYTES_MAX: usize = 65_535;

/// Checks that the sets fit a record with room for `max`.
fn check(sets: &[Bytes], max: usize) -> Result<(), CodecError> {
    let invalid = |what, value: usize| Err(CodecError::Invalid { what, value: value as u64 });
    if sets.len() > max {
        return invalid("number of parameter sets", sets.len());
    }
    match sets.iter().find(|set| set.len() > SET_BYTES_MAX) {
        Some(set) => invalid("length of a parameter set", set.len()),
        None => Ok(()),
    }
}

/// `avcC` (ISO/IEC 14496-15 §5.3.3.1).
pub(super) fn avcc(config: &H264Config) -> Result<Vec<u8>, CodecError> {
    check(&config.sps, AVCC_SPS_MAX)?;
    check(&config.pps, AVCC_PPS_MAX)?;
    Ok(config.to_avcc())
}

/// `hvcC` (ISO/IEC 14496-15 §8.3.3.1).
pub(super) fn hvcc(config: &H265Config) -> Result<Vec<u8>, CodecError> {
    for sets in [&config.vps, &config.sps, &config.pps] {
        check(sets, HVCC_SETS_MAX)?;
    }
    Ok(config.to_hvcc())
}

/// `vpcC`, which is a full box of version 1.
pub(super) fn vpcc(config: &Vp9Config) -> Vec<u8> {
    [&[1, 0, 0, 0], config.to_vpcc().as_slice()].concat()
}
