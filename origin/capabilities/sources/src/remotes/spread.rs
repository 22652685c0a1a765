//! Spreads sources over the origins, also again after one has restarted.
//!
//! Each stream has its own order of origins, after the relays that it is given to. The first takes a source over from a later one, but only once
//! it receives the media itself.

use std::hash::{DefaultHasher, Hash, Hasher as _};
use std::sync::atomic::Ordering;
use std::time::Duration;

use headwater_cluster::command::{NodeState, Role};
use headwater_cluster::id::NodeId;
use headwater_context::calls::CallKind;
use headwater_context::relay_owners::source_relays;
use headwater_media::{SessionId, StreamName};
use serde::{Deserialize, Serialize};

use super::connection::{Connection, Direction, State};
use super::{Sources, assign, srt};
use crate::redundancy::on_air;

/// An origin that has just started may soon stop again. Each source waits up to twice as long, so that
/// they do not all move at once.
const SETTLE: Duration = Duration::from_secs(30);
const RELEASE_TIMEOUT: Duration = Duration::from_secs(2);
const YES: &[u8] = b"yes";

#[derive(Serialize, Deserialize)]
struct Move {
    stream: StreamName,
    /// Otherwise it only asks whether the stream's publisher is such a source.
    is_now: bool,
}

pub(super) fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

/// How long this origin must have been the first for a stream before it takes the source over.
pub(super) fn settling_time(stream: &StreamName) -> Duration {
    SETTLE + SETTLE.mul_f64((hash(stream) % 1_000) as f64 / 1_000.0)
}

impl Connection {
    /// A source that waits for viewers moves by itself, and one that dials a node cannot.
    pub(super) fn can_move(&self) -> bool {
        self.remote.direction == Direction::Pull(headwater_config::When::Always)
            && !srt::is_dialled(&self.remote.url)
    }
}

impl Sources {
    /// This node's place among the nodes that can pull the stream.
    pub(super) fn rank(&self, stream: &StreamName) -> Option<u32> {
        let nodes = self.pullers(stream);
        let rank = nodes.iter().position(|node| *node == self.context.cluster.node())? as u32;
        let view = self.context.cluster.view().borrow().clone();
        Some(rank + u32::from(assign::is_pending(&self.context.config(), &view, stream)))
    }

    /// In their order.
    pub(super) fn pullers(&self, stream: &StreamName) -> Vec<NodeId> {
        let view = self.context.cluster.view().borrow().clone();
        let is_origin =
            |node: &NodeId| view.node(*node).is_some_and(|it| it.info.role == Role::Origin);
        let is_up = |node: &NodeId| view.node(*node).is_some_and(|it| it.state() == NodeState::Up);
        let entries = self.rules.entries();
        let mut origins: Vec<_> =
            entries.of(stream).map(|(node, _)| node).filter(is_origin).collect();
        origins.sort_by_key(|node| hash((stream, node)));
        source_relays(&view, stream).into_iter().chain(origins).filter(is_up).collect()
    }

    /// The stream's session at another origin, if that should be this one's and has not been tried.
    pub(super) fn misplaced(&self, connection: &Connection) -> Option<SessionId> {
        let (stream, view) =
            (&connection.remote.stream, self.context.cluster.view().borrow().clone());
        let session = on_air(&view, stream).filter(|it| *connection.tried.lock() != Some(*it))?;
        let is_elsewhere = view.stream(stream)?.claimant.node != self.context.cluster.node();
        (is_elsewhere && connection.can_move() && self.rank(stream) == Some(0)).then_some(session)
    }

    /// Whether the stream's owner pulls it, and with `is_now` has stopped that.
    pub(super) async fn ask_to_move(&self, stream: &StreamName, is_now: bool) -> bool {
        let cluster = &self.context.cluster;
        let owner = cluster.view().borrow().stream(stream).map(|record| record.claimant.node);
        let Some(owner) = owner.filter(|owner| *owner != cluster.node()) else { return false };
        // Encoding into memory does not fail.
        let call = serde_json::to_vec(&Move { stream: stream.clone(), is_now }).unwrap_or_default();
        let answer = cluster.call_node(owner, CallKind::MoveSource.with_body(&call)).await;
        answer
            .inspect_err(|error| tracing::debug!(%stream, error, "cannot move a source"))
            .is_ok_and(|it| it == YES)
    }

    /// Has the origin that pulls the stream stop. If it does not, this node's claim fails.
    pub(super) async fn take_over(&self, stream: &StreamName) {
        // Without a quorum, neither origin could claim it.
        if self.context.cluster.linearizable().await.is_ok() && self.ask_to_move(stream, true).await
        {
            tracing::info!(%stream, "this origin takes its share of the sources back");
            let mut views = self.context.cluster.changes();
            let released = views.wait_for(|view| on_air(view, stream).is_none());
            drop(tokio::time::timeout(RELEASE_TIMEOUT, released).await);
        }
    }

    pub(super) fn answer_move(&self, from: NodeId, call: &[u8]) -> Vec<u8> {
        let Ok(Move { stream, is_now }) = serde_json::from_slice(call) else { return Vec::new() };
        let connections = self.connections();
        let mut of_stream = connections.get(&stream).into_iter().flatten();
        let pulled = of_stream.find(|it| it.can_move() && it.state() == State::Connected);
        let Some(connection) = pulled.filter(|_| self.pullers(&stream).contains(&from)) else {
            return Vec::new();
        };
        if is_now {
            connection.has_let_go.store(true, Ordering::Relaxed);
            connection.moved.notify_waiters();
        }
        YES.to_vec()
    }
}
