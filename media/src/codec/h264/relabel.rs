//! Changes the profile that a sequence parameter set names, and nothing that decoding depends on.

use crate::codec::CodecError;
use crate::codec::bits::{BitReader, BitWriter};
use crate::codec::nal::{self, PARAMETER_SET_BYTES_MAX};

const MAIN: u32 = 77;
const HIGH: u32 = 100;
const SCALABLE_BASELINE: u32 = 83;

/// An SPS of the Main or High profile as one of Scalable Baseline. Any other stays as it is.
///
/// # Errors
/// It is truncated.
pub fn as_scalable_baseline(sps: &[u8]) -> Result<Vec<u8>, CodecError> {
    let raw = nal::unescape(sps, PARAMETER_SET_BYTES_MAX);
    let (mut r, mut w) = (BitReader::new(&raw, "H.264 SPS"), BitWriter::default());
    w.bits(r.bits(8)?, 8);
    let profile = r.bits(8)?;
    if profile != MAIN && profile != HIGH {
        return Ok(sps.to_vec());
    }
    w.bits(SCALABLE_BASELINE, 8);
    w.bits(r.bits(16)?, 16); // The constraints and the level.
    w.ue(r.ue()?); // seq_parameter_set_id
    if profile == MAIN {
        // What Main implies: 4:2:0 in 8 bits, without lossless blocks or scaling matrices.
        [1, 0, 0].into_iter().for_each(|value| w.ue(value));
        w.bits(0, 2);
    }
    while r.bits_left() > 0 {
        w.flag(r.flag()?);
    }
    let mut relabelled = w.finish();
    while relabelled.pop_if(|last| *last == 0).is_some() {}
    Ok(nal::escape(&relabelled))
}
