//! Whether the other nodes can reach an origin that has started.
//!
//! A restarted pod has a new address, while its name resolves to the old one for a while. It can
//! join through one origin and still be cut off from another, so stopping the first would lose the
//! majority.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use super::{Cluster, Inner};
use crate::command::{NodeState, Role};
use crate::endpoint::Alpn;
use crate::id::Incarnation;
use crate::state::NodeRecord;

/// Twice the time for which Kubernetes caches a name. One that leads elsewhere after that is a proxy's.
const NAME_WAIT_MAX: Duration = Duration::from_secs(60);
const LOOKUP_INTERVAL: Duration = Duration::from_millis(500);
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Each flag is set once: a later failure of another node must not take this one out of service.
#[derive(Default)]
pub(super) struct Reachability {
    is_name_current: AtomicBool,
    was_reachable: AtomicBool,
}

impl Cluster {
    /// Why the cluster could not rely on this origin yet, if another one stopped.
    #[doc(hidden)]
    #[must_use]
    pub fn unreachable_reason(&self) -> Option<String> {
        (self.role() == Role::Origin).then(|| self.inner.check_reachable())?
    }
}

impl Inner {
    fn check_reachable(&self) -> Option<String> {
        let was_reachable = &self.reachability.was_reachable;
        if was_reachable.load(Ordering::Relaxed) {
            return None;
        }
        let reason = self.unreachable_reason();
        was_reachable.fetch_or(reason.is_none(), Ordering::Relaxed);
        reason
    }

    fn unreachable_reason(&self) -> Option<String> {
        let (view, inbound) = (self.view(), self.registry()?.inbound());
        let is_peer = |node: &&NodeRecord| {
            node.info.id != self.identity.node()
                && node.info.role == Role::Origin
                && node.state() != NodeState::Down
        };
        let is_linked = |node: &NodeRecord| {
            let outbound = self.links.get(Alpn::Control, node.info.id);
            outbound.is_some_and(|link| link.live().is_some())
                && inbound.iter().any(|(from, ..)| *from == node.info.id)
        };
        let peers: Vec<_> = view.nodes().filter(is_peer).collect();
        if let Some(NodeRecord { info, .. }) = peers.iter().find(|peer| !is_linked(peer)) {
            return Some(format!(
                "the node and the origin {} at {} do not reach each other yet",
                info.name, info.address
            ));
        }
        let is_current = self.reachability.is_name_current.load(Ordering::Relaxed);
        (!is_current && !peers.is_empty())
            .then(|| format!("{} does not resolve to the node's address yet", self.address))
    }
}

/// Notes when the origin has become reachable, even if nobody asks before another one fails.
pub(super) async fn watch(cluster: Arc<Inner>, incarnation: Incarnation) {
    wait_for_name(&cluster).await;
    let has_joined = || {
        cluster
            .view()
            .node(cluster.identity.node())
            .is_some_and(|own| own.info.incarnation == incarnation)
    };
    while !has_joined() || cluster.check_reachable().is_some() {
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

/// Waits until the advertised name leads to this node. Relays know no other path to it.
async fn wait_for_name(cluster: &Inner) {
    let listen = cluster.options.endpoint.as_ref().map(|endpoint| endpoint.listen.ip());
    let is_name = cluster.address.parse::<SocketAddr>().is_err();
    if let Some(own) = listen.filter(|own| is_name && !own.is_unspecified()) {
        let resolved = async {
            // A name that is not known yet is an error.
            while !tokio::net::lookup_host(&cluster.address)
                .await
                .is_ok_and(|mut found| found.any(|address| leads_to(address.ip(), own)))
            {
                tokio::time::sleep(LOOKUP_INTERVAL).await;
            }
        };
        if tokio::time::timeout(NAME_WAIT_MAX, resolved).await.is_err() {
            let name = &cluster.address;
            tracing::warn!(name, %own, "[cluster] advertise does not resolve to the listen address");
        }
    }
    cluster.reachability.is_name_current.store(true, Ordering::Relaxed);
}

/// A public address is taken for the NAT in front of a private one.
fn leads_to(resolved: IpAddr, own: IpAddr) -> bool {
    let is_private = |address| matches!(address, IpAddr::V4(address) if address.is_private());
    resolved == own || is_private(own) && !is_private(resolved)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_may_lead_through_a_nat_but_not_to_a_neighbour() {
        let leads = |resolved: [u8; 4]| leads_to(resolved.into(), [10, 0, 0, 7].into());
        assert!(leads([10, 0, 0, 7]) && leads([203, 0, 113, 9]));
        assert!(!leads([10, 0, 0, 6]));
    }
}
