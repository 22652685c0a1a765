//! The SFU's public handle: starts the workers and forwards requests to them.

use std::io;
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::sync::Arc;
use std::time::Duration;

use headwater_media::{SessionId, StreamName, Track};
use socket2::{Domain, Protocol, Socket, Type};
use tokio::sync::{mpsc, oneshot};

use crate::bandwidth::Bandwidth;
use crate::config::{SfuConfig, candidate_addresses};
use crate::engine::Engine;
use crate::error::{CloseReason, SfuError};
use crate::frames::{PlayTracks, PublisherSink};
use crate::gateway::Gateway;
use crate::shard::{Answer, Shard};
use crate::shared::{Shared, TcpSlots};
use crate::stats::SessionStats;
use crate::turn::TurnServer;
use crate::worker::{self, Command, Setup};

/// Capacity of a worker's command queue; further callers wait.
const COMMANDS_MAX: usize = 256;
/// Attempts to find an ephemeral port that is free for both UDP and TCP.
const PORT_ATTEMPTS: usize = 16;
/// TCP listen backlog.
const BACKLOG: i32 = 256;

/// The result of an ICE `PATCH`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PatchOutcome {
    /// Candidates were trickled: 204.
    NoContent,
    /// ICE restarted: 200 with this fragment and the new entity tag.
    Restarted {
        /// Body of type `application/trickle-ice-sdpfrag`.
        fragment: String,
        /// The new entity tag, without quotes.
        etag: String,
    },
}

struct WorkerHandle {
    commands: mpsc::Sender<Command>,
    ended: oneshot::Receiver<()>,
    address: SocketAddr,
    candidates: Vec<SocketAddr>,
}

/// The SFU. Dropping it ends all sessions.
pub struct Sfu {
    shared: Arc<Shared>,
    workers: Vec<WorkerHandle>,
    gateway: Gateway,
}

impl Sfu {
    /// Binds each worker's UDP and TCP port and starts one thread per worker.
    ///
    /// # Errors
    /// An option is out of range, a port is in use, or a thread cannot be spawned.
    pub fn start(config: SfuConfig) -> Result<Self, SfuError> {
        if !(1..=256).contains(&config.workers) {
            return Err(SfuError::Config { option: "workers", allowed: "1 to 256" });
        }
        if !(200..=1_400).contains(&config.payload_bytes) {
            return Err(SfuError::Config { option: "payload_bytes", allowed: "200 to 1400" });
        }
        let config = Arc::new(config);
        let engine = Arc::new(Engine::new()?);
        let shared =
            Arc::new(Shared::new(config.workers, config.sessions_max, config.half_open_max));
        let machine = machine_addresses();
        let workers: Vec<_> = (0..config.workers)
            .map(|index| start_worker(index, &config, &engine, &shared, &machine))
            .collect::<Result<_, _>>()?;
        let mut secret = [0; 32];
        getrandom::fill(&mut secret).map_err(|error| SfuError::Start(error.to_string()))?;
        let candidates = workers.iter().flat_map(|worker| worker.candidates.iter().copied());
        let gateway = Gateway {
            config,
            shared: Arc::clone(&shared),
            workers: workers.iter().map(|worker| worker.commands.downgrade()).collect(),
            turn: TurnServer::new(secret, candidates.collect()),
        };
        Ok(Self { shared, workers, gateway })
    }

    /// The entry for connections that another listener accepts.
    #[doc(hidden)]
    #[must_use]
    pub fn gateway(&self) -> Gateway {
        self.gateway.clone()
    }

    /// Whether a worker has exited with an error. Its sessions are lost, and new sessions assigned
    /// to it are refused.
    #[must_use]
    pub fn has_failed(&self) -> bool {
        self.workers.iter().any(|worker| worker.commands.is_closed())
    }

    /// The sessions, as a share of those at which [`Self::limit_load`] refuses viewers.
    #[must_use]
    pub fn load_share(&self) -> f64 {
        self.shared.load_share()
    }

    /// Refuses further viewers once they would keep every worker busy for more than `percent` of its
    /// time. 0, the default, is no limit.
    pub fn limit_load(&self, percent: u32) {
        self.shared.limit_load(percent);
    }

    /// Closes each new TCP connection for whose address `admit` has no slots. Only the first call has
    /// an effect.
    #[doc(hidden)]
    pub fn limit_tcp(&self, admit: impl Fn(IpAddr) -> Option<TcpSlots> + Send + Sync + 'static) {
        self.shared.tcp_admission.get_or_init(|| Box::new(admit));
    }

    /// The addresses the workers are bound to.
    #[must_use]
    pub fn addresses(&self) -> Vec<SocketAddr> {
        self.workers.iter().map(|worker| worker.address).collect()
    }

