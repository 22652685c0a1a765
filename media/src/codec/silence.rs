//! Encoded silence, for outputs that need audio where a stream has none.

use super::Codec;

/// One frame of silence, which decodes the same after any other frame.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Silence {
    /// In the bus's format.
    pub payload: &'static [u8],
    /// Its length, at the codec's sample rate.
    pub samples: u32,
}

impl Silence {
    /// For the codec with this `CODECS` string. `None` unless it is AAC-LC or Opus, in mono or stereo.
    #[must_use]
    pub fn new(codecs: &str, channels: u32) -> Option<Self> {
        // AAC: one element without spectral bands, and the end mark. Opus: 20 ms with CELT's silence flag.
        let (payload, samples): (&[u8], _) = match (codecs.to_ascii_lowercase().as_str(), channels)
        {
            ("mp4a.40.2", 1) => (&[0x01, 0x18, 0x20, 0x07], 1_024),
            ("mp4a.40.2", 2) => (&[0x21, 0x10, 0x04, 0x60, 0x8c, 0x1c], 1_024),
            ("opus", 1) => (&[0xf8, 0xff, 0xfe], 960),
            ("opus", 2) => (&[0xfc, 0xff, 0xfe], 960),
            _ => return None,
        };
        Some(Self { payload, samples })
    }

    /// As [`Self::new`].
    #[must_use]
    pub fn of(codec: &Codec) -> Option<Self> {
        Self::new(&codec.codecs_string(), codec.audio()?.1.into())
    }
}
