//! The leader gives each source that has a region to two relays there: one pulls, and one stands in.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use headwater_cluster::command::{NodeState, Role};
use headwater_cluster::id::NodeId;
use headwater_cluster::view::View;
use headwater_config::Tree;
use headwater_context::Context;
use headwater_context::relay_owners::{SOURCE_RELAYS, offering, source_relays};
use headwater_context::shared_map::Shard;
use headwater_media::{StreamName, tick};

use super::spread::hash;
use crate::config::Pull;

const RELAYS_PER_SOURCE: usize = 2;
const INTERVAL: Duration = Duration::from_secs(1);

type Assignments = BTreeMap<StreamName, Vec<NodeId>>;

/// Ends with the cluster.
pub(super) async fn run(context: &Context) {
    let (mut views, mut reloads) = (context.cluster.changes(), context.reloads.clone());
    while context.cluster.role() == Role::Origin {
        let (view, config) =
            (views.borrow_and_update().clone(), reloads.borrow_and_update().clone());
        let (wanted, stored) = (choose(config.list(), &view), SOURCE_RELAYS.readable(&view));
        let is_due = wanted != stored;
        if is_due && context.cluster.is_leader() {
            store(context, &wanted, &stored).await;
        }
        tick::next(INTERVAL).await;
        let is_used = config.list::<Pull>().iter().any(|pull| pull.region.is_some());
        if !is_due {
            tokio::select! {
                changed = views.changed(), if is_used => if changed.is_err() { return },
                changed = reloads.changed() => if changed.is_err() { return },
            }
        }
    }
}

/// Each source has its own order of the relays, so that few sources move when a relay comes or goes.
fn choose(pulls: &[Pull], view: &View) -> Assignments {
    let mut by_region = BTreeMap::<&str, Vec<NodeId>>::new();
    for relay in offering(view).into_iter().filter_map(|relay| view.node(relay)) {
        if relay.state() == NodeState::Up {
            by_region.entry(relay.info.region.as_str()).or_default().push(relay.info.id);
        }
    }
    let assign = |pull: &Pull| {
        let stream = pull.stream.clone().filter(|_| pull.enabled)?;
        let mut relays = by_region.get(pull.region.as_deref()?)?.clone();
        relays.sort_by_key(|relay| hash((&stream, relay)));
        relays.truncate(RELAYS_PER_SOURCE);
        Some((stream, relays))
    };
    pulls.iter().filter_map(assign).collect()
}

/// Whether the leader is about to give a stream's source to relays.
pub(super) fn is_pending(config: &Tree, view: &View, stream: &StreamName) -> bool {
    let pull = config.first_for::<Pull>(stream).filter(|pull| pull.region.is_some());
    pull.is_some_and(|pull| {
        source_relays(view, stream).is_empty()
            && !choose(std::slice::from_ref(pull), view).is_empty()
    })
}

/// With one change for each shard.
async fn store(context: &Context, wanted: &Assignments, stored: &Assignments) {
    let mut shards = BTreeMap::<String, BTreeSet<&StreamName>>::new();
    for stream in wanted.keys().chain(stored.keys()) {
        if wanted.get(stream) != stored.get(stream) {
            shards.entry(SOURCE_RELAYS.shard_name(stream)).or_default().insert(stream);
        }
    }
    for streams in shards.values() {
        let Some(first) = streams.first() else { continue };
        let assign = |shard: &mut Shard<Vec<NodeId>>| {
            streams.iter().try_for_each(|stream| {
                shard.change(stream, |relays| *relays = wanted.get(*stream).cloned())
            })
        };
        if let Err(error) = SOURCE_RELAYS.change_shard(&context.cluster, first, assign).await {
            return tracing::warn!(%error, "cannot give the relays their sources yet");
        }
    }
}

#[cfg(test)]
mod tests {
    use headwater_cluster::command::{Command, NodeInfo};
    use headwater_cluster::id::{Incarnation, NodeName, Region};
    use headwater_cluster::state::State;

    use super::*;

    /// In `au`, the relays 1 to 3 may own streams, 4 has no right, and 5 has restarted since its offer.
    fn view(more: &[Command]) -> View {
        let relay = |id| {
            Command::PutNode(NodeInfo {
                id: NodeId(id),
                name: NodeName::parse("relay").unwrap(),
                role: Role::Relay,
                region: Region::parse(if id == 6 { "us" } else { "au" }).unwrap(),
                address: String::new(),
                http: Vec::new(),
                capacity_mbps: 1,
                incarnation: Incarnation(if id == 5 { 2 } else { 1 }),
            })
        };
        let share =
            |name: &str, policy| Command::PutPolicy { glob: name.into(), policy, expects: None };
        let trusted = [1_u64, 2, 3, 5, 6].into_iter().flat_map(u64::to_be_bytes).collect();
        let offers = r#"{"1":1,"2":1,"3":1,"4":1,"5":1,"6":1}"#.into();
        let shared = [share(":trusted-relays", trusted), share(":relay-offers", offers)];
        let mut state = State::default();
        for command in (1..=6).map(relay).chain(shared).chain(more.iter().cloned()) {
            state.apply(1, &command);
        }
        state.directory().into()
    }

    fn pulls(region: Option<&str>) -> Vec<Pull> {
        let pull = |number| Pull {
            stream: StreamName::parse(&format!("cam/{number}")).ok(),
            region: region.map(str::to_owned),
            ..Pull::default()
        };
        (0..60).map(pull).collect()
    }

    #[test]
    fn sources_spread_over_their_regions_willing_relays_and_only_a_failed_ones_move() {
        let before = choose(&pulls(Some("au")), &view(&[]));
        assert!(before.len() == 60 && before.values().all(|relays| relays.len() == 2));
        let firsts: BTreeSet<_> = before.values().map(|relays| relays[0].0).collect();
        let all: BTreeSet<_> = before.values().flatten().map(|relay| relay.0).collect();
        assert_eq!([firsts, all], [BTreeSet::from([1, 2, 3]), BTreeSet::from([1, 2, 3])]);

        let (id, incarnation, state) = (NodeId(1), Incarnation(1), NodeState::Down);
        let after =
            choose(&pulls(Some("au")), &view(&[Command::SetNodeState { id, incarnation, state }]));
        for (stream, relays) in before {
            assert_eq!(Some(&after[&stream][0]), relays.iter().find(|relay| **relay != id));
        }
        for region in [None, Some("moon")] {
            assert_eq!(choose(&pulls(region), &view(&[])), Assignments::new());
        }
    }
}
