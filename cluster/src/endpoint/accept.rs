//! Accepts inbound connections: limits, handshake, authentication and admission.

use std::collections::HashMap;
use std::hash::Hash;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use parking_lot::Mutex;
use quinn::VarInt;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};

use super::{
    Admit, Alpn, Endpoint, HANDSHAKE_MAX, INBOUND_MAX, Inbound, InboundQueues, MEMBER_WINDOW,
    Refused, TRANSCODE_ALPN, peer_of, refusal_of, refuse,
};
use crate::id::NodeId;
use crate::identity::Refusal;

/// Counts a connection against its limit until dropped.
#[derive(Debug)]
pub(super) enum Counted {
    Member { _slot: Slot<NodeId> },
    Joiner { _permit: OwnedSemaphorePermit },
}

/// Connections per node or per host.
type Counts<K> = Arc<Mutex<HashMap<K, usize>>>;

/// One unit of a key's count, released on drop.
#[derive(Debug)]
pub(super) struct Slot<K: Eq + Hash> {
    key: K,
    counts: Counts<K>,
}

impl<K: Copy + Eq + Hash> Slot<K> {
    /// `None` if `key` already has `max` slots.
    fn take(counts: &Counts<K>, key: K, max: usize) -> Option<Self> {
        let mut locked = counts.lock();
        let count = locked.entry(key).or_default();
        if *count >= max {
            return None;
        }
        *count += 1;
        Some(Self { key, counts: counts.clone() })
    }
}

impl<K: Eq + Hash> Drop for Slot<K> {
    fn drop(&mut self) {
        let mut counts = self.counts.lock();
        if let Some(count) = counts.get_mut(&self.key) {
            *count -= 1;
            if *count == 0 {
                counts.remove(&self.key);
            }
        }
    }
}

struct Acceptor {
    endpoint: Endpoint,
    admit: Arc<dyn Admit>,
    handshakes: Arc<Semaphore>,
    /// Pending handshakes per source address, so that one host cannot take all slots.
    per_host: Counts<IpAddr>,
    /// Separate slots for joiners, which are unauthenticated and must not lock members out.
    joiners: Arc<Semaphore>,
    per_node: Counts<NodeId>,
    raft: mpsc::Sender<Inbound>,
    control: mpsc::Sender<Inbound>,
    relay: mpsc::Sender<Inbound>,
    transcode: mpsc::Sender<Inbound>,
    join: mpsc::Sender<Inbound>,
}

/// Accepts connections until the endpoint is closed.
pub(super) fn start(endpoint: &Endpoint, admit: Arc<dyn Admit>) -> InboundQueues {
    let (raft, raft_queue) = mpsc::channel(INBOUND_MAX);
    let (control, control_queue) = mpsc::channel(INBOUND_MAX);
    let (relay, relay_queue) = mpsc::channel(INBOUND_MAX);
    let (join, join_queue) = mpsc::channel(INBOUND_MAX);
    let (transcode, transcode_queue) = mpsc::channel(INBOUND_MAX);
    *endpoint.inner.transcode_queue.lock() = Some(transcode_queue);
    let acceptor = Arc::new(Acceptor {
        endpoint: endpoint.clone(),
        admit,
        handshakes: Arc::new(Semaphore::new(endpoint.inner.options.strangers_max)),
        per_host: Counts::default(),
        joiners: Arc::new(Semaphore::new(endpoint.inner.options.strangers_max)),
        per_node: Counts::default(),
        raft,
        control,
        relay,
        transcode,
        join,
    });
    tokio::spawn(async move {
        while let Some(incoming) = acceptor.endpoint.inner.quic.accept().await {
            acceptor.clone().take(incoming);
        }
    });
    InboundQueues { raft: raft_queue, control: control_queue, relay: relay_queue, join: join_queue }
}

impl Acceptor {
    fn take(self: Arc<Self>, incoming: quinn::Incoming) {
        let inner = &self.endpoint.inner;
        let peer = incoming.remote_address();
        let full = inner.quic.open_connections() >= inner.options.connections_max;
        let permit = self.handshakes.clone().try_acquire_owned();
        let half = inner.options.strangers_max.div_ceil(2);
        let caller = Slot::take(&self.per_host, peer.ip().to_canonical(), half);
        let (false, Ok(permit), Some(caller)) = (full, permit, caller) else {
            let what = "connection limit reached";
            inner.refused.note(Refusal::TooManyConnections, peer, None, &what);
            incoming.refuse();
            return;
        };
        // Half of the slots are reserved for clients with a validated address.
        let crowded = self.handshakes.available_permits() < inner.options.strangers_max / 2;
        if crowded && !incoming.remote_address_validated() && incoming.may_retry() {
            let _ = incoming.retry();
            return;
        }
        tokio::spawn(async move { self.handshake(incoming, (permit, caller)).await });
    }

