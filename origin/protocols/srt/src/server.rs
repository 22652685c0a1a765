//! The SRT driver: one task that moves datagrams between the socket and the [`Listener`], runs its
//! timers, and turns its events into sessions.
#![allow(clippy::disallowed_methods, reason = "driver: reads the clock")]

use std::collections::HashMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use headwater_access::Access;
use headwater_access::log_limit::LogLimit;
use headwater_live::clock::Clock;
use headwater_live::ingest::Publisher;
use headwater_live::recode::{NewRecoder, no_recoder};
use headwater_live::sessions::{SessionHandle, Sessions};
use headwater_live::streams::Streams;
use headwater_media::{Broadcast, SessionId, StreamName};
use metrics::Counter;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use super::callers::{self, Grant, PendingCaller, Refusal};
use super::command::Command;
use super::links::{Link, Links};
use super::metrics::{self as meters, PortMeter, SessionMeter};
use super::options::{PASSPHRASE_BYTES, SrtOptions, passphrase_allowed, payload_size_allowed};
use super::play::{self, Output};
use super::port::Port;
use super::protocol::{CloseReason, ConnId, Event, Listener, REFUSAL_DELAY, SendRefused};
use super::streamid::{Mode, StreamId};
use crate::ts::TsIngest;

/// Datagrams per loop iteration, so that a flood cannot starve timers and readers.
const DATAGRAMS_PER_TURN: usize = 256;
/// Commands per loop iteration.
const COMMANDS_PER_TURN: usize = 256;
/// Capacity of the command queue. Readers skip ahead when it is full.
const COMMANDS_MAX: usize = 4_096;
/// Timer granularity; the protocol's shortest interval is 10 ms.
const TIMER_GRANULARITY: Duration = Duration::from_millis(1);
/// Sleep time when no timer is set.
const IDLE: Duration = Duration::from_secs(3_600);
/// Interval between metric updates.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);

static REFUSALS: LogLimit = LogLimit::new();

/// The node services that the listener uses.
#[derive(Clone)]
pub struct SrtDeps {
    /// The node's clock.
    pub clock: Clock,
    /// Access control.
    pub access: Access,
    /// The session registry.
    pub sessions: Sessions,
    /// The stream registry.
    pub streams: Streams,
}

/// A bound SRT port.
pub struct SrtServer {
    port: Port,
    local: SocketAddr,
    listener: Listener,
    options: SrtOptions,
    deps: SrtDeps,
    new_recoder: NewRecoder,
}

impl SrtServer {
    /// Binds the port. Call within a tokio runtime.
    ///
    /// # Errors
    /// If the address cannot be bound or an option is out of range.
    pub fn bind(options: SrtOptions, deps: SrtDeps) -> io::Result<Self> {
        let invalid = |text: String| io::Error::new(io::ErrorKind::InvalidInput, text);
        if !payload_size_allowed(options.payload_size) {
            return Err(invalid(format!(
                "an SRT payload of {} bytes is not 1 to 7 TS packets of 188 bytes",
                options.payload_size
            )));
        }
        if options.passphrase.as_deref().is_some_and(|text| !passphrase_allowed(text)) {
            return Err(invalid(format!(
                "an SRT passphrase must have {} to {} bytes and no zero byte",
                PASSPHRASE_BYTES.start(),
                PASSPHRASE_BYTES.end()
            )));
        }
        let mut seed = [0; 32];
        getrandom::fill(&mut seed)?;
        let mut listener = Listener::new(options.protocol(), Instant::now(), seed);
        listener.set_client_share(deps.sessions.client_share(&deps.access));
        let socket = super::port::open(&options)?;
        let local = socket.local_addr()?;
        let port = Port::new(socket)?;
        Ok(Self { port, local, listener, options, deps, new_recoder: no_recoder })
    }

    /// Accepts MPEG audio and AC-3 too, which `new_recoder` transcodes to AAC.
    #[must_use]
    pub fn with_recoder(self, new_recoder: NewRecoder) -> Self {
        Self { new_recoder, ..self }
    }

