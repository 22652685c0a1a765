//! Converts H.264 and H.265 access units to the bus's format, and tracks their parameter sets and
//! the current configuration.

use std::fmt::Debug;
use std::ops::Range;

use bytes::Bytes;

use super::frame_times::DisplayOrder;
use super::nal::{PARAMETER_SETS_MAX, Source, annex_b_units, split_length_prefixed};
use super::{CodecError, check_max};

/// Precedes each NAL unit in Annex B.
const START_CODE: &[u8] = &[0, 0, 0, 1];

/// An access unit in the bus's format.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AccessUnit<C> {
    /// The payload, as documented on [`crate::frame::Frame`]. Empty if the access unit contained no
    /// frame (only parameter sets, for example).
    pub payload: Bytes,
    /// Whether decoding can start here, given the current configuration.
    pub keyframe: bool,
    /// The new configuration, if it changed. Set only on keyframes, so that a new init section
    /// always starts a group.
    pub config_changed: Option<C>,
}

/// Whether a NAL unit contains further units after start codes. Raw bytes in an SEI message can
/// resemble a start code, so a valid NAL header (first bit 0) must follow each.
fn has_embedded_units(unit: &[u8]) -> bool {
    let mut embedded = annex_b_units(unit).peekable();
    embedded.peek().is_some()
        && embedded.all(|unit| unit.first().is_some_and(|first| *first < 0x80))
}

/// How [`AccessUnits`] treats a NAL unit.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum UnitKind {
    /// A parameter set.
    Set,
    /// A coded slice.
    Slice,
    /// Any other unit that is kept.
    Other,
    /// A unit that players do not need; dropped.
    Useless,
}

/// A NAL unit's position in its access unit.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum UnitPosition {
    /// Precedes the slices of its frame; after a slice, it starts the next access unit.
    Prefix,
    /// The first slice of a frame or field.
    First,
    /// Any later slice.
    Continuation,
    /// Does not mark access unit boundaries.
    Anywhere,
}

/// A codec's in-band parameter sets by id, and the classification of its NAL units.
pub trait InBandSets: Clone + Default + Debug {
    /// The configuration that the sets describe.
    type Config: Clone + Debug;

    /// The sets of a configuration.
    ///
    /// # Errors
    /// A set is malformed.
    fn of(config: &Self::Config) -> Result<Self, CodecError>;

    /// The configuration of all sets; `None` while one kind of set is missing.
    fn config(&self) -> Option<Result<Self::Config, CodecError>>;

    /// Stores a NAL unit if it is a parameter set. Returns true if the set is new or differs from
    /// the stored one with the same id.
    ///
    /// # Errors
    /// The parameter set is malformed; it is not stored.
    fn observe(&mut self, unit: &[u8]) -> Result<bool, CodecError>;

    /// Whether exactly this unit is among the sets.
    fn holds(&self, unit: &[u8]) -> bool;

    /// The sets needed by slices that refer to `pps`, plus every other PPS of the same SPS. `None`
    /// while one is missing.
    fn active(&self, pps: u8) -> Option<Self>;

    /// Whether `config`, built from these sets, can decode frames that use `active`: its first SPS
    /// (and VPS) is the active one and it has every active PPS. Extra sets are ignored.
    fn suffice(&self, config: &Self::Config, active: &Self) -> bool;

    /// Classifies a NAL unit.
    fn kind(unit: &[u8]) -> UnitKind;

    /// A NAL unit's position in its access unit. The default assumes one slice per frame.
    fn position(unit: &[u8]) -> UnitPosition {
        match Self::kind(unit) {
            UnitKind::Slice => UnitPosition::First,
            UnitKind::Set | UnitKind::Other => UnitPosition::Prefix,
            UnitKind::Useless => UnitPosition::Anywhere,
        }
    }

    /// Whether a NAL unit signals a gradual recovery point (intra refresh).
    fn recovers_gradually(_unit: &[u8]) -> bool {
        false
    }

    /// The display order of the frame that starts with this slice.
    fn display_order(&self, _slice: &[u8]) -> DisplayOrder {
        DisplayOrder::Unknown
    }

    /// Whether this first slice belongs to a single field.
    fn is_field(&self, _slice: &[u8]) -> bool {
        false
    }

