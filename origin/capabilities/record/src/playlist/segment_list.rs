//! The segments of a media playlist, with what stands in where its track has none.

use std::fmt::Write as _;
use std::ops::Range;

use headwater_hls::packager::protection::tags_for_shaka;
use headwater_media::WallTime;

use super::seconds;
use crate::filler;
use crate::index::Entry;
use crate::timeline::{Selection, Slot, Timeline};

/// A slot, with the entry of the playlist's track.
type Row = (Slot, Option<Entry>);

/// Writes one track's lines, over any number of consecutive timelines.
pub(super) struct SegmentList {
    /// The entry whose format and first frame a filler takes.
    model: Entry,
    /// The duration of the longest segment.
    target: i64,
    /// The init section and the keys that were named last.
    named: (String, String),
    /// Where the track's media has got to, and whether that is a filler's.
    reached: Option<i64>,
    is_filling: bool,
    written: Option<Slot>,
    /// It waits for the next row, at which a filler would end.
    pending: Option<Row>,
}

impl SegmentList {
    /// For the track of `model`.
    pub(super) fn new(model: Entry, target: i64) -> Self {
        let (named, reached, written, pending) = Default::default();
        Self { model, target, named, reached, is_filling: false, written, pending }
    }

    pub(super) fn extend(&mut self, out: &mut String, timeline: &Timeline, slots: &[Slot]) {
        for slot in slots {
            let next = (slot.clone(), timeline.entry(slot, self.model.format.id()).cloned());
            self.write_pending(out, timeline, Some(&next));
            self.pending = Some(next);
        }
    }

    pub(super) fn finish(&mut self, out: &mut String, timeline: &Timeline, is_complete: bool) {
        self.write_pending(out, timeline, None);
        out.push_str(if is_complete { "#EXT-X-ENDLIST\n" } else { "" });
    }

    fn write_pending(&mut self, out: &mut String, timeline: &Timeline, next: Option<&Row>) {
        let Some((slot, entry)) = self.pending.take() else { return };
        let is_dvr = matches!(timeline.selection, Selection::Dvr(..));
        let follows = self.written.as_ref().is_some_and(|before| slot.follows(before));
        match &self.written {
            Some(before) if is_dvr => write_gaps(out, before, &slot, self.target),
            Some(_) if !follows => out.push_str("#EXT-X-DISCONTINUITY\n"),
            _ => {}
        }
        // What depends on earlier frames cannot be decoded after a still.
        let entry = entry.filter(|entry| entry.segment.independent || !self.is_filling);
        self.is_filling = entry.is_none() && filler::suits(&self.model.format);
        if entry.is_some() || self.is_filling || self.written.is_none() {
            write_format(out, entry.as_ref().unwrap_or(&self.model), &mut self.named);
        }
        let leader = &slot.leader.segment;
        self.reached = match &entry {
            Some(entry) => Some(write_segment(out, entry, timeline.dates.end)),
            None if self.is_filling => {
                let next = next.filter(|(next, _)| next.follows(&slot));
                let next = next.and_then(|(_, entry)| entry.as_ref());
                let end = next.map_or(leader.end(), |next| next.segment.start);
                let start = self.reached.filter(|_| follows).unwrap_or(leader.start);
                let times = start.max(end - self.target)..end;
                Some(write_filler(out, (&self.model, &slot), times, timeline.dates.end))
            }
            None => {
                write_date(out, leader.date);
                write_gap(out, leader.duration);
                None
            }
        };
        if let Some(entry) = entry.filter(|entry| entry.segment.independent) {
            self.model = entry;
        }
        self.written = Some(slot);
    }
}

/// Names an entry's keys and init section, where they differ from those named last.
fn write_format(out: &mut String, entry: &Entry, (last_init, last_keys): &mut (String, String)) {
    let keys = &entry.format.keys;
    if last_keys != keys {
        out.push_str(if keys.is_empty() { "#EXT-X-KEY:METHOD=NONE\n" } else { keys });
        last_keys.clone_from(keys);
    }
    let init = format!("{}/{}", entry.recording, entry.format.init_file());
    if *last_init != init {
        let _ = writeln!(out, "#EXT-X-MAP:URI=\"{init}\"");
        if std::mem::replace(last_init, init).is_empty() {
            out.push_str(&tags_for_shaka(keys));
        }
    }
}

/// Returns its end.
fn write_segment(out: &mut String, entry: &Entry, end_date: i64) -> i64 {
    let Entry { recording, format, segment } = entry;
    write_date(out, segment.date);
    let cut = segment.cut(end_date).filter(|_| format.keys.is_empty());
    let query = cut.map(|micros| format!("?ticks={}", micros * i64::from(format.rate) / 1_000_000));
    let (seconds, file) = (seconds(cut.unwrap_or(segment.duration)), format.segment_file(segment));
    let _ = writeln!(out, "#EXTINF:{seconds:.6},\n{recording}/{file}{}", query.unwrap_or_default());
    segment.end()
}

/// Fills the decode `times` of a slot, and returns their end. Its path is the same at every reload.
fn write_filler(
    out: &mut String,
    (model, slot): (&Entry, &Slot),
    times: Range<i64>,
    end_date: i64,
) -> i64 {
    let leader = &slot.leader.segment;
    let date = leader.date + (times.start - leader.start);
    let duration = (times.end - times.start).min(end_date.saturating_sub(date)).max(1_000);
    let (file, query) =
        (model.format.segment_file(leader), filler::query(model, times.start, duration));
    write_date(out, date);
    let _ = writeln!(out, "#EXTINF:{:.6},\n{}/{file}?{query}", seconds(duration), model.recording);
    times.end
}

fn write_date(out: &mut String, date: i64) {
    let _ = writeln!(out, "#EXT-X-PROGRAM-DATE-TIME:{}", WallTime(date).to_rfc3339_micros());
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
