//! The receiver: buffers packets until they are due, and sends ACKs and NAKs
//! (draft-sharabayko-srt-01 §4.5 to §4.8).
//!
//! Times are microseconds since the peer's handshake arrived.

use std::collections::{BTreeMap, VecDeque};

use super::clock::PeerClock;
use super::packet::{
    ACK, Ack, AckState, Control, HEADER_BYTES, NAK, naks, widen_number, wire_number,
};

/// Interval between full ACKs.
const ACK_INTERVAL: i64 = 10_000;
/// Packets that trigger a light ACK between full ones.
const LIGHT_ACK_PACKETS: u32 = 64;
/// A NAK is repeated after one round trip, but no sooner than this.
const NAK_INTERVAL_MIN: i64 = 20_000;
/// Maximum ACKs awaiting an ACKACK.
const ACKS_MAX: usize = 64;
/// Gap budget earned per received packet; see `Receiver::allow_gap`.
const GAP_PER_PACKET: i64 = 4;
/// Initial round-trip time and variance, as SRT specifies.
const RTT_START: (i64, i64) = (100_000, 50_000);

/// Header fields of a received packet.
#[derive(Clone, Copy)]
pub(super) struct Arrival {
    /// 31-bit sequence number.
    pub(super) number: u32,
    pub(super) timestamp: u32,
    pub(super) resent: bool,
}

/// A received message.
pub(super) struct Message {
    pub(super) payload: Vec<u8>,
    /// Set while it is encrypted.
    pub(super) sealed: Option<Sealed>,
}

/// What is needed to decrypt a payload once its key arrives.
#[derive(Clone, Copy)]
pub(super) struct Sealed {
    pub(super) key: u8,
    pub(super) number: u32,
    pub(super) header: [u8; HEADER_BYTES],
}

/// Totals of a [`Receiver`].
#[derive(Clone, Copy, Default, Debug, PartialEq, Eq)]
pub(crate) struct ReceiveCounts {
    /// Data packets, duplicates included.
    pub(crate) received: u64,
    /// Retransmissions among them.
    pub(crate) recovered: u64,
    /// Packets found missing.
    pub(crate) lost: u64,
    /// Missing packets that did not arrive in time.
    pub(crate) dropped: u64,
}

struct Buffered {
    /// Send time on the peer's clock.
    sent: i64,
    message: Message,
}

/// An ACK awaiting its ACKACK.
struct SentAck {
    number: u32,
    at: i64,
    next: i64,
}

/// The receiving half of a connection.
pub(super) struct Receiver {
    capacity: usize,
    /// Remaining gap budget in packets.
    gap_budget: i64,
    latency: i64,
    clock: PeerClock,
    /// Sequence number of the first slot: the next packet to deliver.
    first: i64,
    /// `None` for a packet that is missing or abandoned.
    slots: VecDeque<Option<Buffered>>,
    /// Missing packets, and when each was last NAKed.
    missing: BTreeMap<i64, i64>,
    /// Inclusive ranges to NAK immediately.
    gaps: Vec<(i64, i64)>,
    /// When the next NAK repeat is due.
    nak_at: Option<i64>,
    /// Messages ready for delivery; early if the buffer overflowed or the peer left.
    early: VecDeque<Message>,
    acks: VecDeque<SentAck>,
    ack_number: u32,
    /// Time and sequence number of the last full ACK.
    acked_at: i64,
    acked: i64,
    /// Sequence number of the newest ACK confirmed by an ACKACK.
    confirmed: i64,
    since_ack: u32,
    rtt: i64,
    rtt_variation: i64,
    is_rtt_measured: bool,
    rate: Rate,
    counts: ReceiveCounts,
}

