//! Per-track ingest state: [`OutputTrack`] lasts for the broadcast, [`SessionTrack`] for one
//! publisher.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use headwater_media::Group;
use headwater_media::codec::{Resolution, opus};
use headwater_media::{
    ClockRate, Codec, ConfigVersion, Frame, GroupSeq, HoldBack, MediaDuration, MediaKind,
    MediaTime, PartPlan, TrackConfig, TrackName, TrackWriter, WallTime,
};

use super::boundary::BoundaryQueue;
use super::reorder::Reorder;
use crate::events::Lane;
use crate::ingest::cadence::Cadence;
use crate::ingest::keeping::{AudioKeeper, Lateness, VideoKeeper};
use crate::ingest::timeline::{Placed, Timeline};
use crate::ownership::PartTarget;

/// Maximum frames queued per track while waiting for its cadence or its leader.
const QUEUE_FRAMES_MAX: usize = 1_024;
/// Maximum bytes in that queue, excluding the last frame: five seconds at 27 Mb/s.
const QUEUE_BYTES_MAX: usize = 16 << 20;
/// Frame intervals kept per group: four seconds at 60 fps are enough.
const INTERVALS_MAX: usize = 240;
/// Most consecutive slow groups required to lower the cadence: two minutes of 2 s groups.
const SLOW_GROUPS_MAX: u32 = 64;
/// Minimum interval between accepted changes of the codec headers.
pub(super) const HEADERS_MIN_MICROS: i64 = 20_000;

/// A track's base name. A layer is named after its source track and its own resolution.
pub(super) fn base_name(kind: MediaKind, layer: Option<(&TrackName, Resolution)>) -> String {
    match (kind, layer) {
        // Portrait video is conventionally named by its width.
        (_, Some((source, size))) => format!("{source}-{}p", size.width.min(size.height)),
        (MediaKind::Video, None) => "video".to_owned(),
        (MediaKind::Audio, None) => "audio".to_owned(),
    }
}

/// A frame on the broadcast's timeline, in ticks of its track.
#[derive(Clone, Debug)]
pub(in crate::ingest) struct MappedFrame {
    pub(in crate::ingest) pts: i64,
    pub(in crate::ingest) dts: i64,
    pub(in crate::ingest) keyframe: bool,
    pub(in crate::ingest) capture: WallTime,
    pub(in crate::ingest) now: WallTime,
    pub(in crate::ingest) payload: Bytes,
}

impl MappedFrame {
    /// The frame for the bus, with its final times.
    pub(super) fn placed(&self, Placed { pts, dts, duration }: Placed) -> Frame {
        let (keyframe, capture, payload) = (self.keyframe, self.capture, self.payload.clone());
        Frame { pts, dts, duration, keyframe, capture, payload }
    }
}

/// The state of a track that outlives publishers.
pub(super) struct OutputTrack {
    pub(super) name: TrackName,
    pub(super) writer: TrackWriter,
    /// Configuration of the newest group.
    pub(super) config: Option<Arc<TrackConfig>>,
    /// `PART-TARGET` in ticks, and their rate. Fixed for the life of the broadcast.
    part_target: Option<(u32, ClockRate)>,
    /// What the broadcast had fixed when this track began, which limits its part target.
    pub(super) hold_back: Option<HoldBack>,
    pub(super) lane: Lane,
}

impl OutputTrack {
    /// `parts` is the previous owner's target, which playlists on other nodes may still use.
    pub(super) fn new(name: TrackName, writer: TrackWriter, parts: Option<&PartTarget>) -> Self {
        let part_target = parts.map(|parts| (parts.ticks, parts.rate));
        Self { name, writer, config: None, part_target, hold_back: None, lane: Lane::default() }
    }

    /// For a track that another node has published so far; `newest` is its newest group.
    pub(super) fn adopt(writer: TrackWriter, newest: Option<&Group>) -> Self {
        let name = writer.track().name().clone();
        let config = newest.map(|group| Arc::clone(&group.header().config));
        let part_target = config.as_ref().map(|config| (config.parts.target_ticks, config.rate));
        Self { name, writer, config, part_target, hold_back: None, lane: Lane::default() }
    }

    /// The end of the track's media, in microseconds.
    pub(super) fn end_micros(&self) -> Option<i64> {
        self.writer.track().newest().map(|group| group.end().micros())
    }