    /// The bound address.
    #[must_use]
    pub fn local_addr(&self) -> SocketAddr {
        self.local
    }

    /// Serves until `shutdown`, then closes every connection.
    ///
    /// # Errors
    /// If the socket fails permanently.
    pub async fn run(self, shutdown: CancellationToken) -> io::Result<()> {
        let Self { mut port, listener, options, deps, new_recoder, .. } = self;
        let (commands, mut inbox) = mpsc::channel(COMMANDS_MAX);
        let (sessions, pending) = (HashMap::new(), HashMap::new());
        let meter = PortMeter::default();
        let (received, sent) = meters::bytes();
        let mut driver = Driver {
            listener,
            options,
            deps,
            new_recoder,
            commands,
            sessions,
            pending,
            links: HashMap::new(),
            meter,
            received,
            sent,
        };
        let mut report = std::pin::pin!(tokio::time::sleep(Duration::ZERO));
        loop {
            let now = Instant::now();
            let due = driver.listener.poll_timeout().unwrap_or(now + IDLE);
            let wake = due.max(now + TIMER_GRANULARITY);
            tokio::select! {
                () = shutdown.cancelled() => break,
                ready = port.readable() => {
                    ready?;
                    driver.receive(&mut port);
                }
                Some(command) = inbox.recv() => driver.command(command),
                () = &mut report => {
                    driver.report();
                    report.set(headwater_media::tick::next(REPORT_INTERVAL));
                }
                () = tokio::time::sleep_until(wake.into()) => {}
            }
            for _ in 0..COMMANDS_PER_TURN {
                let Ok(command) = inbox.try_recv() else { break };
                driver.command(command);
            }
            driver.turn(&port);
        }
        driver.close_all("the node is shutting down");
        // Flush delayed refusals too: nothing sends them later.
        driver.transmit(&port, Instant::now() + REFUSAL_DELAY);
        Ok(())
    }
}

/// A publisher that sends no media for this long is closed, despite keep-alives.
const IDLE_MAX: Duration = Duration::from_secs(30 * 60);
/// The same without a stream id: the caller may be a player, which never sends media.
const DEFAULT_STREAM_IDLE_MAX: Duration = Duration::from_secs(5);
/// Packets buffered while the default stream is being claimed: 1.4 MB.
const CLAIM_BUFFER_PACKETS: usize = 1_024;

enum Activity {
    Publish {
        ingest: Box<TsIngest>,
        last_received: Instant,
    },
    Play {
        backlog: Arc<AtomicUsize>,
        _task: AbortOnDropHandle<()>,
        warned: bool,
    },
    Link(Link),
    /// A caller without a stream id. Its first packet claims the default stream.
    AwaitingDefault {
        since: Instant,
        /// Whether the claim has started.
        is_claiming: bool,
        buffered: Vec<Bytes>,
    },
}

struct Session {
    handle: Arc<SessionHandle>,
    activity: Activity,
    meter: SessionMeter,
    /// Ends the session when it is kicked, replaced or drained.
    _watch: AbortOnDropHandle<()>,
}

/// A backlog value that makes any reader skip.
const CONGESTED_BACKLOG: usize = usize::MAX / 2;

struct Driver {
    listener: Listener,
    options: SrtOptions,
    deps: SrtDeps,
    new_recoder: NewRecoder,
    commands: mpsc::Sender<Command>,
    sessions: HashMap<ConnId, Session>,
    /// Callers whose handshake is not answered yet.
    pending: HashMap<ConnId, SocketAddr>,
    links: HashMap<StreamName, Links>,
    meter: PortMeter,
    /// Media bytes.
    received: Counter,
    sent: Counter,
}

impl Driver {
    fn receive(&mut self, port: &mut Port) {
        let now = Instant::now();
        let mut datagrams = 0;
        while datagrams < DATAGRAMS_PER_TURN {
            let take = |peer, datagram: &[u8]| {
                self.listener.handle_datagram(now, peer, datagram);
            };
            match port.receive(take) {
                Ok(count) => datagrams += count,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                Err(_) => {
                    // ICMP port unreachable and similar errors concern no particular session.
                    meters::socket_error("receive");
                    break;
                }
            }
        }
    }

