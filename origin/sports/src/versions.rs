//! Finds a running node that does not know events. While there is one, no stream carries any.
//!
//! A node states its version when it connects, and a relay connects to one origin, so origins ask each other.
//! One that nobody has heard yet does not count: if it is older, it gives up each group with events, and so
//! serves no part with other bytes.

use std::collections::HashMap;
use std::time::Duration;

use futures_util::future::join_all;
use headwater_cluster::command::{NodeInfo, NodeState, Role};
use headwater_cluster::id::{Incarnation, NodeId};
use headwater_context::Context;

use crate::calls::{self, Call};

/// The first command version of nodes that know events.
const KNOWS_EVENTS: u16 = 6;
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// The running nodes other than this one.
pub(crate) fn others(context: &Context) -> Vec<NodeInfo> {
    let view = context.cluster.view().borrow().clone();
    let running = view
        .nodes()
        .filter(|node| node.state() != NodeState::Down && node.info.id != context.cluster.node());
    running.map(|node| node.info.clone()).collect()
}

/// Ends with the cluster.
pub(crate) async fn follow(context: &Context) {
    let (mut views, mut known) =
        (context.cluster.view(), HashMap::<(NodeId, Incarnation), u16>::new());
    let key = |node: &NodeInfo| (node.id, node.incarnation);
    loop {
        let nodes = others(context);
        known = nodes.iter().filter_map(|node| known.remove_entry(&key(node))).collect();
        // An origin may have answered for a process that has just been replaced by a newer one.
        let is_open = |known: &HashMap<_, u16>| {
            known.len() < nodes.len() || known.values().any(|version| *version < KNOWS_EVENTS)
        };
        if is_open(&known) {
            let heard = hear(context, &nodes).await;
            known.extend(nodes.iter().filter_map(|node| Some((key(node), *heard.get(&node.id)?))));
        }
        let older = nodes
            .iter()
            .find(|node| known.get(&key(node)).is_some_and(|version| *version < KNOWS_EVENTS));
        context.streams.event_settings().write().older_node =
            older.map(|node| node.name.to_string());
        if is_open(&known) {
            tokio::time::sleep(RETRY_INTERVAL).await;
        } else if views.changed().await.is_err() {
            return;
        }
    }
}

/// The versions that this origin has heard, and if it lacks some, those that the others have.
async fn hear(context: &Context, nodes: &[NodeInfo]) -> HashMap<NodeId, u16> {
    let own: HashMap<_, _> = context.cluster.heard_versions().into_iter().collect();
    if nodes.iter().all(|node| own.contains_key(&node.id)) {
        return own;
    }
    let origins = nodes
        .iter()
        .filter(|node| node.role == Role::Origin && own.get(&node.id) >= Some(&KNOWS_EVENTS));
    let ask = |origin: &NodeInfo| {
        tokio::time::timeout(
            RETRY_INTERVAL,
            calls::ask::<Vec<_>>(context, origin.id, &Call::Versions),
        )
    };
    let answers = join_all(origins.map(ask).collect::<Vec<_>>()).await;
    // What is missing is asked for again.
    answers.into_iter().filter_map(|answer| answer.ok()?.ok()).flatten().chain(own).collect()
}
