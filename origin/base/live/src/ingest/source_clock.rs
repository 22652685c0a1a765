//! Maps a publisher's untrusted timestamps onto the broadcast's timeline.
//!
//! For all protocols: duplicates are dropped, slightly late or equal timestamps are corrected, a
//! jump is remapped so that the timeline continues, and a publisher that keeps jumping is refused.

use std::collections::VecDeque;

use headwater_media::{MediaKind, WallTime};

use super::drift::Drift;
use super::types::PushError;

/// A timestamp that gains more than this on its arrival time is a jump. File-based publishers send
/// bursts of about a second.
const JUMP_AHEAD_MICROS: i64 = 2_000_000;
/// How far audio may go back if it is timestamped by send time instead of sample count.
const AUDIO_JITTER_MICROS: i64 = 100_000;
/// Spacing of video frames with equal timestamps, since players would drop one of them.
const TIE_MICROS: i64 = 1_000;
/// A timestamp that goes back by more than this is a jump, not a late frame.
const JUMP_BACK_MICROS: i64 = 500_000;
/// A track that another track's offset puts this close to its target adopts that offset, which
/// preserves lip sync.
const SAME_OFFSET_MICROS: i64 = 500_000;
/// Decay time of a track's lead, in frames: more than a stalled link delivers in one burst.
const LEAD_DECAY_FRAMES: i64 = 3_000;
/// Maximum interleaving distance between tracks of one clock, and so between their jumps.
const INTERLEAVE_MAX_MICROS: i64 = 10 * JUMP_AHEAD_MICROS;
/// Jumps per minute above which the publisher is refused.
const JUMPS_MAX: u32 = 20;
const JUMPS_WINDOW_MICROS: i64 = 60_000_000;
/// Timestamps beyond this (126 years) are invalid; WHIP's count from the Unix epoch.
const TIMESTAMP_MAX_MICROS: i64 = 4_000_000_000_000_000;
/// Position of a broadcast's first frame, which leaves room for slightly earlier ones.
const HEAD_ROOM_MICROS: i64 = 1_000_000;
/// What to do with a frame.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Verdict {
    /// Accept it, and add this many microseconds to its timestamps.
    Accept(i64),
    /// Drop it; the reason is the metric's label.
    Drop(&'static str),
}

/// The timestamp mapping of one publisher session.
#[derive(Debug)]
pub(super) struct SourceClock {
    /// The wall-clock time of the broadcast's time zero.
    zero: WallTime,
    tracks: Vec<TrackClock>,
    jumps: VecDeque<WallTime>,
    /// Number of jumps of the publisher's clock; tracks that jump together count once.
    jumped: u32,
    drift: Drift,
    /// How long before their arrival frames count as captured.
    pub(super) delay: i64,
}

#[derive(Debug, Default)]
struct TrackClock {
    kind: Option<MediaKind>,
    offset: Option<i64>,
    /// The newest timestamp, and how many consecutive frames have repeated it.
    last: Option<Timestamp>,
    ties: i64,
    /// Different frames had the same timestamp, so the track is timestamped by send time.
    is_uneven: bool,
    /// How far its timestamps lead their arrival when nothing delays them. Per track, since tracks
    /// may be sent far apart.
    lead: i64,
    /// The number of the jump that produced `offset`, and when this track made it.
    jump: u32,
    jumped_at: Option<WallTime>,
}

impl TrackClock {
    /// Whether a frame of another track may share this track's clock.
    fn shares_clock(&self, timestamp: Timestamp) -> bool {
        self.last.is_some_and(|last| {
            let apart = timestamp.dts - last.dts - timestamp.arrival.micros_since(last.arrival);
            apart.abs() <= INTERLEAVE_MAX_MICROS
        })
    }
}

#[derive(Clone, Copy, Debug)]
struct Timestamp {
    dts: i64,
    pts: i64,
    arrival: WallTime,
}

impl SourceClock {
    /// Time zero of a broadcast whose first frame arrives at `first_arrival`.
    pub(super) fn zero_for(first_arrival: WallTime) -> WallTime {
        first_arrival.plus_micros(-HEAD_ROOM_MICROS)
    }

