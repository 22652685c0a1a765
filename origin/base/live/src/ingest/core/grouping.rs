//! Splits all tracks into groups at the same boundaries, with the same numbers.
//!
//! One track is the leader, normally the first video track: its keyframes start groups, and the
//! followers split at its boundaries. The first audio track leads a stream without video.

use std::sync::Arc;
use std::time::Duration;

use headwater_media::codec::h264;
use headwater_media::{
    ClockRate, Epoch, Frame, GroupHeader, GroupSeq, MediaKind, MediaTime, WallTime,
};

use super::boundary::{Boundary, FrameKind, SAME_BOUNDARY_MICROS};
use super::outage::OUTAGE_MIN_MICROS;
use super::track::{HEADERS_MIN_MICROS, Keeper, MappedFrame, OutputTrack, SessionTrack};
use super::{CADENCE_WAIT_MICROS, NO_PARAMETER_SETS, Numbering, Session, StreamCore, dropped};
use crate::ingest::types::TrackId;

/// How long other tracks wait for announced video. An encoder joined in mid-GOP may take four
/// seconds to its next keyframe.
const LEADER_WAIT_MICROS: i64 = 5_000_000;
/// A camera may take ten.
const LEADER_WAIT_LONG_MICROS: i64 = 11_000_000;
/// Closer keyframes stay in one group: an intra-only stream must not produce thirty segments per
/// second.
const GROUP_MIN_MICROS: i64 = 500_000;
const _: () =
    assert!(2 * SAME_BOUNDARY_MICROS <= GROUP_MIN_MICROS, "a cut is near one other at most");
/// How long a layer's keyframe waits for the leader's, which is larger and may arrive later.
const LAYER_WAIT_MICROS: i64 = 200_000;
/// A video leader that has been silent this long is replaced at another layer's next keyframe.
const SILENT_MICROS: i64 = 500_000;
/// How long frames wait after an outage for the leader's keyframe, which must be requested. Kept
/// short because WebRTC viewers get no audio in the meantime.
const AFTER_OUTAGE_WAIT_MICROS: i64 = 400_000;

/// Video without a keyframe for this long causes a warning. Audio continues alone before that.
const NO_KEYFRAME_MICROS: i64 = 5_000_000;
/// A segment that starts more than this before its keyframe needs the next keyframe sooner.
const EARLY_MICROS: i64 = 200_000;
/// How far a boundary set by audio may be ahead of the keyframe that joins it.
const AHEAD_MICROS: i64 = 1_000_000;
/// Consecutive regular groups after which the keyframe interval warning is cleared.
const REGULAR_GROUPS: u32 = 5;
/// Keyframes farther apart than this cause slow starts and long segments.
const KEYFRAMES_FAR_MICROS: i64 = 4_000_000;

/// What a frame does to the leader's open group.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Ending {
    /// The group continues.
    No,
    /// The group ends regularly, and the frame starts the next.
    Regular,
    /// As `Regular`, but the group has become long.
    Late {
        /// The group's duration.
        micros: i64,
        /// The cause is a long keyframe interval, not lost frames.
        rare: bool,
    },
    /// The group has reached its maximum size.
    Full {
        /// The group's duration.
        micros: i64,
        /// As above.
        rare: bool,
    },
    /// The group must end for another reason.
    Forced,
    /// The group continues, and the frame is dropped for this reason.
    Drop(&'static str),
}

fn micros(duration: Duration) -> i64 {
    i64::try_from(duration.as_micros()).unwrap_or(i64::MAX)
}

/// The `newest` boundary, if it is near `at` and later than the track's `last` group.
fn boundary_near(newest: Option<Boundary>, last: Option<GroupSeq>, at: i64) -> Option<Boundary> {
    newest.filter(|boundary| {
        last.is_none_or(|last| last < boundary.seq)
            && (at - boundary.micros).abs() <= SAME_BOUNDARY_MICROS
    })
}

impl Session {
    fn first_video(&self) -> Option<usize> {
        self.tracks.iter().position(|track| track.kind == MediaKind::Video)
    }

