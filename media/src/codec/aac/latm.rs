//! AAC in LATM with LOAS headers (ISO/IEC 14496-3 §1.7), as broadcasters send it in MPEG-TS.
//!
//! Raw data blocks are not byte-aligned, and the AudioSpecificConfig is repeated in band. Only one
//! program with one layer is supported, which is what all known encoders produce.

use bytes::Bytes;

use super::{AacConfig, OBJECT_LC, OBJECT_PS, OBJECT_SBR, object_type_of, sample_rate_of};
use crate::codec::{BitReader, CodecError, check_max};

/// Size of a LOAS header.
pub const HEADER_BYTES: usize = 3;

const UNSUPPORTED: CodecError = CodecError::Unsupported("this form of LATM: send AAC in ADTS");

/// Size of the LOAS frame at the start of `data`, including its header; `None` if no frame starts
/// there.
#[must_use]
pub fn frame_bytes(data: &[u8]) -> Option<usize> {
    let [first, second, third, ..] = *data else { return None };
    let is_sync = first == 0x56 && second & 0xe0 == 0xe0;
    is_sync.then_some(HEADER_BYTES + (usize::from(second & 0x1f) << 8 | usize::from(third)))
}

/// The stream's `StreamMuxConfig`.
#[derive(Clone, Debug)]
struct MuxConfig {
    config: AacConfig,
    /// Blocks per frame.
    blocks: u8,
}

/// Parses a LATM stream and tracks its configuration.
#[derive(Debug, Default)]
pub struct LatmStream {
    mux_config: Option<MuxConfig>,
}

impl LatmStream {
    /// The current configuration.
    #[must_use]
    pub fn config(&self) -> Option<&AacConfig> {
        self.mux_config.as_ref().map(|mux_config| &mux_config.config)
    }

    /// Returns the raw data blocks of a complete LOAS frame; empty until a configuration has
    /// arrived.
    ///
    /// # Errors
    /// The frame is truncated or uses an unsupported form of LATM.
    pub fn take(&mut self, frame: &[u8]) -> Result<Vec<Bytes>, CodecError> {
        self.take_element(frame.get(HEADER_BYTES..).unwrap_or_default(), true)
    }

    /// Sets a `StreamMuxConfig` that came out of band, as in SDP.
    ///
    /// # Errors
    /// It is truncated or uses an unsupported form of LATM.
    pub fn configure(&mut self, config: &[u8]) -> Result<(), CodecError> {
        // Many senders end it after the AudioSpecificConfig, or with an extension of that.
        self.mux_config =
            Some(mux_config_head(&mut BitReader::new(config, "LATM configuration"))?.0);
        Ok(())
    }

    /// Like [`Self::take`], for an `AudioMuxElement` without the LOAS header, as in RTP.
    ///
    /// # Errors
    /// As [`Self::take`].
    pub fn take_element(
        &mut self,
        element: &[u8],
        has_config: bool,
    ) -> Result<Vec<Bytes>, CodecError> {
        let mut r = BitReader::new(element, "LATM frame");
        let is_same = !has_config || r.flag()?;
        if !is_same {
            self.mux_config = Some(mux_config(&mut r)?);
        }
        let Some(mux_config) = &self.mux_config else { return Ok(Vec::new()) };
        (0..mux_config.blocks).map(|_| block(&mut r)).collect()
    }
}

/// `PayloadLengthInfo` and `PayloadMux` of one block.
fn block(r: &mut BitReader<'_>) -> Result<Bytes, CodecError> {
    let mut length = 0;
    loop {
        let part = r.byte(8)?;
        length += usize::from(part);
        if part < u8::MAX {
            break;
        }
    }
    if r.bits_left() < 8 * length {
        return Err(CodecError::Truncated("LATM frame"));
    }
    (0..length).map(|_| r.byte(8)).collect()
}

/// `StreamMuxConfig` (§1.7.3) up to its AudioSpecificConfig, and its `audioMuxVersion`.
fn mux_config_head(r: &mut BitReader<'_>) -> Result<(MuxConfig, bool), CodecError> {
    let version = r.flag()?;
    if version {
        if r.flag()? {
            return Err(UNSUPPORTED);
        }
        latm_value(r)?; // taraBufferFullness
    }
    let is_aligned = r.flag()?;
    let blocks = r.byte(6)? + 1;
    let (programs, layers) = (r.byte(4)?, r.byte(3)?);
    if !is_aligned || programs != 0 || layers != 0 {
        return Err(UNSUPPORTED);
    }
    let config = if version {
        let bits = latm_value(r)? as usize;
        let config = specific_config(&mut r.clone(), bits)?;
        r.skip(bits)?;
        config
    } else {
        let mut measured = r.clone();
        skip_specific_config(&mut measured)?;
        let bits = measured.position() - r.position();
        specific_config(r, bits)?
    };
    Ok((MuxConfig { config, blocks }, version))
}

