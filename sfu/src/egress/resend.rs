//! Recently sent packets, kept for retransmission. Entries reference the payloads that all viewers
//! share, so they cost a few bytes per frame and copy no media.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::packetize::Held;

/// Initial and maximum retransmission budget: about one keyframe.
const ALLOWANCE_MAX_BYTES: i64 = 256 << 10;
/// Budget ratio in keyframe-only mode, which sends few bytes.
const MORE_RATIO: f32 = 3.0;

/// Limits of duplicate NACK suppression: packets tracked, and the highest round-trip time that is
/// trusted, since the viewer controls that figure.
const AGAIN_MAX: usize = 256;
const ROUND_TRIP_MAX: Duration = Duration::from_millis(500);

/// A range of one frame's packets with consecutive sequence numbers.
#[derive(Clone, Debug)]
pub(crate) struct Stretch {
    /// Extended sequence number of the first packet.
    pub(crate) first: u64,
    /// All packets of the frame; `from` and `count` select the range.
    pub(crate) packets: Arc<Held>,
    pub(crate) from: usize,
    pub(crate) count: usize,
    /// RTP timestamp.
    pub(crate) time: u32,
    pub(crate) again: Again,
    /// When it was sent.
    pub(crate) at: Instant,
}

/// How packets are retransmitted.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Again {
    /// In an RTX stream with its own SSRC and payload type (RFC 4588 §4).
    Apart { payload_type: u8 },
    /// As identical copies, for a viewer without RTX. Different content must never be encrypted
    /// under a used sequence number.
    AsTheyWere(Form),
}

/// Header fields that are the same within a range but can vary within a stream.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Form {
    pub(crate) payload_type: u8,
    /// Whether the MID extension is present.
    pub(crate) mid: bool,
    /// Id of the playout-delay extension, if zero delay is signalled.
    pub(crate) no_delay: Option<u8>,
}

/// The retransmission buffer of one track of a viewer.
#[derive(Debug)]
pub(crate) struct Resends {
    stretches: VecDeque<Stretch>,
    /// Packets retransmitted within the last round trip, oldest first.
    again: VecDeque<(u64, Instant)>,
    packets: usize,
    packets_max: usize,
    age_max: Duration,
    /// Bytes that may be retransmitted; grows by `ratio` of the bytes sent.
    allowance: i64,
    ratio: f32,
    /// Use [`MORE_RATIO`] instead of `ratio`.
    more: bool,
}

impl Resends {
    /// A buffer of at most `packets_max` packets no older than `age_max`. The fraction `ratio` of
    /// the bytes sent may be retransmitted.
    pub(crate) fn new(packets_max: usize, age_max: Duration, ratio: f32) -> Self {
        Self {
            stretches: VecDeque::new(),
            again: VecDeque::new(),
            packets: 0,
            packets_max,
            age_max,
            allowance: ALLOWANCE_MAX_BYTES,
            ratio,
            more: false,
        }
    }

    /// Turns the larger budget of keyframe-only mode on or off.
    pub(crate) fn allow_more(&mut self, more: bool) {
        self.more = more;
        if more {
            // A link this bad has already used up its budget.
            self.allowance = ALLOWANCE_MAX_BYTES;
        }
    }

    /// Records packets that were just sent.
    pub(crate) fn record(&mut self, stretch: Stretch, bytes: usize) {
        let ratio = if self.more { MORE_RATIO } else { self.ratio };
        let earned = (bytes as f32 * ratio) as i64;
        self.allowance = self.allowance.saturating_add(earned).min(ALLOWANCE_MAX_BYTES);
        self.expire(stretch.at);
        self.packets += stretch.count;
        self.stretches.push_back(stretch);
        while self.packets > self.packets_max && self.drop_oldest() {}
    }

    fn expire(&mut self, now: Instant) {
        while self.stretches.front().is_some_and(|s| s.at + self.age_max < now) {
            self.drop_oldest();
        }
    }