    /// Runs timers, handles events and sends output.
    fn turn(&mut self, port: &Port) {
        let now = Instant::now();
        self.listener.handle_timeout(now);
        while let Some(event) = self.listener.poll_event() {
            self.event(now, event);
        }
        self.transmit(port, now);
        for (id, session) in &mut self.sessions {
            match &mut session.activity {
                Activity::Play { backlog, .. } => {
                    let packets = self.listener.backlog(now, *id).unwrap_or(CONGESTED_BACKLOG);
                    backlog.store(packets, Ordering::Relaxed);
                }
                Activity::Link(link) => {
                    link.dropped = self.listener.stats(*id).map_or(0, |it| it.inbound.dropped)
                }
                Activity::Publish { .. } | Activity::AwaitingDefault { .. } => {}
            }
        }
    }

    /// Sends the datagrams that are due at `now`.
    fn transmit(&mut self, port: &Port, now: Instant) {
        while let Some((peer, datagram)) = self.listener.poll_transmit(now) {
            // A failed send is treated as packet loss.
            if port.send(peer, &datagram).is_err() {
                meters::socket_error("send");
            }
        }
    }

    fn event(&mut self, now: Instant, event: Event) {
        match event {
            Event::Connect { id, peer, stream_id, key_length } => {
                if let Err(refusal) = self.connect(id, peer, &stream_id, key_length) {
                    self.refuse(id, peer, &refusal);
                }
            }
            Event::Data { id, payload } => self.data(now, id, &payload),
            Event::Closed { id, reason, stats } => {
                if let Some(mut session) = self.sessions.remove(&id) {
                    session.meter.count(stats);
                    if let Activity::Publish { ingest, .. } = &mut session.activity {
                        // Flush the last frame, which waits for the start of the next. Errors no
                        // longer matter.
                        let _ = ingest.finish(self.deps.clock.at(now));
                    }
                    let why = match reason {
                        CloseReason::Shutdown => "the peer left",
                        CloseReason::Timeout => "the peer timed out",
                        CloseReason::Unsecure => {
                            "the peer encrypts: remove its passphrase, or set [srt] passphrase"
                        }
                    };
                    log_end(&session, why);
                }
            }
            Event::Refused { peer, code } => {
                let reason = meters::refused(code);
                if code < 1_000 {
                    let remedy = meters::remedy(code);
                    tracing::info!(%peer, code, reason, remedy, "SRT caller refused");
                }
            }
        }
    }

    fn connect(
        &mut self,
        id: ConnId,
        peer: SocketAddr,
        stream_id: &[u8],
        key_length: u8,
    ) -> Result<(), Refusal> {
        let request = callers::parse_request(stream_id, &self.options, &self.deps.streams)?;
        let is_reader = request.id.mode == Mode::Request;
        if is_reader && self.deps.streams.is_draining() {
            return Err(Refusal::new(503, "the node is shutting down: connect to another node"));
        }
        let limit = self.options.connections_max;
        if is_reader && self.readers() >= limit - limit / 4 {
            let detail =
                "too many SRT readers: the remaining connections are reserved for publishers";
            return Err(Refusal::new(503, detail));
        }
        // The webhook and the cluster may be asked; the handshake stays pending meanwhile.
        let (deps, commands) = (self.deps.clone(), self.commands.clone());
        self.pending.insert(id, peer);
        tokio::spawn(async move {
            let services = (&deps.access, &deps.sessions, &deps.streams);
            let admitted = callers::admit(services, request, peer, key_length).await;
            // Fails only if the driver has stopped.
            let _ = commands.send(Command::Decided(id, admitted.map(Box::new))).await;
        });
        Ok(())
    }

    fn readers(&self) -> usize {
        let reads = |session: &&Session| matches!(session.activity, Activity::Play { .. });
        self.sessions.values().filter(reads).count()
    }

