//! Splits all tracks into groups at the same boundaries, with the same numbers.
//!
//! One track is the leader, normally the first video track: its keyframes start groups, and the
//! followers split at its boundaries. The first audio track leads a stream without video.

mod ending;
mod target;

use std::sync::Arc;
use std::time::Duration;

use headwater_media::GroupHeader;
use headwater_media::{Epoch, Frame, GroupSeq, MediaKind, MediaTime, WallTime};

use self::ending::Ending;
pub(super) use self::target::TargetDuration;
use super::cuts::{Boundary, Comer, ONE_CUT_MICROS};
use super::presence::HOLE_MICROS;
use super::track::{HEADERS_MIN_MICROS, Mapped, SessionTrack, Slot};
use super::{Numbers, Session, StreamCore, dropped};
use crate::ingest::TrackId;

/// Closer keyframes stay in one group: an intra-only stream must not produce thirty segments per
/// second.
const GROUP_MIN_MICROS: i64 = 500_000;
const _: () = assert!(2 * ONE_CUT_MICROS <= GROUP_MIN_MICROS, "a cut is near one other at most");
/// How long a layer's keyframe waits for the leader's, which is larger and may arrive later.
pub(super) const LAYER_WAIT_MICROS: i64 = 200_000;
/// A video leader that has been silent this long is replaced at another layer's next keyframe.
const SILENT_MICROS: i64 = 500_000;
/// How long frames wait after an outage for the leader's keyframe, which must be requested. Kept
/// short because WebRTC viewers get no audio in the meantime.
const AFTER_HOLE_WAIT_MICROS: i64 = 400_000;

/// Video without a keyframe for this long causes a warning. Audio continues alone before that.
const NO_KEYFRAME_MICROS: i64 = 5_000_000;
/// A segment that starts more than this before its keyframe needs the next keyframe sooner.
const EARLY_MICROS: i64 = 200_000;
/// How far a boundary set by audio may be ahead of the keyframe that joins it.
const AHEAD_MICROS: i64 = 1_000_000;
/// Consecutive regular groups after which the keyframe interval warning is cleared.
const REGULAR_GROUPS: u32 = 5;

fn micros(duration: std::time::Duration) -> i64 {
    i64::try_from(duration.as_micros()).unwrap_or(i64::MAX)
}

/// The `newest` boundary, if it is near `at` and later than the track's `last` group.
fn cut_near(newest: Option<Boundary>, last: Option<GroupSeq>, at: i64) -> Option<Boundary> {
    newest.filter(|cut| {
        last.is_none_or(|last| last < cut.seq) && (at - cut.micros).abs() <= ONE_CUT_MICROS
    })
}

impl Session {
    pub(super) fn first_video(&self) -> Option<usize> {
        self.tracks.iter().position(|track| track.kind == MediaKind::Video)
    }

    /// The leader, if it is a video track and has a group.
    fn leading_video(&self) -> Option<(usize, &SessionTrack)> {
        let leader = self.leader?;
        let track = self.tracks.get(leader)?;
        (track.kind == MediaKind::Video && track.begun).then_some((leader, track))
    }

    /// Whether the leader is a video track that is still sending.
    fn is_led(&self, now: WallTime) -> bool {
        let heard = self.leading_video().and_then(|(_, track)| track.heard);
        heard.is_some_and(|at| now.micros_since(at) <= SILENT_MICROS)
    }

    /// Whether the leader's next keyframe is due at about the time `at`.
    fn is_cut_due(&self, at: i64) -> bool {
        let due = self.newest.map(|cut| cut.micros + self.rhythm);
        due.is_some_and(|due| (at - due).abs() <= LAYER_WAIT_MICROS)
    }

    fn has_sound(&self) -> bool {
        self.tracks.iter().any(|track| track.kind == MediaKind::Audio && track.begun)
    }

    /// Whether a track is another encoding of the leader's video.
    fn is_layer(&self, n: usize, slots: &[Slot]) -> bool {
        let picture = |n: usize| {
            let track = self.tracks.get(n).filter(|track| track.kind == MediaKind::Video)?;
            Some(slots.get(track.slot)?.name.source_name())
        };
        let leading = self.leader.and_then(picture);
        leading.is_some() && leading == picture(n)
    }

