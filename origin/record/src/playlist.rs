//! Renders a timeline as HLS playlists. Media URIs are relative to the stream's `-/` folder.

use std::fmt::Write as _;
use std::ops::Range;
use std::sync::Arc;

use headwater_media::WallTime;

use crate::filler;
use crate::index::{Entry, Format, Track, TrackKind};
use crate::timeline::{Selection, Slot, Timeline};

/// Missing numbers in a row that a DVR playlist lists as gaps. After more, it starts anew.
const GAPS_MAX: u64 = 1_000;

/// The most that these parts of a media playlist take.
const HEADER_BYTES: u64 = 512;
const SEGMENT_BYTES: u64 = 134;
const MAP_BYTES: u64 = 100;
const FILLER_BYTES: u64 = 70;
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
        let mut tracks = self.tracks();
        tracks.retain(|track| track.number() == 0);
        self.multivariant_of(&tracks, |track| uri(track.kind()))
    }

    /// Like [`Self::multivariant`], for any of [`Self::tracks`].
    pub(crate) fn multivariant_of(
        &self,
        tracks: &[Track],
        uri: impl Fn(Track) -> String,
    ) -> Option<String> {
        let newest = |track: &Track| Some(&*self.entries(*track).next_back()?.format);
        let formats: Vec<_> = tracks.iter().filter_map(newest).collect();
        let leader = *formats.first()?;
        let bitrate = |it: &Entry| {
            it.segment.bytes * 8_000_000 / it.segment.duration.max(500_000).unsigned_abs()
        };
        let peak = |kind| {
            let of_kind = tracks.iter().filter(|track| track.kind() == kind);
            of_kind.flat_map(|track| self.entries(*track)).map(bitrate).max().unwrap_or(0)
        };
        let mut out = String::from("#EXTM3U\n#EXT-X-VERSION:9\n");
        let (mut codecs, mut group) = (vec![leader.codecs.as_str()], "");
        for audio in formats.iter().filter(|it| it.track == TrackKind::Audio && formats.len() > 1) {
            let (track, default) = (audio.id(), if group.is_empty() { "YES" } else { "NO" });
            let language = audio.language().map(|language| format!(",LANGUAGE=\"{language}\""));
            let _ = writeln!(
                out,
                "#EXT-X-MEDIA:TYPE=AUDIO,GROUP-ID=\"audio\",NAME=\"{track}\"{},DEFAULT={default},AUTOSELECT=YES,URI=\"{}\"",
                language.unwrap_or_default(),
                uri(track)
            );
            group = ",AUDIO=\"audio\"";
            if !codecs.contains(&audio.codecs.as_str()) {
                codecs.push(&audio.codecs);
            }
        }
        let (bandwidth, codecs) =
            (peak(TrackKind::Video) + peak(TrackKind::Audio), codecs.join(","));
        let size = match leader.track {
            TrackKind::Video => format!(",RESOLUTION={}x{}", leader.shape.0, leader.shape.1),
            TrackKind::Audio => String::new(),
        };
        let uri = uri(leader.id());
        Some(format!(
            "{out}#EXT-X-STREAM-INF:BANDWIDTH={bandwidth},CODECS=\"{codecs}\"{group}{size}\n{uri}\n"
        ))
    }

    /// A clip starts within its first segment. A recording that still runs starts at its beginning.
    /// Only for media playlists: in a multivariant one, the tag makes ffmpeg read every track twice.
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
            let may_be_filled =
                |slot: &&Slot| self.entry(slot, track).is_none_or(|it| !it.segment.independent);
            changes.map(|entry| MAP_BYTES + entry.format.keys.len() as u64).sum::<u64>()
                + self.slots.iter().filter(may_be_filled).count() as u64 * FILLER_BYTES
        };
        HEADER_BYTES
            + self.slots.len() as u64 * SEGMENT_BYTES
            + self.slots.windows(2).map(between).sum::<u64>()
            + self.tracks().into_iter().map(formats).max().unwrap_or(0)
    }

    /// A track's media playlist, which grows unless it `is_complete`. `None` if the track has no segments.
    #[must_use]
    pub fn playlist(&self, track: TrackKind, is_complete: bool) -> Option<String> {
        self.playlist_of(track.into(), is_complete)
    }

    /// Like [`Self::playlist`], for any of [`Self::tracks`].
    pub(crate) fn playlist_of(&self, track: Track, is_complete: bool) -> Option<String> {
        let is_dvr = matches!(self.selection, Selection::Dvr(..));
        let is_broken = |pair: &[Slot]| {
            let (last, next) = (&pair[0].leader.segment, &pair[1].leader.segment);
            is_dvr
                && (next.seq - last.seq > GAPS_MAX
                    || next.discontinuity.wrapping_sub(last.discontinuity) > GAPS_MAX)
        };
        let slots = if is_complete { &self.slots } else { self.settled() };
        let slots = &slots[slots.windows(2).rposition(is_broken).map_or(0, |at| at + 1)..];
        let (first, mut model) = (&slots.first()?.leader.segment, self.first_model(track)?);
        let durations = slots.iter().flat_map(|slot| slot.entries().chain(self.entry(slot, track)));
        let target = durations.map(|it| it.segment.duration).max()?;
        let target_seconds = seconds(target).round().max(1.0);
        let mut out = format!(
            "#EXTM3U\n#EXT-X-VERSION:9\n#EXT-X-TARGETDURATION:{target_seconds}\n{}",
            self.start_tag()
        );
        if is_dvr && !is_complete {
            self.write_start_after_gap(&mut out, slots, target_seconds);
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
        // Where the track's media has got to, and whether that is a filler's.
        let (mut named, mut reached, mut is_filling) = (None, None, false);
        for (at, slot) in slots.iter().enumerate() {
            let before = at.checked_sub(1).map(|at| &slots[at]);
            let follows = before.is_some_and(|before| slot.follows(before));
            match before {
                Some(before) if is_dvr => write_gaps(&mut out, before, slot, target),
                Some(_) if !follows => out.push_str("#EXT-X-DISCONTINUITY\n"),
                _ => {}
            }
            // What depends on earlier frames cannot be decoded after a still.
            let entry = self.entry(slot, track).filter(|it| it.segment.independent || !is_filling);
            model = entry.filter(|it| it.segment.independent).unwrap_or(model);
            is_filling = entry.is_none() && filler::suits(&model.format);
            if entry.is_some() || is_filling || at == 0 {
                let Entry { recording, format, .. } = entry.unwrap_or(model);
                write_format(
                    &mut out,
                    format!("{recording}/{}", format.init_file()),
                    format,
                    &mut named,
                );
            }
            reached = match entry {
                Some(entry) => Some(self.write_segment(&mut out, entry)),
                None if is_filling => {
                    let next = slots.get(at + 1).filter(|next| next.follows(slot));
                    let next = next.and_then(|next| self.entry(next, track));
                    let end = next.map_or(slot.leader.segment.end(), |next| next.segment.start);
                    let start = reached.filter(|_| follows).unwrap_or(slot.leader.segment.start);
                    Some(self.write_filler(&mut out, (model, slot), start.max(end - target)..end))
                }
                None => {
                    write_date(&mut out, slot.leader.segment.date);
                    write_gap(&mut out, slot.leader.segment.duration);
                    None
                }
            };
        }
        out.push_str(if is_complete { "#EXT-X-ENDLIST\n" } else { "" });
        out.shrink_to_fit();
        Some(out)
    }

    /// The entry whose format and first frame a filler takes, before the track has had a segment.
    fn first_model(&self, track: Track) -> Option<&Entry> {
        self.entries(track).find(|it| it.segment.independent).or_else(|| self.entries(track).next())
    }

    /// Returns its end.
    fn write_segment(&self, out: &mut String, entry: &Entry) -> i64 {
        let Entry { recording, format, segment } = entry;
        write_date(out, segment.date);
        let cut = self.cut(entry).filter(|_| format.keys.is_empty());
        let query =
            cut.map(|micros| format!("?ticks={}", micros * i64::from(format.rate) / 1_000_000));
        let (seconds, file) =
            (seconds(cut.unwrap_or(segment.duration)), format.segment_file(segment));
        let _ =
            writeln!(out, "#EXTINF:{seconds:.6},\n{recording}/{file}{}", query.unwrap_or_default());
        segment.end()
    }

    /// Fills the decode `times` of a slot, and returns their end. Its path is the same at every reload.
    fn write_filler(
        &self,
        out: &mut String,
        (model, slot): (&Entry, &Slot),
        times: Range<i64>,
    ) -> i64 {
        let leader = &slot.leader.segment;
        let date = leader.date + (times.start - leader.start);
        let duration =
            (times.end - times.start).min(self.dates.end.saturating_sub(date)).max(1_000);
        let (file, query) =
            (model.format.segment_file(leader), filler::query(model, times.start, duration));
        write_date(out, date);
        let _ =
            writeln!(out, "#EXTINF:{:.6},\n{}/{file}?{query}", seconds(duration), model.recording);
        times.end
    }

    /// Starts players after a gap that is near the end: hls.js never plays if it starts within one.
    fn write_start_after_gap(&self, out: &mut String, slots: &[Slot], target_seconds: f64) {
        let mut unfilled = self.tracks();
        unfilled.retain(|track| {
            self.first_model(*track).is_some_and(|model| !filler::suits(&model.format))
        });
        let has_gap = |pair: &[Slot]| {
            pair[1].leader.segment.seq - pair[0].leader.segment.seq > 1
                || unfilled.iter().any(|track| self.entry(&pair[0], *track).is_none())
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
}

fn write_date(out: &mut String, date: i64) {
    let _ = writeln!(out, "#EXT-X-PROGRAM-DATE-TIME:{}", WallTime(date).to_rfc3339_micros());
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
mod tests;