    /// Accepts or refuses a caller after its stream lookup.
    fn decided(&mut self, id: ConnId, admitted: Result<Box<(PendingCaller, Grant)>, Refusal>) {
        let Some(peer) = self.pending.remove(&id) else { return };
        let (PendingCaller { key_length, user, handle }, grant) = match admitted {
            Ok(admitted) => *admitted,
            Err(refusal) => return self.refuse(id, peer, &refusal),
        };
        if !self.listener.accept(Instant::now(), id) {
            return;
        }
        handle.connected();
        let session = handle.id();
        let (activity, ended) = match grant {
            Grant::Play(broadcast) => (self.play(id, broadcast, &handle), CancellationToken::new()),
            Grant::Publish(publisher) => {
                publisher.set_receive_latency(self.listener.latency(id));
                publishing(*publisher, self.new_recoder)
            }
            Grant::Link => (Activity::Link(self.link(id, &handle)), CancellationToken::new()),
            Grant::Default => {
                let (since, buffered) = (Instant::now(), Vec::new());
                (
                    Activity::AwaitingDefault { since, is_claiming: false, buffered },
                    CancellationToken::new(),
                )
            }
        };
        let _watch = self.watch(id, &handle, ended);
        let meter = SessionMeter::default();
        let (stream, role) = (handle.info().stream.clone(), handle.info().role.as_str());
        self.sessions.insert(id, Session { handle, activity, meter, _watch });
        tracing::info!(%stream, %session, %peer, role, key_length, user, "SRT session opened");
    }

    fn link(&mut self, ConnId(id): ConnId, handle: &SessionHandle) -> Link {
        let (stream, peer) = (&handle.info().stream, handle.info().peer);
        self.links.retain(|_, links| links.has_links());
        self.links.get(stream).and_then(|links| links.join(id)).unwrap_or_else(|| {
            let (links, link) =
                Links::start(self.deps.clone(), self.new_recoder, (id, stream.clone(), peer));
            self.links.insert(stream.clone(), links);
            link
        })
    }

    /// Ends the session when it is kicked or `ended` is cancelled.
    fn watch(
        &self,
        id: ConnId,
        handle: &SessionHandle,
        ended: CancellationToken,
    ) -> AbortOnDropHandle<()> {
        let watch = tokio::spawn(close_when(self.commands.clone(), id, handle.kicked(), ended));
        AbortOnDropHandle::new(watch)
    }

    /// Starts publishing the default stream, or closes the caller if the claim failed.
    fn claimed(&mut self, id: ConnId, grant: Result<Grant, Refusal>) {
        let Some(handle) = self.sessions.get(&id).map(|it| Arc::clone(&it.handle)) else { return };
        let publisher = match grant {
            Ok(Grant::Publish(publisher)) => *publisher,
            Ok(_) => return,
            Err(refusal) => {
                let code = 1_000 + refusal.status;
                tracing::info!(session = %handle.id(), code, reason = refusal.detail, "SRT caller refused");
                return self.close(id, &refusal.detail);
            }
        };
        publisher.set_receive_latency(self.listener.latency(id));
        let (activity, ended) = publishing(publisher, self.new_recoder);
        let watch = self.watch(id, &handle, ended);
        let Some(session) = self.sessions.get_mut(&id) else { return };
        session._watch = watch;
        if let Activity::AwaitingDefault { buffered, .. } =
            std::mem::replace(&mut session.activity, activity)
        {
            let now = Instant::now();
            buffered.iter().for_each(|payload| self.ingest(now, id, payload));
        }
    }

    fn play(&self, id: ConnId, broadcast: Broadcast, handle: &SessionHandle) -> Activity {
        let backlog = Arc::new(AtomicUsize::new(0));
        let output = Output {
            id,
            commands: self.commands.clone(),
            backlog: Arc::clone(&backlog),
            backlog_max: self.options.send_packets / 2,
            payload_size: self.options.payload_size,
            latency: self.listener.peer_latency(id),
            counters: Arc::clone(handle.counters()),
        };
        let _task = AbortOnDropHandle::new(tokio::spawn(play::run(broadcast, output)));
        Activity::Play { backlog, _task, warned: false }
    }

