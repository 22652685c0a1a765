//! Writes a frame that shows the newest one again: a P slice in which every macroblock is skipped.
//!
//! It uses the stream's own parameter sets and is no reference, so the frames after it decode as
//! they would without it.

use bytes::Bytes;

use super::header_syntax::{HeaderSyntax, Pps};
use super::slice::{Numbering, Slice, is_slice};
use super::sps::NumberingFormat;
use super::{H264Config, nal_type, unit_type};
use crate::codec::CodecError;
use crate::codec::bits::BitWriter;
use crate::codec::nal::{self, AccessUnitBuilder};

/// The length-prefixed SEI unit with which a repeat begins: unregistered user data, with only our UUID.
const MARK: &[u8] = b"\0\0\0\x14\x06\x05\x10headwater repeat\x80";
/// `slice_type` of a picture with only P slices.
const ALL_P: u32 = 5;
/// The quantizer at which CABAC expects a skip most, so that it takes the fewest bits.
const QUANTIZER: i64 = 51;
/// `rangeTabLPS` (Table 9-44) from state 42 on. That is the first state of `mb_skip_flag` with
/// [`QUANTIZER`] and `cabac_init_idc` 0, and each skip moves it one further.
const UNLIKELY_RANGES: [[u32; 4]; 21] = [
    [16, 20, 23, 27],
    [15, 19, 22, 25],
    [14, 18, 21, 24],
    [14, 17, 20, 23],
    [13, 16, 19, 22],
    [12, 15, 18, 21],
    [12, 14, 17, 20],
    [11, 14, 16, 19],
    [11, 13, 15, 18],
    [10, 12, 15, 17],
    [10, 12, 14, 16],
    [9, 11, 13, 15],
    [9, 11, 12, 14],
    [8, 10, 12, 14],
    [8, 9, 11, 13],
    [7, 9, 11, 12],
    [7, 9, 10, 12],
    [7, 8, 10, 11],
    [6, 8, 9, 11],
    [6, 7, 9, 10],
    [6, 7, 8, 9],
];

/// Whether [`repeat_after`] has made this frame.
#[must_use]
pub fn is_repeat(payload: &[u8]) -> bool {
    payload.starts_with(MARK)
}

/// The frame that may follow `frames` any number of times. They are in the bus's format and in
/// decode order, and should begin with a keyframe.
///
/// # Errors
/// The frames are malformed or have no reference, or the video is interlaced.
pub fn repeat_after<'a>(
    config: &H264Config,
    frames: impl IntoIterator<Item = &'a [u8]>,
) -> Result<Bytes, CodecError> {
    let mut syntax = HeaderSyntax::default();
    config.sps.iter().chain(&config.pps).for_each(|set| syntax.observe(set));
    let mut position = None;
    for payload in frames.into_iter().filter(|payload| !is_repeat(payload)) {
        for unit in nal::length_prefixed_units(payload, 4)? {
            if is_slice(unit) {
                position = Position::after(position, unit, &syntax)?;
                break;
            }
            if matches!(unit_type(unit), nal_type::SPS | nal_type::PPS) {
                syntax.observe(unit);
            }
        }
    }
    let position = position.ok_or(CodecError::Unsupported("a repeat without a reference frame"))?;
    let mut slice = AccessUnitBuilder::default();
    slice.push(&nal::escape(&position.write_slice(&syntax)?))?;
    Ok([MARK, &slice.finish()].concat().into())
}

/// What a decoder holds after some frames.
#[derive(Clone, Copy)]
struct Position {
    pps: u8,
    /// `frame_num` of the reference that was decoded last.
    last_reference: u32,
    /// The reference that is shown last. With B-frames, others are decoded after it.
    shown_reference: Numbering,
    /// `pic_order_cnt_lsb` of the frame that is shown last.
    last_order: u32,
}

