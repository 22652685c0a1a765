//! Assigns the final DTS and duration to the frames of one track.
//!
//! DTS advance at the track's cadence without gaps and follow the publisher's clock in whole
//! frames, so that parts are exactly full. Video PTS are unchanged. Audio and H.264 come here with their
//! pauses filled (`keeping`); the rules for pauses serve the other codecs, and outages.

use headwater_media::{ClockRate, MediaDuration, MediaKind, MediaTime, PartPlan};

use super::cadence::Cadence;

/// A lag of more than this many parts is a pause.
const PAUSE_PARTS: i64 = 3;
/// Maximum duration of a video frame that fills the pause before it; a static screen share sends
/// one per second. This fits any `EXT-X-TARGETDURATION`. A group's first frame may last as long as
/// its segment.
const FILL_MAX_MS: i64 = 1_400;
/// A lag of more than this many seconds justifies a jump, although browsers then wait for a
/// keyframe.
const LONG_PAUSE_S: i64 = 3;

/// A frame's final times.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Placed {
    pub(super) pts: MediaTime,
    pub(super) dts: MediaTime,
    pub(super) duration: MediaDuration,
}

impl Placed {
    /// The DTS of the next frame, unless the timeline jumps.
    pub(super) fn end(&self) -> MediaTime {
        self.dts.plus(self.duration)
    }
}

/// One track's timeline within one publisher's session.
#[derive(Clone, Debug)]
pub(super) struct Timeline {
    kind: MediaKind,
    rate: ClockRate,
    cadence: Cadence,
    plan: PartPlan,
    /// The DTS of the next frame.
    next_dts: Option<i64>,
    /// Ticks in the open part, summed as the packager does.
    part_ticks: i64,
    /// The duration of the last frame.
    last_ticks: i64,
    /// Whether decoding can start at the next frame.
    independent: bool,
    /// Whether the next frame starts a discontinuity.
    breaks: bool,
    /// Set if the next frame starts a group: its maximum duration in ticks.
    group_start: Option<i64>,
    /// Whether the last frame followed a pause.
    paused: bool,
    /// The publisher's DTS of the last frame.
    last_source_dts: Option<i64>,
    /// Whether presentation order may differ from decode order.
    reorders: bool,
    /// Accumulated rounding error of `cadence`, in `1 / den` ticks.
    remainder: u32,
}

impl Timeline {
    pub(super) fn new(kind: MediaKind, rate: ClockRate, cadence: Cadence, plan: PartPlan) -> Self {
        Self {
            kind,
            rate,
            cadence,
            plan,
            next_dts: None,
            part_ticks: 0,
            last_ticks: 0,
            independent: true,
            breaks: false,
            group_start: None,
            paused: false,
            last_source_dts: None,
            reorders: false,
            remainder: 0,
        }
    }

    /// Ticks per frame, rounded down.
    pub(super) fn frame_ticks(&self) -> i64 {
        self.cadence.ticks()
    }

    /// The DTS of the next frame; `None` before the first.
    pub(super) fn next_dts(&self) -> Option<MediaTime> {
        self.next_dts.map(|ticks| MediaTime::new(ticks, self.rate))
    }

    /// Starts a group and a part with the next frame. `independent`: decoding can start there.
    /// `breaks`: it starts a discontinuity. `longest_micros`: the group's maximum duration, if it
    /// may start before its first frame.
    pub(super) fn begin_group(
        &mut self,
        independent: bool,
        breaks: bool,
        longest_micros: Option<i64>,
    ) {
        (self.part_ticks, self.independent, self.breaks) = (0, independent, breaks);
        let longest = longest_micros.unwrap_or(0).min(LONG_PAUSE_S * 1_000_000);
        self.group_start = Some(i64::from(self.rate.hz()).saturating_mul(longest) / 1_000_000);
    }

    /// The times that [`Self::place`] would give a frame.
    pub(super) fn try_place(&self, pts: i64, dts: i64) -> Placed {
        self.clone().place(pts, dts)
    }

    /// Video DTS are one frame earlier than the publisher's, so that jitter never makes DTS exceed
    /// PTS.
    fn lead(&self) -> i64 {
        match self.kind {
            MediaKind::Video => self.frame_ticks(),
            MediaKind::Audio => 0,
        }
    }