    fn refuse(&mut self, id: ConnId, peer: SocketAddr, refusal: &Refusal) {
        let code = 1_000 + refusal.status;
        if REFUSALS.may_log() {
            tracing::info!(%peer, code, reason = refusal.detail, "SRT caller refused");
        }
        self.listener.reject(Instant::now(), id, refusal.status);
    }

    fn data(&mut self, now: Instant, id: ConnId, payload: &[u8]) {
        let Some(session) = self.sessions.get_mut(&id) else { return };
        let counters = session.handle.counters();
        counters.bytes_in.fetch_add(payload.len() as u64, Ordering::Relaxed);
        self.received.increment(payload.len() as u64);
        match &mut session.activity {
            Activity::Publish { last_received, .. } => {
                *last_received = now;
                self.ingest(now, id, payload);
            }
            Activity::AwaitingDefault { is_claiming, buffered, .. } => {
                if !std::mem::replace(is_claiming, true) {
                    claim(id, &self.deps.streams, &session.handle, &self.commands);
                }
                if buffered.len() < CLAIM_BUFFER_PACKETS {
                    buffered.push(Bytes::copy_from_slice(payload));
                }
            }
            Activity::Link(link) => {
                if !link.push(
                    payload,
                    self.listener.stats(id).map_or(u64::MAX, |it| it.inbound.dropped),
                ) {
                    self.close(id, "its merged stream is no longer published");
                }
            }
            Activity::Play { warned: true, .. } => {}
            Activity::Play { warned, .. } => {
                *warned = true;
                tracing::warn!(stream = %session.handle.info().stream, session = %session.handle.id(),
                    "dropping media from an SRT reader: to publish, set the mode in its streamid \
                     (publish:NAME, or #!::m=publish,r=NAME)");
            }
        }
    }

    /// Feeds a publisher's payload to its demuxer.
    fn ingest(&mut self, now: Instant, id: ConnId, payload: &[u8]) {
        let Some(session) = self.sessions.get_mut(&id) else { return };
        let Activity::Publish { ingest, .. } = &mut session.activity else { return };
        let counters = session.handle.counters();
        let before = ingest.counts();
        let taken = ingest.push(payload, self.deps.clock.at(now));
        let counts = ingest.counts();
        counters.frames_in.fetch_add(counts.frames - before.frames, Ordering::Relaxed);
        counters.frames_dropped.fetch_add(counts.dropped - before.dropped, Ordering::Relaxed);
        if let Err(error) = taken {
            self.close(id, &error.to_string());
        }
    }

    fn command(&mut self, command: Command) {
        match command {
            Command::Send(id, messages) => {
                let now = Instant::now();
                let Some(session) = self.sessions.get(&id) else { return };
                let counters = session.handle.counters();
                for message in messages {
                    let size = message.len() as u64;
                    match self.listener.send(now, id, message) {
                        Ok(()) => {
                            counters.bytes_out.fetch_add(size, Ordering::Relaxed);
                            self.sent.increment(size);
                        }
                        // The reader's task sees the backlog and skips. The link could not have
                        // carried this message in time.
                        Err(SendRefused::Full | SendRefused::TooLarge) => meters::unsent(),
                        Err(SendRefused::Gone) => {
                            return self
                                .close(id, "the connection is closed or its key is exhausted");
                        }
                        Err(SendRefused::AckTimeout) => {
                            return self.close(id, "the reader stopped acknowledging packets");
                        }
                    }
                }
            }
            Command::Decided(id, admitted) => self.decided(id, admitted),
            Command::Claimed(id, grant) => self.claimed(id, grant),
            Command::Close(id, why) => {
                let reason = self.sessions.get(&id).and_then(|session| match &session.activity {
                    Activity::Publish { ingest, .. } => ingest.publisher().reason(),
                    Activity::Play { .. }
                    | Activity::Link(_)
                    | Activity::AwaitingDefault { .. } => None,
                });
                let lapsed =
                    self.sessions.get(&id).and_then(|session| session.handle.grant_ended());
                self.close(id, &lapsed.or(reason.map(|it| it.to_string())).unwrap_or(why));
            }
        }
    }

