//! The side that calls: its handshake (draft-sharabayko-srt-01 §4.3), and then one connection.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use bytes::Bytes;

use super::connection::{Connection, Peer};
use super::crypto::Crypto;
use super::handshake::{
    AGREEMENT, CONCLUSION, DATAGRAM, Extensions, FAILURE, FLAGS, HAS_CONFIG, HAS_KEY, HAS_REQUEST,
    HS_REQUEST, Handshake, INDUCTION, KM_REQUEST, LIBRARY, STREAM_ID, VERSION, VERSION_LEGACY,
    WAVE, capabilities, extend, extend_text,
};
use super::key_material::{KeyMaterial, Secret};
use super::packet::{Control, HANDSHAKE, KEEP_ALIVE, Packet, parse};
use super::random::Random;
use super::{CloseReason, Options, SendRefused, micros, reject};

/// Interval between handshakes that get no response.
const RETRY_INTERVAL: Duration = Duration::from_millis(250);
const MTU: u32 = 1_500;

/// Whom to call, and how.
pub(crate) struct Call {
    pub(crate) address: SocketAddr,
    pub(crate) stream_id: String,
    /// In bytes; it counts only with a passphrase.
    pub(crate) key_length: usize,
    /// The peer calls too. This side waits for its first handshake, and then always initiates.
    pub(crate) is_rendezvous: bool,
}

enum Stage {
    /// Waiting for the peer's cookie.
    Induction,
    Conclusion,
    Open(Box<Connection>),
    /// With a reject code.
    Refused(u32),
}

/// After each call that takes `now`, drain [`Self::poll_data`] and [`Self::poll_transmit`], check
/// [`Self::refusal`] and [`Self::end`], and call again at [`Self::poll_timeout`].
pub(crate) struct Caller {
    call: Call,
    options: Options,
    random: Random,
    crypto: Option<Crypto>,
    /// What is sent next, but for its version and type.
    own: Handshake,
    stage: Stage,
    /// Our timestamps count from here, also in the handshake, from which the peer takes their base.
    began: Instant,
    next_handshake: Instant,
    owes_agreement: bool,
}

impl Caller {
    /// `seed` must be random and secret.
    pub(crate) fn new(call: Call, options: Options, now: Instant, seed: [u8; 32]) -> Self {
        let mut random = Random::new(seed);
        let crypto = options.passphrase.as_deref().map(|passphrase| {
            let key = random.bytes::<32>().into_iter().take(call.key_length).collect();
            let material =
                KeyMaterial { is_gcm: false, salt: random.bytes(), keys: [Some(key), None] };
            Crypto::offering(Secret::new(passphrase), &material, options.key_packets)
        });
        let own = Handshake {
            version: VERSION_LEGACY,
            extension: DATAGRAM,
            initial: random.word() >> 1,
            mtu: MTU,
            window: u32::try_from(options.receive_packets).unwrap_or(u32::MAX),
            kind: INDUCTION,
            socket: (random.word() >> 2).max(1),
            cookie: 0,
        };
        let (stage, began, next_handshake) = (Stage::Induction, now, now);
        Self {
            call,
            options,
            random,
            crypto,
            own,
            stage,
            began,
            next_handshake,
            owes_agreement: false,
        }
    }

    /// Handles a datagram from the peer.
    pub(crate) fn handle_datagram(&mut self, now: Instant, datagram: &[u8]) {
        let Some((destination, packet)) = parse(datagram) else { return };
        if destination != self.own.socket && !(self.call.is_rendezvous && destination == 0) {
            return;
        }
        match (&mut self.stage, &packet) {
            (_, Packet::Control(control @ Control { kind: HANDSHAKE, .. })) => {
                self.on_handshake(now, control);
            }
            (Stage::Open(connection), _) => connection.handle(now, &packet, datagram),
            _ => {}
        }
    }

    fn on_handshake(&mut self, now: Instant, control: &Control<'_>) {
        let Some((theirs, extensions)) = Handshake::parse(&control.body) else { return };
        match (&self.stage, theirs.kind) {
            (Stage::Open(_) | Stage::Refused(_), _) => {
                self.owes_agreement = self.call.is_rendezvous
            }
            (_, FAILURE..0x8000_0000) => self.stage = Stage::Refused(theirs.kind - FAILURE),
            (Stage::Induction, INDUCTION | WAVE) if theirs.version < VERSION => {
                self.stage = Stage::Refused(reject::VERSION);
            }
            (Stage::Induction, INDUCTION | WAVE) => {
                // At a rendezvous, the higher cookie initiates, and each side has its own numbers.
                self.own.cookie = theirs.cookie.wrapping_add(self.call.is_rendezvous.into());
                if self.call.is_rendezvous {
                    self.own.initial = theirs.initial;
                }
                (self.stage, self.next_handshake) = (Stage::Conclusion, now);
            }
            // A rendezvous peer concludes without extensions until it has ours.
            (Stage::Conclusion, CONCLUSION) if !extensions.is_empty() => {
                let opened = self.open(now, control.timestamp, &theirs, extensions);
                self.stage = opened.map_or_else(Stage::Refused, Stage::Open);
                self.owes_agreement = self.call.is_rendezvous;
            }
            _ => {}
        }
    }

