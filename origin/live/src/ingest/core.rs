//! The ingest state of one stream: its tracks, its sequence numbers and its publisher's session.
//!
//! A frame passes through `source_clock` (timestamp mapping), `grouping` (group boundaries) and
//! `timeline` (final times) onto the bus.

mod absence;
mod bitrate;
mod cuts;
mod group;
mod heritage;
mod hint;
mod numbers;
mod presence;
mod reorder;
mod track;

use std::collections::BTreeMap;
use std::time::Duration;

pub use absence::ABSENCE_GROUPS_MAX;
pub(crate) use absence::{Mark, begin_empty};
use headwater_media::broadcast::AddTrackError;
use headwater_media::codec::Resolution;
use headwater_media::flow::{Flow, ReceiveStats};
use headwater_media::handover::{Cut, Extension, Grant};
use headwater_media::{
    Broadcast, BroadcastState, ClockRate, Codec, Epoch, MediaKind, MediaTime, SessionId, Track,
    TrackName, TrackWriter, WallTime,
};
pub use heritage::Heritage;
pub(crate) use numbers::Numbers;
pub use numbers::floor_of_unknown;

use self::absence::{APART_MICROS, Return};
use self::bitrate::BitrateMeter;
use self::cuts::Boundary;
use self::group::{LAYER_WAIT_MICROS, TargetDuration};
use self::heritage::PartTarget;
use self::hint::hint;
use self::presence::Presence;
use self::track::{Mapped, SessionTrack, Slot};
use super::policy::{IngestOptions, PushError, RawFrame, TrackId};
use super::source_clock::{SourceClock, Verdict};

/// Key of the intra refresh warning.
const INTRA_REFRESH: &str = "intra_refresh";
/// How long other tracks wait for announced video. An encoder joined in mid-GOP may take four
/// seconds to its next keyframe.
const LEADER_WAIT_MICROS: i64 = 5_000_000;
/// Maximum frames queued per track while waiting for its cadence or its leader.
const HELD_FRAMES_MAX: usize = 1_024;
/// Maximum bytes in that queue, excluding the last frame: five seconds at 27 Mb/s.
const HELD_BYTES_MAX: usize = 16 << 20;
/// Maximum time to measure a cadence.
const CADENCE_WAIT_MICROS: i64 = 500_000;
/// A track ends if a new publisher has not announced it within this time.
const ABANDONED_TRACK_MICROS: i64 = 5_000_000;

/// A stream's sequence numbers, its tracks and its publisher's session, if any.
pub(crate) struct StreamCore {
    broadcast: Broadcast,
    options: IngestOptions,
    /// Wall-clock time of the broadcast timeline's zero.
    zero: Option<WallTime>,
    /// How far the timeline runs behind our clock, as left by the last publisher.
    slew: i64,
    epoch: Epoch,
    numbers: Numbers,
    target: TargetDuration,
    /// The previous owner's `PART-TARGET`s.
    inherited_parts: Vec<PartTarget>,
    slots: Vec<Slot>,
    session: Option<Session>,
    /// Gap markers added since the last publisher left.
    marks: u32,
    warnings: BTreeMap<&'static str, String>,
}

struct Session {
    id: SessionId,
    since: WallTime,
    /// Arrival of the last frame; initially the session's start.
    heard: WallTime,
    clock: SourceClock,
    tracks: Vec<SessionTrack>,
    /// Arrival of the first video frame.
    pictures_since: Option<WallTime>,
    /// The track that decides group boundaries, once it has started a group.
    leader: Option<usize>,
    /// Where the previous publisher stopped; cleared by the first group.
    returns: Option<Return>,
    /// The newest boundary, set by the leader or by a track that continued without it.
    newest: Option<Boundary>,
    /// Distance between the leader's last two boundaries, in microseconds; initially
    /// `keyframe_interval`.
    rhythm: i64,
    presence: Presence,
    /// The publisher has resumed after an outage, and since then no group has started and the
    /// leader has not continued its open one.
    after_hole: bool,
    keyframes_on_request: bool,
    /// Consecutive groups that ended regularly.
    regular_groups: u32,
    bitrate: BitrateMeter,
    flow: Flow,
    abandoned_checked: bool,
}