    fn close(&mut self, id: ConnId, why: &str) {
        if let Some(mut session) = self.sessions.remove(&id) {
            if let Some(stats) = self.listener.stats(id) {
                session.meter.count(stats);
            }
            log_end(&session, why);
        }
        self.listener.close(Instant::now(), id);
    }

    fn close_all(&mut self, why: &str) {
        let ids: Vec<_> = self.sessions.keys().copied().collect();
        for id in ids {
            self.close(id, why);
        }
        for (id, peer) in std::mem::take(&mut self.pending) {
            self.refuse(id, peer, &Refusal::new(503, why));
        }
    }

    fn report(&mut self) {
        for (id, session) in &mut self.sessions {
            let stats = self.listener.stats(*id);
            // The latency may delay delivery by seconds: claim on arrival, before a waiting stream
            // times out.
            if let Activity::AwaitingDefault { is_claiming: is_claiming @ false, .. } =
                &mut session.activity
                && stats.is_some_and(|stats| stats.inbound.received > 0)
            {
                *is_claiming = true;
                claim(*id, &self.deps.streams, &session.handle, &self.commands);
            }
            if let Some(stats) = stats {
                if let Some(loss) = session.meter.loss(&stats) {
                    self.deps.sessions.set_loss(session.handle.id(), loss);
                }
                session.meter.count(stats);
            }
        }
        let idle = |(_, session): &(&ConnId, &Session)| match &session.activity {
            Activity::Publish { last_received, .. } => last_received.elapsed() >= IDLE_MAX,
            Activity::AwaitingDefault { since, is_claiming, .. } => {
                since.elapsed() >= if *is_claiming { IDLE_MAX } else { DEFAULT_STREAM_IDLE_MAX }
            }
            Activity::Play { .. } | Activity::Link(_) => false,
        };
        let idle = self.sessions.iter().filter(idle).map(|(id, _)| *id);
        for id in idle.collect::<Vec<_>>() {
            self.close(id, "timed out waiting for media");
        }
        self.meter.count(self.listener.port_stats(), self.listener.connections());
    }
}

/// Claims the default stream for a caller without a stream id that has started sending.
fn claim(
    id: ConnId,
    streams: &Streams,
    handle: &Arc<SessionHandle>,
    commands: &mpsc::Sender<Command>,
) {
    let (streams, handle, commands) = (streams.clone(), Arc::clone(handle), commands.clone());
    tokio::spawn(async move {
        let request = StreamId::publishing(handle.info().stream.clone());
        let grant = callers::resolve(&streams, (&request, None), &handle).await;
        // Fails only if the driver has stopped.
        let _ = commands.send(Command::Claimed(id, grant)).await;
    });
}

/// A publisher's activity, and the token that signals its end.
fn publishing(publisher: Publisher, new_recoder: NewRecoder) -> (Activity, CancellationToken) {
    let ended = publisher.ended();
    let (ingest, last_received) =
        (Box::new(TsIngest::new(publisher).with_recoder(new_recoder)), Instant::now());
    (Activity::Publish { ingest, last_received }, ended)
}

fn log_end(session: &Session, why: &str) {
    let id: SessionId = session.handle.id();
    let info = session.handle.info();
    let stats = session.meter.total();
    tracing::info!(stream = %info.stream, session = %id, peer = %info.peer,
        role = info.role.as_str(), reason = why, packets_in = stats.inbound.received,
        lost = stats.inbound.lost, dropped = stats.inbound.dropped,
        packets_out = stats.outbound.sent, resent = stats.outbound.resent, "SRT session ended");
}

/// Closes a session when an operator or the stream registry ends it.
async fn close_when(
    commands: mpsc::Sender<Command>,
    id: ConnId,
    kicked: CancellationToken,
    ended: CancellationToken,
) {
    tokio::select! {
        () = kicked.cancelled() => {}
        () = ended.cancelled() => {}
    }
    // Fails only if the driver, and with it the session, is gone.
    let _ = commands.send(Command::Close(id, "an operator ended the session".to_owned())).await;
}
