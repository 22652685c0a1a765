//! Drives one RTMP connection: socket I/O, timeouts, and passing frames to the publisher.

use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::BytesMut;
use headwater_access::log_limit::LogLimit;
use headwater_access::{AccessRequest, Action, Credentials, Protocol};
use headwater_live::ingest::{EndReason, PushError};
use headwater_live::sessions::{Role, SessionHandle, SessionInfo};
use headwater_live::slots::Idle;
use headwater_live::streams::{IngestRole, PublishError};
use headwater_media::StreamName;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::time::{Instant, sleep_until, timeout};
use tokio_util::sync::CancellationToken;

use super::error::RtmpError;
use super::ingest::{FlvIngest, IngestError};
use super::login;
use super::options::{RtmpDeps, RtmpOptions};
use super::session::{Event, PublishRequest, Refusal, Session};

/// Buffer space per read.
const READ_BYTES: usize = 64 * 1024;
/// How long a publisher of video alone may send nothing.
const STILL_MAX: Duration = Duration::from_secs(30 * 60);
/// Limits of the lingering close: input is discarded after the final status, so that a client that
/// is still sending can read it before the connection is reset.
const LINGER: Duration = Duration::from_secs(1);
const LINGER_BYTES: usize = 8 * 1024 * 1024;

/// Why a connection ended.
#[derive(Debug, thiserror::Error)]
enum End {
    /// The client closed it.
    #[error("the client closed the connection")]
    Closed,
    /// A timeout expired.
    #[error("{0}")]
    Timeout(&'static str),
    /// The client violated the protocol.
    #[error(transparent)]
    Protocol(#[from] RtmpError),
    /// The client was refused with a status.
    #[error("{0}")]
    Refused(String),
    /// This server ended the session.
    #[error("{1}")]
    Ended(Option<Refusal>, String),
    /// The socket failed.
    #[error(transparent)]
    Socket(#[from] io::Error),
}

impl End {
    /// A stable label for metrics.
    fn label(&self) -> &'static str {
        match self {
            Self::Closed => "closed",
            Self::Timeout(_) => "timeout",
            Self::Protocol(error) => error.label(),
            Self::Refused(_) => "refused",
            Self::Ended(..) => "ended",
            Self::Socket(_) => "socket",
        }
    }
}

static REFUSALS: LogLimit = LogLimit::new();

/// A publish in progress.
struct Live {
    name: StreamName,
    ingest: FlvIngest,
    handle: SessionHandle,
    ended: CancellationToken,
}

/// `S` is a TCP connection, with or without TLS.
pub(super) struct Connection<S> {
    stream: S,
    peer: SocketAddr,
    /// Marks the connection as evictable while it is not publishing.
    idle: Idle,
    options: Arc<RtmpOptions>,
    deps: RtmpDeps,
    shutdown: CancellationToken,
    session: Session,
    live: Option<Box<Live>>,
    received: metrics::Counter,
}

impl<S: AsyncRead + AsyncWrite + Unpin> Connection<S> {
    pub(super) fn new(
        stream: S,
        peer: SocketAddr,
        idle: Idle,
        options: Arc<RtmpOptions>,
        deps: RtmpDeps,
        shutdown: CancellationToken,
    ) -> Self {
        let seed = deps.clock.now().micros().unsigned_abs();
        let mut session = Session::new(options.session_limits(), seed);
        session.defer_connect();
        let received = metrics::counter!("headwater_rtmp_received_bytes_total");
        Self { stream, peer, idle, options, deps, shutdown, session, live: None, received }
    }

    /// Runs until the connection ends.
    pub(super) async fn run(mut self) {
        let end = match self.drive().await {
            Ok(never) => match never {},
            Err(end) => end,
        };
        metrics::counter!("headwater_rtmp_connections_closed_total", "reason" => end.label())
            .increment(1);
        self.log(&end);
        match &end {
            End::Closed | End::Socket(_) | End::Refused(_) => {}
            End::Ended(refusal, why) => self.session.end(*refusal, why),
            End::Timeout(_) | End::Protocol(_) => {
                self.session.end(Some(Refusal::Unavailable), &end.to_string());
            }
        }
        // Release the stream name before notifying the client.
        self.live = None;
        if !matches!(end, End::Closed | End::Socket(_)) {
            self.linger_close().await;
        }
    }

    async fn drive(&mut self) -> Result<!, End> {
        let mut input = BytesMut::new();
        let mut deadline = Instant::now() + self.options.handshake_timeout;
        // These outlive a read: registering them anew costs as much as parsing a frame.
        let mut timer = pin!(sleep_until(deadline));
        let mut shutdown = pin!(self.shutdown.clone().cancelled_owned());
        let mut ended = pin!(cancelled(None));
        let mut silence = Duration::ZERO;
        loop {
            input.reserve(READ_BYTES);
            if self.live.is_some() {
                deadline = Instant::now() + self.options.idle_timeout;
            }
            timer.as_mut().reset(deadline);
            let count = tokio::select! {
                biased;
                () = &mut shutdown => return Err(shutting_down()),
                () = &mut ended => return Err(self.ended_by_server()),
                read = self.stream.read_buf(&mut input) => read?,
                () = &mut timer => {
                    silence += self.options.idle_timeout;
                    self.check_silence(silence)?;
                    continue;
                }
            };
            silence = Duration::ZERO;
            if count == 0 {
                return Err(End::Closed);
            }
            self.count_received(count);
            self.session.received(count);
            while let Some(event) = self.next_event(&mut input)? {
                let was_live = self.live.is_some();
                self.event(event).await?;
                if was_live != self.live.is_some() {
                    deadline = Instant::now() + self.options.handshake_timeout;
                    ended.set(cancelled(self.live.as_ref().map(|live| live.ended.clone())));
                }
            }
            self.pass_data();
            tokio::select! {
                biased;
                flushed = self.flush() => flushed?,
                // A client that does not read must not delay shutdown.
                () = &mut shutdown => return Err(shutting_down()),
            }
        }
    }

    fn next_event(&mut self, input: &mut BytesMut) -> Result<Option<Event>, RtmpError> {
        let event = self.session.handle(input)?;
        if !self.session.is_connecting() {
            return Ok(event);
        }
        let (app, query) = (self.session.app(), self.session.query());
        let nonce = match Credentials::from_query(query).is_empty() {
            true => self.deps.access.rtmp_challenge_at(self.peer.ip(), app, query),
            false => None,
        };
        match self.session.answer_connect(nonce.as_deref()) {
            None => self.session.handle(input),
            rejection => Ok(rejection),
        }
    }

    /// A still screen without audio sends nothing. The system's probes then notice a peer that has gone.
    fn check_silence(&self, silence: Duration) -> Result<(), End> {
        match &self.live {
            Some(live) if silence < STILL_MAX && live.ingest.publisher().may_be_still() => Ok(()),
            Some(_) => Err(End::Timeout("The publisher sent nothing for too long.")),
            None => Err(End::Timeout("No stream was published in time.")),
        }
    }

    fn pass_data(&mut self) {
        let messages = self.session.take_data();
        if let Some(live) = &self.live {
            live.ingest.pass_data(messages, self.deps.clock.now());
        }
    }

    fn count_received(&self, count: usize) {
        let count = u64::try_from(count).unwrap_or(u64::MAX);
        self.received.increment(count);
        if let Some(live) = &self.live {
            live.handle.counters().bytes_in.fetch_add(count, Ordering::Relaxed);
        }
    }

    async fn flush(&mut self) -> Result<(), End> {
        let output = self.session.take_output();
        if output.is_empty() {
            return Ok(());
        }
        let write = async {
            self.stream.write_all(&output).await?;
            self.stream.flush().await
        };
        match timeout(self.options.idle_timeout, write).await {
            Ok(written) => Ok(written?),
            Err(_) => Err(End::Timeout("The client does not read.")),
        }
    }

    /// Flushes the output and does a lingering close.
    async fn linger_close(&mut self) {
        let close = async {
            if self.flush().await.is_err() || self.stream.shutdown().await.is_err() {
                return;
            }
            let mut discarded = BytesMut::with_capacity(READ_BYTES);
            let mut left = LINGER_BYTES;
            while let Ok(count @ 1..) = self.stream.read_buf(&mut discarded).await {
                discarded.clear();
                left = left.saturating_sub(count);
                if left == 0 {
                    return;
                }
            }
        };
        if timeout(LINGER, close).await.is_err() {
            tracing::debug!(peer = %self.peer, "RTMP client kept sending after the end");
        }
    }

    async fn event(&mut self, event: Event) -> Result<(), End> {
        match event {
            Event::Publish(request) => return self.publish(request).await,
            Event::Close(why) => return Err(End::Refused(why)),
            _ => {}
        }
        let Some(live) = &mut self.live else { return Ok(()) };
        let has_ended = event == Event::Unpublished;
        live.ingest.handle(event, self.deps.clock.now())?;
        if has_ended {
            self.idle.set_idle_since(Instant::now().into_std());
            tracing::info!(
                stream = %live.name, session = %live.handle.id(), peer = %self.peer,
                "RTMP publisher ended its stream"
            );
            self.live = None;
        }
        Ok(())
    }

    /// Handles a publish request.
    async fn publish(&mut self, request: PublishRequest) -> Result<(), End> {
        // Not evictable while the cluster decides. A refused client is closed anyway.
        self.idle.set_busy();
        let name = request.name;
        match self.open(&name, Credentials::from_query(self.session.query())).await {
            Ok(live) => {
                metrics::counter!("headwater_rtmp_publishes_total", "result" => "accepted")
                    .increment(1);
                tracing::info!(
                    stream = %name, session = %live.handle.id(), peer = %self.peer,
                    "RTMP publisher started"
                );
                self.live = Some(Box::new(live));
                self.session.accept();
                Ok(())
            }
            Err((refusal, why)) => {
                let result = match refusal {
                    Refusal::BadName => "bad_name",
                    Refusal::Denied => "denied",
                    Refusal::Unavailable => "unavailable",
                };
                metrics::counter!("headwater_rtmp_publishes_total", "result" => result)
                    .increment(1);
                self.session.refuse(refusal, &why);
                Err(End::Refused(format!("{name}: {why}")))
            }
        }
    }

    async fn open(
        &self,
        name: &StreamName,
        credentials: Credentials,
    ) -> Result<Live, (Refusal, String)> {
        let deps = &self.deps;
        let is_anonymous = credentials.is_empty();
        let request =
            AccessRequest::new(Action::Publish, Some(name), Protocol::Rtmp, self.peer.ip());
        let ticket = deps.access.admit(request.with(credentials)).await.map_err(|refusal| {
            if refusal.retry_after().is_some() {
                return (Refusal::Unavailable, refusal.to_string());
            }
            if is_anonymous && deps.access.ask_rtmp_login_next(self.peer.ip(), self.session.app()) {
                return (Refusal::Denied, format!("{refusal}; {}", login::CONNECT_AGAIN));
            }
            (Refusal::Denied, refusal.to_string())
        })?;
        let info = SessionInfo {
            role: Role::Publisher,
            protocol: "rtmp",
            stream: name.clone(),
            peer: self.peer,
        };
        let handle = deps
            .sessions
            .open_admitted(info, ticket)
            .map_err(|full| (Refusal::Unavailable, full.to_string()))?;
        let publisher = deps
            .streams
            .publish_as(name, &handle, IngestRole::in_query(self.session.query()))
            .await
            .map_err(|error| (refusal_of(&error), error.to_string()))?;
        handle.connected();
        let ended = publisher.ended();
        let ingest = FlvIngest::new(publisher, Arc::clone(handle.counters()));
        Ok(Live { name: name.clone(), ingest, handle, ended })
    }

    fn ended_by_server(&self) -> End {
        if let Some(why) = self.live.as_ref().and_then(|live| live.handle.grant_ended()) {
            return End::Ended(Some(Refusal::Denied), why);
        }
        match self.live.as_ref().and_then(|live| live.ingest.publisher().reason()) {
            Some(reason) => end_of(reason),
            None => End::Ended(None, String::from("The server ended the session.")),
        }
    }

    fn log(&self, end: &End) {
        let peer = self.peer;
        let why = end.to_string();
        match (&self.live, end) {
            (Some(live), _) => {
                let (stream, session) = (&live.name, live.handle.id());
                tracing::info!(%stream, %session, %peer, why, "RTMP publisher left");
            }
            (None, End::Refused(_)) if REFUSALS.may_log() => {
                tracing::info!(%peer, why, "RTMP publisher refused");
            }
            (None, _) => tracing::debug!(%peer, why, "RTMP connection closed"),
        }
    }
}

impl From<IngestError> for End {
    fn from(error: IngestError) -> Self {
        match error {
            IngestError::Push(PushError::Ended(reason)) => end_of(reason),
            other => Self::Ended(Some(Refusal::Unavailable), other.to_string()),
        }
    }
}

fn end_of(reason: EndReason) -> End {
    let refusal = match reason {
        EndReason::Replaced => Some(Refusal::BadName),
        EndReason::Draining => None,
        _ => Some(Refusal::Denied),
    };
    End::Ended(refusal, reason.to_string())
}

fn refusal_of(error: &PublishError) -> Refusal {
    match error {
        error if error.is_busy() => Refusal::BadName,
        error if error.is_relay() => Refusal::Denied,
        _ => Refusal::Unavailable,
    }
}

fn shutting_down() -> End {
    End::Ended(None, String::from("The server is shutting down."))
}

/// Completes when `token`, if there is one, is cancelled.
async fn cancelled(token: Option<CancellationToken>) {
    match token {
        Some(token) => token.cancelled().await,
        None => std::future::pending().await,
    }
}
