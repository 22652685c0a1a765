//! Fills the pauses of an H.264 track with repeats of its last frame, and long ones with stills.
//!
//! A frame that [`VideoKeeper::passes`] goes on untouched. After [`VideoKeeper::push`] and
//! [`VideoKeeper::fill_to`], call [`VideoKeeper::poll`] and write each result, until there is none.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use headwater_media::codec::h264;
use headwater_media::{Codec, Frame, Group, Track, WallTime};

use super::held::{Held, Relation};
use super::stills::{Reencoded, Stills};
use crate::ingest::core::MappedFrame;
use crate::still::{NewStillEncoder, SourceFrame};

/// Ticks of video.
const SECOND: i64 = 90_000;
/// A longer step that was not filled while it lasted is left open: the track had stopped.
const STEP_MAX: i64 = 5 * SECOND;
/// With B-frames, an encoder gives the first frames after a pause the DTS of before it. A frame is held if
/// it is shown later than its DTS, and than all before it, by this many of the shortest pauses.
const EARLY_PAUSES: i64 = 5;
/// How much further than usual a keyframe's PTS may be from its DTS, for the time up to it to be filled.
const KEYFRAME_EARLY_MAX: i64 = 3 * SECOND / 2;
/// A PTS that is farther from its DTS is invalid.
const SHOWN_LATER_MAX: i64 = 10 * SECOND;
/// Stills begin only once this much has been repeated since the last keyframe.
const REPEATED_MIN: i64 = 3 * SECOND / 2;

/// What a [`VideoKeeper`] must know of its track. Times are in ticks.
pub(in crate::ingest) struct Surroundings<'a> {
    pub(in crate::ingest) track: Track,
    pub(in crate::ingest) now: WallTime,
    /// The duration of a repeat, and the shortest step that is a pause.
    pub(in crate::ingest) frame_ticks: i64,
    pub(in crate::ingest) pause_ticks: i64,
    /// Whether repeats may be written now. All earlier frames are then on the bus.
    pub(in crate::ingest) may_fill: bool,
    /// `None` if the track gets no stills.
    pub(in crate::ingest) new_encoder: Option<&'a NewStillEncoder>,
    /// The time without a keyframe after which stills begin.
    pub(in crate::ingest) stills_after: i64,
    /// Whether a keyframe would begin a group now.
    pub(in crate::ingest) is_keyframe_due: bool,
}

/// A frame for the bus.
pub(in crate::ingest) enum Output {
    /// The publisher's own.
    Sent(MappedFrame),
    /// A repeat.
    Repeat(MappedFrame),
    /// A re-encoded frame.
    Reencoded(MappedFrame),
    /// A still, and its headers.
    Still(MappedFrame, Codec),
}

#[derive(Clone, Copy, Default)]
struct Times {
    pts: i64,
    dts: i64,
}

#[derive(Default)]
pub(in crate::ingest) struct VideoKeeper {
    /// The highest PTS so far, and the last DTS.
    end: Times,
    keyframe_pts: i64,
    /// The longest step that passes. 0 while each frame must be pushed.
    step_max: i64,
    /// The publisher's frames that wait for the repeats before them.
    pending: VecDeque<MappedFrame>,
    held: Held,
    /// Up to which PTS to fill before the frames that were held last.
    resumes_at: i64,
    /// The track's last known duration of a frame, and its shortest pause.
    frame_ticks: i64,
    pause_ticks: i64,
    /// Up to which PTS to fill a pause that still lasts.
    fill_to: i64,
    /// The last frame was not the publisher's.
    is_paused: bool,
    /// What later frames must come after: the last frame whose times are ours.
    floor: Times,
    /// The repeat of the last frame, once it is known whether there is one.
    repeat: Option<Option<Bytes>>,
    repeated_since_keyframe: i64,
    stills: Stills,
    /// A result of the encoder that waits for the repeats before it.
    encoded: Option<Reencoded>,
}

impl VideoKeeper {
    /// Takes a frame that simply follows the last one; false for any other.
    pub(in crate::ingest) fn passes(&mut self, frame: &MappedFrame) -> bool {
        let is_next = frame.dts - self.end.dts <= self.step_max && self.step_max > 0;
        if !is_next || frame.pts - frame.dts > EARLY_PAUSES * self.step_max {
            return false;
        }
        self.note(frame);
        true
    }

    fn note(&mut self, frame: &MappedFrame) {
        self.end.dts = frame.dts;
        if frame.pts > self.end.pts {
            self.end.pts = frame.pts;
        }
        if frame.keyframe {
            self.keyframe_pts = frame.pts;
            self.repeated_since_keyframe = 0;
        }
    }

    /// Takes a frame that has not passed.
    pub(in crate::ingest) fn push(&mut self, frame: MappedFrame) {
        self.step_max = 0;
        match self.held.relation(&frame) {
            Some(Relation::Before) => return self.held.push(frame),
            Some(Relation::After) => self.release_held(),
            Some(Relation::Contradicts) => self.pending.extend(self.held.take()),
            None => {}
        }
        let earlier = self.pending.iter().map(|frame| frame.pts);
        let ahead = frame.pts - earlier.fold(self.end.pts.max(frame.dts), i64::max);
        if self.pause_ticks > 0 && ahead > EARLY_PAUSES * self.pause_ticks {
            self.held.push(frame);
        } else {
            self.pending.push_back(frame);
        }
    }

