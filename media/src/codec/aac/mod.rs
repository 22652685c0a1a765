//! AAC headers (ISO/IEC 14496-3 AudioSpecificConfig; ADTS; LATM).

pub mod adts;
pub mod latm;
mod pce;
#[cfg(test)]
mod tests;

use bytes::Bytes;

use super::{BitReader, CodecError, check_max};

/// An AudioSpecificConfig and its parsed fields.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AacConfig {
    /// The raw AudioSpecificConfig.
    pub asc: Bytes,
    /// Audio object type: 2 is LC, 5 is HE, 29 is HE v2.
    pub object_type: u8,
    /// Sample rate of the core in Hz (for HE, half the output rate).
    pub sample_rate: u32,
    /// Channels of the core.
    pub channels: u8,
    /// Samples per frame at `sample_rate`: 1024 or 960.
    pub frame_samples: u16,
}

/// Sampling frequencies by index (ISO/IEC 14496-3 Table 1.18).
const SAMPLE_RATES: [u32; 13] = [
    96_000, 88_200, 64_000, 48_000, 44_100, 32_000, 24_000, 22_050, 16_000, 12_000, 11_025, 8_000,
    7_350,
];

/// The index that is followed by an explicit 24-bit rate.
const RATE_ESCAPE: usize = 15;
const OBJECT_LC: u8 = 2;
const OBJECT_SBR: u8 = 5;
const OBJECT_PS: u8 = 29;
/// Supported AudioSpecificConfigs are shorter than 16 bytes, but encoders add padding.
pub(crate) const ASC_BYTES_MAX: usize = 64;

impl AacConfig {
    /// `mp4a.40.N`.
    #[must_use]
    pub fn codecs_string(&self) -> String {
        format!("mp4a.40.{}", self.object_type)
    }

    /// The channel configuration in its header; 0 stands for a program configuration element.
    pub(super) fn channel_configuration(&self) -> Option<u8> {
        let mut r = BitReader::new(&self.asc, "AudioSpecificConfig");
        object_type_of(&mut r).ok()?;
        sample_rate_of(&mut r).ok()?;
        r.byte(4).ok()
    }

    /// The configuration of plain AAC-LC with 1024 samples per frame.
    ///
    /// # Errors
    /// The rate is 0 or exceeds 24 bits, or no channel configuration has `channels`.
    pub fn lc(sample_rate: u32, channels: u8) -> Result<Self, CodecError> {
        let configuration = configuration_of(channels)?;
        let wrong_rate = CodecError::Invalid { what: "sample rate", value: sample_rate.into() };
        let mut bits = u64::from(OBJECT_LC);
        let mut count = 5usize;
        if let Some(index) = SAMPLE_RATES.iter().position(|rate| *rate == sample_rate) {
            bits = bits << 4 | index as u64;
            count += 4;
        } else if (1..1 << 24).contains(&sample_rate) {
            bits = bits << 28 | 15 << 24 | u64::from(sample_rate);
            count += 28;
        } else {
            return Err(wrong_rate);
        }
        // The channel configuration, then a frame of 1024, no core coder, no extension.
        bits = (bits << 4 | u64::from(configuration)) << 3;
        count += 7;
        let bytes = (bits << (64 - count)).to_be_bytes();
        Self::from_asc(bytes.get(..count.div_ceil(8)).unwrap_or_default())
    }

    /// Reads an AudioSpecificConfig (ISO/IEC 14496-3 §1.6.2.1): AAC-LC, alone or with SBR (HE) and
    /// parametric stereo (HE v2), signalled hierarchically or by the backward-compatible
    /// extension. Implicitly signalled SBR is not detected.
    ///
    /// # Errors
    /// It is malformed, has another object type, or its channels match no channel configuration.
    pub fn from_asc(asc: &[u8]) -> Result<Self, CodecError> {
        check_max("length of AudioSpecificConfig", asc.len(), ASC_BYTES_MAX)?;
        let mut r = BitReader::new(asc, "AudioSpecificConfig");
        let mut object_type = object_type_of(&mut r)?;
        let sample_rate = sample_rate_of(&mut r)?;
        let configuration = r.byte(4)?;
        let mut core = object_type;
        if matches!(object_type, OBJECT_SBR | OBJECT_PS) {
            sample_rate_of(&mut r)?;
            core = object_type_of(&mut r)?;
        }
        if core != OBJECT_LC {
            return Err(CodecError::Unsupported("an AAC object type other than LC, HE and HE v2"));
        }
        let frame_samples = if r.flag()? { 960 } else { 1_024 };
        if r.flag()? {
            r.skip(14)?; // coreCoderDelay
        }
        r.skip(1)?; // extensionFlag
        let described = if configuration == 0 { Some(pce::read(&mut r)?) } else { None };
        let channels = channels_of(described.unwrap_or(configuration))?;
        if object_type == OBJECT_LC {
            object_type = extension_of(&mut r)?;
        }
        if described.is_some() {
            if (object_type, frame_samples) != (OBJECT_LC, 1_024) {
                return Err(CodecError::Unsupported("HE-AAC with a program configuration element"));
            }
            return Self::lc(sample_rate, channels);
        }
        let asc = Bytes::copy_from_slice(asc);
        Ok(Self { asc, object_type, sample_rate, channels, frame_samples })
    }

