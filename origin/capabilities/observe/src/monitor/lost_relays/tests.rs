use headwater_cluster::command::Command;
use headwater_cluster::id::Incarnation;

use super::*;
use crate::tests::Observed;

const HOUR: Duration = Duration::from_secs(3_600);
const RELAY: NodeId = NodeId(2);

async fn set_state(context: &Context, state: NodeState) {
    let command = Command::SetNodeState { id: RELAY, incarnation: Incarnation(1), state };
    context.cluster.propose(command).await.unwrap();
    let mut views = context.cluster.view();
    views.wait_for(|view| view.node(RELAY).unwrap().state() == state).await.unwrap();
}

async fn is_listed(context: &Context) -> bool {
    context.cluster.linearizable().await.unwrap();
    context.cluster.view().borrow().node(RELAY).is_some()
}

/// A leader that has seen its relay down for two hours.
async fn with_lost_relay() -> (Observed, LostRelays) {
    let observed = Observed::new("").await;
    observed.add_relay(RELAY).await;
    let context = &observed.node.context;
    set_state(context, NodeState::Down).await;
    let since = context.clock.now().plus_micros(-2 * HOUR.as_micros() as i64);
    (observed, LostRelays([(RELAY, since)].into()))
}

#[tokio::test]
async fn a_relay_is_removed_only_once_it_has_been_down_for_the_time_that_is_set() {
    for (after, stays) in [(HOUR, false), (3 * HOUR, true), (Duration::ZERO, true)] {
        let (observed, mut lost) = with_lost_relay().await;
        lost.forget(&observed.node.context, after).await;
        assert_eq!(is_listed(&observed.node.context).await, stays, "{after:?}");
    }
}

#[tokio::test]
async fn a_relay_that_was_back_meanwhile_gets_the_whole_time_again() {
    let (observed, mut lost) = with_lost_relay().await;
    let context = &observed.node.context;
    for state in [NodeState::Up, NodeState::Down] {
        set_state(context, state).await;
        lost.forget(context, HOUR).await;
    }
    assert!(is_listed(context).await);
}
