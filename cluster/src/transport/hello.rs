//! The hello that both sides send first on a connection: protocol versions, node id, incarnation.
//!
//! A certificate proves a node's id, but not that its data folder was never copied. Each process
//! therefore has a random instance id, and while one process of a node has live connections, any
//! other is refused.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use quinn::{RecvStream, SendStream};
use serde::{Deserialize, Serialize};

use super::wire::{self, HELLO_MAX, REQUESTS_MAX, WireError};
use crate::command::{COMMAND_VERSION, Role};
use crate::endpoint::{ConnectError, Inbound, Refused, failure, refuse};
use crate::id::{Incarnation, NodeId};
use crate::identity::{IdentityError, Refusal, Subject, peer_of, random};

/// The oldest and newest supported protocol version. For rolling upgrades each release must also
/// support the previous version.
pub(crate) const PROTOCOL: (u16, u16) = (1, 6);

/// Distinguishes foreign data from an old version.
const MAGIC: [u8; 4] = *b"HWCL";

/// Maximum time for the hello exchange.
const HELLO_TIMEOUT: Duration = Duration::from_secs(2);

/// Maximum length of [`Hello::program`].
const PROGRAM_MAX: usize = 64;

/// The first message in each direction. The fields up to `program` never change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Hello {
    magic: [u8; 4],
    /// The oldest and newest supported protocol version.
    pub(crate) protocol: (u16, u16),
    /// `headwater 0.1.0`
    pub(crate) program: String,
    /// The highest supported command version.
    pub(crate) commands: u16,
    pub(crate) node: NodeId,
    pub(crate) incarnation: Incarnation,
    /// Random, per process.
    pub(crate) instance: [u8; 16],
}

#[cfg(test)]
impl Registry {
    /// Makes this process announce an older release's commands.
    pub(crate) fn pretend_commands(&mut self, commands: u16) {
        self.me.commands = commands;
    }
}

#[cfg(test)]
impl Hello {
    pub(crate) fn for_test(node: NodeId, protocol: (u16, u16)) -> Hello {
        Hello {
            magic: MAGIC,
            protocol,
            program: "headwater 9.0.0".into(),
            commands: 9,
            node,
            incarnation: Incarnation(1),
            instance: [9; 16],
        }
    }
}

/// Validates a hello. Fields appended by later versions are ignored, so that such a peer is refused
/// for its version and not as malformed.
fn check(hello: &Hello) -> Result<(), (Refusal, String)> {
    if hello.magic != MAGIC || hello.program.len() > PROGRAM_MAX {
        return Err((Refusal::Malformed, "not a headwater hello".into()));
    }
    if hello.protocol.0 > PROTOCOL.1 || hello.protocol.1 < PROTOCOL.0 {
        let text = format!(
            "this node ({}) speaks versions {} to {} of the cluster protocol, the other ({}) {} to \
             {}: upgrade one version at a time",
            program(),
            PROTOCOL.0,
            PROTOCOL.1,
            hello.program.escape_default(),
            hello.protocol.0,
            hello.protocol.1,
        );
        return Err((Refusal::Version, text));
    }
    Ok(())
}

pub(crate) fn program() -> String {
    format!("headwater {}", env!("CARGO_PKG_VERSION"))
}

/// The process that currently uses a node's id.
struct Known {
    hello: Hello,
    is_relay: bool,
    connections: Vec<quinn::Connection>,
}

/// This process's hello, and the processes that have connected to it.
pub(crate) struct Registry {
    me: Hello,
    known: Mutex<HashMap<NodeId, Known>>,
    refused: Refused,
    /// Time within which a live process sends something.
    liveness_timeout: Duration,
    /// Origins with a lower command version are refused.
    origin_commands_min: AtomicU16,
}

fn is_relay(connection: &quinn::Connection) -> bool {
    peer_of(connection).is_some_and(|peer| peer.role == Role::Relay)
}

impl Registry {
    pub(crate) fn new(
        node: NodeId,
        incarnation: Incarnation,
        refused: Refused,
        keep_alive: Duration,
    ) -> Result<Registry, IdentityError> {
        let me = Hello {
            magic: MAGIC,
            protocol: PROTOCOL,
            program: program(),
            commands: COMMAND_VERSION,
            node,
            incarnation,
            instance: random()?,
        };
        // Three keep-alives plus a round trip.
        let liveness_timeout =
            keep_alive.saturating_mul(3).saturating_add(Duration::from_millis(100));
        let origin_commands_min = AtomicU16::new(0);
        Ok(Registry { me, known: Mutex::default(), refused, liveness_timeout, origin_commands_min })
    }

    pub(crate) fn refused(&self) -> &Refused {
        &self.refused
    }

    /// The nodes that have connected.
    pub(crate) fn nodes(&self) -> Vec<NodeId> {
        self.known.lock().keys().copied().collect()
    }

