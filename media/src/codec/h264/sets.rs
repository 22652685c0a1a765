//! The parameter sets of an H.264 stream, both out-of-band and in-band.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::access_units::starts_decoding;
use super::slice::{Numbering, Slice, is_slice, recovery_frames};
use super::sps::NumberingFormat;
use super::{AVCC_PPS_MAX, AVCC_SPS_MAX, H264Config, Sps, nal_type, unit_type};
use crate::codec::bits::BitReader;
use crate::codec::nal::{PARAMETER_SET_BYTES_MAX, record_length_size, take_record_set, unescape};
use crate::codec::{
    CodecError, DisplayOrder, InBandSets, UnitKind, UnitPosition, check_eq, check_max,
};

/// Parameter sets by id: at most 32 sequence and 256 picture parameter sets (the ids' ranges) of
/// [`PARAMETER_SET_BYTES_MAX`] bytes each.
#[derive(Clone, Debug, Default)]
pub struct ParameterSets {
    /// With the format of their slices' numbering.
    sps: BTreeMap<u8, (NumberingFormat, Bytes)>,
    /// With the id of the SPS that each refers to.
    pps: BTreeMap<u8, (u8, Bytes)>,
}

impl ParameterSets {
    /// The numbering fields of a slice header, and their format.
    fn numbering(&self, slice: &[u8]) -> Option<(NumberingFormat, Numbering)> {
        let (sps, _) = self.pps.get(&Slice::parse(slice).ok()?.pps)?;
        let (format, _) = *self.sps.get(sps)?;
        let numbering = Numbering::parse(slice, &format).ok()?;
        Some((format, numbering))
    }

    pub(super) fn insert(&mut self, unit: Bytes) -> Result<bool, CodecError> {
        if unit_type(&unit) == nal_type::SPS {
            let (sps, format) = Sps::parse_with_numbering(&unit)?;
            return Ok(self.sps.insert(sps.id, (format, unit.clone())) != Some((format, unit)));
        }
        let (id, sps) = pps_ids(&unit)?;
        Ok(self.pps.insert(id, (sps, unit.clone())) != Some((sps, unit)))
    }

    /// Inserts the sets of an `avcC` record and returns its length size.
    pub(super) fn insert_avcc(&mut self, record: &[u8]) -> Result<u8, CodecError> {
        const TRUNCATED: CodecError = CodecError::Truncated("avcC");
        let (head, mut rest) = record.split_first_chunk::<5>().ok_or(TRUNCATED)?;
        let [version, .., sizes] = *head;
        check_eq("avcC version", version, 1)?;
        let length_size = record_length_size(sizes)?;
        for (mask, expected) in [(0x1f, nal_type::SPS), (0xff, nal_type::PPS)] {
            let count = rest.split_off_first().ok_or(TRUNCATED)?;
            for _ in 0..count & mask {
                let set = take_record_set(&mut rest).ok_or(TRUNCATED)?;
                check_eq("NAL unit type in avcC", unit_type(set), expected)?;
                self.insert(Bytes::copy_from_slice(set))?;
            }
        }
        Ok(length_size)
    }
}

impl InBandSets for ParameterSets {
    type Config = H264Config;

    fn of(config: &H264Config) -> Result<Self, CodecError> {
        let mut sets = Self::default();
        for set in config.sps.iter().chain(&config.pps) {
            sets.insert(set.clone())?;
        }
        Ok(sets)
    }

    fn config(&self) -> Option<Result<H264Config, CodecError>> {
        if self.sps.is_empty() || self.pps.is_empty() {
            return None;
        }
        let pps = self.pps.values().map(|(_, set)| set.clone()).collect();
        Some(config(self.sps.values().map(|(_, set)| set.clone()).collect(), pps))
    }

    fn observe(&mut self, unit: &[u8]) -> Result<bool, CodecError> {
        match unit_type(unit) {
            nal_type::SPS | nal_type::PPS if self.holds(unit) => Ok(false),
            nal_type::SPS | nal_type::PPS => self.insert(Bytes::copy_from_slice(unit)),
            _ => Ok(false),
        }
    }

    /// Compares only the set with the same id: a stream may use all ids and have thousands of NAL
    /// units per frame.
    fn holds(&self, unit: &[u8]) -> bool {
        let stored = match unit_type(unit) {
            nal_type::SPS => sps_id(unit).ok().and_then(|id| Some(&self.sps.get(&id)?.1)),
            nal_type::PPS => pps_ids(unit).ok().and_then(|(id, _)| Some(&self.pps.get(&id)?.1)),
            _ => None,
        };
        stored.is_some_and(|set| set == unit)
    }