impl StreamCore {
    pub(crate) fn new(broadcast: Broadcast, options: IngestOptions) -> Self {
        Self {
            broadcast,
            options,
            zero: None,
            slew: 0,
            epoch: Epoch::default(),
            numbers: Numbers::default(),
            target: TargetDuration::default(),
            inherited_parts: Vec::new(),
            slots: Vec::new(),
            session: None,
            marks: 0,
            warnings: BTreeMap::new(),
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
                core.inherit(Some(Heritage::of(group.header(), group.frame(0))));
            }
            core.slots.push(Slot::adopt(writer, newest.as_deref()));
        }
        core
    }

    /// Adopts another node's timing of the stream, where this node has none.
    pub(crate) fn inherit(&mut self, heritage: Option<Heritage>) {
        let Some(Heritage { zero, target_duration_s, parts }) = heritage else { return };
        self.zero = self.zero.or(zero);
        self.target.keep(target_duration_s);
        self.inherited_parts.extend(parts);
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
        let silent = self.session.as_ref().map_or(0, |session| now.micros_since(session.heard));
        Duration::from_micros(silent.max(0).unsigned_abs())
    }

    /// Warnings for operators and viewers, one sentence each.
    pub(crate) fn warnings(&self) -> Vec<String> {
        self.warnings.values().cloned().collect()
    }

    pub(crate) fn warn(&mut self, key: &'static str, text: String) {
        // The intra refresh warning already explains missing keyframes.
        let of_keyframes = ["keyframe_interval", "no_keyframe"];
        if of_keyframes.contains(&key) && self.warnings.contains_key(INTRA_REFRESH) {
            return;
        }
        if key == INTRA_REFRESH {
            self.warnings.retain(|key, _| !of_keyframes.contains(key));
        }
        if self.warnings.get(key) != Some(&text) {
            tracing::warn!(stream = %self.broadcast.name(), kind = key, "{text}");
            self.warnings.insert(key, text);
        }
    }

    pub(crate) fn numbers(&self) -> Numbers {
        self.numbers
    }

    /// Records an extension that the directory has confirmed.
    pub(crate) fn extended(&mut self, extension: &Extension) {
        if extension.epoch == self.epoch {
            self.numbers.extended(extension);
        }
    }

    /// Starts a publisher's session with the granted epoch and sequence numbers.
    pub(crate) fn begin(&mut self, id: SessionId, now: WallTime, grant: Grant) {
        if let Some(session) = &self.session {
            self.slew = session.clock.slew();
        }
        let returns = self.returns(grant.discontinuity);
        let discontinuity = self.numbers.discontinuity;
        self.numbers.begin_session(grant);
        if returns.is_some() {
            self.numbers.discontinuity = discontinuity;
        }
        self.epoch = self.numbers.epoch;
        self.marks = 0;
        self.warnings.clear();
        let zero = *self.zero.get_or_insert_with(|| SourceClock::zero_for(now));
        self.session = Some(Session {
            id,
            since: now,
            heard: now,
            clock: SourceClock::new(zero, self.slew),
            tracks: Vec::new(),
            pictures_since: None,
            leader: None,
            returns,
            newest: None,
            rhythm: i64::try_from(self.options.keyframe_interval.as_micros()).unwrap_or(i64::MAX),
            presence: Presence::default(),
            after_hole: false,
            keyframes_on_request: false,
            regular_groups: 0,
            bitrate: BitrateMeter::default(),
            flow: Flow::default(),
            abandoned_checked: false,
        });
        self.broadcast.set_state(BroadcastState::Live);
    }

    /// Postpones the time from which the publisher of `epoch` counts as silent.
    pub(crate) fn comes_late(&mut self, epoch: Epoch, by: Duration) {
        if self.is_current(epoch)
            && let Some(session) = &mut self.session
        {
            session.heard.0 = session
                .heard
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
        self.slew = self.session.take().map_or(self.slew, |session| session.clock.slew());
        self.broadcast.set_state(BroadcastState::Waiting);
        true
    }

    /// Ends the open groups, so that all received frames can be played.
    pub(crate) fn end_groups(&mut self) {
        self.slots.iter_mut().for_each(|slot| slot.writer.end_group());
    }

    /// Ends the open groups at the cuts agreed by the cluster; see [`end_as_agreed`].
    pub(crate) fn cut(&mut self, cuts: &[Cut]) {
        for slot in &mut self.slots {
            end_as_agreed(&mut slot.writer, cuts);
        }
    }

    /// Returns the track writers, for another node to continue the broadcast.
    pub(crate) fn hand_over(&mut self) -> Vec<TrackWriter> {
        self.session = None;
        self.slots.drain(..).map(|slot| slot.writer).collect()
    }

    /// Ends the broadcast.
    pub(crate) fn end(&mut self) -> Numbers {
        self.session = None;
        for slot in self.slots.drain(..) {
            slot.writer.finish();
        }
        self.broadcast.set_state(BroadcastState::Ended);
        self.numbers
    }

    /// The end of the media on any track, in microseconds.
    fn end_micros(&self) -> Option<i64> {
        self.slots.iter().filter_map(Slot::end_micros).max()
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

    pub(crate) fn add_track(
        &mut self,
        epoch: Epoch,
        kind: MediaKind,
        layer: Option<(TrackId, Resolution)>,
    ) -> Result<TrackId, PushError> {
        let Some(session) = self.session.as_ref().filter(|_| epoch == self.epoch) else {
            return Err(PushError::NoTrack);
        };
        let name = |id: TrackId| Some(&self.slots.get(session.tracks.get(id.0)?.slot)?.name);
        let stem = track::stem(kind, layer.and_then(|(of, size)| Some((name(of)?, size))));
        let free = |name: &String| {
            let mut slots = session.tracks.iter().filter_map(|track| self.slots.get(track.slot));
            !slots.any(|slot| slot.name.as_str() == name)
        };
        let numbered = (2..=session.tracks.len() + 1).map(|number| format!("{stem}-{number}"));
        let name = std::iter::once(stem.clone()).chain(numbered).find(free);
        let name = name.and_then(|name| TrackName::parse(&name).ok()).ok_or(PushError::NoTrack)?;
        let slot = match self.slots.iter().position(|slot| slot.name == name) {
            Some(slot) => slot,
            None => {
                let writer =
                    self.broadcast.add_track(name.clone(), kind).map_err(|error| match error {
                        AddTrackError::TooMany(limit) => PushError::TooManyTracks(limit),
                        _ => PushError::NoTrack,
                    })?;
                let parts = self.inherited_parts.iter().find(|parts| parts.kind == kind);
                self.slots.push(Slot::new(name, writer, parts));
                self.slots.len() - 1
            }
        };
        let Some(session) = self.session.as_mut() else { return Err(PushError::NoTrack) };
        session.clock.add_track(kind);
        session.tracks.push(SessionTrack::new(slot, kind));
        Ok(TrackId(session.tracks.len() - 1))
    }

    /// Bytes and latency of the publisher's session, if there is one.
    pub(crate) fn coming(&self) -> Option<ReceiveStats> {
        let flow = &self.session.as_ref()?.flow;
        Some(ReceiveStats { parent: None, bytes: flow.bytes(), delay: flow.delay() })
    }

    /// The bus track that a session track feeds.
    pub(crate) fn track(&self, id: TrackId) -> Option<Track> {
        let track = self.session.as_ref()?.tracks.get(id.0)?;
        self.slots.get(track.slot).map(|slot| slot.writer.track())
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
        let before = self.slots.get(track.slot).and_then(|slot| slot.config.as_ref());
        track.breaks |= before.is_some_and(|before| !is_alike(&before.codec, &codec));
        track.configure(codec);
        if track.timeline.is_some() {
            self.judge_codec(n);
        }
        Ok(())
    }

    /// Updates the warning about a track's codec, once its frames have been inspected.
    fn judge_codec(&mut self, n: usize) {
        let Some(track) = self.session.as_ref().and_then(|session| session.tracks.get(n)) else {
            return;
        };
        match track.codec.as_ref().and_then(hint) {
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
        self.judge_beginning(epoch, track, now);
        let floor = self.end_micros().unwrap_or(0);
        let limit = self.broadcast.limits().frame_bytes;
        let bitrate = self.options.publisher_bitrate_bps;
        let session = self.session(epoch).ok_or(PushError::NoTrack)?;
        // The first frame's DTS is slightly before its PTS.
        let floor = if session.returns.is_some() { floor + APART_MICROS } else { floor };
        let size = frame.payload.len();
        if size > limit {
            return Err(PushError::FrameTooLarge { size, limit });
        }
        session.bitrate.take(size, now, bitrate)?;
        session.heard = now;
        let n = track.0;
        let state = session.tracks.get_mut(n).ok_or(PushError::NoTrack)?;
        let rate = state.rate().ok_or(PushError::NotConfigured)?;
        let (pts, dts) = (frame.pts.micros(), frame.dts.micros());
        // A PTS far from the DTS means that one of them is invalid.
        let sane = (-1_000_000..=10_000_000).contains(&pts.saturating_sub(dts));
        let repeated = state.repeats(&frame.payload);
        let times = (if sane { pts } else { dts }, dts);
        let offset = match session.clock.judge(n, times, repeated, now, floor)? {
            Verdict::Take(offset) => MediaTime::new(offset, ClockRate::MICROS),
            Verdict::Drop(reason) => {
                dropped(reason);
                return Ok(());
            }
        };
        let offset = offset.to_rate(rate).ticks();
        let ticks = |time: MediaTime| time.to_rate(rate).ticks().saturating_add(offset);
        let dts = ticks(frame.dts);
        if dts < i64::from(rate.hz() / 4) {
            // Before the broadcast's time zero, allowing for the timeline's DTS lead.
            dropped("before_start");
            return Ok(());
        }
        let pts = if sane { ticks(frame.pts) } else { dts };
        let is_back = session.presence.is_back(MediaTime::new(dts, rate).micros(), now);
        session.after_hole |= is_back && session.newest.is_some();
        let capture = frame.capture.unwrap_or(now);
        session.flow.came(size as u64);
        session.flow.took(u64::try_from(now.micros_since(capture)).unwrap_or_default());
        let mapped =
            Mapped { pts, dts, keyframe: frame.keyframe, capture, now, payload: frame.payload };
        self.place(n, mapped, now);
        self.drop_abandoned_tracks(now);
        Ok(())
    }

    /// Queues the frame until its track's cadence is known, then routes it.
    fn place(&mut self, n: usize, frame: Mapped, now: WallTime) {
        let Some(session) = self.session.as_mut() else { return };
        let is_browser = session.keyframes_on_request;
        let Some(track) = session.tracks.get_mut(n) else { return };
        track.observe(&frame);
        if track.timeline.is_none() {
            track.hold(frame);
            if !track.find_cadence(now, CADENCE_WAIT_MICROS, is_browser) {
                return;
            }
            let Some(slot) = self.slots.get_mut(track.slot) else { return };
            track.make_timeline(slot, self.options.part_target);
            track.decide_codec();
            let held = std::mem::take(&mut track.held);
            self.judge_codec(n);
            for frame in held {
                self.route(n, frame);
            }
        } else {
            // B-frames that first appear in mid-stream take effect at the next keyframe.
            if frame.keyframe && track.decide_codec() {
                self.judge_codec(n);
            }
            self.route(n, frame);
        }
    }

    /// Passes a frame to the leader's or the followers' rules, or queues it until there is a
    /// leader.
    fn route(&mut self, n: usize, frame: Mapped) {
        let leads = self.leads(n, &frame);
        let Some(session) = self.session.as_mut() else { return };
        if leads {
            self.lead(n, frame);
        } else if session.leader.is_some() {
            self.follow(n, frame);
        } else {
            let has_video = session.first_video().is_some();
            let Some(track) = session.tracks.get_mut(n) else { return };
            let now = frame.now;
            track.hold(frame);
            let tired = track.has_held_for(LEADER_WAIT_MICROS, now);
            // Wait briefly before treating a stream as audio-only: the next packet may announce
            // video.
            let settled = !has_video && track.held_micros() > CADENCE_WAIT_MICROS;
            if tired || settled {
                // Another camera, or a smaller layer if a slow link never carries the first one.
                let other = session.tracks.iter().position(SessionTrack::is_waiting_video);
                if has_video && other.is_none() {
                    let text = "no keyframe of the video has come: audio goes on alone; set the \
                                encoder's keyframe interval to 2 s (OBS: Keyframe Interval; ffmpeg: -g)";
                    self.warn("no_keyframe", text.into());
                }
                self.lead_instead(other.unwrap_or(n));
            }
        }
    }

    /// Makes track `n` the leader because the first video track never started. Queued frames are
    /// replayed in arrival order, so that all tracks get the same boundaries.
    fn lead_instead(&mut self, n: usize) {
        let Some(session) = self.session.as_mut() else { return };
        session.leader = Some(n);
        let mut waiting = Vec::new();
        for (other, track) in session.tracks.iter_mut().enumerate() {
            if track.timeline.is_none() {
                continue;
            }
            // Followers wait for the leader as usual: a layer's keyframe may arrive just before the
            // leader's.
            let lag = if other == n { 0 } else { LAYER_WAIT_MICROS };
            let mut came = WallTime::default();
            for frame in std::mem::take(&mut track.held) {
                // A retransmitted frame arrives late, but must stay ahead of its successors.
                came = came.max(frame.now);
                waiting.push((came.plus_micros(lag), other, frame));
            }
        }
        waiting.sort_by_key(|(at, ..)| *at);
        for (_, at, frame) in waiting {
            if at == n {
                self.lead(n, frame);
            } else {
                self.follow_on(at, frame);
            }
        }
    }

    /// Processes the frames that were waiting for the leader.
    fn release_followers(&mut self) {
        let Some(session) = self.session.as_mut() else { return };
        let mut waiting = Vec::new();
        for (n, track) in session.tracks.iter_mut().enumerate() {
            if session.leader != Some(n) && track.timeline.is_some() {
                waiting.push((n, std::mem::take(&mut track.held)));
            }
        }
        for (n, held) in waiting {
            for frame in held {
                self.follow_on(n, frame);
            }
        }
    }

    /// Ends the tracks of an earlier publisher that this one has not announced.
    fn drop_abandoned_tracks(&mut self, now: WallTime) {
        let Some(session) = self.session.as_mut() else { return };
        let waited = now.micros_since(session.since);
        if session.abandoned_checked || waited < ABANDONED_TRACK_MICROS {
            return;
        }
        session.abandoned_checked = true;
        let kept: Vec<_> = session.tracks.iter().map(|track| track.slot).collect();
        let mut index = 0;
        let (gone, stay): (Vec<_>, Vec<_>) = self.slots.drain(..).partition(|_| {
            index += 1;
            !kept.contains(&(index - 1))
        });
        if gone.is_empty() {
            self.slots = stay;
            return;
        }
        for slot in gone {
            self.broadcast.remove_track(&slot.name);
            slot.writer.finish();
        }
        // Removal shifts the indices of the remaining tracks.
        for track in &mut session.tracks {
            let before = kept.iter().filter(|slot| **slot < track.slot).count();
            track.slot = before;
        }
        self.slots = stay;
    }
}

/// Ends a track's open group at the cut agreed by the cluster, or aborts it if it has fewer frames
/// or no cut. A group that has already ended is shortened to its cut, since no other node has the
/// extra frames.
pub(crate) fn end_as_agreed(writer: &mut TrackWriter, cuts: &[Cut]) {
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
fn is_alike(one: &Codec, other: &Codec) -> bool {
    let of = |codec: &Codec| (codec.name(), codec.resolution(), codec.audio());
    of(one) == of(other)
}

fn dropped(reason: &'static str) {
    metrics::counter!("headwater_ingest_dropped_total", "reason" => reason).increment(1);
}

#[cfg(test)]
mod tests;
