//! Numbers the packets to a viewer, and sums up its feedback on them in short intervals.

use std::collections::VecDeque;

use crate::repair::LossSample;

/// The length of an interval on the viewer's clock.
const INTERVAL_MICROS: i64 = 100_000;
/// Intervals that are kept.
pub(super) const INTERVALS: usize = 5;
/// After this long without an arrival, the intervals and the losses describe an outage, not the link.
const OUTAGE_MICROS: i64 = 300_000;
/// Maximum packets that await feedback.
const UNREPORTED_MAX: usize = 4_096;

/// The packets that arrived in an interval, and those lost between them.
#[derive(Clone, Copy, Debug)]
pub(super) struct Interval {
    start: i64,
    /// The arrival that began the next interval.
    end: i64,
    bytes: u32,
    pub(super) arrived: u32,
    pub(super) lost: u32,
    /// The shortest one-way delay in microseconds, plus the offset between the clocks.
    pub(super) delay: i64,
}

/// Bits per second that arrived in consecutive intervals.
pub(super) fn bitrate(intervals: &[Interval]) -> f64 {
    let bytes: f64 = intervals.iter().map(|it| f64::from(it.bytes)).sum();
    let micros: i64 = intervals.iter().map(|it| it.end - it.start).sum();
    bytes * 8e6 / micros.max(1) as f64
}

/// The share of lost packets.
pub(super) fn loss(intervals: &[Interval]) -> f64 {
    let (lost, arrived) =
        intervals.iter().fold((0, 0), |sum, it| (sum.0 + it.lost, sum.1 + it.arrived));
    f64::from(lost) / f64::from((lost + arrived).max(1))
}

/// The delay that every packet had: the standing queue, without jitter and bursts.
pub(super) fn standing_delay(intervals: &[Interval]) -> i64 {
    intervals.iter().map(|it| it.delay).min().unwrap_or(0)
}

struct Unreported {
    micros: i64,
    bytes: u32,
    is_audio: bool,
}

/// The sent packets, and the newest intervals.
#[derive(Default)]
pub(super) struct History {
    /// The packets before `next`.
    unreported: VecDeque<Unreported>,
    /// The number of the next packet.
    pub(super) next: u64,
    counted_from: u64,
    /// Losses since the last arrival, and those of audio among them.
    lost: u32,
    audio_lost: u8,
    /// What was reported since this was last taken, without outages.
    pub(super) sample: LossSample,
    last_arrival: i64,
    open: Option<Interval>,
    /// Oldest first.
    pub(super) intervals: Vec<Interval>,
}

impl History {
    /// Records a packet, and returns its number.
    pub(super) fn sent(&mut self, micros: i64, bytes: u32, is_audio: bool) -> u16 {
        if self.unreported.len() == UNREPORTED_MAX {
            self.unreported.pop_front();
        }
        self.unreported.push_back(Unreported { micros, bytes, is_audio });
        self.next += 1;
        (self.next - 1) as u16
    }

    /// The number of the oldest packet without feedback.
    pub(super) fn first_unreported(&self) -> u64 {
        self.next - self.unreported.len() as u64
    }

    /// When that packet was sent.
    pub(super) fn oldest_unreported_micros(&self) -> Option<i64> {
        self.unreported.front().map(|packet| packet.micros)
    }

    /// Starts anew: no interval has a packet that was sent so far.
    pub(super) fn restart(&mut self) {
        (self.counted_from, self.lost, self.audio_lost, self.open) = (self.next, 0, 0, None);
        self.intervals.clear();
    }

    /// Takes a packet's arrival time on the viewer's clock, or its loss. Returns whether that completes
    /// an interval.
    pub(super) fn reported(&mut self, number: u64, arrival: Option<i64>) -> bool {
        let skipped = number.checked_sub(self.first_unreported()).filter(|_| number < self.next);
        let packet =
            skipped.and_then(|skipped| self.unreported.drain(..=skipped as usize).next_back());
        let Some(packet) = packet.filter(|_| number >= self.counted_from) else {
            return false;
        };
        let Some(arrival) = arrival else {
            self.lost = self.lost.saturating_add(1).min(UNREPORTED_MAX as u32);
            self.audio_lost = self.audio_lost.saturating_add(packet.is_audio.into());
            return false;
        };
        if (arrival - std::mem::replace(&mut self.last_arrival, arrival)).abs() > OUTAGE_MICROS {
            (self.open, self.lost, self.audio_lost) = (None, 0, 0);
            self.intervals.clear();
        }
        self.sample.packets += 1 + self.lost;
        self.sample.lost += self.lost;
        self.sample.audio_burst = self.sample.audio_burst.max(std::mem::take(&mut self.audio_lost));
        let is_over = |open: &mut Interval| arrival - open.start >= INTERVAL_MICROS;
        let complete = self.open.take_if(is_over);
        if let Some(complete) = complete {
            self.intervals.drain(..self.intervals.len().saturating_sub(INTERVALS - 1));
            self.intervals.push(Interval { end: arrival, ..complete });
        }
        let delay = arrival - packet.micros;
        let new = Interval { start: arrival, end: arrival, bytes: 0, arrived: 0, lost: 0, delay };
        let open = self.open.get_or_insert(new);
        // The limits keep sums in range if a viewer's clock stands still.
        open.bytes = open.bytes.saturating_add(packet.bytes);
        open.arrived = (open.arrived + 1).min(u16::MAX.into());
        open.lost = (open.lost + std::mem::take(&mut self.lost)).min(u16::MAX.into());
        open.delay = open.delay.min(delay);
        complete.is_some()
    }
}
