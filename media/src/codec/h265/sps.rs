//! The H.265 sequence parameter set (ITU-T H.265 §7.3.2.2), without its extensions, and the timing
//! of a VPS.

use super::reference_sets::ReferenceSet;
use crate::codec::aspect::{self, PixelAspect};
use crate::codec::bits::BitReader;
use crate::codec::nal::{PARAMETER_SET_BYTES_MAX, unescape};
use crate::codec::range::VideoRange;
use crate::codec::{CodecError, Colors, FrameRate, Resolution, check_eq, check_max};

/// Maximum luma samples per frame: `MaxLumaPs` of level 6.2 (Table A.8).
const LUMA_SAMPLES_MAX: u64 = 35_651_584;
/// Maximum width or height: `Sqrt(MaxLumaPs * 8)`.
const SIDE_MAX: u32 = 16_888;

/// The fields of a sequence parameter set that Headwater uses.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Sps {
    /// `sps_seq_parameter_set_id`, 0 to 15.
    pub id: u8,
    /// `sps_video_parameter_set_id`, 0 to 15.
    pub vps: u8,
    /// `sps_max_sub_layers_minus1 + 1`, 1 to 7.
    pub layers: u8,
    /// `sps_temporal_id_nesting_flag`.
    pub nested: bool,
    /// From `general_profile_space` to `general_level_idc`.
    pub profile_tier_level: [u8; 12],
    /// `chroma_format_idc`, 0 to 3.
    pub chroma_format: u8,
    /// Bits per luma sample, 8 to 16.
    pub bit_depth_luma: u8,
    /// Bits per chroma sample, 8 to 16.
    pub bit_depth_chroma: u8,
    /// After the conformance window.
    pub resolution: Resolution,
    /// Pixel aspect ratio, unless square.
    pub pixels: Option<PixelAspect>,
    /// From the VUI's transfer characteristics.
    pub range: VideoRange,
    /// From the VUI's timing information.
    pub frame_rate: Option<FrameRate>,
}

/// The SPS fields needed to read a slice header's picture order count.
#[derive(Debug)]
pub(super) struct NumberingFormat {
    /// `separate_colour_plane_flag`.
    pub(super) separate_planes: bool,
    /// Bits of `slice_pic_order_cnt_lsb`.
    pub(super) order_bits: u32,
}

/// The SPS fields that [`Sps`] has no room for.
#[derive(Debug)]
pub(super) struct Details {
    pub(super) numbering: NumberingFormat,
    pub(super) colors: Colors,
    /// `sps_max_num_reorder_pics` of the highest sub-layer.
    pub(super) reorder_frames: u32,
    /// `PicSizeInCtbsY`.
    pub(super) tree_blocks: u32,
    /// Whether `ChromaArrayType` is not 0.
    pub(super) has_chroma: bool,
    /// `sample_adaptive_offset_enabled_flag`.
    pub(super) has_adaptive_offset: bool,
    pub(super) short_term: Vec<ReferenceSet>,
    /// If slices may have long-term references: whether each of those listed here is used.
    pub(super) long_term: Option<Vec<bool>>,
    /// `sps_temporal_mvp_enabled_flag`.
    pub(super) predicts_motion: bool,
}

impl Sps {
    /// Reads a sequence parameter set, a NAL unit with its two header bytes.
    ///
    /// # Errors
    /// It is truncated, too long, or violates the specification.
    pub fn parse(unit: &[u8]) -> Result<Self, CodecError> {
        Self::parse_with_details(unit).map(|(sps, _)| sps)
    }

