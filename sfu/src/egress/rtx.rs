//! Recently sent video packets, kept for retransmission. Entries reference the payloads that all viewers
//! share, so they cost a few bytes per frame and copy no media.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::packetize::LocalPackets;

/// Initial and maximum retransmission budget: about one keyframe.
const BUDGET_MAX_BYTES: i64 = 256 << 10;
/// How many of the last ranges padding is taken from.
const PADDING_CHOICES: usize = 16;

/// Limits of duplicate NACK suppression: packets tracked, and the highest round-trip time that is
/// trusted, since the viewer controls that figure.
const IN_FLIGHT_MAX: usize = 256;
const ROUND_TRIP_MAX: Duration = Duration::from_millis(500);

/// A range of one frame's packets with consecutive sequence numbers.
#[derive(Clone, Debug)]
pub(crate) struct SentRange {
    /// Extended sequence number of the first packet.
    pub(crate) first: u64,
    /// All packets of the frame; `from` and `count` select the range.
    pub(crate) packets: Arc<LocalPackets>,
    pub(crate) from: usize,
    pub(crate) count: usize,
    /// RTP timestamp.
    pub(crate) time: u32,
    pub(crate) mode: Retransmission,
    /// When it was sent.
    pub(crate) at: Instant,
}

/// How packets are retransmitted.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Retransmission {
    /// In an RTX stream with its own SSRC and payload type (RFC 4588 §4).
    Rtx { payload_type: u8 },
    /// As identical copies, for a viewer without RTX. Different content must never be encrypted
    /// under a used sequence number.
    Identical(HeaderFields),
}

/// Header fields that are the same within a range but can vary within a stream.
#[derive(Clone, Copy, Debug)]
pub(crate) struct HeaderFields {
    pub(crate) payload_type: u8,
    /// Whether the MID extension is present.
    pub(crate) mid: bool,
    /// Id and value of the playout-delay extension.
    pub(crate) playout_delay: Option<(u8, super::playout_delay::PlayoutDelay)>,
}

/// The retransmission buffer of one track of a viewer.
#[derive(Debug)]
pub(crate) struct RtxBuffer {
    ranges: VecDeque<SentRange>,
    /// Packets retransmitted within the last round trip, oldest first.
    in_flight: VecDeque<(u64, Instant)>,
    packets: usize,
    packets_max: usize,
    age_max: Duration,
    /// Bytes that may be retransmitted; grows by `ratio` of the bytes sent.
    budget: i64,
    ratio: f32,
}

impl RtxBuffer {
    /// A buffer of at most `packets_max` packets no older than `age_max`. The fraction `ratio` of
    /// the bytes sent may be retransmitted.
    pub(crate) fn new(packets_max: usize, age_max: Duration, ratio: f32) -> Self {
        Self {
            ranges: VecDeque::new(),
            in_flight: VecDeque::new(),
            packets: 0,
            packets_max,
            age_max,
            budget: BUDGET_MAX_BYTES,
            ratio,
        }
    }

    pub(crate) fn set_ratio(&mut self, ratio: f32) {
        self.ratio = ratio;
    }

    /// The largest of the last few packets, to send again as padding.
    pub(crate) fn padding(&self) -> Option<(SentRange, usize, u64)> {
        let size = |range: &&SentRange| range.packets.payloads.get(range.from).map(|it| it.len());
        let range = self.ranges.iter().rev().take(PADDING_CHOICES).max_by_key(size)?;
        Some((range.clone(), range.from, range.first))
    }

    /// Records packets that were just sent.
    pub(crate) fn record(&mut self, range: SentRange, bytes: usize) {
        let earned = (bytes as f32 * self.ratio) as i64;
        self.budget = self.budget.saturating_add(earned).min(BUDGET_MAX_BYTES);
        self.expire(range.at);
        self.packets += range.count;
        self.ranges.push_back(range);
        while self.packets > self.packets_max && self.drop_oldest() {}
    }

    /// Charges a second copy of a retransmission, if that leaves half of the budget for first ones.
    pub(crate) fn charge_copy(&mut self, bytes: u64) -> bool {
        let has_budget = self.budget > BUDGET_MAX_BYTES / 2;
        if has_budget {
            self.budget -= bytes.cast_signed();
        }
        has_budget
    }

    pub(crate) fn clear(&mut self) {
        while self.drop_oldest() {}
    }

    fn expire(&mut self, now: Instant) {
        while self.ranges.front().is_some_and(|s| s.at + self.age_max < now) {
            self.drop_oldest();
        }
    }

    fn drop_oldest(&mut self) -> bool {
        let oldest = self.ranges.pop_front();
        self.packets -= oldest.as_ref().map_or(0, |range| range.count);
        oldest.is_some()
    }

