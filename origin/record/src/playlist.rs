//! Renders a timeline as HLS playlists. Media URIs are relative to the stream's `-/` folder.

use std::fmt::Write as _;
use std::sync::Arc;

use headwater_media::WallTime;

use crate::index::{Entry, Format, TrackKind};
use crate::timeline::{Selection, Slot, Timeline};

/// Missing numbers in a row that a DVR playlist lists as gaps. After more, it starts anew.
const GAPS_MAX: u64 = 1_000;

/// The most that these parts of a media playlist take.
const HEADER_BYTES: u64 = 512;
const SEGMENT_BYTES: u64 = 130;
const MAP_BYTES: u64 = 100;
const GAP_BYTES: u64 = 48;
const DISCONTINUITY_BYTES: u64 = 21;

/// Players start three target durations before the end of a live playlist. One more is a margin.
const HOLD_BACK_TARGETS: f64 = 4.0;
/// A start this far into a segment is within it on both tracks.
const START_MARGIN_MICROS: i64 = 200_000;

fn seconds(micros: i64) -> f64 {
    micros as f64 / 1e6
}

impl Timeline {
    /// The multivariant playlist; `uri` gives each media playlist's. `None` without segments.
    #[must_use]
    pub fn multivariant(&self, uri: impl Fn(TrackKind) -> String) -> Option<String> {
        let leader = &self.slots.last()?.leader.format;
        let audio =
            self.entries(TrackKind::Audio).last().filter(|_| leader.track == TrackKind::Video);
        let bitrate = |it: &Entry| {
            it.segment.bytes * 8_000_000 / it.segment.duration.max(500_000).unsigned_abs()
        };
        let peak: u64 = TrackKind::ALL
            .into_iter()
            .filter_map(|track| self.entries(track).map(bitrate).max())
            .sum();
        let mut out = format!("#EXTM3U\n#EXT-X-VERSION:9\n{}", self.start_tag());
        let mut attributes = format!("BANDWIDTH={peak},CODECS=\"{}", leader.codecs);
        if let Some(audio) = audio {
            let _ = writeln!(
                out,
                "#EXT-X-MEDIA:TYPE=AUDIO,GROUP-ID=\"audio\",NAME=\"audio\",DEFAULT=YES,AUTOSELECT=YES,URI=\"{}\"",
                uri(TrackKind::Audio)
            );
            let _ = write!(attributes, ",{}\",AUDIO=\"audio", audio.format.codecs);
        }
        let size = if leader.track == TrackKind::Video {
            format!(",RESOLUTION={}x{}", leader.shape.0, leader.shape.1)
        } else {
            String::new()
        };
        Some(format!("{out}#EXT-X-STREAM-INF:{attributes}\"{size}\n{}\n", uri(leader.track)))
    }

    /// A clip starts within its first segment. A recording that still runs starts at its beginning.
    fn start_tag(&self) -> String {
        let Some(first) = self.slots.first().map(|it| &it.leader.segment) else {
            return String::new();
        };
        // hls.js counts from the first decode time, and may skip frames if it starts before the first
        // is shown. A little later, so that rounding does not show the frame before.
        let shown = first.lead + 2_000;
        match self.selection {
            Selection::Clip(from, _) => {
                let offset = (from.0 - first.date).max(0) + shown;
                format!("#EXT-X-START:TIME-OFFSET={:.6},PRECISE=YES\n", seconds(offset))
            }
            Selection::Recording(_) => format!("#EXT-X-START:TIME-OFFSET={:.6}\n", seconds(shown)),
            Selection::Dvr(..) => String::new(),
        }
    }

    /// An upper bound for the size of each media playlist.
    #[doc(hidden)]
    #[must_use]
    pub fn playlist_bytes_max(&self) -> u64 {
        let is_dvr = matches!(self.selection, Selection::Dvr(..));
        let between = |pair: &[Slot]| {
            let (last, next) = (&pair[0].leader.segment, &pair[1].leader.segment);
            if !is_dvr {
                return if pair[1].follows(&pair[0]) { 0 } else { DISCONTINUITY_BYTES };
            }
            // After more than these, the playlist starts anew.
            let listed = |count: u64| if count > GAPS_MAX { 0 } else { count };
            listed((next.seq - last.seq).saturating_sub(1)) * GAP_BYTES
                + listed(next.discontinuity.wrapping_sub(last.discontinuity)) * DISCONTINUITY_BYTES
        };
        let formats = |track| {
            let mut last = None;
            let is_new = |entry: &&Entry| {
                let this = Some((entry.recording, Arc::as_ptr(&entry.format)));
                std::mem::replace(&mut last, this) != this
            };
            let changes = self.entries(track).filter(is_new);
            changes.map(|entry| MAP_BYTES + entry.format.keys.len() as u64).sum::<u64>()
        };
        HEADER_BYTES
            + self.slots.len() as u64 * SEGMENT_BYTES
            + self.slots.windows(2).map(between).sum::<u64>()
            + TrackKind::ALL.into_iter().map(formats).max().unwrap_or(0)
    }

