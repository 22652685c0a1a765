//! Carries connections that arrive on another listener's port to the worker of their session: ICE
//! over TCP, and TURN. The first check on a connection names the session.
#![allow(clippy::disallowed_methods, reason = "driver: reads the clock")]

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, DuplexStream};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout, timeout_at};

use crate::config::SfuConfig;
use crate::demux::binding_ufrag;
use crate::metrics;
use crate::shared::{Shared, TcpSlots};
use crate::turn::{Action, TurnConnection, TurnLogin, TurnServer, message_bytes};
use crate::worker::Command;
use crate::worker::tcp::{self, Connection, Transport};

/// A TURN connection that relays nothing for this long is closed: browsers keep one open beside the
/// path that they use. It outlasts the minute for which an offer may wait for its stream.
const TURN_IDLE: Duration = Duration::from_secs(75);
/// What may wait between a TURN connection and its worker, in each direction. The worker has the
/// queue, and decides what to drop.
const PIPE_BYTES: usize = 16 << 10;
/// A TURN message is at most this much longer than its datagram.
const TURN_OVERHEAD_BYTES: usize = 1_024;

/// A handle that does not keep the workers running.
#[derive(Clone)]
pub struct Gateway {
    pub(crate) config: Arc<SfuConfig>,
    pub(crate) shared: Arc<Shared>,
    pub(crate) workers: Arc<[mpsc::WeakSender<Command>]>,
    pub(crate) turn: Arc<TurnServer>,
}

impl Gateway {
    /// A login for [`Self::serve_turn`].
    #[must_use]
    pub fn turn_login(&self, user: &str) -> TurnLogin {
        self.turn.login(user, SystemTime::now())
    }

    /// Lets TURN clients reach the workers at the addresses that a router forwards to them.
    pub fn set_forwarded(&self, addresses: Vec<SocketAddr>) {
        *self.turn.forwarded() = addresses;
    }

    /// Admits a connection, and sets its socket up for media. `None` if a limit refuses it.
    pub fn admit(&self, socket: &TcpStream) -> Option<Admitted> {
        let (peer, local) = tcp::prepare(socket).ok()?;
        let slots = self.shared.admit_tcp(peer.ip());
        slots.map(|slots| Admitted { peer, local, slots })
    }

    /// Hands a connection with ICE over TCP to its worker.
    pub async fn serve_ice(&self, mut stream: TcpStream, admitted: Admitted) {
        let Admitted { peer, local, slots } = admitted;
        let first = tcp::read_frame(&mut stream, self.config.tcp_frame_bytes_max);
        let first = timeout(self.config.handshake_timeout, first).await.ok().and_then(Result::ok);
        let worker = first.as_ref().and_then(|first| self.worker_of(first));
        let (Some(first), Some(worker), Ok(stream)) = (first, worker, stream.into_std()) else {
            return metrics::stray("tcp_without_session", 1);
        };
        let transport = Transport::Tcp(stream);
        let connection = Connection { transport, first, peer, local, slots };
        // A worker that has ended drops the connection.
        let _ = worker.send(Command::Connection(Box::new(connection))).await;
    }

    /// Serves TURN on a connection until that closes, falls idle, or its session ends.
    pub async fn serve_turn(
        &self,
        stream: impl AsyncRead + AsyncWrite + Unpin,
        admitted: Admitted,
    ) {
        let Admitted { peer, local, slots: TcpSlots { open, half_open } } = admitted;
        let Ok(seed) = getrandom::u64() else { return };
        let relay = Relay {
            gateway: self,
            client: stream,
            connection: TurnConnection::new(Arc::clone(&self.turn), peer, local, seed),
            half_open: Some(half_open),
            pipe: None,
            deadline: Instant::now() + self.config.handshake_timeout,
        };
        if let Err(error) = relay.run().await {
            tracing::debug!(%peer, %error, "a TURN connection ended");
        }
        drop(open);
    }

    fn worker_of(&self, check: &[u8]) -> Option<mpsc::Sender<Command>> {
        self.workers.get(self.shared.worker_of_ufrag(binding_ufrag(check)?)?)?.upgrade()
    }
}

/// A connection's addresses, and its slots among the workers' TCP connections.
pub struct Admitted {
    peer: SocketAddr,
    local: IpAddr,
    slots: TcpSlots,
}