    fn drop_oldest(&mut self) -> bool {
        let oldest = self.stretches.pop_front();
        self.packets -= oldest.as_ref().map_or(0, |stretch| stretch.count);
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
    ) -> Option<(Stretch, usize, u64)> {
        self.expire(now);
        let round_trip = round_trip.min(ROUND_TRIP_MAX);
        while self.again.front().is_some_and(|(_, at)| *at + round_trip <= now) {
            self.again.pop_front();
        }
        let newest = self.stretches.back()?;
        let newest = newest.first + newest.count.saturating_sub(1) as u64;
        // Extend to the most recent sequence number with these low 16 bits.
        let sequence = newest.checked_sub(u64::from((newest as u16).wrapping_sub(sequence)))?;
        let at = self.stretches.partition_point(|stretch| stretch.first <= sequence);
        let stretch = self.stretches.get(at.checked_sub(1)?)?;
        let offset = usize::try_from(sequence - stretch.first).ok()?;
        if offset >= stretch.count {
            return None;
        }
        let place = stretch.from + offset;
        let bytes = stretch.packets.payloads.get(place)?.len();
        if self.allowance < 0 || self.again.iter().any(|(known, _)| *known == sequence) {
            return None;
        }
        self.allowance -= i64::try_from(bytes).unwrap_or(i64::MAX);
        if !round_trip.is_zero() && self.again.len() < AGAIN_MAX {
            self.again.push_back((sequence, now));
        }
        Some((stretch.clone(), place, sequence))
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

    fn stretch(first: u64, count: usize, at: Instant) -> Stretch {
        let payloads = (0..count).map(|i| Arc::from(vec![i as u8; 1_000])).collect();
        let packets = Held::new(Arc::new(Packets::of(payloads)));
        Stretch {
            first,
            packets,
            from: 0,
            count,
            time: 0,
            again: Again::Apart { payload_type: 97 },
            at,
        }
    }

    #[test]
    fn a_packet_is_found_by_its_low_bits_across_their_wrap() {
        let now = start();
        let mut resends = Resends::new(512, SECOND, 0.15);
        resends.record(stretch(65_530, 4, now), 4_000);
        resends.record(stretch(65_534, 4, now), 4_000);
        for (sequence, found) in [
            (65_530, Some((0, 65_530))),
            (65_533, Some((3, 65_533))),
            (65_534, Some((0, 65_534))),
            (1, Some((3, 65_537))),
            (2, None),
            (65_529, None),
        ] {
            let got = resends
                .take(sequence, now, Duration::ZERO)
                .map(|(_, place, sequence)| (place, sequence));
            assert_eq!(got, found, "{sequence}");
        }
    }

    #[test]
    fn old_packets_and_those_beyond_the_limit_are_forgotten() {
        let now = start();
        let mut resends = Resends::new(8, SECOND, 0.15);
        resends.record(stretch(0, 4, now), 0);
        resends.record(stretch(4, 4, now + SECOND / 2), 0);
        assert!(resends.take(0, now + SECOND / 2, Duration::ZERO).is_some());
        resends.record(stretch(8, 4, now + SECOND / 2), 0);
        assert!(
            resends.take(0, now + SECOND / 2, Duration::ZERO).is_none(),
            "more than eight packets"
        );
        assert!(resends.take(4, now + SECOND, Duration::ZERO).is_some());
        assert!(resends.take(4, now + 2 * SECOND, Duration::ZERO).is_none(), "older than a second");
    }

    #[test]
    fn what_is_sent_again_stays_a_part_of_what_is_sent() {
        let now = start();
        let mut resends = Resends::new(512, SECOND, 0.1);
        resends.record(stretch(0, 4, now), 0);
        let taken = |resends: &mut Resends, tries: usize| {
            (0..tries).filter(|_| resends.take(2, now, Duration::ZERO).is_some()).count()
        };
        assert_eq!(taken(&mut resends, 10_000), 263, "a keyframe's worth to begin with");
        assert_eq!(taken(&mut resends, 10), 0);
        resends.record(stretch(4, 4, now), 50_000);
        assert!((4..=6).contains(&taken(&mut resends, 100)), "then a tenth of what is sent");
        resends.allow_more(true);
        assert_eq!(taken(&mut resends, 10_000), 263, "a new beginning");
        resends.record(stretch(8, 4, now), 4_000);
        assert!((11..=13).contains(&taken(&mut resends, 100)), "then each packet thrice");
        resends.allow_more(false);
        resends.record(stretch(12, 4, now), 40_000);
        assert!((3..=5).contains(&taken(&mut resends, 100)));
    }

    #[test]
    fn a_packet_that_is_on_its_way_again_is_not_sent_once_more() {
        let (now, round_trip) = (start(), SECOND / 4);
        let mut resends = Resends::new(8, SECOND, 0.15);
        resends.record(stretch(0, 4, now), 0);
        let asked = [0, 100, 200, 300, 400].map(|ms| now + Duration::from_millis(ms));
        let given = asked.map(|at| resends.take(2, at, round_trip).is_some());
        assert_eq!(given, [true, false, false, true, false]);
    }
}
