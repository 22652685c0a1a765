//! The layout of recordings in storage, and their index.
//!
//! ```text
//! STREAM/-/RECORDING/video/init-7.mp4
//! STREAM/-/RECORDING/video/12.m4s
//! STREAM/-/RECORDING/audio-2/12.m4s
//! STREAM/-/RECORDING/index/MILLISECONDS-WRITER.json
//! STREAM/-/RECORDING/samples/MILLISECONDS-WRITER.bin
//! ```
//!
//! An index file lists up to five minutes, from the date in its name on, and has one writer. It lists only
//! what is stored. Two files may list the same segment. Released formats must keep opening.

use std::fmt;
use std::ops::Deref;
use std::sync::Arc;

use headwater_media::captions::CaptionTracks;
use headwater_media::{Language, StreamName, WallTime};
use object_store::path::Path;
use serde::{Deserialize, Serialize};
use time::{Date, Month};

pub(crate) const CHUNK_MICROS: i64 = 300_000_000;
/// Dates come in milliseconds, so a frame this shortly before one counts as at it.
pub(crate) const ROUNDING_MICROS: i64 = 1_000;

/// Beyond what any segment has, and small enough that sums and products do not overflow.
const TIME_MAX: u64 = 1 << 58;
const LENGTH_MAX: u64 = 1 << 39;
const RATE_MAX: u32 = 1 << 23;

/// A recording's name: when it began, as `20270131T200000.123Z`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub struct RecordingId(i64);

impl RecordingId {
    /// That of a recording that begins at `time`.
    #[must_use]
    pub fn at(time: WallTime) -> Self {
        Self(time.micros() / 1_000)
    }

    /// Reverses `to_string`.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let number = |range: std::ops::Range<usize>| text.get(range)?.parse::<u16>().ok();
        let two = |at: usize| number(at..at + 2).map(|it| it as u8);
        let date =
            Date::from_calendar_date(number(0..4)?.into(), Month::try_from(two(4)?).ok()?, two(6)?)
                .ok()?;
        let time =
            date.with_hms_milli(two(9)?, two(11)?, two(13)?, number(16..19)?).ok()?.assume_utc();
        Some(Self((time.unix_timestamp_nanos() / 1_000_000) as i64))
            .filter(|id| id.to_string() == text)
    }

    pub(crate) fn micros(self) -> i64 {
        self.0 * 1_000
    }
}

impl fmt::Display for RecordingId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&WallTime(self.micros()).to_rfc3339_millis().replace(['-', ':'], ""))
    }
}

/// The kinds of tracks that are recorded.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum TrackKind {
    /// The publisher's first video track.
    Video,
    /// Its audio; where one track is meant, the first.
    Audio,
}

impl TrackKind {
    /// Both.
    pub const ALL: [Self; 2] = [Self::Video, Self::Audio];

    /// The track's name.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        if self == Self::Video { "video" } else { "audio" }
    }
}

/// A recorded track. It has the name of the published one, such as `audio` or `audio-2`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) struct Track {
    is_audio: bool,
    /// The number in its name, or 0.
    number: u8,
}

impl Track {
    pub(crate) const VIDEO: Self = Self { is_audio: false, number: 0 };
    pub(crate) const AUDIO: Self = Self { is_audio: true, number: 0 };

    /// Reverses `to_string`.
    pub(crate) fn parse(name: &str) -> Option<Self> {
        let track = match name.strip_prefix("audio-") {
            Some(number) => Self { is_audio: true, number: number.parse().ok()? },
            None => Self { is_audio: name == "audio", number: 0 },
        };
        (track.to_string() == name).then_some(track)
    }

    pub(crate) fn kind(self) -> TrackKind {
        if self.is_audio { TrackKind::Audio } else { TrackKind::Video }
    }

    pub(crate) fn number(self) -> u8 {
        self.number
    }

    pub(crate) fn segment_file(self, seq: u64) -> String {
        format!("{self}/{seq}.m4s")
    }
}

impl From<TrackKind> for Track {
    fn from(kind: TrackKind) -> Self {
        Self { is_audio: kind == TrackKind::Audio, number: 0 }
    }
}

