//! Fragments: `moof` and the `mdat` header, followed by payloads shared with the bus.

use bytes::{BufMut, Bytes, BytesMut};

use super::boxes::PutBox;
use super::{Fmp4Error, TRACK_ID};
use crate::codec::{Codec, MediaKind};
use crate::frame::Frame;
use crate::track::TrackConfig;

/// A fragment as a list of shared byte ranges: `head`, then every payload in order.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Fragment {
    /// `moof` and the 8-byte `mdat` header.
    pub head: Bytes,
    /// The samples, shared with the bus, and the parameter sets before each keyframe.
    pub payloads: Vec<Bytes>,
    /// Total size in bytes.
    pub len: usize,
}

impl Fragment {
    /// All byte ranges in order.
    pub fn chunks(&self) -> impl Iterator<Item = &Bytes> {
        std::iter::once(&self.head).chain(&self.payloads)
    }

    /// Copies the fragment into one buffer.
    #[must_use]
    pub fn to_bytes(&self) -> Bytes {
        let mut out = Vec::with_capacity(self.len);
        self.chunks().for_each(|chunk| out.extend_from_slice(chunk));
        out.into()
    }
}

/// `sample_depends_on` 2: depends on no other sample.
pub(super) const FLAGS_SYNC: u32 = 0x0200_0000;
/// `sample_depends_on` 1, `sample_is_non_sync_sample`.
pub(super) const FLAGS_NON_SYNC: u32 = 0x0101_0000;

pub(super) const TFHD_DEFAULT_DURATION: u32 = 0x00_0008;
pub(super) const TFHD_DEFAULT_SIZE: u32 = 0x00_0010;
pub(super) const TFHD_DEFAULT_FLAGS: u32 = 0x00_0020;
const TFHD_DEFAULT_BASE_IS_MOOF: u32 = 0x02_0000;

pub(super) const TRUN_DATA_OFFSET: u32 = 0x0001;
pub(super) const TRUN_FIRST_FLAGS: u32 = 0x0004;
pub(super) const TRUN_DURATION: u32 = 0x0100;
pub(super) const TRUN_SIZE: u32 = 0x0200;
pub(super) const TRUN_FLAGS: u32 = 0x0400;
pub(super) const TRUN_COMPOSITION: u32 = 0x0800;

/// Header of `mdat`.
const MDAT_HEADER_BYTES: u32 = 8;
/// `moof`, `mfhd`, `traf`, `tfhd` with only default flags, `tfdt`, `trun` without rows.
const MOOF_BYTES_MIN: usize = 8 + 16 + 8 + 20 + 20 + 20;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Sample {
    pub(super) duration: u32,
    pub(super) size: u32,
    pub(super) flags: u32,
    pub(super) composition: i32,
}

/// The samples of a fragment.
pub(super) struct Run {
    /// The first one's decode time.
    pub(super) start: u64,
    pub(super) samples: Vec<Sample>,
    pub(super) payloads: Vec<Bytes>,
    pub(super) payload_bytes: u32,
}

impl Run {
    /// The fragment, with further boxes at the end of `traf` and at the end of `moof`.
    pub(super) fn into_fragment(
        self,
        sequence_number: u32,
        more: (&[u8], &[u8]),
    ) -> Result<Fragment, Fmp4Error> {
        let head = head(sequence_number, &self, more)?;
        let len = head.len() + self.payload_bytes as usize;
        Ok(Fragment { head, payloads: self.payloads, len })
    }

    /// The size of its `moof` without further boxes.
    pub(super) fn moof_bytes(&self) -> usize {
        self.samples
            .first()
            .map_or(0, |first| Columns::of(first, &self.samples).moof_bytes(self.samples.len()))
    }
}

/// Builds one fragment from consecutive `frames`. The same frames and number always produce the
/// same bytes. Payloads are shared, not copied.
///
/// H.264 and H.265 keyframes start with their parameter sets, for players that read only a stream's
/// first init section.
///
/// The caller derives `sequence_number` (for `mfhd`) from the group and part numbers. The decoding
/// time is written unchanged; `trun` columns that are equal for all samples become defaults in
/// `tfhd`.
///
/// # Errors
/// There are no frames, a DTS is negative or discontinuous, a clock rate differs from the track's,
/// or a value does not fit its field.
pub fn fragment<'a, F>(
    sequence_number: u32,
    frames: F,
    config: &TrackConfig,
) -> Result<Fragment, Fmp4Error>
where
    F: IntoIterator<Item = &'a Frame>,
{
    run(frames, config)?.into_fragment(sequence_number, (&[], &[]))
}

