//! The ingest state of one stream: its tracks, its sequence numbers and its publisher's session.
//!
//! A frame passes through `source_clock` (timestamp mapping), `pauses` (missing and surplus frames),
//! `grouping` (group boundaries) and `timeline` (final times) onto the bus.

mod angle;
mod bitrate;
mod boundary;
mod clock_step;
mod codec_warning;
mod events;
mod grouping;
mod hold_back;
mod muted;
mod numbering;
mod opening;
mod outage;
mod pauses;
mod reconnect;
mod reorder;
mod target_duration;
mod timing_faults;
mod track;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use headwater_media::broadcast::AddTrackError;
use headwater_media::captions;
use headwater_media::codec::Resolution;
use headwater_media::flow::{Flow, ReceiveStats};
use headwater_media::handover::{Cut, Extension, Grant};
use headwater_media::{
    Broadcast, BroadcastState, ClockRate, Codec, Epoch, MediaKind, MediaTime, SessionId, Track,
    TrackName, TrackWriter, WallTime,
};
pub(crate) use numbering::Numbering;
pub use numbering::first_group_for_unknown;
pub use reconnect::RECONNECT_GROUPS_MAX;
pub(crate) use reconnect::{GapMarker, write_gap_marker};

use self::bitrate::BitrateMeter;
use self::boundary::Boundary;
use self::codec_warning::codec_warning;
use self::opening::Opening;
use self::outage::OutageDetector;
use self::reconnect::{RESUME_DISTANCE_MICROS, ResumePoint};
use self::target_duration::TargetDuration;
use self::timing_faults::TimingFaults;
pub(super) use self::track::MappedFrame;
use self::track::{Keeper, OutputTrack, SessionTrack};
use super::source_clock::{SourceClock, Verdict};
use super::types::{IngestOptions, PushError, RawFrame, TrackId};
use crate::events::{Schedule, SharedEventSettings};
use crate::ownership::{InheritedTiming, PartTarget};
use crate::video_transcoder::SharedTranscoder;

/// Key of the intra refresh warning.
const INTRA_REFRESH: &str = "intra_refresh";
/// Key of the warning about keyframes without parameter sets.
pub(super) const NO_PARAMETER_SETS: &str = "no_parameter_sets";
/// Keys of the warnings that explain why there are no keyframes, or none that can be used.
const KEYFRAME_CAUSES: [&str; 3] = [INTRA_REFRESH, NO_PARAMETER_SETS, "rtmp_no_video_header"];
/// Maximum time to measure a cadence.
const CADENCE_WAIT_MICROS: i64 = 500_000;
/// A track ends if a new publisher has not announced it within this time.
const ABANDONED_TRACK_MICROS: i64 = 5_000_000;

/// A PTS that is further from its DTS is invalid, unless a pause lies between them.
const SHOWN_LATER_MAX_MICROS: i64 = 10_000_000;
const PAUSE_MAX_MICROS: i64 = 3_600_000_000;

/// How far a plausible cue is ahead of the newest frame.
const CUE_LEAD_MICROS: std::ops::Range<i64> = -60_000_000..600_000_000;

/// A stream's sequence numbers, its tracks and its publisher's session, if any.
pub(crate) struct StreamCore {
    broadcast: Broadcast,
    options: IngestOptions,
    /// Wall-clock time of the broadcast timeline's zero.
    zero: Option<WallTime>,
    /// How far the timeline runs behind our clock, as left by the last publisher.
    slew: i64,
    epoch: Epoch,
    numbers: Numbering,
    target: TargetDuration,
    /// The previous owner's `PART-TARGET`s.
    inherited_parts: Vec<PartTarget>,
    outputs: Vec<OutputTrack>,
    session: Option<Session>,
    /// Gap markers added since the last publisher left.
    gap_markers: u32,
    warnings: BTreeMap<&'static str, String>,
    settings: SharedEventSettings,
    schedule: Option<Box<Schedule>>,
    transcoder: SharedTranscoder,
    awaits_bursts: bool,
}

