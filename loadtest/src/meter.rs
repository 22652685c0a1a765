//! Measures the frames that a viewer receives, and adds up many viewers.
//!
//! A frame counts as lost when it leaves the window of recent sequence numbers without having
//! arrived, or is missing when the viewer leaves. Within the window it may still arrive and then
//! counts as reordered. If a viewer leaves during a freeze, the frames due since the last one are
//! lost too.

use serde::Serialize;

use crate::histogram::{Histogram, Percentiles};
use crate::stamp::Stamp;

/// Sequence numbers within which a frame may arrive out of order: four seconds at 30 frames per
/// second, longer than any server or player waits.
const WINDOW: u64 = 128;
/// A gap is a freeze if it exceeds this many frame intervals …
const FREEZE_INTERVALS: u64 = 3;
/// … and this many microseconds: below that, viewers see a stutter and not a freeze.
const FREEZE_MIN_US: u64 = 200_000;
/// Viewers that leave before this many microseconds need not have received a frame.
pub(crate) const STAY_MIN_US: u64 = 1_000_000;

/// The meter of one viewer.
#[derive(Debug, Clone)]
pub struct Meter {
    frame_interval_us: u64,
    /// Expected time between arrivals, of single frames or of parts.
    interval_us: u64,
    joined_us: Option<u64>,
    /// When the first request was sent. Frames sent before are backlog.
    requested_us: Option<u64>,
    startup_us: Option<u64>,
    left_us: Option<u64>,
    /// Start of the measurement, or 0 if it includes the whole session.
    begun_us: u64,
    window: Option<Window>,
    /// `None` before the first frame.
    last_arrival_us: Option<u64>,
    last_sent_us: u64,
    counts: Counts,
    latency: Histogram,
}

/// Recently received sequence numbers: bit n stands for `highest - n`.
#[derive(Debug, Clone, Copy)]
struct Window {
    highest: u64,
    seen: u128,
}

/// Counters of a [`Meter`], or of [`Totals`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
pub struct Counts {
    /// Distinct frames received.
    pub frames: u64,
    /// Of them, those sent before the viewer's first request. They have no latency, since it would
    /// only show when the viewer joined.
    pub backlog: u64,
    /// Frames that never arrived although later ones did, or that were due during a final freeze.
    pub lost: u64,
    /// Frames that arrived after later ones.
    pub reordered: u64,
    /// Frames received more than once.
    pub duplicates: u64,
    /// Gaps between arrivals long enough for a viewer to notice.
    pub freezes: u64,
    /// Time in such gaps beyond the expected interval, in microseconds.
    pub frozen_us: u64,
    /// The longest gap between arrivals, in microseconds.
    pub longest_gap_us: u64,
    /// Times that the publisher restarted the stream, with frame numbers from 0.
    pub restarts: u64,
}

impl Counts {
    fn add(&mut self, other: &Self) {
        self.frames += other.frames;
        self.backlog += other.backlog;
        self.lost += other.lost;
        self.reordered += other.reordered;
        self.duplicates += other.duplicates;
        self.freezes += other.freezes;
        self.frozen_us += other.frozen_us;
        self.longest_gap_us = self.longest_gap_us.max(other.longest_gap_us);
        self.restarts += other.restarts;
    }
}

impl Meter {
    /// Creates the meter of one viewer. Frames are expected one by one, unless
    /// [`Self::expect_every`] says otherwise.
    #[must_use]
    pub fn new(frame_interval_us: u64) -> Self {
        Self {
            frame_interval_us,
            interval_us: frame_interval_us,
            joined_us: None,
            requested_us: None,
            startup_us: None,
            left_us: None,
            begun_us: 0,
            window: None,
            last_arrival_us: None,
            last_sent_us: 0,
            counts: Counts::default(),
            latency: Histogram::default(),
        }
    }

    /// Sets the interval at which frames arrive in groups, such as LL-HLS parts.
    pub fn expect_every(&mut self, interval_us: u64) {
        self.interval_us = interval_us.max(self.frame_interval_us);
    }