    /// The boundary that audio has set on its own because video is late, as on a phone's slow
    /// uplink. The keyframe must use the same group number, or each track would skip the other's.
    fn cut_ahead(&self, last: Option<GroupSeq>, at: i64) -> Option<Boundary> {
        let newest = self.newest.filter(|_| !self.after_hole)?;
        let is_new = last.is_some_and(|last| last < newest.seq);
        (is_new && (0..=AHEAD_MICROS).contains(&(newest.micros - at))).then_some(newest)
    }

    /// The boundary for a track that starts a group at `at` after its group `last`: a nearby
    /// existing one, or a new one. After an outage it starts a discontinuity.
    fn boundary(&mut self, numbers: &mut Numbers, last: Option<GroupSeq>, at: i64) -> Boundary {
        let near = cut_near(self.newest, last, at);
        *self.newest.insert(near.unwrap_or_else(|| {
            let (returns, leader) = (self.returns.take(), self.leader);
            // Layers change resolution on their own; their playlists only get a new init section.
            let matters = |n: usize, track: &SessionTrack| {
                returns.is_some() || leader == Some(n) || track.kind == MediaKind::Audio
            };
            let mut breaks = std::mem::take(&mut self.after_hole);
            for (n, track) in self.tracks.iter_mut().enumerate() {
                breaks |= std::mem::take(&mut track.breaks) && matters(n, track);
            }
            match returns {
                Some(returns) => returns.bridge(numbers, at, breaks),
                None if breaks => numbers.discontinuity = numbers.discontinuity.next(),
                None => {}
            }
            let discontinuity = numbers.discontinuity;
            Boundary { seq: numbers.take_group(), micros: at, discontinuity }
        }))
    }
}

impl StreamCore {
    /// Whether a frame belongs to the leader, or makes its track the leader.
    ///
    /// The first video track leads. Another layer takes over at a keyframe if the first is silent,
    /// or if it never started and audio leads. The first takes over again when both have a
    /// keyframe.
    pub(super) fn leads(&self, n: usize, frame: &Mapped) -> bool {
        let Some(session) = &self.session else { return false };
        if session.leader == Some(n) {
            return true;
        }
        let picture = |track: &SessionTrack| Some(self.slots.get(track.slot)?.name.source_name());
        let track = session.tracks.get(n).filter(|track| track.kind == MediaKind::Video);
        let leading = session.leading_video();
        let (Some(track), Some((leader, leading))) = (track, leading) else {
            let first = session.first_video();
            let heard = first.and_then(|first| session.tracks.get(first)?.heard);
            let absent = heard.is_none_or(|at| frame.now.micros_since(at) > SILENT_MICROS);
            let instead = absent && session.leader.is_some() && track.is_some();
            return first == Some(n) || instead && frame.keyframe;
        };
        if picture(track) != picture(leading) {
            return session.first_video() == Some(n);
        }
        let at = track.rate().map(|rate| MediaTime::new(frame.pts, rate).micros());
        let just_cut = || cut_near(session.newest, None, at?);
        let silent = leading.heard.is_none_or(|at| frame.now.micros_since(at) > SILENT_MICROS);
        frame.keyframe && (silent || n < leader && just_cut().is_some())
    }

    /// Handles a frame of the leader, or of a track that is about to lead.
    pub(super) fn lead(&mut self, n: usize, frame: Mapped) {
        let Some(session) = self.session.as_mut() else { return };
        let Some(track) = session.tracks.get_mut(n) else { return };
        track.read_length(&frame);
        if track.timeline.is_none() || track.rate().is_none() {
            return;
        }
        let Some(slot) = self.slots.get(track.slot) else { return };
        if frame.keyframe {
            track.last_keyframe = Some(frame.now);
        }
        let goes_on = track.begun && session.leader == Some(n);
        if !goes_on || slot.writer.current().is_none() {
            if track.kind == MediaKind::Video && !frame.keyframe {
                return dropped("before_keyframe");
            }
            return self.begin_leading(n, frame);
        }
        if track.missing_before(frame.dts) < HOLE_MICROS / 2 {
            // Retransmission has recovered the leader's frames, so it had no outage.
            session.after_hole = false;
        }
        if track.codec_changed
            && frame.keyframe
            && !track.takes_headers(frame.dts, HEADERS_MIN_MICROS)
        {
            return dropped("headers_change");
        }
        let Some(ending) = self.ending(n, &frame) else { return };
        match ending {
            Ending::Drop(reason) => return dropped(reason),
            Ending::No => {
                if let Some(session) = self.session.as_mut() {
                    // The group continues across the outage.
                    session.after_hole = false;
                }
                return self.append(n, frame);
            }
            Ending::Late { micros, rare: true } => self.warn_of_rare_keyframes(micros, true),
            Ending::Full { micros, rare } => {
                if rare {
                    self.warn_of_rare_keyframes(micros, false);
                }
                self.target.settle(micros);
            }
            Ending::Regular | Ending::Late { .. } | Ending::Forced => {}
        }
        self.judge_rhythm(ending == Ending::Regular);
        self.begin_leader_group(n, &frame);
        self.append(n, frame);
        self.release_followers();
    }

