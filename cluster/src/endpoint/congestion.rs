//! A congestion controller for live media between nodes.
//!
//! Long paths lose packets without being congested. Loss-based controllers slow down with the
//! square root of the loss rate, to 1.7 Mbit/s at 1 % and 80 ms, so isolated losses are ignored
//! here. A path counts as congested when a round trip loses more than one packet in [`LOSS_SHARE`],
//! when packets are ECN-marked, or when even the fastest packet of a round trip was queued. The
//! window then shrinks by 30 % per round trip until that ends. It grows only while it is used, and
//! by its square root, so that connections on one path converge to equal shares.

use std::any::Any;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quinn::congestion::{Controller, ControllerFactory};
use quinn_proto::RttEstimator;

/// Initial window: a frame or two at once, and no more than web servers start with.
const INITIAL_WINDOW: u64 = 32 * 1_200;
/// Minimum window in packets. With fewer, a recovered path would not be noticed before a stream is
/// abandoned.
const PACKETS_MIN: u64 = 10;
/// One packet in this many may be lost without indicating congestion.
const LOSS_SHARE: u64 = 12;
/// Additional losses tolerated per round trip, since small samples vary.
const LOSS_CHANCE_PACKETS: u64 = 3;
/// Minimum queuing delay that counts; less is caused by bursts, busy nodes and delayed ACKs.
const QUEUE_MIN: Duration = Duration::from_millis(25);
/// On a long path the threshold is a quarter of the RTT, about what one reduction removes.
const QUEUE_SHARE: u32 = 4;
/// After this many reductions a queue caused by this connection would have shrunk, even though the
/// first one shows only a round trip later.
const STEPS_MAX: u32 = 4;
/// Minimum duration of a measurement round.
const ROUND_MIN: Duration = Duration::from_millis(20);
/// The minimum RTT is remembered for one to two times this long, because paths change.
const MIN_RTT_PERIOD: Duration = Duration::from_secs(15);

/// Creates a controller for each connection.
#[derive(Debug, Clone, Copy)]
pub(super) struct LiveConfig {
    /// Maximum window: the peer's receive window.
    pub(super) window_max: u64,
}

impl ControllerFactory for LiveConfig {
    fn build(self: Arc<Self>, now: Instant, current_mtu: u16) -> Box<dyn Controller> {
        Box::new(LiveController::new(self.window_max, now, current_mtu))
    }
}

/// Measurements of one round, which ends when a packet sent after its start is acknowledged.
#[derive(Debug, Clone, Copy)]
struct Round {
    began: Instant,
    /// The minimum RTT.
    min_rtt: Duration,
    acked: u64,
    lost: u64,
    /// Maximum bytes in flight.
    used: u64,
    marked: bool,
    is_over: bool,
}

impl Round {
    fn new(began: Instant) -> Self {
        let (min_rtt, is_over) = (Duration::MAX, false);
        Self { began, min_rtt, acked: 0, lost: 0, used: 0, marked: false, is_over }
    }
}

/// The reductions since congestion was detected.
#[derive(Debug, Clone, Copy)]
struct Backoff {
    /// The queuing delay at that time.
    queue: Duration,
    steps: u32,
}

/// The controller of one connection.
#[derive(Debug, Clone)]
pub(super) struct LiveController {
    window: u64,
    window_max: u64,
    mtu: u64,
    /// Slow start: the window doubles every round trip.
    slow_start: bool,
    round: Round,
    /// Bytes acknowledged in the current batch of ACKs.
    batch: u64,
    /// The minimum RTT of the current and the previous period, and the current period's start.
    min_rtt: (Duration, Duration, Instant),
    backoff: Option<Backoff>,
}

impl LiveController {
    fn new(window_max: u64, now: Instant, mtu: u16) -> Self {
        Self {
            window: INITIAL_WINDOW,
            window_max,
            mtu: mtu.into(),
            slow_start: true,
            round: Round::new(now),
            batch: 0,
            min_rtt: (Duration::MAX, Duration::MAX, now),
            backoff: None,
        }
    }

