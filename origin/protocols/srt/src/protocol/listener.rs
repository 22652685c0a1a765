//! The listener: handshakes and the table of connections.
//!
//! A version 5 conclusion carries all parameters and is answered once the caller is accepted or
//! rejected. Version 4 callers (libsrt before 1.3) send latency and keys after the handshake, so
//! with a passphrase they are answered first and announced once authenticated.

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, Instant};

use bytes::Bytes;
use headwater_live::share::{ClientShare, ClientSlot, ClientSlots};
use headwater_live::slots::network;
use sha1::{Digest, Sha1};

use super::connection::{Connection, Peer};
use super::crypto::Crypto;
use super::handshake::{
    CONCLUSION, DATAGRAM, Extensions, FAILURE, FAILURE_LEGACY, FLAGS, GCM_LIBRARY, HAS_KEY,
    HAS_REQUEST, HS_RESPONSE, Handshake, INDUCTION, KM_REQUEST, KM_RESPONSE, LIBRARY, MAGIC,
    VERSION, VERSION_LEGACY, capabilities, extend,
};
use super::key_material::{KeyError, Secret};
use super::packet::{Control, EXTENDED, HANDSHAKE, Packet, parse};
use super::random::Random;
use super::{CloseReason, ConnId, ConnStats, Event, Options, PortStats, SendRefused, reject};

/// Delay before a refusal is sent. Non-blocking libsrt callers such as srt-live-transmit miss a
/// refusal that arrives before they start to wait. It also slows passphrase guessing.
/// [`Options::handshakes_per_second`] bounds the queue.
pub(crate) const REFUSAL_DELAY: Duration = Duration::from_millis(100);
/// Maximum time a caller stays pending. Above libsrt's default connect timeout of 3 s, or a retry
/// would look like a new caller.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);
/// Inductions allowed per allowed handshake. Their source address can be spoofed, so a flood must
/// not easily lock out real callers.
const INDUCTIONS_PER_HANDSHAKE: u32 = 50;
/// One network may use 1/`NETWORK_SHARE` of the handshake rate.
const NETWORK_SHARE: u32 = 2;
/// Packets buffered for a caller that is not accepted yet.
const EARLY_PACKETS_MAX: usize = 256;
/// A SYN cookie is valid in the period that issued it and in the next.
const COOKIE_LIFETIME: Duration = Duration::from_secs(60);
/// Higher socket ids denote socket groups.
const SOCKET_MAX: u32 = 1 << 30;
const MTU_MAX: u32 = 1_500;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Stage {
    /// A version 4 caller that has not yet proved that it knows the passphrase.
    Unauthenticated,
    /// Waiting for [`Listener::accept`] or [`Listener::reject`].
    Announced,
    Open,
}

struct Conn {
    address: SocketAddr,
    /// Handshake version.
    version: u32,
    stage: Stage,
    /// When the caller expires unless it is accepted.
    deadline: Instant,
    connection: Connection,
    /// Its entry in `timers`.
    timer: Option<Instant>,
    _slot: ClientSlot,
}

impl Conn {
    /// Whether it is answered before it is accepted, because it sends its keys only afterwards.
    fn is_answered_first(&self, is_secured: bool) -> bool {
        self.version == VERSION_LEGACY && is_secured
    }
}

/// A listening SRT port without its socket. After each call that takes `now`, drain
/// [`Self::poll_event`] and [`Self::poll_transmit`], then sleep until [`Self::poll_timeout`].
pub(crate) struct Listener {
    options: Options,
    secret: Option<Secret>,
    random: Random,
    cookies: Cookies,
    conns: HashMap<ConnId, Conn>,
    /// Keyed by the peer's address and socket id.
    by_caller: HashMap<(SocketAddr, u32), ConnId>,
    timers: BTreeSet<(Instant, ConnId)>,
    events: VecDeque<Event>,
    transmits: VecDeque<(SocketAddr, Vec<u8>)>,
    refusals: VecDeque<Refusal>,
    rate_limiter: RateLimiter,
    stats: PortStats,
    slots: ClientSlots,
    share: ClientShare,
}

/// A refusal waiting for [`REFUSAL_DELAY`].
struct Refusal {
    due: Instant,
    address: SocketAddr,
    socket: u32,
    datagram: Vec<u8>,
}

