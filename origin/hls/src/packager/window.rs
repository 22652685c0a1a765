//! Keeps a rendition's segments: which are listed, which may still be fetched, where numbers are
//! missing. A pure function of what the cutter found: media time alone tells when a segment goes,
//! so every node lists the same.
//!
//! Not here: parts (`parts`), text (`playlist`), waiting (`rendition`).

use std::collections::VecDeque;
use std::sync::Arc;

use headwater_media::fmp4::init_section;
use headwater_media::{
    ClockRate, GroupHeader, GroupSeq, MediaDuration, MediaTime, TrackConfig, WallTime,
};

use super::parts::{Cut, Part};
use super::rates::Rates;
use super::rope::Rope;
use super::snapshot::{Init, Segment, SegmentState, Snapshot};

/// How much a rendition lists and keeps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WindowOptions {
    /// `[hls] segments` (10): whole segments that a playlist lists, not counting gaps among them.
    /// More lets viewers seek back further and costs memory; three target durations are listed in
    /// any case.
    pub segments: usize,
    /// `[limits] hls_track_bytes` (128 MiB): bytes of media that a rendition keeps at most. The
    /// oldest segments go first, before their time where need be, down to the newest whole
    /// segment and the open one; a segment's own size is bounded by `publisher_bitrate` times
    /// `max_group`.
    pub track_bytes: u64,
}

impl Default for WindowOptions {
    fn default() -> Self {
        Self { segments: 10, track_bytes: 128 << 20 }
    }
}

/// Segments that a playlist lists at most, whatever their length: a publisher whose every frame
/// is a keyframe gets a shorter playlist, not an endless one.
pub const LISTED_SEGMENTS_MAX: usize = 512;
/// Delta updates are offered where a playlist of full segments reaches beyond the six target
/// durations that a delta update must keep.
const DELTA_SEGMENTS_MIN: usize = 8;
/// Numbers in a row that are listed as gaps at most. A new owner that could not ask the old one
/// skips the numbers that were reserved for it, 16 at most and a few.
const GAPS_MAX: u64 = 32;
/// A playlist lists at least this many target durations (RFC 8216bis, 6.2.2).
const TARGET_DURATIONS_MIN: i64 = 3;

/// What may be fetched of one rendition, and what is listed.
#[derive(Debug)]
pub struct Window {
    options: WindowOptions,
    segments: VecDeque<Kept>,
    /// How many of `segments`, from the oldest, are no longer listed.
    unlisted: usize,
    target_duration_s: Option<u32>,
    /// Media time that has gone by, in microseconds.
    clock: i64,
    /// Length of the longest playlist so far, in microseconds.
    longest: i64,
    bytes: u64,
    ended: bool,
    /// See [`Snapshot::closing`].
    closing: bool,
    rates: Rates,
    config: Option<Arc<TrackConfig>>,
    unsupported: Option<String>,
    /// Dropped before their time for `track_bytes`.
    dropped_early: u64,
}

#[derive(Debug)]
struct Kept {
    segment: Arc<Segment>,
    /// Where it begins on the track's timeline, if it is on one.
    start_ticks: Option<i64>,
    /// Wall-clock time by the group's header.
    wall: WallTime,
    /// When it may go, on the window's clock; known once it is no longer listed.
    expires: Option<i64>,
}

impl Window {
    /// An empty window.
    #[must_use]
    pub fn new(options: WindowOptions) -> Self {
        Self {
            options,
            segments: VecDeque::new(),
            unlisted: 0,
            target_duration_s: None,
            clock: 0,
            longest: 0,
            bytes: 0,
            ended: false,
            closing: false,
            rates: Rates::default(),
            config: None,
            unsupported: None,
            dropped_early: 0,
        }
    }

    /// Takes what the cutter found. The end of a track is not the end of the rendition: that is
    /// [`Self::end`].
    pub fn push(&mut self, cut: Cut) {
        match cut {
            Cut::Begin(header) => self.begin(&header),
            Cut::Part(part) => self.part(part),
            Cut::End(duration) => self.complete(duration),
            Cut::Torn => self.tear(),
            Cut::Broken(_) | Cut::TrackEnd => {}
        }
    }

