//! Video usability information of an H.264 SPS (ITU-T H.264 Annex E).

use crate::codec::aspect::{self, PixelAspect};
use crate::codec::bits::BitReader;
use crate::codec::{CodecError, Colors, FrameRate};

#[derive(Default)]
pub(super) struct Vui {
    pub(super) colors: Colors,
    pub(super) pixels: Option<PixelAspect>,
    pub(super) frame_rate: Option<FrameRate>,
    pub(super) fixed_frame_rate: bool,
    pub(super) reorder_frames: Option<u8>,
    pub(super) timing: Option<TimingLayout>,
}

/// Where picture timing messages have their time codes.
#[derive(Clone, Copy)]
pub(crate) struct TimingLayout {
    /// Of the two delays that come first.
    pub(crate) delay_bits: usize,
}

impl TimingLayout {
    /// `None` if this SPS allows no time codes.
    pub(crate) fn of(sps: &[u8]) -> Option<Self> {
        super::Sps::parse_with_vui(sps).ok()?.2.timing
    }
}

/// Reads `vui_parameters` (§E.1.1).
pub(super) fn parse(r: &mut BitReader<'_>) -> Result<Vui, CodecError> {
    let mut vui = Vui { pixels: aspect::read(r)?, ..Vui::default() };
    if r.flag()? {
        r.skip(1)?; // overscan_appropriate_flag
    }
    vui.colors = Colors::read(r)?;
    if r.flag()? {
        r.ue_max("chroma_sample_loc_type", 5)?;
        r.ue_max("chroma_sample_loc_type", 5)?;
    }
    if r.flag()? {
        let (tick, scale) = (r.bits(32)?, r.bits(32)?);
        vui.fixed_frame_rate = r.flag()?;
        // One tick per field.
        vui.frame_rate = FrameRate::plausible(scale.into(), u64::from(tick) * 2);
    }
    let mut delay_bits = 0;
    // Of NAL units, then of the VCL.
    for _ in 0..2 {
        if r.flag()? {
            delay_bits = hrd_delay_bits(r)?;
        }
    }
    if delay_bits > 0 {
        r.skip(1)?; // low_delay_hrd_flag
    }
    vui.timing = r.flag()?.then_some(TimingLayout { delay_bits }); // pic_struct_present_flag
    if r.flag()? {
        r.skip(1)?; // motion_vectors_over_pic_boundaries_flag
        r.skip_codes(4)?; // max_bytes_per_pic_denom to log2_max_mv_length_vertical
        vui.reorder_frames = Some(r.ue_byte("max_num_reorder_frames", 16)?);
        r.ue_max("max_dec_frame_buffering", 16)?;
    }
    Ok(vui)
}

/// Reads `hrd_parameters` (§E.1.2), and returns [`TimingLayout::delay_bits`].
fn hrd_delay_bits(r: &mut BitReader<'_>) -> Result<usize, CodecError> {
    let schedules = r.ue_max("cpb_cnt_minus1", 31)? + 1;
    r.skip(8)?;
    for _ in 0..schedules {
        r.skip_codes(2)?;
        r.skip(1)?;
    }
    r.skip(5)?; // initial_cpb_removal_delay_length_minus1
    let bits = r.bits(5)? + r.bits(5)? + 2;
    r.skip(5)?; // time_offset_length
    Ok(bits as usize)
}
