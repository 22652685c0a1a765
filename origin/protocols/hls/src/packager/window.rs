//! A rendition's sliding window: which segments are listed, which are retained, and which are gaps.
//! Driven by media time alone, so every node lists the same segments.

use std::collections::VecDeque;
use std::sync::Arc;

use headwater_media::fmp4::init_section;
use headwater_media::{
    ClockRate, GroupHeader, GroupSeq, Item, MediaDuration, MediaTime, TrackConfig, WallTime,
};

use super::parts::{Cut, Part};
use super::protection::{Key, Keys};
use super::rates::Rates;
use super::rope::Rope;
use super::snapshot::{Init, Segment, SegmentState, Snapshot};

/// Playlist length and retention of a rendition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WindowOptions {
    /// `[hls] segments` (10): complete segments in a playlist, not counting gaps. More lets viewers
    /// seek further back and uses more memory. At least three target durations are always listed.
    pub segments: usize,
    /// `[limits] hls_track_bytes` (128 MiB): maximum media bytes retained per rendition. The oldest
    /// segments are evicted early, down to the newest complete segment and the open one. A
    /// segment's size is limited by `publisher_bitrate` times `max_group`.
    pub track_bytes: u64,
}

impl Default for WindowOptions {
    fn default() -> Self {
        Self { segments: 10, track_bytes: 128 << 20 }
    }
}

/// Maximum number of listed segments. Bounds the playlist of an all-keyframe stream.
pub const LISTED_SEGMENTS_MAX: usize = 512;
/// Minimum playlist length for delta updates, which must keep six target durations.
const DELTA_SEGMENTS_MIN: usize = 8;
/// Maximum number of consecutive gaps. A new owner that could not reach the old one skips the
/// sequence numbers reserved for it: at most slightly more than 16.
const GAPS_MAX: u64 = 32;
/// Gaps that last no longer together stand for numbers that only another track has used.
const BRIEF_GAPS_MICROS: i64 = 100_000;
/// A playlist lists at least this many target durations (RFC 8216bis, 6.2.2).
const TARGET_DURATIONS_MIN: i64 = 3;

/// The retained and listed segments of one rendition.
#[derive(Debug, Default)]
pub struct Window {
    options: WindowOptions,
    segments: VecDeque<Retained>,
    /// Number of leading `segments` that are no longer listed.
    unlisted: usize,
    target_duration_s: Option<u32>,
    /// Elapsed media time, in microseconds.
    clock: i64,
    /// Duration of the longest playlist so far, in microseconds.
    longest: i64,
    bytes: u64,
    ended: bool,
    /// See [`Snapshot::is_closing`].
    closing: bool,
    /// `pts - dts` of the newest group's first frame, in microseconds.
    composition_offset: Option<i64>,
    /// A group that waits for its first part, because the gap before it needs that part's date.
    held: Option<(GroupHeader, Arc<Init>)>,
    rates: Rates,
    config: Option<Arc<TrackConfig>>,
    unsupported: Option<String>,
    /// Segments evicted early because of `track_bytes`.
    dropped_early: u64,
    keys: Keys,
}

#[derive(Debug)]
struct Retained {
    segment: Arc<Segment>,
    /// Start on the track's timeline, if known.
    start_ticks: Option<i64>,
    /// Wall-clock time from the group's header.
    wall: WallTime,
    /// Expiry on the window's clock; set when the segment leaves the playlist.
    expires: Option<i64>,
}

/// How long `count` gaps of one length last together.
fn run_micros(each: MediaDuration, count: u64) -> i64 {
    each.micros().saturating_mul(i64::try_from(count).unwrap_or(i64::MAX))
}

impl Window {
    /// An empty window.
    #[must_use]
    pub fn new(options: WindowOptions) -> Self {
        Self { options, ..Self::default() }
    }