struct Session {
    id: SessionId,
    since: WallTime,
    /// Arrival of the last frame; initially the session's start.
    last_arrival: WallTime,
    clock: SourceClock,
    tracks: Vec<SessionTrack>,
    /// Arrival of the first video frame.
    video_since: Option<WallTime>,
    /// The track that decides group boundaries, once it has started a group.
    leader: Option<usize>,
    /// Where the previous publisher stopped; cleared by the first group.
    resume_point: Option<ResumePoint>,
    /// It takes over from a fallback or as a backup, so players are expected to go on.
    was_standby: bool,
    /// The newest boundary, set by the leader or by a track that continued without it.
    newest: Option<Boundary>,
    /// Distance between the leader's last two boundaries, in microseconds; initially
    /// `keyframe_interval`.
    boundary_interval: i64,
    outages: OutageDetector,
    /// The publisher has resumed after an outage, and since then no group has started and the
    /// leader has not continued its open one.
    after_outage: bool,
    keyframes_on_request: bool,
    waits_long_for_video: bool,
    /// Consecutive groups that ended regularly.
    regular_groups: u32,
    bitrate: BitrateMeter,
    flow: Flow,
    abandoned_checked: bool,
    /// From the first frame that has closed captions.
    captions: Option<Box<captions::Decoder>>,
    /// How far the encoder's clock is ahead of its timestamps, in microseconds, if the protocol tells.
    encoder_clock: Option<i64>,
    /// From capture to arrival, by the encoder's clock.
    measured_delay: Option<i64>,
    /// How far the stream has got, in microseconds: the newest DTS of any track, or more by the clock.
    reached: i64,
    /// The value of `reached` from which a track may have a pause to fill.
    check_at: i64,
    faults: TimingFaults,
    /// In the first session of a broadcast, until there is a leader.
    opening: Option<Opening>,
}

fn end_micros(outputs: &[OutputTrack]) -> Option<i64> {
    outputs.iter().filter_map(OutputTrack::end_micros).max()
}

impl StreamCore {
    pub(crate) fn new(broadcast: Broadcast, options: IngestOptions) -> Self {
        Self {
            broadcast,
            options,
            zero: None,
            slew: 0,
            epoch: Epoch::default(),
            numbers: Numbering::default(),
            target: TargetDuration::default(),
            inherited_parts: Vec::new(),
            outputs: Vec::new(),
            session: None,
            gap_markers: 0,
            warnings: BTreeMap::new(),
            settings: SharedEventSettings::default(),
            schedule: None,
            transcoder: SharedTranscoder::default(),
            awaits_bursts: false,
        }
    }

    /// Continues another node's stream from the local copy of its broadcast and the writers of its
    /// tracks. A group that is still open lacks agreed frames and is aborted.
    pub(crate) fn adopt(
        broadcast: Broadcast,
        options: IngestOptions,
        writers: Vec<TrackWriter>,
    ) -> Self {
        let mut core = Self::new(broadcast, options);
        for mut writer in writers {
            writer.abort_group();
            let newest = writer.track().newest();
            if let Some(group) = &newest {
                let header = group.header();
                core.numbers.epoch = core.numbers.epoch.max(header.epoch);
                core.numbers.next_group = core.numbers.next_group.max(header.seq.next());
                core.numbers.discontinuity = core.numbers.discontinuity.max(header.discontinuity);
            }
            // The newest groups may be empty gap markers.
            let window = writer.track().window();
            if let Some(group) = window.iter().rfind(|group| !group.is_empty()) {
                core.inherit(Some(InheritedTiming::of(group.header(), group.frame(0))));
            }
            core.outputs.push(OutputTrack::adopt(writer, newest.as_deref()));
        }
        core
    }

    /// Adopts another node's timing of the stream, where this node has none.
    pub(crate) fn inherit(&mut self, heritage: Option<InheritedTiming>) {
        let Some(InheritedTiming { zero, target_duration_s, parts }) = heritage else { return };
        self.zero = self.zero.or(zero);
        self.target.keep(target_duration_s);
        self.inherited_parts.extend(parts);
    }