    /// The part plan for `cadence`. The first call fixes the part target.
    fn plan(&mut self, cadence: Cadence, rate: ClockRate, configured: Duration) -> PartPlan {
        let allowed =
            self.hold_back.map(|it| Duration::from_micros(it.part_micros().unsigned_abs()));
        let configured = allowed.map_or(configured, |allowed| allowed.min(configured));
        let fresh = PartPlan::for_cadence(cadence.num, cadence.den, rate, configured);
        let Some((ticks, of)) = self.part_target else {
            // A non-standard cadence may be corrected later; the configured target fits most rates.
            let ticks = |length| u32::try_from(MediaDuration::from_std(length, rate).ticks()).ok();
            let whole = ticks(configured).unwrap_or(u32::MAX).max(fresh.frame_ticks);
            let target_ticks = if cadence.standard { fresh.target_ticks } else { whole };
            let target_ticks = target_ticks.min(allowed.and_then(ticks).unwrap_or(u32::MAX));
            self.part_target = Some((target_ticks, rate));
            return PartPlan { target_ticks, ..fresh };
        };
        let kept = u64::from(ticks) * u64::from(rate.hz()) / u64::from(of.hz());
        PartPlan { target_ticks: u32::try_from(kept).unwrap_or(u32::MAX).max(1), ..fresh }
    }

    fn config_with(
        &self,
        codec: &Codec,
        rate: ClockRate,
        parts: PartPlan,
    ) -> Option<&Arc<TrackConfig>> {
        let config = self.config.as_ref()?;
        (config.codec == *codec && config.rate == rate && config.parts == parts).then_some(config)
    }

    /// Whether playlists have hinted group `seq` with another init section than `track` now needs.
    pub(super) fn is_hint_wrong(&self, seq: GroupSeq, track: &SessionTrack) -> bool {
        let (Some(newest), Some(codec), Some(rate), Some(plan)) =
            (self.writer.track().newest(), &track.codec, track.rate(), track.plan)
        else {
            return false;
        };
        let is_full = newest.header().expected_frames == Some(newest.len());
        let has_ended = is_full || !track.begun;
        let is_hinted = has_ended && !newest.is_empty() && newest.seq().next() == seq;
        is_hinted && self.config_with(codec, rate, plan).is_none()
    }

    /// The configuration for group `seq`, reused if unchanged. A new one's version is the number of
    /// its first group, which is unique across all owners of the stream.
    pub(super) fn configured(
        &mut self,
        seq: GroupSeq,
        codec: &Codec,
        rate: ClockRate,
        parts: PartPlan,
    ) -> Arc<TrackConfig> {
        if let Some(config) = self.config_with(codec, rate, parts) {
            return Arc::clone(config);
        }
        let version = ConfigVersion(u32::try_from(seq.0).unwrap_or(u32::MAX));
        let config = Arc::new(TrackConfig { version, codec: codec.clone(), rate, parts });
        self.config = Some(Arc::clone(&config));
        config
    }
}

/// What keeps a track's time.
pub(super) enum Keeper {
    /// For video other than H.264.
    None,
    Audio(AudioKeeper),
    Video(Box<VideoKeeper>),
}

/// The state of a track within one publisher's session.
pub(super) struct SessionTrack {
    pub(super) output: usize,
    pub(super) kind: MediaKind,
    /// The codec as declared by the publisher.
    declared: Option<Codec>,
    reorder: Reorder,
    /// The effective codec, after B-frame detection.
    pub(super) codec: Option<Codec>,
    /// The headers changed since the open group began.
    pub(super) codec_changed: bool,
    /// The codec or resolution differs from the newest group's.
    pub(super) breaks: bool,
    /// The publisher's DTS of the last accepted change of headers.
    headers_dts: Option<i64>,
    pub(super) timeline: Option<Timeline>,
    pub(super) plan: Option<PartPlan>,
    cadence: Option<Cadence>,
    /// The publisher's DTS of the last frame, and the open group's frame intervals, in ticks.
    last_dts: Option<i64>,
    intervals: Vec<i64>,
    /// Consecutive groups slower than the cadence, and the number required to lower it. A source
    /// that occasionally skips frames thus keeps its cadence and its init section.
    slow_groups: (u32, u32),
    /// The shortest and the longest Opus packet since the open group began, in ticks.
    packets: Option<(u32, u32)>,
    /// Frames that wait for the cadence or for the leader.
    pub(super) queue: VecDeque<MappedFrame>,
    /// How many of the last of them have not been looked at.
    pub(super) new_frames: usize,
    /// Boundaries that the leader has set and this track has yet to reach.
    pub(super) boundaries: BoundaryQueue,
    /// Whether this session has begun a group.
    pub(super) begun: bool,
    /// The publisher's DTS of the newest group's first frame.
    pub(super) group_dts: i64,
    /// Frames in the last two groups.
    pub(super) lengths: [Option<u32>; 2],
    /// Frames in the next one, if the publisher knows.
    pub(super) announced_length: Option<u32>,
    pub(super) last_keyframe: Option<WallTime>,
    /// Arrival of the last frame.
    pub(super) last_arrival: Option<WallTime>,
    /// For detecting duplicates.
    last_payload: Bytes,
    pub(super) keeper: Keeper,
    pub(super) lateness: Lateness,
    /// Arrival of the publisher's own last frame.
    pub(super) sent_at: Option<WallTime>,
    /// The time that has been filled.
    pub(super) filled_micros: i64,
    /// Where the stream was when this track last paused, if that was lately.
    pub(super) paused_at: Option<i64>,
    /// Where an outage has ended, until this track goes on.
    pub(super) outage_end: Option<i64>,
    /// Where the stream was when audio came after its time had been filled, and how late that was.
    pub(super) late_since: Option<(i64, i64)>,
    /// The publisher does not have this track, which is all silence.
    pub(super) is_muted: bool,
}

