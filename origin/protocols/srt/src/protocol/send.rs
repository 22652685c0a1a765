//! The sender: buffers packets until they are acknowledged, retransmits on NAK, and drops packets
//! that are too late (draft-sharabayko-srt-01 §4.6, §4.8).
//!
//! Times are microseconds since the connection began.

use std::collections::VecDeque;

use bytes::Bytes;

use super::SendRefused;
use super::crypto::Crypto;
use super::packet::{
    Ack, Control, DROP_REQUEST, Data, PAYLOAD_BYTES_MAX, nak_ranges, widen_number, wire_number,
};

/// Pacing limit per millisecond, about 340 Mb/s: spreads a keyframe over a few milliseconds so that
/// it does not overflow a switch's queue.
const PACE_PACKETS: u32 = 32;
const PACE_INTERVAL: i64 = 1_000;
/// Tail loss probe: after two round trips plus this margin without an ACK, the newest packet is
/// resent. The peer detects a loss only when a later packet arrives.
const PROBE_MARGIN: i64 = 20_000;
/// ACK delays below this never count as congestion: satellite links take 600 ms.
const CONGESTION_DELAY_MIN: i64 = 750_000;
/// Allows for the 10 ms ACK interval and scheduling delay.
const CONGESTION_MARGIN: i64 = 50_000;
/// Round-trip time until the peer reports one.
const RTT_START: i64 = 100_000;
const RTT_MAX: i64 = 10_000_000;
/// Maximum queued drop requests.
const DROP_REQUESTS_MAX: usize = 64;
/// Message numbers have 26 bits and skip 0.
const MESSAGE_MAX: u32 = (1 << 26) - 1;

/// Limits of a [`Sender`].
#[derive(Clone, Copy, Debug)]
pub(super) struct SendLimits {
    /// Buffer size in packets, sent or not.
    pub(super) packets: usize,
    /// Age at which a packet is dropped.
    pub(super) age: i64,
    /// Time without an ACK after which the peer is considered gone.
    pub(super) ack_timeout: i64,
}

/// Totals of a [`Sender`].
#[derive(Clone, Copy, Default, Debug, PartialEq, Eq)]
pub(crate) struct SendCounts {
    /// Data packets, retransmissions included.
    pub(crate) sent: u64,
    pub(crate) resent: u64,
    /// Packets dropped unacknowledged.
    pub(crate) expired: u64,
}

struct Slot {
    /// Already encrypted.
    payload: Bytes,
    key: u8,
    message: u32,
    created: i64,
    is_sent: bool,
    /// When it was last retransmitted.
    resent: Option<i64>,
    /// Whether it is in `resend`.
    is_queued: bool,
}

/// The sending half of a connection.
pub(super) struct Sender {
    limits: SendLimits,
    /// The peer's socket id.
    destination: u32,
    /// Sequence number of the first slot.
    first: i64,
    slots: VecDeque<Slot>,
    /// Index of the first slot that was never sent.
    unsent: usize,
    next_message: u32,
    /// Flow window: maximum unacknowledged packets.
    window: usize,
    resend: VecDeque<i64>,
    drop_requests: VecDeque<(i64, i64)>,
    rtt: i64,
    /// When slots were last freed or a probe was sent.
    progress: i64,
    /// When the peer last acknowledged new data, however late, or had none outstanding.
    last_ack: i64,
    /// Time without an ACK, carried over from when expiry emptied the buffer.
    unacked_carry: i64,
    /// Sequence number after the newest acknowledged packet.
    acknowledged: i64,
    probes: u32,
    pace_start: i64,
    paced: u32,
    counts: SendCounts,
}

impl Sender {
    pub(super) fn new(limits: SendLimits, destination: u32, initial: u32, window: u32) -> Self {
        // Offset so that unwrapped numbers stay positive.
        let first = i64::from(initial) + (1 << 31);
        Self {
            limits,
            destination,
            first,
            slots: VecDeque::new(),
            unsent: 0,
            next_message: 1,
            window: window.max(1) as usize,
            resend: VecDeque::new(),
            drop_requests: VecDeque::new(),
            rtt: RTT_START,
            progress: 0,
            last_ack: 0,
            unacked_carry: 0,
            acknowledged: first,
            probes: 0,
            pace_start: 0,
            paced: 0,
            counts: SendCounts::default(),
        }
    }

    pub(super) fn counts(&self) -> SendCounts {
        self.counts
    }

    /// Packets queued or unacknowledged.
    pub(super) fn backlog(&self) -> usize {
        self.slots.len()
    }

    /// Round-trip time as reported by the peer.
    pub(super) fn rtt(&self) -> i64 {
        self.rtt
    }