impl Receiver {
    /// `initial` and `timestamp` are those of the peer's handshake.
    pub(super) fn new(capacity: usize, latency: i64, initial: u32, timestamp: u32) -> Self {
        // Offset so that unwrapped numbers stay positive.
        let first = i64::from(initial) + (1 << 31);
        Self {
            capacity: capacity.max(1),
            gap_budget: i64::try_from(capacity).unwrap_or(i64::MAX),
            latency,
            clock: PeerClock::new(timestamp),
            first,
            slots: VecDeque::new(),
            missing: BTreeMap::new(),
            gaps: Vec::new(),
            nak_at: None,
            early: VecDeque::new(),
            acks: VecDeque::new(),
            ack_number: 0,
            acked_at: 0,
            acked: first,
            confirmed: first,
            since_ack: 0,
            rtt: RTT_START.0,
            rtt_variation: RTT_START.1,
            is_rtt_measured: false,
            rate: Rate::default(),
            counts: ReceiveCounts::default(),
        }
    }

    pub(super) fn counts(&self) -> ReceiveCounts {
        self.counts
    }

    pub(super) fn latency(&self) -> i64 {
        self.latency
    }

    pub(super) fn set_latency(&mut self, latency: i64) {
        self.latency = latency;
    }

    /// Round-trip time in microseconds; `None` until measured.
    pub(super) fn rtt(&self) -> Option<i64> {
        self.is_rtt_measured.then_some(self.rtt)
    }

    /// Sequence number after the newest packet.
    fn end(&self) -> i64 {
        self.first + self.slots.len() as i64
    }

    /// Counts a packet and returns whether it is still needed.
    pub(super) fn wants(&mut self, arrival: Arrival) -> bool {
        self.counts.received += 1;
        self.counts.recovered += u64::from(arrival.resent);
        let number = widen_number(arrival.number, self.end());
        let index = usize::try_from(number - self.first);
        index.is_ok_and(|index| self.slots.get(index).is_none_or(Option::is_none))
    }

    /// Stores a packet that passed [`Self::wants`].
    pub(super) fn push(&mut self, now: i64, arrival: Arrival, message: Message) {
        let sent = self.clock.sent(now, arrival.timestamp);
        if !arrival.resent {
            self.clock.follow(now, sent, self.latency);
        }
        self.since_ack += 1;
        self.rate.count(message.payload.len());
        let number = widen_number(arrival.number, self.end());
        self.allow_gap(number);
        let end = self.end();
        self.make_room(number);
        self.counts.lost += u64::try_from(number - end).unwrap_or(0);
        let missing = self.end()..number;
        if !missing.is_empty() {
            self.gaps.push((missing.start, number - 1));
            let again = now + self.nak_interval();
            self.nak_at = Some(self.nak_at.map_or(again, |at| at.min(again)));
        }
        for number in missing {
            self.missing.insert(number, now);
            self.slots.push_back(None);
        }
        self.missing.remove(&number);
        let Ok(index) = usize::try_from(number - self.first) else { return };
        if index == self.slots.len() {
            self.slots.push_back(None);
        }
        if let Some(slot) = self.slots.get_mut(index) {
            *slot = Some(Buffered { sent, message });
        }
    }

    /// Each missing packet costs work, so gaps draw on a budget that received packets refill, up to
    /// one buffer. A gap over budget is dropped, not NAKed.
    fn allow_gap(&mut self, number: i64) {
        let missing = (number - self.end()).max(0);
        self.gap_budget = (self.gap_budget + GAP_PER_PACKET).min(self.capacity as i64);
        if missing <= self.gap_budget {
            self.gap_budget -= missing;
            return;
        }
        self.flush();
        self.counts.dropped += missing.unsigned_abs();
        self.first = number;
    }

    /// On overflow, delivers old packets early instead of refusing the new one.
    fn make_room(&mut self, number: i64) {
        while number - self.first >= self.capacity as i64 {
            if self.slots.is_empty() {
                self.counts.dropped += (number - self.first) as u64;
                self.first = number;
                return;
            }
            self.deliver_first();
        }
    }

    /// Releases the first slot, or drops it if it is missing.
    fn deliver_first(&mut self) {
        match self.slots.pop_front() {
            Some(Some(buffered)) => self.early.push_back(buffered.message),
            Some(None) => {
                self.counts.dropped += 1;
                self.missing.remove(&self.first);
            }
            None => return,
        }
        self.first += 1;
    }

    /// Releases all buffered packets.
    pub(super) fn flush(&mut self) {
        while !self.slots.is_empty() {
            self.deliver_first();
        }
    }