    /// Returns the configuration of an ADTS frame, and its block without any program configuration
    /// element. Encoders send that element only in their first frame, so `last` supplies the
    /// previous frame's configuration.
    ///
    /// # Errors
    /// The profile is not LC, or the channels match no channel configuration or have not been
    /// described yet.
    pub fn from_adts<'a>(
        frame: &adts::AdtsFrame<'a>,
        last: Option<&Self>,
    ) -> Result<(Self, &'a [u8]), CodecError> {
        let adts::AdtsHeader { object_type, sample_rate, channel_configuration, .. } = frame.header;
        if object_type != OBJECT_LC {
            return Err(CodecError::Unsupported("an ADTS profile other than LC"));
        }
        if channel_configuration != 0 {
            return Ok((Self::lc(sample_rate, channels_of(channel_configuration)?)?, frame.data));
        }
        match (pce::strip(frame.data)?, last) {
            (Some((described, rest)), _) => {
                Ok((Self::lc(sample_rate, channels_of(described)?)?, rest))
            }
            (None, Some(last)) if last.sample_rate == sample_rate => Ok((last.clone(), frame.data)),
            (None, _) => Err(CodecError::Unsupported("AAC without a channel configuration")),
        }
    }

    /// The AudioSpecificConfig.
    #[must_use]
    pub fn to_asc(&self) -> Bytes {
        self.asc.clone()
    }
}

/// The channel count of a channel configuration (§1.6.3.5).
fn channels_of(configuration: u8) -> Result<u8, CodecError> {
    match configuration {
        1..=6 => Ok(configuration),
        7 => Ok(8),
        _ => {
            let value = configuration.into();
            Err(CodecError::Invalid { what: "AAC channel configuration", value })
        }
    }
}

/// The inverse of [`channels_of`].
fn configuration_of(channels: u8) -> Result<u8, CodecError> {
    match channels {
        1..=6 => Ok(channels),
        8 => Ok(7),
        _ => Err(CodecError::Invalid { what: "AAC channel count", value: channels.into() }),
    }
}

fn object_type_of(r: &mut BitReader<'_>) -> Result<u8, CodecError> {
    const ESCAPE: u8 = 31;
    match r.byte(5)? {
        ESCAPE => Ok(32 + r.byte(6)?),
        object_type => Ok(object_type),
    }
}

fn sample_rate_of(r: &mut BitReader<'_>) -> Result<u32, CodecError> {
    let index = usize::from(r.byte(4)?);
    let rate = if index == RATE_ESCAPE { r.bits(24)? } else { rate_at(index)? };
    if rate == 0 {
        return Err(CodecError::Invalid { what: "sample rate", value: 0 });
    }
    Ok(rate)
}

fn rate_at(index: usize) -> Result<u32, CodecError> {
    let value = index as u64;
    let what = "sampling frequency index";
    SAMPLE_RATES.get(index).copied().ok_or(CodecError::Invalid { what, value })
}

/// Reads the backward-compatible extension after an LC core (§1.6.2.1) and returns the resulting
/// object type. Any other trailing data is padding.
fn extension_of(r: &mut BitReader<'_>) -> Result<u8, CodecError> {
    const SBR_SYNC: u32 = 0x2b7;
    const PS_SYNC: u32 = 0x548;
    if r.bits_left() < 16 || r.bits(11)? != SBR_SYNC || object_type_of(r)? != OBJECT_SBR {
        return Ok(OBJECT_LC);
    }
    if !r.flag()? {
        return Ok(OBJECT_LC);
    }
    sample_rate_of(r)?;
    let ps = r.bits_left() >= 12 && r.bits(11)? == PS_SYNC && r.flag()?;
    Ok(if ps { OBJECT_PS } else { OBJECT_SBR })
}
