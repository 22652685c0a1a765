//! Puts the RTP clocks of a camera's tracks on one timeline.
//!
//! A track begins at its arrival. Audio then moves to where sender reports put it beside the video,
//! unless its arrival contradicts them. Times are in microseconds.

use headwater_media::time::widen;
use headwater_media::{ClockRate, MediaKind, MediaTime, WallTime};

/// Arrival times are judged by their minimum over this long, which leaves out the network's delays.
const WINDOW: i64 = 2_000_000;
/// A larger step is a jump, unless as much time has passed. B-frames go back by less.
const STEP_MAX: i64 = 1_000_000;
/// What follows a jump comes at least this long after the last frame.
const STEP_MIN: i64 = 1_000;
/// Sender reports that differ more from the arrival are of unrelated clocks.
const REPORT_ERROR_MAX: i64 = 1_500_000;
/// How far audio may be off: by sender reports, by arrival at first, and by arrival later on.
const TOLERANCE_REPORTED: i64 = 45_000;
const TOLERANCE_AT_FIRST: i64 = 150_000;
const TOLERANCE: i64 = 400_000;
/// After the first time, audio moves only if so many checks in a row agree.
const CHECKS: i32 = 3;
/// Video whose clock gains or loses this much in a window, so many times in a row, has a wrong clock.
const DRIFT_MAX: i64 = WINDOW / 8;
const DRIFT_WINDOWS: i32 = 4;

/// The lowest value in this window and in the one before.
#[derive(Clone, Copy, Default)]
struct Minimum {
    now: Option<i64>,
    before: Option<i64>,
}

impl Minimum {
    fn observe(&mut self, value: i64) {
        self.now = Some(self.now.map_or(value, |lowest| lowest.min(value)));
    }

    fn get(self) -> Option<i64> {
        self.now.into_iter().chain(self.before).min()
    }

    fn next_window(&mut self) {
        *self = Self { now: None, before: self.now.or(self.before) };
    }

    fn add(&mut self, value: i64) {
        [&mut self.now, &mut self.before].into_iter().flatten().for_each(|own| *own += value);
    }
}

/// Counts consecutive observations in the same direction.
fn count_run(run: &mut i32, direction: i64) -> i32 {
    let direction = direction.signum() as i32;
    *run = if run.signum() == direction { run.saturating_add(direction) } else { direction };
    run.saturating_abs()
}

#[derive(Default)]
struct Clock {
    is_audio: bool,
    /// The last timestamp, unwrapped.
    last: Option<MediaTime>,
    /// From the camera's time to the timeline's.
    offset: i64,
    /// The latest time on the timeline.
    latest: Option<i64>,
    /// How long after their time frames arrive: by the timeline, and by the camera's clock.
    lag: Minimum,
    own_lag: Minimum,
    /// NTP time and RTP timestamp.
    report: Option<(i64, u32)>,
    has_new_report: bool,
    has_moved_by_report: bool,
    has_been_checked: bool,
    /// Runs of checks that would move it, and of windows in which it drifts or does not.
    doubts: i32,
    drifts: i32,
    steady: i32,
    is_timed_by_arrival: bool,
    /// It has moved back, and drops what lies before `latest`.
    overlaps: bool,
}

impl Clock {
    /// From NTP time to the timeline's.
    fn reported_offset(&self) -> Option<i64> {
        let ((ntp, timestamp), last) = self.report.zip(self.last)?;
        let own = MediaTime::new(widen(timestamp.into(), 32, Some(last.ticks())), last.rate());
        Some(own.micros() + self.offset - ntp)
    }

    fn shift(&mut self, by: i64) {
        self.offset += by;
        self.lag.add(-by);
        (self.doubts, self.overlaps) = (0, by < 0);
    }

    fn check_rate(&mut self) {
        let Some(drift) =
            self.own_lag.now.zip(self.own_lag.before).map(|(now, before)| now - before)
        else {
            return;
        };
        let drifts = drift.abs() > DRIFT_MAX;
        if count_run(&mut self.drifts, if drifts { drift } else { 0 }) >= DRIFT_WINDOWS {
            self.is_timed_by_arrival = true;
            self.lag.before = None;
        }
        self.is_timed_by_arrival &= count_run(&mut self.steady, (!drifts).into()) < DRIFT_WINDOWS;
    }
}

/// The clocks of a session's tracks.
pub(super) struct Clocks {
    tracks: Vec<Clock>,
    window_start: Option<WallTime>,
}

impl Clocks {
    pub(super) fn new(kinds: impl Iterator<Item = MediaKind>) -> Self {
        let clock = |kind| Clock { is_audio: kind == MediaKind::Audio, ..Clock::default() };
        Self { tracks: kinds.map(clock).collect(), window_start: None }
    }