    /// Index and due time of the first packet that is present.
    fn next_due(&self) -> Option<(usize, i64)> {
        let mut slots = self.slots.iter().enumerate();
        let (index, buffered) = slots.find_map(|(index, slot)| Some((index, slot.as_ref()?)))?;
        Some((index, self.clock.local(buffered.sent) + self.latency))
    }

    /// Packets awaiting delivery, missing ones included.
    pub(super) fn backlog(&self) -> usize {
        self.slots.len()
    }

    /// The next message that is due. Missing packets before it are dropped.
    pub(super) fn poll(&mut self, now: i64) -> Option<Message> {
        if self.early.is_empty() {
            let (missing, due) = self.next_due()?;
            if now < due {
                return None;
            }
            for _ in 0..=missing {
                self.deliver_first();
            }
        }
        self.early.pop_front()
    }

    /// Handles a drop request: the peer will not retransmit these packets.
    pub(super) fn on_drop_request(&mut self, first: u32, last: u32) {
        let first = widen_number(first, self.end());
        let last = widen_number(last, first);
        if last < first || last - self.first >= self.capacity as i64 {
            return;
        }
        let known: Vec<_> = self.missing.range(first..=last).map(|(number, _)| *number).collect();
        for number in known {
            self.missing.remove(&number);
        }
        // The range may extend past the newest packet received.
        if first <= self.end() {
            for _ in self.end()..=last {
                self.counts.lost += 1;
                self.slots.push_back(None);
            }
        }
    }

    /// Handles an ACKACK and samples the round-trip time.
    pub(super) fn on_ack_ack(&mut self, now: i64, number: u32) {
        let Some(index) = self.acks.iter().position(|ack| ack.number == number) else { return };
        let Some(ack) = self.acks.drain(..=index).next_back() else { return };
        self.confirmed = self.confirmed.max(ack.next);
        let rtt = (now - ack.at).max(1);
        if self.is_rtt_measured {
            self.rtt_variation += ((rtt - self.rtt).abs() - self.rtt_variation) / 4;
            self.rtt += (rtt - self.rtt) / 8;
        } else {
            (self.rtt, self.rtt_variation, self.is_rtt_measured) = (rtt, rtt / 2, true);
        }
    }

    fn nak_interval(&self) -> i64 {
        (self.rtt + self.rtt_variation).max(NAK_INTERVAL_MIN)
    }

    /// The sequence number to acknowledge: the first one still needed.
    fn acknowledged(&self) -> i64 {
        self.missing.first_key_value().map_or(self.end(), |(number, _)| *number)
    }

    /// When a full ACK is due.
    fn ack_due(&self) -> Option<i64> {
        let next = self.acknowledged();
        if next > self.acked {
            Some(self.acked_at + ACK_INTERVAL)
        } else {
            // Repeat the ACK if it or its ACKACK was lost.
            let timeout = (self.rtt + 4 * self.rtt_variation).max(ACK_INTERVAL);
            (next > self.confirmed).then_some(self.acked_at + timeout)
        }
    }

    /// Appends the ACKs and NAKs that are due.
    pub(super) fn reply(&mut self, now: i64, out: &mut VecDeque<Control<'static>>) {
        let gaps = std::mem::take(&mut self.gaps);
        out.extend(naks(&gaps).map(|body| Control::new(NAK, 0, body)));
        if self.nak_at.is_some_and(|at| now >= at) {
            let ranges = self.overdue_ranges(now);
            out.extend(naks(&ranges).map(|body| Control::new(NAK, 0, body)));
        }
        if self.ack_due().is_some_and(|due| now >= due) {
            out.push_back(self.full_ack(now));
        } else if self.since_ack >= LIGHT_ACK_PACKETS {
            self.since_ack = 0;
            let ack = Ack { next: wire_number(self.acknowledged()), state: None };
            out.push_back(Control::new(ACK, 0, ack.encode()));
        }
    }