    async fn handshake(
        &self,
        incoming: quinn::Incoming,
        _slot: (OwnedSemaphorePermit, Slot<IpAddr>),
    ) {
        let refused = &self.endpoint.inner.refused;
        let peer = incoming.remote_address();
        let connecting = match incoming.accept() {
            Ok(connecting) => connecting,
            Err(error) => return note(refused, peer, &error),
        };
        match tokio::time::timeout(HANDSHAKE_MAX, connecting).await {
            Ok(Ok(connection)) => self.dispatch(connection),
            Ok(Err(error)) => note(refused, peer, &error),
            Err(_) => refused.note(Refusal::Handshake, peer, None, &"timed out"),
        }
    }

    /// Identifies and admits the peer after the handshake, and queues the connection by protocol.
    fn dispatch(&self, connection: quinn::Connection) {
        let refused = &self.endpoint.inner.refused;
        let address = connection.remote_address();
        let protocol = connection
            .handshake_data()
            .and_then(|data| data.downcast::<quinn::crypto::rustls::HandshakeData>().ok())
            .and_then(|data| data.protocol)
            .unwrap_or_default();
        let alpn = Alpn::read(&protocol);
        let peer = peer_of(&connection);
        let node = peer.map(|peer| peer.node);
        let admitted = match (alpn, &peer) {
            (None, _) => Err(Refusal::Version),
            (Some(Alpn::Join), _) => Ok(Alpn::Join),
            (Some(_), None) => Err(Refusal::NoCertificate),
            (Some(alpn), Some(peer)) => self.admit.admit(peer, alpn).map(|()| alpn),
        };
        let counted = match (admitted, node) {
            (Ok(Alpn::Join), _) => match self.joiners.clone().try_acquire_owned() {
                Ok(joiner) => Ok((Alpn::Join, Counted::Joiner { _permit: joiner })),
                Err(_) => Err(Refusal::TooManyConnections),
            },
            (Ok(alpn), Some(node)) => self.count(node).map(|counted| (alpn, counted)),
            (Ok(_), None) => Err(Refusal::NoCertificate),
            (Err(refusal), _) => Err(refusal),
        };
        let (alpn, counted) = match counted {
            Ok(known) => known,
            Err(refusal) => {
                refused.note(refusal, address, node, &"after the handshake");
                return refuse(&connection, refusal, refusal.name());
            }
        };
        if alpn != Alpn::Join {
            let streams = VarInt::from_u32(self.endpoint.inner.options.streams_max);
            connection.set_receive_window(VarInt::from_u32(MEMBER_WINDOW));
            connection.set_max_concurrent_bi_streams(streams);
            connection.set_max_concurrent_uni_streams(streams);
        }
        let queue = match alpn {
            Alpn::Raft => &self.raft,
            Alpn::Control => &self.control,
            Alpn::Relay if protocol == TRANSCODE_ALPN => &self.transcode,
            Alpn::Relay => &self.relay,
            Alpn::Join => &self.join,
        };
        let inbound = Inbound { peer, connection: connection.clone(), _counted: counted };
        if queue.try_send(inbound).is_err() {
            refused.note(Refusal::TooManyConnections, address, node, &"accept queue is full");
            refuse(&connection, Refusal::TooManyConnections, "accept queue is full");
        }
    }

    fn count(&self, node: NodeId) -> Result<Counted, Refusal> {
        let max = self.endpoint.inner.options.connections_per_node_max;
        let _slot = Slot::take(&self.per_node, node, max).ok_or(Refusal::TooManyConnections)?;
        Ok(Counted::Member { _slot })
    }
}

/// Counts a failed handshake by its cause.
fn note(refused: &Refused, peer: SocketAddr, error: &quinn::ConnectionError) {
    let (refusal, detail) = refusal_of(error).unwrap_or((Refusal::Handshake, error.to_string()));
    refused.note(refusal, peer, None, &detail);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_host_gets_at_most_half_of_the_handshake_slots() {
        let callers = Counts::default();
        let [near, far] = [[10, 0, 0, 1], [10, 0, 0, 2]].map(IpAddr::from);
        let guards: Vec<_> = (0..3).map_while(|_| Slot::take(&callers, near, 2)).collect();
        assert_eq!(guards.len(), 2);
        assert!(Slot::take(&callers, near, 2).is_none() && Slot::take(&callers, far, 2).is_some());
        drop(guards);
        assert!(callers.lock().is_empty());
    }
}
