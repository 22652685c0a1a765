//! H.265's short-term reference picture sets (ITU-T H.265 §7.3.7), of which only the sizes are kept.

use crate::codec::bits::BitReader;
use crate::codec::{CodecError, check_max};

const REFERENCES_MAX: u32 = 16;

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ReferenceSet {
    size: u32,
    /// Those that the current frame refers to.
    pub(super) used: u32,
}

impl ReferenceSet {
    /// The list in a sequence parameter set.
    pub(super) fn parse_all(r: &mut BitReader<'_>) -> Result<Vec<Self>, CodecError> {
        let mut sets = Vec::new();
        for _ in 0..r.ue_max("num_short_term_ref_pic_sets", 64)? {
            sets.push(Self::parse(r, &sets, false)?);
        }
        Ok(sets)
    }

    /// A set may be predicted from the last of `earlier`, or in a slice from any of them.
    pub(super) fn parse(
        r: &mut BitReader<'_>,
        earlier: &[Self],
        is_in_slice: bool,
    ) -> Result<Self, CodecError> {
        let mut set = Self::default();
        if !earlier.is_empty() && r.flag()? {
            let last = earlier.len() as u32 - 1;
            let back = if is_in_slice { r.ue_max("delta_idx_minus1", last)? } else { 0 };
            r.skip(1)?; // delta_rps_sign
            r.ue()?;
            for _ in 0..=earlier[(last - back) as usize].size {
                let is_used = r.flag()?;
                set.used += u32::from(is_used);
                set.size += u32::from(is_used || r.flag()?);
            }
        } else {
            set.size = r.ue_max("num_negative_pics", REFERENCES_MAX)?
                + r.ue_max("num_positive_pics", REFERENCES_MAX)?;
            for _ in 0..set.size {
                r.ue()?;
                set.used += r.bits(1)?;
            }
        }
        check_max("size of a reference picture set", set.size as usize, REFERENCES_MAX as usize)?;
        Ok(set)
    }
}
