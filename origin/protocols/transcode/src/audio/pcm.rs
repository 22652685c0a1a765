//! Uncompressed audio, and G.711 (ITU-T G.711), as cameras send them.

/// How a sample is coded.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum PcmFormat {
    /// G.711 A-law.
    ALaw,
    /// G.711 µ-law.
    MuLaw,
    /// Signed, 16 bits, big-endian.
    Linear16,
}

impl PcmFormat {
    /// The samples in `bytes`, from -1 to 1.
    pub(super) fn decode(self, bytes: &[u8]) -> Vec<f32> {
        let scaled = |sample: i16| f32::from(sample) / 32_768.0;
        match self {
            Self::ALaw => bytes.iter().map(|byte| scaled(a_law(*byte))).collect(),
            Self::MuLaw => bytes.iter().map(|byte| scaled(mu_law(*byte))).collect(),
            Self::Linear16 => {
                bytes.as_chunks().0.iter().map(|pair| scaled(i16::from_be_bytes(*pair))).collect()
            }
        }
    }
}

/// The sign bit, the segment and the step within it.
fn fields(code: u8) -> (bool, u8, i16) {
    (code >= 0x80, code >> 4 & 7, i16::from(code & 15))
}

fn a_law(code: u8) -> i16 {
    let (is_positive, segment, step) = fields(code ^ 0x55);
    let size = if segment == 0 { 16 * step + 8 } else { (16 * step + 264) << (segment - 1) };
    if is_positive { size } else { -size }
}

fn mu_law(code: u8) -> i16 {
    let (is_negative, segment, step) = fields(!code);
    let size = ((8 * step + 132) << segment) - 132;
    if is_negative { -size } else { size }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_ends_of_both_laws_are_those_of_the_standard() {
        assert_eq!([0xd5, 0x55, 0xaa, 0x2a].map(a_law), [8, -8, 32_256, -32_256]);
        assert_eq!([0xff, 0xfe, 0x80, 0x00].map(mu_law), [0, 8, 32_124, -32_124]);
    }
}
