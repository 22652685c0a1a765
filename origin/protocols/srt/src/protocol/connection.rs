//! One connection: a receiver and a sender that share keys and a clock.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use bytes::Bytes;

use super::crypto::Crypto;
use super::handshake::{
    FLAGS, HS_REQUEST, HS_RESPONSE, KM_REQUEST, KM_RESPONSE, LIBRARY_LEGACY, capabilities,
};
use super::key_material::KeyError;
use super::packet::{
    ACK, ACK_ACK, Ack, Control, DROP_REQUEST, Data, EXTENDED, KEEP_ALIVE, NAK, Packet, SHUTDOWN,
    authenticated, word,
};
use super::random::Random;
use super::receive::{Arrival, Message, Receiver, Sealed};
use super::send::{SendLimits, Sender};
use super::{CloseReason, ConnStats, Options, SendRefused, micros};

/// Send a keep-alive after this many microseconds without other traffic.
const KEEP_ALIVE_INTERVAL: i64 = 1_000_000;
/// Minimum age at which an unacknowledged packet is dropped: above the latency, so that the last
/// NAK can still be served.
const SEND_AGE_MIN: Duration = Duration::from_secs(1);
/// Maximum of that age: bounds the memory for readers with a very high latency.
const SEND_AGE_MAX: Duration = Duration::from_secs(20);
/// libsrt's error states in a key material response.
const NO_SECRET: u32 = 3;
const BAD_SECRET: u32 = 4;

/// Parameters from the peer's handshake.
#[derive(Clone, Copy, Debug)]
pub(super) struct Peer {
    pub(super) socket: u32,
    /// Initial sequence number, for both directions.
    pub(super) initial: u32,
    /// The handshake's timestamp.
    pub(super) timestamp: u32,
    pub(super) mtu: u32,
    /// Flow window in packets.
    pub(super) window: u32,
    /// The peer's receive latency.
    pub(super) receive_delay: Duration,
    /// The receive latency that the peer proposes for us.
    pub(super) send_delay: Duration,
}

/// After each call that takes `now`, drain [`Self::poll_data`] and [`Self::poll_transmit`], check
/// [`Self::end`], and call again at [`Self::poll_timeout`].
pub(super) struct Connection {
    /// When the peer's handshake arrived.
    since: Instant,
    peer: Peer,
    latency: Duration,
    idle: i64,
    crypto: Option<Crypto>,
    random: Random,
    receiver: Receiver,
    sender: Sender,
    last_received: i64,
    last_sent: i64,
    replies: VecDeque<Control<'static>>,
    undecryptable: u64,
    end: Option<CloseReason>,
}

impl Connection {
    pub(super) fn new(
        now: Instant,
        peer: Peer,
        options: &Options,
        crypto: Option<Crypto>,
        seed: [u8; 32],
    ) -> Self {
        let latency = options.latency.max(peer.receive_delay);
        let limits = SendLimits {
            packets: options.send_packets,
            age: micros((latency * 2).clamp(SEND_AGE_MIN, SEND_AGE_MAX)),
            ack_timeout: micros(options.peer_idle),
        };
        let receive_latency = micros(options.latency.max(peer.send_delay));
        Self {
            since: now,
            peer,
            latency,
            idle: micros(options.peer_idle),
            crypto,
            random: Random::new(seed),
            receiver: Receiver::new(
                options.receive_packets,
                receive_latency,
                peer.initial,
                peer.timestamp,
            ),
            sender: Sender::new(limits, peer.socket, peer.initial, peer.window),
            last_received: 0,
            last_sent: 0,
            replies: VecDeque::new(),
            undecryptable: 0,
            end: None,
        }
    }

    /// Restarts the idle timer: the peer may have waited for the connection to be accepted.
    pub(super) fn open(&mut self, now: Instant) {
        self.last_received = self.elapsed(now);
    }

    fn elapsed(&self, now: Instant) -> i64 {
        micros(now.saturating_duration_since(self.since))
    }

    /// Handles a packet parsed from `datagram`.
    pub(super) fn handle(&mut self, now: Instant, packet: &Packet<'_>, datagram: &[u8]) {
        let now = self.elapsed(now);
        self.last_received = now;
        match packet {
            Packet::Data(data) => self.on_data(now, data, datagram),
            Packet::Control(control) => self.on_control(now, control),
        }
    }

