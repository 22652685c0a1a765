//! A caller and a listener on a lossy link, in virtual time.

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use bytes::Bytes;

use super::connection::{Connection, Peer};
use super::crypto::Crypto;
use super::handshake::{
    CONCLUSION, DATAGRAM, FAILURE, FLAGS, HAS_CONFIG, HAS_KEY, HAS_REQUEST, HS_REQUEST,
    HS_RESPONSE, Handshake, INDUCTION, KM_REQUEST, KM_RESPONSE, LIBRARY, LIBRARY_LEGACY, MAGIC,
    STREAM_ID, VERSION, VERSION_LEGACY, capabilities, extend, extend_text,
};
use super::key_material::{KeyMaterial, Secret};
use super::packet::{ACK, Control, EXTENDED, HANDSHAKE, Packet, parse};
use super::random::Random;
use super::{ConnId, Event, Listener, Options};

pub(super) const SECRET: &str = "correct horse battery";
/// Handshake retry interval.
const RETRY: Duration = Duration::from_millis(250);

pub(super) fn address() -> SocketAddr {
    "192.0.2.1:5000".parse().unwrap()
}

#[allow(clippy::disallowed_methods, reason = "tests need a start time")]
pub(super) fn start() -> Instant {
    Instant::now()
}

pub(super) fn options(passphrase: Option<&str>) -> Options {
    Options {
        latency: Duration::from_millis(120),
        passphrase: passphrase.map(str::to_owned),
        connections_max: 100,
        handshakes_per_second: 400,
        receive_packets: 8_192,
        send_packets: 8_192,
        peer_idle: Duration::from_secs(5),
        key_packets: 1 << 24,
    }
}

/// One direction of a path.
pub(super) struct Link {
    pub(super) loss_percent: u32,
    pub(super) duplicate_percent: u32,
    pub(super) delay: Duration,
    /// Maximum random extra delay; reorders packets.
    pub(super) jitter: Duration,
    pub(super) lost: u64,
    random: Random,
    sent: u64,
    in_flight: BTreeMap<(Instant, u64), Vec<u8>>,
}

impl Link {
    pub(super) fn new(seed: u8) -> Self {
        Self {
            loss_percent: 0,
            duplicate_percent: 0,
            delay: Duration::ZERO,
            jitter: Duration::ZERO,
            lost: 0,
            random: Random::new([seed; 32]),
            sent: 0,
            in_flight: BTreeMap::new(),
        }
    }

    fn send(&mut self, now: Instant, datagram: &[u8]) {
        if self.random.word() % 100 < self.loss_percent {
            self.lost += 1;
            return;
        }
        let copies = if self.random.word() % 100 < self.duplicate_percent { 2 } else { 1 };
        for _ in 0..copies {
            let jitter = f64::from(self.random.word()) / f64::from(u32::MAX);
            let at = now + self.delay + self.jitter.mul_f64(jitter);
            self.sent += 1;
            self.in_flight.insert((at, self.sent), datagram.to_vec());
        }
    }

    fn receive(&mut self, now: Instant) -> Option<Vec<u8>> {
        let ((at, _), _) = self.in_flight.first_key_value()?;
        if *at > now { None } else { self.in_flight.pop_first().map(|(_, datagram)| datagram) }
    }
}

/// Settings of a [`Caller`].
#[derive(Clone)]
pub(super) struct Call {
    pub(super) version: u32,
    pub(super) library: u32,
    pub(super) stream_id: &'static str,
    pub(super) passphrase: Option<&'static str>,
    pub(super) key_length: usize,
    pub(super) is_gcm: bool,
    /// Requested latencies in milliseconds.
    pub(super) send_delay: u16,
    pub(super) receive_delay: u16,
    pub(super) key_packets: u64,
}

