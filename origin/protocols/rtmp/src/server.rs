//! The RTMP listener: accepts connections up to the limit and runs each in its own task.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use headwater_access::log_limit::LogLimit;
use headwater_live::listen;
use headwater_live::proxy_protocol::Arrivals;
use headwater_live::share::ClientShare;
use headwater_live::slots::{Idle, Open, Slots};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{Id, JoinError, JoinSet};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;
use tokio_util::sync::CancellationToken;

use super::connection::Connection;
use super::options::{RtmpDeps, RtmpOptions};

/// Pause after a failed `accept`: the usual cause, too many open files, persists for a while.
const ACCEPT_RETRY: Duration = Duration::from_millis(100);

/// Grace period before a connection that is not publishing may be evicted.
const EVICTION_GRACE: Duration = Duration::from_secs(2);

static TLS_FAILURES: LogLimit = LogLimit::new();

/// A bound listener.
pub struct RtmpServer {
    listener: TcpListener,
    options: Arc<RtmpOptions>,
    deps: RtmpDeps,
    share: ClientShare,
    tls: Option<TlsAcceptor>,
}

impl RtmpServer {
    /// Binds the listener.
    ///
    /// # Errors
    /// If the address cannot be bound.
    pub async fn bind(options: RtmpOptions, deps: RtmpDeps) -> io::Result<Self> {
        let listener = listen::tcp(options.listen)?;
        let share = deps.sessions.client_share(&deps.access);
        Ok(Self { listener, options: Arc::new(options), deps, share, tls: None })
    }

    /// Serves RTMPS.
    #[must_use]
    pub fn with_tls(self, config: Arc<ServerConfig>) -> Self {
        Self { tls: Some(config.into()), ..self }
    }

    /// The bound address.
    ///
    /// # Errors
    /// If the system call fails.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        self.listener.local_addr()
    }

    /// Accepts publishers until `shutdown`, then ends their sessions with a status and waits for
    /// them to close.
    pub async fn run(self, shutdown: CancellationToken) {
        let mut slots = Slots::new("rtmp", self.options.connections, EVICTION_GRACE);
        let (mut arrivals, mut tasks) = (Arrivals::default(), JoinSet::new());
        loop {
            let may_accept = slots.may_accept(tasks.len());
            let accepted = tokio::select! {
                biased;
                () = shutdown.cancelled() => break,
                Some(result) = tasks.join_next_with_id() => {
                    slots.remove(ended(result));
                    continue;
                }
                accepted = arrivals.accept(&self.listener, &self.deps.access), if may_accept => accepted,
            };
            match accepted {
                Ok((stream, peer)) => {
                    self.start(stream, peer, &mut slots, &mut tasks, &shutdown);
                }
                Err(error) => {
                    tracing::warn!(%error, "an RTMP connection could not be accepted");
                    metrics::counter!("headwater_rtmp_accept_errors_total").increment(1);
                    tokio::time::sleep(ACCEPT_RETRY).await;
                }
            }
        }
        drop((self.listener, arrivals));
        while let Some(result) = tasks.join_next_with_id().await {
            ended(result);
        }
    }

    fn start(
        &self,
        stream: TcpStream,
        peer: SocketAddr,
        slots: &mut Slots,
        tasks: &mut JoinSet<()>,
        shutdown: &CancellationToken,
    ) {
        if self.tls.is_some() && self.deps.access.count_handshake(peer.ip()).is_err() {
            return;
        }
        if !slots.is_within_share(peer, &self.share) {
            metrics::counter!("headwater_rtmp_connections_refused_total", "reason" => "share")
                .increment(1);
            return;
        }
        if !slots.has_room(0) {
            metrics::counter!("headwater_rtmp_connections_refused_total", "reason" => "limit")
                .increment(1);
            tracing::debug!(%peer, limit = self.options.connections, "RTMP connection refused");
            return;
        }
        if let Err(error) = stream.set_nodelay(true) {
            tracing::debug!(%peer, %error, "TCP_NODELAY could not be set");
        }
        if let Err(error) =
            headwater_live::listen::probe_when_idle(&stream, self.options.idle_timeout)
        {
            tracing::debug!(%peer, %error, "TCP keep-alive could not be set");
        }
        metrics::counter!("headwater_rtmp_connections_total").increment(1);
        let idle = Idle::new();
        let (options, deps, tls) = (Arc::clone(&self.options), self.deps.clone(), self.tls.clone());
        let (own_idle, shutdown) = (idle.clone(), shutdown.clone());
        let task = tasks.spawn(async move {
            let _open = Open::new(metrics::gauge!("headwater_rtmp_connections"));
            let Some(tls) = tls else {
                return Connection::new(stream, peer, own_idle, options, deps, shutdown).run().await;
            };
            let handshake = tokio::time::timeout(options.handshake_timeout, tls.accept(stream));
            let Some(handshake) = shutdown.run_until_cancelled(handshake).await else { return };
            match handshake.unwrap_or_else(|elapsed| Err(elapsed.into())) {
                Ok(stream) => Box::pin(Connection::new(stream, peer, own_idle, options, deps, shutdown).run()).await,
                Err(error) => {
                    metrics::counter!("headwater_tls_handshake_failures_total", "protocol" => "rtmps").increment(1);
                    if TLS_FAILURES.may_log() {
                        tracing::info!(%peer, %error, "RTMPS handshake failed: use rtmps:// and a name in the certificate");
                    }
                }
            }
        });
        slots.insert(peer, idle, task);
    }
}

/// The id of a finished task. A panic is logged and ends only its own connection.
fn ended(result: Result<(Id, ()), JoinError>) -> Id {
    match result {
        Ok((id, ())) => id,
        Err(error) => {
            if error.is_panic() {
                tracing::error!(%error, "an RTMP connection's task failed");
                metrics::counter!("headwater_rtmp_task_failures_total").increment(1);
            }
            error.id()
        }
    }
}

#[cfg(test)]
mod tests;