/// Drives one TURN connection.
struct Relay<'a, S> {
    gateway: &'a Gateway,
    client: S,
    connection: TurnConnection,
    /// Held until the client has logged in.
    half_open: Option<Box<dyn Send>>,
    /// To the worker, framed as ICE over TCP is.
    pipe: Option<DuplexStream>,
    deadline: Instant,
}

impl<S: AsyncRead + AsyncWrite + Unpin> Relay<'_, S> {
    async fn run(mut self) -> io::Result<()> {
        let (mut from_client, mut from_worker, mut reply) = (Vec::new(), Vec::new(), Vec::new());
        loop {
            let Self { client, pipe, deadline, .. } = &mut self;
            let worker = async {
                let Some(pipe) = pipe else { return std::future::pending().await };
                from_worker.reserve(PIPE_BYTES);
                pipe.read_buf(&mut from_worker).await
            };
            from_client.reserve(TURN_OVERHEAD_BYTES);
            let read = tokio::select! {
                read = client.read_buf(&mut from_client) => read?,
                read = worker => read?,
                () = tokio::time::sleep_until(*deadline) => return Err(io::ErrorKind::TimedOut.into()),
            };
            if read == 0 {
                return timeout_at(self.deadline, self.client.shutdown()).await?;
            }
            let handled = self.handle_messages(&from_client, &mut reply).await?;
            from_client.drain(..handled);
            let wrapped = self.wrap_frames(&from_worker, &mut reply);
            from_worker.drain(..wrapped);
            if !reply.is_empty() {
                timeout(tcp::WRITE_TIMEOUT, self.client.write_all(&reply)).await??;
                timeout(tcp::WRITE_TIMEOUT, self.client.flush()).await??;
                reply.clear();
            }
        }
    }

    /// Handles the whole messages at the start of `bytes`. Returns their length.
    async fn handle_messages(&mut self, bytes: &[u8], reply: &mut Vec<u8>) -> io::Result<usize> {
        let bytes_max = self.gateway.config.tcp_frame_bytes_max + TURN_OVERHEAD_BYTES;
        let mut rest = bytes;
        while let Some(head) = rest.first_chunk() {
            let length = message_bytes(*head).filter(|length| *length <= bytes_max);
            let length = length.ok_or_else(|| io::Error::other("not a TURN message"))?;
            let Some((message, after)) = rest.split_at_checked(length) else { break };
            rest = after;
            match self.connection.handle(message, SystemTime::now()) {
                Action::Reply(message) => reply.extend(message),
                Action::Relay(source, datagram) => self.relay(source, datagram).await?,
                Action::Ignore => {}
            }
            if !self.connection.is_allocated() {
                self.pipe = None;
            } else if self.half_open.take().is_some() {
                self.deadline = Instant::now() + TURN_IDLE;
            }
        }
        Ok(bytes.len() - rest.len())
    }

    async fn relay(&mut self, source: SocketAddr, datagram: &[u8]) -> io::Result<()> {
        if let Some(pipe) = &mut self.pipe {
            pipe.write_all(&tcp::framed(datagram)).await?;
        } else if let Some(worker) = self.gateway.worker_of(datagram) {
            let (ours, theirs) = tokio::io::duplex(PIPE_BYTES);
            let (transport, first) = (Transport::Pipe(theirs), datagram.to_vec());
            let slots = TcpSlots::unlimited();
            let connection =
                Connection { transport, first, peer: source, local: source.ip(), slots };
            let sent = worker.send(Command::Connection(Box::new(connection))).await;
            sent.map_err(|_| io::Error::other("the worker has ended"))?;
            self.pipe = Some(ours);
        } else {
            metrics::stray("unknown_session", 1);
            return Ok(());
        }
        self.deadline = Instant::now() + TURN_IDLE;
        Ok(())
    }

    /// Wraps the whole frames at the start of `bytes`. Returns their length.
    fn wrap_frames(&self, bytes: &[u8], reply: &mut Vec<u8>) -> usize {
        let mut rest = bytes;
        while let Some((length, body)) = rest.split_first_chunk()
            && let Some((frame, after)) = body.split_at_checked(u16::from_be_bytes(*length).into())
        {
            self.connection.wrap(frame, reply);
            rest = after;
        }
        bytes.len() - rest.len()
    }
}