    /// `come`: whether a keyframe did arrive, `after` this many microseconds.
    fn warn_of_rare_keyframes(&mut self, after: i64, come: bool) {
        let text = if come {
            format!(
                "keyframes are {} s apart: segments are as long; set the encoder's keyframe \
                 interval to 2 s (OBS: Keyframe Interval; ffmpeg: -g)",
                after / 1_000_000
            )
        } else {
            format!(
                "no keyframe has come for {:.1} s, the longest that a segment of this stream may \
                 be (`[media] max_group`, or what its first groups settled): segments are cut \
                 without one, and players cannot begin there; set the encoder to a fixed keyframe \
                 interval of 2 s (OBS: Keyframe Interval; ffmpeg: -g)",
                Duration::from_micros(after.unsigned_abs()).as_secs_f64()
            )
        };
        self.warn("keyframe_interval", text);
    }

    /// Warns if video arrives but its first keyframe does not.
    pub(super) fn judge_beginning(&mut self, epoch: Epoch, track: TrackId, now: WallTime) {
        let Some(session) = self.session(epoch).filter(|session| session.leader.is_none()) else {
            return;
        };
        if session.tracks.get(track.0).is_none_or(|track| track.kind != MediaKind::Video) {
            return;
        }
        let since = *session.pictures_since.get_or_insert(now);
        if now.micros_since(since) >= NO_KEYFRAME_MICROS {
            let text = "no keyframe of the video has come, and nothing can be played before one: set \
                        the encoder's keyframe interval to 2 s (OBS: Keyframe Interval; ffmpeg: -g), \
                        and turn off its intra refresh";
            self.warn("no_keyframe", text.into());
        }
    }

    /// Clears the keyframe interval warning after enough regular groups.
    fn judge_rhythm(&mut self, regular: bool) {
        let Some(session) = self.session.as_mut() else { return };
        session.regular_groups = if regular { session.regular_groups + 1 } else { 0 };
        if session.regular_groups >= REGULAR_GROUPS {
            self.warnings.remove("keyframe_interval");
        }
    }

    fn begin_leading(&mut self, n: usize, frame: Mapped) {
        let interval = micros(self.options.keyframe_interval);
        let Some(session) = self.session.as_mut() else { return };
        let on_request = session.keyframes_on_request;
        session.leader = Some(n);
        if let Some(track) = session.tracks.get_mut(n) {
            track.forget_leader();
        }
        let has_video = session.tracks.iter().any(|track| track.kind == MediaKind::Video);
        let audio = session.tracks.get(n).is_some_and(|track| track.kind == MediaKind::Audio);
        if on_request || (audio && !has_video) {
            self.target.settle(interval);
        } else if audio {
            // Late video suggests a long keyframe interval, so allow for long groups.
            self.target.settle(micros(self.options.max_group));
        }
        if !audio {
            self.warnings.remove("no_keyframe");
        }
        self.begin_leader_group(n, &frame);
        self.append(n, frame);
        self.release_followers();
    }

    fn begin_leader_group(&mut self, n: usize, frame: &Mapped) {
        let interval = micros(self.options.keyframe_interval);
        let open = self.slots.iter().filter_map(|slot| slot.writer.current());
        let others = open.map(|open| open.end().since(open.header().start).micros()).max();
        let Some(session) = self.session.as_mut() else { return };
        let Some(track) = session.tracks.get_mut(n) else { return };
        let Some(slot) = self.slots.get_mut(track.slot) else { return };
        if let Some(open) = slot.writer.current().filter(|_| track.begun) {
            let length = open.end().since(open.header().start).micros();
            track.lengths = [track.lengths[1], Some(open.len())];
            self.target.observe(length, others.unwrap_or(0), interval);
            // Use the publisher's DTS: the timeline only follows them, and PTS are out of order if
            // a group was split between B-frames.
            let passed = (open.len(), frame.dts.saturating_sub(track.group_dts));
            if track.kind == MediaKind::Video {
                track.correct_cadence(slot, passed, self.options.part_target);
            }
        }
        let expected = track.lengths[1].filter(|_| track.lengths[0] == track.lengths[1]);
        let Some(rate) = track.rate() else { return };
        let at = MediaTime::new(frame.pts, rate).micros();
        let last = slot.writer.track().newest().map(|group| group.seq());
        let after_hole = session.after_hole;
        let before = session.newest.filter(|cut| Some(cut.seq) == last && !after_hole);
        let cut = match session.cut_ahead(last, at) {
            Some(cut) => cut,
            None => session.boundary(&mut self.numbers, last, at),
        };
        if let Some(before) = before {
            session.rhythm = at - before.micros;
        }
        let cut = *session.newest.insert(Boundary { micros: at, ..cut });
        self.begin_group(n, frame, cut, expected);
        if after_hole {
            self.restart_sound(n);
        }
        self.cut_followers(n, cut);
    }

