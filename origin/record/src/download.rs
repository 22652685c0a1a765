//! Streams a timeline as one MP4 file, without what lies between its recordings.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::{Stream, StreamExt as _, TryStreamExt as _, stream};
use headwater_media::fmp4::{Movie, Samples};
use headwater_media::{ClockRate, MediaTime, StreamName, WallTime};

use crate::archive::Archive;
use crate::index::{Entry, TrackKind};
use crate::storage::StorageError;
use crate::timeline::{Slot, Timeline};

/// The sample tables of this much take about 60 MB.
const HOURS_MAX: i64 = 12;
/// Slots that are read ahead.
const READ_AHEAD: usize = 4;

/// Why a selection has no MP4 file, or no playlist.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum DownloadError {
    /// The selection cannot be one file.
    #[error("{0}")]
    Unfit(String),
    /// A segment cannot be read.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// An index file cannot be read, so the selection would lack some of its media.
    #[error(
        "the recording's index is damaged for the five minutes from {}: ask for clips that are \
         ten minutes away from that; the node's log names the file",
        .date.to_rfc3339_millis()
    )]
    #[non_exhaustive]
    DamagedIndex {
        /// The date from which on the file lists segments.
        date: WallTime,
    },
    /// The selection's index takes more memory than is allowed.
    #[error("only about {minutes_max} minutes fit into memory at once")]
    #[non_exhaustive]
    TooLong {
        /// The length of a clip that would fit.
        minutes_max: i64,
    },
}

fn damaged() -> StorageError {
    StorageError::Failed("a stored segment is damaged".into())
}

/// A segment without the frames that are shown `ticks` or more after its first.
#[must_use]
pub fn shorten(segment: &Bytes, ticks: i64) -> Option<Bytes> {
    let mut samples = Samples::parse(segment)?;
    let first = samples.shown().next()?;
    samples.truncate(first.saturating_add(ticks));
    samples.into_fragment()
}

/// The file's bytes.
///
/// # Errors
/// The timeline is encrypted or too long, its codec changes, or the storage fails.
pub async fn mp4(
    archive: Arc<Archive>,
    name: StreamName,
    timeline: Timeline,
) -> Result<impl Stream<Item = Result<Bytes, StorageError>> + Send + 'static, DownloadError> {
    check(&timeline).map_err(DownloadError::Unfit)?;
    let mut writer = Writer {
        movie: Movie::default(),
        tracks: Vec::new(),
        offset: 0,
        end: 0,
        last: None,
        timeline,
    };
    for track in TrackKind::ALL {
        let Some(first) = writer.timeline.entries(track).next().cloned() else { continue };
        let init = archive.get(&name, first.recording, &first.format.init_file()).await?;
        let rate = ClockRate::new(first.format.rate).ok_or_else(damaged)?;
        writer.tracks.push((track, writer.movie.add_track(init, rate), rate));
    }
    let slots = stream::iter(writer.timeline.slots.clone())
        .map(move |slot| read(Arc::clone(&archive), name.clone(), slot));
    Ok(stream::try_unfold(Some((writer, slots.buffered(READ_AHEAD).boxed())), async |state| {
        let Some((mut writer, mut slots)) = state else { return Ok(None) };
        Ok(Some(match slots.try_next().await? {
            Some((slot, samples)) => (writer.append(slot, samples), Some((writer, slots))),
            None => (
                writer
                    .movie
                    .finish(MediaTime::new(writer.end, ClockRate::MICROS))
                    .ok_or_else(damaged)?,
                None,
            ),
        }))
    }))
}

fn check(timeline: &Timeline) -> Result<(), String> {
    if timeline.slots.iter().map(|slot| slot.leader.segment.duration).sum::<i64>()
        > HOURS_MAX * 3_600_000_000
    {
        return Err(format!(
            "a file has {HOURS_MAX} hours at most: ask for parts, with from and to"
        ));
    }
    for track in TrackKind::ALL {
        let Some(first) = timeline.entries(track).next().map(|it| &it.format) else { continue };
        for Entry { format, segment, .. } in timeline.entries(track) {
            // Keyframes carry their own parameter sets, so the video's size may change.
            let is_alike = format.codecs.get(..4) == first.codecs.get(..4)
                && (track == TrackKind::Video
                    || (&format.codecs, format.shape) == (&first.codecs, first.shape));
            if !format.keys.is_empty() {
                return Err("an encrypted recording plays only by HLS".into());
            } else if !is_alike {
                let date = WallTime(segment.date).to_rfc3339_millis();
                return Err(format!(
                    "the {} format changes at {date}: ask for the parts before and after",
                    track.as_str()
                ));
            }
        }
    }
    Ok(())
}

/// The samples of a slot's leader, and then of its audio.
async fn read(
    archive: Arc<Archive>,
    name: StreamName,
    slot: Slot,
) -> Result<(Slot, VecDeque<Samples>), StorageError> {
    let mut all = VecDeque::new();
    for entry in [Some(&slot.leader), slot.audio.as_ref()] {
        let Some(entry) = entry else { continue };
        let file = entry.format.segment_file(&entry.segment);
        let bytes = archive.get(&name, entry.recording, &file).await?;
        all.push_back(Samples::parse(&bytes).ok_or_else(damaged)?);
    }
    Ok((slot, all))
}

struct Writer {
    timeline: Timeline,
    movie: Movie,
    /// With their index in the movie. The first leads.
    tracks: Vec<(TrackKind, usize, ClockRate)>,
    /// What the movie's time is ahead of the current segments', and its end so far, in microseconds.
    offset: i64,
    end: i64,
    last: Option<Slot>,
}

impl Writer {
    fn append(&mut self, slot: Slot, mut all: VecDeque<Samples>) -> Bytes {
        let mut out = Vec::new();
        for (track, index, rate) in self.tracks.clone() {
            let Some((entry, mut samples)) =
                slot.track(track).and_then(|entry| Some((entry, all.pop_front()?)))
            else {
                continue;
            };
            let (micros, ticks) = (
                |ticks| MediaTime::new(ticks, rate).micros(),
                |micros| MediaTime::new(micros, ClockRate::MICROS).to_rate(rate).ticks(),
            );
            let first = samples.shown().next().unwrap_or(0);
            let after = first + samples.duration();
            // The first frame that is shown from a date on, or else the segment's end.
            let frame_at = |date: i64| {
                let time = first
                    + ticks(date.saturating_sub(entry.segment.date).clamp(0, i32::MAX.into()));
                samples.shown().filter(|shown| *shown >= time).min().unwrap_or(after.max(time))
            };
            let end = if self.timeline.cut(entry).is_some() {
                frame_at(self.timeline.dates.end)
            } else {
                after
            };
            if index == 0 {
                match &self.last {
                    None => self.offset = -micros(frame_at(self.timeline.dates.start)),
                    Some(last) if !slot.follows(last) => self.offset = self.end - micros(first),
                    Some(_) => {}
                }
                self.end = micros(end) + self.offset;
            }
            if end < after {
                samples.truncate(end);
            }
            out.extend(self.movie.append(index, samples, ticks(self.offset)));
        }
        self.last = Some(slot);
        out.into()
    }
}
