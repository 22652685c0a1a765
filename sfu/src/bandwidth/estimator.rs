//! Estimates what a viewer's link carries: down at once when it congests, up after a probe.
//!
//! A link has no estimate until it congests. Then the estimate is a little below the bitrate that
//! arrived, so it leaves room to repair what the link loses. Layers have fixed bitrates, so only padding can show that there is room for more. See
//! `docs/decisions/0007-own-bandwidth-estimate.md`.

use std::time::{Duration, Instant};

use super::history::{History, INTERVALS, bitrate, loss, standing_delay};
use crate::repair::LossSample;

/// The share of a link's capacity to use, so that its queue drains.
const USABLE: f64 = 0.85;
/// Video is paced to this multiple of the estimate, which is just below the capacity.
const PACE: f64 = 1.1;
/// Packets are this much larger than their payload.
const OVERHEAD: f64 = 1.07;
const VIDEO_MIN_BPS: f64 = 50e3;

/// A standing queue that grows by this much is congestion.
const QUEUE_MICROS: i64 = 150_000;
/// So is this much more loss than usual behind this much queue.
const QUEUED_LOSS: (f64, i64) = (0.05, 25_000);
/// A policer has no queue. It shows by this much more loss than usual in each of this many intervals,
/// which bursts of loss do not keep up.
const POLICED_LOSS: (f64, u8) = (0.25, 8);
/// The usual loss varies up to this multiple in half a second.
const LOSS_SPREAD: f64 = 2.0;
/// Loss that stays above this calls for a smaller layer: repair no longer suffices, or is the cause.
const USUAL_LOSS_MAX: f64 = 0.33;
/// The weight of a packet in the usual loss, and at most that of an interval: it follows the last
/// several seconds.
const LOSS_WEIGHT: f64 = 0.0006;
const LOSS_WEIGHT_MAX: f64 = 0.04;
/// The share of a limited link that audio may take with its redundancy, and its packets per second.
const AUDIO_SHARE: f64 = 0.4;
const AUDIO_PACKET_RATE: f64 = 50.0;
/// The lowest delay rises by this much per interval, to follow clock drift and route changes.
const DRIFT_MICROS: i64 = 100;
/// A greater change of the delay is a step of the viewer's clock.
const CLOCK_STEP_MICROS: i64 = 10_000_000;
/// Video almost stops while feedback takes this many microseconds, for at most this long after a
/// decrease. A deep queue would otherwise delay the stream for half a minute.
const DRAIN: (i64, Duration) = (800_000, Duration::from_secs(6));

const PROBE_DURATION: Duration = Duration::from_millis(700);
/// Maximum time from a probe's start to its last feedback.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);
/// The interval at which padding is sent.
const PROBE_STEP: Duration = Duration::from_millis(20);
/// A probe's multiple of the estimate, by the number of successes in a row. The first barely exceeds
/// the last known capacity, so that it cannot harm the audio.
const PROBE_GROWTH: [f64; 4] = [1.35, 1.45, 1.7, 2.0];
/// A probe fails at this much more delay, or at this much loss above twice the usual.
const PROBE_QUEUE_MICROS: i64 = 40_000;
const PROBE_LOSS: f64 = 0.02;
/// The wait before a probe, which doubles after each failure.
const PROBE_WAIT: (Duration, Duration) = (Duration::from_secs(2), Duration::from_secs(8));
/// A link that carries this multiple of the largest layer needs no estimate.
const AMPLE: f64 = 3.0;

struct Probe {
    bitrate: f64,
    start: Instant,
    bytes: f64,
    /// The standing delay before it.
    delay: i64,
    /// The first packet after it, once it has been sent.
    end: Option<u64>,
}

struct Limit {
    bitrate: f64,
    /// False if only the usual loss has set it: dropping frames would not help then.
    is_paced: bool,
    since: Instant,
    probe: Option<Probe>,
    probe_at: Instant,
    probe_wait: Duration,
    successes: usize,
}

/// One viewer's estimator.
pub(crate) struct Estimator {
    origin: Instant,
    history: History,
    /// The lowest standing delay: ever, and since the last decrease.
    floor: Option<i64>,
    base: Option<i64>,
    /// The loss while there is no queue, which sending less would not prevent.
    usual_loss: f64,
    /// Intervals in a row that look like a policer's.
    policed: u8,
    /// Bits per second, and the bytes since a time from which it is measured anew.
    audio: (f64, u32, Instant),
    limit: Option<Limit>,
}

impl Estimator {
    pub(crate) fn new(now: Instant) -> Self {
        let (history, audio) = (History::default(), (0.0, 0, now));
        Self {
            origin: now,
            history,
            floor: None,
            base: None,
            usual_loss: 0.0,
            policed: 0,
            audio,
            limit: None,
        }
    }

