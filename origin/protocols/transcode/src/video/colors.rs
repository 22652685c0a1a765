//! The colour description that a rendition takes over from its source. The samples are not converted.

use headwater_media::Codec;
use openh264::encoder::{
    ColorPrimaries as Primaries, MatrixCoefficients as Matrix, TransferCharacteristics as Transfer,
    VuiConfig,
};

/// Video from this size on that states no matrix is BT.709, as players assume; smaller video BT.601.
const HD_LINES: u32 = 720;

/// Codes of ITU-T H.273 that mean the same in all three tables.
const BT_709: u8 = 1;
const BT_601: u8 = 6;
/// The matrix of RGB, which the decoder converts with that of BT.601.
const IDENTITY: u8 = 0;
/// As a matrix and as primaries.
const BT_2020: u8 = 9;

/// A code of ITU-T H.273, with its value for openh264 and its name for ffmpeg.
type Code<T> = (u8, T, &'static str);

const MATRICES: [Code<Matrix>; 7] = [
    (BT_709, Matrix::Bt709, "bt709"),
    (4, Matrix::Fcc, "fcc"),
    (5, Matrix::Bt470Bg, "bt470bg"),
    (BT_601, Matrix::Smpte170M, "smpte170m"),
    (7, Matrix::Smpte240M, "smpte240m"),
    (BT_2020, Matrix::Bt2020Ncl, "bt2020nc"),
    (10, Matrix::Bt2020Cl, "bt2020c"),
];
const PRIMARIES: [Code<Primaries>; 7] = [
    (BT_709, Primaries::Bt709, "bt709"),
    (4, Primaries::Bt470M, "bt470m"),
    (5, Primaries::Bt470BG, "bt470bg"),
    (BT_601, Primaries::Smpte170M, "smpte170m"),
    (7, Primaries::Smpte240M, "smpte240m"),
    (8, Primaries::Film, "film"),
    (BT_2020, Primaries::Bt2020, "bt2020"),
];
const TRANSFERS: [Code<Transfer>; 11] = [
    (BT_709, Transfer::Bt709, "bt709"),
    (4, Transfer::Bt470M, "bt470m"),
    (5, Transfer::Bt470Bg, "bt470bg"),
    (BT_601, Transfer::Smpte170M, "smpte170m"),
    (7, Transfer::Smpte240M, "smpte240m"),
    (8, Transfer::Linear, "linear"),
    (13, Transfer::Srgb, "iec61966-2-1"),
    (14, Transfer::Bt2020_10, "bt2020-10"),
    (15, Transfer::Bt2020_12, "bt2020-12"),
    (16, Transfer::Smpte2084, "smpte2084"),
    (18, Transfer::Hlg, "arib-std-b67"),
];

/// How the raw frames decoded from a source stand for colours.
#[derive(Clone, Copy)]
pub(super) struct Colors {
    pub(super) full_range: bool,
    matrix: Code<Matrix>,
    primaries: Code<Primaries>,
    transfer: Code<Transfer>,
}

/// The entry for the `stated` code, or else for the `usual` one, or else BT.709's.
fn look_up<T: Copy>(table: &[Code<T>], stated: Option<u8>, usual: u8) -> Code<T> {
    let find = |wanted| table.iter().copied().find(|(code, ..)| *code == wanted);
    stated.and_then(find).or_else(|| find(usual)).unwrap_or(table[0])
}

impl Colors {
    /// `keyframe` is one of the source's.
    pub(super) fn of(source: &Codec, keyframe: &[u8]) -> Self {
        let stated = source.colors(keyframe);
        let is_hd = source.resolution().is_some_and(|size| size.width.min(size.height) >= HD_LINES);
        let usual = if is_hd && stated.matrix != Some(IDENTITY) { BT_709 } else { BT_601 };
        let matrix = look_up(&MATRICES, stated.matrix, usual);
        let usual = if matches!(matrix.0, BT_709 | BT_2020) { matrix.0 } else { BT_601 };
        Self {
            full_range: stated.full_range,
            matrix,
            primaries: look_up(&PRIMARIES, stated.primaries, usual),
            transfer: look_up(&TRANSFERS, stated.transfer, usual),
        }
    }

    /// In the limited range.
    pub(super) fn bt_709() -> Self {
        Self {
            full_range: false,
            matrix: look_up(&MATRICES, None, BT_709),
            primaries: look_up(&PRIMARIES, None, BT_709),
            transfer: look_up(&TRANSFERS, None, BT_709),
        }
    }

    /// ffmpeg's name of the range.
    pub(super) fn range_name(self) -> &'static str {
        if self.full_range { "pc" } else { "tv" }
    }

    /// The ffmpeg filter that states these colours.
    pub(super) fn filter(self) -> String {
        let (matrix, primaries, transfer) = (self.matrix.2, self.primaries.2, self.transfer.2);
        let range = self.range_name();
        format!(
            "setparams=range={range}:colorspace={matrix}:color_primaries={primaries}:color_trc={transfer}"
        )
    }

    /// The same for openh264.
    pub(super) fn vui(self) -> VuiConfig {
        VuiConfig::new()
            .matrix_coefficients(self.matrix.1)
            .color_primaries(self.primaries.1)
            .transfer_characteristics(self.transfer.1)
            .full_range(self.full_range)
    }
}