    /// A track's media playlist, which grows unless it `is_complete`. `None` if the track has no segments.
    #[must_use]
    pub fn playlist(&self, track: TrackKind, is_complete: bool) -> Option<String> {
        let is_dvr = matches!(self.selection, Selection::Dvr(..));
        let is_broken = |pair: &[Slot]| {
            let (last, next) = (&pair[0].leader.segment, &pair[1].leader.segment);
            is_dvr
                && (next.seq - last.seq > GAPS_MAX
                    || next.discontinuity.wrapping_sub(last.discontinuity) > GAPS_MAX)
        };
        let slots = if is_complete { &self.slots } else { self.settled() };
        let slots = &slots[slots.windows(2).rposition(is_broken).map_or(0, |at| at + 1)..];
        let (first, mut format) =
            (&slots.first()?.leader.segment, &self.entries(track).next()?.format);
        let target = slots
            .iter()
            .flat_map(|it| it.audio.iter().chain([&it.leader]))
            .map(|it| it.segment.duration)
            .max()?;
        let target_seconds = seconds(target).round().max(1.0);
        let mut out = format!(
            "#EXTM3U\n#EXT-X-VERSION:9\n#EXT-X-TARGETDURATION:{target_seconds}\n{}",
            self.start_tag()
        );
        if is_dvr && !is_complete {
            write_start_after_gap(&mut out, slots, target_seconds);
        }
        // Growing would take up to twice as much.
        out.reserve_exact(usize::try_from(self.playlist_bytes_max()).unwrap_or(0));
        let _ = match (is_dvr, is_complete) {
            (true, _) => writeln!(
                out,
                "#EXT-X-MEDIA-SEQUENCE:{}\n#EXT-X-DISCONTINUITY-SEQUENCE:{}",
                first.seq, first.discontinuity
            ),
            (false, true) => writeln!(out, "#EXT-X-PLAYLIST-TYPE:VOD"),
            // Retention may remove its start, and a late upload add to its middle.
            (false, false) => Ok(()),
        };
        let mut named = None;
        for (at, slot) in slots.iter().enumerate() {
            match at.checked_sub(1).map(|at| &slots[at]) {
                Some(before) if is_dvr => write_gaps(&mut out, before, slot, target),
                Some(before) if !slot.follows(before) => out.push_str("#EXT-X-DISCONTINUITY\n"),
                _ => {}
            }
            let entry = slot.track(track);
            format = entry.map_or(format, |it| &it.format);
            if entry.is_some() || at == 0 {
                write_format(
                    &mut out,
                    format!("{}/{}", slot.leader.recording, format.init_file()),
                    format,
                    &mut named,
                );
            }
            self.write_segment(&mut out, entry, slot);
        }
        out.push_str(if is_complete { "#EXT-X-ENDLIST\n" } else { "" });
        out.shrink_to_fit();
        Some(out)
    }

    fn write_segment(&self, out: &mut String, entry: Option<&Entry>, slot: &Slot) {
        let Entry { recording, format, segment } = entry.unwrap_or(&slot.leader);
        let _ = writeln!(
            out,
            "#EXT-X-PROGRAM-DATE-TIME:{}",
            WallTime(segment.date).to_rfc3339_micros()
        );
        let Some(entry) = entry else { return write_gap(out, segment.duration) };
        let cut = self.cut(entry).filter(|_| format.keys.is_empty());
        let query = cut
            .map(|micros| format!("?ticks={}", micros * i64::from(format.rate) / 1_000_000))
            .unwrap_or_default();
        let _ = writeln!(
            out,
            "#EXTINF:{:.6},\n{recording}/{}{query}",
            seconds(cut.unwrap_or(segment.duration)),
            format.segment_file(segment)
        );
    }
}

/// Starts players after a gap that is near the end: hls.js never plays if it starts within one.
fn write_start_after_gap(out: &mut String, slots: &[Slot], target_seconds: f64) {
    let has_audio = slots.iter().any(|slot| slot.audio.is_some());
    let has_gap = |pair: &[Slot]| {
        pair[1].leader.segment.seq - pair[0].leader.segment.seq > 1
            || has_audio && pair[0].audio.is_none()
    };
    let Some(before) = slots.windows(2).rposition(has_gap) else { return };
    let after = slots[before + 1..].iter().map(|slot| &slot.leader.segment);
    let mut playable = after.skip_while(|segment| !segment.independent).peekable();
    let Some(first) = playable.peek() else { return };
    let margin = START_MARGIN_MICROS.min(first.duration / 2);
    let left = seconds(playable.map(|segment| segment.duration).sum::<i64>() - margin);
    if left < HOLD_BACK_TARGETS * target_seconds {
        let _ = writeln!(out, "#EXT-X-START:TIME-OFFSET=-{left:.6}");
    }
}

