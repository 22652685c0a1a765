//! The layout of recordings in storage, and their index.
//!
//! ```text
//! STREAM/-/RECORDING/video/init-7.mp4
//! STREAM/-/RECORDING/video/12.m4s
//! STREAM/-/RECORDING/index/MILLISECONDS-WRITER.json
//! ```
//!
//! An index file lists up to five minutes, from the date in its name on, and has one writer. It lists only
//! what is stored. Two files may list the same segment. Released formats must keep opening.

use std::fmt;
use std::sync::Arc;

use headwater_media::{StreamName, WallTime};
use object_store::path::Path;
use serde::{Deserialize, Serialize};
use time::{Date, Month};

pub(crate) const CHUNK_MICROS: i64 = 300_000_000;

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

/// The tracks that are recorded.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum TrackKind {
    /// The publisher's first video track.
    Video,
    /// Its first audio track.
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

/// What consecutive segments of a track have in common.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Format {
    pub(crate) track: TrackKind,
    /// The `n` of `init-{n}.mp4`.
    pub(crate) init: u32,
    /// Ticks per second.
    pub(crate) rate: u32,
    pub(crate) codecs: String,
    /// Width and height, or sample rate and channels.
    pub(crate) shape: (u32, u32),
    /// The `EXT-X-KEY` lines of encrypted segments.
    pub(crate) keys: String,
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
}

/// An index file.
#[derive(Clone, Default, Debug, Serialize, Deserialize)]
pub(crate) struct Chunk {
    pub(crate) version: u32,
    pub(crate) tracks: Vec<(Format, Vec<Segment>)>,
}

impl Chunk {
    pub(crate) const VERSION: u32 = 1;

    pub(crate) fn add(&mut self, format: &Format, segment: Segment) {
        match self.tracks.iter_mut().find(|(known, _)| known == format) {
            Some((_, segments)) if segments.contains(&segment) => {}
            Some((_, segments)) => segments.push(segment),
            None => self.tracks.push((format.clone(), vec![segment])),
        }
    }

    pub(crate) fn entries(self, recording: RecordingId) -> Vec<Entry> {
        let entries = self.tracks.into_iter().flat_map(|(format, segments)| {
            let format = Arc::new(format);
            segments.into_iter().map(move |segment| Entry {
                recording,
                format: Arc::clone(&format),
                segment,
            })
        });
        entries.collect()
    }
}

/// A stored segment.
#[derive(Clone, Debug)]
pub(crate) struct Entry {
    pub(crate) recording: RecordingId,
    pub(crate) format: Arc<Format>,
    pub(crate) segment: Segment,
}

impl Format {
    /// Relative to the recording.
    pub(crate) fn init_file(&self) -> String {
        format!("{}/init-{}.mp4", self.track.as_str(), self.init)
    }

    pub(crate) fn segment_file(&self, segment: &Segment) -> String {
        format!("{}/{}.m4s", self.track.as_str(), segment.seq)
    }
}

/// The path of a recording's `file`, or with an empty one, of its folder.
pub(crate) fn path(stream: &StreamName, recording: RecordingId, file: &str) -> Path {
    // Not `Path::from`, which would escape a `~`.
    Path::parse(format!("{stream}/-/{recording}/{file}")).unwrap_or_default()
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
}