impl fmt::Display for Track {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.kind().as_str())?;
        if self.number == 0 { Ok(()) } else { write!(f, "-{}", self.number) }
    }
}

/// What consecutive segments of a track have in common.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Format {
    pub(crate) track: TrackKind,
    /// See [`Track::number`].
    #[serde(default, skip_serializing_if = "is_zero")]
    pub(crate) number: u8,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) language: Option<String>,
    /// The `n` of `init-{n}.mp4`.
    pub(crate) init: u32,
    /// Ticks per second.
    pub(crate) rate: u32,
    pub(crate) codecs: String,
    /// Width and height, or sample rate and channels.
    pub(crate) shape: (u32, u32),
    /// The `EXT-X-KEY` lines of encrypted segments.
    pub(crate) keys: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) captions: Option<Box<CaptionTracks>>,
}

fn is_zero(number: &u8) -> bool {
    *number == 0
}

/// Times are in microseconds.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Segment {
    pub(crate) seq: u64,
    pub(crate) discontinuity: u64,
    /// That of its first frame, since 1970.
    pub(crate) date: i64,
    /// Its first decode time.
    pub(crate) start: i64,
    /// How much later its first frame is presented.
    pub(crate) lead: i64,
    pub(crate) duration: i64,
    pub(crate) bytes: u64,
    pub(crate) independent: bool,
}

impl Segment {
    pub(crate) fn end_date(&self) -> i64 {
        self.date.saturating_add(self.duration)
    }

    /// The decode time after its last frame.
    pub(crate) fn end(&self) -> i64 {
        self.start.saturating_add(self.duration)
    }

    /// How many of its microseconds are before the date `end`, if that is within it.
    pub(crate) fn cut(&self, end: i64) -> Option<i64> {
        (end < self.end_date() - 2 * ROUNDING_MICROS).then(|| (end - self.date).max(0))
    }

    fn is_possible(&self) -> bool {
        let lengths = [self.duration.unsigned_abs(), self.bytes];
        [self.date, self.start, self.lead].iter().all(|time| time.unsigned_abs() < TIME_MAX)
            && lengths.iter().all(|length| *length < LENGTH_MAX)
    }
}

/// Why an index file cannot be read.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Damage {
    #[error("its name has no date")]
    Name,
    #[error("{0}")]
    Json(#[from] serde_json::Error),
    #[error("it has version {0}, which this release does not know")]
    Version(u32),
    #[error("it lists nothing, or impossible values")]
    Values,
}

/// An index file in storage.
#[derive(Clone, Hash, Debug)]
pub(crate) struct IndexFile {
    pub(crate) recording: RecordingId,
    /// The one in its name. A file without one is damaged.
    pub(crate) date: Option<i64>,
    pub(crate) location: Path,
    pub(crate) size: u64,
}

/// The content of an index file.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
pub(crate) struct Chunk {
    pub(crate) version: u32,
    pub(crate) tracks: Vec<(Format, Vec<Segment>)>,
}

impl Chunk {
    pub(crate) const VERSION: u32 = 1;

    pub(crate) fn parse(json: &[u8]) -> Result<Self, Damage> {
        let chunk: Self = serde_json::from_slice(json)?;
        if chunk.version != Self::VERSION {
            return Err(Damage::Version(chunk.version));
        }
        let is_possible = |(format, segments): &(Format, Vec<Segment>)| {
            (1..=RATE_MAX).contains(&format.rate)
                && !segments.is_empty()
                && segments.iter().all(Segment::is_possible)
        };
        let is_whole = !chunk.tracks.is_empty() && chunk.tracks.iter().all(is_possible);
        if is_whole { Ok(chunk) } else { Err(Damage::Values) }
    }

    pub(crate) fn add(&mut self, format: &Format, segment: Segment) {
        match self.tracks.iter_mut().find(|(known, _)| known == format) {
            Some((_, segments)) if segments.contains(&segment) => {}
            Some((_, segments)) => segments.push(segment),
            // A released node knows one audio track, and plays the last that a file lists.
            None if format.number > 0 => self.tracks.insert(0, (format.clone(), vec![segment])),
            None => self.tracks.push((format.clone(), vec![segment])),
        }
    }

