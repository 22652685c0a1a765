//! One connection to a source or a target, on a socket of its own and on its user's task.
#![allow(clippy::disallowed_methods, reason = "driver: reads the clock")]

mod settings;

use std::collections::VecDeque;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::{Duration, Instant};

use bytes::Bytes;
use tokio::net::UdpSocket;

pub use self::settings::RemoteSettings;
use self::settings::Role;
use crate::protocol::{Call, Caller, CloseReason, ConnId, Event, Listener, SendRefused, reject};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const DATAGRAM_BYTES_MAX: usize = 2_048;
/// Datagrams that are read before the timers get their turn.
const READS_MAX: usize = 256;

/// Why there is no connection, or none any more.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RemoteError {
    /// The socket has failed, or nothing listens at the peer's port.
    #[error(transparent)]
    Socket(#[from] io::Error),
    /// No handshake came back.
    #[error("there is no answer: check the address, and that UDP can pass")]
    NoAnswer,
    /// The peer has refused, with this code of libsrt.
    #[error("{}", refusal(*.0))]
    Refused(u32),
    /// The peer has closed the connection.
    #[error("the other side has closed the connection")]
    Closed,
    /// The peer has gone.
    #[error("the other side no longer answers")]
    Silent,
}

impl RemoteError {
    /// Whether the peer refuses the credentials.
    #[must_use]
    pub fn is_denied(&self) -> bool {
        matches!(self, Self::Refused(reject::BAD_SECRET | reject::UNSECURE | 1_401 | 1_403))
    }
}

fn refusal(code: u32) -> String {
    let text = match code {
        reject::BAD_SECRET => "the server refuses the passphrase; a + in it is written %2B",
        reject::UNSECURE => "only one side has a passphrase: give both the same",
        reject::VERSION => "the other side's SRT is older than 1.3: update it, or let it publish",
        reject::BACKLOG | 1_402 | 1_429 | 1_503 => "the server is busy, or at its limit",
        1_401 | 1_403 => "the server refuses the credentials in the stream id",
        1_404 => "the server has no such stream, or it is not live",
        1_409 => "the stream has a publisher at the server already",
        _ => {
            return format!(
                "the server refuses (SRT code {code}): check the stream id, and that the stream is live"
            );
        }
    };
    text.to_owned()
}

enum Core {
    Caller(Box<Caller>),
    /// With the one caller that is accepted.
    Listener(Box<Listener>, Option<ConnId>),
}

/// An open connection, which is closed when this is dropped. [`Self::turn`] keeps it going.
pub struct Remote {
    socket: UdpSocket,
    core: Core,
    settings: RemoteSettings,
    received: VecDeque<Vec<u8>>,
    closed: Option<CloseReason>,
}

impl Remote {
    /// Calls `address`, or as a listener waits there for a caller, without a time limit.
    ///
    /// # Errors
    /// No connection is made.
    pub async fn open(address: SocketAddr, settings: RemoteSettings) -> Result<Self, RemoteError> {
        let (socket, options) = (bind(address, &settings).await?, settings.options.protocol());
        let (mut seed, now) = ([0; 32], Instant::now());
        getrandom::fill(&mut seed).map_err(|error| io::Error::other(error.to_string()))?;
        let core = if settings.role == Role::Listener {
            Core::Listener(Box::new(Listener::new(options, now, seed)), None)
        } else {
            let call = Call {
                address,
                stream_id: settings.stream_id.clone(),
                key_length: settings.key_length,
                is_rendezvous: settings.role == Role::Rendezvous,
            };
            Core::Caller(Box::new(Caller::new(call, options, now, seed)))
        };
        let mut remote = Self { socket, core, settings, received: VecDeque::new(), closed: None };
        while remote.latencies().is_none() {
            if remote.settings.role != Role::Listener && now.elapsed() > CONNECT_TIMEOUT {
                return Err(RemoteError::NoAnswer);
            }
            remote.turn().await?;
        }
        Ok(remote)
    }

    /// How long this side buffers what it receives, and how long the peer does.
    #[must_use]
    pub fn latencies(&self) -> Option<(Duration, Duration)> {
        match &self.core {
            Core::Caller(caller) => caller.latencies(),
            Core::Listener(listener, id) => {
                id.map(|id| (listener.latency(id), listener.peer_latency(id)))
            }
        }
    }

    /// Sends what is due, and handles the next datagrams or timer. Cancel-safe.
    ///
    /// # Errors
    /// The connection has ended. [`Self::poll_data`] still has its last payloads.
    pub async fn turn(&mut self) -> Result<(), RemoteError> {
        self.transmit();
        let due = match &self.core {
            Core::Caller(caller) => caller.poll_timeout(),
            Core::Listener(listener, _) => listener.poll_timeout(),
        };
        let due = due.unwrap_or_else(|| Instant::now() + CONNECT_TIMEOUT);
        let mut buffer = [0; DATAGRAM_BYTES_MAX];
        let first = tokio::time::timeout_at(due.into(), self.socket.recv_from(&mut buffer)).await;
        let mut read = first.unwrap_or_else(|_| Err(io::ErrorKind::WouldBlock.into()));
        for count in 1..=READS_MAX {
            match read {
                Ok((size, from)) => self.handle(from, &buffer[..size]),
                // Until both sides of a rendezvous run, one of them is refused.
                Err(error) if error.kind() != io::ErrorKind::WouldBlock && self.is_calling() => {
                    return Err(error.into());
                }
                Err(_) => break,
            }
            if count == READS_MAX {
                break;
            }
            read = self.socket.try_recv_from(&mut buffer);
        }
        self.collect()
    }

