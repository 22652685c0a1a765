//! The parameter sets of an H.265 stream, both out-of-band and in-band.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::access_units::{is_base, is_random_access, is_slice, slice_order, slice_pps};
use super::sps::{check, parse_vps};
use super::{H265Config, Sps, nal_type, unit_type};
use crate::codec::bits::BitReader;
use crate::codec::nal::{record_length_size, take_record_set, unescape};
use crate::codec::{CodecError, DisplayOrder, InBandSets, UnitKind, UnitPosition, check_max};

/// Parameter sets by id: at most 16 video, 16 sequence and 64 picture parameter sets (the ids'
/// ranges) of [`crate::codec::nal::PARAMETER_SET_BYTES_MAX`] bytes each.
#[derive(Clone, Debug, Default)]
pub struct ParameterSets {
    vps: BTreeMap<u8, Bytes>,
    /// With the id of the VPS that each refers to.
    sps: BTreeMap<u8, (u8, Bytes)>,
    /// With the id of the SPS that each refers to.
    pps: BTreeMap<u8, (u8, Bytes)>,
}

fn is_set(unit: &[u8]) -> bool {
    matches!(unit_type(unit), nal_type::VPS | nal_type::SPS | nal_type::PPS)
}

impl ParameterSets {
    pub(super) fn insert(&mut self, unit: Bytes) -> Result<bool, CodecError> {
        match unit_type(&unit) {
            nal_type::VPS => {
                let (id, _) = parse_vps(&unit)?;
                Ok(self.vps.insert(id, unit.clone()) != Some(unit))
            }
            nal_type::SPS => {
                let Sps { id, vps, .. } = Sps::parse(&unit)?;
                Ok(self.sps.insert(id, (vps, unit.clone())) != Some((vps, unit)))
            }
            _ => {
                let (id, sps) = pps_ids(&unit)?;
                Ok(self.pps.insert(id, (sps, unit.clone())) != Some((sps, unit)))
            }
        }
    }

    /// Inserts the sets of an `hvcC` record, ignoring SEI units, and returns its length size.
    pub(super) fn insert_hvcc(&mut self, record: &[u8]) -> Result<u8, CodecError> {
        const TRUNCATED: CodecError = CodecError::Truncated("hvcC");
        let (head, mut rest) = record.split_first_chunk::<23>().ok_or(TRUNCATED)?;
        let [version, .., sizes, arrays] = *head;
        // Some encoders write version 0.
        check_max("hvcC version", version.into(), 1)?;
        let length_size = record_length_size(sizes)?;
        for _ in 0..arrays {
            let Some(&[_, high, low]) = rest.split_off(..3) else { return Err(TRUNCATED) };
            for _ in 0..u16::from_be_bytes([high, low]) {
                self.observe(take_record_set(&mut rest).ok_or(TRUNCATED)?)?;
            }
        }
        Ok(length_size)
    }
}

impl InBandSets for ParameterSets {
    type Config = H265Config;

    fn of(config: &H265Config) -> Result<Self, CodecError> {
        let mut sets = Self::default();
        for set in config.vps.iter().chain(&config.sps).chain(&config.pps) {
            sets.insert(set.clone())?;
        }
        Ok(sets)
    }

    fn config(&self) -> Option<Result<H265Config, CodecError>> {
        if self.vps.is_empty() || self.sps.is_empty() || self.pps.is_empty() {
            return None;
        }
        let sets = |sets: &BTreeMap<u8, (u8, Bytes)>| -> Vec<Bytes> {
            sets.values().map(|(_, set)| set.clone()).collect()
        };
        let vps = self.vps.values().cloned().collect();
        Some(config(vps, sets(&self.sps), sets(&self.pps)))
    }

    /// Ignores sets outside the base layer.
    fn observe(&mut self, unit: &[u8]) -> Result<bool, CodecError> {
        if !is_set(unit) || !is_base(unit) || self.holds(unit) {
            return Ok(false);
        }
        self.insert(Bytes::copy_from_slice(unit))
    }

    /// There may be many PPS, so only the one with the same id is compared.
    fn holds(&self, unit: &[u8]) -> bool {
        match unit_type(unit) {
            nal_type::VPS => self.vps.values().any(|set| set == unit),
            nal_type::SPS => self.sps.values().any(|(_, set)| set == unit),
            nal_type::PPS => {
                let stored = pps_ids(unit).ok().and_then(|(id, _)| self.pps.get(&id));
                stored.is_some_and(|(_, set)| set == unit)
            }
            _ => false,
        }
    }

