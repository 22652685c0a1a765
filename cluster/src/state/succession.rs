//! What a cluster that is restored from a backup starts with.

use std::sync::Arc;

use headwater_media::id::Epoch;

use super::{Directory, Joining, NodeRecord};
use crate::command::Role;
use crate::id::NodeId;
use crate::view::View;

/// The shared value with the lowest id of an origin, in decimal.
const FIRST_ORIGIN: &str = "first-origin";
/// More nodes than join a cluster between its backup and its end.
const ID_GAP: u64 = 10_000;
/// More entries than it commits in that time.
const ENTRY_GAP: u64 = 1_000_000_000;
/// More publishers than one stream has in that time.
const EPOCH_GAP: u64 = 1_000_000;

impl View {
    /// Lower ids are those of relays, or of origins that a restore has replaced. Each restore that keeps
    /// the relays raises it.
    #[doc(hidden)]
    #[must_use]
    pub fn first_origin(&self) -> NodeId {
        let text = self.shared(FIRST_ORIGIN).and_then(|text| str::from_utf8(text).ok());
        NodeId(text.and_then(|text| text.parse().ok()).unwrap_or(0))
    }

    /// Whether a restore has replaced this origin, which the backup need not have known.
    pub(crate) fn is_former_origin(&self, node: NodeId, role: Role) -> bool {
        role == Role::Origin && node < self.first_origin()
    }
}

impl Directory {
    /// What a cluster that succeeds this one starts with: its configuration, no node and no stream,
    /// and ids and numbers above all that this one has granted.
    pub(crate) fn legacy(&self) -> Self {
        let mut floor = self.floor;
        self.streams.iter().for_each(|(_, record)| floor.raise_over(record));
        let next_node = self.joining.next_node;
        let joining = Joining { next_node, removed_below: NodeId(next_node), ..Joining::default() };
        Self { joining: Arc::new(joining), floor, config: self.config.clone(), ..Self::default() }
    }

    /// Only the relays, as down, and the ids that are refused from then on.
    pub(crate) fn relays(&self) -> Self {
        let mut joining = Joining { tokens: Default::default(), ..Joining::clone(&self.joining) };
        let is_relay = |node: &&NodeRecord| node.info.role == Role::Relay;
        let (relays, origins): (Vec<_>, Vec<_>) = self.nodes.values().partition(is_relay);
        origins.iter().for_each(|origin| joining.remove(origin.info.id));
        let down = |node: &NodeRecord| (node.info.id, NodeRecord { up: false, ..node.clone() });
        let nodes = Arc::new(relays.into_iter().map(down).collect());
        Self { nodes, joining: Arc::new(joining), applied: self.applied, ..Self::default() }
    }

    /// A [`Self::legacy`] with these [`Self::relays`]. They have seen what came after the backup, so
    /// all numbers leap ahead.
    pub(crate) fn with_relays(mut self, relays: &Self) -> Self {
        let next_node = (relays.joining.next_node + ID_GAP).next_multiple_of(ID_GAP) + 1;
        self.joining = Arc::new(Joining { next_node, ..Joining::clone(&relays.joining) });
        self.nodes = Arc::clone(&relays.nodes);
        self.applied = relays.applied + ENTRY_GAP;
        self.floor.epoch = Epoch(self.floor.epoch.0 + EPOCH_GAP);
        let config = Arc::make_mut(&mut self.config);
        config.version += ENTRY_GAP;
        config.policies.insert(format!(":{FIRST_ORIGIN}"), next_node.to_string().into());
        self
    }
}