impl Listener {
    /// `seed` must be random and secret.
    pub(crate) fn new(options: Options, now: Instant, seed: [u8; 32]) -> Self {
        let mut random = Random::new(seed);
        Self {
            secret: options.passphrase.as_deref().map(Secret::new),
            cookies: Cookies { key: random.bytes(), began: now },
            random,
            slots: ClientSlots::new("srt_connections", options.connections_max),
            share: ClientShare::whole(),
            options,
            conns: HashMap::new(),
            by_caller: HashMap::new(),
            timers: BTreeSet::new(),
            events: VecDeque::new(),
            transmits: VecDeque::new(),
            refusals: VecDeque::new(),
            rate_limiter: RateLimiter::new(now),
            stats: PortStats::default(),
        }
    }

    /// Limits the connections of one address, including callers that are not accepted yet.
    pub(crate) fn set_client_share(&mut self, share: ClientShare) {
        self.share = share;
    }

    /// Handles a received datagram.
    pub(crate) fn handle_datagram(&mut self, now: Instant, from: SocketAddr, datagram: &[u8]) {
        let Some((destination, packet)) = parse(datagram) else {
            self.stats.malformed += 1;
            return;
        };
        if destination == 0
            && let Packet::Control(control @ Control { kind: HANDSHAKE, .. }) = &packet
        {
            return self.on_handshake(now, from, control);
        }
        let id = ConnId(destination);
        let Some(conn) = self.conns.get_mut(&id).filter(|conn| conn.address == from) else {
            self.stats.stray += 1;
            return;
        };
        match (conn.stage, &packet) {
            (Stage::Open, _) => conn.connection.handle(now, &packet, datagram),
            (
                Stage::Unauthenticated,
                Packet::Control(Control { kind: EXTENDED, subtype: KM_REQUEST, body, .. }),
            ) => match conn.connection.authenticate(now, body) {
                Some(Ok(())) => self.announce(id, Vec::new()),
                Some(Err(error)) => self.refuse_connection(now, id, error.code()),
                None => {}
            },
            (_, Packet::Control(_)) => conn.connection.handle(now, &packet, datagram),
            (_, Packet::Data(_)) if conn.connection.received() < EARLY_PACKETS_MAX => {
                conn.connection.handle(now, &packet, datagram);
            }
            // Dropped; the peer retransmits it.
            _ => {}
        }
        self.service(now, id);
    }

    fn on_handshake(&mut self, now: Instant, from: SocketAddr, control: &Control<'_>) {
        let Some((handshake, extensions)) = Handshake::parse(&control.body) else {
            self.stats.malformed += 1;
            return;
        };
        match handshake.kind {
            INDUCTION => self.on_induction(now, from, handshake),
            CONCLUSION => {
                if !self.cookies.is_valid(now, from, handshake.cookie) {
                    self.stats.bad_cookie += 1;
                } else if let Some(id) = self.by_caller.get(&(from, handshake.socket)).copied() {
                    // A retry: repeat the response, if there is one yet.
                    self.answer(now, id);
                } else if !self.is_refused(from, handshake.socket) {
                    self.on_conclusion(now, from, control.timestamp, &handshake, extensions);
                }
            }
            _ => self.stats.malformed += 1,
        }
    }

    fn on_induction(&mut self, now: Instant, from: SocketAddr, handshake: Handshake) {
        if !self.rate_limiter.take_induction(now, self.options.handshakes_per_second) {
            self.stats.rate_limited += 1;
            return;
        }
        let socket = handshake.socket;
        let cookie = self.cookies.issue(now, from, 0);
        // Version 4 callers ignore this version and conclude with their own.
        let answer = Handshake { version: VERSION, extension: MAGIC, cookie, ..handshake };
        let answer = Control::new(HANDSHAKE, 0, answer.encode(from)).encode(0, socket);
        self.transmits.push_back((from, answer));
    }

    /// Whether a refusal is queued for this caller, so that its retries are not new callers.
    fn is_refused(&self, from: SocketAddr, socket: u32) -> bool {
        self.refusals.iter().any(|refusal| refusal.address == from && refusal.socket == socket)
    }

    fn on_conclusion(
        &mut self,
        now: Instant,
        from: SocketAddr,
        timestamp: u32,
        handshake: &Handshake,
        extensions: &[u8],
    ) {
        if !self.rate_limiter.take_handshake(now, from, self.options.handshakes_per_second) {
            self.stats.rate_limited += 1;
            return;
        }
        let requested = match handshake.version {
            VERSION => Extensions::parse(extensions),
            VERSION_LEGACY if handshake.extension == DATAGRAM => Ok(Extensions::default()),
            VERSION_LEGACY => Err(reject::ROGUE),
            _ => Err(reject::VERSION),
        };
        let result =
            requested.and_then(|requested| self.admit(now, from, timestamp, handshake, requested));
        if let Err(code) = result {
            self.refuse(now, from, handshake.socket, handshake.version, code);
        }
    }