    fn on_data(&mut self, now: i64, data: &Data<'_>, datagram: &[u8]) {
        let Data { number, timestamp, resent, .. } = *data;
        let arrival = Arrival { number, timestamp, resent };
        if !self.receiver.wants(arrival) {
            return;
        }
        let mut message = Message { payload: data.payload.to_vec(), sealed: None };
        let header = authenticated(datagram);
        let is_readable = match &self.crypto {
            Some(crypto) if crypto.has(data.key) => {
                crypto.open(data.key, number, header, &mut message.payload)
            }
            None if data.key == 0 => true,
            _ => {
                // The key may follow: libsrt sends it to version 4 listeners only after an ACK.
                message.sealed = Some(Sealed { key: data.key, number, header });
                data.key != 0
            }
        };
        if is_readable {
            self.receiver.push(now, arrival, message);
        } else {
            // Treated as lost, so it is retransmitted.
            self.undecryptable += 1;
        }
    }

    fn on_control(&mut self, now: i64, control: &Control<'_>) {
        match control.kind {
            ACK => {
                let Some(ack) = Ack::parse(&control.body) else { return };
                self.sender.on_ack(now, &ack);
                if ack.state.is_some() {
                    self.replies.push_back(Control::new(ACK_ACK, control.info, vec![]));
                }
            }
            NAK => self.sender.on_nak(now, &control.body),
            ACK_ACK => self.receiver.on_ack_ack(now, control.info),
            DROP_REQUEST => {
                if let (Some(first), Some(last)) = (word(&control.body, 0), word(&control.body, 1))
                {
                    self.receiver.on_drop_request(first, last);
                }
            }
            SHUTDOWN => self.finish(CloseReason::Shutdown),
            EXTENDED => match control.subtype {
                HS_REQUEST => self.on_legacy_request(&control.body),
                KM_REQUEST => {
                    self.on_key_material(now, &control.body);
                }
                KM_RESPONSE => {
                    if let Some(crypto) = &mut self.crypto {
                        crypto.confirmed(&control.body);
                    }
                }
                _ => {}
            },
            _ => {}
        }
    }

    fn finish(&mut self, reason: CloseReason) {
        self.receiver.flush();
        self.end.get_or_insert(reason);
    }

    /// Version 4 callers send their latency after the handshake.
    fn on_legacy_request(&mut self, body: &[u8]) {
        let delay = word(body, 2).unwrap_or(0) & 0xffff;
        let requested = micros(Duration::from_millis(delay.into()));
        self.receiver.set_latency(self.receiver.latency().max(requested));
        let receive_latency = u16::try_from(self.receiver.latency() / 1_000).unwrap_or(u16::MAX);
        let answer = capabilities(LIBRARY_LEGACY, FLAGS & !1, 0, receive_latency);
        self.replies.push_back(Control::extended(HS_RESPONSE, answer));
    }

    /// Checks the key material of an unauthenticated caller. `None` if it was ignored; the caller
    /// repeats it.
    pub(super) fn authenticate(
        &mut self,
        now: Instant,
        message: &[u8],
    ) -> Option<Result<(), KeyError>> {
        self.on_key_material(self.elapsed(now), message)
    }

    fn on_key_material(&mut self, now: i64, message: &[u8]) -> Option<Result<(), KeyError>> {
        let Some(crypto) = &mut self.crypto else {
            self.refuse_keys(NO_SECRET);
            self.finish(CloseReason::Unsecure);
            return None;
        };
        let result = crypto.take(now, message)?;
        match result {
            Ok(()) => self.replies.push_back(Control::extended(KM_RESPONSE, message.to_vec())),
            Err(_) => self.refuse_keys(BAD_SECRET),
        }
        Some(result)
    }

    fn refuse_keys(&mut self, state: u32) {
        // libsrt sends this one field in host byte order.
        let state = state.to_le_bytes().to_vec();
        self.replies.push_back(Control::extended(KM_RESPONSE, state));
    }

