//! A cheap, immutable copy of the local replica's state.
//!
//! It may be stale; a higher epoch always identifies the newer owner of a stream. For a current
//! read, call `Cluster::linearizable` first.

use std::sync::Arc;

use headwater_media::id::{Epoch, StreamName};

use crate::command::{Digest, NodeState};
use crate::id::{Incarnation, NodeId};
use crate::state::{Config, Directory, Floor, JoinToken, NodeRecord, StreamRecord};

/// A copy of the replicated state, as of one index of the log.
#[derive(Clone, Debug, Default)]
pub struct View {
    directory: Directory,
}

impl From<Directory> for View {
    fn from(directory: Directory) -> Self {
        Self { directory }
    }
}

impl View {
    /// Index of the last applied entry.
    #[must_use]
    pub fn index(&self) -> u64 {
        self.directory.applied
    }

    /// A stream's record, even if the stream has ended.
    #[must_use]
    pub fn stream(&self, name: &StreamName) -> Option<&Arc<StreamRecord>> {
        self.directory.streams.get(name)
    }

    /// The epoch that a claim of this name has to expect.
    #[must_use]
    pub fn epoch_of(&self, name: &StreamName) -> Epoch {
        self.stream(name).map_or(self.directory.floor.epoch, |record| record.epoch())
    }

    /// All known streams, in no particular order.
    pub fn streams(&self) -> impl Iterator<Item = (&StreamName, &Arc<StreamRecord>)> {
        self.directory.streams.iter()
    }

    /// The streams that have an owner.
    pub fn owned_streams(&self) -> impl Iterator<Item = (&StreamName, &Arc<StreamRecord>)> {
        self.streams().filter(|(_, record)| record.owner().is_some())
    }

    /// The number of streams that have an owner.
    #[must_use]
    pub fn owned_streams_count(&self) -> usize {
        self.directory.owned
    }

    /// The numbers at which unknown streams start.
    #[must_use]
    pub fn floor(&self) -> Floor {
        self.directory.floor
    }

    /// A node's record.
    #[must_use]
    pub fn node(&self, id: NodeId) -> Option<&NodeRecord> {
        self.directory.nodes.get(&id)
    }

    /// Whether the node was removed. False for a node that this replica does not know yet.
    #[must_use]
    pub fn is_removed(&self, id: NodeId) -> bool {
        !self.directory.nodes.contains_key(&id) && self.directory.joining.is_removed(id)
    }

    /// A join token, by its hash.
    #[must_use]
    pub fn join_token(&self, token: &Digest) -> Option<&JoinToken> {
        self.directory.joining.tokens.get(token)
    }

    /// Changes when a node joins or is removed.
    #[doc(hidden)]
    #[must_use]
    pub fn next_node_and_count(&self) -> (u64, usize) {
        (self.directory.joining.next_node, self.directory.nodes.len())
    }

    /// All nodes, ordered by id.
    pub fn nodes(&self) -> impl Iterator<Item = &NodeRecord> {
        self.directory.nodes.values()
    }

    /// Whether this incarnation of the node counts as alive.
    #[must_use]
    pub fn is_alive(&self, id: NodeId, incarnation: Incarnation) -> bool {
        self.node(id).is_some_and(|node| {
            node.info.incarnation == incarnation && node.state() != NodeState::Down
        })
    }

    /// The underlying state.
    #[doc(hidden)]
    pub fn directory(&self) -> &Directory {
        &self.directory
    }

    /// Policies, keys and limits.
    #[must_use]
    pub fn config(&self) -> &Arc<Config> {
        &self.directory.config
    }
}
