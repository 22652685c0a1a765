//! The SRT port's UDP socket. Receives in batches, and replies from the local address that the peer
//! used: on a multihomed host the kernel may pick another, which callers drop.

use std::collections::HashMap;
use std::io::{self, IoSliceMut};
use std::net::{IpAddr, SocketAddr};

use quinn_udp::{RecvMeta, Transmit, UdpSocketState};
use socket2::{Domain, Protocol, Socket, Type};
use tokio::io::Interest;
use tokio::net::UdpSocket;

use super::SrtOptions;

/// Datagrams or GRO batches per system call.
const BUFFERS: usize = 16;
/// Maximum size of a GRO batch.
const BUFFER_BYTES: usize = 64 << 10;
/// Minimum number of recent peers whose local address is remembered.
const CALLED_MAX: usize = 4_096;

pub(super) struct Port {
    socket: UdpSocket,
    state: UdpSocketState,
    buffers: Vec<Vec<u8>>,
    metas: Vec<RecvMeta>,
    called: Called,
    is_ipv6: bool,
}

impl Port {
    /// Wraps a bound socket.
    pub(super) fn new(socket: UdpSocket) -> io::Result<Self> {
        let state = UdpSocketState::new((&socket).into())?;
        let is_ipv6 = socket.local_addr()?.is_ipv6();
        let buffers = (0..BUFFERS).map(|_| vec![0; BUFFER_BYTES]).collect();
        let metas = vec![RecvMeta::default(); BUFFERS];
        Ok(Self { socket, state, buffers, metas, called: Called::default(), is_ipv6 })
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
            if let Some(own) = meta.dst_ip {
                self.called.note(meta.addr, own);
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
        let src_ip = self.called.by(peer).map(mapped);
        let transmit =
            Transmit { destination: peer, ecn: None, contents, segment_size: None, src_ip };
        self.socket
            .try_io(Interest::WRITABLE, || self.state.try_send((&self.socket).into(), &transmit))
    }
}

/// The local address that each peer sends to. Two generations, so that idle peers expire.
#[derive(Default)]
struct Called {
    new: HashMap<SocketAddr, IpAddr>,
    old: HashMap<SocketAddr, IpAddr>,
}

impl Called {
    fn note(&mut self, peer: SocketAddr, own: IpAddr) {
        if self.new.len() >= CALLED_MAX && !self.new.contains_key(&peer) {
            self.old = std::mem::take(&mut self.new);
        }
        self.new.insert(peer, own);
    }

    fn by(&self, peer: SocketAddr) -> Option<IpAddr> {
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
    socket.set_recv_buffer_size(options.receive_buffer)?;
    socket.set_send_buffer_size(options.send_buffer)?;
    // Linux reports twice what it grants.
    let granted = socket.recv_buffer_size()? / 2;
    if granted < options.receive_buffer {
        tracing::warn!(
            granted,
            wanted = options.receive_buffer,
            "the SRT socket's receive buffer is smaller than wished: raise net.core.rmem_max"
        );
    }
    socket.bind(&options.listen.into())?;
    UdpSocket::from_std(socket.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_peer_that_goes_on_sending_is_not_forgotten_for_many_others() {
        let mut called = Called::default();
        let peer = |n: usize| SocketAddr::from(([10, 0, (n >> 8) as u8, n as u8], 9));
        let own = IpAddr::from([192, 0, 2, 1]);
        for n in 1..3 * CALLED_MAX {
            called.note(peer(n), own);
            if n % 100 == 0 {
                called.note(peer(0), own);
            }
        }
        assert_eq!(called.by(peer(0)), Some(own));
        assert_eq!(called.by(peer(1)), None);
        assert!(called.new.len() + called.old.len() <= 2 * CALLED_MAX);
    }

    #[tokio::test]
    async fn an_answer_comes_from_the_address_that_was_called() {
        let socket = UdpSocket::bind("0.0.0.0:0").await.unwrap();
        let port = socket.local_addr().unwrap().port();
        let mut server = Port::new(socket).unwrap();
        for called in ["127.0.0.1", "127.0.0.77"] {
            let peer = UdpSocket::bind("127.0.0.1:0").await.unwrap();
            let own = SocketAddr::new(called.parse().unwrap(), port);
            peer.send_to(b"hello", own).await.unwrap();
            let mut heard = None;
            while heard.is_none() {
                server.readable().await.unwrap();
                let _ = server.receive(|from, datagram| heard = Some((from, datagram.to_vec())));
            }
            let (from, datagram) = heard.unwrap();
            assert_eq!((from, &datagram[..]), (peer.local_addr().unwrap(), &b"hello"[..]));
            server.send(from, b"you").unwrap();
            let mut answer = [0; 8];
            assert_eq!(peer.recv_from(&mut answer).await.unwrap(), (3, own));
        }
    }
}