    /// Whether slice `second` belongs to the other field of the frame that `first` starts.
    fn is_second_field(&self, _first: &[u8], _second: &[u8]) -> bool {
        false
    }

    /// The PPS id of the first slice `first`, if decoding can start at its access unit once the
    /// sets are known. `units` are all NAL units of the access unit.
    ///
    /// # Errors
    /// The slice header is malformed.
    fn start<'a>(
        units: impl Iterator<Item = &'a [u8]>,
        first: &[u8],
    ) -> Result<Option<u8>, CodecError>;
}

/// Converts one track's access units.
///
/// Parameter sets that are part of the configuration are removed from the payload. A change takes
/// effect at the next keyframe; changed sets that arrive before it stay in the payload.
#[derive(Debug)]
pub struct AccessUnits<S: InBandSets> {
    sets: S,
    config: Option<S::Config>,
    /// The sets of `config`.
    config_sets: S,
    /// The last keyframe's PPS id, unless a set has changed since: `config` is valid for it.
    checked_pps: Option<u8>,
    /// Gradual recovery points since the last keyframe.
    gradual_recoveries: u32,
    /// See [`Self::lacks_sets`].
    lacks_sets: bool,
    units: Vec<Range<usize>>,
}

/// Gradual recovery points without a keyframe in between that indicate intra refresh.
const INTRA_REFRESH_MIN: u32 = 2;

impl<S: InBandSets> Default for AccessUnits<S> {
    fn default() -> Self {
        let (sets, config_sets) = (S::default(), S::default());
        Self {
            sets,
            config: None,
            config_sets,
            checked_pps: None,
            gradual_recoveries: 0,
            lacks_sets: false,
            units: Vec::new(),
        }
    }
}

impl<S: InBandSets> AccessUnits<S> {
    /// Creates a converter without parameter sets.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets an out-of-band configuration (`avcC` or `hvcC`); in-band sets are added to it. The next
    /// keyframe does not report it again.
    ///
    /// # Errors
    /// A parameter set is malformed.
    pub fn set_config(&mut self, config: S::Config) -> Result<(), CodecError> {
        self.sets = S::of(&config)?;
        self.config_sets = self.sets.clone();
        self.config = Some(config);
        self.checked_pps = None;
        Ok(())
    }

    /// Whether the encoder uses intra refresh instead of keyframes, so that viewers cannot join.
    #[must_use]
    pub fn has_intra_refresh(&self) -> bool {
        self.gradual_recoveries >= INTRA_REFRESH_MIN
    }

    /// Whether the last keyframe was useless, because its parameter sets are missing or malformed.
    #[must_use]
    pub fn lacks_sets(&self) -> bool {
        self.lacks_sets
    }

    /// The current configuration.
    #[must_use]
    pub fn config(&self) -> Option<&S::Config> {
        self.config.as_ref()
    }

    /// Adds an out-of-band parameter set; the next keyframe reports it.
    ///
    /// # Errors
    /// It is malformed.
    pub fn add_set(&mut self, unit: &[u8]) -> Result<(), CodecError> {
        if self.sets.observe(unit)? {
            self.checked_pps = None;
        }
        Ok(())
    }

    /// Converts an Annex B access unit; the payload is copied once.
    ///
    /// # Errors
    /// A parameter set is malformed, or there are too many sets or NAL units. The access unit is
    /// dropped; the converter remains usable.
    pub fn annex_b(&mut self, data: &[u8]) -> Result<AccessUnit<S::Config>, CodecError> {
        let source = Source::AnnexB(data);
        source.split(&mut self.units)?;
        self.finish(source)
    }

    /// Converts a length-prefixed access unit. The payload is shared if the prefixes have four
    /// bytes and the kept units are contiguous; otherwise it is copied once.
    ///
    /// Some encoders put several NAL units, separated by start codes, under one length prefix (an
    /// SEI message and a slice, for example). These are split if no slice is found otherwise.
    ///
    /// # Errors
    /// As [`Self::annex_b`], or the lengths do not fit the data.
    pub fn length_prefixed(
        &mut self,
        data: &Bytes,
        length_size: u8,
    ) -> Result<AccessUnit<S::Config>, CodecError> {
        match self.split_embedded(data, length_size)? {
            Some(annex_b) => self.annex_b(&annex_b),
            None => self.finish(Source::LengthPrefixed(data, length_size)),
        }
    }

