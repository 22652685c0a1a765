//! Headers of AC-3 and E-AC-3 frames (ETSI TS 102 366).

use super::{BitReader, CodecError, check_eq};

/// A parsed frame header.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Ac3Header {
    /// E-AC-3.
    pub enhanced: bool,
    /// A dependent substream: adds channels to the previous frame and shares its timestamp.
    pub dependent: bool,
    /// In Hz.
    pub sample_rate: u32,
    /// One channel, not counting LFE.
    pub mono: bool,
    /// Samples per channel.
    pub samples: u16,
    /// Frame size, including the header.
    pub frame_bytes: usize,
}

/// Size of a header.
pub const HEADER_BYTES: usize = 7;

const SYNC: u32 = 0x0b77;
const FREQUENCIES: [u32; 3] = [48_000, 44_100, 32_000];
/// In kb/s; each entry covers two frame size codes.
const BITRATES: [u32; 19] =
    [32, 40, 48, 56, 64, 80, 96, 112, 128, 160, 192, 224, 256, 320, 384, 448, 512, 576, 640];
/// Samples per block; an AC-3 frame has six blocks.
const BLOCK_SAMPLES: u16 = 256;

impl Ac3Header {
    /// Reads the header at the start of `data`.
    ///
    /// # Errors
    /// `data` is too short or does not start with a frame.
    pub fn parse(data: &[u8]) -> Result<Self, CodecError> {
        let mut r = BitReader::new(data, "AC-3 header");
        check_eq("AC-3 sync word", r.bits(16)?, SYNC)?;
        // `bsid` is at the same offset in both formats.
        let version = data.get(5).map_or(0, |byte| byte >> 3);
        if version > 10 { Self::enhanced(&mut r) } else { Self::plain(&mut r) }
    }

    fn plain(r: &mut BitReader<'_>) -> Result<Self, CodecError> {
        r.skip(16)?; // crc1
        let (frequency, size) = (r.byte(2)?, r.byte(6)?);
        r.skip(5 + 3)?; // bsid, bsmod
        let mono = r.byte(3)? == 1;
        let invalid = |what, value: u8| CodecError::Invalid { what, value: value.into() };
        let sample_rate = FREQUENCIES.get(usize::from(frequency)).copied();
        let sample_rate = sample_rate.ok_or(invalid("AC-3 sample rate code", frequency))?;
        let bitrate =
            BITRATES.get(usize::from(size / 2)).ok_or(invalid("AC-3 frame size", size))?;
        let samples = 6 * BLOCK_SAMPLES;
        let words = bitrate * 1_000 / 16 * u32::from(samples) / sample_rate;
        // At 44.1 kHz, odd codes add one word.
        let words = words + if sample_rate == 44_100 { u32::from(size % 2) } else { 0 };
        let frame_bytes = 2 * words as usize;
        Ok(Self { enhanced: false, dependent: false, sample_rate, mono, samples, frame_bytes })
    }

    fn enhanced(r: &mut BitReader<'_>) -> Result<Self, CodecError> {
        let kind = r.byte(2)?;
        r.skip(3)?; // substreamid
        let frame_bytes = 2 * (r.bits(11)? as usize + 1);
        let (frequency, blocks) = (r.byte(2)?, r.byte(2)?);
        let mono = r.byte(3)? == 1;
        // Half rates are coded in the block count's field, and imply six blocks.
        let halved = frequency == 3;
        let at = usize::from(if halved { blocks } else { frequency });
        let invalid = CodecError::Invalid { what: "E-AC-3 sample rate code", value: at as u64 };
        let sample_rate = FREQUENCIES.get(at).ok_or(invalid)? / if halved { 2 } else { 1 };
        let blocks = if halved { 6 } else { [1, 2, 3, 6][usize::from(blocks)] };
        let samples = blocks * BLOCK_SAMPLES;
        Ok(Self { enhanced: true, dependent: kind == 1, sample_rate, mono, samples, frame_bytes })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::testing::torture;

    #[test]
    fn the_frame_length_is_derived_from_the_header() {
        let plain = |sample_rate, mono, frame_bytes| Ac3Header {
            enhanced: false,
            dependent: false,
            sample_rate,
            mono,
            samples: 1_536,
            frame_bytes,
        };
        for (bytes, header) in [
            // 192 kb/s: 48 kHz stereo; 44.1 kHz without and with the extra word; 32 kHz mono.
            ([0x0b, 0x77, 0, 0, 0x14, 0x40, 0x40], plain(48_000, false, 768)),
            ([0x0b, 0x77, 0, 0, 0x54, 0x40, 0x40], plain(44_100, false, 834)),
            ([0x0b, 0x77, 0, 0, 0x55, 0x40, 0x40], plain(44_100, false, 836)),
            ([0x0b, 0x77, 0, 0, 0x94, 0x40, 0x20], plain(32_000, true, 1_152)),
        ] {
            assert_eq!(Ac3Header::parse(&bytes), Ok(header), "{bytes:x?}");
        }
        let enhanced = [0x0b, 0x77, 0x01, 0x7f, 0x34, 0x86, 0];
        let header = Ac3Header { enhanced: true, ..plain(48_000, false, 768) };
        assert_eq!(Ac3Header::parse(&enhanced), Ok(header));
        assert!(Ac3Header::parse(&[0x0b, 0x77, 0, 0, 0xd4, 0x40, 0x40]).is_err());
        torture(&enhanced, |data| {
            let header = Ac3Header::parse(data);
            assert!(header.is_err() || header.is_ok_and(|header| header.frame_bytes > 0));
        });
    }
}