    /// The broadcast is over. An open segment ends with what it has.
    pub fn end(&mut self) {
        self.close_open();
        (self.ended, self.closing) = (true, false);
    }

    /// The newest segment is whole, and only the next one's first part is missing for the playlist to say so.
    #[must_use]
    pub fn is_closing(&self) -> bool {
        self.closing
    }

    /// That part has not come in time: the playlist says so without it.
    pub fn close(&mut self) {
        self.closing = false;
    }

    /// Segments that went before their time, for `track_bytes`.
    #[must_use]
    pub fn dropped_early(&self) -> u64 {
        self.dropped_early
    }

    /// The rendition as it is now.
    #[must_use]
    pub fn snapshot(&self) -> Snapshot {
        Snapshot {
            segments: self.segments.iter().map(|kept| Arc::clone(&kept.segment)).collect(),
            listed_from: self.unlisted,
            target_duration_s: self.target_duration_s,
            ended: self.ended,
            closing: self.closing,
            offers_delta: self.options.segments >= DELTA_SEGMENTS_MIN,
            rates: self.rates,
            config: self.config.clone(),
            unsupported: self.unsupported.clone(),
        }
    }

    fn begin(&mut self, header: &GroupHeader) {
        self.close_open();
        self.config = Some(Arc::clone(&header.config));
        self.target_duration_s = self.target_duration_s.or(header.target_duration_s);
        let init = match self.init(&header.config) {
            Ok(init) => init,
            Err(why) => {
                self.unsupported = Some(why);
                return;
            }
        };
        self.unsupported = None;
        let last = self.segments.back().map(|kept| kept.segment.seq);
        if last.is_some_and(|last| last >= header.seq) {
            return;
        }
        self.fill_gap(header);
        self.segments.push_back(Kept {
            segment: Arc::new(Segment {
                seq: header.seq,
                discontinuity: header.discontinuity,
                wall: header.wall,
                expected_frames: header.expected_frames,
                init,
                state: SegmentState::Open,
                parts: Vec::new(),
            }),
            start_ticks: Some(header.start.ticks()),
            wall: header.wall,
            expires: None,
        });
    }

    /// The init section of `config`: the one in use, if it is the same.
    fn init(&self, config: &Arc<TrackConfig>) -> Result<Arc<Init>, String> {
        if let Some(last) = self.segments.back()
            && last.segment.init.version == config.version
        {
            return Ok(Arc::clone(&last.segment.init));
        }
        let data = init_section(config).map_err(|error| error.to_string())?;
        let config = Arc::clone(config);
        Ok(Arc::new(Init { version: config.version, data: Rope::from(data), config }))
    }

    /// Lists the numbers between the last segment and `header`'s as gaps, or begins the playlist
    /// anew where there are too many of them.
    fn fill_gap(&mut self, header: &GroupHeader) {
        let Some(kept) = self.segments.back() else { return };
        let last = Arc::clone(&kept.segment);
        let missing = header.seq.0 - last.seq.0 - 1;
        let jump = header.discontinuity.0.abs_diff(last.discontinuity.0);
        if missing > GAPS_MAX || jump > GAPS_MAX {
            while self.unlisted < self.segments.len() {
                self.unlist_oldest();
            }
            return;
        }
        if missing == 0 {
            return;
        }
        let each = self.gap_length(header, missing);
        let end = last.wall.plus_micros(last.micros());
        let end_ticks = self.segments.back().and_then(|last| last.end_ticks(header));
        self.closing = false;
        for number in 0..missing {
            let [before, back] =
                [number, missing - number].map(|count| i64::try_from(count).unwrap_or(0));
            let wall = header.wall.plus_micros(-back * each.micros());
            let start_ticks = end_ticks.map(|end| end + before * each.ticks());
            let segment = Segment {
                seq: GroupSeq(last.seq.0 + 1 + number),
                discontinuity: last.discontinuity,
                wall: start_ticks.map_or(wall, |_| end.plus_micros(before * each.micros())),
                expected_frames: None,
                init: Arc::clone(&last.init),
                state: SegmentState::Gap(each),
                parts: Vec::new(),
            };
            self.clock = self.clock.saturating_add(each.micros());
            self.segments.push_back(Kept {
                segment: Arc::new(segment),
                start_ticks,
                wall,
                expires: None,
            });
        }
        self.trim();
    }