    pub(crate) fn use_transcoder(&mut self, transcoder: SharedTranscoder) {
        self.transcoder = transcoder;
    }

    /// Whether it continues another node's broadcast. Valid only before the first session.
    pub(crate) fn is_inherited(&self) -> bool {
        self.zero.is_some()
    }

    pub(crate) fn broadcast(&self) -> &Broadcast {
        &self.broadcast
    }

    /// The publisher's session, while there is one.
    pub(crate) fn publisher(&self) -> Option<SessionId> {
        self.session.as_ref().map(|session| session.id)
    }

    /// Time since the publisher's last frame on any track; zero without a publisher.
    pub(crate) fn silent_for(&self, now: WallTime) -> Duration {
        let silent =
            self.session.as_ref().map_or(0, |session| now.micros_since(session.last_arrival));
        Duration::from_micros(silent.max(0).unsigned_abs())
    }

    /// Warnings for operators and viewers, one sentence each.
    pub(crate) fn warnings(&self) -> Vec<String> {
        self.warnings.values().cloned().collect()
    }

    pub(crate) fn warn(&mut self, key: &'static str, text: String) {
        let of_keyframes = ["keyframe_interval", "no_keyframe"];
        let is_explained = KEYFRAME_CAUSES.iter().any(|cause| self.warnings.contains_key(cause));
        if of_keyframes.contains(&key) && is_explained {
            return;
        }
        if KEYFRAME_CAUSES.contains(&key) {
            self.warnings.retain(|key, _| !of_keyframes.contains(key));
        }
        if self.warnings.get(key) != Some(&text) {
            tracing::warn!(stream = %self.broadcast.name(), kind = key, "{text}");
            self.warnings.insert(key, text);
        }
    }

    pub(crate) fn numbers(&self) -> Numbering {
        self.numbers
    }

    /// Records an extension that the directory has confirmed.
    pub(crate) fn confirm_extension(&mut self, extension: &Extension) {
        if extension.epoch == self.epoch {
            self.numbers.confirm_extension(extension);
        }
    }

    /// Starts a publisher's session with the granted epoch and sequence numbers.
    pub(crate) fn begin(&mut self, id: SessionId, now: WallTime, grant: Grant) {
        self.begin_as(id, now, grant, false);
    }

    /// Like [`Self::begin`]; see [`Self::resume_point`] for `was_standby`.
    pub(crate) fn begin_as(
        &mut self,
        id: SessionId,
        now: WallTime,
        grant: Grant,
        was_standby: bool,
    ) {
        if let Some(session) = &self.session {
            self.slew = session.clock.slew();
        }
        let resume_point = self.resume_point(grant.discontinuity, was_standby);
        let discontinuity = self.numbers.discontinuity;
        self.numbers.begin_session(grant);
        if resume_point.is_some() {
            self.numbers.discontinuity = discontinuity;
        }
        self.epoch = self.numbers.epoch;
        self.gap_markers = 0;
        self.warnings.clear();
        let is_new = self.end_micros().is_none();
        let zero = *self.zero.get_or_insert_with(|| SourceClock::zero_for(now));
        let mut clock = SourceClock::new(zero, self.slew);
        // Dates must not go back into those of the previous publisher.
        clock.set_leeway(if is_new { i64::MAX } else { RESUME_DISTANCE_MICROS });
        self.session = Some(Session {
            id,
            since: now,
            last_arrival: now,
            clock,
            tracks: Vec::new(),
            video_since: None,
            leader: None,
            resume_point,
            was_standby,
            newest: None,
            boundary_interval: i64::try_from(self.options.keyframe_interval.as_micros())
                .unwrap_or(i64::MAX),
            outages: OutageDetector::default(),
            after_outage: false,
            keyframes_on_request: false,
            waits_long_for_video: false,
            regular_groups: 0,
            bitrate: BitrateMeter::default(),
            flow: Flow::default(),
            abandoned_checked: false,
            captions: None,
            encoder_clock: None,
            measured_delay: None,
            reached: 0,
            check_at: 0,
            faults: TimingFaults::default(),
            opening: (self.awaits_bursts && is_new).then(Opening::default),
        });
        self.erase_captions(now);
        self.broadcast.set_state(BroadcastState::Live);
    }

