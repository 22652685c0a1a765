//! The shortest time in which many connections can be answered at once: one thread that only calls
//! `send`. Whatever a server adds comes on top.
#![allow(clippy::disallowed_methods, reason = "driver: sockets, reads the clock")]

use std::io::Write as _;
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::time::{Duration, Instant};

use crate::view::hls::poller_thread::allow_connections;

/// Bursts sent; the median counts.
const BURSTS: usize = 5;

/// Measures one burst of `bytes` to each of `connections` on loopback. The peers do not read.
/// Blocks.
///
/// # Errors
/// No sockets are left.
pub(super) fn burst(connections: usize, bytes: usize) -> anyhow::Result<Duration> {
    // Both ends are in this process.
    allow_connections(2 * connections as u64)?;
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    let mut pairs: Vec<(TcpStream, TcpStream)> = Vec::with_capacity(connections);
    for _ in 0..connections {
        let client = TcpStream::connect(listener.local_addr()?)?;
        let (server, _) = listener.accept()?;
        server.set_nodelay(true)?;
        pairs.push((server, client));
    }
    let answer = vec![b'#'; bytes];
    let mut bursts = Vec::with_capacity(BURSTS);
    for _ in 0..BURSTS {
        let began = Instant::now();
        for (server, _) in &mut pairs {
            server.write_all(&answer)?;
        }
        bursts.push(began.elapsed());
        let mut buffer = vec![0; bytes];
        for (_, client) in &mut pairs {
            std::io::Read::read_exact(client, &mut buffer)?;
        }
    }
    bursts.sort_unstable();
    Ok(bursts.get(BURSTS / 2).copied().unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_burst_reaches_every_connection() {
        assert!(burst(20, 3_000).unwrap() > Duration::ZERO);
    }
}
