//! The sockets of a track whose packets come by UDP.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::task::{Context, Poll};

use bytes::Bytes;
use tokio::io::ReadBuf;
use tokio::net::UdpSocket;

use super::message::field;
use super::rtp::RECEIVER_REPORT;

/// A keyframe arrives in one burst.
const SOCKET_BUFFER_BYTES: usize = 4 << 20;
const BIND_ATTEMPTS: usize = 64;
/// An RTP packet without payload.
const EMPTY_PACKET: &[u8] = b"\x80\0\0\0\0\0\0\0HdWr";

/// For RTP and RTCP, on an even port and the next.
pub(super) struct Sockets {
    pair: [UdpSocket; 2],
    /// The camera, and the address that it says it sends from.
    senders: [IpAddr; 2],
    server_port: Option<u16>,
}

impl Sockets {
    pub(super) async fn bind(camera: IpAddr) -> io::Result<Self> {
        let any: IpAddr = if camera.is_ipv4() {
            Ipv4Addr::UNSPECIFIED.into()
        } else {
            Ipv6Addr::UNSPECIFIED.into()
        };
        for _ in 0..BIND_ATTEMPTS {
            let first = UdpSocket::bind((any, 0)).await?;
            let port = first.local_addr()?.port();
            let Ok(second) = UdpSocket::bind((any, port ^ 1)).await else { continue };
            let pair = if port.is_multiple_of(2) { [first, second] } else { [second, first] };
            headwater_system::buffers::grow_receive(&pair[0], SOCKET_BUFFER_BYTES)?;
            return Ok(Self { pair, senders: [camera; 2], server_port: None });
        }
        Err(io::Error::other("this node has no free pair of UDP ports"))
    }

    /// The `Transport` to ask for.
    pub(super) fn offer(&self) -> io::Result<String> {
        let port = self.pair[0].local_addr()?.port();
        Ok(format!("RTP/AVP;unicast;client_port={port}-{}", port + 1))
    }

    /// Takes the camera's `Transport`, and opens the firewalls on the path.
    pub(super) async fn accept(&mut self, transport: &str) {
        self.senders[1] = field(transport, "source")
            .and_then(|source| source.parse().ok())
            .unwrap_or(self.senders[0]);
        self.server_port =
            field(transport, "server_port").and_then(|ports| ports.split('-').next()?.parse().ok());
        self.send(0, EMPTY_PACKET).await;
        self.report().await;
    }

    pub(super) async fn report(&self) {
        self.send(1, RECEIVER_REPORT).await;
    }

    /// A failed send is packet loss.
    async fn send(&self, socket: u16, packet: &[u8]) {
        if let Some(port) = self.server_port.and_then(|port| port.checked_add(socket)) {
            drop(
                self.pair[usize::from(socket)]
                    .send_to(packet, SocketAddr::new(self.senders[0], port))
                    .await,
            );
        }
    }

    /// The camera's next packet on either socket.
    pub(super) fn poll(&self, context: &mut Context<'_>, buffer: &mut [u8]) -> Poll<Bytes> {
        for socket in self.pair.iter().rev() {
            let mut read = ReadBuf::new(buffer);
            while let Poll::Ready(from) = socket.poll_recv_from(context, &mut read) {
                // An error is the echo of a send.
                if from.is_ok_and(|from| self.senders.contains(&from.ip())) {
                    return Poll::Ready(Bytes::copy_from_slice(read.filled()));
                }
                read.clear();
            }
        }
        Poll::Pending
    }
}