pub(super) fn run<'a>(
    frames: impl IntoIterator<Item = &'a Frame>,
    config: &TrackConfig,
) -> Result<Run, Fmp4Error> {
    let kind = config.codec.kind();
    let (mut samples, mut payloads) = (Vec::new(), Vec::new());
    let (mut start, mut end) = (0u64, 0i64);
    let mut payload_bytes = 0u32;
    for (index, frame) in frames.into_iter().enumerate() {
        if frame.dts.rate() != config.rate {
            return Err(Fmp4Error::Rate { index, got: frame.dts.rate(), want: config.rate });
        }
        let dts = frame.dts.ticks();
        if index == 0 {
            start = u64::try_from(dts).map_err(|_| Fmp4Error::NegativeTime(dts))?;
        } else if dts != end {
            return Err(Fmp4Error::Gap { index, got: dts, want: end });
        }
        let sets = if frame.keyframe { parameter_sets(&config.codec) } else { Bytes::new() };
        let sample = sample(index, frame, sets.len(), kind)?;
        end = dts.saturating_add(i64::from(sample.duration));
        payload_bytes = payload_bytes.checked_add(sample.size).ok_or(Fmp4Error::TooLarge)?;
        samples.push(sample);
        payloads.extend([sets, frame.payload.clone()].into_iter().filter(|it| !it.is_empty()));
    }
    Ok(Run { start, samples, payloads, payload_bytes })
}

/// The codec's parameter sets as length-prefixed NAL units; empty if it has none.
fn parameter_sets(codec: &Codec) -> Bytes {
    let sets: [&[Bytes]; 3] = match codec {
        Codec::H264(config) => [&[], &config.sps, &config.pps],
        Codec::H265(config) => [&config.vps, &config.sps, &config.pps],
        _ => return Bytes::new(),
    };
    let mut out = Vec::new();
    for set in sets.into_iter().flatten() {
        out.extend_from_slice(&u32::try_from(set.len()).unwrap_or(0).to_be_bytes());
        out.extend_from_slice(set);
    }
    out.into()
}

fn sample(
    index: usize,
    frame: &Frame,
    set_bytes: usize,
    kind: MediaKind,
) -> Result<Sample, Fmp4Error> {
    let range = |field, value| Fmp4Error::Range { index, field, value };
    let duration = frame.duration.ticks();
    let composition = frame.pts.since(frame.dts).ticks();
    let sync = frame.keyframe || kind == MediaKind::Audio;
    Ok(Sample {
        duration: u32::try_from(duration).map_err(|_| range("duration", duration))?,
        size: u32::try_from(set_bytes + frame.payload.len()).map_err(|_| Fmp4Error::TooLarge)?,
        flags: if sync { FLAGS_SYNC } else { FLAGS_NON_SYNC },
        composition: i32::try_from(composition)
            .map_err(|_| range("composition offset", composition))?,
    })
}

/// The columns of `trun`, and the defaults that replace the others.
struct Columns {
    trun: u32,
    default_duration: Option<u32>,
    default_size: Option<u32>,
    default_flags: u32,
}

impl Columns {
    fn of(first: &Sample, samples: &[Sample]) -> Self {
        let rest = samples.get(1..).unwrap_or(&[]);
        let mut trun = TRUN_DATA_OFFSET;
        let uniform = |field: fn(&Sample) -> u32, flag: u32, trun: &mut u32| {
            if rest.iter().all(|sample| field(sample) == field(first)) {
                return Some(field(first));
            }
            *trun |= flag;
            None
        };
        let default_duration = uniform(|sample| sample.duration, TRUN_DURATION, &mut trun);
        let default_size = uniform(|sample| sample.size, TRUN_SIZE, &mut trun);
        let default_flags = rest.first().unwrap_or(first).flags;
        if rest.iter().any(|sample| sample.flags != default_flags) {
            trun |= TRUN_FLAGS;
        } else if first.flags != default_flags {
            trun |= TRUN_FIRST_FLAGS;
        }
        if samples.iter().any(|sample| sample.composition != 0) {
            trun |= TRUN_COMPOSITION;
        }
        Self { trun, default_duration, default_size, default_flags }
    }

    fn moof_bytes(&self, samples: usize) -> usize {
        let defaults = [self.default_duration, self.default_size];
        let optional =
            defaults.iter().flatten().count() + usize::from(self.trun & TRUN_FIRST_FLAGS != 0);
        MOOF_BYTES_MIN + 4 * optional + self.row_bytes() * samples
    }

    fn row_bytes(&self) -> usize {
        4 * (self.trun & (TRUN_DURATION | TRUN_SIZE | TRUN_FLAGS | TRUN_COMPOSITION)).count_ones()
            as usize
    }
}

