//! Dual-stack (IPv4 and IPv6) listening sockets.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::time::Duration;

use socket2::{Domain, SockRef, Socket, TcpKeepalive, Type};

/// Connections that wait to be accepted.
const BACKLOG: i32 = 1_024;

/// Returns `address`, with `[::]` replaced by `0.0.0.0` on a system without IPv6.
pub fn available(address: SocketAddr) -> SocketAddr {
    let has_ipv6 = || UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 0)).is_ok();
    if address.ip() == IpAddr::V6(Ipv6Addr::UNSPECIFIED) && !has_ipv6() {
        return SocketAddr::from((Ipv4Addr::UNSPECIFIED, address.port()));
    }
    address
}

/// A socket to bind to `address`. On `[::]` it accepts IPv4 too, whatever the system's default.
pub fn socket(address: SocketAddr, kind: Type) -> io::Result<Socket> {
    let socket = Socket::new(Domain::for_address(address), kind, None)?;
    if address.is_ipv6() {
        socket.set_only_v6(false)?;
    }
    socket.set_nonblocking(true)?;
    Ok(socket)
}

/// A TCP listener.
pub fn tcp(address: SocketAddr) -> io::Result<tokio::net::TcpListener> {
    let socket = socket(address, Type::STREAM)?;
    socket.set_reuse_address(true)?;
    socket.bind(&address.into())?;
    socket.listen(BACKLOG)?;
    tokio::net::TcpListener::from_std(socket.into())
}

/// Converts an IPv4-mapped peer address, as reported by sockets on `[::]`, to plain IPv4.
pub fn unmapped(address: SocketAddr) -> SocketAddr {
    SocketAddr::new(address.ip().to_canonical(), address.port())
}

/// Has the system probe an idle connection, and end it if the peer has not answered within about `timeout`.
///
/// # Errors
/// The system refuses.
#[doc(hidden)]
pub fn probe_when_idle(stream: &tokio::net::TcpStream, timeout: Duration) -> io::Result<()> {
    const PROBES: u32 = 4;
    let interval = (timeout / (PROBES + 1)).max(Duration::from_secs(1));
    let probes =
        TcpKeepalive::new().with_time(interval).with_interval(interval).with_retries(PROBES);
    SockRef::from(stream).set_tcp_keepalive(&probes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_wildcard_listener_accepts_ipv4_and_ipv6() {
        let listener = tcp(available("[::]:0".parse().unwrap())).unwrap();
        let address = listener.local_addr().unwrap();
        let mut loopbacks = vec![IpAddr::from(Ipv4Addr::LOCALHOST)];
        if address.is_ipv6() {
            loopbacks.push(Ipv6Addr::LOCALHOST.into());
        }
        for ip in loopbacks {
            let called = std::net::TcpStream::connect((ip, address.port())).unwrap();
            let (_stream, peer) = listener.accept().await.unwrap();
            assert_eq!(unmapped(peer), called.local_addr().unwrap());
        }
    }
}
