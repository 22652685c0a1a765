//! Which bytes of a video sample common encryption protects.

use std::ops::Range;

use serde::{Deserialize, Serialize};

use super::cenc::{BLOCK, Scheme};
use crate::codec::slice_headers::SliceHeaders;
use crate::codec::{Codec, CodecError, nal};

const FIXED_CLEAR_BYTES: usize = 64;

/// Where the protected bytes of a slice begin.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Layout {
    /// As ISO/IEC 23001-7 says.
    #[default]
    AfterHeader,
    /// After 64 bytes, for the same bytes as nodes of older releases make.
    Fixed,
}

/// Finds the protected bytes in the samples of one group, in their order.
#[derive(Debug)]
pub struct ProtectedRanges {
    layout: Layout,
    /// `None` for audio, which is protected whole.
    headers: Option<SliceHeaders>,
}

impl ProtectedRanges {
    /// For a codec that can be encrypted.
    #[must_use]
    pub fn new(codec: &Codec, layout: Layout) -> Self {
        Self { layout, headers: SliceHeaders::of(codec) }
    }

    pub(super) fn of(
        &mut self,
        sample: &[u8],
        scheme: Scheme,
    ) -> Result<Vec<Range<usize>>, CodecError> {
        let Some(headers) = &mut self.headers else {
            return Ok(std::iter::once(0..sample.len()).collect());
        };
        let mut ranges = Vec::new();
        for range in nal::length_prefixed_ranges(sample, 4)? {
            let unit = &sample[range.clone()];
            if !headers.is_slice(unit) {
                headers.observe(unit);
                continue;
            }
            let size = match (self.layout == Layout::AfterHeader).then(|| headers.length(unit)) {
                Some(Ok(header)) => unit.len() - header,
                // A slice with an unreadable header must not go out in the clear.
                _ if unit.len() >= FIXED_CLEAR_BYTES + BLOCK => unit.len() - FIXED_CLEAR_BYTES,
                _ => 0,
            };
            // CMAF wants whole blocks with `cenc`.
            let size = if scheme == Scheme::Cenc { size - size % BLOCK } else { size };
            if size > 0 {
                ranges.push(range.end - size..range.end);
            }
        }
        Ok(ranges)
    }
}

/// Pairs of clear and protected byte counts that cover a sample of `size` bytes.
pub(super) fn subsamples(protected: &[Range<usize>], size: usize) -> Vec<(u16, u32)> {
    let ends_clear = protected.last().is_none_or(|last| last.end < size);
    let (mut pairs, mut at) = (Vec::new(), 0);
    for range in protected.iter().cloned().chain(ends_clear.then_some(size..size)) {
        let mut clear = range.start - at;
        while clear > usize::from(u16::MAX) {
            pairs.push((u16::MAX, 0));
            clear -= usize::from(u16::MAX);
        }
        pairs.push((clear as u16, range.len() as u32));
        at = range.end;
    }
    pairs
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::InBandSets as _;
    use crate::codec::h264::ParameterSets;
    use crate::codec::testing::{h264_sets, hex};

    #[test]
    fn sixty_four_bytes_stay_clear_in_the_fixed_layout_and_before_an_unreadable_header() {
        let mut sets = ParameterSets::default();
        for set in [h264_sets(false)[0].clone(), hex("68ce3880")] {
            sets.observe(&set).unwrap();
        }
        let codec = Codec::H264(sets.config().unwrap().unwrap());
        let slice = |header, size: u8| {
            [vec![0, 0, 0, size], hex(header), vec![0x55; usize::from(size) - 4]].concat()
        };
        // The third names a picture parameter set that does not exist.
        let sample =
            [slice("6588840f", 100), slice("6588840f", 79), slice("6588410f", 100)].concat();
        let protected = |layout, scheme| {
            let ranges = ProtectedRanges::new(&codec, layout).of(&sample, scheme).unwrap();
            ranges.iter().map(Range::len).collect::<Vec<_>>()
        };
        assert_eq!(protected(Layout::AfterHeader, Scheme::Cbcs), [96, 75, 36]);
        assert_eq!(protected(Layout::Fixed, Scheme::Cbcs), [36, 36]);
        assert_eq!(protected(Layout::Fixed, Scheme::Cenc), [32, 32]);
    }

    #[test]
    fn subsamples_cover_a_sample_whatever_is_clear() {
        assert_eq!(subsamples(&[], 10), [(10, 0)]);
        assert_eq!(subsamples(&[70..102, 200..300], 300), [(70, 32), (98, 100)]);
        assert_eq!(
            subsamples(&[70_000..70_016, 70_100..70_116], 70_120),
            [(65_535, 0), (4_465, 16), (84, 16), (4, 0)]
        );
    }
}