    fn is_calling(&self) -> bool {
        self.settings.role == Role::Caller && self.latencies().is_none()
    }

    fn handle(&mut self, from: SocketAddr, datagram: &[u8]) {
        match &mut self.core {
            Core::Caller(caller) => caller.handle_datagram(Instant::now(), datagram),
            Core::Listener(listener, _) => listener.handle_datagram(Instant::now(), from, datagram),
        }
    }

    fn collect(&mut self) -> Result<(), RemoteError> {
        let now = Instant::now();
        match &mut self.core {
            Core::Caller(caller) => {
                if let Some(code) = caller.refusal() {
                    return Err(RemoteError::Refused(code));
                }
                self.closed = caller.end(now);
                self.received.extend(std::iter::from_fn(|| caller.poll_data(now)));
            }
            Core::Listener(listener, accepted) => {
                listener.handle_timeout(now);
                while let Some(event) = listener.poll_event() {
                    match event {
                        Event::Connect { id, .. } if accepted.is_some() => {
                            listener.reject(now, id, 409)
                        }
                        Event::Connect { id, .. } => {
                            *accepted = listener.accept(now, id).then_some(id)
                        }
                        Event::Data { payload, .. } => self.received.push_back(payload),
                        Event::Closed { reason, .. } => self.closed = Some(reason),
                        Event::Refused { .. } => {}
                    }
                }
            }
        }
        match self.closed {
            None => Ok(()),
            Some(CloseReason::Shutdown) => Err(RemoteError::Closed),
            Some(CloseReason::Timeout) => Err(RemoteError::Silent),
            Some(CloseReason::Unsecure) => Err(RemoteError::Refused(reject::UNSECURE)),
        }
    }

    /// A failed send is packet loss.
    fn transmit(&mut self) {
        let now = Instant::now();
        match &mut self.core {
            Core::Caller(caller) => {
                while let Some(datagram) = caller.poll_transmit(now) {
                    drop(self.socket.try_send(&datagram));
                }
            }
            Core::Listener(listener, _) => {
                while let Some((address, datagram)) = listener.poll_transmit(now) {
                    drop(self.socket.try_send_to(&datagram, address));
                }
            }
        }
    }

    /// The next payload. Drain it after each turn.
    pub fn poll_data(&mut self) -> Option<Vec<u8>> {
        self.received.pop_front()
    }

    /// Whether the link takes more without falling behind.
    #[must_use]
    pub fn has_room(&self) -> bool {
        let backlog = match &self.core {
            Core::Caller(caller) => caller.backlog(Instant::now()),
            Core::Listener(listener, id) => id.and_then(|id| listener.backlog(Instant::now(), id)),
        };
        backlog.is_some_and(|packets| packets < self.settings.options.send_packets / 2)
    }

    /// Queues whole TS packets. What does not fit is lost, as on the network.
    ///
    /// # Errors
    /// The peer has gone.
    pub fn send(&mut self, packets: &Bytes) -> Result<(), RemoteError> {
        let now = Instant::now();
        for message in packets.chunks(self.settings.options.payload_size) {
            let message = packets.slice_ref(message);
            let sent = match &mut self.core {
                Core::Caller(caller) => caller.send(now, message),
                Core::Listener(listener, Some(id)) => listener.send(now, *id, message),
                Core::Listener(_, None) => Err(SendRefused::Gone),
            };
            if matches!(sent, Err(SendRefused::Gone | SendRefused::AckTimeout)) {
                return Err(RemoteError::Silent);
            }
        }
        Ok(())
    }
}

impl Drop for Remote {
    fn drop(&mut self) {
        match &mut self.core {
            Core::Caller(caller) => {
                // Without it, the peer times out.
                let shutdown = caller.shutdown(Instant::now());
                drop(shutdown.map(|datagram| self.socket.try_send(&datagram)));
            }
            Core::Listener(listener, id) => {
                id.iter().for_each(|id| listener.close(Instant::now(), *id));
                self.transmit();
            }
        }
    }
}

async fn bind(address: SocketAddr, settings: &RemoteSettings) -> io::Result<UdpSocket> {
    let any: IpAddr =
        if address.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let local = match settings.role {
        Role::Caller => (any, settings.local_port.unwrap_or(0)).into(),
        Role::Rendezvous => (any, settings.local_port.unwrap_or(address.port())).into(),
        Role::Listener => address,
    };
    let socket = UdpSocket::bind(local).await?;
    headwater_system::buffers::grow_receive(&socket, settings.options.receive_buffer)?;
    headwater_system::buffers::grow_send(&socket, settings.options.send_buffer)?;
    if settings.role != Role::Listener {
        socket.connect(address).await?;
    }
    socket.writable().await?;
    Ok(socket)
}
