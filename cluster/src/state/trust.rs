//! The relays that may own streams and transcode, as a shared value: their ids in order, big-endian.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::Directory;
use crate::command::{Command, Role};
use crate::id::NodeId;
use crate::view::View;

pub(crate) const TRUSTED: &str = "trusted-relays";

fn ids(stored: Option<&Bytes>) -> &[[u8; 8]] {
    stored.map_or(&[][..], |stored| stored).as_chunks().0
}

/// The value with `relay` added or taken out, and without the nodes that are removed.
pub(crate) fn with_trust(
    stored: Option<&Bytes>,
    view: &View,
    (relay, is_trusted): (NodeId, bool),
) -> Option<Bytes> {
    let all = ids(stored).iter().map(|id| NodeId(u64::from_be_bytes(*id)));
    let mut all: BTreeSet<_> = all.filter(|id| *id != relay && !view.is_removed(*id)).collect();
    all.extend(is_trusted.then_some(relay));
    (!all.is_empty()).then(|| all.iter().flat_map(|id| id.0.to_be_bytes()).collect())
}

impl Directory {
    pub(crate) fn is_trusted(&self, relay: NodeId) -> bool {
        let stored = self.config.policies.get(&format!(":{TRUSTED}"));
        ids(stored).binary_search(&relay.0.to_be_bytes()).is_ok()
    }

    /// Whether this is a relay's claim, which older nodes would refuse.
    pub(crate) fn is_claim_of_relay(&self, command: &Command) -> bool {
        let is_relay = |id| self.nodes.get(id).is_some_and(|node| node.info.role == Role::Relay);
        matches!(command, Command::Claim(claim) if is_relay(&claim.node))
    }
}

impl View {
    /// Whether the operator has given this relay the right to own streams and to transcode.
    #[doc(hidden)]
    #[must_use]
    pub fn is_trusted(&self, relay: NodeId) -> bool {
        self.directory().is_trusted(relay)
    }

    /// Whether `relay` may send this command. One that has lost its right still ends its streams.
    pub(crate) fn lets_relay_propose(&self, relay: NodeId, command: &Command) -> bool {
        let is_own = |stream| self.stream(stream).is_some_and(|it| it.claimant.node == relay);
        match command {
            Command::Pause(stop) | Command::Release(stop) => {
                self.is_trusted(relay) || is_own(&stop.stream)
            }
            Command::Abandon { stream, .. } => self.is_trusted(relay) || is_own(stream),
            Command::Extend { streams, .. } => {
                self.is_trusted(relay) || streams.iter().any(|it| is_own(&it.stream))
            }
            _ => command.is_allowed_for_relay(relay),
        }
    }
}