impl SessionTrack {
    pub(super) fn new(output: usize, kind: MediaKind) -> Self {
        Self {
            output,
            kind,
            declared: None,
            reorder: Reorder::default(),
            codec: None,
            codec_changed: false,
            breaks: false,
            headers_dts: None,
            timeline: None,
            plan: None,
            cadence: None,
            last_dts: None,
            intervals: Vec::new(),
            slow_groups: (0, 1),
            packets: None,
            queue: VecDeque::new(),
            new_frames: 0,
            boundaries: BoundaryQueue::default(),
            begun: false,
            group_dts: 0,
            lengths: [None; 2],
            announced_length: None,
            last_keyframe: None,
            last_arrival: None,
            last_payload: Bytes::new(),
            keeper: Keeper::None,
            lateness: Lateness::default(),
            sent_at: None,
            filled_micros: 0,
            paused_at: None,
            outage_end: None,
            late_since: None,
            is_muted: false,
        }
    }

    /// Records a payload; returns whether it equals the previous one.
    pub(super) fn is_duplicate(&mut self, payload: &Bytes) -> bool {
        std::mem::replace(&mut self.last_payload, payload.clone()) == *payload
    }

    pub(super) fn configure(&mut self, codec: Codec) {
        if self.declared.as_ref() == Some(&codec) {
            return;
        }
        // A new clock rate needs a new timeline.
        let rate = rate_of(&codec);
        if self.rate() != Some(rate) {
            self.keeper = Keeper::None;
            self.timeline = None;
            self.cadence = None;
            self.queue.clear();
        }
        self.keeper = match (&codec, std::mem::replace(&mut self.keeper, Keeper::None)) {
            (Codec::H264(_), keeper @ Keeper::Video(_)) | (_, keeper @ Keeper::Audio(_)) => keeper,
            (Codec::H264(_), _) => Keeper::Video(Box::default()),
            (Codec::Aac(_) | Codec::Opus(_), _) => Keeper::Audio(AudioKeeper::new(rate)),
            _ => Keeper::None,
        };
        self.codec_changed = true;
        // Before the first frames, only the headers are known.
        let decided = self.timeline.is_some().then(|| self.reorder.decide(&codec));
        self.codec = Some(decided.unwrap_or_else(|| codec.clone()));
        self.declared = Some(codec);
    }

    /// Records a frame's arrival and order.
    pub(super) fn observe(&mut self, frame: &MappedFrame) {
        self.last_arrival = Some(frame.now);
        if self.kind == MediaKind::Video {
            self.reorder.observe(frame.pts, frame.dts, frame.keyframe);
        }
    }

    /// Whether to accept changed headers at a keyframe with this DTS. Changes less than `apart`
    /// microseconds apart are refused: each starts a group, and a window could hold thousands.
    pub(super) fn accepts_headers(&mut self, dts: i64, apart: i64) -> bool {
        let since = self.headers_dts.map(|last| dts.saturating_sub(last));
        let since = since.zip(self.rate()).map(|(since, rate)| MediaTime::new(since, rate));
        if since.is_some_and(|since| (0..apart).contains(&since.micros())) {
            return false;
        }
        self.headers_dts = Some(dts);
        true
    }

    /// Makes a still's headers the track's, up to the publisher's next keyframe.
    pub(super) fn use_headers_of_still(&mut self, codec: Codec) {
        if self.codec.as_ref() != Some(&codec) {
            self.codec = Some(codec);
            self.codec_changed = true;
            self.accept_any_headers();
        }
    }