    /// Whether the link is congested: ACKs lag by more than an unrecovered loss explains.
    pub(super) fn is_congested(&self, now: i64) -> bool {
        // The peer skips a packet after its latency (half of `age`) and ACKs a round trip later.
        let limit = self.limits.age / 2 + self.rtt * 3 / 2 + CONGESTION_MARGIN;
        self.slots
            .front()
            .is_some_and(|oldest| now - oldest.created >= limit.max(CONGESTION_DELAY_MIN))
    }

    /// Queues one message.
    pub(super) fn push(
        &mut self,
        now: i64,
        payload: Bytes,
        crypto: Option<&mut Crypto>,
    ) -> Result<(), SendRefused> {
        let overhead = crypto.as_ref().map_or(0, |crypto| crypto.overhead());
        if payload.is_empty() || payload.len() + overhead > PAYLOAD_BYTES_MAX {
            return Err(SendRefused::TooLarge);
        }
        self.expire(now);
        if !self.slots.is_empty() && now - self.last_ack >= self.limits.ack_timeout {
            return Err(SendRefused::AckTimeout);
        }
        if self.slots.len() >= self.limits.packets {
            return Err(SendRefused::Full);
        }
        let number = wire_number(self.first + self.slots.len() as i64);
        let mut slot = Slot {
            payload,
            key: 0,
            message: self.next_message,
            created: now,
            is_sent: false,
            resent: None,
            is_queued: false,
        };
        if let Some(crypto) = crypto {
            slot.key = crypto.sealing_slot().ok_or(SendRefused::Gone)?;
            let header = packet(number, &slot, false).header(self.destination);
            let mut payload = slot.payload.to_vec();
            crypto.seal(number, header, &mut payload);
            slot.payload = payload.into();
        }
        if self.slots.is_empty() {
            (self.progress, self.last_ack) = (now, now - self.unacked_carry);
            self.probes = 0;
        }
        self.next_message = self.next_message % MESSAGE_MAX + 1;
        self.slots.push_back(slot);
        Ok(())
    }

    pub(super) fn on_ack(&mut self, now: i64, ack: &Ack) {
        if let Some(state) = ack.state {
            self.rtt = i64::from(state.rtt).clamp(1, RTT_MAX);
        }
        let next = widen_number(ack.next, self.first);
        // Ignore ACKs for unsent packets.
        if next > self.first + self.unsent as i64 {
            return;
        }
        if next > self.acknowledged {
            (self.acknowledged, self.last_ack, self.unacked_carry) = (next, now, 0);
        }
        // Packets before `first` were already acknowledged or have expired.
        let Ok(done) = usize::try_from(next - self.first) else { return };
        if let Some(state) = ack.state {
            self.window = state.room.max(1) as usize;
        }
        if done > 0 {
            self.remove(done);
            self.progress = now;
            self.probes = 0;
        }
    }

    fn remove(&mut self, count: usize) {
        self.slots.drain(..count.min(self.slots.len()));
        self.first += count as i64;
        self.unsent = self.unsent.saturating_sub(count);
        let first = self.first;
        self.resend.retain(|number| *number >= first);
    }

    pub(super) fn on_nak(&mut self, now: i64, body: &[u8]) {
        // Bound the work by the buffer size, whatever ranges the peer lists.
        let mut left = self.slots.len();
        for (first, last) in nak_ranges(body) {
            let first = widen_number(first, self.first);
            let last = widen_number(last, first);
            if last < first || last >= self.first + self.unsent as i64 {
                continue;
            }
            if first < self.first && self.drop_requests.len() < DROP_REQUESTS_MAX {
                self.drop_requests.push_back((first, last.min(self.first - 1)));
            }
            for number in (first.max(self.first)..=last).take(left) {
                self.queue_resend(now, number);
                left -= 1;
            }
        }
    }

    /// Queues a retransmission, unless one is already queued or in flight.
    fn queue_resend(&mut self, now: i64, number: i64) {
        let rtt = self.rtt;
        let index = usize::try_from(number - self.first);
        let Some(slot) = index.ok().and_then(|index| self.slots.get_mut(index)) else { return };
        // Serve the first NAK at once, a repeat only after about a round trip.
        let is_in_flight = slot.resent.is_some_and(|at| now - at < rtt * 3 / 4);
        if !slot.is_queued && !is_in_flight {
            slot.is_queued = true;
            self.resend.push_back(number);
        }
    }

    /// Drops packets that are too late for the peer.
    fn expire(&mut self, now: i64) {
        let age = self.limits.age;
        let late = self.slots.iter().take_while(|slot| now - slot.created >= age).count();
        if late > 0 {
            self.counts.expired += late as u64;
            self.remove(late);
            self.progress = now;
            if self.slots.is_empty() {
                self.unacked_carry = now - self.last_ack;
            }
        }
    }

