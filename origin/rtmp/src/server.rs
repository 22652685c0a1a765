//! The RTMP listener: accepts connections up to the limit and runs each in its own task.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use headwater_access::Access;
use headwater_live::clock::Clock;
use headwater_live::listen;
use headwater_live::sessions::Sessions;
use headwater_live::slots::{Idle, Open, Places};
use headwater_live::streams::Streams;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{Id, JoinError, JoinSet};
use tokio_util::sync::CancellationToken;

use super::connection::Connection;
use super::options::RtmpOptions;

/// Pause after a failed `accept`: the usual cause, too many open files, persists for a while.
const ACCEPT_RETRY: Duration = Duration::from_millis(100);

/// Grace period before a connection that is not publishing may be evicted.
const UNPUBLISHED: Duration = Duration::from_secs(2);

/// The node services that the listener uses.
#[derive(Clone)]
pub struct RtmpDeps {
    /// Access control.
    pub access: Arc<Access>,
    /// The node's sessions.
    pub sessions: Sessions,
    /// The node's streams.
    pub streams: Streams,
    /// The node's clock.
    pub clock: Clock,
}

/// A bound listener.
pub struct RtmpServer {
    listener: TcpListener,
    options: Arc<RtmpOptions>,
    deps: RtmpDeps,
}

impl RtmpServer {
    /// Binds the listener.
    ///
    /// # Errors
    /// If the address cannot be bound.
    pub async fn bind(options: RtmpOptions, deps: RtmpDeps) -> io::Result<Self> {
        let listener = listen::tcp(options.listen)?;
        Ok(Self { listener, options: Arc::new(options), deps })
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
        let mut places = Places::new("rtmp", self.options.connections, UNPUBLISHED);
        let mut tasks = JoinSet::new();
        loop {
            let accepted = tokio::select! {
                biased;
                () = shutdown.cancelled() => break,
                accepted = self.listener.accept() => accepted,
                Some(over) = tasks.join_next_with_id() => {
                    places.leave(ended(over));
                    continue;
                }
            };
            match accepted {
                Ok((stream, peer)) => {
                    self.start(stream, listen::unmapped(peer), &mut places, &mut tasks, &shutdown);
                }
                Err(error) => {
                    tracing::warn!(%error, "an RTMP connection could not be accepted");
                    metrics::counter!("headwater_rtmp_accept_errors_total").increment(1);
                    tokio::time::sleep(ACCEPT_RETRY).await;
                }
            }
        }
        drop(self.listener);
        while let Some(over) = tasks.join_next_with_id().await {
            ended(over);
        }
    }

    fn start(
        &self,
        stream: TcpStream,
        peer: SocketAddr,
        places: &mut Places,
        tasks: &mut JoinSet<()>,
        shutdown: &CancellationToken,
    ) {
        if !places.has_room(0) {
            metrics::counter!("headwater_rtmp_connections_refused_total", "reason" => "limit")
                .increment(1);
            tracing::debug!(%peer, limit = self.options.connections, "RTMP connection refused");
            return;
        }
        if let Err(error) = stream.set_nodelay(true) {
            tracing::debug!(%peer, %error, "TCP_NODELAY could not be set");
        }
        metrics::counter!("headwater_rtmp_connections_total").increment(1);
        let idle = Idle::new();
        let connection = Connection::new(
            stream,
            peer,
            idle.clone(),
            Arc::clone(&self.options),
            self.deps.clone(),
            shutdown.clone(),
        );
        let task = tasks.spawn(async move {
            let _open = Open::new(metrics::gauge!("headwater_rtmp_connections"));
            connection.run().await;
        });
        places.take(peer, idle, task);
    }
}

/// The id of a finished task. A panic is logged and ends only its own connection.
fn ended(over: Result<(Id, ()), JoinError>) -> Id {
    match over {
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