    /// After an outage, audio restarts with the leader as at the start of a session: audio before
    /// the leader's keyframe belongs to no group.
    fn restart_sound(&mut self, leader: usize) {
        let Some(session) = self.session.as_mut() else { return };
        let followers = session.tracks.iter_mut().enumerate().filter(|(n, _)| *n != leader);
        for (_, track) in followers.filter(|(_, track)| track.kind == MediaKind::Audio) {
            if let Some(slot) = self.slots.get_mut(track.slot) {
                slot.writer.end_group();
            }
            track.cuts.clear();
            track.begun = false;
        }
    }

    /// Passes a boundary set by track `by` to the followers. An audio group that already reaches it
    /// ends at once; a layer's group continues up to its own keyframe.
    fn cut_followers(&mut self, by: usize, cut: Boundary) {
        let Some(session) = self.session.as_mut() else { return };
        let leader = session.leader;
        for (n, track) in session.tracks.iter_mut().enumerate() {
            if n == by || leader == Some(n) {
                continue;
            }
            track.cuts.push(cut);
            let half = track.timeline.as_ref().map_or(0, |timeline| timeline.frame_ticks() / 2);
            let (Some(slot), Some(rate)) = (self.slots.get_mut(track.slot), track.rate()) else {
                continue;
            };
            if slot.writer.track().newest().is_some_and(|newest| newest.seq() >= cut.seq) {
                // This track split here just before the leader.
                track.cuts.clear();
                continue;
            }
            let half = MediaTime::new(half, rate).micros();
            if track.kind == MediaKind::Audio
                && let Some(open) = slot.writer.current()
                && open.end().micros() + half >= cut.micros
            {
                slot.writer.end_group();
            }
        }
    }

    /// Handles a follower's frame. Simulcast layers, and sometimes cameras, encode keyframes at the
    /// same time, so one that arrives before the leader's is queued until the boundary is set. So
    /// are the first frames after an outage.
    pub(super) fn follow(&mut self, n: usize, frame: Mapped) {
        let Some(session) = self.session.as_mut() else { return };
        let after_hole = session.after_hole;
        let is_layer = session.is_layer(n, &self.slots);
        let is_led = session.is_led(frame.now);
        let Some(track) = session.tracks.get(n) else { return };
        let is_video = track.kind == MediaKind::Video;
        let at = track.rate().map_or(0, |rate| MediaTime::new(frame.pts, rate).micros());
        // A keyframe request applies to all of the publisher's video tracks.
        let is_due = session.keyframes_on_request || session.is_cut_due(at);
        let is_awaited = is_layer || is_video && is_led && is_due;
        let Some(track) = session.tracks.get_mut(n) else { return };
        let open = self.slots.get(track.slot).and_then(|slot| slot.writer.current());
        let old = open.filter(|_| track.begun).is_some_and(|group| {
            group.end().since(group.header().start).micros() >= GROUP_MIN_MICROS
        });
        let early = is_awaited && frame.keyframe && !track.cuts.has_near(at) && old;
        if !early && !after_hole && track.held.is_empty() {
            return self.follow_on(n, frame);
        }
        let now = frame.now;
        track.hold(frame);
        let wait = match (after_hole, is_video) {
            (true, _) => AFTER_HOLE_WAIT_MICROS,
            (false, true) => LAYER_WAIT_MICROS,
            // The leader has continued without a keyframe.
            (false, false) => 0,
        };
        if track.has_held_for(wait, now) {
            for frame in std::mem::take(&mut track.held) {
                self.follow_on(n, frame);
            }
        }
    }