    /// Applies an event from the cutter. The end of a track does not end the rendition;
    /// [`Self::end`] does.
    pub fn push(&mut self, cut: Cut) {
        if let Some((header, init)) = self.held.take() {
            self.open(&header, init);
        }
        match cut {
            Cut::Begin(header) => self.begin(&header),
            Cut::Part(part) => self.part(part),
            Cut::End(duration) => self.complete(duration),
            Cut::Torn => self.truncate_open(),
            Cut::Broken(_) | Cut::TrackEnd => {}
        }
    }

    /// Inspects an item before the cutter gets it, to date each segment by its first frame's decode
    /// time. Without this, segments are dated by presentation time.
    pub fn observe(&mut self, item: &Item) {
        if self.composition_offset.is_none()
            && let Item::Frame(at) = item
            && let (Some(frame), Some(config)) = (at.frame(), &self.config)
        {
            self.composition_offset = Some(config.shown_from(frame).since(frame.dts).micros());
        }
    }

    /// Notes that the segments from `first` on are encrypted with `key`.
    pub(super) fn use_key(&mut self, first: GroupSeq, key: Arc<Key>) {
        let oldest = self.segments.front().map_or(first, |retained| retained.segment.seq);
        self.keys.push(first, key, oldest);
    }

    pub(super) fn keys(&self) -> &Keys {
        &self.keys
    }

    /// Ends the rendition. An open segment is completed with the parts that it has.
    pub fn end(&mut self) {
        self.close_open();
        (self.ended, self.closing) = (true, false);
    }

    /// Whether the newest segment's `EXTINF` is deferred; see [`Snapshot::is_closing`].
    #[must_use]
    pub fn is_closing(&self) -> bool {
        self.closing
    }

    /// Lists the deferred `EXTINF` without waiting for the next segment's first part.
    pub fn close(&mut self) {
        self.closing = false;
    }

    /// The number of segments evicted early because of `track_bytes`.
    #[must_use]
    pub fn dropped_early(&self) -> u64 {
        self.dropped_early
    }

    /// The current state of the rendition.
    #[must_use]
    pub fn snapshot(&self) -> Snapshot {
        let mut rates = self.rates;
        rates.closing = self.closing;
        Snapshot {
            segments: self.segments.iter().map(|retained| Arc::clone(&retained.segment)).collect(),
            listed_from: self.unlisted,
            target_duration_s: self.target_duration_s,
            ended: self.ended,
            offers_delta: self.options.segments >= DELTA_SEGMENTS_MIN,
            rates,
            config: self.config.clone(),
            unsupported: self.unsupported.clone(),
        }
    }

    fn begin(&mut self, header: &GroupHeader) {
        self.close_open();
        self.config = Some(Arc::clone(&header.config));
        self.composition_offset = None;
        self.target_duration_s = self.target_duration_s.or(header.target_duration_s);
        let init = match self.init(&header.config) {
            Ok(init) => init,
            Err(why) => {
                self.unsupported = Some(why);
                return;
            }
        };
        self.unsupported = None;
        let last = self.segments.back().map(|retained| retained.segment.seq);
        if last.is_some_and(|last| last >= header.seq) {
            return;
        }
        if self.begins_discontinuity_with_gap(header) {
            self.held = Some((header.clone(), init));
        } else {
            self.open(header, init);
        }
    }

    /// A single gap, or a brief run of them, follows the discontinuity that it meets. Before it,
    /// hls.js would load the next audio part without waiting for the video's time, and may then load
    /// no more audio.
    fn begins_discontinuity_with_gap(&self, header: &GroupHeader) -> bool {
        let Some(last) = self.segments.back() else { return false };
        let missing = header.seq.0 - last.segment.seq.0 - 1;
        if missing == 0 || header.discontinuity == last.segment.discontinuity {
            return false;
        }
        missing == 1 || run_micros(self.gap_length(header, missing), missing) <= BRIEF_GAPS_MICROS
    }

