//! The program configuration element (ISO/IEC 14496-3 §4.4.1.1), which describes a channel layout
//! explicitly.
//!
//! Some encoders use it even for standard layouts (ffmpeg for 5.1 with side speakers). Most MP4
//! players only support numbered channel configurations, so it is mapped to one.

use crate::codec::CodecError;
use crate::codec::bits::BitReader;

/// `ID_PCE`: a raw data block starts with such an element.
const ID: u8 = 5;
const UNSUPPORTED_LAYOUT: CodecError =
    CodecError::Unsupported("this AAC channel layout: send mono, stereo or 5.1 (ffmpeg: -ac 2)");

/// Reads an element and returns the channel configuration (§1.6.3.5) with the same channels in the
/// same order. The enclosing structure must start at the reader's first bit.
///
/// # Errors
/// It is truncated, or no channel configuration matches.
pub(super) fn read(r: &mut BitReader<'_>) -> Result<u8, CodecError> {
    r.skip(4 + 2 + 4)?; // tag, object type, sampling frequency
    let (front, side, back) = (r.byte(4)?, r.byte(4)?, r.byte(4)?);
    let (lfe, data, coupling) = (r.byte(2)?, r.byte(3)?, r.byte(4)?);
    for mixdown_bits in [4, 4, 3] {
        if r.flag()? {
            r.skip(mixdown_bits)?;
        }
    }
    // One bit per element, front to back: whether it is a channel pair.
    let mut pairs = 0;
    let elements = front + side + back;
    for _ in 0..elements {
        pairs = pairs << 1 | u64::from(r.flag()?);
        r.skip(4)?;
    }
    r.skip(4 * usize::from(lfe) + 4 * usize::from(data) + 5 * usize::from(coupling))?;
    r.skip(r.position().next_multiple_of(8) - r.position())?;
    let comment = r.byte(8)?;
    r.skip(8 * usize::from(comment))?;
    match (elements, pairs, lfe) {
        (1, 0b0, 0) => Ok(1),
        (1, 0b1, 0) => Ok(2),
        (2, 0b01, 0) => Ok(3),
        (3, 0b010, 0) => Ok(4),
        (3, 0b011, 0) => Ok(5),
        (3, 0b011, 1) => Ok(6),
        // Three front elements only: 7.1 with side and back speakers has a different order.
        (4, 0b0111, 1) if front == 3 => Ok(7),
        _ => Err(UNSUPPORTED_LAYOUT),
    }
}

/// Strips the element from the start of a raw data block, if present. Returns the channel
/// configuration and the rest of the block, which is byte-aligned.
///
/// # Errors
/// See [`read`].
pub(super) fn strip(block: &[u8]) -> Result<Option<(u8, &[u8])>, CodecError> {
    let mut r = BitReader::new(block, "program configuration element");
    if r.byte(3)? != ID {
        return Ok(None);
    }
    let configuration = read(&mut r)?;
    Ok(Some((configuration, block.get(r.position() / 8..).unwrap_or_default())))
}