fn head(
    sequence_number: u32,
    Run { start, samples, payload_bytes, .. }: &Run,
    (in_traf, in_moof): (&[u8], &[u8]),
) -> Result<Bytes, Fmp4Error> {
    let first = samples.first().ok_or(Fmp4Error::Empty)?;
    let count = u32::try_from(samples.len()).map_err(|_| Fmp4Error::TooLarge)?;
    let mdat_bytes = payload_bytes.checked_add(MDAT_HEADER_BYTES).ok_or(Fmp4Error::TooLarge)?;
    let columns = Columns::of(first, samples);
    let moof_bytes = columns.moof_bytes(samples.len()) + in_traf.len() + in_moof.len();
    let data_offset = i32::try_from(moof_bytes)
        .ok()
        .and_then(|bytes| bytes.checked_add(MDAT_HEADER_BYTES as i32))
        .ok_or(Fmp4Error::TooLarge)?;

    let mut w = BytesMut::with_capacity(moof_bytes + MDAT_HEADER_BYTES as usize);
    w.boxed(b"moof", |w| {
        w.full(b"mfhd", 0, 0, |w| w.put_u32(sequence_number));
        w.boxed(b"traf", |w| {
            track_fragment_header(w, &columns);
            w.full(b"tfdt", 1, 0, |w| w.put_u64(*start));
            w.full(b"trun", 1, columns.trun, |w| {
                w.put_u32(count);
                w.put_i32(data_offset);
                if columns.trun & TRUN_FIRST_FLAGS != 0 {
                    w.put_u32(first.flags);
                }
                samples.iter().for_each(|sample| row(w, columns.trun, sample));
            });
            w.put_slice(in_traf);
        });
        w.put_slice(in_moof);
    });
    debug_assert_eq!(w.len(), moof_bytes);
    w.put_u32(mdat_bytes);
    w.put_slice(b"mdat");
    Ok(w.freeze())
}

/// A fragment without samples, which fits any track at any time.
#[must_use]
pub fn empty_fragment() -> Bytes {
    // VLC looks 32 bytes ahead at each box, and takes a shorter rest for the end of the stream.
    const PADDING_BYTES: usize = 32;
    let mut w = BytesMut::new();
    w.boxed(b"moof", |w| {
        w.full(b"mfhd", 0, 0, |w| w.put_u32(0));
        w.boxed(b"traf", |w| {
            w.full(b"tfhd", 0, TFHD_DEFAULT_BASE_IS_MOOF, |w| w.put_u32(TRACK_ID));
            w.full(b"trun", 0, 0, |w| w.put_u32(0));
        });
    });
    w.boxed(b"mdat", |w| w.put_bytes(0, PADDING_BYTES));
    w.freeze()
}

fn track_fragment_header(w: &mut BytesMut, columns: &Columns) {
    let mut flags = TFHD_DEFAULT_BASE_IS_MOOF | TFHD_DEFAULT_FLAGS;
    if columns.default_duration.is_some() {
        flags |= TFHD_DEFAULT_DURATION;
    }
    if columns.default_size.is_some() {
        flags |= TFHD_DEFAULT_SIZE;
    }
    w.full(b"tfhd", 0, flags, |w| {
        w.put_u32(TRACK_ID);
        if let Some(duration) = columns.default_duration {
            w.put_u32(duration);
        }
        if let Some(size) = columns.default_size {
            w.put_u32(size);
        }
        w.put_u32(columns.default_flags);
    });
}

fn row(w: &mut BytesMut, columns: u32, sample: &Sample) {
    if columns & TRUN_DURATION != 0 {
        w.put_u32(sample.duration);
    }
    if columns & TRUN_SIZE != 0 {
        w.put_u32(sample.size);
    }
    if columns & TRUN_FLAGS != 0 {
        w.put_u32(sample.flags);
    }
    if columns & TRUN_COMPOSITION != 0 {
        w.put_i32(sample.composition);
    }
}

/// The decode time of the first frame, from the start of a fragment that [`fragment`] wrote.
#[must_use]
pub fn decode_time(fragment: &[u8]) -> Option<u64> {
    // Skips the header of `moof`, `mfhd`, and the header of `traf`; then `tfhd`.
    let tfhd = fragment.get(8 + 16 + 8..)?;
    let tfdt = tfhd.get(u32::from_be_bytes(*tfhd.first_chunk()?).try_into().ok()?..)?;
    let time = tfdt.get(4..)?.strip_prefix(b"tfdt\x01\0\0\0")?;
    Some(u64::from_be_bytes(*time.first_chunk()?))
}