    /// What each of the `missing` segments before `header` lasts: an even share of the time
    /// between its neighbours where that makes sense, else the target duration. Neighbours on one
    /// timeline are compared by it, others by the wall clock.
    fn gap_length(&self, header: &GroupHeader, missing: u64) -> MediaDuration {
        let rate = header.start.rate();
        let target = i64::from(self.target_duration_s.unwrap_or(1)) * i64::from(rate.hz());
        // `EXTINF` is rounded to whole seconds against `EXT-X-TARGETDURATION`.
        let rounding = i64::from(rate.hz()) * 49 / 100;
        let share = self.segments.back().and_then(|last| {
            let on_timeline = last.end_ticks(header);
            let between = on_timeline.map_or_else(
                || {
                    let end = last.wall.plus_micros(last.micros());
                    let micros = header.wall.micros_since(end);
                    MediaTime::new(micros, ClockRate::MICROS).to_rate(rate).ticks()
                },
                |end| header.start.ticks().saturating_sub(end),
            );
            let same = on_timeline.is_some();
            let share = between.checked_div(i64::try_from(missing).ok()?)?;
            // Neighbours that touch: other tracks alone have something under these numbers. Where two nodes'
            // clocks are compared, they may even overlap.
            let touch = if same { share == 0 } else { share <= 0 };
            let share = if touch { i64::from(rate.hz()) / 1_000 } else { share };
            (share > 0 && share <= target + rounding).then_some(share)
        });
        MediaDuration::new(share.unwrap_or(target), rate)
    }

    fn part(&mut self, part: Part) {
        if self.unsupported.is_some() {
            return;
        }
        let Some(kept) = self.segments.back_mut().filter(|kept| kept.segment.is_open()) else {
            return;
        };
        self.clock = self.clock.saturating_add(part.duration.micros().max(0));
        self.bytes = self.bytes.saturating_add(part.data.len());
        self.closing = false;
        let segment = Arc::make_mut(&mut kept.segment);
        if segment.parts.is_empty() {
            // When its first frame is decoded: that is as far apart as the segments are long.
            segment.wall = segment.wall.plus_micros(-part.lead.micros());
        }
        segment.parts.push(part);
        self.rates.growing(segment);
        self.trim();
    }

    fn complete(&mut self, duration: MediaDuration) {
        let Some(kept) = self.segments.back_mut().filter(|kept| kept.segment.is_open()) else {
            return;
        };
        if kept.segment.parts.is_empty() {
            // A group without a frame: its number will be a gap.
            self.segments.pop_back();
            return;
        }
        let segment = Arc::make_mut(&mut kept.segment);
        segment.state = SegmentState::Complete(duration);
        self.closing = true;
        self.rates.complete(segment);
        self.trim();
        let listed: i64 = self.segments.iter().skip(self.unlisted).map(Kept::micros).sum();
        self.longest = self.longest.max(listed);
    }

    /// The open segment's rest does not come: it becomes a gap.
    fn tear(&mut self) {
        let Some(kept) = self.segments.back().filter(|kept| kept.segment.is_open()) else {
            return;
        };
        if kept.segment.parts.is_empty() {
            self.segments.pop_back();
            return;
        }
        self.hollow(self.segments.len() - 1);
    }