    /// Only the publisher's own changes of headers are limited.
    pub(super) fn accept_any_headers(&mut self) {
        self.headers_dts = None;
    }

    /// The longest step between two frames that is no pause, in ticks. The timeline makes up for it.
    pub(super) fn pause_ticks(&self) -> i64 {
        let Some(plan) = self.plan else { return 0 };
        let (part, frame) = (i64::from(plan.target_ticks), i64::from(plan.frame_ticks));
        (part + frame / 2).max(2 * frame)
    }

    /// Whether the newest group may have become long because the publisher paused.
    pub(super) fn has_repeated(&self) -> bool {
        matches!(&self.keeper, Keeper::Video(keeper) if keeper.has_repeated())
    }

    /// Records the start of a group at `dts`.
    pub(super) fn start_group(&mut self, dts: i64) {
        self.group_dts = dts;
        self.intervals.clear();
    }

    /// Drops the queued frames and boundaries, because this track becomes the leader.
    pub(super) fn forget_leader(&mut self) {
        self.boundaries.clear();
        for _ in self.queue.drain(..) {
            super::dropped("before_keyframe");
        }
    }

    /// Records the interval between a frame written to the bus and the previous one.
    pub(super) fn record_interval(&mut self, dts: i64) {
        if let Some(last) = self.last_dts.replace(dts)
            && self.intervals.len() < INTERVALS_MAX
        {
            self.intervals.push(dts.saturating_sub(last));
        }
    }

    /// The publisher's DTS step from the last frame on the bus, in microseconds.
    pub(super) fn missing_before(&self, dts: i64) -> i64 {
        let last = self.last_dts.unwrap_or(dts);
        self.rate().map_or(0, |rate| MediaDuration::new(dts.saturating_sub(last), rate).micros())
    }

    /// Applies B-frame detection to the declared codec; returns whether the result changed.
    pub(super) fn decide_codec(&mut self) -> bool {
        let Some(declared) = &self.declared else { return false };
        let decided = self.reorder.decide(declared);
        let changed = self.codec.as_ref() != Some(&decided);
        if changed {
            self.codec = Some(decided);
            self.codec_changed = true;
        }
        changed
    }

    /// The clock rate, once the codec is known.
    pub(super) fn rate(&self) -> Option<ClockRate> {
        self.codec.as_ref().map(rate_of)
    }

    pub(super) fn enqueue(&mut self, frame: MappedFrame) {
        while self.is_full() {
            self.queue.pop_front();
            super::dropped("held_too_long");
        }
        self.queue.push_back(frame);
    }

    /// Whether the queue is full.
    pub(super) fn is_full(&self) -> bool {
        let bytes: usize = self.queue.iter().map(|frame| frame.payload.len()).sum();
        self.queue.len() >= QUEUE_FRAMES_MAX || bytes >= QUEUE_BYTES_MAX
    }

    /// Whether this is audio of the publisher that has begun.
    pub(super) fn is_sent_audio(&self) -> bool {
        self.kind == MediaKind::Audio && self.begun && !self.is_muted
    }

    /// Whether this is a video track with frames waiting for a leader.
    pub(super) fn is_waiting_video(&self) -> bool {
        self.kind == MediaKind::Video && self.timeline.is_some() && !self.queue.is_empty()
    }

    /// Whether the queue spans more than `micros` of media or wall-clock time, or is full.
    pub(super) fn has_waited(&self, micros: i64, now: WallTime) -> bool {
        let waited = self.queue.front().map_or(0, |first| now.micros_since(first.now));
        self.queued_micros().max(waited) > micros || self.is_full()
    }

    /// Media time from the first queued frame to the last.
    pub(super) fn queued_micros(&self) -> i64 {
        let (Some(first), Some(last), Some(rate)) =
            (self.queue.front(), self.queue.back(), self.rate())
        else {
            return 0;
        };
        let ticks = last.dts.saturating_sub(first.dts);
        MediaDuration::new(ticks, rate).micros()
    }

    /// Measures the cadence from the queued frames; true once it is known. `is_browser`: the source
    /// may be a static screen share.
    pub(super) fn find_cadence(
        &mut self,
        now: WallTime,
        wait_micros: i64,
        is_browser: bool,
    ) -> bool {
        let (Some(codec), Some(rate)) = (&self.codec, self.rate()) else { return false };
        let cadence = match self.kind {
            MediaKind::Audio => {
                let first = self.queue.front().map(|frame| frame.payload.as_ref());
                let samples = first.and_then(|packet| opus::packet_duration_samples(packet).ok());
                Some(Cadence::of_audio(codec, samples.unwrap_or(960)))
            }
            MediaKind::Video => {
                let waited = self.queue.front().map_or(0, |frame| now.micros_since(frame.now));
                let dts: Vec<_> = self.queue.iter().map(|frame| frame.dts).collect();
                let can_wait = waited < wait_micros;
                let found = Cadence::of_video(&dts, codec.frame_rate(), rate, can_wait);
                found.map(|found| if is_browser { found.assuming_motion(rate) } else { found })
            }
        };
        self.cadence = cadence;
        cadence.is_some()
    }