    /// The leader, if it is a video track and has a group.
    fn leading_video(&self) -> Option<(usize, &SessionTrack)> {
        let leader = self.leader?;
        let track = self.tracks.get(leader)?;
        (track.kind == MediaKind::Video && track.begun).then_some((leader, track))
    }

    /// Whether the leader is a video track that is still sending.
    fn has_active_leader(&self, now: WallTime) -> bool {
        let last_arrival = self.leading_video().and_then(|(_, track)| track.last_arrival);
        last_arrival.is_some_and(|at| now.micros_since(at) <= SILENT_MICROS)
    }

    /// Whether the leader's next keyframe is due at about the time `at`.
    fn is_boundary_due(&self, at: i64) -> bool {
        let due = self.newest.map(|boundary| boundary.micros + self.boundary_interval);
        due.is_some_and(|due| (at - due).abs() <= LAYER_WAIT_MICROS)
    }

    fn has_audio(&self) -> bool {
        self.tracks.iter().any(SessionTrack::is_sent_audio)
    }

    /// Whether a track is another encoding of the leader's video.
    pub(super) fn is_layer(&self, n: usize, outputs: &[OutputTrack]) -> bool {
        let source = |n: usize| {
            let track = self.tracks.get(n).filter(|track| track.kind == MediaKind::Video)?;
            Some(outputs.get(track.output)?.name.source_name())
        };
        let leading = self.leader.and_then(source);
        leading.is_some() && leading == source(n)
    }

    /// The boundary that audio has set on its own because video is late, as on a phone's slow
    /// uplink. The keyframe must use the same group number, or each track would skip the other's.
    fn boundary_ahead(&self, last: Option<GroupSeq>, at: i64) -> Option<Boundary> {
        let newest = self.newest.filter(|_| !self.after_outage)?;
        let is_new = last.is_some_and(|last| last < newest.seq);
        (is_new && (0..=AHEAD_MICROS).contains(&(newest.micros - at))).then_some(newest)
    }

    /// The boundary for a track that starts a group at `at` after its group `last`: a nearby
    /// existing one, or a new one. After an outage it starts a discontinuity.
    fn boundary(&mut self, numbers: &mut Numbering, last: Option<GroupSeq>, at: i64) -> Boundary {
        let near = boundary_near(self.newest, last, at);
        *self.newest.insert(near.unwrap_or_else(|| {
            let (resume_point, leader) = (self.resume_point.take(), self.leader);
            // Layers change resolution on their own; their playlists only get a new init section.
            let matters = |n: usize, track: &SessionTrack| {
                resume_point.is_some() || leader == Some(n) || track.kind == MediaKind::Audio
            };
            let mut breaks = std::mem::take(&mut self.after_outage);
            for (n, track) in self.tracks.iter_mut().enumerate() {
                breaks |= std::mem::take(&mut track.breaks) && matters(n, track);
            }
            match resume_point {
                Some(resume_point) => resume_point.bridge(numbers, at, breaks),
                None if breaks => numbers.discontinuity = numbers.discontinuity.next(),
                None => {}
            }
            let discontinuity = numbers.discontinuity;
            Boundary { seq: numbers.take_group(), micros: at, discontinuity }
        }))
    }
}