    /// Answers a WHIP offer to publish `stream`. `sink` receives the frames on a worker thread.
    ///
    /// # Errors
    /// The offer cannot be used, or a limit is reached.
    pub async fn publish(
        &self,
        offer: &str,
        session: SessionId,
        stream: &StreamName,
        sink: Box<dyn PublisherSink>,
    ) -> Result<Answer, SfuError> {
        let worker = self.shared.publisher_worker(stream);
        let _pending = self.shared.pending_offer(worker);
        let offer = offer.to_owned();
        let make = |reply| Command::Publish { offer, session, sink, reply };
        self.request(worker, make).await?
    }

    /// Answers a WHEP offer to play `stream` and sends `tracks` to the viewer.
    ///
    /// # Errors
    /// The offer cannot be used, nothing can be sent, or a limit is reached.
    pub async fn play(
        &self,
        offer: &str,
        session: SessionId,
        stream: &StreamName,
        tracks: PlayTracks,
    ) -> Result<Answer, SfuError> {
        let worker = self.shared.viewer_worker(stream)?;
        let _pending = self.shared.pending_offer(worker);
        let offer = offer.to_owned();
        let make = |reply| Command::Play { offer, session, tracks, reply };
        self.request(worker, make).await?
    }

    /// Switches a viewer's video to another track, such as another simulcast layer. The same RTP
    /// stream continues from that track's newest keyframe.
    ///
    /// # Errors
    /// The viewer does not exist or receives no video.
    pub async fn switch_video(&self, session: SessionId, track: Track) -> Result<(), SfuError> {
        let worker = self.shared.worker_of(session).ok_or(SfuError::UnknownSession)?;
        self.request(worker, |reply| Command::SwitchVideo { session, track, reply }).await?
    }

    /// A viewer's bandwidth estimate, for choosing its layer.
    #[must_use]
    pub fn bandwidth(&self, session: SessionId) -> Option<Bandwidth> {
        self.shared.bandwidth(session)
    }

    /// Asks a viewer's player to show frames `target` after their capture; at once if it is zero, as
    /// by default.
    pub fn set_target_latency(&self, session: SessionId, target: std::time::Duration) {
        self.shared.set_target_latency(session, target);
    }

    /// Holds back the media of a viewer that has not connected yet, or lets it start with the next
    /// frame. It does not stop a viewer that plays.
    pub fn set_standby(&self, session: SessionId, is_standby: bool) {
        self.shared.set_standby(session, is_standby);
    }

    /// For [`Self::thin`].
    pub(crate) async fn set_keyframes_only(
        &self,
        session: SessionId,
        keyframes_only: bool,
    ) -> Result<(), SfuError> {
        let worker = self.shared.worker_of(session).ok_or(SfuError::UnknownSession)?;
        self.request(worker, |reply| Command::SetKeyframesOnly { session, keyframes_only, reply })
            .await?
    }

    /// Accepts trickled candidates or restarts ICE (RFC 9725 §4.4). `etag` is the `If-Match` value
    /// without quotes, or `None` for `*`.
    ///
    /// # Errors
    /// The session is unknown, the fragment is malformed, or the entity tag is stale.
    pub async fn patch(
        &self,
        session: SessionId,
        fragment: &str,
        etag: Option<&str>,
    ) -> Result<PatchOutcome, SfuError> {
        let worker = self.shared.worker_of(session).ok_or(SfuError::UnknownSession)?;
        let (fragment, etag) = (fragment.to_owned(), etag.map(str::to_owned));
        let make = |reply| Command::Patch { session, fragment, etag, reply };
        let outcome = self.request(worker, make).await??;
        Ok(match outcome {
            None => PatchOutcome::NoContent,
            Some((fragment, etag)) => PatchOutcome::Restarted { fragment, etag },
        })
    }

    /// Accepts trickled candidates from a client that sends no entity tag. They must belong to the
    /// session's current ICE generation.
    ///
    /// # Errors
    /// The session is unknown, or the fragment is malformed or would restart ICE.
    pub async fn trickle(&self, session: SessionId, fragment: &str) -> Result<(), SfuError> {
        let worker = self.shared.worker_of(session).ok_or(SfuError::UnknownSession)?;
        let fragment = fragment.to_owned();
        self.request(worker, |reply| Command::Trickle { session, fragment, reply }).await?
    }

    /// Closes a session and notifies its peer and sink. Returns false if the session is unknown.
    /// Waits if the worker's queue is full, because a close must not be lost.
    pub async fn close(&self, session: SessionId, reason: CloseReason) -> bool {
        let worker = self.shared.worker_of(session).and_then(|at| self.workers.get(at));
        let Some(worker) = worker else { return false };
        let (reply, answer) = oneshot::channel();
        let sent = worker.commands.send(Command::Close { session, reason, reply }).await;
        sent.is_ok() && answer.await.unwrap_or(false)
    }

    /// A snapshot of all sessions.
    #[must_use]
    pub fn stats(&self) -> Vec<SessionStats> {
        self.shared.stats()
    }

    /// A snapshot of one session.
    #[must_use]
    pub fn session(&self, session: SessionId) -> Option<SessionStats> {
        self.shared.session_stats(session)
    }

