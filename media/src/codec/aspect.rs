//! Pixel aspect ratio, coded identically in H.264 (§E.2.1) and H.265 (§E.3.1).

use super::CodecError;
use super::bits::BitReader;

/// The aspect ratio of non-square pixels.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PixelAspect {
    /// Relative width.
    pub width: u16,
    /// Relative height.
    pub height: u16,
}

const EXTENDED_SAR: u32 = 255;
/// Indexed by `aspect_ratio_idc` - 1 (Table E-1).
const BY_IDC: [(u16, u16); 16] = [
    (1, 1),
    (12, 11),
    (10, 11),
    (16, 11),
    (40, 33),
    (24, 11),
    (20, 11),
    (32, 11),
    (80, 33),
    (18, 11),
    (15, 11),
    (64, 33),
    (160, 99),
    (4, 3),
    (3, 2),
    (2, 1),
];

/// Reads from `aspect_ratio_info_present_flag` to `sar_height`; `None` for square or unspecified
/// pixels.
pub(super) fn read(r: &mut BitReader<'_>) -> Result<Option<PixelAspect>, CodecError> {
    if !r.flag()? {
        return Ok(None);
    }
    let number = r.bits(8)?;
    let (width, height) = if number == EXTENDED_SAR {
        let (width, height) = (r.bits(16)?, r.bits(16)?);
        (u16::try_from(width).unwrap_or(0), u16::try_from(height).unwrap_or(0))
    } else {
        let at = usize::try_from(number).ok().and_then(|number| number.checked_sub(1));
        at.and_then(|at| BY_IDC.get(at)).copied().unwrap_or((0, 0))
    };
    let is_non_square = width != height && width > 0 && height > 0;
    Ok(is_non_square.then_some(PixelAspect { width, height }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_aspect_ratio_is_read_from_the_table_or_explicitly() {
        let read = |bytes: &[u8]| read(&mut BitReader::new(bytes, "test")).unwrap();
        let is = |width, height| Some(PixelAspect { width, height });
        // The present flag, then `aspect_ratio_idc`.
        assert_eq!(read(&[0x00]), None);
        assert_eq!(read(&[0x80, 1 << 7]), None, "square");
        assert_eq!(read(&[0x80 | 4 >> 1, 0]), is(16, 11));
        assert_eq!(read(&[0x80 | 200 >> 1, 0]), None, "reserved");
        assert_eq!(read(&[0xff, 0x80, 64 >> 1, 0, 45 >> 1, 0x80]), is(64, 45));
        assert_eq!(read(&[0xff, 0x80, 0, 0, 45 >> 1, 0x80]), None, "no width");
    }
}