    /// Frames are contiguous, so that durations add up to elapsed time. A small lag lengthens
    /// durations, and a video frame after a pause covers that pause. The timeline jumps only after
    /// a longer pause or in audio, at the start of a part.
    ///
    /// Browsers treat a step of more than twice the last frame's duration as a discontinuity and
    /// drop frames up to the next keyframe (Media Source Extensions, coded frame processing).
    /// Between keyframes, video therefore catches up in smaller steps.
    fn place_dts(&self, dts: i64) -> i64 {
        let wanted = dts.saturating_sub(self.lead());
        let Some(next) = self.next_dts else { return wanted };
        let lag = wanted.saturating_sub(next);
        if self.breaks && lag > 0 {
            return wanted;
        }
        let part = i64::from(self.plan.target_ticks);
        let alone = self.kind == MediaKind::Audio && part < 2 * self.frame_ticks();
        if alone && self.part_ticks == 0 && self.is_behind(lag) {
            // A packet that fills a whole part cannot be lengthened.
            return wanted;
        }
        if self.part_ticks != 0 || lag <= part || self.filling(dts).is_some() {
            return next;
        }
        let decodable = self.kind == MediaKind::Audio || self.independent;
        if self.is_long(lag) || (decodable && lag > part.saturating_mul(PAUSE_PARTS)) {
            wanted
        } else if decodable {
            next
        } else {
            next.saturating_add(lag.min(self.last_ticks.saturating_mul(9) / 10))
        }
    }

    /// The next frame's duration in ticks, if it fills the pause before it. It is then shown for
    /// that whole time ([`shown_from`](headwater_media::TrackConfig::shown_from)).
    ///
    /// Reordered video fills only at a keyframe, since later frames may be presented earlier. The
    /// first frame of a follower's group fills only if the source is slow: otherwise the group
    /// would become too long and force a boundary on the other tracks.
    fn filling(&self, dts: i64) -> Option<i64> {
        let starts = self.group_start.is_some() && self.independent;
        let in_order = self.kind == MediaKind::Video && (starts || !self.reorders);
        let fits = !self.breaks && (self.group_start != Some(0) || self.paused);
        let step = self.pause_before(dts).filter(|_| in_order && fits)?;
        // Also make up the last frame's lag, unless that would swap the two frames.
        let wanted = dts.saturating_sub(self.lead());
        let whole = wanted.saturating_sub(self.next_dts?).saturating_add(self.frame_ticks());
        let filling = if whole - step < self.frame_ticks() { whole } else { step };
        let filling =
            self.group_start.filter(|longest| *longest > 0).map_or(filling, |it| filling.min(it));
        // If the timeline is ahead of the publisher, there is less to fill, or nothing.
        (filling > i64::from(self.plan.target_ticks)).then_some(filling)
    }

    /// The step from the last frame, if it is a pause that a video frame can fill.
    fn pause_before(&self, dts: i64) -> Option<i64> {
        let step = dts.saturating_sub(self.last_source_dts?);
        let usual = i64::from(self.plan.target_ticks).saturating_add(self.frame_ticks());
        let filled = i64::from(self.rate.hz()).saturating_mul(FILL_MAX_MS) / 1_000;
        let most = self.group_start.map_or(filled, |longest| longest.max(filled));
        (usual + 1..=most).contains(&step).then_some(step)
    }

    fn is_long(&self, lag: i64) -> bool {
        lag > i64::from(self.rate.hz()).saturating_mul(LONG_PAUSE_S)
    }

    /// Whether the pause before a frame is long enough to force a jump.
    pub(super) fn jumps_to(&self, dts: i64) -> bool {
        let wanted = dts.saturating_sub(self.lead());
        self.next_dts.is_some_and(|next| self.is_long(wanted.saturating_sub(next)))
    }

    /// Changes the cadence, from the start of the next group.
    pub(super) fn change_cadence(&mut self, cadence: Cadence, plan: PartPlan) {
        (self.cadence, self.plan, self.remainder) = (cadence, plan, 0);
    }

    /// Sets the next frame's declared duration in ticks. Until parts are replanned, a frame longer
    /// than planned is treated as a shorter one that arrives late.
    pub(super) fn set_frame_ticks(&mut self, ticks: u32) {
        let num = ticks.min(self.plan.frame_ticks).max(1);
        if self.cadence.num != num || self.cadence.den != 1 {
            (self.cadence, self.remainder) = (Cadence { num, den: 1, standard: true }, 0);
        }
    }

    /// Whether a lag amounts to a whole frame.
    fn is_behind(&self, lag: i64) -> bool {
        lag.saturating_mul(10) >= self.frame_ticks().saturating_mul(9)
    }