impl StreamCore {
    /// Passes a frame to the leader's or the followers' rules, or queues it until there is a
    /// leader.
    pub(super) fn route(&mut self, n: usize, frame: MappedFrame) {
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
            track.enqueue(frame);
            let wait = if session.waits_long_for_video {
                LEADER_WAIT_LONG_MICROS
            } else {
                LEADER_WAIT_MICROS
            };
            let timed_out = track.has_waited(wait, now);
            // Wait briefly before treating a stream as audio-only: the next packet may announce
            // video.
            let settled = !has_video && track.queued_micros() > CADENCE_WAIT_MICROS;
            if timed_out || settled {
                // Another camera, or a smaller layer if a slow link never carries the first one.
                let other = session.tracks.iter().position(SessionTrack::is_waiting_video);
                let is_video_absent = session.video_since.is_none();
                if has_video && other.is_none() {
                    let text = if is_video_absent {
                        "the publisher has announced video but sends none, so only audio is \
                         played: check the encoder's video input"
                    } else {
                        "no keyframe has arrived, so only audio is played; set the encoder's \
                         keyframe interval to 2 s (OBS: Keyframe Interval; ffmpeg: -g)"
                    };
                    self.warn("no_keyframe", text.into());
                }
                self.promote_to_leader(other.unwrap_or(n));
            }
        }
    }

    /// Makes track `n` the leader because the first video track never started. Queued frames are
    /// replayed in arrival order, so that all tracks get the same boundaries.
    fn promote_to_leader(&mut self, n: usize) {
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
            let mut arrival = WallTime::default();
            for frame in std::mem::take(&mut track.queue) {
                // A retransmitted frame arrives late, but must stay ahead of its successors.
                arrival = arrival.max(frame.now);
                waiting.push((arrival.plus_micros(lag), other, frame));
            }
        }
        waiting.sort_by_key(|(at, ..)| *at);
        for (_, at, frame) in waiting {
            if at == n {
                self.lead(n, frame);
            } else {
                self.follow_now(at, frame);
            }
        }
    }

    /// Processes the frames that were waiting for the leader.
    fn release_followers(&mut self) {
        let Some(session) = self.session.as_mut() else { return };
        let mut waiting = Vec::new();
        for (n, track) in session.tracks.iter_mut().enumerate() {
            if session.leader != Some(n) && track.timeline.is_some() {
                waiting.push((n, std::mem::take(&mut track.queue)));
            }
        }
        for (n, queue) in waiting {
            for frame in queue {
                self.follow_now(n, frame);
            }
        }
    }

    /// Whether a frame belongs to the leader, or makes its track the leader.
    ///
    /// The first video track leads. Another layer takes over at a keyframe if the first is silent,
    /// or if it never started and audio leads. The first takes over again when both have a
    /// keyframe.
    fn leads(&self, n: usize, frame: &MappedFrame) -> bool {
        let Some(session) = &self.session else { return false };
        if session.leader == Some(n) {
            return true;
        }
        let source =
            |track: &SessionTrack| Some(self.outputs.get(track.output)?.name.source_name());
        let track = session.tracks.get(n).filter(|track| track.kind == MediaKind::Video);
        let leading = session.leading_video();
        let (Some(track), Some((leader, leading))) = (track, leading) else {
            let first = session.first_video();
            let last_arrival = first.and_then(|first| session.tracks.get(first)?.last_arrival);
            let absent = last_arrival.is_none_or(|at| frame.now.micros_since(at) > SILENT_MICROS);
            let instead = absent && session.leader.is_some() && track.is_some();
            return first == Some(n) || instead && frame.keyframe;
        };
        if source(track) != source(leading) {
            return session.first_video() == Some(n);
        }
        let at = track.rate().map(|rate| MediaTime::new(frame.pts, rate).micros());
        let at_boundary = || boundary_near(session.newest, None, at?);
        let silent =
            leading.last_arrival.is_none_or(|at| frame.now.micros_since(at) > SILENT_MICROS);
        frame.keyframe && (silent || n < leader && at_boundary().is_some())
    }

    /// Handles a frame of the leader, or of a track that is about to lead.
    fn lead(&mut self, n: usize, frame: MappedFrame) {
        let Some(session) = self.session.as_mut() else { return };
        let Some(track) = session.tracks.get_mut(n) else { return };
        track.read_length(&frame);
        if track.timeline.is_none() || track.rate().is_none() {
            return;
        }
        let Some(output) = self.outputs.get(track.output) else { return };
        if frame.keyframe {
            track.last_keyframe = Some(frame.now);
        }
        let continues = track.begun && session.leader == Some(n);
        if !continues || output.writer.current().is_none() {
            if track.kind == MediaKind::Video && !frame.keyframe {
                return dropped("before_keyframe");
            }
            return self.begin_leading(n, frame);
        }
        if track.missing_before(frame.dts) < OUTAGE_MIN_MICROS / 2 {
            // Retransmission has recovered the leader's frames, so it had no outage.
            session.after_outage = false;
        }
        if track.codec_changed
            && frame.keyframe
            && !track.accepts_headers(frame.dts, HEADERS_MIN_MICROS)
        {
            return dropped("headers_change");
        }
        let Some(ending) = self.ending(n, &frame) else { return };
        match ending {
            Ending::Drop(reason) => return dropped(reason),
            Ending::No => {
                if let Some(session) = self.session.as_mut() {
                    // The group continues across the outage.
                    session.after_outage = false;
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
        self.count_regular_group(ending == Ending::Regular);
        self.begin_leader_group(n, &frame);
        self.append(n, frame);
        self.release_followers();
    }

    /// Decides whether a frame of leader `n` ends its open group; `None` without one.
    fn ending(&self, n: usize, frame: &MappedFrame) -> Option<Ending> {
        let session = self.session.as_ref()?;
        let track = session.tracks.get(n)?;
        let (timeline, rate) = (track.timeline.as_ref()?, track.rate()?);
        let group = self.outputs.get(track.output)?.writer.current()?;
        let is_video = track.kind == MediaKind::Video;
        if is_video && track.codec_changed && !frame.keyframe {
            // The frame cannot be decoded with the open group's headers.
            return Some(Ending::Drop("before_keyframe"));
        }
        let start = group.header().start;
        let end = timeline.next_dts().unwrap_or(start).since(start).micros();
        // The publisher's DTS also include pauses within the group.
        let passed = MediaTime::new(frame.dts.saturating_sub(track.group_dts), rate).micros();
        // A group that started well before its keyframe is long because frames were lost.
        let rare = || is_video && passed + EARLY_MICROS > end && !track.has_repeated();
        // Close keyframes share a group, unless that group does not start with one.
        let old = passed >= GROUP_MIN_MICROS || !group.header().independent;
        let interval = micros(self.options.keyframe_interval);
        let regular = match track.kind {
            MediaKind::Video => frame.keyframe && (old || track.codec_changed),
            MediaKind::Audio => end >= interval || track.codec_changed || session.after_outage,
        };
        if regular && is_video && end > KEYFRAMES_FAR_MICROS {
            return Some(Ending::Late { micros: end, rare: rare() });
        }
        if regular {
            return Some(Ending::Regular);
        }
        // Players have been told that the next part begins a segment.
        if track.has_repeated()
            && group.header().expected_frames == Some(group.len())
            && h264::is_repeat(&frame.payload)
        {
            return Some(Ending::Forced);
        }
        let longest = self.target.longest_allowed(micros(self.options.max_group));
        let frames_max = self.broadcast.limits().group_frames;
        // A late frame lasts longer than others, and after a pause it does not start where the last
        // one ended.
        let placed = timeline.try_place(frame.pts, frame.dts);
        if end + placed.duration.micros() > longest || group.len() >= frames_max {
            return Some(Ending::Full { micros: end, rare: rare() });
        }
        // A follower that reached its limit has split here. The leader soon would too, so it splits
        // now to keep the tracks aligned.
        let at = MediaTime::new(frame.pts, rate).micros();
        let joins_follower = end + SAME_BOUNDARY_MICROS > longest
            && boundary_near(session.newest, Some(group.seq()), at)
                .is_some_and(|boundary| boundary.micros <= at);
        // An audio group cannot span an outage, and no timeline can span a long one. Video restarts
        // too, although players may have to wait for its next keyframe. Audio that resumed alone
        // has already started the discontinuity.
        let broken = (session.after_outage
            && (session.has_audio() || timeline.jumps_to(frame.dts)))
            || group.header().discontinuity != self.numbers.discontinuity;
        let forced = joins_follower || broken || placed.end().since(start).micros() > longest;
        Some(if forced { Ending::Forced } else { Ending::No })
    }

    /// `arrived`: whether a keyframe did arrive, `after` this many microseconds.
    fn warn_of_rare_keyframes(&mut self, after: i64, arrived: bool) {
        let text = if arrived {
            format!(
                "keyframes are {} s apart: segments are just as long; set the encoder's keyframe \
                 interval to 2 s (OBS: Keyframe Interval; ffmpeg: -g)",
                after / 1_000_000
            )
        } else {
            format!(
                "no keyframe has arrived for {:.1} s, the maximum segment duration of this stream \
                 (`[media] max_group`, or as fixed by its first groups): segments are cut without \
                 one, and players cannot start there; set the encoder to a fixed keyframe interval \
                 of 2 s (OBS: Keyframe Interval; ffmpeg: -g)",
                Duration::from_micros(after.unsigned_abs()).as_secs_f64()
            )
        };
        self.warn("keyframe_interval", text);
    }

    /// Whether the publisher's video has started.
    pub(crate) fn has_video(&self) -> bool {
        self.session.as_ref().is_some_and(|session| session.leading_video().is_some())
    }

    /// Warns if video arrives but its first keyframe does not.
    pub(super) fn check_first_keyframe(&mut self, epoch: Epoch, track: TrackId, now: WallTime) {
        let is_waiting = |session: &&mut Session| session.leading_video().is_none();
        let Some(session) = self.session(epoch).filter(is_waiting) else { return };
        if session.tracks.get(track.0).is_none_or(|track| track.kind != MediaKind::Video) {
            return;
        }
        let since = *session.video_since.get_or_insert(now);
        if now.micros_since(since) >= NO_KEYFRAME_MICROS {
            let text = "no keyframe has arrived, so the video cannot be played: set \
                        the encoder's keyframe interval to 2 s (OBS: Keyframe Interval; ffmpeg: -g), \
                        and turn off its intra refresh";
            self.warn("no_keyframe", text.into());
        }
    }

    /// Clears the keyframe interval warning after enough regular groups.
    fn count_regular_group(&mut self, regular: bool) {
        let Some(session) = self.session.as_mut() else { return };
        session.regular_groups = if regular { session.regular_groups + 1 } else { 0 };
        if session.regular_groups >= REGULAR_GROUPS {
            self.warnings.remove("keyframe_interval");
        }
    }

    fn begin_leading(&mut self, n: usize, frame: MappedFrame) {
        let interval = micros(self.options.keyframe_interval);
        let Some(session) = self.session.as_mut() else { return };
        let on_request = session.keyframes_on_request;
        session.leader = Some(n);
        session.clock.set_leeway(0);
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
            self.warnings.remove(NO_PARAMETER_SETS);
            self.mute_missing_audio(MediaTime::new(frame.pts, ClockRate::VIDEO).micros());
        }
        self.fix_hold_back();
        self.begin_leader_group(n, &frame);
        self.append(n, frame);
        self.release_followers();
    }

    fn begin_leader_group(&mut self, n: usize, frame: &MappedFrame) {
        self.update_delay(n, frame);
        let interval = micros(self.options.keyframe_interval);
        let open = self.outputs.iter().filter_map(|output| output.writer.current());
        let others = open.map(|open| open.end().since(open.header().start).micros()).max();
        let Some(session) = self.session.as_mut() else { return };
        let Some(track) = session.tracks.get_mut(n) else { return };
        let Some(output) = self.outputs.get_mut(track.output) else { return };
        if let Some(open) = output.writer.current().filter(|_| track.begun) {
            let length = open.end().since(open.header().start).micros();
            track.lengths = [track.lengths[1], Some(open.len())];
            self.target.observe(length, others.unwrap_or(0), interval);
            // Use the publisher's DTS: the timeline only follows them, and PTS are out of order if
            // a group was split between B-frames.
            let passed = (open.len(), frame.dts.saturating_sub(track.group_dts));
            if track.kind == MediaKind::Video {
                track.correct_cadence(output, passed, self.options.part_target);
            }
        }
        let is_other_video = track.kind == MediaKind::Video && (track.breaks || !track.begun);
        if is_other_video && output.is_hint_wrong(self.numbers.next_group, track) {
            // A player that got the hinted part would never load its init section.
            self.numbers.take_group();
        }
        let usual = track.lengths[1].filter(|_| track.lengths[0] == track.lengths[1]);
        let expected = track.announced_length.take().or(usual);
        let Some(rate) = track.rate() else { return };
        let at = MediaTime::new(frame.pts, rate).micros();
        let last = output.writer.track().newest().map(|group| group.seq());
        let after_outage = session.after_outage;
        let before = session.newest.filter(|boundary| Some(boundary.seq) == last && !after_outage);
        let boundary = match session.boundary_ahead(last, at) {
            Some(boundary) => boundary,
            None => session.boundary(&mut self.numbers, last, at),
        };
        if let Some(before) = before {
            session.boundary_interval = at - before.micros;
        }
        let boundary = *session.newest.insert(Boundary { micros: at, ..boundary });
        self.begin_group(n, frame, boundary, expected);
        if after_outage {
            self.restart_audio(n);
        }
        self.notify_followers(n, boundary);
    }

    /// After an outage, audio restarts with the leader as at the start of a session: audio before
    /// the leader's keyframe belongs to no group.
    fn restart_audio(&mut self, leader: usize) {
        let Some(session) = self.session.as_mut() else { return };
        let followers = session.tracks.iter_mut().enumerate().filter(|(n, _)| *n != leader);
        for (_, track) in followers.filter(|(_, track)| track.kind == MediaKind::Audio) {
            if let Some(output) = self.outputs.get_mut(track.output) {
                output.writer.end_group();
            }
            track.boundaries.clear();
            track.begun = false;
        }
    }

    /// Passes a boundary set by track `by` to the followers. An audio group that already reaches it
    /// ends at once; a layer's group continues up to its own keyframe.
    fn notify_followers(&mut self, by: usize, boundary: Boundary) {
        let Some(session) = self.session.as_mut() else { return };
        let leader = session.leader;
        for (n, track) in session.tracks.iter_mut().enumerate() {
            if n == by || leader == Some(n) {
                continue;
            }
            track.boundaries.push(boundary);
            let half = track.timeline.as_ref().map_or(0, |timeline| timeline.frame_ticks() / 2);
            let (Some(output), Some(rate)) = (self.outputs.get_mut(track.output), track.rate())
            else {
                continue;
            };
            if output.writer.track().newest().is_some_and(|newest| newest.seq() >= boundary.seq) {
                // This track split here just before the leader.
                track.boundaries.clear();
                continue;
            }
            let half = MediaTime::new(half, rate).micros();
            if track.kind == MediaKind::Audio
                && let Some(open) = output.writer.current()
                && open.end().micros() + half >= boundary.micros
            {
                output.writer.end_group();
            }
        }
    }

    /// Handles a follower's frame. Simulcast layers, and sometimes cameras, encode keyframes at the
    /// same time, so one that arrives before the leader's is queued until the boundary is set. So
    /// are the first frames after an outage.
    fn follow(&mut self, n: usize, frame: MappedFrame) {
        let Some(session) = self.session.as_mut() else { return };
        let after_outage = session.after_outage;
        let is_layer = session.is_layer(n, &self.outputs);
        let has_active_leader = session.has_active_leader(frame.now);
        let Some(track) = session.tracks.get(n) else { return };
        let is_video = track.kind == MediaKind::Video;
        let at = track.rate().map_or(0, |rate| MediaTime::new(frame.pts, rate).micros());
        // A keyframe request applies to all of the publisher's video tracks.
        let is_due = session.keyframes_on_request || session.is_boundary_due(at);
        let is_awaited = is_layer || is_video && has_active_leader && is_due;
        let Some(track) = session.tracks.get_mut(n) else { return };
        let open = self.outputs.get(track.output).and_then(|output| output.writer.current());
        let old = open.filter(|_| track.begun).is_some_and(|group| {
            group.end().since(group.header().start).micros() >= GROUP_MIN_MICROS
        });
        let early = is_awaited && frame.keyframe && !track.boundaries.has_near(at) && old;
        if !early && !after_outage && track.queue.is_empty() {
            return self.follow_now(n, frame);
        }
        let now = frame.now;
        track.enqueue(frame);
        let wait = match (after_outage, is_video) {
            (true, _) => AFTER_OUTAGE_WAIT_MICROS,
            (false, true) => LAYER_WAIT_MICROS,
            // The leader has continued without a keyframe.
            (false, false) => 0,
        };
        if track.has_waited(wait, now) {
            for frame in std::mem::take(&mut track.queue) {
                self.follow_now(n, frame);
            }
        }
    }

    /// Handles a follower's frame that need not wait for the leader.
    fn follow_now(&mut self, n: usize, frame: MappedFrame) {
        let longest = self.target.longest_following(micros(self.options.max_group));
        let frames_max = self.broadcast.limits().group_frames;
        let Some(session) = self.session.as_mut() else { return };
        let is_layer = session.is_layer(n, &self.outputs);
        let has_active_leader = session.has_active_leader(frame.now);
        let Some(track) = session.tracks.get_mut(n) else { return };
        track.read_length(&frame);
        let headers_changed = track.kind == MediaKind::Video && track.begun && track.codec_changed;
        // Each extra group of another camera makes the leader skip a number, and resizing a shared
        // window changes headers constantly.
        let apart = if is_layer { HEADERS_MIN_MICROS } else { GROUP_MIN_MICROS };
        if headers_changed && !(frame.keyframe && track.accepts_headers(frame.dts, apart)) {
            return dropped("headers_change");
        }
        let (Some(timeline), Some(rate)) = (&track.timeline, track.rate()) else { return };
        let Some(output) = self.outputs.get(track.output) else { return };
        let half = MediaTime::new(timeline.frame_ticks() / 2, rate).micros();
        let at = MediaTime::new(frame.pts, rate).micros();
        let open = output.writer.current().filter(|_| track.begun);
        // Another camera's groups start at its own keyframes, as long as the duration allows.
        let is_other = track.kind == MediaKind::Video && !is_layer;
        // A group never continues across an outage.
        let broken = track.kind == MediaKind::Video
            && open.is_some_and(|open| {
                track.boundaries.breaks(open.header().discontinuity, at + half)
            });
        let kind = match track.kind {
            _ if !track.begun || broken => FrameKind::First { half },
            _ if is_other => FrameKind::Camera { keyframe: frame.keyframe },
            MediaKind::Video if frame.keyframe => FrameKind::Keyframe,
            MediaKind::Video => FrameKind::Delta,
            MediaKind::Audio => FrameKind::Audio { ended: open.is_none(), half },
        };
        if session.after_outage {
            // The leader has not resumed, so this track continues alone. Its pending boundaries
            // date from before the outage.
            track.boundaries.clear();
            let last = output.writer.track().newest().map(|group| group.seq());
            let boundary = session.boundary(&mut self.numbers, last, at);
            self.begin_group(n, &frame, boundary, None);
            self.notify_followers(n, boundary);
        } else if let Some(boundary) = track.boundaries.take_due(at, kind) {
            self.begin_group(n, &frame, boundary, None);
        } else if let Some(group) = open {
            let own = group.header().start.micros();
            // Measure from the leader's start of the group, so that the tracks do not drift apart.
            let of_leader =
                session.newest.filter(|boundary| boundary.seq == group.seq() && !is_other);
            let start = of_leader.map_or(own, |boundary| boundary.micros.min(own));
            let end = timeline.try_place(frame.pts, frame.dts).end().micros();
            let long = end - start > longest;
            // The first camera has stopped, so only this one's keyframes can start groups.
            let alone =
                is_other && !has_active_leader && frame.keyframe && end - own >= GROUP_MIN_MICROS;
            if long {
                self.target.settle(longest);
            }
            if long || alone || headers_changed || group.len() >= frames_max {
                // Either the leader splits here too, at the latest with its next frame, or it has
                // stalled: this track then continues alone and the leader gets a gap.
                let last = Some(group.seq());
                let due = track.boundaries.take();
                let boundary = due.unwrap_or_else(|| session.boundary(&mut self.numbers, last, at));
                self.begin_group(n, &frame, boundary, None);
                if due.is_none() {
                    self.notify_followers(n, boundary);
                }
            }
        } else {
            // Before the leader's first group, or in a group whose start this track missed.
            let last = output.writer.track().newest().map(|group| group.seq());
            let current = session.newest.filter(|boundary| {
                at + half >= boundary.micros && last.is_none_or(|last| last < boundary.seq)
            });
            match current {
                Some(boundary) => {
                    track.boundaries.clear();
                    self.begin_group(n, &frame, boundary, None);
                }
                None => return dropped("before_leader"),
            }
        }
        self.append(n, frame);
    }

    fn begin_group(
        &mut self,
        n: usize,
        frame: &MappedFrame,
        boundary: Boundary,
        expected: Option<u32>,
    ) {
        let target_duration_s = self.target.settled_s();
        let longest = Some(self.target.longest_allowed(micros(self.options.max_group)));
        let (epoch, Boundary { seq, discontinuity, .. }) = (self.epoch, boundary);
        let Some(session) = self.session.as_mut() else { return };
        let Some(track) = session.tracks.get_mut(n) else { return };
        let Some(output) = self.outputs.get_mut(track.output) else { return };
        track.start_group(frame.dts);
        track.plan_packets(output, self.options.part_target);
        let (Some(codec), Some(rate), Some(plan), Some(timeline)) =
            (&track.codec, track.rate(), track.plan, &mut track.timeline)
        else {
            return;
        };
        let config = output.configured(seq, codec, rate, plan);
        let independent = frame.keyframe || track.kind == MediaKind::Audio;
        let last = output.writer.track().newest();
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
            && let Some(open) = output.writer.current().filter(|_| track.begun)
        {
            // Another camera's group may end between the leader's boundaries.
            self.target.see(open.end().since(open.header().start).micros());
        }
        match output.writer.begin_group(header) {
            Ok(()) => {
                track.begun = true;
                track.codec_changed = false;
            }
            Err(error) => {
                tracing::error!(stream = %self.broadcast.name(), track = %output.name, %error,
                    "cannot start a group");
            }
        }
    }

    fn append(&mut self, n: usize, frame: MappedFrame) {
        self.read_captions(n, &frame);
        let Some(session) = self.session.as_mut() else { return };
        let Some(track) = session.tracks.get_mut(n) else { return };
        let (Some(timeline), Some(output)) =
            (&mut track.timeline, self.outputs.get_mut(track.output))
        else {
            return;
        };
        if output.writer.current().is_none() || !track.begun {
            return dropped("no_group");
        }
        if track.codec_changed && track.kind == MediaKind::Audio {
            return dropped("before_group");
        }
        let placed = timeline.place(frame.pts, frame.dts);
        let arrived = frame.now;
        track.record_interval(frame.dts);
        let keyframe = frame.keyframe || track.kind == MediaKind::Audio;
        let frame = Frame { keyframe, ..frame.placed(placed) };
        let output = track.output;
        let events = self.events_for(output, &frame).unwrap_or_default();
        let Some(output) = self.outputs.get_mut(output) else { return };
        if let Err(error) = output.writer.append_with(frame, events, Some(arrived)) {
            tracing::error!(stream = %self.broadcast.name(), track = %output.name, %error,
                "cannot append a frame");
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
        let continues = |track: &&SessionTrack| {
            track.last_arrival.is_none_or(|at| now.micros_since(at) < interval.saturating_mul(2))
        };
        leading.or_else(first).filter(continues).is_some_and(|track| {
            let Some(last) = track.last_keyframe else { return true };
            let is_sending = track.sent_at.is_some_and(|at| now.micros_since(at) < SILENT_MICROS);
            if is_sending && matches!(&track.keeper, Keeper::Video(it) if it.needs_keyframe()) {
                return true;
            }
            let open = self.outputs.get(track.output).and_then(|output| output.writer.current());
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