    fn active(&self, pps: u8) -> Option<Self> {
        let (active, _) = self.pps.get(&pps)?;
        let sps = self.sps.get(active)?.clone();
        let of_active = self.pps.iter().filter(|(_, (sps, _))| sps == active);
        let pps = of_active.map(|(id, set)| (*id, set.clone())).collect();
        Some(Self { sps: BTreeMap::from([(*active, sps)]), pps })
    }

    fn suffice(&self, config: &H264Config, active: &Self) -> bool {
        config.sps.first() == active.sps.values().next().map(|(_, set)| set)
            && active.pps.iter().all(|(id, set)| self.pps.get(id) == Some(set))
    }

    fn kind(unit: &[u8]) -> UnitKind {
        match unit_type(unit) {
            nal_type::AUD | nal_type::FILLER => UnitKind::Useless,
            nal_type::SPS | nal_type::PPS => UnitKind::Set,
            _ if is_slice(unit) => UnitKind::Slice,
            _ => UnitKind::Other,
        }
    }

    fn position(unit: &[u8]) -> UnitPosition {
        // `first_mb_in_slice` directly follows the NAL header (§7.3.3); 0 is coded as a single 1
        // bit.
        let is_first = unit.get(1).is_some_and(|flags| flags & 0x80 != 0);
        match unit_type(unit) {
            _ if is_slice(unit) && is_first => UnitPosition::First,
            _ if is_slice(unit) => UnitPosition::Continuation,
            nal_type::SEI..=nal_type::AUD | 15..=18 => UnitPosition::Prefix,
            _ => UnitPosition::Anywhere,
        }
    }

    fn recovers_gradually(unit: &[u8]) -> bool {
        unit_type(unit) == nal_type::SEI && recovery_frames(unit).is_some_and(|frames| frames > 0)
    }

    fn display_order(&self, slice: &[u8]) -> DisplayOrder {
        let Some((format, numbering)) = self.numbering(slice) else { return DisplayOrder::Unknown };
        match format.order_type {
            0 => DisplayOrder::Count {
                count: numbering.order,
                bits: format.order_bits,
                restarts: unit_type(slice) == nal_type::IDR,
                per_frame: 2,
            },
            2 => DisplayOrder::AsDecoded,
            _ => DisplayOrder::Unknown,
        }
    }

    fn is_field(&self, slice: &[u8]) -> bool {
        self.numbering(slice).is_some_and(|(_, numbering)| numbering.field.is_some())
    }

    fn is_second_field(&self, first: &[u8], second: &[u8]) -> bool {
        let (Some((_, first)), Some((_, second))) = (self.numbering(first), self.numbering(second))
        else {
            return false;
        };
        let opposite = first.field.zip(second.field).is_some_and(|(first, second)| first != second);
        opposite && first.frame == second.frame
    }

    fn start<'a>(
        units: impl Iterator<Item = &'a [u8]>,
        first: &[u8],
    ) -> Result<Option<u8>, CodecError> {
        let starts = starts_decoding(units, first);
        starts.then(|| Slice::parse(first).map(|slice| slice.pps)).transpose()
    }
}

fn config(sps: Vec<Bytes>, pps: Vec<Bytes>) -> Result<H264Config, CodecError> {
    check_max("number of H.264 SPS", sps.len(), AVCC_SPS_MAX)?;
    check_max("number of H.264 PPS", pps.len(), AVCC_PPS_MAX)?;
    let parsed = Sps::parse(sps.first().map_or(&[], |set| set))?;
    Ok(H264Config {
        sps,
        pps,
        profile: parsed.profile,
        constraints: parsed.constraints,
        level: parsed.level,
        resolution: parsed.resolution,
        frame_rate: parsed.frame_rate,
        reorder_frames: parsed.reorder_frames,
    })
}

/// A sequence parameter set's id (§7.3.2.1.1).
fn sps_id(unit: &[u8]) -> Result<u8, CodecError> {
    let rbsp = unescape(unit, 32);
    let mut r = BitReader::new(&rbsp, "H.264 SPS");
    r.skip(32)?; // header, profile, constraints, level
    r.ue_byte("seq_parameter_set_id", 31)
}

/// A picture parameter set's own id and its SPS's (§7.3.2.2).
fn pps_ids(unit: &[u8]) -> Result<(u8, u8), CodecError> {
    check_max("length of H.264 PPS", unit.len(), PARAMETER_SET_BYTES_MAX)?;
    check_eq("NAL unit type of H.264 PPS", unit_type(unit), nal_type::PPS)?;
    let rbsp = unescape(unit, 32);
    let mut r = BitReader::new(&rbsp, "H.264 PPS");
    r.skip(8)?;
    let id = r.ue_byte("pic_parameter_set_id", 255)?;
    Ok((id, r.ue_byte("seq_parameter_set_id", 31)?))
}
