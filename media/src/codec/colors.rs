//! How a video's samples stand for colours (ITU-T H.273).

use super::CodecError;
use super::bits::BitReader;

/// How samples stand for colours.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct Colors {
    /// Luma runs from 0 to 255, not from 16 to 235.
    pub full_range: bool,
    /// `matrix_coefficients` of ITU-T H.273, if stated: 1 is BT.709, 5 and 6 are BT.601.
    pub matrix: Option<u8>,
    /// `colour_primaries`, if stated.
    pub primaries: Option<u8>,
    /// `transfer_characteristics`, if stated.
    pub transfer: Option<u8>,
}

impl Colors {
    /// Reads from `video_signal_type_present_flag` on, which H.264 and H.265 code alike.
    pub(super) fn read(r: &mut BitReader<'_>) -> Result<Self, CodecError> {
        let mut colors = Self::default();
        if r.flag()? {
            r.skip(3)?; // video_format
            colors.full_range = r.flag()?;
            if r.flag()? {
                colors.primaries = Some(r.byte(8)?);
                colors.transfer = Some(r.byte(8)?);
                colors.matrix = Some(r.byte(8)?);
            }
        }
        Ok(colors)
    }
}