    /// Assigns a frame's final times. `pts` and `dts` are the publisher's, mapped to the
    /// broadcast's timeline, in ticks of the track's rate.
    pub(super) fn place(&mut self, pts: i64, dts: i64) -> Placed {
        self.reorders |= pts != dts;
        let filling = self.filling(dts);
        let placed = self.place_dts(dts);
        let wanted = dts.saturating_sub(self.lead());
        let lag = wanted.saturating_sub(placed);
        let duration = match filling {
            Some(filling) => filling,
            None if lag < 0 && self.has_sped_up(dts) => (self.frame_ticks() / 8).max(1),
            None => self.duration(lag),
        };
        self.next_dts = Some(placed.saturating_add(duration));
        (self.last_ticks, self.independent, self.breaks) = (duration, false, false);
        (self.paused, self.group_start) = (self.pause_before(dts).is_some(), None);
        self.last_source_dts = Some(dts);
        self.part_ticks = self.part_ticks.saturating_add(duration);
        if self.plan.is_full(u64::try_from(self.part_ticks).unwrap_or(0)) {
            self.part_ticks = 0;
        }
        let pts = match self.kind {
            MediaKind::Video => pts,
            MediaKind::Audio => placed,
        };
        Placed {
            pts: MediaTime::new(pts, self.rate),
            dts: MediaTime::new(placed, self.rate),
            duration: MediaDuration::new(duration, self.rate),
        }
    }

    /// Whether video has left a slow cadence, which only the next group corrects. Halved durations would
    /// not keep up with it.
    fn has_sped_up(&self, dts: i64) -> bool {
        let frame = self.frame_ticks();
        let is_slow =
            self.kind == MediaKind::Video && 2 * frame > i64::from(self.plan.target_ticks);
        is_slow && self.last_source_dts.is_some_and(|last| dts.saturating_sub(last) < frame / 2)
    }

    /// A frame's duration stretched by 8 %, if there is room. Its part then holds one frame fewer, so
    /// a short part needs more to end up 85 % full.
    fn stretched(&self, frame: i64, room: i64) -> Option<i64> {
        let (frame, longer) = (frame.max(1), frame + frame * 8 / 100);
        let target = i64::from(self.plan.target_ticks);
        let others = target - room + (room - longer) / frame * frame;
        (longer <= room).then(|| longer.max((target * 85 + 99) / 100 - others))
    }

