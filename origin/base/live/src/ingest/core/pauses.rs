//! Passes frames through their tracks' keepers, and fills the pause of a track while others go on.

use std::sync::Arc;

use bytes::Bytes;
use headwater_media::codec::{filler, opus};
use headwater_media::{ClockRate, Codec, Group, MediaKind, MediaTime, WallTime};

use super::track::{Keeper, MappedFrame, SessionTrack};
use super::{CADENCE_WAIT_MICROS, Session, StreamCore, dropped};
use crate::ingest::keeping::{Correction, Output, Surroundings};

/// How much later than usual a frame may be before its time is filled. Late video is then shown
/// faster, but late audio is lost.
const VIDEO_MARGIN_MICROS: i64 = 350_000;
const AUDIO_MARGIN_MICROS: i64 = 1_000_000;
/// The same once a track is known to pause. Players wait for the track that is behind.
const KNOWN_PAUSE_MARGIN_MICROS: i64 = 60_000;
/// A silence this long is a pause, whatever else is known.
const LONG_PAUSE_MICROS: i64 = 2_000_000;
/// How long after a pause the track is expected to pause again.
const PAUSES_AGAIN_MICROS: i64 = 10_000_000;
/// A layer whose siblings are this far ahead has been stopped, and is not filled.
const LAYER_STOPPED_MICROS: i64 = 300_000;
/// Video that pauses right after its first frames begins without a measured cadence. A camera at one
/// frame a second is still measured.
const FIRST_PAUSE_MICROS: i64 = 3 * CADENCE_WAIT_MICROS;
/// How much more time a track may have filled than its session has lasted.
const CREDIT_MICROS: i64 = 10_000_000;
/// Audio that stays this late for so long after a pause has timestamps that left the pause out.
const STUCK_LATE_MICROS: i64 = 2_000_000;
const STUCK_FOR_MICROS: i64 = 1_000_000;
const STUCK_JITTER_MICROS: u64 = 150_000;
/// The longest time between two looks for pauses.
const CHECK_INTERVAL_MICROS: i64 = 1_000_000;

pub(super) fn ticks(micros: i64, rate: ClockRate) -> i64 {
    MediaTime::new(micros, ClockRate::MICROS).to_rate(rate).ticks()
}

fn micros(ticks: i64, rate: ClockRate) -> i64 {
    MediaTime::new(ticks, rate).micros()
}

/// Whether a group has as many frames as playlists expect, or has lasted `longest` microseconds.
fn is_complete(group: &Group, longest: i64) -> bool {
    let header = group.header();
    let half_frame = micros(header.config.parts.frame_ticks.into(), header.config.rate) / 2;
    header.expected_frames.is_some_and(|expected| group.len() >= expected)
        || group.end().since(header.start).micros() + half_frame >= longest
}

fn mended(reason: &'static str, frames: i64) {
    metrics::counter!("headwater_ingest_mended_total", "reason" => reason)
        .increment(frames.unsigned_abs());
}

impl Session {
    /// Records the DTS of a frame of the publisher, and how much later that is shown. Returns whether to
    /// look for pauses.
    pub(super) fn note_sent(&mut self, n: usize, (dts, later): (i64, i64), now: WallTime) -> bool {
        if dts > self.reached {
            self.reached = dts;
        }
        if let Some(track) = self.tracks.get_mut(n) {
            track.lateness.observe(dts, self.reached - dts - later);
            track.sent_at = Some(now);
        }
        self.reached >= self.check_at
    }

    /// Whether audio was flowing when the last frame came. Its silence then means that the link is down.
    fn has_flowing_audio(&self) -> bool {
        let is_flowing =
            |track: &SessionTrack| self.reached - track.lateness.sent < LONG_PAUSE_MICROS;
        self.tracks.iter().filter(|track| track.is_sent_audio()).any(is_flowing)
    }

    /// Leaves the outage before `at` unfilled, since players cross it at a discontinuity. Without audio
    /// it cannot be told from a still screen.
    pub(super) fn note_outage(&mut self, at: i64) {
        if self.has_flowing_audio() {
            self.tracks.iter_mut().for_each(|track| track.outage_end = Some(at));
        }
    }

    /// How much more of a track's time may be filled.
    fn credit(&self, track: &SessionTrack, now: WallTime) -> i64 {
        now.micros_since(self.since) + CREDIT_MICROS - track.filled_micros
    }
}