    /// Takes a track's sender report.
    pub(super) fn report(&mut self, track: usize, report: (i64, u32)) {
        (self.tracks[track].report, self.tracks[track].has_new_report) = (Some(report), true);
    }

    /// The track's next timestamp is of another clock.
    pub(super) fn restart(&mut self, track: usize) {
        (self.tracks[track].last, self.tracks[track].report) = (None, None);
    }

    /// Whether some video's timestamps are ignored, because they run too fast or too slowly.
    pub(super) fn has_wrong_clock(&self) -> bool {
        self.tracks.iter().any(|clock| clock.is_timed_by_arrival)
    }

    /// The time of a frame that arrives `now`; `None` for audio that is to be dropped.
    pub(super) fn map(
        &mut self,
        track: usize,
        (timestamp, rate): (u32, ClockRate),
        now: WallTime,
    ) -> Option<MediaTime> {
        if now.micros_since(*self.window_start.get_or_insert(now)) >= WINDOW {
            self.end_window(now);
        }
        let others = self.tracks.iter().find_map(|clock| clock.lag.get());
        let clock = &mut self.tracks[track];
        let last = clock.last.filter(|last| last.rate() == rate);
        let own = MediaTime::new(widen(timestamp.into(), 32, last.map(MediaTime::ticks)), rate);
        clock.last = Some(own);
        let by_arrival = now.micros() - clock.lag.get().or(others).unwrap_or(0);
        let step = last.map(|last| own.since(last).micros());
        let is_early = own.micros() + clock.offset > by_arrival + STEP_MAX;
        let has_jumped = step.is_none_or(|step| step < -STEP_MAX || step > STEP_MAX && is_early);
        if has_jumped && last.is_some() {
            (clock.report, clock.own_lag) = (None, Minimum::default());
        }
        if has_jumped || clock.is_timed_by_arrival && step != Some(0) {
            clock.offset = by_arrival
                .max(clock.latest.map_or(i64::MIN, |latest| latest + STEP_MIN))
                - own.micros();
        }
        clock.lag.observe(now.micros() - own.micros() - clock.offset);
        clock.own_lag.observe(now.micros() - own.micros());
        if self.tracks.iter().any(|clock| clock.has_new_report) {
            self.align(false);
        }
        let clock = &mut self.tracks[track];
        let time = own.micros() + clock.offset;
        clock.overlaps &= Some(time) <= clock.latest;
        clock.latest = clock.latest.max(Some(time));
        (!clock.overlaps).then_some(MediaTime::new(time, ClockRate::MICROS))
    }

    fn end_window(&mut self, now: WallTime) {
        self.window_start = Some(now);
        self.align(true);
        for clock in &mut self.tracks {
            if !clock.is_audio {
                clock.check_rate();
            }
            clock.lag.next_window();
            clock.own_lag.next_window();
        }
    }

    /// Moves audio beside the first video: by its reports when one is new, or else at a window's end.
    fn align(&mut self, is_window_end: bool) {
        let video = self.tracks.iter().find(|clock| !clock.is_audio && clock.last.is_some());
        let Some((video_lag, video_offset, is_video_new)) = video.map(|video| {
            (
                video.lag.now,
                video.reported_offset().filter(|_| !video.is_timed_by_arrival),
                video.has_new_report,
            )
        }) else {
            return;
        };
        for clock in self.tracks.iter_mut().filter(|clock| clock.last.is_some()) {
            let is_new = std::mem::take(&mut clock.has_new_report) || is_video_new;
            let lags = clock.lag.now.zip(video_lag).filter(|_| clock.is_audio);
            let Some(by_arrival) = lags.map(|(audio, video)| audio - video) else { continue };
            let by_report =
                video_offset.zip(clock.reported_offset()).map(|(video, audio)| video - audio);
            let (error, tolerance, is_first) =
                match by_report.filter(|error| (error - by_arrival).abs() < REPORT_ERROR_MAX) {
                    Some(error) if is_new || !clock.has_moved_by_report => (
                        error,
                        TOLERANCE_REPORTED,
                        !std::mem::replace(&mut clock.has_moved_by_report, true),
                    ),
                    None if is_window_end && !clock.has_been_checked => {
                        (by_arrival, TOLERANCE_AT_FIRST, true)
                    }
                    None if is_window_end => (by_arrival, TOLERANCE, false),
                    _ => continue,
                };
            clock.has_been_checked = true;
            let run = count_run(&mut clock.doubts, if error.abs() > tolerance { error } else { 0 });
            if run >= if is_first { 1 } else { CHECKS } {
                clock.shift(error);
            }
        }
    }
}

#[cfg(test)]
mod tests;