    fn probe(&mut self, now: i64) {
        if self.probe_at().is_some_and(|at| now >= at) {
            self.probes += 1;
            self.progress = now;
            self.queue_resend(now, self.first + self.unsent as i64 - 1);
        }
    }

    fn probe_at(&self) -> Option<i64> {
        let wait = (self.rtt * 2 + PROBE_MARGIN) << self.probes.min(4);
        (self.unsent > 0).then(|| self.progress + wait)
    }

    /// The next datagram to send.
    pub(super) fn poll(&mut self, now: i64) -> Option<Vec<u8>> {
        if let Some((first, last)) = self.drop_requests.pop_front() {
            let body = [first, last].map(|number| wire_number(number).to_be_bytes()).concat();
            let request = Control::new(DROP_REQUEST, 0, body);
            return Some(request.encode(now as u32, self.destination));
        }
        self.expire(now);
        self.probe(now);
        if now - self.pace_start >= PACE_INTERVAL {
            (self.pace_start, self.paced) = (now, 0);
        }
        if self.paced >= PACE_PACKETS {
            return None;
        }
        let index = self.next_to_send()?;
        self.paced += 1;
        let number = wire_number(self.first + index as i64);
        let slot = self.slots.get_mut(index)?;
        let is_again = std::mem::replace(&mut slot.is_sent, true);
        slot.resent = is_again.then_some(now);
        slot.is_queued = false;
        self.counts.sent += 1;
        if is_again {
            self.counts.resent += 1;
        } else {
            self.unsent = index + 1;
        }
        Some(packet(number, slot, is_again).encode(self.destination))
    }

    fn next_to_send(&mut self) -> Option<usize> {
        if let Some(number) = self.resend.pop_front() {
            return usize::try_from(number - self.first).ok();
        }
        self.has_new().then_some(self.unsent)
    }

    fn has_new(&self) -> bool {
        self.unsent < self.slots.len().min(self.window)
    }

    /// When [`Self::poll`] may next have output.
    pub(super) fn next_timer(&self) -> Option<i64> {
        let waits = !self.resend.is_empty() || self.has_new();
        let pause = if self.paced >= PACE_PACKETS { PACE_INTERVAL } else { 0 };
        let paced = waits.then_some(self.pace_start + pause);
        let expiry = self.slots.front().map(|slot| slot.created + self.limits.age);
        [paced, expiry, self.probe_at()].into_iter().flatten().min()
    }
}

fn packet(number: u32, slot: &Slot, resent: bool) -> Data<'_> {
    Data {
        number,
        message: slot.message,
        key: slot.key,
        resent,
        timestamp: slot.created as u32,
        payload: &slot.payload,
    }
}

#[cfg(test)]
mod tests {
    use super::super::packet::{AckState, Packet, naks, parse};
    use super::*;

    const LIMITS: SendLimits =
        SendLimits { packets: 1_024, age: 1_000_000, ack_timeout: 5_000_000 };
    const INITIAL: u32 = (1 << 31) - 100;

    fn sender(limits: SendLimits) -> Sender {
        Sender::new(limits, 9, INITIAL, 8_192)
    }

    fn push(sender: &mut Sender, now: i64) -> Result<(), SendRefused> {
        sender.push(now, Bytes::from_static(&[7; 1_316]), None)
    }

    fn drain(sender: &mut Sender, now: i64) -> usize {
        std::iter::from_fn(|| sender.poll(now)).count()
    }

    fn ack(sender: &mut Sender, now: i64, number: i64) {
        sender.on_ack(now, &Ack { next: wire_number(number), state: None });
    }

    fn nak(sender: &mut Sender, now: i64, ranges: &[(i64, i64)]) {
        naks(ranges).for_each(|body| sender.on_nak(now, &body));
    }

    #[test]
    fn without_acks_the_buffer_fills_then_old_messages_expire() {
        let mut sender = sender(SendLimits { packets: 10, ..LIMITS });
        let first = sender.first;
        for _ in 0..10 {
            push(&mut sender, 0).unwrap();
        }
        assert_eq!(push(&mut sender, 1), Err(SendRefused::Full));
        drain(&mut sender, 1);
        assert_eq!(push(&mut sender, 1_000_000), Ok(()));
        assert_eq!((sender.counts().expired, sender.backlog()), (10, 1));
        // A NAK for expired packets gets one drop request.
        sender.poll(1_000_000).unwrap();
        nak(&mut sender, 1_000_001, &[(first, first + 4)]);
        let answer = sender.poll(1_000_001).unwrap();
        let Some((9, Packet::Control(control))) = parse(&answer) else { panic!() };
        let range = [INITIAL, INITIAL + 4].map(u32::to_be_bytes).concat();
        assert_eq!((control.kind, &control.body[..]), (DROP_REQUEST, &range[..]));
        assert_eq!(sender.poll(1_000_002), None);
    }

