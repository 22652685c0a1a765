//! Walks through a whole H.265 slice segment header (ITU-T H.265 §7.3.6), to find its end.

use std::collections::BTreeMap;

use super::access_units::is_base;
use super::pps::{Pps, list_length};
use super::reference_sets::ReferenceSet;
use super::sps::Details;
use super::{Sps, nal_type, unit_type};
use crate::codec::bits::BitReader;
use crate::codec::nal::{PARAMETER_SET_BYTES_MAX, unescape};
use crate::codec::{CodecError, check_eq};

/// The parameter sets of the base layer, by their ids.
#[derive(Debug, Default)]
pub(crate) struct HeaderSyntax {
    sps: BTreeMap<u8, Details>,
    pps: BTreeMap<u8, Result<Pps, CodecError>>,
}

impl HeaderSyntax {
    pub(crate) fn observe(&mut self, unit: &[u8]) {
        if !is_base(unit) {
            return;
        }
        if unit_type(unit) == nal_type::PPS {
            let rbsp = unescape(unit, PARAMETER_SET_BYTES_MAX);
            let mut r = BitReader::new(&rbsp, "H.265 PPS");
            if let Ok(id) = r.skip(16).and_then(|()| r.ue_byte("pps_pic_parameter_set_id", 63)) {
                self.pps.insert(id, Pps::parse(&mut r));
            }
        } else if let Ok((sps, details)) = Sps::parse_with_details(unit) {
            self.sps.insert(sps.id, details);
        }
    }

    /// Reads from the start of the NAL unit.
    pub(crate) fn skip_header(&self, r: &mut BitReader<'_>) -> Result<(), CodecError> {
        const UNKNOWN: CodecError = CodecError::Unsupported("a slice without its parameter sets");
        let kind = r.byte(7)?;
        check_eq("nuh_layer_id", r.byte(6)?, 0)?;
        r.skip(3)?; // nuh_temporal_id_plus1
        let is_first = r.flag()?;
        r.skip((nal_type::IRAP_FIRST..=nal_type::IRAP_LAST).contains(&kind).into())?;
        let pps = self.pps.get(&r.ue_byte("slice_pic_parameter_set_id", 63)?).ok_or(UNKNOWN)?;
        let pps = pps.as_ref().map_err(Clone::clone)?;
        let sps = self.sps.get(&pps.sps).ok_or(UNKNOWN)?;
        let is_dependent = !is_first && pps.has_dependent_slices && r.flag()?;
        if !is_first {
            index(r, sps.tree_blocks as usize)?; // slice_segment_address
        }
        if !is_dependent {
            let is_idr = matches!(kind, nal_type::IDR_W_RADL | nal_type::IDR_N_LP);
            skip_independent(r, sps, pps, is_idr)?;
        }
        let entry_points =
            if pps.has_entry_points { r.ue_max("num_entry_point_offsets", 1 << 16)? } else { 0 };
        if entry_points > 0 {
            let bits = r.ue_max("offset_len_minus1", 31)? + 1;
            r.skip((entry_points * bits) as usize)?;
        }
        if pps.has_header_extension {
            let bytes = r.ue_max("slice_segment_header_extension_length", 256)?;
            r.skip(8 * bytes as usize)?;
        }
        check_eq("alignment_bit_equal_to_one", r.byte(1)?, 1)
    }
}

/// A number with just enough bits to choose one of `count`.
fn index(r: &mut BitReader<'_>, count: usize) -> Result<usize, CodecError> {
    Ok(r.bits(count.next_power_of_two().ilog2())? as usize)
}

fn chosen<T: Copy>(r: &mut BitReader<'_>, list: &[T]) -> Result<T, CodecError> {
    let at = index(r, list.len())?;
    list.get(at).copied().ok_or(CodecError::Invalid { what: "reference index", value: at as u64 })
}

