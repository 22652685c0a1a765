//! Measures the round trips between regions. The first node of a region does that for the regions whose
//! names sort after its own.

use std::collections::BTreeMap;
use std::time::Duration;

use headwater_cluster::cluster::Cluster;
use headwater_cluster::id::NodeId;
use headwater_media::tick;
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};

use crate::exchange::encode;
use crate::peers::Peers;
use crate::reports::Call;

const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// Routes between regions rarely change, and each measurement opens a link.
const LIFETIME: Duration = Duration::from_mins(30);
const RETRY_INTERVAL: Duration = Duration::from_secs(30);
/// The fastest counts: the first opens the link, and another may be lost.
const PINGS: usize = 4;
const PING_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Default)]
pub(crate) struct RoundTrips(Mutex<BTreeMap<String, u32>>);

impl RoundTrips {
    /// In milliseconds, by region.
    pub(crate) fn measured(&self) -> BTreeMap<String, u32> {
        self.0.lock().clone()
    }

    /// Never returns.
    pub(crate) async fn measure(&self, cluster: &Cluster, peers: &Peers) {
        let mut due = BTreeMap::<String, Instant>::new();
        loop {
            tick::next(CHECK_INTERVAL).await;
            let targets = to_measure(cluster.node(), peers.first_of_each_region());
            self.0.lock().retain(|region, _| targets.contains_key(region));
            due.retain(|region, at| targets.contains_key(region) && Instant::now() < *at);
            for (region, node) in targets {
                if due.contains_key(&region) {
                    continue;
                }
                let round_trip = ping(cluster, node).await;
                let wait = if round_trip.is_some() { LIFETIME } else { RETRY_INTERVAL };
                due.insert(region.clone(), Instant::now() + wait);
                self.0.lock().extend(round_trip.map(|ms| (region, ms)));
            }
        }
    }
}

/// Of each region's first node, those that `this` measures.
fn to_measure(this: NodeId, firsts: BTreeMap<String, NodeId>) -> BTreeMap<String, NodeId> {
    firsts.into_iter().skip_while(|(_, first)| *first != this).skip(1).collect()
}

/// In milliseconds; `None` if the node does not answer.
async fn ping(cluster: &Cluster, node: NodeId) -> Option<u32> {
    let mut fastest = Duration::MAX;
    for _ in 0..PINGS {
        let sent = Instant::now();
        let answer = timeout(PING_TIMEOUT, cluster.call_node(node, encode(&Call::Ping))).await;
        if !matches!(answer, Ok(Ok(_))) {
            tracing::debug!(%node, "cannot measure the round trip to a node's region");
            return None;
        }
        fastest = fastest.min(sent.elapsed());
    }
    fastest.as_millis().try_into().ok()
}

#[cfg(test)]
mod tests {
    use headwater_context::testing::TestNode;

    use super::*;

    #[test]
    fn each_pair_of_regions_is_measured_by_one_node() {
        let firsts = [("au", 7), ("eu", 1), ("us", 4)].map(|(it, id)| (it.to_owned(), NodeId(id)));
        let of = |this| Vec::from_iter(to_measure(NodeId(this), firsts.clone().into()).into_keys());
        assert_eq!([of(7), of(1), of(4), of(2)], [vec!["eu", "us"], vec!["us"], vec![], vec![]]);
    }

    #[tokio::test]
    async fn a_node_that_does_not_answer_has_no_round_trip() {
        let node = TestNode::start(&[], "").await;
        assert_eq!(ping(&node.context.cluster, NodeId(2)).await, None);
    }
}