    /// `slew` is how far, in microseconds, earlier publishers have left the timeline behind our
    /// clock.
    pub(super) fn new(zero: WallTime, slew: i64) -> Self {
        let drift = Drift::new(slew);
        Self { zero, tracks: Vec::new(), jumps: VecDeque::new(), jumped: 0, drift, delay: 0 }
    }

    pub(super) fn add_track(&mut self, kind: MediaKind) {
        let clock = TrackClock { kind: Some(kind), jump: self.jumped, ..TrackClock::default() };
        self.tracks.push(clock);
    }

    /// Maps a frame of `track`; times are in microseconds. `repeated`: its payload equals the
    /// previous frame's. `floor`: finds the end of the media already on the timeline.
    pub(super) fn map(
        &mut self,
        track: usize,
        (pts, dts): (i64, i64),
        repeated: bool,
        now: WallTime,
        floor: impl FnOnce() -> i64,
    ) -> Result<Verdict, PushError> {
        let invalid =
            |timestamp: i64| !(-TIMESTAMP_MAX_MICROS..=TIMESTAMP_MAX_MICROS).contains(&timestamp);
        if invalid(pts) || invalid(dts) {
            self.count_jump(now)?;
            return Ok(Verdict::Drop("absurd_timestamp"));
        }
        let Some(clock) = self.tracks.get(track) else { return Err(PushError::NoTrack) };
        let timestamp = Timestamp { dts, pts, arrival: now };
        let (last, offset, is_audio) =
            (clock.last, clock.offset, clock.kind == Some(MediaKind::Audio));
        let tied = last.is_some_and(|last| (last.dts, last.pts) == (dts, pts));
        let offset = match (last, offset) {
            (Some(last), Some(offset)) => {
                let step = dts - last.dts;
                if tied && repeated && !(is_audio && clock.is_uneven) {
                    return Ok(Verdict::Drop("duplicate"));
                }
                let ahead = step - now.micros_since(last.arrival);
                // After a stall, frames arrive in a burst and possibly with gaps, but not ahead of
                // the clock.
                let lead = self.lead(timestamp, offset) - clock.lead;
                let jumps_ahead = [step, ahead, lead].iter().all(|it| *it > JUMP_AHEAD_MICROS);
                if step < -JUMP_BACK_MICROS || jumps_ahead {
                    self.offset_after_jump(track, timestamp, floor())?
                } else if is_audio && step < if clock.is_uneven { -AUDIO_JITTER_MICROS } else { 0 }
                {
                    return Ok(Verdict::Drop("late"));
                } else {
                    if step <= 0 {
                        metrics::counter!("headwater_ingest_mended_total", "reason" => "late")
                            .increment(1);
                    }
                    offset
                }
            }
            _ => self.first_offset(timestamp, floor()),
        };
        let lead = self.lead(timestamp, offset);
        let mut tie = 0;
        if let Some(clock) = self.tracks.get_mut(track) {
            clock.lead = match clock.offset {
                Some(before) if before == offset => {
                    lead.max(clock.lead + (lead - clock.lead) / LEAD_DECAY_FRAMES)
                }
                _ => lead,
            };
            clock.is_uneven |= tied;
            clock.ties = if tied && !is_audio { clock.ties + 1 } else { 0 };
            tie = clock.ties * TIE_MICROS;
            // After slightly late audio, keep comparing with the newest timestamp.
            let late = |last: &Timestamp| (1..=AUDIO_JITTER_MICROS).contains(&(last.dts - dts));
            let ahead =
                clock.last.filter(|last| is_audio && clock.offset == Some(offset) && late(last));
            clock.last = Some(ahead.unwrap_or(timestamp));
            clock.offset = Some(offset);
        }
        let moved = self.drift.observe(now, now.micros_since(self.zero) - (dts + offset));
        if moved != 0 {
            self.tracks.iter_mut().for_each(|track| track.lead += moved);
        }
        Ok(Verdict::Accept(offset + tie))
    }

