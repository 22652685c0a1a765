//! The times and sizes of a segment's samples, and a compact form in which to store them.

use super::fragment::{FLAGS_NON_SYNC, FLAGS_SYNC, Sample};

/// Bits beside a stored size: the sample is a keyframe; its duration and composition offset follow.
const IS_KEYFRAME: u64 = 1;
const HAS_TIMES: u64 = 2;

/// What an MP4 file's index needs of a segment. Times are in ticks of its track.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SampleTable {
    /// The first sample's decode time.
    pub(super) start: i64,
    pub(super) samples: Vec<Sample>,
}

/// Each sample's presentation time, in decode order.
pub(super) fn shown(start: i64, samples: &[Sample]) -> impl Iterator<Item = i64> {
    samples.iter().scan(start, |decoded, sample| {
        let shown = *decoded + i64::from(sample.composition);
        *decoded += i64::from(sample.duration);
        Some(shown)
    })
}

/// How many samples must be decoded to show those before `time`; one at least.
pub(super) fn needed_before(shown: impl Iterator<Item = i64>, time: i64) -> usize {
    shown.enumerate().filter(|(_, shown)| *shown < time).last().map_or(1, |(at, _)| at + 1)
}

impl SampleTable {
    /// Each sample's presentation time, in decode order.
    pub fn shown(&self) -> impl Iterator<Item = i64> {
        shown(self.start, &self.samples)
    }

    /// The sum of the samples' durations.
    #[must_use]
    pub fn duration(&self) -> i64 {
        self.samples.iter().map(|sample| i64::from(sample.duration)).sum()
    }

    /// The sum of their sizes.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.samples.iter().map(|sample| u64::from(sample.size)).sum()
    }

    /// Keeps what is needed to show the samples before `time`, and the first in any case.
    pub fn truncate(&mut self, time: i64) {
        self.samples.truncate(needed_before(self.shown(), time));
    }

    /// The stored form, of about three bytes a sample. It must keep opening.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let (mut out, mut last) = (Vec::new(), None);
        put_number(&mut out, self.start.cast_unsigned());
        for sample in &self.samples {
            let times = (sample.duration, sample.composition);
            let has_times = last.replace(times) != Some(times);
            let is_keyframe = sample.flags == FLAGS_SYNC;
            let flags = u64::from(has_times) * HAS_TIMES + u64::from(is_keyframe) * IS_KEYFRAME;
            put_number(&mut out, u64::from(sample.size) << 2 | flags);
            if has_times {
                put_number(&mut out, sample.duration.into());
                put_number(&mut out, sample.composition.cast_unsigned().into());
            }
        }
        out
    }

    /// Reverses [`Self::encode`]; `None` if `bytes` are damaged.
    #[must_use]
    pub fn decode(mut bytes: &[u8]) -> Option<Self> {
        let start = take_number(&mut bytes).filter(|start| *start < 1 << 62)?.cast_signed();
        let (mut samples, mut times) = (Vec::new(), None);
        while !bytes.is_empty() {
            let first = take_number(&mut bytes)?;
            if first & HAS_TIMES != 0 {
                let mut next = || u32::try_from(take_number(&mut bytes)?).ok();
                times = Some((next()?, next()?.cast_signed()));
            }
            let (duration, composition) = times?;
            let flags = if first & IS_KEYFRAME == 0 { FLAGS_NON_SYNC } else { FLAGS_SYNC };
            let size = u32::try_from(first >> 2).ok()?;
            samples.push(Sample { duration, size, flags, composition });
        }
        (!samples.is_empty()).then_some(Self { start, samples })
    }
}

/// LEB128.
fn put_number(out: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

fn take_number(bytes: &mut &[u8]) -> Option<u64> {
    let mut number = 0;
    for shift in (0..64).step_by(7) {
        let byte = *bytes.split_off_first()?;
        number |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(number);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::testing::torture;

    #[test]
    fn the_stored_form_stays_as_it_is_and_damage_is_no_panic() {
        let sample =
            |size, flags, composition| Sample { duration: 3_000, size, flags, composition };
        let samples = vec![
            sample(200, FLAGS_SYNC, 0),
            sample(9, FLAGS_NON_SYNC, 0),
            sample(1, FLAGS_NON_SYNC, -1),
        ];
        let table = SampleTable { start: 5, samples };
        let stored = [5, 163, 6, 184, 23, 0, 36, 6, 184, 23, 255, 255, 255, 255, 15];
        assert_eq!(table.encode(), stored);
        assert_eq!(SampleTable::decode(&stored), Some(table));
        torture(&stored, |bytes| drop(SampleTable::decode(bytes)));
    }
}