    #[test]
    fn invalid_acks_and_naks_are_ignored() {
        let mut sender = sender(LIMITS);
        let first = sender.first;
        for _ in 0..4 {
            push(&mut sender, 0).unwrap();
        }
        sender.poll(0).unwrap();
        sender.poll(0).unwrap();
        for number in [first + 3, first + 500, first - 1, first + (1 << 30) - 1] {
            ack(&mut sender, 1, number);
            assert_eq!(sender.backlog(), 4, "{number}");
        }
        nak(&mut sender, 1_000, &[(first, first + 2), (first, first + (1 << 29))]);
        sender.on_nak(1_000, &[0xff, 0xff, 0xff, 0xff, 0, 0, 0, 1, 0xff, 0xff]);
        assert!(sender.resend.is_empty());
        ack(&mut sender, 2, first + 2);
        assert_eq!(sender.backlog(), 2);
    }

    #[test]
    fn nak_work_is_bounded_by_the_buffer() {
        let mut sender = sender(LIMITS);
        let first = sender.first;
        for _ in 0..8 {
            push(&mut sender, 0).unwrap();
        }
        drain(&mut sender, 0);
        let (one, all) = ((first, first), (first, first + 7));
        nak(&mut sender, 900_000, &[one, one, one, one, all, all]);
        // Repeats use up the budget: the first packet four times, then the first four.
        assert_eq!(sender.resend, (first..first + 4).collect::<Vec<_>>());
    }

    #[test]
    fn a_peer_that_never_acks_times_out() {
        let mut sender = sender(LIMITS);
        for now in (0..5_000_000).step_by(100_000) {
            push(&mut sender, now).unwrap();
            drain(&mut sender, now);
        }
        assert_eq!(push(&mut sender, 5_000_000), Err(SendRefused::AckTimeout));
        // A late ACK for expired packets still shows that the peer is alive.
        let late = sender.first - 1;
        ack(&mut sender, 5_000_000, late);
        assert_eq!(push(&mut sender, 5_000_000), Ok(()));
    }

    #[test]
    fn a_peer_that_never_acks_times_out_with_sparse_traffic() {
        let mut sender = sender(LIMITS);
        // Like a reader that keeps skipping: only the start of each group is sent.
        let refused = (0..8_000_000).step_by(100_000).find(|now| {
            drain(&mut sender, *now);
            now % 2_000_000 < 800_000 && push(&mut sender, *now).is_err()
        });
        assert_eq!(refused, Some(6_100_000));
    }

    #[test]
    fn an_unrecovered_loss_is_not_congestion() {
        let latency = 1_000_000;
        let mut sender = sender(SendLimits { age: 2 * latency, ..LIMITS });
        let mut congested = (0..2 * latency).step_by(10_000).filter(|now| {
            push(&mut sender, *now).unwrap();
            drain(&mut sender, *now);
            sender.is_congested(*now)
        });
        assert!(congested.next().unwrap() > latency + RTT_START);
    }

    #[test]
    fn a_burst_is_spread_over_milliseconds() {
        let mut sender = sender(LIMITS);
        for _ in 0..100 {
            push(&mut sender, 0).unwrap();
        }
        let sent = [0, 500, 1_000, 2_000, 3_000, 4_000].map(|now| drain(&mut sender, now));
        assert_eq!(sent, [32, 0, 32, 32, 4, 0]);
    }

    #[test]
    fn the_flow_window_is_respected() {
        let mut sender = sender(LIMITS);
        for _ in 0..20 {
            push(&mut sender, 0).unwrap();
        }
        assert_eq!(drain(&mut sender, 0), 20);
        let state = AckState { rtt: 5_000, rtt_variation: 0, room: 3, rates: [0; 3] };
        sender.on_ack(1_000, &Ack { next: wire_number(sender.first + 20), state: Some(state) });
        for _ in 0..20 {
            push(&mut sender, 2_000).unwrap();
        }
        assert_eq!((drain(&mut sender, 2_000), sender.rtt()), (3, 5_000));
    }

    #[test]
    fn messages_must_fit_a_packet() {
        let mut sender = sender(LIMITS);
        for length in [0, PAYLOAD_BYTES_MAX + 1] {
            let message = Bytes::from(vec![0; length]);
            assert_eq!(sender.push(0, message, None), Err(SendRefused::TooLarge));
        }
    }
}