    /// Ranges of missing packets whose retransmission is overdue.
    fn overdue_ranges(&mut self, now: i64) -> Vec<(i64, i64)> {
        let interval = self.nak_interval();
        let (mut ranges, mut next) = (Vec::<(i64, i64)>::new(), None::<i64>);
        for (number, requested_at) in &mut self.missing {
            if now - *requested_at >= interval {
                *requested_at = now;
                match ranges.last_mut() {
                    Some((_, last)) if *last + 1 == *number => *last = *number,
                    _ => ranges.push((*number, *number)),
                }
            }
            next = Some(next.map_or(*requested_at, |next| next.min(*requested_at)));
        }
        self.nak_at = next.map(|requested_at| requested_at + interval);
        ranges
    }

    fn full_ack(&mut self, now: i64) -> Control<'static> {
        let next = self.acknowledged();
        self.ack_number = self.ack_number.checked_add(1).unwrap_or(1);
        if self.acks.len() == ACKS_MAX {
            self.acks.pop_front();
        }
        self.acks.push_back(SentAck { number: self.ack_number, at: now, next });
        let rates = self.rate.rates(now - self.acked_at, now);
        (self.acked, self.acked_at, self.since_ack) = (next, now, 0);
        let field = |value: i64| u32::try_from(value).unwrap_or(u32::MAX);
        let state = AckState {
            rtt: field(self.rtt),
            rtt_variation: field(self.rtt_variation),
            // `make_room` always frees space. Reporting less could stall the peer, as no ACK
            // announces freed space.
            room: u32::try_from(self.capacity).unwrap_or(u32::MAX),
            rates,
        };
        let ack = Ack { next: wire_number(next), state: Some(state) };
        Control::new(ACK, self.ack_number, ack.encode())
    }

    /// When the next timer expires.
    pub(super) fn next_timer(&self) -> Option<i64> {
        if !self.early.is_empty() || !self.gaps.is_empty() {
            return Some(0);
        }
        let due = self.next_due().map(|(_, due)| due);
        [due, self.ack_due(), self.nak_at].into_iter().flatten().min()
    }
}

/// Receive rates reported in ACKs: encoders display them, and some adapt to them.
#[derive(Default)]
struct Rate {
    packets: u32,
    bytes: u64,
    second_start: i64,
    second_packets: u32,
    second_bytes: u64,
    rates: [u32; 3],
    /// Peak packets per second between two ACKs: a lower bound of the link capacity.
    peak: u32,
}

impl Rate {
    fn count(&mut self, bytes: usize) {
        self.packets += 1;
        self.bytes += bytes as u64;
    }

