//! Walks through a whole H.264 slice header (ITU-T H.264 §7.3.3), to find its end.

use std::collections::BTreeMap;

use super::sps::NumberingFormat;
use super::{Sps, nal_type, unit_type};
use crate::codec::CodecError;
use crate::codec::bits::BitReader;
use crate::codec::nal::{PARAMETER_SET_BYTES_MAX, unescape};

/// What the parameter sets say about slice headers, by their ids.
#[derive(Debug, Default)]
pub(crate) struct HeaderSyntax {
    /// With whether slices have weights for chroma.
    sps: BTreeMap<u8, (NumberingFormat, bool)>,
    pps: BTreeMap<u8, Result<Pps, CodecError>>,
}

/// §7.3.2.2.
#[derive(Debug)]
pub(super) struct Pps {
    sps: u8,
    pub(super) is_cabac: bool,
    pub(super) has_bottom_order: bool,
    /// The default lengths of the two reference lists.
    references: [u32; 2],
    /// Whether slices with one reference list, and with two, have a table of weights.
    pub(super) has_weights: [bool; 2],
    pub(super) quantizer: i64,
    pub(super) has_deblocking_control: bool,
    pub(super) has_redundant_count: bool,
}

impl Pps {
    /// Reads on from the set's id.
    fn parse(r: &mut BitReader<'_>) -> Result<Self, CodecError> {
        let sps = r.ue_byte("seq_parameter_set_id", 31)?;
        let (is_cabac, has_bottom_order) = (r.flag()?, r.flag()?);
        if r.ue()? > 0 {
            return Err(CodecError::Unsupported("H.264 with slice groups"));
        }
        let references = [list_length(r)?, list_length(r)?];
        let has_weights = [r.flag()?, r.bits(2)? == 1];
        let quantizer = 26 + r.se()?;
        r.skip_codes(2)?; // other quantizers
        let has_deblocking_control = r.flag()?;
        r.skip(1)?; // constrained_intra_pred_flag
        Ok(Self {
            sps,
            is_cabac,
            has_bottom_order,
            references,
            has_weights,
            quantizer,
            has_deblocking_control,
            has_redundant_count: r.flag()?,
        })
    }
}

impl HeaderSyntax {
    pub(crate) fn observe(&mut self, unit: &[u8]) {
        if unit_type(unit) == nal_type::PPS {
            let rbsp = unescape(&unit[1..], PARAMETER_SET_BYTES_MAX);
            let mut r = BitReader::new(&rbsp, "H.264 PPS");
            if let Ok(id) = r.ue_byte("pic_parameter_set_id", 255) {
                self.pps.insert(id, Pps::parse(&mut r));
            }
        } else if let Ok((sps, format)) = Sps::parse_with_numbering(unit) {
            self.sps.insert(sps.id, (format, sps.chroma_format != 0 && !format.separate_planes));
        }
    }

    /// For a slice with this PPS: its format, whether it has chroma, and that set.
    pub(super) fn sets_for(&self, pps: u8) -> Result<(&NumberingFormat, bool, &Pps), CodecError> {
        const UNKNOWN: CodecError = CodecError::Unsupported("a slice without its parameter sets");
        let pps = self.pps.get(&pps).ok_or(UNKNOWN)?.as_ref().map_err(Clone::clone)?;
        let (format, has_chroma) = self.sps.get(&pps.sps).ok_or(UNKNOWN)?;
        Ok((format, *has_chroma, pps))
    }

    /// Reads from the start of the NAL unit.
    pub(crate) fn skip_header(&self, r: &mut BitReader<'_>) -> Result<(), CodecError> {
        let (is_reference, kind) = (r.bits(3)? != 0, r.byte(5)?);
        let is_idr = kind == nal_type::IDR;
        if !is_idr && kind != nal_type::SLICE {
            return Err(CodecError::Unsupported("H.264 with data partitions"));
        }
        r.ue()?; // first_mb_in_slice
        // P, B, I, SP, SI.
        let slice_type = r.ue_max("slice_type", 9)? as usize % 5;
        let lists = [1, 2, 0, 1, 0][slice_type];
        let (format, has_chroma, pps) = self.sets_for(r.ue_byte("pic_parameter_set_id", 255)?)?;
        skip_numbering(r, format, pps, is_idr)?;
        if lists > 0 {
            skip_references(r, pps, lists, has_chroma)?;
        }
        if is_reference {
            skip_marking(r, is_idr)?;
        }
        r.skip_codes(u32::from(pps.is_cabac && lists > 0) + 1)?; // cabac_init_idc, slice_qp_delta
        r.skip(usize::from(slice_type == 3))?; // sp_for_switch_flag
        r.skip_codes(u32::from(slice_type >= 3))?; // slice_qs_delta
        if pps.has_deblocking_control && r.ue()? != 1 {
            r.skip_codes(2)?;
        }
        Ok(())
    }
}

fn list_length(r: &mut BitReader<'_>) -> Result<u32, CodecError> {
    Ok(r.ue_max("num_ref_idx_active_minus1", 31)? + 1)
}

/// From `colour_plane_id` to `redundant_pic_cnt`.
fn skip_numbering(
    r: &mut BitReader<'_>,
    format: &NumberingFormat,
    pps: &Pps,
    is_idr: bool,
) -> Result<(), CodecError> {
    r.skip(2 * usize::from(format.separate_planes) + format.frame_bits as usize)?;
    let is_field = format.interlaced && r.flag()?;
    r.skip(is_field.into())?; // bottom_field_flag
    r.skip_codes(is_idr.into())?; // idr_pic_id
    r.skip(format.order_bits as usize)?;
    r.skip_codes(format.has_order_deltas.into())?;
    let has_order = format.order_type == 0 || format.has_order_deltas;
    r.skip_codes((has_order && pps.has_bottom_order && !is_field).into())?;
    r.skip_codes(pps.has_redundant_count.into())
}

/// The lengths of the reference lists, their changes (§7.3.3.1) and their weights (§7.3.3.2).
fn skip_references(
    r: &mut BitReader<'_>,
    pps: &Pps,
    lists: usize,
    has_chroma: bool,
) -> Result<(), CodecError> {
    r.skip(lists - 1)?; // direct_spatial_mv_pred_flag
    let mut references = pps.references;
    if r.flag()? {
        for length in &mut references[..lists] {
            *length = list_length(r)?;
        }
    }
    for _ in 0..lists {
        let is_modified = r.flag()?;
        while is_modified && r.ue_max("modification_of_pic_nums_idc", 3)? != 3 {
            r.ue()?;
        }
    }
    if pps.has_weights[lists - 1] {
        r.skip_codes(1 + u32::from(has_chroma))?; // denominators
        for _ in 0..references[..lists].iter().sum() {
            if r.flag()? {
                r.skip_codes(2)?;
            }
            if has_chroma && r.flag()? {
                r.skip_codes(4)?;
            }
        }
    }
    Ok(())
}

/// `dec_ref_pic_marking` (§7.3.3.3).
fn skip_marking(r: &mut BitReader<'_>, is_idr: bool) -> Result<(), CodecError> {
    if is_idr {
        return r.skip(2);
    }
    if !r.flag()? {
        return Ok(());
    }
    loop {
        match r.ue_max("memory_management_control_operation", 6)? {
            0 => return Ok(()),
            3 => r.skip_codes(2)?,
            5 => {}
            _ => r.skip_codes(1)?,
        }
    }
}