    fn open(&mut self, header: &GroupHeader, init: Arc<Init>) {
        self.fill_gap(header);
        self.segments.push_back(Retained {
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

    /// The init section for `config`, reusing the current one if the version matches.
    fn init(&self, config: &Arc<TrackConfig>) -> Result<Arc<Init>, String> {
        if let Some(last) = self.segments.back()
            && last.segment.init.version == config.version
        {
            return Ok(Arc::clone(&last.segment.init));
        }
        let data = match self.keys.newest() {
            Some(key) => key.encryption.init_section(config),
            None => init_section(config),
        };
        let data = data.map_err(|error| error.to_string())?;
        let config = Arc::clone(config);
        Ok(Arc::new(Init { version: config.version, data: Rope::from(data), config }))
    }

    /// Lists the sequence numbers between the last segment and `header` as gaps, or restarts the
    /// playlist if there are too many.
    ///
    /// Gaps keep the last segment's init section. hls.js would still be loading a new one when it
    /// gets to the next segment, and then abort each request for it with the following one.
    fn fill_gap(&mut self, header: &GroupHeader) {
        let Some(retained) = self.segments.back() else { return };
        let last = Arc::clone(&retained.segment);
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
        let end_ticks = self.segments.back().and_then(|last| last.end_ticks(header));
        let (discontinuity, date) = if self.begins_discontinuity_with_gap(header) {
            let lead = run_micros(each, missing) + self.composition_offset.unwrap_or(0);
            (header.discontinuity, header.wall.plus_micros(-lead))
        } else {
            (last.discontinuity, last.wall.plus_micros(last.micros()))
        };
        self.closing = false;
        for number in 0..missing {
            let [before, back] =
                [number, missing - number].map(|count| i64::try_from(count).unwrap_or(0));
            let wall = header.wall.plus_micros(-back * each.micros());
            let start_ticks = end_ticks.map(|end| end + before * each.ticks());
            let segment = Segment {
                seq: GroupSeq(last.seq.0 + 1 + number),
                discontinuity,
                wall: date.plus_micros(before * each.micros()),
                expected_frames: None,
                init: Arc::clone(&last.init),
                state: SegmentState::Gap(each),
                parts: Vec::new(),
            };
            self.clock = self.clock.saturating_add(each.micros());
            self.segments.push_back(Retained {
                segment: Arc::new(segment),
                start_ticks,
                wall,
                expires: None,
            });
        }
        self.trim();
    }

    /// The duration of each of the `missing` segments before `header`: an equal share of the time
    /// between their neighbours if plausible, else the target duration. Uses the media timeline if
    /// both neighbours share one, else the wall clock.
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
            // The neighbours are contiguous if only other tracks used these numbers. Wall clocks of
            // different nodes may even make them overlap.
            let contiguous = if same { share == 0 } else { share <= 0 };
            let share = if contiguous { i64::from(rate.hz()) / 1_000 } else { share };
            (share > 0 && share <= target + rounding).then_some(share)
        });
        MediaDuration::new(share.unwrap_or(target), rate)
    }

    fn part(&mut self, part: Part) {
        if self.unsupported.is_some() {
            return;
        }
        let Some(retained) = self.segments.back_mut().filter(|retained| retained.segment.is_open())
        else {
            return;
        };
        self.clock = self.clock.saturating_add(part.duration.micros().max(0));
        self.bytes = self.bytes.saturating_add(part.data.len());
        self.closing = false;
        let segment = Arc::make_mut(&mut retained.segment);
        if segment.parts.is_empty() {
            // Use the decode time, so that consecutive dates differ by exactly the segment
            // duration.
            segment.wall = segment.wall.plus_micros(-self.composition_offset.unwrap_or(0));
        }
        segment.parts.push(part);
        self.rates.growing(segment);
        self.trim();
    }