    /// Records that the viewer starts to join. Its first request is sent now, unless
    /// [`Self::on_request`] follows.
    pub fn on_join(&mut self, now_us: u64) {
        (self.joined_us, self.requested_us) = (Some(now_us), Some(now_us));
    }

    /// Records that the first request is sent only now, after a wait.
    pub fn on_request(&mut self, now_us: u64) {
        self.requested_us = Some(now_us);
    }

    /// Whether the viewer has started to join.
    #[must_use]
    pub fn has_joined(&self) -> bool {
        self.joined_us.is_some()
    }

    /// Starts the measurement at `now_us`: resets the counters, keeps the start-up time. Calling it
    /// again with the same time has no effect.
    pub fn begin(&mut self, now_us: u64) {
        if self.begun_us == now_us {
            return;
        }
        self.begun_us = now_us;
        (self.counts, self.latency) = (Counts::default(), Histogram::default());
        if let Some(window) = &mut self.window {
            window.seen = u128::MAX;
        }
    }

    /// Whether any frame has arrived.
    #[must_use]
    pub fn has_frames(&self) -> bool {
        self.last_arrival_us.is_some()
    }

    /// Records a received frame. Returns its latency in microseconds, or `None` for duplicates and
    /// for frames sent before the viewer joined.
    pub fn on_frame(&mut self, stamp: Stamp, now_us: u64) -> Option<u64> {
        if !self.register(stamp) {
            // Frames missing when the measurement began are not duplicates.
            self.counts.duplicates += u64::from(stamp.sent_us >= self.begun_us);
            return None;
        }
        self.arrive(now_us);
        self.counts.frames += 1;
        self.last_sent_us = self.last_sent_us.max(stamp.sent_us);
        if self.requested_us.is_some_and(|requested| stamp.sent_us < requested) {
            self.counts.backlog += 1;
            return None;
        }
        let latency = now_us.saturating_sub(stamp.sent_us);
        self.latency.record(latency);
        Some(latency)
    }

    /// Records a sequence number and returns whether it is new.
    fn register(&mut self, stamp: Stamp) -> bool {
        let sequence = stamp.sequence;
        let Some(window) = &mut self.window else {
            // Frames before the first one are not missing.
            self.window = Some(Window { highest: sequence, seen: u128::MAX });
            return true;
        };
        if let Some(ahead) = sequence.checked_sub(window.highest).filter(|ahead| *ahead > 0) {
            let kept = if ahead < WINDOW { window.seen << ahead | 1 } else { 1 };
            // Unseen numbers that leave the window, and those skipped by the jump.
            let leaving =
                if ahead < WINDOW { window.seen >> (WINDOW - ahead) } else { window.seen };
            let gone = ahead.min(WINDOW);
            self.counts.lost += gone - u64::from(leaving.count_ones());
            self.counts.lost += ahead - gone;
            *window = Window { highest: sequence, seen: kept };
            return true;
        }
        let behind = window.highest - sequence;
        if behind >= WINDOW {
            // Below the window: an old duplicate, unless it was sent after all others (a restart).
            if stamp.sent_us <= self.last_sent_us {
                return false;
            }
            self.counts.lost += u64::from(window.seen.count_zeros());
            self.counts.restarts += 1;
            self.window = Some(Window { highest: sequence, seen: u128::MAX });
            return true;
        }
        let bit = 1_u128 << behind;
        let new = window.seen & bit == 0;
        window.seen |= bit;
        self.counts.reordered += u64::from(new);
        new
    }

    fn arrive(&mut self, now_us: u64) {
        match self.last_arrival_us.replace(now_us) {
            Some(before_us) => {
                self.gap(before_us, now_us);
            }
            None => self.startup_us = self.joined_us.map(|joined| now_us.saturating_sub(joined)),
        }
    }