impl StreamCore {
    /// Passes on a frame of the publisher, after whatever must fill the time before it.
    pub(super) fn keep_time(&mut self, n: usize, mut frame: MappedFrame) {
        let Some(session) = &mut self.session else { return };
        let Some(track) = session.tracks.get_mut(n) else { return };
        match &mut track.keeper {
            Keeper::None => self.accept(n, frame),
            Keeper::Video(keeper) => {
                if keeper.passes(&frame) {
                    return self.accept(n, frame);
                }
                if let Some(end) = track.outage_end.take() {
                    // If audio has resumed earlier, the time since is a pause of the video.
                    keeper.skip_to(frame.dts.min(ticks(end, ClockRate::VIDEO)));
                }
                let now = frame.now;
                keeper.push(frame);
                self.write_video(n, now);
            }
            Keeper::Audio(keeper) => {
                let samples = match &track.codec {
                    Some(Codec::Aac(config)) => u32::from(config.frame_samples),
                    _ => opus::packet_duration_samples(&frame.payload).unwrap_or(0),
                };
                if samples == 0 {
                    return self.accept(n, frame);
                }
                match keeper.judge(frame.dts, samples as i64) {
                    Correction::None => {
                        frame.dts = keeper.advance();
                        frame.pts = frame.dts;
                        self.accept(n, frame);
                    }
                    correction => self.correct_audio(n, frame, correction),
                }
            }
        }
    }

    fn correct_audio(&mut self, n: usize, frame: MappedFrame, correction: Correction) {
        let Some(session) = &mut self.session else { return };
        let Some(track) = session.tracks.get_mut(n) else { return };
        let (Some(rate), Keeper::Audio(keeper)) = (track.rate(), &track.keeper) else { return };
        let length = micros(keeper.samples(), rate);
        match correction {
            Correction::None => {}
            Correction::TooLate => {
                let late = track.lateness.last;
                if late >= STUCK_LATE_MICROS && track.late_since.is_none() {
                    track.late_since = Some((session.reached, late));
                }
                return dropped("late");
            }
            Correction::Drop => {
                session.faults.audio_drift_micros -= length;
                return mended("audio_removed", 1);
            }
            Correction::Repeat => {
                session.faults.audio_drift_micros += length;
                mended("audio_added", 1);
                self.write_audio(n, frame.clone());
            }
            Correction::Silence(frames) => self.fill_missing_audio(n, &frame, frames * length),
        }
        self.write_audio(n, frame);
    }

    /// Fills the `missing` microseconds before a frame with silence, or else leaves a hole.
    fn fill_missing_audio(&mut self, n: usize, frame: &MappedFrame, missing: i64) {
        let Some(session) = &mut self.session else { return };
        let Some(track) = session.tracks.get(n) else { return };
        let may_fill = track.outage_end.is_none() && missing <= session.credit(track, frame.now);
        // Opus encoders leave silence out on purpose.
        let is_aac = matches!(track.codec, Some(Codec::Aac(_)));
        if may_fill && is_aac && track.paused_at.is_none() {
            session.faults.audio_missing_micros += missing;
        }
        if may_fill && self.write_silence(n, frame.dts, frame.now, false) {
            return;
        }
        let track = self.session.as_mut().and_then(|session| session.tracks.get_mut(n));
        if let Some(SessionTrack { keeper: Keeper::Audio(keeper), outage_end, .. }) = track {
            *outage_end = None;
            keeper.skip_to(frame.dts);
        }
    }

    /// Writes a frame right after the last one.
    fn write_audio(&mut self, n: usize, frame: MappedFrame) {
        let track = self.session.as_mut().and_then(|session| session.tracks.get_mut(n));
        let Some(SessionTrack { keeper: Keeper::Audio(keeper), .. }) = track else { return };
        let dts = keeper.advance();
        self.accept(n, MappedFrame { pts: dts, dts, ..frame });
    }

    /// Writes silence up to `end`, in ticks. False if the codec has none.
    fn write_silence(&mut self, n: usize, end: i64, now: WallTime, is_pause: bool) -> bool {
        let mut silence: Option<Bytes> = None;
        loop {
            let track = self.session.as_mut().and_then(|session| session.tracks.get_mut(n));
            let Some(track) = track else { return false };
            let (Some(rate), Some(codec), Keeper::Audio(keeper)) =
                (track.rate(), &track.codec, &mut track.keeper)
            else {
                return false;
            };
            let samples = keeper.samples();
            if keeper.next().is_none_or(|next| next + samples / 2 > end) {
                return true;
            }
            silence = silence.or_else(|| filler::silence(codec, samples.try_into().ok()?));
            let Some(payload) = silence.clone() else { return false };
            let dts = if is_pause { keeper.advance_in_pause() } else { keeper.advance() };
            track.filled_micros += micros(samples, rate);
            mended("silence", 1);
            self.accept(
                n,
                MappedFrame { pts: dts, dts, keyframe: true, capture: now, now, payload },
            );
        }
    }