    /// How far a frame's mapped time leads its arrival.
    fn lead(&self, timestamp: Timestamp, offset: i64) -> i64 {
        timestamp.dts + offset - (timestamp.arrival.micros_since(self.zero) - self.drift.slew)
    }

    /// The session's first frame is mapped by its arrival time, but after all existing media. Other
    /// tracks share that offset, which preserves the publisher's lip sync.
    fn first_offset(&mut self, timestamp: Timestamp, floor: i64) -> i64 {
        // A track that begins far from the others has a timeline of its own.
        let mut same_clock = self.tracks.iter().filter(|track| track.shares_clock(timestamp));
        let shared = same_clock.find_map(|track| track.offset);
        shared.unwrap_or_else(|| {
            let arrival = timestamp.arrival.micros_since(self.zero) - self.drift.slew;
            if self.tracks.iter().all(|track| track.last.is_none()) {
                // The previous session may have advanced the timeline beyond our clock.
                self.drift.begin_ahead((floor - arrival).max(0));
            }
            arrival.max(floor) - timestamp.pts.min(timestamp.dts)
        })
    }

    /// The offset of a track that has already made this jump. Otherwise maps by arrival time,
    /// corrected for the accumulated drift, and never before `floor`.
    fn offset_after_jump(
        &mut self,
        track: usize,
        timestamp: Timestamp,
        floor: i64,
    ) -> Result<i64, PushError> {
        metrics::counter!("headwater_ingest_mended_total", "reason" => "jump").increment(1);
        let arrival = timestamp.arrival.micros_since(self.zero) - self.drift.slew;
        let target = arrival.max(floor);
        let mine = self.tracks.get(track).map_or(0, |track| track.jump);
        let others = self.tracks.iter().enumerate().filter(|(n, _)| *n != track);
        let others = others.filter_map(|(_, other)| Some((other, other.offset?)));
        // A track that made this jump first; its frames may be sent well before or after ours.
        let first = others.clone().find(|(other, _)| {
            let recent = |at| timestamp.arrival.micros_since(at) <= INTERLEAVE_MAX_MICROS;
            other.jump > mine
                && other.jumped_at.is_some_and(recent)
                && other.shares_clock(timestamp)
        });
        let back = |(_, offset): &(&TrackClock, i64)| {
            (timestamp.dts + offset - target).abs() <= SAME_OFFSET_MICROS
        };
        let along = first.or_else(|| others.clone().find(back));
        let (jump, offset) = match along {
            Some((other, offset)) => (other.jump, offset),
            None => {
                self.count_jump(timestamp.arrival)?;
                (self.jumped.saturating_add(1), target - timestamp.dts)
            }
        };
        self.jumped = self.jumped.max(jump);
        if let Some(track) = self.tracks.get_mut(track) {
            (track.jump, track.jumped_at) = (jump, Some(timestamp.arrival));
        }
        Ok(offset)
    }

    fn count_jump(&mut self, now: WallTime) -> Result<(), PushError> {
        while self.jumps.front().is_some_and(|at| now.micros_since(*at) > JUMPS_WINDOW_MICROS) {
            self.jumps.pop_front();
        }
        self.jumps.push_back(now);
        let jumps = u32::try_from(self.jumps.len()).unwrap_or(u32::MAX);
        if jumps > JUMPS_MAX { Err(PushError::TimestampsUnusable(jumps)) } else { Ok(()) }
    }

    /// What is added to the publisher's timestamps, and its newest PTS; of video, if there is any.
    pub(super) fn position(&self) -> Option<(i64, i64)> {
        let begun = self.tracks.iter().filter(|track| track.last.is_some());
        let track = begun.min_by_key(|track| track.kind != Some(MediaKind::Video))?;
        Some((track.offset?, track.last?.pts))
    }

    /// How far the timeline runs behind our clock.
    pub(super) fn slew(&self) -> i64 {
        self.drift.slew
    }

    /// How much the publisher's clock has lost against ours in this session.
    pub(super) fn drift_micros(&self) -> i64 {
        self.drift.lost_micros()
    }