/// All of `StreamMuxConfig`.
fn mux_config(r: &mut BitReader<'_>) -> Result<MuxConfig, CodecError> {
    let (config, version) = mux_config_head(r)?;
    if r.byte(3)? != 0 {
        return Err(UNSUPPORTED); // fixed-length frames
    }
    r.skip(8)?; // latmBufferFullness
    if r.flag()? {
        // otherDataLenBits: the data itself follows the blocks and is ignored.
        if version {
            latm_value(r)?;
        } else {
            while r.flag()? {
                r.skip(8)?;
            }
            r.skip(8)?;
        }
    }
    if r.flag()? {
        r.skip(8)?; // crcCheckSum
    }
    Ok(config)
}

/// `LatmGetValue`.
fn latm_value(r: &mut BitReader<'_>) -> Result<u32, CodecError> {
    let bytes = r.bits(2)? + 1;
    r.bits(8 * bytes)
}

/// Reads an AudioSpecificConfig of length `bits`, which need not be byte-aligned.
fn specific_config(r: &mut BitReader<'_>, bits: usize) -> Result<AacConfig, CodecError> {
    check_max("bits of AudioSpecificConfig", bits, 8 * super::ASC_BYTES_MAX)?;
    let mut asc = Vec::with_capacity(bits.div_ceil(8));
    for at in (0..bits).step_by(8) {
        let count = u32::try_from((bits - at).min(8)).unwrap_or(8);
        asc.push(r.byte(count)? << (8 - count));
    }
    AacConfig::from_asc(&asc)
}

/// Skips an AudioSpecificConfig whose length is not signalled.
fn skip_specific_config(r: &mut BitReader<'_>) -> Result<(), CodecError> {
    let mut object_type = object_type_of(r)?;
    sample_rate_of(r)?;
    let channels = r.byte(4)?;
    if matches!(object_type, OBJECT_SBR | OBJECT_PS) {
        sample_rate_of(r)?;
        object_type = object_type_of(r)?;
    }
    if object_type != OBJECT_LC || channels == 0 {
        return Err(CodecError::Unsupported("this kind of AAC in LATM: send AAC-LC in ADTS"));
    }
    r.skip(1)?; // frameLengthFlag
    if r.flag()? {
        r.skip(14)?; // coreCoderDelay
    }
    r.skip(1) // extensionFlag
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::testing::{BitWriter, torture};

    /// A LOAS frame of these blocks.
    fn loas(config: Option<&AacConfig>, blocks: &[&[u8]]) -> Vec<u8> {
        let mut bits = BitWriter::default().bits(u32::from(config.is_none()), 1);
        if let Some(config) = config {
            bits = bits.bits(0b01, 2).bits(blocks.len() as u32 - 1, 6).bits(0, 7);
            let asc = config.to_asc();
            // AAC-LC: object type, sample rate index, channels and three flags.
            bits = bits.bits(u32::from(asc[0]), 8).bits(u32::from(asc[1]), 8);
            bits = bits.bits(0, 3).bits(0xff, 8).bits(0, 2);
        }
        for block in blocks {
            for _ in 0..block.len() / 255 {
                bits = bits.bits(255, 8);
            }
            bits = bits.bits(block.len() as u32 % 255, 8);
            bits = block.iter().fold(bits, |bits, byte| bits.bits((*byte).into(), 8));
        }
        let element = bits.done();
        let [_, high, low] = [0, (element.len() >> 8) as u8, element.len() as u8];
        [&[0x56, 0xe0 | high, low], &element[..]].concat()
    }

    #[test]
    fn blocks_round_trip() {
        let config = AacConfig::lc(48_000, 2).unwrap();
        let long: Vec<u8> = (0..600).map(|n| n as u8).collect();
        let mut stream = LatmStream::default();
        assert_eq!(stream.take(&loas(None, &[&long])).unwrap(), Vec::<Bytes>::new());
        let first = loas(Some(&config), &[&long, b"short"]);
        assert_eq!(frame_bytes(&first), Some(first.len()));
        assert_eq!(stream.take(&first).unwrap(), [&long[..], b"short"]);
        assert_eq!(stream.config(), Some(&config));
        assert_eq!(stream.take(&loas(None, &[b"a", b"b"])).unwrap(), [&b"a"[..], b"b"]);
    }

    #[test]
    fn hostile_bytes_never_panic() {
        let config = AacConfig::lc(44_100, 1).unwrap();
        let mut stream = LatmStream::default();
        torture(&loas(Some(&config), &[b"some", b"blocks"]), |data| {
            assert!(frame_bytes(data).is_none_or(|bytes| bytes >= HEADER_BYTES));
            stream.take(data).ok();
        });
    }
}