    /// The access unit as Annex B, if one length prefix covers several NAL units: see
    /// [`Self::length_prefixed`].
    pub(super) fn split_embedded(
        &mut self,
        data: &Bytes,
        length_size: u8,
    ) -> Result<Option<Vec<u8>>, CodecError> {
        split_length_prefixed(data, length_size, &mut self.units)?;
        let units = || self.units.iter().filter_map(|range| data.get(range.clone()));
        if units().any(|unit| S::kind(unit) == UnitKind::Slice) || !units().any(has_embedded_units)
        {
            return Ok(None);
        }
        let mut annex_b = Vec::with_capacity(data.len() + START_CODE.len() * self.units.len());
        units().for_each(|unit| annex_b.extend([START_CODE, unit].concat()));
        Ok(Some(annex_b))
    }

    /// Splits `source` and returns its first slice if it contains exactly one frame or field.
    pub(super) fn single_frame(
        &mut self,
        source: Source<'_>,
    ) -> Result<Option<Range<usize>>, CodecError> {
        source.split(&mut self.units)?;
        let mut first = None;
        for range in &self.units {
            let position =
                source.data().get(range.clone()).map_or(UnitPosition::Anywhere, S::position);
            match (position, &first) {
                (UnitPosition::First, None) => first = Some(range.clone()),
                (UnitPosition::Continuation, None)
                | (UnitPosition::First | UnitPosition::Prefix, Some(_)) => {
                    return Ok(None);
                }
                _ => {}
            }
        }
        Ok(first)
    }

    /// The NAL units of `source`, which must be the last one split.
    pub(super) fn units_of<'a>(&self, source: Source<'a>) -> impl Iterator<Item = &'a [u8]> {
        self.units.iter().filter_map(move |range| source.data().get(range.clone()))
    }

    /// Converts `source`, which must be the last one split.
    pub(super) fn finish(
        &mut self,
        source: Source<'_>,
    ) -> Result<AccessUnit<S::Config>, CodecError> {
        let data = source.data();
        let units = || self.units.iter().filter_map(|range| data.get(range.clone()));
        let sets = units().filter(|unit| S::kind(unit) == UnitKind::Set).count();
        check_max("parameter sets in an access unit", sets, PARAMETER_SETS_MAX)?;
        for unit in units() {
            if self.sets.observe(unit).inspect_err(|_| self.lacks_sets = self.config.is_none())? {
                self.checked_pps = None;
            }
        }
        let Some(first) = units().find(|unit| S::kind(unit) == UnitKind::Slice) else {
            return Ok(AccessUnit { payload: Bytes::new(), keyframe: false, config_changed: None });
        };
        let pps = S::start(units(), first)?;
        self.gradual_recoveries = match pps {
            Some(_) => 0,
            None => {
                self.gradual_recoveries.saturating_add(units().any(S::recovers_gradually).into())
            }
        };
        let mut keyframe = pps.is_some();
        let mut config_changed = None;
        if let Some(pps) = pps
            && self.checked_pps != Some(pps)
        {
            let active = self.sets.active(pps);
            keyframe = active.is_some();
            self.lacks_sets = !keyframe;
            if let Some(active) = active {
                config_changed = self.update_config(active)?;
                self.checked_pps = Some(pps);
            }
        }
        let payload = source.join(&self.units, |unit| match S::kind(unit) {
            UnitKind::Set => !self.config_sets.holds(unit),
            UnitKind::Slice | UnitKind::Other => true,
            UnitKind::Useless => false,
        })?;
        Ok(AccessUnit { payload, keyframe, config_changed })
    }

    /// Updates the configuration to cover the `active` sets; returns it if it changed.
    fn update_config(&mut self, active: S) -> Result<Option<S::Config>, CodecError> {
        if self.config.as_ref().is_some_and(|config| self.config_sets.suffice(config, &active)) {
            return Ok(None);
        }
        let changed = active.config().transpose()?;
        self.config.clone_from(&changed);
        self.config_sets = active;
        Ok(changed)
    }
}