/// Names the keys and the init section, where they differ from those `named` last.
fn write_format<'a>(
    out: &mut String,
    init: String,
    format: &'a Format,
    named: &mut Option<(String, &'a str)>,
) {
    let (last_init, last_keys) = named.take().unwrap_or_default();
    if last_keys != format.keys {
        out.push_str(if format.keys.is_empty() {
            "#EXT-X-KEY:METHOD=NONE\n"
        } else {
            &format.keys
        });
    }
    if last_init != init {
        let _ = writeln!(out, "#EXT-X-MAP:URI=\"{init}\"");
    }
    *named = Some((init, &format.keys));
}

/// A live playlist keeps the stream's own numbers, so that they stay the same as its window slides.
fn write_gaps(out: &mut String, before: &Slot, next: &Slot, target: i64) {
    let (last, next) = (&before.leader.segment, &next.leader.segment);
    let missing = (next.seq - last.seq - 1) as i64;
    (0..missing).for_each(|_| {
        write_gap(out, ((next.date - last.end_date()) / missing).clamp(1_000, target.max(1_000)))
    });
    (last.discontinuity..next.discontinuity).for_each(|_| out.push_str("#EXT-X-DISCONTINUITY\n"));
}

fn write_gap(out: &mut String, micros: i64) {
    let _ = writeln!(out, "#EXT-X-GAP\n#EXTINF:{:.6},\ngap.m4s", seconds(micros));
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::index::{Entries, RecordingId, Segment};

    const LEAD_MICROS: i64 = 80_000;

    fn recording() -> RecordingId {
        RecordingId::at(WallTime(0))
    }

    fn dvr() -> Selection {
        Selection::Dvr(recording(), Duration::from_secs(3_600))
    }

    /// The segments with these numbers, of one second each.
    fn timeline(selection: Selection, video: &[u64], audio: &[u64]) -> Timeline {
        let entry = |track, seq: u64| {
            let (codecs, keys, date) = (String::new(), String::new(), seq as i64 * 1_000_000);
            let format = Format { track, init: 0, rate: 1, codecs, shape: (1, 1), keys };
            let segment = Segment {
                seq,
                discontinuity: 0,
                date,
                start: date,
                lead: if track == TrackKind::Video { LEAD_MICROS } else { 0 },
                duration: 1_000_000,
                bytes: 1,
                independent: true,
            };
            Entry { recording: recording(), format: format.into(), segment }
        };
        let video = video.iter().map(|seq| entry(TrackKind::Video, *seq));
        let audio = audio.iter().map(|seq| entry(TrackKind::Audio, *seq));
        Timeline::new(&[Entries::new(video.chain(audio).collect())], selection, 0..i64::MAX)
    }

    /// The start that the media playlists name, which is the same in both.
    fn start(timeline: &Timeline, is_complete: bool) -> Option<String> {
        let [video, audio] = [TrackKind::Video, TrackKind::Audio].map(|track| {
            let playlist = timeline.playlist(track, is_complete).unwrap();
            let named = |line: &str| Some(line.strip_prefix("#EXT-X-START:TIME-OFFSET=")?.into());
            playlist.lines().find_map(named)
        });
        assert_eq!(video, audio);
        video
    }

    #[test]
    fn a_recording_starts_where_its_first_frame_is_shown() {
        let whole = timeline(Selection::Recording(recording()), &[0, 1], &[0, 1]);
        assert_eq!(start(&whole, true).unwrap(), "0.082000");
        assert_eq!(start(&whole, false).unwrap(), "0.082000");
    }

    #[test]
    fn dvr_starts_after_a_gap_until_players_would_by_themselves() {
        let start_of = |numbers: &[u64]| start(&timeline(dvr(), numbers, numbers), false);
        assert_eq!(start_of(&[0, 1]), None);
        assert_eq!(start_of(&[0, 1, 9]).unwrap(), "-0.800000");
        assert_eq!(start_of(&[0, 2, 3, 9, 10, 11, 12]).unwrap(), "-3.800000");
        assert_eq!(start_of(&[0, 1, 9, 10, 11, 12, 13]), None);
    }

    #[test]
    fn dvr_starts_after_a_gap_in_its_audio() {
        let late = timeline(dvr(), &[0, 1, 2, 3, 4], &[0, 1, 3, 4]);
        assert_eq!(start(&late, false).unwrap(), "-1.800000");
    }

    #[test]
    fn dvr_that_has_ended_starts_at_its_beginning() {
        assert_eq!(start(&timeline(dvr(), &[0, 9], &[0, 9]), true), None);
    }
}
