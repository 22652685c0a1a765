//! After a restore that has kept the relays: connects to those that are still away. They know only the
//! old origins, and learn a new one's address from its connection.

use std::sync::Arc;
use std::time::Duration;

use super::Inner;
use crate::command::NodeState;

/// A link on demand dials for as long as it is asked for this often.
const INTERVAL: Duration = Duration::from_secs(1);

/// Runs on an origin until no relay from before the restore is left.
pub(super) async fn run(cluster: Arc<Inner>) {
    let mut views = cluster.changes.clone();
    // A new origin has no directory yet.
    let is_listed = views.wait_for(|view| view.node(cluster.identity.node()).is_some());
    if is_listed.await.is_err() {
        return;
    }
    while connect_to_absent_relays(&cluster) {
        tokio::time::sleep(INTERVAL).await;
    }
}

/// Returns whether the cluster still has relays from before the restore.
fn connect_to_absent_relays(cluster: &Inner) -> bool {
    let view = cluster.view();
    let first_origin = view.first_origin();
    let kept: Vec<_> = view.nodes().take_while(|node| node.info.id < first_origin).collect();
    if cluster.leader() == Some(cluster.identity.node()) {
        for relay in kept.iter().filter(|relay| relay.state() == NodeState::Down) {
            cluster.links.on_demand(relay.info.id, &relay.info.address);
        }
    }
    !kept.is_empty()
}