    /// Lets frames that show the first one to have been late move its date back, by `micros` at most.
    pub(super) fn set_leeway(&mut self, micros: i64) {
        self.drift.leeway = micros;
    }

    /// Follows a step of our clock.
    pub(super) fn step_clock(&mut self, micros: i64) {
        let of_tracks = self.tracks.iter_mut().flat_map(|track| {
            track.last.iter_mut().map(|last| &mut last.arrival).chain(&mut track.jumped_at)
        });
        for time in of_tracks.chain(&mut self.jumps).chain([&mut self.zero]) {
            *time = time.plus_micros(micros);
        }
        self.drift.step_clock(micros);
    }

    /// Moves a track's later frames by `micros`.
    pub(super) fn shift(&mut self, track: usize, micros: i64) {
        metrics::counter!("headwater_ingest_mended_total", "reason" => "jump").increment(1);
        if let Some(TrackClock { offset: Some(offset), .. }) = self.tracks.get_mut(track) {
            *offset += micros;
        }
    }

    /// Wall-clock time of a position on the broadcast's timeline.
    pub(super) fn wall(&self, micros: i64) -> WallTime {
        self.zero.plus_micros(micros.saturating_add(self.drift.wall_slew - self.delay))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FRAME: i64 = 33_333;

    struct Rig {
        clock: SourceClock,
        now: WallTime,
        floor: i64,
    }

    fn rig() -> Rig {
        let now = WallTime(1_000_000_000);
        let mut clock = SourceClock::new(SourceClock::zero_for(now), 0);
        clock.add_track(MediaKind::Video);
        clock.add_track(MediaKind::Audio);
        Rig { clock, now, floor: 0 }
    }

    impl Rig {
        /// The frame's position on the broadcast's timeline, or why it was dropped.
        fn at(
            &mut self,
            track: usize,
            timestamp: i64,
        ) -> Result<Result<i64, &'static str>, PushError> {
            self.given(track, timestamp, false)
        }

        fn given(
            &mut self,
            track: usize,
            timestamp: i64,
            repeated: bool,
        ) -> Result<Result<i64, &'static str>, PushError> {
            let times = (timestamp, timestamp);
            let verdict = self.clock.map(track, times, repeated, self.now, || self.floor)?;
            Ok(match verdict {
                Verdict::Accept(offset) => Ok(timestamp + offset),
                Verdict::Drop(reason) => Err(reason),
            })
        }