    fn active(&self, pps: u8) -> Option<Self> {
        let (active, _) = self.pps.get(&pps)?;
        let sps = self.sps.get(active)?;
        let vps = self.vps.get(&sps.0)?;
        let of_active = self.pps.iter().filter(|(_, (sps, _))| sps == active);
        Some(Self {
            vps: BTreeMap::from([(sps.0, vps.clone())]),
            sps: BTreeMap::from([(*active, sps.clone())]),
            pps: of_active.map(|(id, set)| (*id, set.clone())).collect(),
        })
    }

    fn suffice(&self, config: &H265Config, active: &Self) -> bool {
        config.vps.first() == active.vps.values().next()
            && config.sps.first() == active.sps.values().next().map(|(_, set)| set)
            && active.pps.iter().all(|(id, set)| self.pps.get(id) == Some(set))
    }

    fn kind(unit: &[u8]) -> UnitKind {
        match unit_type(unit) {
            _ if !is_base(unit) => UnitKind::Useless,
            nal_type::AUD | nal_type::FILLER => UnitKind::Useless,
            _ if is_set(unit) => UnitKind::Set,
            _ if is_slice(unit) => UnitKind::Slice,
            _ => UnitKind::Other,
        }
    }

    fn position(unit: &[u8]) -> UnitPosition {
        match unit_type(unit) {
            _ if !is_base(unit) => UnitPosition::Anywhere,
            // `first_slice_segment_in_pic_flag` directly follows the NAL header (§7.3.6.1).
            0..=nal_type::SLICE_LAST if unit.get(2).is_some_and(|flags| flags & 0x80 != 0) => {
                UnitPosition::First
            }
            0..=nal_type::SLICE_LAST => UnitPosition::Continuation,
            nal_type::VPS..=nal_type::AUD | nal_type::PREFIX_SEI | 41..=44 | 48..=55 => {
                UnitPosition::Prefix
            }
            _ => UnitPosition::Anywhere,
        }
    }

    fn display_order(&self, slice: &[u8]) -> DisplayOrder {
        let found = || {
            let (sps, pps) = self.pps.get(&slice_pps(slice).ok()?)?;
            let format = Sps::parse_with_details(&self.sps.get(sps)?.1).ok()?.1.numbering;
            let count = slice_order(slice, pps, &format).ok()?;
            // BLA and IDR frames.
            let restarts = (nal_type::IRAP_FIRST..=nal_type::IDR_N_LP).contains(&unit_type(slice));
            Some(DisplayOrder::Count { count, bits: format.order_bits, restarts, per_frame: 1 })
        };
        found().unwrap_or(DisplayOrder::Unknown)
    }

    fn start<'a>(
        _units: impl Iterator<Item = &'a [u8]>,
        first: &[u8],
    ) -> Result<Option<u8>, CodecError> {
        is_random_access(first).then(|| slice_pps(first)).transpose()
    }
}

fn config(vps: Vec<Bytes>, sps: Vec<Bytes>, pps: Vec<Bytes>) -> Result<H265Config, CodecError> {
    let parsed = Sps::parse(sps.first().map_or(&[], |set| set))?;
    let (_, vps_rate) = parse_vps(vps.first().map_or(&[], |set| set))?;
    Ok(H265Config {
        vps,
        sps,
        pps,
        profile_tier_level: parsed.profile_tier_level,
        chroma_format: parsed.chroma_format,
        bit_depth_luma: parsed.bit_depth_luma,
        bit_depth_chroma: parsed.bit_depth_chroma,
        resolution: parsed.resolution,
        frame_rate: parsed.frame_rate.or(vps_rate),
    })
}

/// A picture parameter set's own id and its SPS's (§7.3.2.3).
fn pps_ids(unit: &[u8]) -> Result<(u8, u8), CodecError> {
    check(unit, nal_type::PPS)?;
    let rbsp = unescape(unit, 32);
    let mut r = BitReader::new(&rbsp, "H.265 PPS");
    r.skip(16)?;
    let id = r.ue_byte("pps_pic_parameter_set_id", 63)?;
    Ok((id, r.ue_byte("pps_seq_parameter_set_id", 15)?))
}