/// The fields that a dependent segment takes from the one before.
fn skip_independent(
    r: &mut BitReader<'_>,
    sps: &Details,
    pps: &Pps,
    is_idr: bool,
) -> Result<(), CodecError> {
    r.skip(pps.extra_bits)?;
    // B, P, I.
    let lists = 2 - r.ue_max("slice_type", 2)? as usize;
    r.skip(usize::from(pps.has_output_flag) + 2 * usize::from(sps.numbering.separate_planes))?;
    let used = if is_idr { 0 } else { used_references(r, sps)? };
    let predicts_motion = !is_idr && sps.predicts_motion && r.flag()?;
    let has_offsets = sps.has_adaptive_offset && r.bits(1 + u32::from(sps.has_chroma))? != 0;
    if lists > 0 {
        let references = list_lengths(r, pps, lists, used)?;
        r.skip(lists - 1 + usize::from(pps.has_cabac_init))?; // mvd_l1_zero_flag, cabac_init_flag
        if predicts_motion {
            let list = usize::from(lists == 2 && !r.flag()?);
            r.skip_codes((references[list] > 1).into())?; // collocated_ref_idx
        }
        if pps.has_weights[lists - 1] {
            skip_weights(r, &references[..lists], sps.has_chroma)?;
        }
        r.ue()?; // five_minus_max_num_merge_cand
    }
    r.skip_codes(if pps.has_chroma_offsets { 3 } else { 1 })?; // quantizers
    r.skip(pps.has_chroma_offset_list.into())?;
    let mut is_deblocking_off = pps.is_deblocking_off;
    if pps.has_deblocking_override && r.flag()? {
        is_deblocking_off = r.flag()?;
        r.skip_codes(if is_deblocking_off { 0 } else { 2 })?;
    }
    r.skip((pps.filters_across_slices && (has_offsets || !is_deblocking_off)).into())
}

/// Reads the order count and the reference sets, and returns `NumPicTotalCurr`.
fn used_references(r: &mut BitReader<'_>, sps: &Details) -> Result<u32, CodecError> {
    let order_bits = sps.numbering.order_bits as usize;
    r.skip(order_bits)?;
    let mut used = match r.flag()? {
        true => chosen(r, &sps.short_term)?.used,
        false => ReferenceSet::parse(r, &sps.short_term, true)?.used,
    };
    let Some(long_term) = &sps.long_term else { return Ok(used) };
    let listed = if long_term.is_empty() { 0 } else { r.ue_max("num_long_term_sps", 32)? };
    for at in 0..listed + r.ue_max("num_long_term_pics", 32)? {
        used += u32::from(match at < listed {
            true => chosen(r, long_term)?,
            false => r.skip(order_bits).and_then(|()| r.flag())?,
        });
        if r.flag()? {
            r.ue()?; // delta_poc_msb_cycle_lt
        }
    }
    Ok(used)
}

/// Reads the lengths of the reference lists, and skips their changes (§7.3.6.2).
fn list_lengths(
    r: &mut BitReader<'_>,
    pps: &Pps,
    lists: usize,
    used: u32,
) -> Result<[u32; 2], CodecError> {
    let mut references = pps.references;
    if r.flag()? {
        for length in &mut references[..lists] {
            *length = list_length(r)?;
        }
    }
    for length in &references[..lists] {
        if pps.has_list_changes && used > 1 && r.flag()? {
            (0..*length).try_for_each(|_| index(r, used as usize).map(drop))?;
        }
    }
    Ok(references)
}

/// `pred_weight_table` (§7.3.6.3).
fn skip_weights(r: &mut BitReader<'_>, lists: &[u32], has_chroma: bool) -> Result<(), CodecError> {
    r.skip_codes(1 + u32::from(has_chroma))?; // denominators
    for length in lists {
        let luma = r.bits(*length)?.count_ones();
        let chroma = if has_chroma { r.bits(*length)?.count_ones() } else { 0 };
        r.skip_codes(2 * luma + 4 * chroma)?;
    }
    Ok(())
}
