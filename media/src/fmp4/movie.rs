//! Writes segments as an ordinary MP4 file, in one pass: an `mdat` for each, and `moov` at the end.
//!
//! Edit lists hide the frames before time zero and after the end, which other frames need.

use bytes::{BufMut, Bytes, BytesMut};

use super::boxes::{PutBox, children, find};
use super::fragment::{FLAGS_SYNC, Sample};
use super::samples::Samples;
use crate::time::{ClockRate, MediaTime};

/// The start of every file.
const FILE_TYPE: &[u8] = b"\0\0\0\x18ftypisom\0\0\x02\0isomiso4";

/// An MP4 file in the making. Its durations have 32 bits, which last for 13 hours.
#[derive(Default)]
pub struct Movie {
    tracks: Vec<MovieTrack>,
    written: u64,
}

struct MovieTrack {
    init: Bytes,
    rate: ClockRate,
    /// Decode times on the movie's timeline: of the first sample, and after the last.
    span: (i64, i64),
    samples: Vec<Sample>,
    /// Position in the file and sample count.
    chunks: Vec<(u64, u32)>,
}

impl Movie {
    /// Adds a track with the sample entry of an init section, and returns its index.
    pub fn add_track(&mut self, init: Bytes, rate: ClockRate) -> usize {
        self.tracks.push(MovieTrack {
            init,
            rate,
            span: (0, 0),
            samples: Vec::new(),
            chunks: Vec::new(),
        });
        self.tracks.len() - 1
    }

    /// Adds a segment whose times are `offset` ticks behind the movie's. Returns the file's next bytes.
    pub fn append(&mut self, track: usize, Samples { run, .. }: Samples, offset: i64) -> Bytes {
        let Some(track) = self.tracks.get_mut(track) else { return Bytes::new() };
        let start = run.start as i64 + offset;
        match track.samples.last_mut() {
            Some(last) => {
                // The last sample fills a gap, or yields to an overlap as far as it can.
                let duration =
                    (i64::from(last.duration) + start - track.span.1).clamp(1, i32::MAX.into());
                track.span.1 += duration - i64::from(last.duration);
                last.duration = duration as u32;
            }
            None => track.span = (start, start),
        }
        let mut w = BytesMut::from(if self.written == 0 { FILE_TYPE } else { &[] });
        track.chunks.push((self.written + w.len() as u64 + 8, run.samples.len() as u32));
        track.span.1 += run.samples.iter().map(|sample| i64::from(sample.duration)).sum::<i64>();
        track.samples.extend(run.samples);
        w.boxed(b"mdat", |w| run.payloads.iter().for_each(|payload| w.put_slice(payload)));
        self.written += w.len() as u64;
        w.freeze()
    }

    /// The file's last bytes, for a movie that ends at `end`. `None` without samples, or if an init section is damaged.
    #[must_use]
    pub fn finish(self, end: MediaTime) -> Option<Bytes> {
        let (end, mut w) = (end.to_rate(ClockRate::VIDEO).ticks(), BytesMut::new());
        let header = find(&self.tracks.first()?.init, &[b"moov", b"mvhd"])?;
        let fields =
            [(12, ClockRate::VIDEO.hz()), (16, end as u32), (96, self.tracks.len() as u32 + 1)];
        let tracks = (1..).zip(&self.tracks).filter(|(_, track)| !track.samples.is_empty());
        let tracks: Vec<_> = tracks
            .map(|(id, track)| Some((id, track, find(&track.init, &[b"moov", b"trak"])?)))
            .collect::<Option<_>>()?;
        w.boxed(b"moov", |w| {
            put_changed(w, b"mvhd", header, &fields);
            tracks.iter().for_each(|(id, track, body)| track.put(w, (b"trak", body), (*id, end)));
        });
        (!tracks.is_empty()).then(|| w.freeze())
    }
}