    /// Records a packet of `bytes` with all headers, and returns its transport-wide number.
    pub(crate) fn sent(&mut self, bytes: usize, is_audio: bool, now: Instant) -> u16 {
        let bytes = bytes as u32;
        if is_audio {
            self.audio.1 += bytes;
            let elapsed = now.saturating_duration_since(self.audio.2).as_secs_f64();
            if elapsed >= 0.5 {
                self.audio = (f64::from(self.audio.1) * 8.0 / elapsed, 0, now);
            }
        }
        if let Some(probe) = self.limit.as_mut().and_then(|limit| limit.probe.as_mut()) {
            probe.bytes += f64::from(bytes);
        }
        self.history.sent(self.micros(now), bytes, is_audio)
    }

    /// Records an audio packet that is sent again under its number.
    pub(crate) fn repeated_audio(&mut self, bytes: usize) {
        self.audio.1 += bytes as u32;
    }

    /// Whether the viewer sends the feedback that it has negotiated.
    pub(crate) fn has_feedback(&self) -> bool {
        self.floor.is_some()
    }

    fn micros(&self, now: Instant) -> i64 {
        now.saturating_duration_since(self.origin).as_micros() as i64
    }

    /// The number of the next packet, which extends those in feedback to 64 bits.
    pub(crate) fn next_number(&self) -> u64 {
        self.history.next
    }

    /// Takes feedback: packet numbers with their arrival in microseconds, if they arrived. `wanted` is
    /// the bitrate of the largest layer. Returns the loss that it shows.
    pub(crate) fn feedback(
        &mut self,
        packets: impl Iterator<Item = (u64, Option<i64>)>,
        wanted: u32,
        now: Instant,
    ) -> LossSample {
        for (number, arrival) in packets {
            if self.history.reported(number, arrival) {
                self.follow_loss();
                self.check_congestion(now);
                self.check_probe(wanted, now);
            }
        }
        self.start_probe(now);
        std::mem::take(&mut self.history.sample)
    }

    fn start_probe(&mut self, now: Instant) {
        let Some(limit) = &mut self.limit else { return };
        limit.probe.take_if(|probe| now > probe.start + PROBE_TIMEOUT);
        let recent = self.history.intervals.last().map(|last| last.delay).or(self.floor);
        if limit.probe.is_none()
            && now >= limit.probe_at
            && let Some(delay) = recent
        {
            let growth = PROBE_GROWTH[limit.successes];
            limit.probe = Some(Probe {
                bitrate: limit.bitrate * growth,
                start: now,
                bytes: 0.0,
                delay,
                end: None,
            });
        }
    }

    /// Learns from the loss of the interval that has just ended.
    fn follow_loss(&mut self) {
        let Some(newest) = self.history.intervals.last() else { return };
        let lost = loss(&[*newest]);
        let is_heavy = lost > self.usual_loss + POLICED_LOSS.0;
        self.policed = if is_heavy { self.policed.saturating_add(1) } else { 0 };
        if self.floor.is_some_and(|floor| newest.delay - floor <= QUEUED_LOSS.1)
            && self.limit.as_ref().is_none_or(|limit| limit.probe.is_none())
        {
            let packets = f64::from(newest.arrived + newest.lost);
            self.usual_loss +=
                (lost - self.usual_loss) * (packets * LOSS_WEIGHT).min(LOSS_WEIGHT_MAX);
        }
    }

    fn check_congestion(&mut self, now: Instant) {
        let intervals = &self.history.intervals[..];
        if intervals.len() < INTERVALS {
            return;
        }
        let delay = standing_delay(intervals);
        let lowest = |known: Option<i64>| {
            let known = known.filter(|known| delay - known < CLOCK_STEP_MICROS);
            known.map_or(delay, |known| delay.min(known + DRIFT_MICROS))
        };
        let (floor, base) = (lowest(self.floor), lowest(self.base));
        (self.floor, self.base) = (Some(floor), Some(base));
        // Bursts of loss are no congestion.
        let lossy = intervals.iter().filter(|it| it.lost > 0).count();
        let excess = loss(intervals) - LOSS_SPREAD * self.usual_loss;
        let is_policed = self.policed >= POLICED_LOSS.1;
        let is_queued = lossy > INTERVALS / 2 && delay - floor > QUEUED_LOSS.1;
        let is_congested =
            delay - base > QUEUE_MICROS || (is_queued && excess > QUEUED_LOSS.0) || is_policed;
        if !is_congested && self.usual_loss < USUAL_LOSS_MAX {
            return;
        }
        if is_policed {
            self.usual_loss = 0.0;
        }
        // Leaves time to see whether the smaller layer helps.
        self.usual_loss = self.usual_loss.min(USUAL_LOSS_MAX * 0.75);
        self.history.sample.is_congestion |= is_congested;
        let arrived = USABLE * bitrate(intervals);
        // Little may have arrived because little was sent.
        let bitrate = self
            .limit
            .as_ref()
            .map_or(arrived, |it| arrived.clamp(it.bitrate / 2.0, it.bitrate * 0.9));
        self.limit = Some(Limit {
            bitrate: bitrate.max(self.audio.0 + VIDEO_MIN_BPS),
            is_paced: is_congested,
            since: now,
            probe: None,
            probe_at: now + PROBE_WAIT.0,
            probe_wait: PROBE_WAIT.0,
            successes: 0,
        });
        (self.base, self.policed) = (None, 0);
        self.history.restart();
    }