    /// Looks up a packet to retransmit and charges the budget. Returns its range, its index in the
    /// frame and its extended sequence number. `None` if the packet is unknown or expired, if a
    /// retransmission may still be in flight (viewers repeat NACKs within a round trip), or if the
    /// budget is exhausted.
    pub(crate) fn take(
        &mut self,
        sequence: u16,
        now: Instant,
        round_trip: Duration,
    ) -> Option<(SentRange, usize, u64)> {
        self.expire(now);
        let round_trip = round_trip.min(ROUND_TRIP_MAX);
        while self.in_flight.front().is_some_and(|(_, at)| *at + round_trip <= now) {
            self.in_flight.pop_front();
        }
        let newest = self.ranges.back()?;
        let newest = newest.first + newest.count.saturating_sub(1) as u64;
        // Extend to the most recent sequence number with these low 16 bits.
        let sequence = newest.checked_sub(u64::from((newest as u16).wrapping_sub(sequence)))?;
        let at = self.ranges.partition_point(|range| range.first <= sequence);
        let range = self.ranges.get(at.checked_sub(1)?)?;
        let offset = usize::try_from(sequence - range.first).ok()?;
        if offset >= range.count {
            return None;
        }
        let index = range.from + offset;
        let bytes = range.packets.payloads.get(index)?.len();
        if self.budget < 0 || self.in_flight.iter().any(|(known, _)| *known == sequence) {
            return None;
        }
        self.budget -= i64::try_from(bytes).unwrap_or(i64::MAX);
        if !round_trip.is_zero() && self.in_flight.len() < IN_FLIGHT_MAX {
            self.in_flight.push_back((sequence, now));
        }
        Some((range.clone(), index, sequence))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::packetize::Packets;

    const SECOND: Duration = Duration::from_secs(1);

    fn start() -> Instant {
        #[allow(clippy::disallowed_methods, reason = "an origin for virtual time")]
        Instant::now()
    }

    fn range(first: u64, count: usize, at: Instant) -> SentRange {
        let payloads = (0..count).map(|i| Arc::from(vec![i as u8; 1_000])).collect();
        let packets = LocalPackets::new(Arc::new(Packets::of(payloads)));
        SentRange {
            first,
            packets,
            from: 0,
            count,
            time: 0,
            mode: Retransmission::Rtx { payload_type: 97 },
            at,
        }
    }

    #[test]
    fn a_packet_is_found_by_its_low_bits_across_their_wrap() {
        let now = start();
        let mut rtx_buffer = RtxBuffer::new(512, SECOND, 0.15);
        rtx_buffer.record(range(65_530, 4, now), 4_000);
        rtx_buffer.record(range(65_534, 4, now), 4_000);
        for (sequence, found) in [
            (65_530, Some((0, 65_530))),
            (65_533, Some((3, 65_533))),
            (65_534, Some((0, 65_534))),
            (1, Some((3, 65_537))),
            (2, None),
            (65_529, None),
        ] {
            let got = rtx_buffer
                .take(sequence, now, Duration::ZERO)
                .map(|(_, index, sequence)| (index, sequence));
            assert_eq!(got, found, "{sequence}");
        }
    }

    #[test]
    fn old_packets_and_those_beyond_the_limit_are_forgotten() {
        let now = start();
        let mut rtx_buffer = RtxBuffer::new(8, SECOND, 0.15);
        rtx_buffer.record(range(0, 4, now), 0);
        rtx_buffer.record(range(4, 4, now + SECOND / 2), 0);
        assert!(rtx_buffer.take(0, now + SECOND / 2, Duration::ZERO).is_some());
        rtx_buffer.record(range(8, 4, now + SECOND / 2), 0);
        assert!(
            rtx_buffer.take(0, now + SECOND / 2, Duration::ZERO).is_none(),
            "more than eight packets"
        );
        assert!(rtx_buffer.take(4, now + SECOND, Duration::ZERO).is_some());
        assert!(
            rtx_buffer.take(4, now + 2 * SECOND, Duration::ZERO).is_none(),
            "older than a second"
        );
    }

    #[test]
    fn retransmissions_are_limited_to_a_fraction_of_the_bytes_sent() {
        let now = start();
        let mut rtx_buffer = RtxBuffer::new(512, SECOND, 0.1);
        rtx_buffer.record(range(0, 4, now), 0);
        let taken = |rtx_buffer: &mut RtxBuffer, tries: usize| {
            (0..tries).filter(|_| rtx_buffer.take(2, now, Duration::ZERO).is_some()).count()
        };
        assert!(rtx_buffer.charge_copy(1_000));
        assert_eq!(taken(&mut rtx_buffer, 140), 140);
        assert!(!rtx_buffer.charge_copy(1_000), "second copies get only half of it");
        assert_eq!(taken(&mut rtx_buffer, 10_000), 122, "the rest of the initial budget");
        assert_eq!(taken(&mut rtx_buffer, 10), 0);
        rtx_buffer.record(range(4, 4, now), 50_000);
        assert!((4..=6).contains(&taken(&mut rtx_buffer, 100)), "then a tenth of what is sent");
    }

    #[test]
    fn a_packet_is_retransmitted_at_most_once_per_round_trip() {
        let (now, round_trip) = (start(), SECOND / 4);
        let mut rtx_buffer = RtxBuffer::new(8, SECOND, 0.15);
        rtx_buffer.record(range(0, 4, now), 0);
        let nacks = [0, 100, 200, 300, 400].map(|ms| now + Duration::from_millis(ms));
        let resent = nacks.map(|at| rtx_buffer.take(2, at, round_trip).is_some());
        assert_eq!(resent, [true, false, false, true, false]);
    }
}