    /// Writes all that a video track's keeper has.
    fn write_video(&mut self, n: usize, now: WallTime) {
        while let Some(output) = self.poll_video(n, now) {
            let Some(session) = &mut self.session else { return };
            let Some(track) = session.tracks.get_mut(n) else { return };
            let frame = match output {
                Output::Sent(frame) => {
                    self.accept(n, frame);
                    continue;
                }
                Output::Repeat(frame) => {
                    let length = track.timeline.as_ref().map_or(0, |it| it.frame_ticks());
                    track.filled_micros += micros(length, ClockRate::VIDEO);
                    mended("repeat", 1);
                    frame
                }
                Output::Reencoded(frame) => {
                    mended("reencoded", 1);
                    frame
                }
                Output::Still(frame, codec) => {
                    track.use_headers_of_still(codec);
                    mended("still", 1);
                    frame
                }
            };
            track.last_arrival = Some(now);
            self.route(n, frame);
            if let Some(track) = self.session.as_mut().and_then(|it| it.tracks.get_mut(n)) {
                track.accept_any_headers();
            }
        }
    }

    fn poll_video(&mut self, n: usize, now: WallTime) -> Option<Output> {
        let session = self.session.as_ref()?;
        let track = session.tracks.get(n)?;
        let (Keeper::Video(keeper), output) = (&track.keeper, self.outputs.get(track.output)?)
        else {
            return None;
        };
        let interval =
            i64::try_from(self.options.keyframe_interval.as_micros()).unwrap_or(i64::MAX);
        let target = self.target.settled_s().map(|seconds| i64::from(seconds) * 1_000_000);
        let shown_until = micros(keeper.shown_until(), ClockRate::VIDEO);
        let is_leader = session.leader == Some(n);
        let is_keyframe_due = if is_leader {
            let longest = interval.min(target.unwrap_or(interval));
            output.writer.current().is_some_and(|group| is_complete(group, longest))
        } else {
            track.boundaries.has_near(shown_until)
        };
        // Another camera's new headers would end the leader's group.
        let has_stills =
            (is_leader || session.is_layer(n, &self.outputs)) && !self.broadcast.is_dormant();
        let transcoder = Arc::clone(&self.transcoder);
        let frame_ticks = track.timeline.as_ref().map_or(0, |timeline| timeline.frame_ticks());
        let around = Surroundings {
            track: output.writer.track(),
            now,
            frame_ticks,
            pause_ticks: track.pause_ticks(),
            may_fill: track.begun && track.queue.is_empty() && session.credit(track, now) > 0,
            new_encoder: transcoder
                .get()
                .and_then(|it| it.stills.as_deref())
                .filter(|_| has_stills),
            stills_after: ticks(target.unwrap_or(0) + interval / 2, ClockRate::VIDEO),
            is_keyframe_due,
        };
        match &mut self.session.as_mut()?.tracks.get_mut(n)?.keeper {
            Keeper::Video(keeper) => {
                let stream = self.broadcast.name();
                tracing::info_span!("pause", %stream).in_scope(|| keeper.poll(&around))
            }
            Keeper::None | Keeper::Audio(_) => None,
        }
    }

    /// See [`crate::ingest::Publisher::may_be_still`].
    pub(crate) fn may_be_still(&self) -> bool {
        self.has_video() && self.session.as_ref().is_some_and(|it| !it.has_flowing_audio())
    }

    /// Goes on by the clock while the publisher sends nothing, unless that means that its link is down.
    /// Call it a few times per second.
    pub(crate) fn fill_by_clock(&mut self, now: WallTime) {
        self.begin_tracks(now);
        let Some(session) = &mut self.session else { return };
        let overdue = now.micros_since(session.last_arrival) - LONG_PAUSE_MICROS;
        if overdue > 0 && !session.has_flowing_audio() {
            let sent = session.tracks.iter().map(|track| track.lateness.sent).max().unwrap_or(0);
            session.reached = session.reached.max(sent + overdue);
        }
        if session.reached >= session.check_at || overdue > 0 {
            self.fill_pauses(now);
        }
    }

    /// Fills each track that has fallen silent, and decides when to look again.
    pub(super) fn fill_pauses(&mut self, now: WallTime) {
        let Some(session) = &self.session else { return };
        let mut check_at = session.reached + CHECK_INTERVAL_MICROS;
        for n in 0..session.tracks.len() {
            if let Some(due) = self.fill_pause(n, now) {
                check_at = check_at.min(due);
            }
        }
        if let Some(session) = &mut self.session {
            session.check_at = check_at;
        }
        self.report_timing(now);
    }