    fn check_probe(&mut self, wanted: u32, now: Instant) {
        let Some(limit) = &mut self.limit else { return };
        let Some(probe) = &mut limit.probe else { return };
        let intervals = &self.history.intervals[..];
        let recent = &intervals[intervals.len().saturating_sub(3)..];
        let is_lossy = loss(intervals) > LOSS_SPREAD * self.usual_loss + PROBE_LOSS
            || self.usual_loss > USUAL_LOSS_MAX * 0.8;
        let is_over = probe.end.is_some_and(|end| self.history.first_unreported() >= end);
        if is_lossy || standing_delay(recent) - probe.delay > PROBE_QUEUE_MICROS {
            limit.probe_wait = (limit.probe_wait * 2).min(PROBE_WAIT.1);
            // Viewers on one link must not keep probing at the same time.
            let spread = (self.history.next.wrapping_mul(0x9e37_79b9) >> 8 & 0xff) as f64 / 512.0;
            limit.probe_at = now + limit.probe_wait.mul_f64(1.0 - spread);
            (limit.probe, limit.successes) = (None, 0);
        } else if is_over {
            limit.bitrate = limit.bitrate.max(USABLE * probe.bitrate.min(bitrate(intervals) * 1.1));
            (limit.probe, limit.probe_wait) = (None, PROBE_WAIT.0);
            limit.successes = (limit.successes + 1).min(PROBE_GROWTH.len() - 1);
            if limit.bitrate > AMPLE * (f64::from(wanted) + self.audio.0) {
                self.limit = None;
            }
        }
    }

    /// Bits per second of video payload that the link carries, if it has shown a limit.
    pub(crate) fn video_bitrate(&self) -> Option<u32> {
        self.limit.as_ref().map(|limit| ((limit.bitrate - self.audio.0) / OVERHEAD) as u32)
    }

    /// The size that an audio packet may have with its redundancy, if the link has shown a limit.
    pub(crate) fn audio_packet_bytes(&self) -> Option<usize> {
        let limit = self.limit.as_ref().filter(|limit| limit.is_paced)?;
        Some((limit.bitrate * AUDIO_SHARE / AUDIO_PACKET_RATE / 8.0) as usize)
    }

    /// Bytes per second to which video is paced, so that it queues here and not before the audio.
    pub(crate) fn pace(&self, now: Instant) -> Option<u64> {
        let limit = self.limit.as_ref().filter(|limit| limit.is_paced)?;
        let probed = limit.probe.as_ref().filter(|it| it.end.is_none()).map(|it| it.bitrate);
        let waited =
            self.history.oldest_unreported_micros().map_or(0, |sent| self.micros(now) - sent);
        let drains = now < limit.since + DRAIN.1 && waited > DRAIN.0;
        let bitrate = if drains { 0.0 } else { probed.unwrap_or(limit.bitrate * PACE) };
        let bitrate = bitrate / (1.0 - self.usual_loss);
        Some(((bitrate - self.audio.0).max(VIDEO_MIN_BPS) / 8.0) as u64)
    }

    /// Whether a probe needs another packet of padding now.
    pub(crate) fn needs_padding(&mut self, now: Instant) -> bool {
        let probe = self.limit.as_mut().and_then(|limit| limit.probe.as_mut());
        let Some(probe) = probe.filter(|probe| probe.end.is_none()) else { return false };
        let elapsed = now.saturating_duration_since(probe.start);
        if elapsed >= PROBE_DURATION {
            probe.end = Some(self.history.next);
        }
        let arriving = probe.bytes * 8.0 * (1.0 - self.usual_loss);
        probe.end.is_none() && arriving < probe.bitrate * elapsed.as_secs_f64()
    }

    /// The deadline for calling [`Self::needs_padding`] after a call at `last`.
    pub(crate) fn deadline(&self, last: Instant) -> Option<Instant> {
        let probe = self.limit.as_ref()?.probe.as_ref()?;
        probe.end.is_none().then(|| last + PROBE_STEP)
    }
}