    /// Handles a follower's frame that need not wait for the leader.
    pub(super) fn follow_on(&mut self, n: usize, frame: Mapped) {
        let longest = self.target.longest_following(micros(self.options.max_group));
        let frames_max = self.broadcast.limits().group_frames;
        let Some(session) = self.session.as_mut() else { return };
        let is_layer = session.is_layer(n, &self.slots);
        let is_led = session.is_led(frame.now);
        let Some(track) = session.tracks.get_mut(n) else { return };
        track.read_length(&frame);
        let renewed = track.kind == MediaKind::Video && track.begun && track.codec_changed;
        // Each extra group of another camera makes the leader skip a number, and resizing a shared
        // window changes headers constantly.
        let apart = if is_layer { HEADERS_MIN_MICROS } else { GROUP_MIN_MICROS };
        if renewed && !(frame.keyframe && track.takes_headers(frame.dts, apart)) {
            return dropped("headers_change");
        }
        let (Some(timeline), Some(rate)) = (&track.timeline, track.rate()) else { return };
        let Some(slot) = self.slots.get(track.slot) else { return };
        let half = MediaTime::new(timeline.frame_ticks() / 2, rate).micros();
        let at = MediaTime::new(frame.pts, rate).micros();
        let open = slot.writer.current().filter(|_| track.begun);
        // Another camera's groups start at its own keyframes, as long as the duration allows.
        let is_other = track.kind == MediaKind::Video && !is_layer;
        // A group never continues across an outage.
        let torn = track.kind == MediaKind::Video
            && open.is_some_and(|open| track.cuts.breaks(open.header().discontinuity, at + half));
        let comer = match track.kind {
            _ if !track.begun || torn => Comer::First { half },
            _ if is_other => Comer::Camera { keyframe: frame.keyframe },
            MediaKind::Video if frame.keyframe => Comer::Keyframe,
            MediaKind::Video => Comer::Delta,
            MediaKind::Audio => Comer::Sound { ended: open.is_none(), half },
        };
        if session.after_hole {
            // The leader has not resumed, so this track continues alone. Its pending boundaries
            // date from before the outage.
            track.cuts.clear();
            let last = slot.writer.track().newest().map(|group| group.seq());
            let cut = session.boundary(&mut self.numbers, last, at);
            self.begin_group(n, &frame, cut, None);
            self.cut_followers(n, cut);
        } else if let Some(cut) = track.cuts.take_due(at, comer) {
            self.begin_group(n, &frame, cut, None);
        } else if let Some(group) = open {
            let own = group.header().start.micros();
            // Measure from the leader's start of the group, so that the tracks do not drift apart.
            let of_leader = session.newest.filter(|cut| cut.seq == group.seq() && !is_other);
            let start = of_leader.map_or(own, |cut| cut.micros.min(own));
            let end = timeline.try_place(frame.pts, frame.dts).end().micros();
            let long = end - start > longest;
            // The first camera has stopped, so only this one's keyframes can start groups.
            let alone = is_other && !is_led && frame.keyframe && end - own >= GROUP_MIN_MICROS;
            if long {
                self.target.settle(longest);
            }
            if long || alone || renewed || group.len() >= frames_max {
                // Either the leader splits here too, at the latest with its next frame, or it has
                // stalled: this track then continues alone and the leader gets a gap.
                let last = Some(group.seq());
                let due = track.cuts.take();
                let cut = due.unwrap_or_else(|| session.boundary(&mut self.numbers, last, at));
                self.begin_group(n, &frame, cut, None);
                if due.is_none() {
                    self.cut_followers(n, cut);
                }
            }
        } else {
            // Before the leader's first group, or in a group whose start this track missed.
            let last = slot.writer.track().newest().map(|group| group.seq());
            let current = session
                .newest
                .filter(|cut| at + half >= cut.micros && last.is_none_or(|last| last < cut.seq));
            match current {
                Some(cut) => {
                    track.cuts.clear();
                    self.begin_group(n, &frame, cut, None);
                }
                None => return dropped("before_leader"),
            }
        }
        self.append(n, frame);
    }

