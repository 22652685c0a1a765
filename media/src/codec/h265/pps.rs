//! What an H.265 picture parameter set (ITU-T H.265 §7.3.2.3) says about the syntax of slice headers.

use super::sps::skip_scaling_lists;
use crate::codec::CodecError;
use crate::codec::bits::BitReader;

#[derive(Debug, Default)]
pub(super) struct Pps {
    pub(super) sps: u8,
    pub(super) has_dependent_slices: bool,
    pub(super) has_output_flag: bool,
    pub(super) extra_bits: usize,
    pub(super) has_cabac_init: bool,
    /// The default lengths of the two reference lists.
    pub(super) references: [u32; 2],
    pub(super) has_chroma_offsets: bool,
    /// Whether slices with one reference list, and with two, have a table of weights.
    pub(super) has_weights: [bool; 2],
    /// With tiles or wavefronts.
    pub(super) has_entry_points: bool,
    pub(super) filters_across_slices: bool,
    pub(super) has_deblocking_override: bool,
    pub(super) is_deblocking_off: bool,
    pub(super) has_list_changes: bool,
    pub(super) has_header_extension: bool,
    pub(super) has_chroma_offset_list: bool,
}

pub(super) fn list_length(r: &mut BitReader<'_>) -> Result<u32, CodecError> {
    Ok(r.ue_max("num_ref_idx_active_minus1", 14)? + 1)
}

impl Pps {
    /// Reads on from the set's id.
    pub(super) fn parse(r: &mut BitReader<'_>) -> Result<Self, CodecError> {
        let mut pps = Self { sps: r.ue_byte("pps_seq_parameter_set_id", 15)?, ..Self::default() };
        (pps.has_dependent_slices, pps.has_output_flag) = (r.flag()?, r.flag()?);
        pps.extra_bits = r.bits(3)? as usize;
        r.skip(1)?; // sign_data_hiding_enabled_flag
        pps.has_cabac_init = r.flag()?;
        pps.references = [list_length(r)?, list_length(r)?];
        r.se()?; // init_qp_minus26
        r.skip(1)?; // constrained_intra_pred_flag
        let (skips_transforms, has_qp_depth) = (r.flag()?, r.flag()?);
        r.skip_codes(u32::from(has_qp_depth) + 2)?;
        pps.has_chroma_offsets = r.flag()?;
        pps.has_weights = [r.flag()?, r.flag()?];
        r.skip(1)?; // transquant_bypass_enabled_flag
        let (has_tiles, has_wavefronts) = (r.flag()?, r.flag()?);
        pps.has_entry_points = has_tiles || has_wavefronts;
        if has_tiles {
            let borders = r.ue()?.saturating_add(r.ue()?);
            if !r.flag()? {
                r.skip_codes(borders)?;
            }
            r.skip(1)?; // loop_filter_across_tiles_enabled_flag
        }
        pps.filters_across_slices = r.flag()?;
        if r.flag()? {
            (pps.has_deblocking_override, pps.is_deblocking_off) = (r.flag()?, r.flag()?);
            r.skip_codes(if pps.is_deblocking_off { 0 } else { 2 })?;
        }
        if r.flag()? {
            skip_scaling_lists(r)?;
        }
        pps.has_list_changes = r.flag()?;
        r.ue()?; // log2_parallel_merge_level_minus2
        pps.has_header_extension = r.flag()?;
        let extensions = if r.flag()? { r.byte(8)? } else { 0 };
        if extensions & 0x10 != 0 {
            return Err(CodecError::Unsupported("H.265 with screen content coding"));
        }
        if extensions & 0x80 != 0 {
            r.skip_codes(skips_transforms.into())?;
            r.skip(1)?; // cross_component_prediction_enabled_flag
            pps.has_chroma_offset_list = r.flag()?;
        }
        Ok(pps)
    }
}