    /// Postpones the time from which the publisher of `epoch` counts as silent.
    pub(crate) fn set_receive_latency(&mut self, epoch: Epoch, by: Duration) {
        if self.is_current(epoch)
            && let Some(session) = &mut self.session
        {
            session.last_arrival.0 = session
                .last_arrival
                .0
                .saturating_add_unsigned(u64::try_from(by.as_micros()).unwrap_or_default());
        }
    }

    /// Stops accepting frames from the publisher of `epoch`; false if it had already stopped. Open
    /// groups stay open until [`Self::end_groups`] or [`Self::cut`].
    pub(crate) fn halt(&mut self, epoch: Epoch) -> bool {
        if !self.is_current(epoch) {
            return false;
        }
        if let Some(last_arrival) = self.session.as_ref().map(|session| session.last_arrival) {
            self.release_opening(last_arrival);
        }
        self.slew = self.session.take().map_or(self.slew, |session| session.clock.slew());
        self.broadcast.set_state(BroadcastState::Waiting);
        true
    }

    /// Ends the open groups, so that all received frames can be played.
    pub(crate) fn end_groups(&mut self) {
        self.outputs.iter_mut().for_each(|output| output.writer.end_group());
    }

    /// Ends the open groups at the cuts agreed by the cluster; see [`apply_cuts`].
    pub(crate) fn cut(&mut self, cuts: &[Cut]) {
        for output in &mut self.outputs {
            apply_cuts(&mut output.writer, cuts);
        }
    }

    /// Returns the track writers, for another node to continue the broadcast.
    pub(crate) fn hand_over(&mut self) -> Vec<TrackWriter> {
        self.session = None;
        self.outputs.drain(..).map(|output| output.writer).collect()
    }

    /// Ends the broadcast.
    pub(crate) fn end(&mut self) {
        self.session = None;
        for output in self.outputs.drain(..) {
            output.writer.finish();
        }
        self.broadcast.set_state(BroadcastState::Ended);
    }

    /// The end of the media on any track, in microseconds.
    fn end_micros(&self) -> Option<i64> {
        end_micros(&self.outputs)
    }

    fn session(&mut self, epoch: Epoch) -> Option<&mut Session> {
        if epoch == self.epoch { self.session.as_mut() } else { None }
    }

    /// Whether the publisher of `epoch` is still active.
    pub(crate) fn is_current(&self, epoch: Epoch) -> bool {
        epoch == self.epoch && self.session.is_some()
    }

    pub(crate) fn set_keyframes_on_request(&mut self, epoch: Epoch) {
        if let Some(session) = self.session(epoch) {
            session.keyframes_on_request = true;
        }
    }

    pub(crate) fn wait_long_for_video(&mut self, epoch: Epoch) {
        if let Some(session) = self.session(epoch) {
            session.waits_long_for_video = true;
        }
    }

    pub(crate) fn announce_group(&mut self, epoch: Epoch, track: TrackId, frames: u32) {
        if let Some(track) = self.session(epoch).and_then(|it| it.tracks.get_mut(track.0)) {
            track.announced_length = Some(frames);
        }
    }