    /// Creates a caller's connection. The error is a reject code.
    fn admit(
        &mut self,
        now: Instant,
        address: SocketAddr,
        timestamp: u32,
        handshake: &Handshake,
        requested: Extensions,
    ) -> Result<(), u32> {
        if self.conns.len() >= self.options.connections_max {
            return Err(reject::BACKLOG);
        }
        let slot = self.slots.take(address.ip(), &self.share).ok_or(reject::BACKLOG)?;
        let is_legacy = handshake.version == VERSION_LEGACY;
        let mut crypto = self.secret.clone().map(|it| Crypto::new(it, self.options.key_packets));
        match (&mut crypto, &requested.key_material) {
            (Some(crypto), Some(material)) => {
                let taken = crypto.take(0, material).unwrap_or(Ok(()));
                taken.map_err(KeyError::code)?;
                if crypto.is_gcm() && requested.library < GCM_LIBRARY {
                    return Err(reject::CIPHER);
                }
            }
            (None, None) => {}
            (Some(_), None) if is_legacy => {}
            _ => return Err(reject::UNSECURE),
        }
        let peer = Peer {
            socket: handshake.socket,
            initial: handshake.initial,
            timestamp,
            mtu: handshake.mtu.min(MTU_MAX),
            window: handshake.window,
            receive_delay: Duration::from_millis(requested.receive_delay.into()),
            send_delay: Duration::from_millis(requested.send_delay.into()),
        };
        let is_unauthenticated = is_legacy && crypto.is_some();
        let connection = Connection::new(now, peer, &self.options, crypto, self.random.bytes());
        let id = self.new_id();
        let conn = Conn {
            address,
            version: handshake.version,
            stage: Stage::Unauthenticated,
            deadline: now + ANSWER_TIMEOUT,
            connection,
            timer: None,
            _slot: slot,
        };
        self.conns.insert(id, conn);
        self.by_caller.insert((address, handshake.socket), id);
        if is_unauthenticated {
            self.answer(now, id);
        } else {
            self.announce(id, requested.stream_id);
        }
        self.service(now, id);
        Ok(())
    }

    fn new_id(&mut self) -> ConnId {
        loop {
            let id = ConnId(self.random.word() % SOCKET_MAX);
            if id.0 != 0 && !self.conns.contains_key(&id) {
                return id;
            }
        }
    }

    fn announce(&mut self, id: ConnId, stream_id: Vec<u8>) {
        let Some(conn) = self.conns.get_mut(&id) else { return };
        conn.stage = Stage::Announced;
        let (peer, key_length) = (conn.address, conn.connection.key_length());
        self.events.push_back(Event::Connect { id, peer, stream_id, key_length });
    }

    /// Sends the conclusion response, unless the decision is still pending.
    fn answer(&mut self, now: Instant, id: ConnId) {
        let Some(conn) = self.conns.get(&id) else { return };
        if conn.stage != Stage::Open && !conn.is_answered_first(self.secret.is_some()) {
            return;
        }
        let (connection, peer) = (&conn.connection, conn.connection.peer());
        let material = connection.key_material();
        let has_key = if material.is_some() { HAS_KEY } else { 0 };
        let is_legacy = conn.version == VERSION_LEGACY;
        let handshake = Handshake {
            version: conn.version,
            extension: if is_legacy { DATAGRAM } else { HAS_REQUEST | has_key },
            initial: peer.initial,
            mtu: peer.mtu,
            window: u32::try_from(self.options.receive_packets).unwrap_or(u32::MAX),
            kind: CONCLUSION,
            socket: id.0,
            cookie: 0,
        };
        let mut body = handshake.encode(conn.address);
        if !is_legacy {
            let millis = |span: Duration| u16::try_from(span.as_millis()).unwrap_or(u16::MAX);
            let (receives, sends) = (connection.latency(), connection.peer_latency());
            let content = capabilities(LIBRARY, FLAGS, millis(receives), millis(sends));
            extend(&mut body, HS_RESPONSE, &content);
            if let Some(material) = material {
                extend(&mut body, KM_RESPONSE, material);
            }
        }
        // The caller uses this timestamp as the base for later ones.
        let timestamp = connection.timestamp(now);
        let datagram = Control::new(HANDSHAKE, 0, body).encode(timestamp, peer.socket);
        self.transmits.push_back((conn.address, datagram));
    }

