//! Reads a segment that this module has written back into its samples, to cut it or to put it in a file.

use bytes::{Buf as _, Bytes};

use super::boxes::{children, find};
use super::emsg::is_event_box;
use super::fragment::{
    FLAGS_SYNC, Run, Sample, TFHD_DEFAULT_DURATION, TFHD_DEFAULT_FLAGS, TFHD_DEFAULT_SIZE,
    TRUN_COMPOSITION, TRUN_DATA_OFFSET, TRUN_DURATION, TRUN_FIRST_FLAGS, TRUN_FLAGS, TRUN_SIZE,
};
use super::sample_table::{self, SampleTable};

/// The samples of a segment, at least one. Times are in ticks of its track.
pub struct Samples {
    sequence_number: u32,
    event_boxes: Vec<u8>,
    /// With one payload for each sample.
    pub(super) run: Run,
}

impl Samples {
    /// `None` if `segment` is damaged or encrypted.
    #[must_use]
    pub fn parse(segment: &Bytes) -> Option<Self> {
        let run = Run { start: 0, samples: Vec::new(), payloads: Vec::new(), payload_bytes: 0 };
        let (mut read, mut boxes, mut size) =
            (Self { sequence_number: 0, event_boxes: Vec::new(), run }, children(segment), 0);
        while let Some((kind, body)) = boxes.next() {
            if is_event_box(kind) {
                read.event_boxes.extend_from_slice(segment.get(size..size + 8 + body.len())?);
            } else {
                let (b"moof", (b"mdat", mdat)) = (kind, boxes.next()?) else { return None };
                read.add(body, segment.slice_ref(mdat))?;
                size += 8 + mdat.len();
            }
            size += 8 + body.len();
        }
        (size == segment.len() && !read.run.samples.is_empty()).then_some(read)
    }

    fn add(&mut self, moof: &[u8], mut data: Bytes) -> Option<()> {
        let traf = find(moof, &[b"traf"]).filter(|traf| find(traf, &[b"senc"]).is_none())?;
        let start =
            find(traf, &[b"tfdt"])?.get(4..)?.try_get_u64().ok().filter(|it| *it < 1 << 62)?;
        let end = self.end();
        match self.run.samples.last_mut() {
            // A pause between two parts.
            Some(last) => {
                last.duration = u32::try_from(i64::from(last.duration) + start as i64 - end).ok()?
            }
            None => {
                (self.run.start, self.sequence_number) =
                    (start, find(moof, &[b"mfhd"])?.get(4..)?.try_get_u32().ok()?)
            }
        }
        let (mut header, mut rows) = (find(traf, &[b"tfhd"])?, find(traf, &[b"trun"])?);
        let field = |bytes: &mut &[u8], is_present: bool, default| {
            if is_present { bytes.try_get_u32().ok() } else { Some(default) }
        };
        let (defaults, _track) = (header.try_get_u32().ok()?, header.try_get_u32().ok()?);
        let [duration, size, flags] =
            [TFHD_DEFAULT_DURATION, TFHD_DEFAULT_SIZE, TFHD_DEFAULT_FLAGS]
                .map(|flag| field(&mut header, defaults & flag != 0, 0));
        let (columns, count) = (rows.try_get_u32().ok()?, rows.try_get_u32().ok()?);
        field(&mut rows, columns & TRUN_DATA_OFFSET != 0, 0)?;
        let first_flags = field(&mut rows, columns & TRUN_FIRST_FLAGS != 0, flags?)?;
        for index in 0..count.min(data.len() as u32) {
            let sample = Sample {
                duration: field(&mut rows, columns & TRUN_DURATION != 0, duration?)?,
                size: field(&mut rows, columns & TRUN_SIZE != 0, size?)?,
                flags: field(
                    &mut rows,
                    columns & TRUN_FLAGS != 0,
                    if index == 0 { first_flags } else { flags? },
                )?,
                composition: field(&mut rows, columns & TRUN_COMPOSITION != 0, 0)?.cast_signed(),
            };
            self.run.payloads.push(
                (data.len() >= sample.size as usize)
                    .then(|| data.split_to(sample.size as usize))?,
            );
            self.run.payload_bytes = self.run.payload_bytes.checked_add(sample.size)?;
            self.run.samples.push(sample);
        }
        Some(())
    }

    /// Each sample's presentation time, in decode order.
    pub fn shown(&self) -> impl Iterator<Item = i64> {
        sample_table::shown(self.run.start as i64, &self.run.samples)
    }

    /// The sum of the samples' durations.
    #[must_use]
    pub fn duration(&self) -> i64 {
        self.run.samples.iter().map(|sample| i64::from(sample.duration)).sum()
    }

    fn end(&self) -> i64 {
        self.run.start as i64 + self.duration()
    }

    /// Keeps what is needed to show the samples before `time`, and the first in any case.
    pub fn truncate(&mut self, time: i64) {
        let count = sample_table::needed_before(self.shown(), time);
        self.run.samples.truncate(count);
        self.run.payloads.truncate(count);
        self.run.payload_bytes = self.run.samples.iter().map(|sample| sample.size).sum();
    }

    /// `count` keyframes of `duration` each with this payload, from the decode time `start` on.
    /// `None` if that is no sample, or too large.
    #[must_use]
    pub fn repeat(payload: Bytes, start: u64, count: usize, duration: u32) -> Option<Self> {
        let size = u32::try_from(payload.len()).ok()?;
        let payload_bytes = size.checked_mul(count.try_into().ok()?)?;
        let samples = vec![Sample { duration, size, flags: FLAGS_SYNC, composition: 0 }; count];
        let run = Run { start, samples, payloads: vec![payload; count], payload_bytes };
        (count > 0).then_some(Self { sequence_number: 0, event_boxes: Vec::new(), run })
    }

    /// Like [`Self::repeat`], with the first sample. `None` unless that is a keyframe.
    #[must_use]
    pub fn repeat_first(&self, start: u64, count: usize, duration: u32) -> Option<Self> {
        let first = self.run.samples.first().filter(|first| first.flags == FLAGS_SYNC)?;
        let mut repeated =
            Self::repeat(self.run.payloads.first()?.clone(), start, count, duration)?;
        for sample in &mut repeated.run.samples {
            sample.composition = first.composition;
        }
        Some(repeated)
    }

    /// The samples without their payloads.
    #[must_use]
    pub fn table(&self) -> SampleTable {
        SampleTable { start: self.run.start as i64, samples: self.run.samples.clone() }
    }

    /// Each sample's payload.
    #[must_use]
    pub fn payloads(&self) -> &[Bytes] {
        &self.run.payloads
    }

    /// The samples as one fragment, after the segment's events.
    #[must_use]
    pub fn into_fragment(self) -> Option<Bytes> {
        let fragment = self.run.into_fragment(self.sequence_number, (&[], &[])).ok()?;
        Some([&self.event_boxes[..], &fragment.to_bytes()].concat().into())
    }
}
