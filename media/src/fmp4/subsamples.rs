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