    /// The cadence's duration, plus whole frames that the publisher skipped if the part has room,
    /// or slightly less if the timeline is ahead of the publisher.
    fn duration(&mut self, lag: i64) -> i64 {
        let (num, den) = (self.cadence.num, self.cadence.den);
        let sum = num % den + self.remainder;
        self.remainder = sum % den;
        let frame = i64::from(num / den) + i64::from(sum / den);
        let room = i64::from(self.plan.target_ticks).saturating_sub(self.part_ticks);
        // Frames rounded up must not make a part a tick too long.
        let frame = if frame == room.saturating_add(1) { room.max(1) } else { frame };
        if self.is_behind(lag) {
            let missing = lag.saturating_add(frame / 10) / frame.max(1);
            let fits = (room / frame.max(1)).max(1) - 1;
            frame * (1 + missing.min(fits))
        } else if self.kind == MediaKind::Audio && lag > frame / 2 {
            // What is left from packets that were longer than planned.
            self.stretched(frame, room).unwrap_or(frame)
        } else if lag < -2 * frame {
            (frame / 2).max(1)
        } else if lag < -frame / 2 {
            // Frames shortened by 8 % fill 92 % of a part, above the required 85 %.
            (frame - frame * 8 / 100).max(1)
        } else {
            frame
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::ingest::IngestOptions;

    fn timeline(kind: MediaKind, num: u32, den: u32) -> Timeline {
        let target = Duration::from_millis(200);
        let plan = PartPlan::for_cadence(num, den, ClockRate::VIDEO, target);
        Timeline::new(kind, ClockRate::VIDEO, Cadence { num, den, standard: true }, plan)
    }

    /// Part durations as fractions of the target, without the last part.
    fn parts(timeline: &Timeline, frames: &[Placed]) -> Vec<f64> {
        let (mut sum, mut parts) = (0, Vec::new());
        for frame in frames {
            sum += frame.duration.ticks();
            if timeline.plan.is_full(sum as u64) {
                parts.push(sum as f64 / f64::from(timeline.plan.target_ticks));
                sum = 0;
            }
        }
        parts
    }

    fn check(frames: &[Placed]) {
        for pair in frames.windows(2) {
            let end = pair[0].dts.plus(pair[0].duration);
            assert!(pair[1].dts.ticks() >= end.ticks(), "decoding times overlap: {pair:?}");
            assert!(pair[0].duration.ticks() > 0);
        }
    }

    #[test]
    fn a_steady_source_fills_every_part_and_keeps_its_presentation_times() {
        for (num, den) in
            [(3_750, 1), (3_600, 1), (3_003, 1), (3_000, 1), (1_800, 1), (3_003, 2), (1_500, 1)]
        {
            let mut timeline = timeline(MediaKind::Video, num, den);
            let timestamps = (0..900).map(|n| 90_000 + n * i64::from(num) / i64::from(den));
            let frames: Vec<_> = timestamps.map(|t| timeline.place(t, t)).collect();
            check(&frames);
            for part in parts(&timeline, &frames) {
                assert!((0.998..=1.0).contains(&part), "{num}/{den}: a part is {part} full");
            }
            assert_eq!(frames[899].pts.ticks(), 90_000 + 899 * i64::from(num) / i64::from(den));
        }
    }

    #[test]
    fn jitter_and_dropped_frames_leave_parts_within_85_and_100_percent() {
        let mut state = 7u64;
        let mut random = move |below: u64| {
            state = state
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1_442_695_040_888_963_407);
            (state >> 33) % below
        };
        let mut timeline = timeline(MediaKind::Video, 3_000, 1);
        let mut frames = Vec::new();
        for n in 0..5_000i64 {
            if random(20) == 0 {
                continue;
            }
            let t = 90_000 + n * 3_000 + random(1_400) as i64 - 700;
            frames.push(timeline.place(t, t));
        }
        check(&frames);
        for part in parts(&timeline, &frames) {
            assert!((0.85..=1.0).contains(&part), "a part is {part} full");
        }
        for frame in &frames {
            let ahead = frame.pts.since(frame.dts).ticks();
            assert!((0..18_000).contains(&ahead), "pts is {ahead} ticks after dts");
        }
    }

    #[test]
    fn a_source_slightly_faster_or_slower_than_its_cadence_is_followed() {
        for real in [2_990.0, 3_010.0, 2_997.0] {
            let mut timeline = timeline(MediaKind::Video, 3_000, 1);
            let timestamps = (0..20_000).map(|n| 90_000 + (f64::from(n) * real) as i64);
            let frames: Vec<_> = timestamps.map(|t| timeline.place(t, t)).collect();
            check(&frames);
            for part in parts(&timeline, &frames) {
                assert!((0.85..=1.0).contains(&part), "{real}: a part is {part} full");
            }
            let last = frames.last().unwrap();
            assert!((0..9_000).contains(&last.pts.since(last.dts).ticks()), "{real}");
        }
    }

    #[test]
    fn after_a_pause_the_timeline_jumps_at_a_parts_start() {
        let mut timeline = timeline(MediaKind::Video, 3_000, 1);
        let before: Vec<_> = (0..9).map(|n| timeline.place(n * 3_000, n * 3_000)).collect();
        let after: Vec<_> =
            (0..12).map(|n| 900_000 + n * 3_000).map(|t| timeline.place(t, t)).collect();
        let frames: Vec<_> = before.iter().chain(&after).copied().collect();
        check(&frames);
        assert_eq!(after[0].pts.ticks(), 900_000, "shown when it should be");
        assert_eq!(after[11].dts.ticks(), 900_000 + 10 * 3_000, "caught up");
        let jumps: Vec<_> = (1..frames.len())
            .filter(|n| frames[n - 1].dts.plus(frames[n - 1].duration) != frames[*n].dts)
            .collect();
        assert_eq!(jumps.len(), 1, "one jump");
    }

    /// AAC at 48 kHz.
    fn aac_timeline() -> Timeline {
        let rate = ClockRate::new(48_000).unwrap();
        let plan = PartPlan::for_cadence(1_024, 1, rate, IngestOptions::default().part_target);
        let cadence = Cadence { num: 1_024, den: 1, standard: true };
        Timeline::new(MediaKind::Audio, rate, cadence, plan)
    }

    #[test]
    fn audio_pts_equals_dts() {
        let mut timeline = aac_timeline();
        for n in 0..1_000i64 {
            // Millisecond timestamps.
            let timestamp = (n * 1_024 * 1_000 / 48_000) * 48;
            let frame = timeline.place(timestamp, timestamp);
            assert_eq!(frame.pts, frame.dts);
            assert_eq!(frame.dts.ticks(), n * 1_024);
        }
    }

    #[test]
    fn absurd_times_do_not_overflow() {
        let mut timeline = timeline(MediaKind::Video, 3_000, 1);
        for t in [i64::MIN, i64::MAX, 0, -1, i64::MAX, i64::MIN] {
            let placed = timeline.place(t, t);
            assert!(placed.duration.ticks() > 0);
        }
    }
}