    /// Counts the measured time since the previous arrival. Returns it if it was a freeze.
    fn gap(&mut self, before_us: u64, now_us: u64) -> Option<u64> {
        let gap = now_us.saturating_sub(before_us.max(self.begun_us));
        self.counts.longest_gap_us = self.counts.longest_gap_us.max(gap);
        let froze = gap > (FREEZE_INTERVALS * self.interval_us).max(FREEZE_MIN_US);
        if froze {
            self.counts.freezes += 1;
            self.counts.frozen_us += gap - self.interval_us.min(gap);
        }
        froze.then_some(gap)
    }

    /// Records that the viewer leaves. A freeze in progress counts, and so do the frames due in it:
    /// no later frame would reveal them.
    pub fn on_leave(&mut self, now_us: u64) {
        self.left_us = Some(now_us);
        let freeze = self.last_arrival_us.and_then(|before_us| self.gap(before_us, now_us));
        if let Some(freeze) = freeze {
            let arrivals = freeze / self.interval_us.max(1);
            self.counts.lost += arrivals * self.interval_us / self.frame_interval_us.max(1);
        }
    }

    /// The counters so far; frames missing now count as lost.
    #[must_use]
    pub fn counts(&self) -> Counts {
        let missing = self.window.map_or(0, |window| u64::from(window.seen.count_zeros()));
        Counts { lost: self.counts.lost + missing, ..self.counts }
    }

    /// Whether no frame arrived although the viewer stayed long enough.
    fn is_without_frames(&self) -> bool {
        let stayed = self.requested_us.zip(self.left_us).map(|(from, to)| to.saturating_sub(from));
        !self.has_frames() && stayed.is_none_or(|stayed| stayed >= STAY_MIN_US)
    }

    /// Time from joining to the first frame, in microseconds.
    #[must_use]
    pub fn startup_us(&self) -> Option<u64> {
        self.startup_us
    }
}

/// Totals of many viewers.
#[derive(Debug, Clone, Default)]
pub struct Totals {
    /// Number of viewers.
    pub viewers: u64,
    /// Viewers that never received a frame, although they stayed a second or were disconnected.
    pub without_frames: u64,
    /// Viewers that froze at least once.
    pub frozen_viewers: u64,
    /// Viewers that lost at least one frame.
    pub losing_viewers: u64,
    /// Their counters, added up.
    pub counts: Counts,
    /// Latency of every frame.
    pub latency: Histogram,
    /// Start-up time of every viewer that received a frame.
    pub startup: Histogram,
    /// Mean latency per viewer: shows whether some are worse off than others.
    pub viewer_latency: Histogram,
}

impl Totals {
    /// Starts the measurement: resets everything but the number of viewers and their start-up
    /// times.
    pub fn begin(&mut self) {
        let before = std::mem::take(self);
        *self = Self {
            viewers: before.viewers,
            without_frames: before.without_frames,
            startup: before.startup,
            ..Self::default()
        };
    }

    /// Adds a viewer.
    pub fn add(&mut self, meter: &Meter) {
        let counts = meter.counts();
        self.viewers += 1;
        self.without_frames += u64::from(meter.is_without_frames());
        self.frozen_viewers += u64::from(counts.freezes > 0);
        self.losing_viewers += u64::from(counts.lost > 0);
        self.counts.add(&counts);
        self.latency.merge(&meter.latency);
        if let Some(startup) = meter.startup_us {
            self.startup.record(startup);
        }
        if meter.latency.count() > 0 {
            self.viewer_latency.record((meter.latency.percentiles().mean_ms * 1_000.0) as u64);
        }
    }

    /// Percentiles of frame latency.
    #[must_use]
    pub fn latency(&self) -> Percentiles {
        self.latency.percentiles()
    }

    /// Percentiles of the viewers' start-up times.
    #[must_use]
    pub fn startup(&self) -> Percentiles {
        self.startup.percentiles()
    }

    /// Share of the expected frames that were lost, 0 to 1; `None` if no frames were identified.
    #[must_use]
    pub fn loss(&self) -> Option<f64> {
        let expected = self.counts.frames + self.counts.lost;
        (expected > 0).then(|| self.counts.lost as f64 / expected as f64)
    }
}

#[cfg(test)]
mod tests;