    fn acked(&mut self, now: Instant, sent: Instant, bytes: u64) {
        let rtt = now.saturating_duration_since(sent);
        self.round.min_rtt = self.round.min_rtt.min(rtt);
        self.min_rtt.0 = self.min_rtt.0.min(rtt);
        self.round.acked += bytes;
        self.batch += bytes;
        self.round.is_over |= sent >= self.round.began;
    }

    /// Ends a batch of ACKs, with `in_flight` bytes still outstanding.
    fn end_acks(&mut self, now: Instant, in_flight: u64) {
        let batch = std::mem::take(&mut self.batch);
        let used = in_flight + batch;
        self.round.used = self.round.used.max(used);
        if self.backoff.is_none() && self.is_used(used) {
            let step = if self.slow_start { batch } else { self.step(batch) };
            self.set(self.window.saturating_add(step));
        }
        if self.round.is_over && now.saturating_duration_since(self.round.began) >= ROUND_MIN {
            self.end_round();
            self.round = Round::new(now);
            if now.saturating_duration_since(self.min_rtt.2) >= MIN_RTT_PERIOD {
                self.min_rtt = (Duration::MAX, self.min_rtt.0, now);
            }
        }
    }

    /// Whether at least half of the window is in use.
    fn is_used(&self, used: u64) -> bool {
        used.saturating_mul(2) >= self.window
    }

    /// Window growth for `acked` bytes: per round trip, the square root of the window in packets.
    fn step(&self, acked: u64) -> u64 {
        acked.saturating_mul((self.window * self.mtu).isqrt()) / self.window
    }

    fn set(&mut self, window: u64) {
        self.window = window.min(self.window_max).max(PACKETS_MIN * self.mtu);
    }

    fn end_round(&mut self) {
        let Round { min_rtt, acked, lost, used, marked, .. } = self.round;
        let base = self.min_rtt.0.min(self.min_rtt.1);
        let queue = min_rtt.saturating_sub(base);
        let long = QUEUE_MIN.max(base / QUEUE_SHARE);
        let loses = lost > (acked + lost) / LOSS_SHARE + LOSS_CHANCE_PACKETS * self.mtu;
        // Once reducing, continue until the queue is drained: other connections need an empty queue
        // to measure their minimum RTT.
        let enough = if self.backoff.is_some() { long / 4 } else { long };
        let queues = queue > enough && self.is_used(used);
        if !(loses || marked || queues) {
            self.backoff = None;
            return;
        }
        self.slow_start = false;
        let backoff = self.backoff.get_or_insert(Backoff { queue, steps: 0 });
        backoff.steps += 1;
        let stays = backoff.steps > STEPS_MAX && queue > backoff.queue / 4 * 3;
        if stays && !loses && !marked {
            // The queue is not ours: other traffic fills the path, or the path has become longer.
            (self.min_rtt.0, self.min_rtt.1, self.backoff) = (min_rtt, min_rtt, None);
            return;
        }
        self.set(self.window / 10 * 7);
    }

    fn lost(&mut self, bytes: u64, persistent: bool) {
        self.round.lost += bytes;
        self.round.marked |= bytes == 0;
        if persistent {
            self.set(0);
            (self.slow_start, self.backoff) = (true, None);
        }
    }
}

impl Controller for LiveController {
    fn on_ack(&mut self, now: Instant, sent: Instant, bytes: u64, _: bool, _: &RttEstimator) {
        self.acked(now, sent, bytes);
    }

    fn on_end_acks(&mut self, now: Instant, in_flight: u64, _: bool, _: Option<u64>) {
        self.end_acks(now, in_flight);
    }

    fn on_congestion_event(
        &mut self,
        _: Instant,
        _: Instant,
        is_persistent_congestion: bool,
        lost_bytes: u64,
    ) {
        self.lost(lost_bytes, is_persistent_congestion);
    }

    fn on_mtu_update(&mut self, new_mtu: u16) {
        self.mtu = new_mtu.into();
        self.set(self.window);
    }

    fn window(&self) -> u64 {
        self.window
    }

    fn clone_box(&self) -> Box<dyn Controller> {
        Box::new(self.clone())
    }

    fn initial_window(&self) -> u64 {
        INITIAL_WINDOW
    }

    fn into_any(self: Box<Self>) -> Box<dyn Any> {
        self
    }
}

#[cfg(test)]
mod tests;