    fn refuse(&mut self, now: Instant, address: SocketAddr, socket: u32, version: u32, code: u32) {
        let is_legacy = version == VERSION_LEGACY;
        let answer = Handshake {
            version,
            extension: if is_legacy { DATAGRAM } else { 0 },
            initial: 0,
            mtu: MTU_MAX,
            window: 0,
            kind: if is_legacy { FAILURE_LEGACY } else { FAILURE + code },
            socket: 0,
            cookie: 0,
        };
        let datagram = Control::new(HANDSHAKE, 0, answer.encode(address)).encode(0, socket);
        self.queue_refusal(now, address, socket, datagram, code);
    }

    fn queue_refusal(
        &mut self,
        now: Instant,
        address: SocketAddr,
        socket: u32,
        datagram: Vec<u8>,
        code: u32,
    ) {
        let refusal = Refusal { due: now + REFUSAL_DELAY, address, socket, datagram };
        self.refusals.push_back(refusal);
        self.events.push_back(Event::Refused { peer: address, code });
    }

    /// Refuses a caller that already has a connection entry.
    fn refuse_connection(&mut self, now: Instant, id: ConnId, code: u32) {
        let Some(mut conn) = self.remove(id) else { return };
        let socket = conn.connection.peer().socket;
        if conn.is_answered_first(self.secret.is_some()) {
            while let Some(datagram) = conn.connection.poll_transmit(now) {
                self.transmits.push_back((conn.address, datagram));
            }
            let shutdown = conn.connection.shutdown(now);
            self.queue_refusal(now, conn.address, socket, shutdown, code);
        } else {
            self.refuse(now, conn.address, socket, conn.version, code);
        }
    }

    fn remove(&mut self, id: ConnId) -> Option<Conn> {
        let conn = self.conns.remove(&id)?;
        self.by_caller.remove(&(conn.address, conn.connection.peer().socket));
        if let Some(timer) = conn.timer {
            self.timers.remove(&(timer, id));
        }
        Some(conn)
    }

    /// Collects a connection's output and reschedules its timer.
    fn service(&mut self, now: Instant, id: ConnId) {
        let is_secured = self.secret.is_some();
        let Some(conn) = self.conns.get_mut(&id) else { return };
        let is_open = conn.stage == Stage::Open;
        if !is_open && now >= conn.deadline {
            if conn.stage == Stage::Unauthenticated {
                return self.refuse_connection(now, id, reject::UNSECURE);
            }
            self.remove(id);
            return;
        }
        let mut end = None;
        if is_open || conn.is_answered_first(is_secured) {
            end = conn.connection.end(now);
            while is_open && let Some(payload) = conn.connection.poll_data(now) {
                self.events.push_back(Event::Data { id, payload });
            }
            while let Some(datagram) = conn.connection.poll_transmit(now) {
                self.transmits.push_back((conn.address, datagram));
            }
        }
        if let Some(reason) = end {
            return self.end(now, id, reason);
        }
        let timer = if is_open { conn.connection.poll_timeout() } else { Some(conn.deadline) };
        if timer != conn.timer {
            if let Some(old) = std::mem::replace(&mut conn.timer, timer) {
                self.timers.remove(&(old, id));
            }
            self.timers.extend(timer.map(|timer| (timer, id)));
        }
    }

    fn end(&mut self, now: Instant, id: ConnId, reason: CloseReason) {
        let Some(conn) = self.remove(id) else { return };
        if reason != CloseReason::Shutdown {
            self.transmits.push_back((conn.address, conn.connection.shutdown(now)));
        }
        if conn.stage == Stage::Open {
            self.events.push_back(Event::Closed { id, reason, stats: conn.connection.stats() });
        }
    }

    /// Runs expired timers.
    pub(crate) fn handle_timeout(&mut self, now: Instant) {
        let due = self.timers.range(..=(now, ConnId(u32::MAX)));
        let due: Vec<_> = due.map(|(_, id)| *id).collect();
        for id in due {
            self.service(now, id);
        }
    }