    pub(crate) fn add_track(
        &mut self,
        epoch: Epoch,
        kind: MediaKind,
        layer: Option<(TrackId, Resolution)>,
    ) -> Result<TrackId, PushError> {
        if kind == MediaKind::Audio
            && epoch == self.epoch
            && let Some(track) = self.unmute()
        {
            return Ok(track);
        }
        let Some(session) = self.session.as_ref().filter(|_| epoch == self.epoch) else {
            return Err(PushError::NoTrack);
        };
        let name = |id: TrackId| Some(&self.outputs.get(session.tracks.get(id.0)?.output)?.name);
        let base_name =
            track::base_name(kind, layer.and_then(|(of, size)| Some((name(of)?, size))));
        let free = |name: &String| {
            let mut outputs =
                session.tracks.iter().filter_map(|track| self.outputs.get(track.output));
            !outputs.any(|output| output.name.as_str() == name)
                && self.broadcast.rendition(name).is_none()
        };
        let numbered = (2..=session.tracks.len() + 2).map(|number| format!("{base_name}-{number}"));
        let name = std::iter::once(base_name.clone()).chain(numbered).find(free);
        let name = name.and_then(|name| TrackName::parse(&name).ok()).ok_or(PushError::NoTrack)?;
        let output = match self.outputs.iter().position(|output| output.name == name) {
            Some(output) => output,
            None => {
                let writer =
                    self.broadcast.add_track(name.clone(), kind).map_err(|error| match error {
                        AddTrackError::TooMany(limit) => PushError::TooManyTracks(limit),
                        _ => PushError::NoTrack,
                    })?;
                let parts = self.inherited_parts.iter().find(|parts| parts.kind == kind);
                self.outputs.push(OutputTrack::new(name, writer, parts));
                self.outputs.len() - 1
            }
        };
        let Some(session) = self.session.as_mut() else { return Err(PushError::NoTrack) };
        session.clock.add_track(kind);
        session.tracks.push(SessionTrack::new(output, kind));
        Ok(TrackId(session.tracks.len() - 1))
    }

    /// Bytes and latency of the publisher's session, if there is one.
    pub(crate) fn receive_stats(&self) -> Option<ReceiveStats> {
        let flow = &self.session.as_ref()?.flow;
        Some(ReceiveStats { parent: None, bytes: flow.bytes(), delay: flow.delay() })
    }

    /// The time on the broadcast's timeline, and its date, of a cue at the publisher's `time`, or else at
    /// its newest frame. `None` before the first frame.
    pub(crate) fn place_cue(
        &mut self,
        epoch: Epoch,
        time: Option<MediaTime>,
    ) -> Option<(i64, WallTime)> {
        let (offset, newest) = self.session(epoch)?.clock.position()?;
        let mut time = time.map_or(newest, MediaTime::micros);
        if !CUE_LEAD_MICROS.contains(&time.saturating_sub(newest)) {
            let text = "an SCTE-35 cue's time is far from the video's, so it took effect at once: a program \
                        before this node has changed the timestamps (ffmpeg: -copyts -muxdelay 0)";
            self.warn("cue_time", text.into());
            time = newest;
        }
        let dated = time + offset - self.broadcast.display_offset();
        Some((time + offset, self.session(epoch)?.clock.wall(dated)))
    }

    /// The bus track that a session track feeds.
    pub(crate) fn track(&self, id: TrackId) -> Option<Track> {
        let track = self.session.as_ref()?.tracks.get(id.0)?;
        self.outputs.get(track.output).map(|output| output.writer.track())
    }

    pub(crate) fn configure(
        &mut self,
        epoch: Epoch,
        track: TrackId,
        codec: Codec,
    ) -> Result<(), PushError> {
        let n = track.0;
        let session = self.session.as_mut().filter(|_| epoch == self.epoch);
        let track = session.and_then(|session| session.tracks.get_mut(n));
        let track = track.ok_or(PushError::NoTrack)?;
        if track.kind != codec.kind() {
            return Err(PushError::NoTrack);
        }
        let before = self.outputs.get(track.output).and_then(|output| output.config.as_ref());
        track.breaks |= before.is_some_and(|before| !is_compatible(&before.codec, &codec));
        track.configure(codec);
        if track.timeline.is_some() {
            self.update_codec_warning(n);
        }
        Ok(())
    }

    /// Updates the warning about a track's codec, once its frames have been inspected.
    fn update_codec_warning(&mut self, n: usize) {
        let Some(track) = self.session.as_ref().and_then(|session| session.tracks.get(n)) else {
            return;
        };
        match track.codec.as_ref().and_then(codec_warning) {
            Some(text) => self.warn("codec", text.into()),
            None if track.kind == MediaKind::Video => drop(self.warnings.remove("codec")),
            None => {}
        }
    }

