//! The SRT port's UDP socket. Receives in batches, and replies from the local address that the peer
//! used: on a multihomed host the kernel may pick another, which callers drop.

use std::collections::HashMap;
use std::io::{self, IoSliceMut};
use std::net::{IpAddr, SocketAddr};

use headwater_system::buffers;
use quinn_udp::{RecvMeta, Transmit, UdpSocketState};
use socket2::{Domain, Protocol, Socket, Type};
use tokio::io::Interest;
use tokio::net::UdpSocket;

use super::options::SrtOptions;

/// Datagrams or GRO batches per system call.
const BUFFERS: usize = 16;
/// Maximum size of a GRO batch.
const BUFFER_BYTES: usize = 64 << 10;
/// Minimum number of recent peers whose local address is remembered.
const PEERS_PER_GENERATION: usize = 4_096;

pub(super) struct Port {
    socket: UdpSocket,
    state: UdpSocketState,
    buffers: Vec<Vec<u8>>,
    metas: Vec<RecvMeta>,
    local_addresses: LocalAddresses,
    is_ipv6: bool,
}

impl Port {
    /// Wraps a bound socket.
    pub(super) fn new(socket: UdpSocket) -> io::Result<Self> {
        let state = UdpSocketState::new((&socket).into())?;
        let is_ipv6 = socket.local_addr()?.is_ipv6();
        let buffers = (0..BUFFERS).map(|_| vec![0; BUFFER_BYTES]).collect();
        let metas = vec![RecvMeta::default(); BUFFERS];
        Ok(Self {
            socket,
            state,
            buffers,
            metas,
            local_addresses: LocalAddresses::default(),
            is_ipv6,
        })
    }

    pub(super) async fn readable(&self) -> io::Result<()> {
        self.socket.readable().await
    }

    /// Receives one batch and returns the number of datagrams.
    pub(super) fn receive(&mut self, mut take: impl FnMut(SocketAddr, &[u8])) -> io::Result<usize> {
        let mut slices: Vec<_> = self.buffers.iter_mut().map(|it| IoSliceMut::new(it)).collect();
        let count = self.socket.try_io(Interest::READABLE, || {
            self.state.recv((&self.socket).into(), &mut slices, &mut self.metas)
        })?;
        let mut datagrams = 0;
        for (buffer, meta) in self.buffers.iter_mut().zip(&self.metas).take(count) {
            if let Some(local) = meta.dst_ip {
                self.local_addresses.insert(meta.addr, local);
            }
            let run = buffer.get(..meta.len).unwrap_or_default();
            for datagram in run.chunks(meta.stride.max(1)) {
                take(meta.addr, datagram);
                datagrams += 1;
            }
        }
        Ok(datagrams)
    }

    /// Sends a datagram from the local address that the peer used.
    pub(super) fn send(&self, peer: SocketAddr, contents: &[u8]) -> io::Result<()> {
        // A dual-stack socket takes IPv4 addresses in their mapped form.
        let mapped = |ip| match ip {
            IpAddr::V4(ip) if self.is_ipv6 => ip.to_ipv6_mapped().into(),
            other => other,
        };
        let src_ip = self.local_addresses.get(peer).map(mapped);
        let transmit =
            Transmit { destination: peer, ecn: None, contents, segment_size: None, src_ip };
        self.socket
            .try_io(Interest::WRITABLE, || self.state.try_send((&self.socket).into(), &transmit))
    }
}

/// The local address that each peer sends to. Two generations, so that idle peers expire.
#[derive(Default)]
struct LocalAddresses {
    new: HashMap<SocketAddr, IpAddr>,
    old: HashMap<SocketAddr, IpAddr>,
}

impl LocalAddresses {
    fn insert(&mut self, peer: SocketAddr, local: IpAddr) {
        if self.new.len() >= PEERS_PER_GENERATION && !self.new.contains_key(&peer) {
            self.old = std::mem::take(&mut self.new);
        }
        self.new.insert(peer, local);
    }

    fn get(&self, peer: SocketAddr) -> Option<IpAddr> {
        self.new.get(&peer).or_else(|| self.old.get(&peer)).copied()
    }
}

/// Binds the socket and requests the configured buffer sizes.
pub(super) fn open(options: &SrtOptions) -> io::Result<UdpSocket> {
    let socket =
        Socket::new(Domain::for_address(options.listen), Type::DGRAM, Some(Protocol::UDP))?;
    if options.listen.is_ipv6() {
        socket.set_only_v6(false)?;
    }
    socket.set_nonblocking(true)?;
    let granted = buffers::grow_receive(&socket, options.receive_buffer)?;
    buffers::grow_send(&socket, options.send_buffer)?;
    if granted < options.receive_buffer {
        tracing::warn!(
            granted,
            wanted = options.receive_buffer,
            "the SRT socket's receive buffer is smaller than requested: raise net.core.rmem_max"
        );
    }
    socket.bind(&options.listen.into())?;
    UdpSocket::from_std(socket.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_active_peer_is_not_evicted_by_many_others() {
        let mut local_addresses = LocalAddresses::default();
        let peer = |n: usize| SocketAddr::from(([10, 0, (n >> 8) as u8, n as u8], 9));
        let local = IpAddr::from([192, 0, 2, 1]);
        for n in 1..3 * PEERS_PER_GENERATION {
            local_addresses.insert(peer(n), local);
            if n % 100 == 0 {
                local_addresses.insert(peer(0), local);
            }
        }
        assert_eq!(local_addresses.get(peer(0)), Some(local));
        assert_eq!(local_addresses.get(peer(1)), None);
        assert!(local_addresses.new.len() + local_addresses.old.len() <= 2 * PEERS_PER_GENERATION);
    }

    #[tokio::test]
    async fn replies_use_the_address_that_the_peer_sent_to() {
        let socket = UdpSocket::bind("0.0.0.0:0").await.unwrap();
        let port = socket.local_addr().unwrap().port();
        let mut server = Port::new(socket).unwrap();
        for ip in ["127.0.0.1", "127.0.0.77"] {
            let peer = UdpSocket::bind("127.0.0.1:0").await.unwrap();
            let local = SocketAddr::new(ip.parse().unwrap(), port);
            peer.send_to(b"hello", local).await.unwrap();
            let mut received = None;
            while received.is_none() {
                server.readable().await.unwrap();
                let _ = server.receive(|from, datagram| received = Some((from, datagram.to_vec())));
            }
            let (from, datagram) = received.unwrap();
            assert_eq!((from, &datagram[..]), (peer.local_addr().unwrap(), &b"hello"[..]));
            server.send(from, b"you").unwrap();
            let mut answer = [0; 8];
            assert_eq!(peer.recv_from(&mut answer).await.unwrap(), (3, local));
        }
    }
}
