//! A TURN server for stream transports (RFC 8656) that relays to this node's workers and nowhere else.
//!
//! So it opens no socket: a relayed address is only the name under which a worker knows the client.

mod connection;
mod login;
#[cfg(test)]
mod tests;

use std::collections::HashSet;
use std::net::{IpAddr, SocketAddr};
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::SystemTime;

pub(crate) use self::connection::{Action, TurnConnection, message_bytes};
pub use self::login::TurnLogin;

/// Below the ports from which this machine's own TCP connections come.
const RELAYED_PORTS: Range<u16> = 1_024..32_768;

/// What all connections share.
pub(crate) struct TurnServer {
    secret: [u8; 32],
    /// The candidates of all workers.
    peers: Vec<SocketAddr>,
    /// The addresses that a router forwards to them, which clients are offered too.
    forwarded: Mutex<Vec<SocketAddr>>,
    ports: Mutex<Ports>,
}

#[derive(Default)]
struct Ports {
    used: HashSet<u16>,
    /// Ports are taken in turn, so that a worker has forgotten the last user of each.
    last: u16,
}

/// A relayed address, which is free again when this is dropped.
struct Relayed {
    server: Arc<TurnServer>,
    address: SocketAddr,
}

impl Drop for Relayed {
    fn drop(&mut self) {
        self.server.ports().used.remove(&self.address.port());
    }
}

impl TurnServer {
    pub(crate) fn new(secret: [u8; 32], peers: Vec<SocketAddr>) -> Arc<Self> {
        Arc::new(Self { secret, peers, forwarded: Mutex::default(), ports: Mutex::default() })
    }

    pub(crate) fn forwarded(&self) -> MutexGuard<'_, Vec<SocketAddr>> {
        self.forwarded.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn has_peer(&self, is_it: impl Fn(&SocketAddr) -> bool) -> bool {
        self.peers.iter().any(&is_it) || self.forwarded().iter().any(is_it)
    }

    pub(crate) fn login(&self, user: &str, now: SystemTime) -> TurnLogin {
        TurnLogin::new(&self.secret, user, now)
    }

    fn ports(&self) -> MutexGuard<'_, Ports> {
        self.ports.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// An address for a client that has connected to `local`. Its IP address is that of a candidate:
    /// browsers pair only addresses of one family, and Firefox only those of one private range.
    fn allocate(self: &Arc<Self>, local: IpAddr) -> Option<Relayed> {
        let best_of = |addresses: &[SocketAddr]| {
            let ips = addresses.iter().map(SocketAddr::ip);
            ips.min_by_key(|ip| (*ip != local, ip.is_loopback(), ip.is_ipv6()))
        };
        let ip = best_of(&self.forwarded()).or_else(|| best_of(&self.peers))?;
        let mut ports = self.ports();
        let later = (ports.last + 1).max(RELAYED_PORTS.start)..RELAYED_PORTS.end;
        let port = later.chain(RELAYED_PORTS).find(|port| !ports.used.contains(port))?;
        ports.used.insert(port);
        ports.last = port;
        Some(Relayed { server: Arc::clone(self), address: SocketAddr::new(ip, port) })
    }
}