    /// See [`super::Publisher::charge`].
    pub(crate) fn charge(
        &mut self,
        epoch: Epoch,
        bytes: usize,
        now: WallTime,
    ) -> Result<(), PushError> {
        let limit = self.options.publisher_bitrate_bps;
        self.session(epoch).map_or(Ok(()), |session| session.bitrate.take(bytes, now, limit))
    }

    /// Adds a frame; see [`super::Publisher::push`].
    pub(crate) fn push(
        &mut self,
        epoch: Epoch,
        track: TrackId,
        frame: RawFrame,
        now: WallTime,
    ) -> Result<(), PushError> {
        self.check_first_keyframe(epoch, track, now);
        let limit = self.broadcast.limits().frame_bytes;
        let bitrate = self.options.publisher_bitrate_bps;
        let session = self.session.as_mut().filter(|_| epoch == self.epoch);
        let session = session.ok_or(PushError::NoTrack)?;
        // The first frame's DTS is slightly before its PTS.
        let distance = if session.resume_point.is_some() { RESUME_DISTANCE_MICROS } else { 0 };
        let floor = || end_micros(&self.outputs).unwrap_or(0) + distance;
        let size = frame.payload.len();
        if size > limit {
            return Err(PushError::FrameTooLarge { size, limit });
        }
        session.bitrate.take(size, now, bitrate)?;
        session.last_arrival = now;
        let n = track.0;
        let state = session.tracks.get_mut(n).ok_or(PushError::NoTrack)?;
        let rate = state.rate().ok_or(PushError::NotConfigured)?;
        let (pts, dts) = (frame.pts.micros(), frame.dts.micros());
        // A PTS far from the DTS means that one of them is invalid.
        let shown_later = pts.saturating_sub(dts);
        let sane = (-1_000_000..=SHOWN_LATER_MAX_MICROS).contains(&shown_later);
        let repeated = state.is_duplicate(&frame.payload);
        let times = (if sane { pts } else { dts }, dts);
        let offset = match session.clock.map(n, times, repeated, now, floor)? {
            Verdict::Accept(offset) => MediaTime::new(offset, ClockRate::MICROS),
            Verdict::Drop(reason) => {
                dropped(reason);
                return Ok(());
            }
        };
        let at = dts + offset.ticks();
        let offset = offset.to_rate(rate).ticks();
        let ticks = |time: MediaTime| time.to_rate(rate).ticks().saturating_add(offset);
        let dts = ticks(frame.dts);
        if dts < i64::from(rate.hz() / 4) {
            // Before the broadcast's time zero, allowing for the timeline's DTS lead.
            dropped("before_start");
            return Ok(());
        }
        // After a pause, B-frames are shown that much later. Their keeper tells them from a wrong PTS.
        let is_kept = || {
            matches!(state.keeper, Keeper::Video(_)) && (0..PAUSE_MAX_MICROS).contains(&shown_later)
        };
        let (pts, shown_later) =
            if sane || is_kept() { (ticks(frame.pts), shown_later) } else { (dts, 0) };
        if session.outages.follows_outage(at, now) && session.newest.is_some() {
            session.after_outage = true;
            session.note_outage(at);
        }
        let is_check_due = session.note_sent(n, (at, shown_later), now);
        let capture = frame.capture.unwrap_or(now);
        session.flow.came(size as u64);
        session.flow.took(u64::try_from(now.micros_since(capture)).unwrap_or_default());
        let mapped = MappedFrame {
            pts,
            dts,
            keyframe: frame.keyframe,
            capture,
            now,
            payload: frame.payload,
        };
        self.keep_time(n, mapped);
        if is_check_due {
            self.fill_pauses(now);
            self.drop_abandoned_tracks(now);
        }
        Ok(())
    }