    fn begin_group(&mut self, n: usize, frame: &Mapped, cut: Boundary, expected: Option<u32>) {
        let target_duration_s = self.target.settled_s();
        let longest = Some(self.target.longest_allowed(micros(self.options.max_group)));
        let (epoch, Boundary { seq, discontinuity, .. }) = (self.epoch, cut);
        let Some(session) = self.session.as_mut() else { return };
        let Some(track) = session.tracks.get_mut(n) else { return };
        let Some(slot) = self.slots.get_mut(track.slot) else { return };
        track.begins(frame.dts);
        track.plan_packets(slot, self.options.part_target);
        let (Some(codec), Some(rate), Some(plan), Some(timeline)) =
            (&track.codec, track.rate(), track.plan, &mut track.timeline)
        else {
            return;
        };
        let config = slot.configured(seq, codec, rate, plan);
        let independent = frame.keyframe || track.kind == MediaKind::Audio;
        let last = slot.writer.track().newest();
        let breaks = last.is_none_or(|last| last.header().discontinuity != discontinuity);
        timeline.begin_group(independent, breaks, longest.filter(|_| session.leader == Some(n)));
        let first = frame.placed(timeline.try_place(frame.pts, frame.dts));
        let (start, shown) = (first.dts, config.shown_from(&first));
        let wall: WallTime = session.clock.wall(shown.micros());
        let header = GroupHeader {
            seq,
            epoch,
            discontinuity,
            start,
            wall,
            independent,
            expected_frames: expected,
            target_duration_s,
            config: Arc::clone(&config),
        };
        if track.kind == MediaKind::Video
            && let Some(open) = slot.writer.current().filter(|_| track.begun)
        {
            // Another camera's group may end between the leader's boundaries.
            self.target.see(open.end().since(open.header().start).micros());
        }
        match slot.writer.begin_group(header) {
            Ok(()) => {
                track.begun = true;
                track.codec_changed = false;
            }
            Err(error) => {
                tracing::error!(stream = %self.broadcast.name(), track = %slot.name, %error,
                    "a group could not begin");
            }
        }
    }

    fn append(&mut self, n: usize, frame: Mapped) {
        let Some(session) = self.session.as_mut() else { return };
        let Some(track) = session.tracks.get_mut(n) else { return };
        let (Some(timeline), Some(slot)) = (&mut track.timeline, self.slots.get_mut(track.slot))
        else {
            return;
        };
        if slot.writer.current().is_none() || !track.begun {
            return dropped("no_group");
        }
        if track.codec_changed && track.kind == MediaKind::Audio {
            return dropped("before_group");
        }
        let placed = timeline.place(frame.pts, frame.dts);
        let arrived = frame.now;
        track.pace(frame.dts);
        let keyframe = frame.keyframe || track.kind == MediaKind::Audio;
        let frame = Frame { keyframe, ..frame.placed(placed) };
        if let Err(error) = slot.writer.append_arrived(frame, Some(arrived)) {
            tracing::error!(stream = %self.broadcast.name(), track = %slot.name, %error,
                "a frame could not be appended");
            dropped("bus");
        }
    }

    /// Whether to request a keyframe now: there has been none yet, or the leader's group has
    /// reached the interval. An encoder with its own interval is asked only if its segment started
    /// well before its keyframe.
    pub(crate) fn keyframe_due(&self, epoch: Epoch, now: WallTime) -> bool {
        let Some(session) = self.session.as_ref().filter(|_| self.is_current(epoch)) else {
            return false;
        };
        let interval = micros(self.options.keyframe_interval);
        let leading = session.leading_video().map(|(_, track)| track);
        let first = || session.first_video().and_then(|n| session.tracks.get(n));
        // A stopped track would not respond.
        let goes_on = |track: &&SessionTrack| {
            track.heard.is_none_or(|at| now.micros_since(at) < interval.saturating_mul(2))
        };
        leading.or_else(first).filter(goes_on).is_some_and(|track| {
            let Some(last) = track.last_keyframe else { return true };
            let open = self.slots.get(track.slot).and_then(|slot| slot.writer.current());
            // After a pause, a segment starts where the last one ended and is that much longer.
            let earlier = open.and_then(|open| {
                let first = open.frame(0)?;
                let ahead = i64::from(open.header().config.parts.frame_ticks);
                let ahead = MediaTime::new(ahead, first.dts.rate()).micros();
                Some(first.pts.since(first.dts).micros() - ahead)
            });
            let earlier = earlier.filter(|earlier| *earlier > EARLY_MICROS);
            let age = now.micros_since(last);
            let due =
                age >= GROUP_MIN_MICROS && age.saturating_add(earlier.unwrap_or(0)) >= interval;
            (earlier.is_some() || session.keyframes_on_request) && due
        })
    }
}
