//! H.265 headers (ITU-T H.265, ISO/IEC 14496-15).

mod access_units;
mod header_syntax;
mod pps;
mod reference_sets;
mod sets;
mod sps;
#[cfg(test)]
mod tests;

pub use access_units::{AccessUnits, has_first_slice, is_keyframe};
pub(crate) use header_syntax::HeaderSyntax;
pub use sets::ParameterSets;
pub use sps::Sps;

#[doc(hidden)]
pub use crate::deprecated::h265::*;

use bytes::Bytes;

use super::nal::put_record_sets;
use super::{CodecError, Colors, FrameRate, InBandSets, Resolution};

/// The `nal_unit_type` values used here (ITU-T H.265 Table 7-1).
pub mod nal_type {
    /// The first type of an intra random access point: BLA, IDR and CRA are 16 to 21.
    pub const IRAP_FIRST: u8 = 16;
    /// An IDR frame that may have leading frames.
    pub const IDR_W_RADL: u8 = 19;
    /// An IDR frame without leading frames.
    pub const IDR_N_LP: u8 = 20;
    /// The last type of an intra random access point, reserved ones included.
    pub const IRAP_LAST: u8 = 23;
    /// The last type of a slice.
    pub const SLICE_LAST: u8 = 31;
    /// Video parameter set.
    pub const VPS: u8 = 32;
    /// Sequence parameter set.
    pub const SPS: u8 = 33;
    /// Picture parameter set.
    pub const PPS: u8 = 34;
    /// Access unit delimiter.
    pub const AUD: u8 = 35;
    /// Filler data.
    pub const FILLER: u8 = 38;
    /// Supplemental enhancement information that precedes the slices.
    pub const PREFIX_SEI: u8 = 39;
}

/// The `nal_unit_type` of a unit; 63 (unspecified) for an empty one.
#[must_use]
pub fn unit_type(unit: &[u8]) -> u8 {
    unit.first().map_or(63, |byte| byte >> 1 & 0x3f)
}

/// Parameter sets and their parsed fields.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct H265Config {
    /// Video parameter sets as NAL units.
    pub vps: Vec<Bytes>,
    /// Sequence parameter sets as NAL units.
    pub sps: Vec<Bytes>,
    /// Picture parameter sets as NAL units.
    pub pps: Vec<Bytes>,
    /// The 12 bytes of `profile_tier_level` from `general_profile_space` to `general_level_idc`.
    pub profile_tier_level: [u8; 12],
    /// `chroma_format_idc`.
    pub chroma_format: u8,
    /// Bits per luma sample.
    pub bit_depth_luma: u8,
    /// Bits per chroma sample.
    pub bit_depth_chroma: u8,
    /// After cropping.
    pub resolution: Resolution,
    /// From the VUI's or VPS's timing information.
    pub frame_rate: Option<FrameRate>,
}

impl H265Config {
    fn details(&self) -> Option<sps::Details> {
        Sps::parse_with_details(self.sps.first()?).ok().map(|(_, details)| details)
    }

    /// The colours that the SPS declares.
    #[must_use]
    pub fn colors(&self) -> Colors {
        self.details().map(|details| details.colors).unwrap_or_default()
    }

    /// The most frames that are decoded before a frame and shown after it.
    #[must_use]
    pub fn reorder_frames(&self) -> u32 {
        self.details().map_or(0, |details| details.reorder_frames)
    }

    /// `hvc1.A.B.LN.C…` by ISO/IEC 14496-15 Annex E: profile, compatibility flags in reverse bit
    /// order, tier and level, constraint bytes without trailing zeros.
    #[must_use]
    pub fn codecs_string(&self) -> String {
        let [head, f0, f1, f2, f3, constraints @ .., level] = self.profile_tier_level;
        let space = ["", "A", "B", "C"][usize::from(head >> 6)];
        let tier = if head & 0x20 == 0 { 'L' } else { 'H' };
        let flags = u32::from_be_bytes([f0, f1, f2, f3]).reverse_bits();
        let mut out = format!("hvc1.{space}{}.{flags:X}.{tier}{level}", head & 0x1f);
        let used = constraints.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
        for byte in constraints.iter().take(used) {
            out.push_str(&format!(".{byte:X}"));
        }
        out
    }

    /// The configuration of these parameter sets (NAL units without start codes); the first SPS
    /// gives profile and size.
    ///
    /// # Errors
    /// A set is malformed, or a VPS, SPS or PPS is missing.
    pub fn from_parameter_sets(
        vps: Vec<Bytes>,
        sps: Vec<Bytes>,
        pps: Vec<Bytes>,
    ) -> Result<Self, CodecError> {
        let mut sets = ParameterSets::default();
        for set in vps.into_iter().chain(sps).chain(pps) {
            sets.insert(set)?;
        }
        sets.config().unwrap_or(Err(CodecError::Truncated("set of H.265 parameter sets")))
    }

    /// Reads an `HEVCDecoderConfigurationRecord` (ISO/IEC 14496-15 §8.3.3.1): the configuration
    /// and the size of a length prefix (1, 2 or 4 bytes).
    ///
    /// # Errors
    /// The record or a set in it is malformed.
    pub fn from_hvcc(record: &[u8]) -> Result<(Self, u8), CodecError> {
        let mut sets = ParameterSets::default();
        let length_size = sets.insert_hvcc(record)?;
        let config = sets.config().unwrap_or(Err(CodecError::Truncated("hvcC")))?;
        Ok((config, length_size))
    }

    /// The `HEVCDecoderConfigurationRecord` with 4-byte length prefixes.
    #[must_use]
    pub fn to_hvcc(&self) -> Vec<u8> {
        let parsed = self.sps.first().and_then(|set| Sps::parse(set).ok());
        let (layers, nested) = parsed.map_or((1, true), |sps| (sps.layers, sps.nested));
        let mut out = vec![1];
        out.extend(self.profile_tier_level);
        // No spatial segmentation and no parallelism declared.
        out.extend([0xf0, 0, 0xfc, 0xfc | self.chroma_format]);
        out.push(0xf8 | self.bit_depth_luma.saturating_sub(8));
        out.push(0xf8 | self.bit_depth_chroma.saturating_sub(8));
        // Average frame rate unknown; layers; nesting; length size.
        out.extend([0, 0, layers << 3 | u8::from(nested) << 2 | 3, 3]);
        let arrays =
            [(nal_type::VPS, &self.vps), (nal_type::SPS, &self.sps), (nal_type::PPS, &self.pps)];
        for (kind, sets) in arrays {
            // `array_completeness`: the record has all sets of this kind.
            out.push(0x80 | kind);
            out.extend(u16::try_from(sets.len()).unwrap_or(0).to_be_bytes());
            put_record_sets(&mut out, sets);
        }
        out
    }
}