    /// The command version of each node that has connected, including disconnected ones, which may
    /// return unchanged, and whether it is a relay. Nodes with a later incarnation in `newest` are
    /// left out: they may have been upgraded and connect elsewhere.
    pub(crate) fn command_versions(
        &self,
        newest: impl Fn(NodeId) -> Option<Incarnation>,
    ) -> Vec<(NodeId, u16, bool)> {
        let known = self.known.lock();
        let is_current = |known: &&Known| {
            newest(known.hello.node).is_none_or(|newest| known.hello.incarnation >= newest)
        };
        let current = known.values().filter(is_current);
        current.map(|known| (known.hello.node, known.hello.commands, known.is_relay)).collect()
    }

    /// From now on refuses origins with a lower command version, and disconnects them.
    pub(crate) fn require_of_origins(&self, commands: u16) {
        self.origin_commands_min.fetch_max(commands, Ordering::Relaxed);
        self.known.lock().retain(|_, known| {
            let Err((refusal, detail)) = self.check_age(&known.hello, known.is_relay) else {
                return true;
            };
            known.connections.iter().for_each(|connection| refuse(connection, refusal, &detail));
            false
        });
    }

    fn check_age(&self, hello: &Hello, is_relay: bool) -> Result<(), (Refusal, String)> {
        let required = self.origin_commands_min.load(Ordering::Relaxed);
        if is_relay || hello.commands >= required {
            return Ok(());
        }
        let text = format!(
            "origin {} runs an older version (log commands {}) than this cluster uses ({required}): \
             upgrade it, as a cluster cannot be downgraded",
            hello.node, hello.commands
        );
        Err((Refusal::Version, text))
    }

    /// The highest command version that a node last announced.
    pub(crate) fn commands_of(&self, node: NodeId) -> u16 {
        self.known.lock().get(&node).map_or(self.me.commands, |known| known.hello.commands)
    }

    /// The open inbound connections, with each peer's id and incarnation.
    pub(crate) fn inbound(&self) -> Vec<(NodeId, Incarnation, quinn::Connection)> {
        let known = self.known.lock();
        let each = known.iter().flat_map(|(node, known)| {
            let incarnation = known.hello.incarnation;
            known.connections.iter().map(move |connection| (*node, incarnation, connection.clone()))
        });
        each.filter(|(_, _, connection)| connection.close_reason().is_none()).collect()
    }

    /// Forgets a removed node and closes its connections.
    pub(crate) fn disconnect(&self, node: NodeId) {
        if let Some(known) = self.known.lock().remove(&node) {
            for connection in known.connections {
                refuse(&connection, Refusal::RemovedNode, "this node was removed from the cluster");
            }
        }
    }

    /// Exchanges hellos on an outbound connection.
    pub(crate) async fn send_hello(
        &self,
        connection: &quinn::Connection,
        address: &str,
    ) -> Result<Hello, ConnectError> {
        let exchange = async {
            let (mut send, mut receive) = connection.open_bi().await?;
            wire::write(&mut send, &self.me, HELLO_MAX).await?;
            let _ = send.finish();
            wire::read_prefix::<Hello>(&mut receive, HELLO_MAX).await
        };
        let refuse_for = |refusal: Refusal, detail: String| {
            refuse(connection, refusal, &detail);
            let peer = connection.remote_address();
            self.refused.note(refusal, peer, None, &detail);
            ConnectError::Refused { by_us: true, refusal, detail }
        };
        match tokio::time::timeout(HELLO_TIMEOUT, exchange).await {
            Err(_) => Err(ConnectError::Silent(address.to_owned())),
            Ok(Err(error)) if error.is_malformed() => {
                Err(refuse_for(Refusal::Malformed, error.to_string()))
            }
            Ok(Err(error)) => match connection.close_reason() {
                Some(reason) => Err(failure(&reason, address)),
                None => Err(ConnectError::Broken(error.to_string())),
            },
            Ok(Ok(hello)) => {
                match check(&hello).and(self.check_age(&hello, is_relay(connection))) {
                    Err((refusal, detail)) => Err(refuse_for(refusal, detail)),
                    Ok(()) if hello.node == self.me.node => Err(refuse_for(
                        Refusal::DuplicateNode,
                        "this node connected to itself".into(),
                    )),
                    Ok(()) if peer_of(connection).map(|peer| peer.node) != Some(hello.node) => {
                        let text = format!("claims to be node {}", hello.node);
                        Err(refuse_for(Refusal::ForgedNodeId, text))
                    }
                    Ok(()) => Ok(hello),
                }
            }
        }
    }

    /// Exchanges hellos, then serves each of the connection's streams in its own task. An error
    /// from `answer` is a violation by the peer and closes the connection.
    pub(crate) async fn serve_requests<F>(
        &self,
        inbound: Inbound,
        answer: impl Fn(Subject, SendStream, RecvStream) -> F,
    ) where
        F: Future<Output = Result<(), (Refusal, String)>> + Send + 'static,
    {
        let (Some(_), Some(peer)) = (self.accept_hello(&inbound).await, inbound.peer) else {
            return;
        };
        inbound.connection.set_max_concurrent_bi_streams(REQUESTS_MAX.into());
        inbound.connection.set_max_concurrent_uni_streams(0_u32.into());
        while let Ok((send, receive)) = inbound.connection.accept_bi().await {
            let (connection, refused) = (inbound.connection.clone(), self.refused.clone());
            let answered = answer(peer, send, receive);
            tokio::spawn(async move {
                if let Err((refusal, detail)) = answered.await {
                    refused.note(refusal, connection.remote_address(), Some(peer.node), &detail);
                    refuse(&connection, refusal, &detail);
                }
            });
        }
    }