    /// Closes all sessions and stops the workers. Returns false if that takes longer than
    /// `deadline`.
    pub async fn shutdown(self, deadline: Duration) -> bool {
        let ended: Vec<_> = self.workers.into_iter().map(|worker| worker.ended).collect();
        let all = async {
            for worker in ended {
                // An error also means that the worker's thread has exited.
                let _ = worker.await;
            }
        };
        tokio::time::timeout(deadline, all).await.is_ok()
    }

    async fn request<R>(
        &self,
        worker: usize,
        make: impl FnOnce(oneshot::Sender<R>) -> Command,
    ) -> Result<R, SfuError> {
        let worker = self.workers.get(worker).ok_or(SfuError::UnknownSession)?;
        let (reply, answer) = oneshot::channel();
        // Wait for queue space: when a stream starts, all its waiting viewers send offers at once,
        // up to the half-open limit.
        worker.commands.send(make(reply)).await.map_err(|_| SfuError::ShuttingDown)?;
        answer.await.map_err(|_| SfuError::ShuttingDown)
    }
}

impl std::fmt::Debug for Sfu {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Sfu").field("addresses", &self.addresses()).finish_non_exhaustive()
    }
}

fn start_worker(
    index: usize,
    config: &Arc<SfuConfig>,
    engine: &Arc<Engine>,
    shared: &Arc<Shared>,
    machine: &[IpAddr],
) -> Result<WorkerHandle, SfuError> {
    let mut listen = config.listen;
    if listen.port() != 0 {
        let port = u16::try_from(index).ok().and_then(|n| listen.port().checked_add(n));
        let allowed = "low enough to leave one port per worker";
        listen.set_port(port.ok_or(SfuError::Config { option: "listen", allowed })?);
    }
    let (udp, tcp, address) =
        bind(listen, config.tcp).map_err(|source| SfuError::Bind { address: listen, source })?;
    let candidates = candidate_addresses(address, &config.public_addresses, machine);
    let shard = Shard::new(
        index,
        Arc::clone(config),
        Arc::clone(engine),
        Arc::clone(shared),
        candidates.clone(),
    );
    let (commands, receiver) = mpsc::channel(COMMANDS_MAX);
    let (end, ended) = oneshot::channel();
    let setup = Setup { shard, udp, tcp, commands: receiver };
    let body = move || {
        if let Err(error) = worker::run(setup) {
            tracing::error!(worker = index, %error, "a WebRTC worker failed");
        }
        // The handle may already have been dropped.
        let _ = end.send(());
    };
    std::thread::Builder::new()
        .name(format!("webrtc-{index}"))
        .spawn(body)
        .map_err(|error| SfuError::Start(error.to_string()))?;
    Ok(WorkerHandle { commands, ended, address, candidates })
}

type Bound = (UdpSocket, Option<std::net::TcpListener>, SocketAddr);

/// Binds UDP and TCP to the same port. Port 0 picks one that is free for both.
fn bind(listen: SocketAddr, with_tcp: bool) -> io::Result<Bound> {
    let mut tries = if listen.port() == 0 { PORT_ATTEMPTS } else { 1 };
    loop {
        let udp = socket(listen, Type::DGRAM, Protocol::UDP)?;
        udp.bind(&listen.into())?;
        let udp = UdpSocket::from(udp);
        let address = udp.local_addr()?;
        if !with_tcp {
            return Ok((udp, None, address));
        }
        tries -= 1;
        match bind_tcp(address) {
            Ok(tcp) => return Ok((udp, Some(tcp), address)),
            Err(error) if tries == 0 => return Err(error),
            Err(_) => {}
        }
    }
}

fn bind_tcp(address: SocketAddr) -> io::Result<std::net::TcpListener> {
    let tcp = socket(address, Type::STREAM, Protocol::TCP)?;
    tcp.set_reuse_address(true)?;
    tcp.bind(&address.into())?;
    tcp.listen(BACKLOG)?;
    Ok(tcp.into())
}

fn socket(address: SocketAddr, kind: Type, protocol: Protocol) -> io::Result<Socket> {
    let socket = Socket::new(Domain::for_address(address), kind, Some(protocol))?;
    if address.is_ipv6() {
        socket.set_only_v6(false)?;
    }
    socket.set_nonblocking(true)?;
    Ok(socket)
}

/// Addresses of the interfaces that are up. A down interface can have hundreds, such as
/// kube-proxy's, with one per service. On failure only loopback is advertised, with a warning.
fn machine_addresses() -> Vec<IpAddr> {
    match if_addrs::get_if_addrs() {
        Ok(interfaces) => {
            interfaces.iter().filter(|it| it.is_oper_up()).map(if_addrs::Interface::ip).collect()
        }
        Err(error) => {
            tracing::warn!(%error, "cannot list network interfaces; set public_addresses");
            Vec::new()
        }
    }
}
