//! Follows the drift of a publisher's clock against ours, so that its frames' dates stay true.
//!
//! A frame's *delay* is how long after its time on the timeline it arrives. The network only adds to it,
//! so the least delay of several seconds shows the clock.

use std::collections::VecDeque;

use headwater_media::WallTime;

/// Interval of corrections.
const WINDOW_MICROS: i64 = 2_000_000;
/// The least delay is that of this time, so a shorter congestion does not move the dates.
const MEMORY_MICROS: i64 = 8_000_000;
/// The fastest drift that is followed, in percent. A delay that grows faster is a queue in the network.
const DRIFT_MAX_PERCENT: i64 = 4;
/// The correction per interval for what is no drift: 0.5 %.
const SLEW_STEP_MICROS: i64 = 10_000;
/// Wall-clock times follow the drift in steps of this size. Players position segments by date, and
/// move them if a date is a millisecond off the sum of durations. Scheduling delays stay below it.
const DATE_STEP_MICROS: i64 = 60_000;
/// Frames cannot arrive before their capture. If they lead the clock by [`BURST_MICROS`] this early in
/// a session, the first frame was late (a burst of buffered data) and the mapping is corrected at once.
/// Smaller errors are slewed.
const START_MICROS: i64 = 10_000_000;
const BURST_MICROS: i64 = 1_000_000;
/// The threshold for further corrections once a burst was detected.
const BURST_STEP_MICROS: i64 = 100_000;

/// The least delay of a window.
#[derive(Clone, Copy, Debug)]
struct Least {
    window_start: WallTime,
    delay: i64,
}

#[derive(Debug)]
pub(super) struct Drift {
    /// How far the timeline runs behind our clock.
    pub(super) slew: i64,
    /// The slew that is applied to wall-clock times.
    pub(super) wall_slew: i64,
    /// The slew at the session's start, and the least delay then.
    base: i64,
    first_delay: i64,
    began: Option<WallTime>,
    is_starting: bool,
    /// The session began with a burst.
    burst: bool,
    /// How much earlier than its arrival the first frame may still be dated. 0 once it has a date.
    pub(super) leeway: i64,
    open: Least,
    /// Oldest first.
    closed: VecDeque<Least>,
    /// The least of `closed` at the last correction.
    followed: Option<Least>,
}

impl Drift {
    pub(super) fn new(slew: i64) -> Self {
        Self {
            slew,
            wall_slew: slew,
            base: slew,
            first_delay: i64::MAX,
            began: None,
            is_starting: true,
            burst: false,
            leeway: 0,
            open: Least { window_start: WallTime::default(), delay: i64::MAX },
            closed: VecDeque::new(),
            followed: None,
        }
    }

    /// Begins a session whose first frame lies `micros` ahead of our clock.
    pub(super) fn begin_ahead(&mut self, micros: i64) {
        self.slew -= micros;
        self.base = self.slew;
    }

    /// How much the publisher's clock has lost against ours.
    pub(super) fn lost_micros(&self) -> i64 {
        self.slew - self.base
    }

    /// Records a frame. Returns the change of the slew.
    pub(super) fn observe(&mut self, now: WallTime, delay: i64) -> i64 {
        let before = self.slew;
        if self.is_starting {
            self.observe_start(now, delay);
        }
        if now.0 - self.open.window_start.0 >= WINDOW_MICROS {
            self.correct(now);
        }
        if delay < self.open.delay {
            self.open.delay = delay;
        }
        self.slew - before
    }

    fn observe_start(&mut self, now: WallTime, delay: i64) {
        if self.began.is_none() {
            self.open.window_start = now;
        }
        self.is_starting = now.micros_since(*self.began.get_or_insert(now)) < START_MICROS;
        let threshold = if self.burst { BURST_STEP_MICROS } else { BURST_MICROS };
        if delay < self.slew - threshold {
            (self.base, self.slew, self.burst) = (delay, delay, true);
            self.first_delay = delay;
        } else if self.leeway > 0 && delay < self.slew {
            // Later, that would be a step of the dates.
            let gain = (self.slew - delay).min(self.leeway);
            self.leeway -= gain;
            self.slew -= gain;
            (self.base, self.wall_slew) = (self.slew, self.slew);
        }
        self.first_delay = self.first_delay.min(delay).max(self.base);
        self.update_dates();
    }

    /// Closes the window, and moves the slew towards the least delay.
    fn correct(&mut self, now: WallTime) {
        let closed =
            std::mem::replace(&mut self.open, Least { window_start: now, delay: i64::MAX });
        self.closed.retain(|least| now.micros_since(least.window_start) < MEMORY_MICROS);
        self.closed.push_back(closed);
        let least = self.closed.iter().min_by_key(|least| least.delay).map_or(closed, |it| *it);
        let before = self.followed.replace(least).unwrap_or(least);
        let apart = least.window_start.micros_since(before.window_start).max(WINDOW_MICROS);
        let drift_max = apart * DRIFT_MAX_PERCENT / 100;
        let grown = least.delay - before.delay;
        let drift = if (0..=drift_max).contains(&grown) { grown } else { 0 };
        let error = self.base + least.delay - self.first_delay - self.slew;
        self.slew += error.clamp(-drift_max, drift + SLEW_STEP_MICROS);
        self.update_dates();
    }

    fn update_dates(&mut self) {
        if (self.slew - self.wall_slew).abs() >= DATE_STEP_MICROS {
            self.wall_slew = self.slew;
        }
    }

    /// Follows a step of our clock.
    pub(super) fn step_clock(&mut self, micros: i64) {
        let windows = self.closed.iter_mut().chain([&mut self.open]).chain(&mut self.followed);
        for time in windows.map(|least| &mut least.window_start).chain(&mut self.began) {
            *time = time.plus_micros(micros);
        }
    }
}