    /// The next payload that is due.
    pub(super) fn poll_data(&mut self, now: Instant) -> Option<Vec<u8>> {
        let now = self.elapsed(now);
        loop {
            let Message { mut payload, sealed } = self.receiver.poll(now)?;
            let Some(Sealed { key, number, header }) = sealed else { return Some(payload) };
            let crypto = self.crypto.as_ref();
            if crypto.is_some_and(|crypto| crypto.open(key, number, header, &mut payload)) {
                return Some(payload);
            }
            self.undecryptable += 1;
        }
    }

    /// Received packets awaiting delivery.
    pub(super) fn received(&self) -> usize {
        self.receiver.backlog()
    }

    /// The next datagram to send.
    pub(super) fn poll_transmit(&mut self, now: Instant) -> Option<Vec<u8>> {
        let now = self.elapsed(now);
        if self.replies.is_empty() {
            if let Some(datagram) = self.sender.poll(now) {
                self.last_sent = now;
                return Some(datagram);
            }
            self.receiver.reply(now, &mut self.replies);
            if let Some(material) =
                self.crypto.as_mut().and_then(|crypto| crypto.announcement(now, &mut self.random))
            {
                self.replies.push_back(Control::extended(KM_REQUEST, material));
            }
            if self.replies.is_empty() && now - self.last_sent >= KEEP_ALIVE_INTERVAL {
                self.replies.push_back(Control::new(KEEP_ALIVE, 0, vec![]));
            }
        }
        let control = self.replies.pop_front()?;
        self.last_sent = now;
        Some(control.encode(now as u32, self.peer.socket))
    }

    /// The shutdown packet.
    pub(super) fn shutdown(&self, now: Instant) -> Vec<u8> {
        let now = self.elapsed(now);
        Control::new(SHUTDOWN, 0, vec![]).encode(now as u32, self.peer.socket)
    }

    /// Why the connection ended, if it has.
    pub(super) fn end(&mut self, now: Instant) -> Option<CloseReason> {
        if self.elapsed(now) - self.last_received >= self.idle {
            self.finish(CloseReason::Timeout);
        }
        self.end
    }

    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        let keep_alive = self.last_sent + KEEP_ALIVE_INTERVAL;
        let idle = self.last_received + self.idle;
        let timers = [self.receiver.next_timer(), self.sender.next_timer()];
        let next = timers.into_iter().flatten().fold(keep_alive.min(idle), i64::min);
        self.since.checked_add(Duration::from_micros(u64::try_from(next).unwrap_or(0)))
    }

    /// Queues one message.
    pub(super) fn send(&mut self, now: Instant, payload: Bytes) -> Result<(), SendRefused> {
        let now = self.elapsed(now);
        self.sender.push(now, payload, self.crypto.as_mut())
    }

    /// Packets queued or unacknowledged; `None` if the link is too slow.
    pub(super) fn backlog(&self, now: Instant) -> Option<usize> {
        let is_congested = self.sender.is_congested(self.elapsed(now));
        (!is_congested).then(|| self.sender.backlog())
    }

    pub(super) fn peer(&self) -> &Peer {
        &self.peer
    }

    /// The current timestamp for outgoing packets.
    pub(super) fn timestamp(&self, now: Instant) -> u32 {
        self.elapsed(now) as u32
    }

    /// The peer's receive latency.
    pub(super) fn peer_latency(&self) -> Duration {
        self.latency
    }

    /// Our receive latency.
    pub(super) fn latency(&self) -> Duration {
        Duration::from_micros(u64::try_from(self.receiver.latency()).unwrap_or(0))
    }

    /// The key material last accepted from the peer.
    pub(super) fn key_material(&self) -> Option<&[u8]> {
        self.crypto.as_ref().map(Crypto::accepted)
    }

    pub(super) fn key_length(&self) -> u8 {
        self.crypto.as_ref().map_or(0, Crypto::key_length)
    }

    pub(super) fn stats(&self) -> ConnStats {
        let (inbound, outbound) = (self.receiver.counts(), self.sender.counts());
        let rtt = if outbound.sent > 0 { Some(self.sender.rtt()) } else { self.receiver.rtt() };
        ConnStats {
            inbound,
            outbound,
            packets_undecryptable: self.undecryptable,
            rtt: Duration::from_micros(rtt.and_then(|rtt| u64::try_from(rtt).ok()).unwrap_or(0)),
        }
    }
}