    fn release_held(&mut self) {
        let delay = self.end.pts - self.end.dts;
        let frames = self.held.release(self.frame_ticks, self.pause_ticks, delay);
        self.resumes_at = frames.first().map_or(0, |first| first.dts + delay);
        self.pending.extend(frames);
    }

    /// Fills a pause that still lasts, up to this PTS.
    pub(in crate::ingest) fn fill_to(&mut self, pts: i64) {
        self.fill_to = pts;
        if self.held.start(self.frame_ticks, self.pause_ticks).is_some_and(|start| start <= pts) {
            self.release_held();
        }
    }

    /// Leaves a hole: the next repeat is shown at `pts`.
    pub(in crate::ingest) fn skip_to(&mut self, pts: i64) {
        let skipped = (pts - self.end.pts).max(0);
        self.end = Times { pts: self.end.pts + skipped, dts: self.end.dts + skipped };
        self.stop_filling();
    }

    /// Leaves the rest of a pause open.
    pub(in crate::ingest) fn stop_filling(&mut self) {
        self.is_paused = false;
    }

    /// Has the next frame judged by the track's new cadence.
    pub(in crate::ingest) fn forget_cadence(&mut self) {
        self.step_max = 0;
    }

    /// The highest PTS so far.
    pub(in crate::ingest) fn shown_until(&self) -> i64 {
        self.end.pts
    }

    /// Whether results may come without a further frame.
    pub(in crate::ingest) fn is_encoding(&self) -> bool {
        self.stills.has_encoder()
    }

    /// Whether the time since the last keyframe has had repeats.
    pub(in crate::ingest) fn has_repeated(&self) -> bool {
        self.repeated_since_keyframe > 0
    }

    /// Whether the publisher's frames reach viewers as they are only from its next keyframe.
    pub(in crate::ingest) fn needs_keyframe(&self) -> bool {
        self.stills.is_on_air()
    }

    /// Whether the last frame cannot be repeated.
    pub(in crate::ingest) fn has_failed(&self) -> bool {
        self.repeat == Some(None)
    }

    /// The next frame for the bus.
    pub(in crate::ingest) fn poll(&mut self, around: &Surroundings<'_>) -> Option<Output> {
        loop {
            if self.encoded.is_none() {
                self.encoded = self.stills.receive();
            }
            if let Some(filler) = self.filler(around) {
                return Some(filler);
            }
            if let Some(encoded) = self.encoded.take() {
                return Some(self.take_encoded(encoded, around));
            }
            let Some(frame) = self.pending.pop_front() else {
                self.settle(around);
                return None;
            };
            if let Some(frame) = self.take_sent(frame, around) {
                return Some(Output::Sent(frame));
            }
        }
    }

    /// Lets frames pass again once nothing is left of a pause.
    fn settle(&mut self, around: &Surroundings<'_>) {
        let has_caught_up = self.end.dts > self.floor.pts + around.frame_ticks;
        let is_off = self.stills.is_off();
        let is_regular = self.held.is_empty() && self.repeat.is_none() && is_off && has_caught_up;
        (self.frame_ticks, self.pause_ticks) = (around.frame_ticks, around.pause_ticks);
        self.step_max = if is_regular { around.pause_ticks } else { 0 };
        self.fill_to = 0;
    }

    /// A frame of the publisher, unless it must be re-encoded first.
    fn take_sent(
        &mut self,
        mut frame: MappedFrame,
        around: &Surroundings<'_>,
    ) -> Option<MappedFrame> {
        if frame.pts - frame.dts > SHOWN_LATER_MAX {
            frame.pts = frame.dts;
        }
        if frame.keyframe {
            self.stills = Stills::default();
        } else {
            let is_replaced = self.stills.is_on_air();
            let source = SourceFrame { pts: frame.pts, payload: frame.payload.clone() };
            self.stills.take_frame(source, around.is_keyframe_due);
            if is_replaced {
                return None;
            }
        }
        Some(self.after_floor(frame, around))
    }

    fn take_encoded(&mut self, encoded: Reencoded, around: &Surroundings<'_>) -> Output {
        match encoded {
            Reencoded::Still(codec, payload) => {
                Output::Still(self.next_still(payload, around), codec)
            }
            Reencoded::Frame { frame: SourceFrame { pts, payload }, keyframe } => {
                let dts = pts - (self.end.pts - self.end.dts);
                let frame = made_frame(Times { pts, dts }, keyframe, payload, around.now);
                Output::Reencoded(self.after_floor(frame, around))
            }
        }
    }

    /// A frame whose time has been filled already is shown at twice the speed, until it has caught up.
    fn after_floor(&mut self, mut frame: MappedFrame, around: &Surroundings<'_>) -> MappedFrame {
        let step = around.frame_ticks / 2;
        if frame.pts < self.floor.pts + step {
            self.floor.pts += step;
            frame.pts = self.floor.pts;
        }
        self.floor.dts = self.floor.dts.max(self.end.dts);
        if frame.dts < self.floor.dts + step {
            self.floor.dts += step;
            frame.dts = self.floor.dts;
        }
        (self.is_paused, self.repeat) = (false, None);
        self.note(&frame);
        frame
    }