    /// A group has turned out to have only `frames` frames. If its segment was complete with more, it
    /// becomes a gap; says whether it did.
    pub fn shorten(&mut self, seq: GroupSeq, frames: u32) -> bool {
        let at = self.segments.iter().rposition(|kept| {
            let has = kept.segment.parts.iter().map(|part| u64::from(part.frames)).sum::<u64>();
            kept.segment.seq == seq && !kept.segment.is_open() && has > u64::from(frames)
        });
        at.inspect(|at| self.hollow(*at)).is_some()
    }

    /// Makes a segment a gap: its parts go, since on other nodes its number names other bytes.
    fn hollow(&mut self, at: usize) {
        let Some(kept) = self.segments.get_mut(at) else { return };
        self.bytes = self.bytes.saturating_sub(kept.segment.bytes());
        let segment = Arc::make_mut(&mut kept.segment);
        let length = match segment.state {
            SegmentState::Complete(length) => length,
            _ => MediaDuration::new(segment.micros(), ClockRate::MICROS),
        };
        segment.parts.clear();
        segment.state = SegmentState::Gap(length);
        self.trim();
    }

    /// Ends a segment whose group broke off.
    fn close_open(&mut self) {
        let Some(open) = self.segments.back().filter(|kept| kept.segment.is_open()) else {
            return;
        };
        let micros = MediaDuration::new(open.segment.micros(), ClockRate::MICROS);
        self.complete(micros);
    }

    /// Takes segments off the list, and lets go of those whose time has come.
    fn trim(&mut self) {
        while self.lists_too_much() {
            self.unlist_oldest();
        }
        while let Some(oldest) = self.segments.front()
            && oldest.expires.is_some_and(|at| at <= self.clock)
        {
            self.drop_oldest();
        }
        while self.bytes > self.options.track_bytes && self.segments.len() > 2 {
            self.drop_oldest();
            self.dropped_early += 1;
        }
    }

    /// Whether the oldest segment is to go off the list. Numbers that nobody has are listed beside
    /// the segments that can be played, not instead of them, and not before the first of these.
    fn lists_too_much(&self) -> bool {
        let listed = self.segments.range(self.unlisted..).map(|kept| &*kept.segment);
        let Some(oldest) = listed.clone().next() else { return false };
        let whole = listed.clone().filter(|segment| !segment.is_open()).count();
        if whole > LISTED_SEGMENTS_MAX {
            return true;
        }
        let target = i64::from(self.target_duration_s.unwrap_or(1)) * 1_000_000;
        let rest = listed.clone().skip(1).filter(|segment| !segment.is_gap());
        let long_enough = rest.map(Segment::micros).sum::<i64>() >= TARGET_DURATIONS_MIN * target;
        let real = listed.filter(|segment| !segment.is_open() && !segment.is_gap()).count();
        let room = self.options.segments.clamp(1, LISTED_SEGMENTS_MAX);
        long_enough && (real > room || (real == room && oldest.is_gap()))
    }

    /// RFC 8216bis, 6.2.2: a segment stays for its own length and that of the longest playlist
    /// that listed it.
    fn unlist_oldest(&mut self) {
        let (clock, longest) = (self.clock, self.longest);
        if let Some(kept) = self.segments.get_mut(self.unlisted) {
            kept.expires = Some(clock.saturating_add(longest).saturating_add(kept.micros()));
            self.unlisted += 1;
        }
    }

    fn drop_oldest(&mut self) {
        if let Some(gone) = self.segments.pop_front() {
            self.bytes = self.bytes.saturating_sub(gone.segment.bytes());
            self.unlisted = self.unlisted.saturating_sub(1);
        }
    }
}

impl Kept {
    fn micros(&self) -> i64 {
        self.segment.micros()
    }

    /// Where it ends, if that is on the timeline of the group of `header`.
    fn end_ticks(&self, header: &GroupHeader) -> Option<i64> {
        let (SegmentState::Complete(length) | SegmentState::Gap(length)) = self.segment.state
        else {
            return None;
        };
        let same = self.segment.discontinuity == header.discontinuity
            && length.rate() == header.start.rate();
        self.start_ticks.filter(|_| same).map(|start| start.saturating_add(length.ticks()))
    }
}