    /// The rates in the order of [`AckState::rates`].
    fn rates(&mut self, since_ack: i64, now: i64) -> [u32; 3] {
        let per_second = |count: u64, span: i64| {
            let span = u64::try_from(span).unwrap_or(0).max(1);
            u32::try_from(count * 1_000_000 / span).unwrap_or(u32::MAX)
        };
        if since_ack >= ACK_INTERVAL {
            self.peak = self.peak.max(per_second(self.packets.into(), since_ack));
        }
        self.second_packets += std::mem::take(&mut self.packets);
        self.second_bytes += std::mem::take(&mut self.bytes);
        let span = now - self.second_start;
        if span >= 1_000_000 {
            let packets = per_second(std::mem::take(&mut self.second_packets).into(), span);
            let bytes = per_second(std::mem::take(&mut self.second_bytes), span);
            self.rates = [packets, self.peak, bytes];
            self.peak -= self.peak / 8;
            self.second_start = now;
        }
        self.rates
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LATENCY: i64 = 120_000;
    const INITIAL: u32 = (1 << 31) - 3;

    fn receiver(capacity: usize) -> Receiver {
        Receiver::new(capacity, LATENCY, INITIAL, 0)
    }

    fn arrive(receiver: &mut Receiver, now: i64, number: u32, resent: bool) -> bool {
        let wire = INITIAL.wrapping_add(number) & ((1 << 31) - 1);
        let arrival = Arrival { number: wire, timestamp: number * 1_000, resent };
        let wanted = receiver.wants(arrival);
        if wanted {
            let message = Message { payload: vec![number as u8], sealed: None };
            receiver.push(now, arrival, message);
        }
        wanted
    }

    fn delivered(receiver: &mut Receiver, now: i64) -> Vec<u8> {
        std::iter::from_fn(|| receiver.poll(now)).flat_map(|message| message.payload).collect()
    }

    fn kinds(receiver: &mut Receiver, now: i64) -> Vec<(u16, usize)> {
        let mut out = VecDeque::new();
        receiver.reply(now, &mut out);
        out.iter().map(|control| (control.kind, control.body.len())).collect()
    }

    #[test]
    fn packets_are_delivered_in_order_when_they_are_due() {
        let mut receiver = receiver(100);
        for number in [1, 0, 3, 2, 5] {
            assert!(arrive(&mut receiver, 1_000 * i64::from(number), number, false));
        }
        assert!(!arrive(&mut receiver, 5_000, 2, true), "a duplicate");
        assert_eq!(delivered(&mut receiver, LATENCY - 1), [0; 0]);
        assert_eq!(receiver.next_timer().map(|at| at <= LATENCY), Some(true));
        assert_eq!(delivered(&mut receiver, LATENCY + 3_000), [0, 1, 2, 3]);
        assert_eq!(delivered(&mut receiver, LATENCY + 4_999), [0; 0], "4 may still arrive");
        assert_eq!(delivered(&mut receiver, LATENCY + 5_000), [5]);
        assert!(!arrive(&mut receiver, LATENCY + 5_001, 4, true), "it is too late");
        let counts = ReceiveCounts { received: 7, recovered: 2, lost: 3, dropped: 1 };
        assert_eq!(receiver.counts(), counts);
    }

    #[test]
    fn a_gap_gets_a_nak_at_once_and_again_after_a_round_trip() {
        let mut receiver = receiver(100);
        arrive(&mut receiver, 0, 0, false);
        arrive(&mut receiver, 20_000, 4, false);
        assert_eq!(kinds(&mut receiver, 20_000), [(NAK, 8), (ACK, 28)]);
        receiver.on_ack_ack(50_000, 1);
        assert_eq!(receiver.rtt(), Some(30_000));
        arrive(&mut receiver, 50_000, 2, true);
        assert_eq!(kinds(&mut receiver, 60_000), []);
        assert_eq!(kinds(&mut receiver, 170_000), [(NAK, 8)], "two single packets");
        assert_eq!(kinds(&mut receiver, 214_000), []);
        assert_eq!(kinds(&mut receiver, 215_000), [(NAK, 8)]);
        receiver.on_drop_request(INITIAL, INITIAL + 2);
        assert_eq!(kinds(&mut receiver, 300_000), [(NAK, 4), (ACK, 28)]);
    }

    #[test]
    fn an_ack_is_repeated_until_it_is_answered() {
        let mut receiver = receiver(100);
        arrive(&mut receiver, 0, 0, false);
        assert_eq!(kinds(&mut receiver, 9_999), []);
        assert_eq!(kinds(&mut receiver, 10_000), [(ACK, 28)]);
        assert_eq!(kinds(&mut receiver, 300_000), []);
        assert_eq!(kinds(&mut receiver, 310_000), [(ACK, 28)]);
        receiver.on_ack_ack(311_000, 2);
        assert_eq!(kinds(&mut receiver, 1_000_000), []);
        assert_eq!(receiver.next_timer(), Some(LATENCY));
    }

    #[test]
    fn overflow_is_delivered_early() {
        let mut receiver = receiver(10);
        for number in (0..30).filter(|number| *number != 7) {
            assert!(arrive(&mut receiver, 0, number, false));
            assert!(receiver.slots.len() <= 10 && receiver.missing.len() <= 10);
        }
        let expected: Vec<u8> = (0..20).filter(|number| *number != 7).collect();
        assert_eq!(delivered(&mut receiver, 0), expected);
        // An outage longer than the buffer.
        assert!(arrive(&mut receiver, 0, 1_000, false));
        assert_eq!(delivered(&mut receiver, 0), (20..30).collect::<Vec<u8>>());
        assert_eq!((receiver.slots.len(), receiver.missing.len()), (1, 0));
        assert_eq!(receiver.counts().dropped, 1 + 970);
    }
}