impl Default for Call {
    fn default() -> Self {
        Self {
            version: VERSION,
            library: LIBRARY,
            stream_id: "publish:cam",
            passphrase: None,
            key_length: 16,
            is_gcm: false,
            send_delay: 0,
            receive_delay: 0,
            key_packets: 1 << 24,
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum State {
    Calling,
    Connected,
    Refused(u32),
    Closed,
}

/// A caller with a version 4 or 5 handshake.
pub(super) struct Caller {
    call: Call,
    since: Instant,
    cookie: Option<u32>,
    retry: Instant,
    pub(super) state: State,
    pub(super) connection: Option<Connection>,
    crypto: Option<(Crypto, Vec<u8>)>,
    /// Messages that a version 4 caller sends after the handshake: subtype and body.
    messages: VecDeque<(u16, Vec<u8>)>,
    /// Key material, sent after the first ACK as libsrt does.
    material: Option<Vec<u8>>,
    listener: u32,
    outbox: VecDeque<Vec<u8>>,
    pub(super) received: Vec<Vec<u8>>,
}

const SOCKET: u32 = 77;
const INITIAL: u32 = (1 << 31) - 100;

impl Caller {
    pub(super) fn new(call: Call, now: Instant) -> Self {
        let crypto = call.passphrase.map(|passphrase| {
            let mut secret = Secret::new(passphrase);
            let keys = [Some(vec![5; call.key_length]), None];
            let material = KeyMaterial { is_gcm: call.is_gcm, salt: [6; 16], keys };
            let material = secret.seal(&material);
            let mut crypto = Crypto::new(secret, call.key_packets);
            assert_eq!(crypto.take(0, &material), Some(Ok(())));
            (crypto, material)
        });
        Self {
            call,
            since: now,
            cookie: None,
            retry: now,
            state: State::Calling,
            connection: None,
            crypto,
            messages: VecDeque::new(),
            material: None,
            listener: 0,
            outbox: VecDeque::new(),
            received: Vec::new(),
        }
    }

    fn stamp(&self, now: Instant) -> u32 {
        (now - self.since).as_micros() as u32
    }

    fn send_request(&mut self, now: Instant) {
        self.retry = now + RETRY;
        if self.state == State::Connected {
            for (subtype, content) in &self.messages {
                let message = Control::extended(*subtype, content.clone());
                self.outbox.push_back(message.encode(self.stamp(now), self.listener));
            }
            return;
        }
        let is_legacy = self.call.version == VERSION_LEGACY;
        let mut handshake = Handshake {
            version: VERSION_LEGACY,
            extension: DATAGRAM,
            initial: INITIAL,
            mtu: 1_500,
            window: 8_192,
            kind: INDUCTION,
            socket: SOCKET,
            cookie: 0,
        };
        let mut extensions = Vec::new();
        if let Some(cookie) = self.cookie {
            (handshake.kind, handshake.cookie) = (CONCLUSION, cookie);
            if !is_legacy {
                (handshake.version, handshake.extension) = (VERSION, HAS_REQUEST | HAS_CONFIG);
                let (receives, sends) = (self.call.receive_delay, self.call.send_delay);
                let content = capabilities(self.call.library, FLAGS, receives, sends);
                extend(&mut extensions, HS_REQUEST, &content);
                if let Some((_, material)) = &self.crypto {
                    handshake.extension |= HAS_KEY;
                    extend(&mut extensions, KM_REQUEST, material);
                }
                extend_text(&mut extensions, STREAM_ID, self.call.stream_id.as_bytes());
            }
        }
        let body = [handshake.encode(address()), extensions].concat();
        self.outbox.push_back(Control::new(HANDSHAKE, 0, body).encode(self.stamp(now), 0));
    }

    pub(super) fn handle_timeout(&mut self, now: Instant) {
        let waits = self.state == State::Calling || !self.messages.is_empty();
        if waits && now >= self.retry {
            self.send_request(now);
        }
        self.service(now);
    }

    fn service(&mut self, now: Instant) {
        let Some(connection) = &mut self.connection else { return };
        if self.state == State::Connected && connection.end(now).is_some() {
            self.state = State::Closed;
        }
        self.received.extend(std::iter::from_fn(|| connection.poll_data(now)));
        self.outbox.extend(std::iter::from_fn(|| connection.poll_transmit(now)));
    }

    pub(super) fn handle_datagram(&mut self, now: Instant, datagram: &[u8]) {
        let Some((SOCKET, packet)) = parse(datagram) else { panic!("{datagram:?}") };
        if let Packet::Control(control) = &packet {
            if control.kind == HANDSHAKE {
                return self.on_answer(now, control);
            }
            if control.kind == ACK
                && let Some(material) = self.material.take()
            {
                self.messages.push_back((KM_REQUEST, material));
                self.send_request(now);
            }
            if control.kind == EXTENDED {
                // A response's subtype is its request's plus one.
                self.messages.retain(|(subtype, _)| subtype + 1 != control.subtype);
                if control.subtype == KM_RESPONSE && control.body.len() == 4 {
                    self.messages.clear();
                }
            }
        }
        if let Some(connection) = &mut self.connection {
            connection.handle(now, &packet, datagram);
        }
        self.service(now);
    }

    fn on_answer(&mut self, now: Instant, control: &Control<'_>) {
        let (answer, extensions) = Handshake::parse(&control.body).unwrap();
        if self.state != State::Calling {
            return;
        }
        match answer.kind {
            INDUCTION => {
                assert_eq!((answer.version, answer.extension), (VERSION, MAGIC));
                self.cookie = Some(answer.cookie);
                self.send_request(now);
            }
            CONCLUSION => {
                assert_eq!((answer.version, answer.initial), (self.call.version, INITIAL));
                self.listener = answer.socket;
                self.state = State::Connected;
                let crypto = self.crypto.take();
                if self.call.version == VERSION_LEGACY {
                    let delay = self.call.send_delay;
                    let content = capabilities(LIBRARY_LEGACY, FLAGS, 0, delay);
                    self.messages.push_back((HS_REQUEST, content));
                    self.material = crypto.as_ref().map(|(_, material)| material.clone());
                    self.send_request(now);
                } else {
                    assert_eq!(extensions[..4], [0, HS_RESPONSE as u8, 0, 3]);
                    let material = crypto.as_ref().map(|(_, material)| material.clone());
                    assert_eq!(extensions[16..].get(4..), material.as_deref());
                }
                let peer = Peer {
                    socket: answer.socket,
                    initial: INITIAL,
                    // Rebased to the start of the caller's clock.
                    timestamp: control.timestamp.wrapping_sub(self.stamp(now)),
                    mtu: answer.mtu,
                    window: answer.window,
                    receive_delay: Duration::ZERO,
                    send_delay: Duration::ZERO,
                };
                let crypto = crypto.map(|(crypto, _)| crypto);
                let options = options(None);
                let mut connection = Connection::new(self.since, peer, &options, crypto, [8; 32]);
                connection.open(now);
                self.connection = Some(connection);
            }
            failure => self.state = State::Refused(failure - FAILURE),
        }
    }

    pub(super) fn send(&mut self, now: Instant, payload: Vec<u8>) {
        let connection = self.connection.as_mut().expect("connected");
        connection.send(now, Bytes::from(payload)).unwrap();
    }

    pub(super) fn stop(&mut self, now: Instant) {
        if let Some(connection) = self.connection.take() {
            self.outbox.push_back(connection.shutdown(now));
            self.state = State::Closed;
        }
    }
}

/// One listener and one caller.
pub(super) struct World {
    pub(super) listener: Listener,
    pub(super) caller: Caller,
    pub(super) began: Instant,
    pub(super) now: Instant,
    /// How much faster the caller's clock runs than the listener's.
    pub(super) skew_ppm: f64,
    pub(super) uplink: Link,
    pub(super) downlink: Link,
    pub(super) events: Vec<Event>,
    /// The status to refuse the caller with, if any, and the delay of the decision.
    pub(super) answer: Option<u16>,
    pub(super) answer_after: Duration,
    waiting: Option<(Instant, ConnId)>,
    /// If set, records the caller's datagrams.
    pub(super) log: Option<Vec<Vec<u8>>>,
}

impl World {
    pub(super) fn new(options: Options, call: Call) -> Self {
        let now = start();
        Self {
            listener: Listener::new(options, now, [1; 32]),
            caller: Caller::new(call, now),
            began: now,
            now,
            skew_ppm: 0.0,
            uplink: Link::new(2),
            downlink: Link::new(3),
            events: Vec::new(),
            answer: None,
            answer_after: Duration::ZERO,
            waiting: None,
            log: None,
        }
    }

    /// The time on the caller's clock.
    pub(super) fn caller_now(&self) -> Instant {
        self.began + (self.now - self.began).mul_f64(1.0 + self.skew_ppm / 1e6)
    }

    pub(super) fn run(&mut self, millis: u64) {
        for _ in 0..millis {
            self.step(Duration::from_millis(1));
        }
    }

    pub(super) fn step(&mut self, span: Duration) {
        self.now += span;
        let (now, caller_now) = (self.now, self.caller_now());
        while let Some(datagram) = self.downlink.receive(now) {
            self.caller.handle_datagram(caller_now, &datagram);
        }
        self.caller.handle_timeout(caller_now);
        while let Some(datagram) = self.caller.outbox.pop_front() {
            self.uplink.send(now, &datagram);
            if let Some(log) = &mut self.log {
                log.push(datagram);
            }
        }
        while let Some(datagram) = self.uplink.receive(now) {
            self.listener.handle_datagram(now, address(), &datagram);
        }
        self.listener.handle_timeout(now);
        self.take_events();
        if let Some((_, id)) = self.waiting.take_if(|(at, _)| *at <= now) {
            match self.answer {
                None => assert!(self.listener.accept(now, id)),
                Some(status) => self.listener.reject(now, id, status),
            }
            self.take_events();
        }
        while let Some((to, datagram)) = self.listener.poll_transmit(now) {
            assert_eq!(to, address());
            self.downlink.send(now, &datagram);
        }
    }

    fn take_events(&mut self) {
        while let Some(event) = self.listener.poll_event() {
            if let Event::Connect { id, .. } = event {
                self.waiting = Some((self.now + self.answer_after, id));
            }
            self.events.push(event);
        }
    }

    /// The connection, once the caller was announced.
    pub(super) fn id(&self) -> ConnId {
        let id = self.events.iter().find_map(|event| match event {
            Event::Connect { id, .. } => Some(*id),
            _ => None,
        });
        id.unwrap_or_else(|| panic!("{:?}", self.events))
    }

    /// The payloads that the listener delivered.
    pub(super) fn payloads(&self) -> Vec<&[u8]> {
        let mut payloads = Vec::new();
        for event in &self.events {
            if let Event::Data { payload, .. } = event {
                payloads.push(&payload[..]);
            }
        }
        payloads
    }

    pub(super) fn refused(&self) -> Option<u32> {
        self.events.iter().find_map(|event| match event {
            Event::Refused { code, .. } => Some(*code),
            _ => None,
        })
    }
}