    pub(super) fn parse_with_details(unit: &[u8]) -> Result<(Self, Details), CodecError> {
        let rbsp = rbsp(unit, super::nal_type::SPS)?;
        let mut r = BitReader::new(&rbsp, "H.265 SPS");
        r.skip(16)?;
        let vps = r.byte(4)?;
        let layers = r.byte(3)? + 1;
        check_max("sps_max_sub_layers_minus1", usize::from(layers - 1), 6)?;
        let nested = r.flag()?;
        let profile_tier_level = profile_tier_level(&mut r, layers)?;
        let id = r.ue_byte("sps_seq_parameter_set_id", 15)?;
        let chroma_format = r.ue_byte("chroma_format_idc", 3)?;
        let separate_planes = chroma_format == 3 && r.flag()?;
        let (coded, resolution) = resolution(&mut r, chroma_format)?;
        let bit_depth_luma = 8 + r.ue_byte("bit_depth_luma_minus8", 8)?;
        let bit_depth_chroma = 8 + r.ue_byte("bit_depth_chroma_minus8", 8)?;
        let order_bits = r.ue_max("log2_max_pic_order_cnt_lsb_minus4", 12)? + 4;
        let each = r.flag()?; // sps_sub_layer_ordering_info_present_flag
        r.skip_codes(if each { 3 * u32::from(layers) - 2 } else { 1 })?;
        let reorder_frames = r.ue()?;
        r.ue()?; // sps_max_latency_increase_plus1
        let tree_side = 8 << r.ue()?.saturating_add(r.ue()?).min(3);
        r.skip_codes(4)?; // transform sizes and depths
        if r.flag()? && r.flag()? {
            skip_scaling_lists(&mut r)?;
        }
        r.skip(1)?; // amp_enabled_flag
        let has_adaptive_offset = r.flag()?;
        if r.flag()? {
            r.skip(8)?; // PCM bit depths
            r.skip_codes(2)?;
            r.skip(1)?;
        }
        let short_term = ReferenceSet::parse_all(&mut r)?;
        let long_term = r.flag()?.then(|| long_term_references(&mut r, order_bits)).transpose()?;
        let predicts_motion = r.flag()?;
        r.skip(1)?; // strong_intra_smoothing_enabled_flag
        // The VUI is last, so a truncated one does not affect the other fields.
        let vui = if r.flag()? { Vui::parse(&mut r) } else { Vui::default() };
        let sps = Self {
            id,
            vps,
            layers,
            nested,
            profile_tier_level,
            chroma_format,
            bit_depth_luma,
            bit_depth_chroma,
            resolution,
            pixels: vui.pixels,
            range: VideoRange::of(vui.colors.transfer.unwrap_or_default().into()),
            frame_rate: vui.frame_rate,
        };
        let details = Details {
            numbering: NumberingFormat { separate_planes, order_bits },
            colors: vui.colors,
            reorder_frames,
            tree_blocks: coded.width.div_ceil(tree_side) * coded.height.div_ceil(tree_side),
            has_chroma: chroma_format != 0 && !separate_planes,
            has_adaptive_offset,
            short_term,
            long_term,
            predicts_motion,
        };
        Ok((sps, details))
    }
}

fn long_term_references(r: &mut BitReader<'_>, order_bits: u32) -> Result<Vec<bool>, CodecError> {
    let count = r.ue_max("num_long_term_ref_pics_sps", 32)?;
    (0..count).map(|_| r.skip(order_bits as usize).and_then(|()| r.flag())).collect()
}

/// A parameter set of `kind` without emulation prevention bytes.
fn rbsp(unit: &[u8], kind: u8) -> Result<Vec<u8>, CodecError> {
    check(unit, kind)?;
    Ok(unescape(unit, PARAMETER_SET_BYTES_MAX))
}

/// Checks the size and NAL type of a parameter set.
pub(super) fn check(unit: &[u8], kind: u8) -> Result<(), CodecError> {
    check_max("length of H.265 parameter set", unit.len(), PARAMETER_SET_BYTES_MAX)?;
    check_eq("NAL unit type of H.265 parameter set", super::unit_type(unit), kind)
}

/// `profile_tier_level` (§7.3.3): returns the general 12 bytes and skips the sub-layers.
fn profile_tier_level(r: &mut BitReader<'_>, layers: u8) -> Result<[u8; 12], CodecError> {
    let mut general = [0; 12];
    for byte in &mut general {
        *byte = r.byte(8)?;
    }
    let mut present = Vec::with_capacity(6);
    for _ in 1..layers {
        present.push((r.flag()?, r.flag()?));
    }
    if layers > 1 {
        r.skip(2 * (9 - usize::from(layers)))?;
    }
    for (profile, level) in present {
        r.skip(if profile { 88 } else { 0 } + if level { 8 } else { 0 })?;
    }
    Ok(general)
}

