//! Finds where the header of an H.264 or H.265 slice ends, which encryption must leave clear.

use super::bits::BitReader;
use super::nal::unescape;
use super::{Codec, CodecError, h264, h265};

/// Nearly all headers are shorter.
const USUAL_BYTES: usize = 64;
/// Room for all weights, and an entry point for each row of each tile.
const HEADER_BYTES_MAX: usize = 16 << 10;

/// Follows a track's parameter sets, on which the syntax of its slices depends.
#[derive(Debug)]
pub struct SliceHeaders(Syntax);

#[derive(Debug)]
enum Syntax {
    H264(h264::HeaderSyntax),
    H265(h265::HeaderSyntax),
}

impl SliceHeaders {
    /// `None` for a codec without slices.
    #[must_use]
    pub fn of(codec: &Codec) -> Option<Self> {
        let (syntax, sps, pps) = match codec {
            Codec::H264(config) => (Syntax::H264(Default::default()), &config.sps, &config.pps),
            Codec::H265(config) => (Syntax::H265(Default::default()), &config.sps, &config.pps),
            _ => return None,
        };
        let mut headers = Self(syntax);
        sps.iter().chain(pps).for_each(|set| headers.observe(set));
        Some(headers)
    }

    /// Whether a NAL unit has coded video.
    #[must_use]
    pub fn is_slice(&self, unit: &[u8]) -> bool {
        match self.0 {
            Syntax::H264(_) => (1..=h264::nal_type::IDR).contains(&h264::unit_type(unit)),
            Syntax::H265(_) => h265::unit_type(unit) <= h265::nal_type::SLICE_LAST,
        }
    }

    /// Takes a NAL unit that may be a parameter set. The slices of an unreadable one have no length.
    pub fn observe(&mut self, unit: &[u8]) {
        match &mut self.0 {
            Syntax::H264(syntax) => syntax.observe(unit),
            Syntax::H265(syntax) => syntax.observe(unit),
        }
    }

    /// The bytes of a slice's NAL unit up to and including the one in which its header ends.
    ///
    /// # Errors
    /// The header is damaged, lacks its parameter sets, or is of a profile that browsers do not play.
    pub fn length(&self, slice: &[u8]) -> Result<usize, CodecError> {
        let within = |max| {
            let rbsp = unescape(slice, max);
            let mut bits = BitReader::new(&rbsp, "slice header");
            match &self.0 {
                Syntax::H264(syntax) => syntax.skip_header(&mut bits)?,
                Syntax::H265(syntax) => syntax.skip_header(&mut bits)?,
            }
            Ok(escaped_length(slice, bits.position().div_ceil(8)))
        };
        match within(USUAL_BYTES) {
            Err(CodecError::Truncated(_)) => within(HEADER_BYTES_MAX),
            length => length,
        }
    }
}

/// The size of a unit's first `length` bytes with the emulation prevention bytes among them.
fn escaped_length(unit: &[u8], length: usize) -> usize {
    let mut kept = (0..unit.len()).filter(|at| !unit[..=*at].ends_with(&[0, 0, 3]));
    kept.nth(length.saturating_sub(1)).map_or(unit.len(), |last| last + 1)
}

#[cfg(test)]
mod tests;