    /// Returns the position of the stream at which this track needs the next look, if it can be filled.
    fn fill_pause(&mut self, n: usize, now: WallTime) -> Option<i64> {
        let session = self.session.as_mut()?;
        let reached = session.reached;
        if session.tracks.get(n)?.is_muted {
            return self.fill_muted_track(n, now);
        }
        let track = session.tracks.get_mut(n)?;
        let (sent, sent_at) = (track.lateness.sent, track.sent_at?);
        let usual = track.lateness.usual(reached);
        track.outage_end.take_if(|end| sent >= *end);
        track.paused_at.take_if(|at| reached - *at > PAUSES_AGAIN_MICROS);
        if let Some((_, late)) =
            track.late_since.take_if(|(at, _)| reached - *at >= STUCK_FOR_MICROS)
            && late.abs_diff(track.lateness.last) <= STUCK_JITTER_MICROS
        {
            session.clock.shift(n, track.lateness.last);
            track.lateness = Default::default();
            return None;
        }
        let margin = match track.kind {
            MediaKind::Video if track.paused_at.is_some() => KNOWN_PAUSE_MARGIN_MICROS,
            _ if reached - usual - sent > LONG_PAUSE_MICROS => KNOWN_PAUSE_MARGIN_MICROS,
            MediaKind::Video => VIDEO_MARGIN_MICROS,
            MediaKind::Audio => AUDIO_MARGIN_MICROS,
        };
        // A wrong timestamp of another track must not start a pause, so the clock has to agree.
        let silence = (reached - usual - sent).min(now.micros_since(sent_at));
        let is_encoding = matches!(&track.keeper, Keeper::Video(keeper) if keeper.is_encoding());
        if silence > margin {
            return self.fill_silent_track(n, sent + silence - margin, now).then_some(reached);
        }
        if is_encoding {
            self.write_video(n, now);
            return Some(reached);
        }
        Some(sent + usual + margin)
    }

    /// Like [`Self::fill_pause`]. Silence keeps up with each frame, since there is none to wait for.
    fn fill_muted_track(&mut self, n: usize, now: WallTime) -> Option<i64> {
        let session = self.session.as_ref()?;
        let (track, reached) = (session.tracks.get(n)?, session.reached);
        let allowed = session.credit(track, now);
        let Keeper::Audio(keeper) = &track.keeper else { return None };
        let rate = track.rate()?;
        let end = ticks(reached, rate).min(keeper.next()? + ticks(allowed, rate));
        self.write_silence(n, end, now, true).then_some(reached)
    }

    /// Fills a track up to `end`, in microseconds. False if it is not to be filled.
    fn fill_silent_track(&mut self, n: usize, end: i64, now: WallTime) -> bool {
        let is_stopped_layer = self.is_stopped_layer(n);
        self.begin_paused_video(n, now);
        let Some(session) = &mut self.session else { return false };
        let Some(track) = session.tracks.get_mut(n).filter(|track| track.begun) else {
            return false;
        };
        let Some(rate) = track.rate() else { return false };
        if is_stopped_layer {
            if let Keeper::Video(keeper) = &mut track.keeper {
                keeper.stop_filling();
            }
            return false;
        }
        let paused = end - track.lateness.sent.max(track.outage_end.unwrap_or(0));
        if paused <= micros(track.pause_ticks(), rate) {
            return true;
        }
        track.paused_at = Some(session.reached);
        let outage_end = track.outage_end.take().map(|at| ticks(at, rate));
        let is_filled = match &mut track.keeper {
            Keeper::None => false,
            Keeper::Audio(keeper) => {
                outage_end.inspect(|at| keeper.skip_to(*at));
                self.write_silence(n, ticks(end, rate), now, true)
            }
            Keeper::Video(keeper) => {
                outage_end.inspect(|at| keeper.skip_to(*at));
                keeper.fill_to(ticks(end, rate));
                let can_repeat = !keeper.has_failed();
                self.write_video(n, now);
                can_repeat
            }
        };
        self.note_pause(n, paused, is_filled);
        is_filled
    }

    /// Whether another layer of the same video has gone on without this one.
    fn is_stopped_layer(&self, n: usize) -> bool {
        let Some(session) = &self.session else { return false };
        let source =
            |track: &SessionTrack| Some(self.outputs.get(track.output)?.name.source_name());
        let Some(track) = session.tracks.get(n) else { return false };
        let mut layers = session.tracks.iter().filter(|other| source(other) == source(track));
        layers.any(|other| other.lateness.sent - track.lateness.sent > LAYER_STOPPED_MICROS)
    }

    /// Begins H.264 that has paused before its cadence could be measured.
    fn begin_paused_video(&mut self, n: usize, now: WallTime) {
        let Some(track) = self.session.as_ref().and_then(|session| session.tracks.get(n)) else {
            return;
        };
        let is_waiting = track.timeline.is_none() && matches!(track.keeper, Keeper::Video(_));
        if is_waiting && track.has_waited(FIRST_PAUSE_MICROS, now) {
            self.begin_track(n, now);
        }
    }
}
