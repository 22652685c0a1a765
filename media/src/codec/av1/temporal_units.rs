//! Converts AV1 temporal units to the bus's format.

use bytes::Bytes;

use super::{Av1Config, ObuType, Obus, sequence};
use crate::codec::{AccessUnit, BitReader, CodecError};

/// Converts one track's temporal units.
///
/// A keyframe is a temporal unit that starts with a shown key frame while a sequence header is
/// known. If it has none of its own, the configuration's is prepended for viewers who join there.
#[derive(Debug, Default)]
pub struct TemporalUnits {
    config: Option<Av1Config>,
    /// Hidden frames waiting for the shown frame that ends their temporal unit (§7.5).
    hidden: Vec<u8>,
}

/// Maximum size of the waiting hidden frames; beyond it they are dropped.
const HIDDEN_BYTES_MAX: usize = 16 << 20;

impl TemporalUnits {
    /// Creates a converter without a configuration.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets an out-of-band configuration (`av1C`). The next keyframe does not report it again.
    pub fn set_config(&mut self, config: Av1Config) {
        self.config = Some(config);
    }

    /// The current configuration.
    #[must_use]
    pub fn config(&self) -> Option<&Av1Config> {
        self.config.as_ref()
    }

    /// Converts a temporal unit, or part of one: the payload is empty until the shown frame
    /// arrives. Only the last OBU may lack a size field. Temporal delimiters, padding and tile
    /// lists are dropped; the payload is copied once.
    ///
    /// # Errors
    /// An OBU or sequence header is malformed. The unit is dropped; the converter remains usable.
    pub fn take(&mut self, data: &[u8]) -> Result<AccessUnit<Av1Config>, CodecError> {
        let mut config_changed = None;
        let (mut has_header, mut shown) = (false, false);
        let mut payload = std::mem::take(&mut self.hidden);
        // A unit that starts with hidden frames is not a keyframe.
        let mut keyframe = (!payload.is_empty()).then_some(false);
        payload.reserve(data.len() + 16);
        for unit in Obus::new(data) {
            let unit = unit?;
            match unit.kind {
                ObuType::TemporalDelimiter | ObuType::Padding | ObuType::TileList => continue,
                ObuType::SequenceHeader => {
                    has_header = true;
                    let (config, _) = sequence::parse(&unit)?;
                    if self.config.as_ref() != Some(&config) {
                        self.config = Some(config.clone());
                        config_changed = Some(config);
                    }
                }
                ObuType::Frame | ObuType::FrameHeader => {
                    shown |= is_shown(unit.payload);
                    keyframe.get_or_insert(is_shown_key_frame(unit.payload));
                }
                _ => {}
            }
            unit.write(&mut payload);
        }
        if !shown {
            if keyframe.is_some() && payload.len() <= HIDDEN_BYTES_MAX {
                self.hidden = payload;
            }
            let payload = Bytes::new();
            return Ok(AccessUnit { payload, keyframe: false, config_changed });
        }
        let keyframe = keyframe == Some(true) && self.config.is_some();
        if keyframe
            && !has_header
            && let Some(config) = &self.config
        {
            payload.splice(..0, config.sequence_header.iter().copied());
        }
        Ok(AccessUnit { payload: payload.into(), keyframe, config_changed })
    }
}

/// `show_existing_frame` or `show_frame`.
fn is_shown(payload: &[u8]) -> bool {
    payload.first().is_some_and(|bits| bits & 0x90 != 0)
}

/// The first bits of `uncompressed_header()` (§5.9.2), unless `still_picture` is set: not
/// `show_existing_frame`, `frame_type` 0, `show_frame`.
fn is_shown_key_frame(payload: &[u8]) -> bool {
    let mut bits = BitReader::new(payload, "AV1 frame header");
    matches!((bits.flag(), bits.bits(2), bits.flag()), (Ok(false), Ok(0), Ok(true)))
}

/// Whether decoding can start at a temporal unit in the bus's format.
///
/// # Errors
/// A malformed OBU.
pub fn is_keyframe(temporal_unit: &[u8]) -> Result<bool, CodecError> {
    for unit in Obus::new(temporal_unit) {
        let unit = unit?;
        if matches!(unit.kind, ObuType::Frame | ObuType::FrameHeader) {
            return Ok(is_shown_key_frame(unit.payload));
        }
    }
    Ok(false)
}