    fn complete(&mut self, duration: MediaDuration) {
        let Some(retained) = self.segments.back_mut().filter(|retained| retained.segment.is_open())
        else {
            return;
        };
        if retained.segment.parts.is_empty() {
            // An empty group: its number becomes a gap.
            self.segments.pop_back();
            return;
        }
        let segment = Arc::make_mut(&mut retained.segment);
        segment.state = SegmentState::Complete(duration);
        self.closing = true;
        self.rates.complete(segment);
        self.trim();
        let listed: i64 = self.segments.iter().skip(self.unlisted).map(Retained::micros).sum();
        self.longest = self.longest.max(listed);
    }

    /// Turns the truncated open segment into a gap.
    fn truncate_open(&mut self) {
        let Some(retained) = self.segments.back().filter(|retained| retained.segment.is_open())
        else {
            return;
        };
        if retained.segment.parts.is_empty() {
            self.segments.pop_back();
            return;
        }
        self.replace_with_gap(self.segments.len() - 1);
    }

    /// Turns segment `seq` into a gap if it was completed with more than the group's final
    /// `frames`. Returns whether it did.
    pub fn shorten(&mut self, seq: GroupSeq, frames: u32) -> bool {
        let at = self.segments.iter().rposition(|retained| {
            let segment = &retained.segment;
            segment.seq == seq && !segment.is_open() && segment.frames() > frames
        });
        at.inspect(|at| self.replace_with_gap(*at)).is_some()
    }

    /// Turns a segment into a gap and drops its parts, whose URLs have other content on other
    /// nodes.
    fn replace_with_gap(&mut self, at: usize) {
        let Some(retained) = self.segments.get_mut(at) else { return };
        self.bytes = self.bytes.saturating_sub(retained.segment.bytes());
        let segment = Arc::make_mut(&mut retained.segment);
        let length = match segment.state {
            SegmentState::Complete(length) => length,
            _ => MediaDuration::new(segment.micros(), ClockRate::MICROS),
        };
        segment.parts.clear();
        segment.state = SegmentState::Gap(length);
        self.trim();
    }

    /// Completes a segment whose group was interrupted.
    fn close_open(&mut self) {
        let Some(open) = self.segments.back().filter(|retained| retained.segment.is_open()) else {
            return;
        };
        let micros = MediaDuration::new(open.segment.micros(), ClockRate::MICROS);
        self.complete(micros);
    }

    /// Unlists surplus segments and evicts expired ones.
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

    /// Whether to unlist the oldest segment. Gaps do not count towards the limit, and a full
    /// playlist does not start with one.
    fn lists_too_much(&self) -> bool {
        let listed = self.segments.range(self.unlisted..).map(|retained| &*retained.segment);
        let Some(oldest) = listed.clone().next() else { return false };
        let whole = listed.clone().filter(|segment| !segment.is_open()).count();
        if whole > LISTED_SEGMENTS_MAX {
            return true;
        }
        let target = i64::from(self.target_duration_s.unwrap_or(1)) * 1_000_000;
        let rest = listed.clone().skip(1).filter(|segment| !segment.is_gap());
        let long_enough = rest.map(Segment::micros).sum::<i64>() >= TARGET_DURATIONS_MIN * target;
        let real = listed.filter(|segment| !segment.is_open() && !segment.is_gap()).count();
        let limit = self.options.segments.clamp(1, LISTED_SEGMENTS_MAX);
        long_enough && (real > limit || (real == limit && oldest.is_gap()))
    }

    /// An unlisted segment is retained for its own duration plus that of the longest playlist (RFC
    /// 8216bis, 6.2.2).
    fn unlist_oldest(&mut self) {
        let (clock, longest) = (self.clock, self.longest);
        if let Some(retained) = self.segments.get_mut(self.unlisted) {
            retained.expires =
                Some(clock.saturating_add(longest).saturating_add(retained.micros()));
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

impl Retained {
    fn micros(&self) -> i64 {
        self.segment.micros()
    }

    /// The segment's end, if it is on the same timeline as `header`.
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