impl Position {
    /// Moves on by the frame that `slice` begins. `None` until a reference has come.
    fn after(
        before: Option<Self>,
        slice: &[u8],
        syntax: &HeaderSyntax,
    ) -> Result<Option<Self>, CodecError> {
        let pps = Slice::parse(slice)?.pps;
        let (format, ..) = syntax.sets_for(pps)?;
        let numbering = Numbering::parse(slice, format)?;
        let is_reference = slice.first().is_some_and(|header| header & 0x60 != 0);
        let first = Self {
            pps,
            last_reference: numbering.frame,
            shown_reference: numbering,
            last_order: numbering.order,
        };
        let Some(mut position) = before.filter(|_| unit_type(slice) != nal_type::IDR) else {
            return Ok(is_reference.then_some(first));
        };
        // Counts wrap. Without them, frames are shown as they are decoded.
        let is_shown_after = |other: u32| {
            let ahead = wrapped(numbering.order.wrapping_sub(other), format.order_bits);
            ahead <= (1 << format.order_bits) / 2
        };
        if is_shown_after(position.last_order) {
            position.last_order = numbering.order;
        }
        if is_reference {
            position.last_reference = numbering.frame;
            if is_shown_after(position.shown_reference.order) {
                position.shown_reference = numbering;
            }
        }
        Ok(Some(Self { pps, ..position }))
    }

    /// The NAL unit, without emulation prevention (§7.3.3, §7.3.4).
    fn write_slice(&self, syntax: &HeaderSyntax) -> Result<Vec<u8>, CodecError> {
        let (format, has_chroma, pps) = syntax.sets_for(self.pps)?;
        if format.interlaced || format.separate_planes {
            return Err(CodecError::Unsupported("a repeat of fields or separate colour planes"));
        }
        let mut w = BitWriter::default();
        w.bits(nal_type::SLICE.into(), 8);
        w.ue(0); // first_mb_in_slice
        w.ue(ALL_P);
        w.ue(self.pps.into());
        self.write_numbering(&mut w, format, pps);
        self.write_reference(&mut w, format);
        if pps.has_weights[0] {
            // For luma and for chroma: a denominator of 1, and no weight.
            let planes = 1 + u32::from(has_chroma);
            (0..planes).for_each(|_| w.ue(0));
            w.bits(0, planes);
        }
        if pps.is_cabac {
            w.ue(0); // cabac_init_idc
        }
        w.se(QUANTIZER - pps.quantizer);
        if pps.has_deblocking_control {
            w.ue(1); // disable_deblocking_filter_idc
        }
        if pps.is_cabac {
            w.align_with_ones();
            write_cabac_skips(&mut w, format.macroblocks);
        } else {
            w.ue(format.macroblocks); // mb_skip_run
            w.flag(true); // rbsp_stop_one_bit
        }
        Ok(w.finish())
    }

    /// From `frame_num` to `redundant_pic_cnt`.
    fn write_numbering(&self, w: &mut BitWriter, format: &NumberingFormat, pps: &Pps) {
        w.bits(self.last_reference + 1, format.frame_bits);
        w.bits(self.last_order + 1, format.order_bits);
        if format.has_order_deltas {
            w.se(0);
        }
        let has_order = format.order_type == 0 || format.has_order_deltas;
        if has_order && pps.has_bottom_order {
            w.se(0);
        }
        if pps.has_redundant_count {
            w.ue(0);
        }
    }

    /// A list of one reference: the one that is shown last.
    fn write_reference(&self, w: &mut BitWriter, format: &NumberingFormat) {
        w.flag(true); // num_ref_idx_active_override_flag
        w.ue(0);
        let decoded_since = self.last_reference.wrapping_sub(self.shown_reference.frame);
        let decoded_since = wrapped(decoded_since, format.frame_bits);
        w.flag(decoded_since > 0); // ref_pic_list_modification_flag_l0
        if decoded_since > 0 {
            w.ue(0); // An earlier frame.
            w.ue(decoded_since);
            w.ue(3); // The end of the list.
        }
    }
}

fn wrapped(value: u32, bits: u32) -> u32 {
    value % (1 << bits)
}

/// Codes `mb_skip_flag` and `end_of_slice_flag` for each macroblock (§9.3.4). All but the last flag
/// have their likely value, so the interval's lower end stays 0 and each doubling writes a 0.
fn write_cabac_skips(w: &mut BitWriter, macroblocks: u32) {
    let mut range = 510;
    let mut renormalize = |range: &mut u32| {
        while *range < 256 {
            *range *= 2;
            w.flag(false);
        }
    };
    let states = (0..macroblocks as usize).map(|index| index.min(UNLIKELY_RANGES.len() - 1));
    for state in states {
        renormalize(&mut range);
        range -= UNLIKELY_RANGES[state][range as usize / 64 % 4];
        renormalize(&mut range);
        range -= 2;
    }
    // The last two values of the interval end the slice. The odd one also is the stop bit.
    w.bits(range | 1, 9);
}