/// Before and after the conformance window.
fn resolution(
    r: &mut BitReader<'_>,
    chroma_format: u8,
) -> Result<(Resolution, Resolution), CodecError> {
    let mut width = r.ue_max("pic_width_in_luma_samples", SIDE_MAX)?;
    let mut height = r.ue_max("pic_height_in_luma_samples", SIDE_MAX)?;
    let coded = Resolution { width, height };
    let samples = u64::from(width) * u64::from(height);
    if samples == 0 || samples > LUMA_SAMPLES_MAX {
        return Err(CodecError::Invalid { what: "luma samples per frame", value: samples });
    }
    if r.flag()? {
        let (unit_x, unit_y) = match chroma_format {
            1 => (2, 2),
            2 => (2, 1),
            _ => (1, 1),
        };
        let mut crop = |unit: u32, size: u32| {
            let before = r.ue_max("conf_win_offset", size)?;
            let after = r.ue_max("conf_win_offset", size)?;
            let left = size.checked_sub((before + after) * unit).filter(|left| *left > 0);
            left.ok_or(CodecError::Invalid { what: "conformance window", value: size.into() })
        };
        width = crop(unit_x, width)?;
        height = crop(unit_y, height)?;
    }
    Ok((coded, Resolution { width, height }))
}

/// `scaling_list_data` (§7.3.4).
pub(super) fn skip_scaling_lists(r: &mut BitReader<'_>) -> Result<(), CodecError> {
    for size in 0..4u32 {
        for _ in 0..if size == 3 { 2 } else { 6 } {
            if !r.flag()? {
                r.ue_max("scaling_list_pred_matrix_id_delta", 5)?;
                continue;
            }
            if size > 1 {
                r.se()?;
            }
            r.skip_codes((1u32 << (4 + 2 * size)).min(64))?;
        }
    }
    Ok(())
}

/// The fields used from `vui_parameters` (§E.2.1).
#[derive(Default)]
struct Vui {
    pixels: Option<PixelAspect>,
    colors: Colors,
    frame_rate: Option<FrameRate>,
}

impl Vui {
    /// A truncated VUI yields the fields read so far.
    fn parse(r: &mut BitReader<'_>) -> Self {
        let mut vui = Self::default();
        let _ = vui.read(r);
        vui
    }

    /// Stops after the timing information.
    fn read(&mut self, r: &mut BitReader<'_>) -> Result<(), CodecError> {
        self.pixels = aspect::read(r)?;
        if r.flag()? {
            r.skip(1)?; // overscan_appropriate_flag
        }
        self.colors = Colors::read(r)?;
        self.frame_rate = frame_rate(r)?;
        Ok(())
    }
}

/// Reads the frame rate from the fields after the colour description.
fn frame_rate(r: &mut BitReader<'_>) -> Result<Option<FrameRate>, CodecError> {
    if r.flag()? {
        r.skip_codes(2)?;
    }
    r.skip(3)?; // neutral chroma, fields, frame_field_info_present_flag
    if r.flag()? {
        r.skip_codes(4)?; // default display window
    }
    if r.flag()? { timing(r) } else { Ok(None) }
}

fn timing(r: &mut BitReader<'_>) -> Result<Option<FrameRate>, CodecError> {
    let (tick, scale) = (r.bits(32)?, r.bits(32)?);
    Ok(FrameRate::plausible(scale.into(), tick.into()))
}

/// The id of a video parameter set and the frame rate of its timing information (§7.3.2.1).
pub(super) fn parse_vps(unit: &[u8]) -> Result<(u8, Option<FrameRate>), CodecError> {
    let rbsp = rbsp(unit, super::nal_type::VPS)?;
    let mut r = BitReader::new(&rbsp, "H.265 VPS");
    r.skip(16)?;
    let id = r.byte(4)?;
    r.skip(8)?; // base layer flags, vps_max_layers_minus1
    let layers = r.byte(3)? + 1;
    check_max("vps_max_sub_layers_minus1", usize::from(layers - 1), 6)?;
    r.skip(17)?; // nesting flag, reserved
    profile_tier_level(&mut r, layers)?;
    let each = r.flag()?;
    r.skip_codes(3 * if each { u32::from(layers) } else { 1 })?;
    let layer_ids = r.bits(6)? as usize + 1;
    let sets = r.ue_max("vps_num_layer_sets_minus1", 1_023)? as usize;
    r.skip(sets * layer_ids)?;
    let frame_rate = if r.flag()? { timing(&mut r)? } else { None };
    Ok((id, frame_rate))
}