    /// When the next timer expires.
    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        let timer = self.timers.first().map(|(at, _)| *at);
        let refusal = self.refusals.front().map(|refusal| refusal.due);
        timer.into_iter().chain(refusal).min()
    }

    /// The next event.
    pub(crate) fn poll_event(&mut self) -> Option<Event> {
        self.events.pop_front()
    }

    /// The next datagram to send.
    pub(crate) fn poll_transmit(&mut self, now: Instant) -> Option<(SocketAddr, Vec<u8>)> {
        if let Some(refusal) = self.refusals.pop_front_if(|refusal| refusal.due <= now) {
            return Some((refusal.address, refusal.datagram));
        }
        self.transmits.pop_front()
    }

    /// Accepts a caller. Returns false if it is gone.
    pub(crate) fn accept(&mut self, now: Instant, id: ConnId) -> bool {
        let Some(conn) = self.conns.get_mut(&id) else { return false };
        if conn.stage != Stage::Announced {
            return false;
        }
        conn.stage = Stage::Open;
        conn.connection.open(now);
        if !conn.is_answered_first(self.secret.is_some()) {
            self.answer(now, id);
        }
        self.service(now, id);
        true
    }

    /// Refuses a caller with an HTTP status.
    pub(crate) fn reject(&mut self, now: Instant, id: ConnId, status: u16) {
        self.refuse_connection(now, id, reject::HTTP + u32::from(status));
    }

    /// Queues one message for the peer.
    pub(crate) fn send(
        &mut self,
        now: Instant,
        id: ConnId,
        payload: Bytes,
    ) -> Result<(), SendRefused> {
        let conn = self.conns.get_mut(&id).filter(|conn| conn.stage == Stage::Open);
        let result = conn.ok_or(SendRefused::Gone)?.connection.send(now, payload);
        self.service(now, id);
        result
    }

    /// Closes a connection.
    pub(crate) fn close(&mut self, now: Instant, id: ConnId) {
        if let Some(conn) = self.remove(id) {
            self.transmits.push_back((conn.address, conn.connection.shutdown(now)));
        }
    }

    /// Packets queued or unacknowledged; `None` if the link is too slow.
    pub(crate) fn backlog(&self, now: Instant, id: ConnId) -> Option<usize> {
        self.conns.get(&id).map_or(Some(0), |conn| conn.connection.backlog(now))
    }

    /// The peer's receive latency.
    pub(crate) fn peer_latency(&self, id: ConnId) -> Duration {
        let known = self.conns.get(&id).map(|conn| conn.connection.peer_latency());
        known.unwrap_or(self.options.latency)
    }

    /// Our receive latency.
    pub(crate) fn latency(&self, id: ConnId) -> Duration {
        let known = self.conns.get(&id).map(|conn| conn.connection.latency());
        known.unwrap_or(self.options.latency)
    }

    pub(crate) fn stats(&self, id: ConnId) -> Option<ConnStats> {
        self.conns.get(&id).map(|conn| conn.connection.stats())
    }

    pub(crate) fn port_stats(&self) -> PortStats {
        self.stats
    }

    /// Number of pending and open connections.
    pub(crate) fn connections(&self) -> usize {
        self.conns.len()
    }
}

/// SYN cookies: they verify a caller's address before any state is kept for it.
struct Cookies {
    key: [u8; 20],
    began: Instant,
}

impl Cookies {
    fn issue(&self, now: Instant, to: SocketAddr, age: u64) -> u32 {
        let elapsed = now.saturating_duration_since(self.began).as_secs();
        let span = (elapsed / COOKIE_LIFETIME.as_secs()).wrapping_sub(age);
        let digest = Sha1::new()
            .chain_update(self.key)
            .chain_update(span.to_be_bytes())
            .chain_update(to.port().to_be_bytes())
            .chain_update(to.ip().to_canonical().to_string());
        digest.finalize().first_chunk().map_or(0, |bytes| u32::from_be_bytes(*bytes))
    }

    fn is_valid(&self, now: Instant, from: SocketAddr, cookie: u32) -> bool {
        (0..2).any(|age| self.issue(now, from, age) == cookie)
    }
}

/// Handshake rate limits over a one-second window.
struct RateLimiter {
    since: Instant,
    inductions: u32,
    handshakes: u32,
    /// Handshakes per network. Cookies have verified these addresses.
    networks: HashMap<IpAddr, u32>,
}

impl RateLimiter {
    fn new(since: Instant) -> Self {
        Self { since, inductions: 0, handshakes: 0, networks: HashMap::new() }
    }

    fn roll_window(&mut self, now: Instant) {
        if now >= self.since + Duration::from_secs(1) {
            *self = Self::new(now);
        }
    }

    fn take_induction(&mut self, now: Instant, handshakes_max: u32) -> bool {
        self.roll_window(now);
        let is_allowed = self.inductions < handshakes_max.saturating_mul(INDUCTIONS_PER_HANDSHAKE);
        self.inductions += u32::from(is_allowed);
        is_allowed
    }

    /// Callers over the limit get no response and retry for a few seconds.
    fn take_handshake(&mut self, now: Instant, from: SocketAddr, handshakes_max: u32) -> bool {
        self.roll_window(now);
        let share = (handshakes_max / NETWORK_SHARE).max(1);
        let network = self.networks.entry(network(from)).or_default();
        let is_allowed = self.handshakes < handshakes_max && *network < share;
        self.handshakes += u32::from(is_allowed);
        *network += u32::from(is_allowed);
        is_allowed
    }
}

#[cfg(test)]
mod tests;