    pub(crate) fn entries(self, recording: RecordingId) -> Entries {
        let count = self.tracks.iter().map(|(_, segments)| segments.len()).sum();
        let mut all = Vec::with_capacity(count);
        let entries = self.tracks.into_iter().flat_map(|(format, segments)| {
            let format = Arc::new(format);
            segments.into_iter().map(move |segment| Entry {
                recording,
                format: Arc::clone(&format),
                segment,
            })
        });
        all.extend(entries);
        Arc::new(all)
    }
}

/// A stored segment.
#[derive(Clone, Debug)]
pub(crate) struct Entry {
    pub(crate) recording: RecordingId,
    pub(crate) format: Arc<Format>,
    pub(crate) segment: Segment,
}

/// What one index file lists.
pub(crate) type Entries = Arc<Vec<Entry>>;

/// One of a file's entries, at a fraction of the size of a copy.
#[derive(Clone, Debug)]
pub(crate) struct EntryRef {
    entries: Entries,
    at: usize,
}

impl EntryRef {
    /// A copy that does not keep the file's other entries in memory.
    pub(crate) fn detached(&self) -> Self {
        Self { entries: Arc::new(vec![Entry::clone(self)]), at: 0 }
    }

    pub(crate) fn all(entries: &Entries) -> impl Iterator<Item = Self> {
        (0..entries.len()).map(|at| Self { entries: Arc::clone(entries), at })
    }
}

impl Deref for EntryRef {
    type Target = Entry;

    fn deref(&self) -> &Entry {
        &self.entries[self.at]
    }
}

impl Format {
    pub(crate) fn id(&self) -> Track {
        Track { number: self.number, ..self.track.into() }
    }

    /// The `LANGUAGE` of a playlist, which must be one whatever the index says.
    pub(crate) fn language(&self) -> Option<Language> {
        Language::parse(self.language.as_deref()?)
    }

    /// Relative to the recording.
    pub(crate) fn init_file(&self) -> String {
        format!("{}/init-{}.mp4", self.id(), self.init)
    }

    pub(crate) fn segment_file(&self, segment: &Segment) -> String {
        self.id().segment_file(segment.seq)
    }

    /// One of `track` for tests.
    #[cfg(test)]
    pub(crate) fn example(track: impl Into<Track>) -> Self {
        let (track, keys) = (track.into(), String::new());
        let (codecs, rate, shape) = match track.kind() {
            TrackKind::Video => ("avc1.42c00b".into(), 90_000, (16, 9)),
            TrackKind::Audio => ("mp4a.40.2".into(), 48_000, (48_000, 2)),
        };
        Self {
            captions: None,
            track: track.kind(),
            number: track.number,
            language: None,
            init: 0,
            rate,
            codecs,
            shape,
            keys,
        }
    }
}

/// The path of a recording's `file`, or with an empty one, of its folder.
pub(crate) fn path(stream: &StreamName, recording: RecordingId, file: &str) -> Path {
    // Not `Path::from`, which would escape a `~`.
    Path::parse(format!("{stream}/-/{recording}/{file}")).unwrap_or_default()
}

/// Whether a file in `index/` is part of the index, unlike a hidden file or an operator's copy.
pub(crate) fn is_chunk(path: &Path) -> bool {
    path.filename().is_some_and(|name| name.ends_with(".json") && !name.starts_with('.'))
}

/// How the names of index files with this date begin. They sort as their dates do.
pub(crate) fn name_prefix(date: i64) -> String {
    format!("{:013}", date / 1_000)
}

/// The date in an index file's name.
pub(crate) fn chunk_date(path: &Path) -> Option<i64> {
    path.filename()?
        .strip_suffix(".json")?
        .split_once('-')?
        .0
        .parse::<i64>()
        .ok()?
        .checked_mul(1_000)
        .filter(|date| date.unsigned_abs() < TIME_MAX)
}