    /// A repeat or a still, if the track is in a pause.
    fn filler(&mut self, around: &Surroundings<'_>) -> Option<Output> {
        let end_of_pause = self.end_of_pause()?;
        let left = end_of_pause - self.end.pts;
        let goes_on = self.is_paused && left >= 3 * around.frame_ticks / 2;
        let was_noticed = self.fill_to > 0 || left <= STEP_MAX;
        if !around.may_fill || !(goes_on || left > around.pause_ticks && was_noticed) {
            return None;
        }
        let repeat = self.repeat.get_or_insert_with(|| repeat_of(&around.track)).clone()?;
        self.start_stills(around);
        self.stills.request(around.is_keyframe_due);
        if around.is_keyframe_due
            && let Some((codec, payload)) = self.stills.take_ready()
        {
            return Some(Output::Still(self.next_still(payload, around), codec));
        }
        self.repeated_since_keyframe += around.frame_ticks;
        Some(Output::Repeat(self.next_frame(false, repeat, around)))
    }

    /// When the next frame is shown, or at the earliest; `None` if no repeat may come before it.
    fn end_of_pause(&self) -> Option<i64> {
        match &self.encoded {
            Some(Reencoded::Frame { frame, .. }) => return Some(frame.pts),
            Some(Reencoded::Still(..)) => return None,
            None => {}
        }
        let Some(next) = self.pending.front() else {
            return Some(self.fill_to);
        };
        let delay = self.end.pts - self.end.dts;
        if next.keyframe {
            // At a low frame rate, an encoder's delay of two frames is seconds.
            return Some(next.pts.min(next.dts + delay + KEYFRAME_EARLY_MAX));
        }
        // Its predecessors may still be in the encoder.
        let is_reencoded = self.stills.is_on_air() && self.stills.has_encoder();
        // B-frames that follow it are shown before it, but not before its DTS.
        let is_in_order = next.pts - next.dts == delay;
        let shown = if is_in_order { next.pts } else { next.dts };
        (!is_reencoded).then_some(shown.max(self.resumes_at))
    }

    fn start_stills(&mut self, around: &Surroundings<'_>) {
        let is_long = self.end.pts - self.keyframe_pts >= around.stills_after
            && self.repeated_since_keyframe >= REPEATED_MIN;
        let Some(new_encoder) = around.new_encoder.filter(|_| is_long) else { return };
        if !self.stills.is_off() {
            return;
        }
        let groups = since_keyframe(&around.track);
        let Some(first) = groups.first().filter(|group| group.header().independent) else {
            return self.stills.start(Err("the last keyframe is no longer in memory".into()));
        };
        let sent = frames(&groups).filter(|frame| !h264::is_repeat(&frame.payload));
        let source =
            |frame: &Frame| SourceFrame { pts: frame.pts.ticks(), payload: frame.payload.clone() };
        self.stills.start(new_encoder(&first.header().config.codec, sent.map(source).collect()));
    }

    fn next_still(&mut self, payload: Bytes, around: &Surroundings<'_>) -> MappedFrame {
        self.repeat = None;
        self.next_frame(true, payload, around)
    }

    /// A frame of ours, right after the last one.
    fn next_frame(
        &mut self,
        keyframe: bool,
        payload: Bytes,
        around: &Surroundings<'_>,
    ) -> MappedFrame {
        let step = around.frame_ticks;
        self.floor = Times { pts: self.end.pts + step, dts: self.end.dts + step };
        (self.is_paused, self.step_max) = (true, 0);
        let frame = made_frame(self.floor, keyframe, payload, around.now);
        self.note(&frame);
        frame
    }
}

fn made_frame(times: Times, keyframe: bool, payload: Bytes, now: WallTime) -> MappedFrame {
    MappedFrame { pts: times.pts, dts: times.dts, keyframe, capture: now, now, payload }
}

/// The groups from the newest that begins with a keyframe, or else all that the track has.
fn since_keyframe(track: &Track) -> Vec<Arc<Group>> {
    let window = track.window();
    let first = window.iter().rposition(|group| group.header().independent).unwrap_or(0);
    window.iter().skip(first).cloned().collect()
}

fn frames(groups: &[Arc<Group>]) -> impl Iterator<Item = &Frame> {
    groups.iter().flat_map(|group| (0..group.len()).filter_map(|index| group.frame(index)))
}

/// The repeat of a track's last frame.
fn repeat_of(track: &Track) -> Option<Bytes> {
    let groups = since_keyframe(track);
    let newest = groups.last().filter(|group| !group.is_hollow())?;
    let Codec::H264(config) = &newest.header().config.codec else { return None };
    let repeat = h264::repeat_after(config, frames(&groups).map(|frame| &frame.payload[..]));
    repeat.inspect_err(|error| tracing::debug!(%error, "cannot repeat a frame")).ok()
}