        fn later(&mut self, micros: i64) {
            self.now = self.now.plus_micros(micros);
        }
    }

    #[test]
    fn both_tracks_share_one_mapping_whatever_the_publishers_zero() {
        for base in [0, -5_000_000, 95_443_717_000] {
            let mut rig = rig();
            assert_eq!(rig.at(0, base), Ok(Ok(HEAD_ROOM_MICROS)));
            assert_eq!(rig.at(1, base - 20_000), Ok(Ok(HEAD_ROOM_MICROS - 20_000)));
        }
    }

    #[test]
    fn a_jump_is_mapped_to_the_current_time_on_both_tracks() {
        for jump in [-90_000_000, 90_000_000, 95_443_717_688] {
            let mut rig = rig();
            rig.at(0, 0).unwrap().unwrap();
            rig.at(1, 10_000).unwrap().unwrap();
            rig.later(FRAME);
            assert_eq!(rig.at(0, jump + FRAME), Ok(Ok(HEAD_ROOM_MICROS + FRAME)), "{jump}");
            assert_eq!(rig.at(1, jump + FRAME + 10_000), Ok(Ok(HEAD_ROOM_MICROS + FRAME + 10_000)));
        }
    }

    /// Audio is sent `audio_delay` after the video of the same time. Timestamps jump at frame
    /// `from`, by send time (`at_once`) or by capture time.
    fn apart(audio_delay: i64, jump: i64, from: i64, at_once: bool) {
        let mut rig = rig();
        let mut positions = [i64::MIN; 2];
        for n in 0..600i64 {
            // The parity of `from` decides which track jumps first.
            for track in if n % 2 == 0 { [0, 1] } else { [1, 0] } {
                let media = n * FRAME - if track == 1 { audio_delay } else { 0 };
                let jumped = |at: i64| if at >= from * FRAME { jump } else { 0 };
                let timestamp = media + jumped(if at_once { n * FRAME } else { media });
                let position = rig.at(track, timestamp).unwrap().unwrap();
                assert!(position >= positions[track], "track {track} goes back at {n}");
                positions[track] = position;
            }
            rig.floor = positions[0].max(positions[1]) + FRAME;
            let late = positions[0] - positions[1];
            // Lip sync is undefined while only one track has jumped.
            if !(200..400).contains(&n) {
                assert!((late - audio_delay).abs() < 1_000, "{late} for {audio_delay}, {jump}");
            }
            rig.later(FRAME);
        }
    }

    #[test]
    fn lip_sync_survives_a_jump_at_any_interleaving_distance() {
        for audio_delay in [700_000, -700_000, 100_000, 3_000_000] {
            // A small jump must exceed the distance between the tracks.
            let small = if audio_delay < 1_000_000 { 2_500_000 } else { 5_000_000 };
            for jump in [-90_000_000, small, 90_000_000, 95_443_717_688] {
                for from in [300, 301] {
                    apart(audio_delay, jump, from, true);
                    apart(audio_delay, jump, from, false);
                }
            }
        }
    }

    #[test]
    fn a_pause_is_not_a_jump() {
        let mut rig = rig();
        rig.at(0, 0).unwrap().unwrap();
        rig.later(30_000_000);
        assert_eq!(rig.at(0, 30_000_000), Ok(Ok(HEAD_ROOM_MICROS + 30_000_000)));
        rig.later(5_000_000);
        assert_eq!(rig.at(0, 30_000_000 + FRAME), Ok(Ok(HEAD_ROOM_MICROS + 30_000_000 + FRAME)));
    }

    #[test]
    fn a_burst_after_a_stall_is_not_a_jump_even_with_missing_frames() {
        let mut rig = rig();
        for n in 0..60 {
            rig.at(0, n * FRAME).unwrap().unwrap();
            rig.at(1, n * FRAME).unwrap().unwrap();
            rig.later(FRAME);
        }
        // Of eight seconds, the encoder has kept the keyframes and all audio.
        rig.later(8_000_000);
        for n in 60..300 {
            let position = Ok(Ok(HEAD_ROOM_MICROS + n * FRAME));
            if n % 75 == 0 {
                assert_eq!(rig.at(0, n * FRAME), position);
            }
            assert_eq!(rig.at(1, n * FRAME), position);
        }
    }

    #[test]
    fn duplicates_are_dropped_and_slightly_late_frames_are_kept() {
        let mut rig = rig();
        let first = rig.at(0, 100_000).unwrap().unwrap();
        assert_eq!(rig.given(0, 100_000, true), Ok(Err("duplicate")));
        assert!(rig.at(0, 90_000).unwrap().is_ok());
        rig.at(1, 100_000).unwrap().unwrap();
        assert_eq!(rig.at(1, 90_000), Ok(Err("late")), "overlaps earlier audio");
        assert_eq!(rig.given(1, 100_000, true), Ok(Err("duplicate")));
        assert_eq!(rig.at(1, 100_000), Ok(Ok(first)), "timestamped by send time");
        assert_eq!(rig.given(1, 100_000, true), Ok(Ok(first)), "silent packets are identical");
        assert_eq!(rig.at(1, 90_000), Ok(Ok(first - 10_000)));
        assert_eq!(rig.at(1, 0 - 10_000), Ok(Err("late")));
    }

    #[test]
    fn video_frames_with_equal_timestamps_are_spread_out() {
        let mut rig = rig();
        let first = rig.at(0, 100_000).unwrap().unwrap();
        let positions: Vec<_> =
            (0..2).map(|_| rig.at(0, 100_000).unwrap().unwrap() - first).collect();
        assert_eq!(positions, [TIE_MICROS, 2 * TIE_MICROS]);
        assert_eq!(rig.at(0, 100_000 + FRAME), Ok(Ok(first + FRAME)));
    }

    #[test]
    fn a_publisher_that_keeps_jumping_is_refused_without_overflow() {
        let mut rig = rig();
        let mut refused = false;
        for n in 0..=JUMPS_MAX + 1 {
            rig.later(FRAME);
            let timestamp = if n % 2 == 0 { i64::MAX } else { i64::MIN };
            refused = rig.at(0, timestamp).is_err();
        }
        assert!(refused);
    }

    #[test]
    fn a_looped_clip_may_restart_every_five_seconds() {
        let mut rig = rig();
        for n in 0..150 * 40 {
            for track in [0, 1] {
                let position = rig.at(track, n % 150 * FRAME);
                assert!(
                    matches!(position, Ok(Ok(_))),
                    "{position:?} of track {track} at frame {n}"
                );
            }
            rig.floor = HEAD_ROOM_MICROS + (n + 1) * FRAME;
            rig.later(FRAME);
        }
    }

    #[test]
    fn the_wall_clock_follows_a_drifting_publisher_gently() {
        let mut rig = rig();
        let mut timestamp = 0i64;
        let mut last = rig.now;
        for _ in 0..60 * 30 * 10 {
            // The publisher's clock is 500 ppm slow.
            let at = rig.at(0, timestamp).unwrap().unwrap();
            let wall = rig.clock.wall(at);
            assert!((0..3 * FRAME).contains(&wall.micros_since(last)));
            last = wall;
            timestamp += FRAME;
            rig.later(FRAME + FRAME / 2_000);
        }
        let behind = rig.now.micros_since(last);
        assert!((0..100_000).contains(&behind), "{behind} µs behind after ten minutes");
    }

    #[test]
    fn the_wall_clock_is_correct_right_after_an_initial_burst() {
        let mut rig = rig();
        for n in 0..60 * 30 {
            let at = rig.at(0, n * FRAME).unwrap().unwrap();
            rig.floor = at + FRAME;
            // Four seconds arrive in one burst.
            if n >= 120 {
                rig.later(FRAME);
            }
            let ahead = rig.clock.wall(at).micros_since(rig.now);
            let threshold = if n < 60 { 1_000_000 } else { 150_000 };
            assert!((-150_000..=threshold).contains(&ahead), "{ahead} µs ahead at frame {n}");
        }
    }

    /// Twelve minutes of a publisher whose clock is slow by 1/`parts` (fast if negative).
    fn drifted(parts: i64) -> Rig {
        let mut rig = rig();
        for n in 0..60 * 30 * 12 {
            let at = rig.at(0, n * FRAME).unwrap().unwrap();
            rig.floor = at + FRAME;
            rig.later(FRAME + FRAME / parts);
        }
        rig
    }

    #[test]
    fn a_jump_of_a_publisher_that_drifted_leaves_neither_a_gap_nor_an_overlap() {
        for parts in [1_000, -1_000] {
            let mut rig = drifted(parts);
            let after = rig.at(0, 95_443_717_688).unwrap().unwrap();
            let gap = after - rig.floor;
            assert!((0..150_000).contains(&gap), "{gap} µs between the frames ({parts})");
            let behind = rig.now.micros_since(rig.clock.wall(after));
            assert!(behind.abs() < 150_000, "the wall clock is {behind} µs off ({parts})");
        }
    }

    #[test]
    fn the_wall_clock_is_correct_after_a_publisher_that_drifted() {
        for parts in [1_000, -1_000] {
            let mut rig = drifted(parts);
            rig.clock = SourceClock::new(rig.clock.zero, rig.clock.slew());
            rig.clock.add_track(MediaKind::Video);
            let at = rig.at(0, 0).unwrap().unwrap();
            assert!(at >= rig.floor);
            for n in 1..60 * 30 {
                rig.later(FRAME);
                let at = rig.at(0, n * FRAME).unwrap().unwrap();
                let behind = rig.now.micros_since(rig.clock.wall(at));
                assert!(behind.abs() < 150_000, "the wall clock is {behind} µs off ({parts})");
            }
        }
    }
}