    /// Exchanges hellos on an inbound connection. On `None` the connection was refused, counted and
    /// closed.
    async fn accept_hello(&self, inbound: &Inbound) -> Option<Hello> {
        let connection = &inbound.connection;
        let node = inbound.peer.map(|peer| peer.node);
        let refused = match tokio::time::timeout(HELLO_TIMEOUT, self.read_hello(inbound)).await {
            Ok(Ok(hello)) => return Some(hello),
            Ok(Err(refused)) => refused,
            Err(_) => (Refusal::Handshake, "no hello in time".into()),
        };
        self.refused.note(refused.0, connection.remote_address(), node, &refused.1);
        refuse(connection, refused.0, &refused.1);
        None
    }

    async fn read_hello(&self, inbound: &Inbound) -> Result<Hello, (Refusal, String)> {
        let refusal = |error: WireError| match error.is_malformed() {
            true => (Refusal::Malformed, error.to_string()),
            false => (Refusal::Handshake, error.to_string()),
        };
        let connection = &inbound.connection;
        let (mut send, mut receive) = connection
            .accept_bi()
            .await
            .map_err(|error| (Refusal::Handshake, error.to_string()))?;
        let hello: Hello = wire::read_prefix(&mut receive, HELLO_MAX).await.map_err(refusal)?;
        check(&hello)?;
        self.check_age(&hello, is_relay(connection))?;
        let proven = inbound.peer.map(|peer| peer.node);
        if proven != Some(hello.node) {
            let text = format!("claims to be node {}, contrary to its certificate", hello.node);
            return Err((Refusal::ForgedNodeId, text));
        }
        self.ensure_unique(&hello, connection).await?;
        wire::write(&mut send, &self.me, HELLO_MAX).await.map_err(refusal)?;
        let _ = send.finish();
        Ok(hello)
    }

    /// Ensures that only one live process uses a node's id.
    async fn ensure_unique(
        &self,
        hello: &Hello,
        connection: &quinn::Connection,
    ) -> Result<(), (Refusal, String)> {
        let duplicate = || {
            let text = format!(
                "another process that is node {} is alive: its data folder was copied. Stop one \
                 of the two, and let it rejoin with an empty folder",
                hello.node
            );
            Err((Refusal::DuplicateNode, text))
        };
        if hello.node == self.me.node {
            return duplicate();
        }
        let others = match self.register(hello, connection) {
            None => return Ok(()),
            Some(others) => others,
        };
        if any_alive(&others, self.liveness_timeout).await {
            return duplicate();
        }
        let mut known = self.known.lock();
        for old in others {
            old.close(0_u32.into(), b"the node has restarted");
        }
        if known.get(&hello.node).is_some_and(|known| known.hello.incarnation > hello.incarnation) {
            let text = format!("node {} has restarted since", hello.node);
            return Err((Refusal::DuplicateNode, text));
        }
        if let Some(entry) = known.get_mut(&hello.node)
            && entry.hello.instance == hello.instance
        {
            // Another connection of the same process was registered during the wait.
            entry.connections.push(connection.clone());
            return Ok(());
        }
        let connections = vec![connection.clone()];
        known.insert(
            hello.node,
            Known { hello: hello.clone(), is_relay: is_relay(connection), connections },
        );
        Ok(())
    }

    /// Registers the connection, unless another process with this id may still be alive; then
    /// returns that process's connections.
    fn register(
        &self,
        hello: &Hello,
        connection: &quinn::Connection,
    ) -> Option<Vec<quinn::Connection>> {
        let mut known = self.known.lock();
        if let Some(entry) = known.get_mut(&hello.node) {
            entry.connections.retain(|connection| connection.close_reason().is_none());
            if entry.hello.instance == hello.instance {
                entry.hello = hello.clone();
                entry.connections.push(connection.clone());
                return None;
            }
            let newer = entry.hello.incarnation > hello.incarnation;
            if !entry.connections.is_empty() || newer {
                return Some(entry.connections.clone());
            }
        }
        let connections = vec![connection.clone()];
        known.insert(
            hello.node,
            Known { hello: hello.clone(), is_relay: is_relay(connection), connections },
        );
        None
    }
}

/// Whether any of the connections receives something, such as a keep-alive, in this time.
async fn any_alive(connections: &[quinn::Connection], within: Duration) -> bool {
    let before: Vec<u64> = connections.iter().map(frames).collect();
    tokio::time::sleep(within).await;
    connections.iter().zip(before).any(|(connection, before)| {
        connection.close_reason().is_none() && frames(connection) > before
    })
}

/// The number of received QUIC frames of the kinds that only a live, authenticated peer sends.
pub(crate) fn frames(connection: &quinn::Connection) -> u64 {
    let frames = connection.stats().frame_rx;
    frames.acks.wrapping_add(frames.ping).wrapping_add(frames.stream)
}