/// Copies a box with some 32-bit fields replaced.
fn put_changed(w: &mut BytesMut, kind: &[u8; 4], body: &[u8], fields: &[(usize, u32)]) {
    let mut body = body.to_vec();
    for (at, value) in fields {
        body.get_mut(*at..at + 4)
            .into_iter()
            .for_each(|field| field.copy_from_slice(&value.to_be_bytes()));
    }
    w.boxed(kind, |w| w.put_slice(&body));
}

/// A full box with a count and rows of 32-bit fields.
fn put_table<const N: usize>(
    w: &mut BytesMut,
    (kind, version): (&[u8; 4], u8),
    rows: impl Iterator<Item = [u32; N]>,
) {
    let rows: Vec<_> = rows.collect();
    w.full(kind, version, 0, |w| {
        w.put_u32(rows.len() as u32);
        rows.as_flattened().iter().for_each(|field| w.put_u32(*field));
    });
}

impl MovieTrack {
    /// Copies a box of the init section, and fills in what that leaves open.
    fn put(&self, w: &mut BytesMut, (kind, body): (&[u8; 4], &[u8]), (id, end): (u32, i64)) {
        match kind {
            b"trak" | b"mdia" | b"minf" => {
                w.boxed(kind, |w| children(body).for_each(|child| self.put(w, child, (id, end))))
            }
            b"tkhd" => {
                put_changed(w, kind, body, &[(12, id), (20, end as u32)]);
                self.put_edits(w, end);
            }
            b"mdhd" => put_changed(w, kind, body, &[(16, (self.span.1 - self.span.0) as u32)]),
            b"stbl" => w.boxed(kind, |w| {
                put_changed(w, b"stsd", find(body, &[b"stsd"]).unwrap_or_default(), &[]);
                self.put_sample_tables(w);
            }),
            _ => put_changed(w, kind, body, &[]),
        }
    }

    fn put_edits(&self, w: &mut BytesMut, end: i64) {
        const NORMAL_RATE: u32 = 0x1_0000;
        let late = MediaTime::new(self.span.0, self.rate)
            .to_rate(ClockRate::VIDEO)
            .ticks()
            .clamp(0, end.max(0));
        let wait = (late > 0).then_some([late as u32, u32::MAX, NORMAL_RATE]);
        let play = [(end - late) as u32, (-self.span.0).max(0) as u32, NORMAL_RATE];
        w.boxed(b"edts", |w| put_table(w, (b"elst", 0), wait.into_iter().chain([play])));
    }

    fn put_sample_tables(&self, w: &mut BytesMut) {
        let runs = |field: fn(&Sample) -> u32| {
            self.samples
                .chunk_by(move |a, b| field(a) == field(b))
                .map(move |run| [run.len() as u32, field(&run[0])])
        };
        put_table(w, (b"stts", 0), runs(|sample| sample.duration));
        if self.samples.iter().any(|sample| sample.composition != 0) {
            let is_signed = self.samples.iter().any(|sample| sample.composition < 0);
            put_table(
                w,
                (b"ctts", is_signed.into()),
                runs(|sample| sample.composition.cast_unsigned()),
            );
        }
        if self.samples.iter().any(|sample| sample.flags != FLAGS_SYNC) {
            let keyframes =
                (1..).zip(&self.samples).filter(|(_, sample)| sample.flags == FLAGS_SYNC);
            put_table(w, (b"stss", 0), keyframes.map(|(number, _)| [number]));
        }
        put_table(
            w,
            (b"stsc", 0),
            (1..).zip(&self.chunks).map(|(number, (_, count))| [number, *count, 1]),
        );
        w.full(b"stsz", 0, 0, |w| {
            [0, self.samples.len() as u32].into_iter().for_each(|field| w.put_u32(field));
            self.samples.iter().for_each(|sample| w.put_u32(sample.size));
        });
        put_table(
            w,
            (b"co64", 0),
            self.chunks.iter().map(|(at, _)| [(at >> 32) as u32, *at as u32]),
        );
    }
}
