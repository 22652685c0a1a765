//! Headers of MPEG audio frames (ISO/IEC 11172-3, 13818-3): MP1, MP2 and MP3.

use super::{BitReader, CodecError, check_eq};

/// A parsed frame header.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct MpegAudioHeader {
    /// 1 to 3.
    pub layer: u8,
    /// In Hz.
    pub sample_rate: u32,
    /// 1 or 2.
    pub channels: u8,
    /// Samples per channel.
    pub samples: u16,
    /// Frame size, including the header.
    pub frame_bytes: usize,
}

/// MPEG-1 bitrates in kb/s, by layer.
const RATES: [[u32; 14]; 3] = [
    [32, 64, 96, 128, 160, 192, 224, 256, 288, 320, 352, 384, 416, 448],
    [32, 48, 56, 64, 80, 96, 112, 128, 160, 192, 224, 256, 320, 384],
    [32, 40, 48, 56, 64, 80, 96, 112, 128, 160, 192, 224, 256, 320],
];
/// MPEG-2 bitrates in kb/s: layer 1, then layers 2 and 3.
const LOW_RATES: [[u32; 14]; 2] = [
    [32, 48, 56, 64, 80, 96, 112, 128, 144, 160, 176, 192, 224, 256],
    [8, 16, 24, 32, 40, 48, 56, 64, 80, 96, 112, 128, 144, 160],
];

impl MpegAudioHeader {
    /// Reads the header at the start of `data`.
    ///
    /// # Errors
    /// `data` is too short or does not start with a frame.
    pub fn parse(data: &[u8]) -> Result<Self, CodecError> {
        let mut r = BitReader::new(data, "MPEG audio header");
        let invalid = |what, value: u8| CodecError::Invalid { what, value: value.into() };
        check_eq("MPEG audio sync word", r.bits(11)?, 0x7ff)?;
        let (version, layer) = (r.byte(2)?, 4 - r.byte(2)?);
        if layer > 3 {
            return Err(invalid("MPEG audio layer", layer));
        }
        r.skip(1)?; // protection_bit
        let (rate, frequency) = (r.byte(4)?, r.byte(2)?);
        let padding = usize::from(r.flag()?);
        r.skip(1)?;
        let channels = if r.byte(2)? == 3 { 1 } else { 2 };
        let halved = match version {
            3 => 0,
            2 => 1,
            0 => 2,
            _ => return Err(invalid("MPEG audio version", version)),
        };
        let frequencies = [44_100u32, 48_000, 32_000];
        let frequency_of = frequencies.get(usize::from(frequency));
        let sample_rate =
            frequency_of.ok_or(invalid("MPEG audio sample rate code", frequency))? >> halved;
        let low = LOW_RATES.get(usize::from(layer.min(2)).saturating_sub(1));
        let rates = if halved == 0 { RATES.get(usize::from(layer) - 1) } else { low };
        let bitrate = rates.and_then(|rates| rates.get(usize::from(rate).checked_sub(1)?));
        let bitrate = bitrate.ok_or(invalid("MPEG audio bitrate", rate))? * 1_000;
        let (samples, slot) = match (layer, halved) {
            (1, _) => (384, 4),
            (3, 1..) => (576, 1),
            _ => (1_152, 1),
        };
        let slots = u32::from(samples) / 8 / slot * bitrate / sample_rate;
        let frame_bytes = (slots as usize + padding) * slot as usize;
        Ok(Self { layer, sample_rate, channels, samples, frame_bytes })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::testing::torture;

    #[test]
    fn the_frame_length_is_derived_from_the_header() {
        for (header, layer, sample_rate, channels, samples, frame_bytes) in [
            // MP2 at 192 kb/s and 48 kHz, from ffmpeg; joint stereo; padded at 44.1 kHz.
            ([0xff, 0xfd, 0xa4, 0x04], 2, 48_000, 2, 1_152, 576),
            ([0xff, 0xfd, 0xa2, 0x44], 2, 44_100, 2, 1_152, 627),
            ([0xff, 0xfb, 0x94, 0xc4], 3, 48_000, 1, 1_152, 384),
            ([0xff, 0xf3, 0x84, 0xc4], 3, 24_000, 1, 576, 192),
            ([0xff, 0xff, 0xc4, 0x04], 1, 48_000, 2, 384, 384),
        ] {
            let expected = MpegAudioHeader { layer, sample_rate, channels, samples, frame_bytes };
            assert_eq!(MpegAudioHeader::parse(&header), Ok(expected), "{header:x?}");
        }
        for header in [[0xff, 0xe9, 0xa4, 4], [0xff, 0xfd, 0xf4, 4], [0xff, 0xfd, 4, 4], [0; 4]] {
            assert!(MpegAudioHeader::parse(&header).is_err(), "{header:x?}");
        }
        torture(&[0xff, 0xfd, 0xa4, 0x04], |data| {
            let header = MpegAudioHeader::parse(data);
            assert!(header.is_err() || header.is_ok_and(|header| header.frame_bytes > 4));
        });
    }
}
