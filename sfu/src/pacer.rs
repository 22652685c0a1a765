//! Paces the packets to one viewer with a token bucket.

use std::time::{Duration, Instant};

/// Default pacing rate. It exceeds any stream's bitrate, so it only spreads out large keyframes,
/// which would otherwise overflow queues on the path.
const BYTES_PER_SECOND: u64 = 12_500_000;
/// A backlog is sent at this multiple of its bitrate. A link that carries the stream has some
/// headroom, and little more is known before the first receiver reports.
const CATCH_UP: u64 = 4;
/// Maximum time to send a backlog of any length, because audio is already live.
const CATCH_UP_MS: u64 = 1_500;
/// Minimum rate for a backlog, in bytes per second: with static video it is mostly one keyframe.
const CATCH_UP_MIN: u64 = 1_000_000;
/// On a limited link: the longest burst, the longest burst of retransmissions, and the longest queue
/// of video.
const LIMITED_BURST_MS: u64 = 20;
const RESEND_MS: u64 = 100;
const QUEUE_MS: u64 = 700;
/// Maximum burst: browsers' socket buffers hold 64 KiB.
const BURST_BYTES: i64 = 40 << 10;
/// Budget needed before sending resumes, about 1 ms worth, so that packets go out in batches.
const QUANTUM_BYTES: i64 = 12 << 10;

const _: () = assert!(QUANTUM_BYTES < BURST_BYTES);

/// A token bucket of bytes.
pub(crate) struct Pacer {
    /// Bytes that may be sent now.
    pub(crate) budget: i64,
    at: Instant,
    /// Bytes per second, and when a reduced rate expires.
    rate: u64,
    until: Option<Instant>,
    limit: Option<u64>,
}

impl Pacer {
    /// A full bucket.
    pub(crate) fn new(now: Instant) -> Self {
        Self { budget: BURST_BYTES, at: now, rate: BYTES_PER_SECOND, until: None, limit: None }
    }

    /// Sets the rate for a backlog of `bytes` that covers `span` of media time.
    pub(crate) fn catch_up(&mut self, bytes: usize, span: Duration) {
        let micros = span.as_micros().max(1);
        let rate = (bytes as u128).saturating_mul((CATCH_UP * 1_000_000).into()) / micros;
        let in_time = (bytes as u64).saturating_mul(1_000) / CATCH_UP_MS;
        let rate = u64::try_from(rate).unwrap_or(u64::MAX).max(in_time);
        self.rate = rate.clamp(CATCH_UP_MIN, BYTES_PER_SECOND);
        // Limit the duration: new frames may have a much higher bitrate than the backlog.
        let micros = (bytes as u64).saturating_mul(2_000_000) / self.rate;
        self.until = Some(self.at + Duration::from_micros(micros));
    }

    /// Sets the bytes per second that the link carries, if it has shown a limit.
    pub(crate) fn set_limit(&mut self, limit: Option<u64>) {
        self.limit = limit.map(|limit| limit.max(1));
    }

    pub(crate) fn is_limited(&self) -> bool {
        self.limit.is_some()
    }

    /// Whether a retransmission may be sent now, ahead of queued video.
    pub(crate) fn allows_resend(&self) -> bool {
        self.limit.is_none_or(|limit| self.budget > -((limit * RESEND_MS / 1_000) as i64))
    }

    /// Counts a retransmission. Only a limited link delays video for it.
    pub(crate) fn resent(&mut self, bytes: u64) {
        self.budget -= self.limit.map_or(0, |_| bytes.cast_signed());
    }

    /// Whether sending `bytes` within the limit takes so long that frames must be dropped.
    pub(crate) fn is_overloaded_by(&self, bytes: impl FnOnce() -> usize) -> bool {
        self.limit.is_some_and(|limit| bytes() as u64 > limit * QUEUE_MS / 1_000)
    }

    /// Bytes per second, and the longest burst.
    fn bucket(&self) -> (u64, i64) {
        let Some(limit) = self.limit else { return (self.rate, BURST_BYTES) };
        (self.rate.min(limit), ((limit * LIMITED_BURST_MS / 1_000) as i64).clamp(1, BURST_BYTES))
    }

    /// The time of the last [`Self::refill`].
    pub(crate) fn refilled_at(&self) -> Instant {
        self.at
    }

    /// Restores the default rate.
    pub(crate) fn caught_up(&mut self) {
        (self.rate, self.until) = (BYTES_PER_SECOND, None);
    }

    pub(crate) fn refill(&mut self, now: Instant) {
        let micros = now.saturating_duration_since(self.at).as_micros();
        let (rate, burst) = self.bucket();
        let bytes = micros.saturating_mul(u128::from(rate)) / 1_000_000;
        let bytes = i64::try_from(bytes).unwrap_or(i64::MAX);
        self.budget = self.budget.saturating_add(bytes).min(burst);
        self.at = self.at.max(now);
        if self.until.is_some_and(|until| now >= until) {
            self.caught_up();
        }
    }

    /// When sending may resume.
    pub(crate) fn ready(&self) -> Instant {
        let (rate, burst) = self.bucket();
        let missing = QUANTUM_BYTES.min(burst / 2 + 1).saturating_sub(self.budget);
        let missing = u64::try_from(missing).unwrap_or_default();
        self.at + Duration::from_micros(missing.saturating_mul(1_000_000) / rate)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The time it takes to send `bytes`.
    fn time_to_send(pacer: &mut Pacer, bytes: i64, start: Instant) -> Duration {
        let (mut now, mut sent) = (start, 0);
        while sent < bytes {
            pacer.refill(now);
            while pacer.budget > 0 {
                pacer.budget -= 1_200;
                sent += 1_200;
            }
            now = pacer.ready().max(now + Duration::from_micros(1));
        }
        now - start
    }

    #[test]
    fn a_burst_is_sent_at_once_and_the_rest_at_the_rate() {
        #[allow(clippy::disallowed_methods, reason = "an origin for virtual time")]
        let start = Instant::now();
        let mut pacer = Pacer::new(start);
        let took = time_to_send(&mut pacer, 1_000_000, start);
        let expected = Duration::from_micros((1_000_000 - 40_960) * 2 / 25);
        assert!(took.abs_diff(expected) < Duration::from_millis(2), "{took:?} for {expected:?}");
    }

    #[test]
    fn a_backlog_is_sent_at_a_multiple_of_its_bitrate() {
        #[allow(clippy::disallowed_methods, reason = "an origin for virtual time")]
        let start = Instant::now();
        // Two seconds at 5 Mb/s.
        let mut pacer = Pacer::new(start);
        pacer.catch_up(1_250_000, Duration::from_secs(2));
        let took = time_to_send(&mut pacer, 1_250_000, start).as_millis();
        assert!((470..=500).contains(&took), "{took} ms");
        // A keyframe and ten seconds of static video.
        let mut pacer = Pacer::new(start);
        pacer.catch_up(100_000, Duration::from_secs(10));
        let took = time_to_send(&mut pacer, 100_000, start).as_millis();
        assert!((55..=85).contains(&took), "{took} ms");
        pacer.refill(start + Duration::from_secs(1));
        assert_eq!(pacer.rate, BYTES_PER_SECOND, "the reduced rate expires");
        pacer.set_limit(Some(50_000));
        let took = time_to_send(&mut pacer, 100_000, start + Duration::from_secs(1)).as_millis();
        assert!((1_950..=2_050).contains(&took), "{took} ms on a limited link");
        // A backlog of one frame is sent at the default rate.
        pacer.catch_up(100_000, Duration::ZERO);
        assert_eq!(pacer.rate, BYTES_PER_SECOND);
    }
}
