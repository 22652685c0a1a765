//! `[cluster] forget_relays_after`: the leader removes relays that stay down.

use headwater_context::Context;
use std::collections::HashMap;
use std::time::Duration;

use headwater_cluster::command::{NodeState, Role};
use headwater_cluster::id::NodeId;
use headwater_media::WallTime;

/// Since when this leader has seen each relay down.
#[derive(Default)]
pub(super) struct LostRelays(HashMap<NodeId, WallTime>);

impl LostRelays {
    pub(super) async fn forget(&mut self, context: &Context, after: Duration) {
        if after.is_zero() || !context.cluster.is_leader() {
            return self.0.clear();
        }
        let (view, now) = (context.cluster.view().borrow().clone(), context.clock.now());
        let down = view
            .nodes()
            .filter(|node| node.info.role == Role::Relay && node.state() == NodeState::Down);
        self.0 = down
            .map(|node| (node.info.id, self.0.get(&node.info.id).copied().unwrap_or(now)))
            .collect();
        for (node, _) in self.0.iter().filter(|(_, since)| {
            i128::from(now.micros_since(**since)) >= after.as_micros().cast_signed()
        }) {
            match context.cluster.remove(*node).await {
                Ok(_) => tracing::info!(%node, "removed a relay that stayed down"),
                Err(error) => {
                    return tracing::warn!(%node, %error, "cannot remove a relay that stayed down");
                }
            }
        }
    }
}

#[cfg(test)]
mod tests;
