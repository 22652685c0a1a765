//! Which relays own streams, offer to, and are given sources.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use headwater_cluster::cluster::{Cluster, SharedError};
use headwater_cluster::command::{NodeInfo, Role};
use headwater_cluster::id::{Incarnation, NodeId};
use headwater_cluster::view::View;
use headwater_media::StreamName;

use crate::shared_map::{SharedMap, TURN};
use crate::{Context, versions};

/// The relays that are to pull each source with a region, in their order. The leader chooses them.
pub static SOURCE_RELAYS: SharedMap<Vec<NodeId>> = SharedMap::new("source-relays/");

/// The shared value with the processes that have `[cluster] accept_publishers`, in JSON.
const OFFERS: &str = "relay-offers";

type Offers = BTreeMap<u64, Incarnation>;

impl Context {
    /// Whether this node is a relay that offers to own streams.
    pub fn offers_to_own(&self) -> bool {
        self.cluster.role() == Role::Relay && self.startup.cluster.accept_publishers
    }

    /// Whether this node is an origin, or such a relay.
    pub fn may_own(&self) -> bool {
        self.cluster.role() == Role::Origin || self.offers_to_own()
    }
}

/// The offers of running processes. A relay repeats an offer that is lost or unreadable.
fn current_offers(stored: Option<&Bytes>, view: &View) -> Offers {
    let mut offers: Offers =
        stored.and_then(|json| serde_json::from_slice(json).ok()).unwrap_or_default();
    offers.retain(|id, incarnation| {
        view.node(NodeId(*id)).is_some_and(|node| node.info.incarnation == *incarnation)
    });
    offers
}

/// The trusted relays that offer to own streams, be they up or not.
pub fn offering(view: &View) -> BTreeSet<NodeId> {
    let offers = current_offers(view.shared(OFFERS), view);
    offers.into_keys().map(NodeId).filter(|relay| view.is_trusted(*relay)).collect()
}

/// On an origin: records a relay's offer, which ends with its process.
pub async fn record_offer(
    cluster: &Cluster,
    relay: NodeId,
    incarnation: Incarnation,
) -> Result<(), SharedError> {
    let _turn = TURN.lock().await;
    let add = |stored: Option<&Bytes>| {
        let mut offers = current_offers(stored, &cluster.view().borrow());
        offers.insert(relay.0, incarnation);
        serde_json::to_vec(&offers).ok().map(Bytes::from)
    };
    cluster.change_shared(OFFERS, add).await
}

/// The relays that are to pull a stream's source. None if that cannot be read, so the origins pull it.
pub fn source_relays(view: &View, stream: &StreamName) -> Vec<NodeId> {
    SOURCE_RELAYS.get(view, stream).ok().flatten().unwrap_or_default()
}

/// The running nodes other than this one that may have a publisher, a source or a target.
pub fn other_owners(cluster: &Cluster) -> Vec<NodeInfo> {
    let view = cluster.view().borrow().clone();
    let mut relays: BTreeSet<_> = view.owned_streams().map(|(_, it)| it.claimant.node).collect();
    relays.extend(SOURCE_RELAYS.readable(&view).into_values().flatten());
    let is_owner = |node: &NodeInfo| node.role == Role::Origin || relays.contains(&node.id);
    versions::others(cluster).into_iter().filter(is_owner).collect()
}