    /// Corrects the cadence from a whole group of `frames` frames over `ticks`.
    pub(super) fn correct_cadence(
        &mut self,
        output: &mut OutputTrack,
        (frames, ticks): (u32, i64),
        part_target: Duration,
    ) {
        let intervals = std::mem::take(&mut self.intervals);
        let (Some(cadence), Some(rate)) = (self.cadence, self.rate()) else { return };
        let Some(corrected) = cadence.corrected(frames, ticks, rate) else {
            self.slow_groups.0 = 0;
            return;
        };
        if corrected.ticks() > cadence.ticks() {
            if cadence.matches_some(intervals) {
                return;
            }
            let (seen, needed) = self.slow_groups;
            self.slow_groups.0 = seen + 1;
            if seen + 1 < needed {
                return;
            }
            self.slow_groups.1 = (2 * needed).min(SLOW_GROUPS_MAX);
        }
        self.slow_groups.0 = 0;
        self.change_cadence(output, corrected, part_target);
    }

    /// Changes the cadence and the part plan, from the next group on.
    fn change_cadence(
        &mut self,
        output: &mut OutputTrack,
        cadence: Cadence,
        part_target: Duration,
    ) {
        let Some(rate) = self.rate() else { return };
        self.cadence = Some(cadence);
        if let Keeper::Video(keeper) = &mut self.keeper {
            keeper.forget_cadence();
        }
        let (placed, plan) = placing(self.kind, output, cadence, rate, part_target);
        self.plan = Some(plan);
        if let Some(timeline) = &mut self.timeline {
            timeline.change_cadence(placed, plan);
        }
    }

    /// Reads the duration of an Opus packet, which may change at any time.
    pub(super) fn read_length(&mut self, frame: &MappedFrame) {
        if let (Some(Codec::Opus(_)), Some(timeline)) = (&self.codec, &mut self.timeline)
            && let Ok(samples) = opus::packet_duration_samples(&frame.payload)
        {
            timeline.set_frame_ticks(samples);
            let (shortest, longest) = self.packets.unwrap_or((samples, samples));
            self.packets = Some((shortest.min(samples), longest.max(samples)));
        }
    }

    /// Replans parts once a whole group has had a different packet duration.
    pub(super) fn plan_packets(&mut self, output: &mut OutputTrack, part_target: Duration) {
        let (Some((shortest, longest)), Some(plan)) = (self.packets.take(), self.plan) else {
            return;
        };
        if shortest == longest && shortest != plan.frame_ticks {
            let cadence = Cadence { num: shortest, den: 1, standard: true };
            self.change_cadence(output, cadence, part_target);
        }
    }

    pub(super) fn make_timeline(&mut self, output: &mut OutputTrack, part_target: Duration) {
        let (Some(cadence), Some(rate)) = (self.cadence, self.rate()) else { return };
        let (placed, plan) = placing(self.kind, output, cadence, rate, part_target);
        self.plan = Some(plan);
        self.timeline = Some(Timeline::new(self.kind, rate, placed, plan));
    }
}

/// The cadence at which frames are placed, and the part plan. Audio keeps its own cadence, which
/// its sample count dictates.
fn placing(
    kind: MediaKind,
    output: &mut OutputTrack,
    cadence: Cadence,
    rate: ClockRate,
    part_target: Duration,
) -> (Cadence, PartPlan) {
    let plan = output.plan(cadence, rate, part_target);
    let placed = match kind {
        MediaKind::Video => cadence.filling(plan.target_ticks),
        MediaKind::Audio => cadence,
    };
    let frame_ticks = u32::try_from(placed.ticks()).unwrap_or(u32::MAX).max(1);
    (placed, PartPlan { frame_ticks, ..plan })
}

/// Video runs at 90 kHz, audio at its sample rate.
fn rate_of(codec: &Codec) -> ClockRate {
    match codec.audio() {
        Some((hz, _)) => ClockRate::new(hz).unwrap_or(ClockRate::OPUS),
        None => ClockRate::VIDEO,
    }
}