    /// The error is a reject code.
    fn open(
        &mut self,
        now: Instant,
        timestamp: u32,
        theirs: &Handshake,
        extensions: &[u8],
    ) -> Result<Box<Connection>, u32> {
        let response = Extensions::parse_response(extensions)?;
        // A listener that does not insist on encryption answers with a state instead of the keys.
        match (&self.crypto, response.key_material) {
            (Some(crypto), Some(echo)) if crypto.accepted() == echo => {}
            (None, None) => {}
            (Some(_), Some(state)) if state.contains(&4) => return Err(reject::BAD_SECRET),
            _ => return Err(reject::UNSECURE),
        }
        let peer = Peer {
            socket: theirs.socket,
            initial: self.own.initial,
            timestamp: timestamp.wrapping_sub(self.timestamp(now)),
            mtu: theirs.mtu.min(MTU),
            window: theirs.window,
            receive_delay: Duration::from_millis(response.receive_delay.into()),
            send_delay: Duration::from_millis(response.send_delay.into()),
        };
        let (crypto, seed) = (self.crypto.take(), self.random.bytes());
        let mut connection = Connection::new(self.began, peer, &self.options, crypto, seed);
        connection.open(now);
        Ok(Box::new(connection))
    }

    fn timestamp(&self, now: Instant) -> u32 {
        micros(now.saturating_duration_since(self.began)) as u32
    }

    fn conclusion(&self) -> Vec<u8> {
        let stream_id = self.call.stream_id.as_bytes();
        let has_key = if self.crypto.is_some() { HAS_KEY } else { 0 };
        let extension = HAS_REQUEST | has_key | if stream_id.is_empty() { 0 } else { HAS_CONFIG };
        let handshake = Handshake { version: VERSION, extension, kind: CONCLUSION, ..self.own };
        let mut body = handshake.encode(self.call.address);
        let latency = u16::try_from(self.options.latency.as_millis()).unwrap_or(u16::MAX);
        extend(&mut body, HS_REQUEST, &capabilities(LIBRARY, FLAGS, latency, latency));
        if !stream_id.is_empty() {
            extend_text(&mut body, STREAM_ID, stream_id);
        }
        if let Some(crypto) = &self.crypto {
            extend(&mut body, KM_REQUEST, crypto.accepted());
        }
        body
    }

    /// The next datagram to send.
    pub(crate) fn poll_transmit(&mut self, now: Instant) -> Option<Vec<u8>> {
        let (timestamp, address) = (self.timestamp(now), self.call.address);
        let control = match &mut self.stage {
            Stage::Open(connection) if std::mem::take(&mut self.owes_agreement) => {
                let agreement =
                    Handshake { version: VERSION, extension: 0, kind: AGREEMENT, ..self.own };
                let control = Control::new(HANDSHAKE, 0, agreement.encode(address));
                return Some(control.encode(timestamp, connection.peer().socket));
            }
            Stage::Open(connection) => return connection.poll_transmit(now),
            Stage::Refused(_) => return None,
            _ if now < self.next_handshake => return None,
            // It opens this side's firewall.
            Stage::Induction if self.call.is_rendezvous => Control::new(KEEP_ALIVE, 0, vec![]),
            Stage::Induction => Control::new(HANDSHAKE, 0, self.own.encode(address)),
            Stage::Conclusion => Control::new(HANDSHAKE, 0, self.conclusion()),
        };
        self.next_handshake = now + RETRY_INTERVAL;
        Some(control.encode(timestamp, 0))
    }

    /// When the next timer expires.
    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        self.connection().map_or(Some(self.next_handshake), Connection::poll_timeout)
    }

    fn connection(&self) -> Option<&Connection> {
        if let Stage::Open(connection) = &self.stage { Some(connection) } else { None }
    }

    fn connection_mut(&mut self) -> Option<&mut Connection> {
        if let Stage::Open(connection) = &mut self.stage { Some(connection) } else { None }
    }

    /// Our receive latency and the peer's, once the connection is open.
    pub(crate) fn latencies(&self) -> Option<(Duration, Duration)> {
        self.connection().map(|connection| (connection.latency(), connection.peer_latency()))
    }

    /// The reject code, if the handshake has failed.
    pub(crate) fn refusal(&self) -> Option<u32> {
        if let Stage::Refused(code) = self.stage { Some(code) } else { None }
    }

    /// Why the connection ended, if it has.
    pub(crate) fn end(&mut self, now: Instant) -> Option<CloseReason> {
        self.connection_mut()?.end(now)
    }

    /// The next payload that is due.
    pub(crate) fn poll_data(&mut self, now: Instant) -> Option<Vec<u8>> {
        self.connection_mut()?.poll_data(now)
    }

    /// Queues one message.
    pub(crate) fn send(&mut self, now: Instant, payload: Bytes) -> Result<(), SendRefused> {
        self.connection_mut().ok_or(SendRefused::Gone)?.send(now, payload)
    }

    /// Packets queued or unacknowledged; `None` if the link is too slow.
    pub(crate) fn backlog(&self, now: Instant) -> Option<usize> {
        self.connection()?.backlog(now)
    }

    /// The packet that closes the connection.
    pub(crate) fn shutdown(&self, now: Instant) -> Option<Vec<u8>> {
        self.connection().map(|connection| connection.shutdown(now))
    }
}