    /// Queues the frame until its track's cadence is known, then routes it.
    fn accept(&mut self, n: usize, frame: MappedFrame) {
        let Some(session) = &mut self.session else { return };
        let Some(track) = session.tracks.get_mut(n) else { return };
        track.observe(&frame);
        if track.timeline.is_none() || session.opening.is_some() {
            let now = frame.now;
            track.enqueue(frame);
            track.new_frames += 1;
            return self.begin_tracks(now);
        }
        // B-frames that first appear in mid-stream take effect at the next keyframe.
        if frame.keyframe && track.kind == MediaKind::Video && track.decide_codec() {
            self.update_codec_warning(n);
        }
        self.route(n, frame);
    }

    /// Routes a track's first frames, if its cadence is known by now.
    fn begin_track(&mut self, n: usize, now: WallTime) {
        for frame in self.take_first_frames(n, now) {
            self.route(n, frame);
        }
    }

    /// The frames of a track that have not been routed; none until its cadence is known.
    fn take_first_frames(&mut self, n: usize, now: WallTime) -> VecDeque<MappedFrame> {
        let Some(session) = self.session.as_mut() else { return VecDeque::new() };
        let is_browser = session.keyframes_on_request;
        let Some(track) = session.tracks.get_mut(n) else { return VecDeque::new() };
        let new_frames = std::mem::take(&mut track.new_frames);
        if track.timeline.is_some() {
            // The older ones wait for the leader.
            return track.queue.split_off(track.queue.len().saturating_sub(new_frames));
        }
        if !track.find_cadence(now, CADENCE_WAIT_MICROS, is_browser) {
            return VecDeque::new();
        }
        let Some(output) = self.outputs.get_mut(track.output) else { return VecDeque::new() };
        output.hold_back = self.broadcast.hold_back();
        track.make_timeline(output, self.options.part_target);
        track.decide_codec();
        let queue = std::mem::take(&mut track.queue);
        self.update_codec_warning(n);
        queue
    }

    /// Ends the tracks of an earlier publisher that this one has not announced.
    fn drop_abandoned_tracks(&mut self, now: WallTime) {
        let Some(session) = self.session.as_mut() else { return };
        let waited = now.micros_since(session.since);
        if session.abandoned_checked || waited < ABANDONED_TRACK_MICROS {
            return;
        }
        session.abandoned_checked = true;
        let kept: Vec<_> = session.tracks.iter().map(|track| track.output).collect();
        let mut index = 0;
        let (gone, stay): (Vec<_>, Vec<_>) = self.outputs.drain(..).partition(|_| {
            index += 1;
            !kept.contains(&(index - 1))
        });
        if gone.is_empty() {
            self.outputs = stay;
            return;
        }
        for output in gone {
            self.broadcast.remove_track(&output.name);
            output.writer.finish();
        }
        // Removal shifts the indices of the remaining tracks.
        for track in &mut session.tracks {
            let before = kept.iter().filter(|output| **output < track.output).count();
            track.output = before;
        }
        self.outputs = stay;
    }
}

/// Ends a track's open group at the cut agreed by the cluster, or aborts it if it has fewer frames
/// or no cut. A group that has already ended is shortened to its cut, since no other node has the
/// extra frames.
pub(crate) fn apply_cuts(writer: &mut TrackWriter, cuts: &[Cut]) {
    let name = writer.track().name().clone();
    for cut in cuts.iter().filter(|cut| cut.track == name) {
        writer.shorten_group(cut.group, cut.frames);
    }
    let Some(open) = writer.current() else { return };
    let (track, seq, len) = (writer.track(), open.seq(), open.len());
    match cuts.iter().find(|cut| cut.track == *track.name() && cut.group == seq) {
        Some(cut) if cut.frames <= len => writer.end_group_at(cut.frames),
        Some(_) | None => writer.abort_group(),
    }
}

/// Whether players can switch between the codecs without a discontinuity.
fn is_compatible(one: &Codec, other: &Codec) -> bool {
    let of = |codec: &Codec| (codec.name(), codec.resolution(), codec.audio());
    of(one) == of(other)
}

fn dropped(reason: &'static str) {
    metrics::counter!("headwater_ingest_dropped_total", "reason" => reason).increment(1);
}

#[cfg(test)]
mod tests;
