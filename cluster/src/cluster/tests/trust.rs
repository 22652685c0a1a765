//! Relays that own streams.

use super::relays::Relay;
use super::*;
use crate::command::{PLACEMENT_VERSION, Refusal, Stop};
use crate::feed::log::Next;
use crate::state::Publisher;

fn cam() -> StreamName {
    StreamName::parse("cam").unwrap()
}

async fn claim_at(relay: &Cluster, origin: &Cluster) -> Result<Grant, ClaimError> {
    origin.claim_for(claim_request(relay, "cam"), relay.testify(&cam()).await).await
}

fn release(grant: Grant) -> Command {
    let Grant { epoch, first_group: next_group, discontinuity, .. } = grant;
    Command::Release(Stop { stream: cam(), epoch, next_group, discontinuity, now: WallTime(0) })
}

async fn trusted_relay(origin: &Cluster) -> Relay {
    let relay = Relay::join(origin).await;
    origin.set_trust(relay.cluster.node(), true).await.unwrap();
    let is_trusted = || relay.cluster.inner.view().is_trusted(relay.cluster.node());
    until("it knows its right", || relay.is_registered() && is_trusted()).await;
    relay
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_relay_owns_streams_only_with_the_right_and_ends_only_its_own() {
    let nodes = Nodes::open(2).await;
    let follower = &nodes.clusters[1 - nodes.leader().await];
    until("the other origin is heard", || follower.origins_maybe_older().is_empty()).await;
    let relay = Relay::join(follower).await;
    until("it is listed", || follower.inner.view().node(relay.cluster.node()).is_some()).await;
    let refused = claim_at(&relay.cluster, follower).await;
    assert_eq!(refused, Err(ClaimError::Refused(Refusal::NotAnOrigin)));
    let by_itself = relay.cluster.set_trust(relay.cluster.node(), true).await;
    assert!(matches!(by_itself, Err(SharedError::Propose(ProposeError::Relay))));

    let (owner, other) = (trusted_relay(follower).await, trusted_relay(follower).await);
    let before = follower.inner.view().index();
    let grant = claim_at(&owner.cluster, follower).await.unwrap();
    until("all know the stream", || relay.knows("cam") && owner.knows("cam")).await;
    follower.linearizable().await.unwrap();
    let for_older = follower.inner.feeds().unwrap().log.next(before, PLACEMENT_VERSION - 1);
    assert_eq!(for_older, Next::Snapshot, "an older relay would refuse the claim");

    let busy = Refusal::Busy { owner: owner.cluster.node() };
    assert_eq!(claim_at(&other.cluster, follower).await, Err(ClaimError::Refused(busy.clone())));
    assert_eq!(other.cluster.propose(release(grant)).await, Ok(Answer::Refused(busy)));
    assert_eq!(relay.cluster.propose(release(grant)).await, Err(ProposeError::Relay));

    follower.set_trust(owner.cluster.node(), false).await.unwrap();
    assert_eq!(owner.cluster.propose(release(grant)).await, Ok(Answer::Done));
    follower.linearizable().await.unwrap();
    assert_eq!(follower.inner.view().stream(&cam()).unwrap().publisher, Publisher::None);
    let refused = claim_at(&owner.cluster, follower).await;
    assert_eq!(refused, Err(ClaimError::Refused(Refusal::NotAnOrigin)));
    for relay in [relay, owner, other] {
        relay.stop().await;
    }
    nodes.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_neighbour_takes_the_stream_of_a_relay_that_answers_nobody_before_that_counts_as_down() {
    let folder = TestFolder::new();
    let mut patient = with_endpoint(folder.path().to_owned());
    patient.timings.suspect_after = TEST_TIMEOUT;
    let origin = Cluster::open(patient).await.unwrap();
    let (owner, neighbour) = (trusted_relay(&origin).await, trusted_relay(&origin).await);
    let first = claim_at(&owner.cluster, &origin).await.unwrap();
    until("the neighbour knows the stream", || neighbour.knows("cam")).await;
    let lost = owner.cluster.node();
    Nodes { clusters: vec![owner.cluster.clone()], folders: Vec::new() }.close().await;

    let unwitnessed = origin.claim(claim_request(&origin, "cam")).await;
    assert_eq!(unwitnessed, Err(ClaimError::Refused(Refusal::Busy { owner: lost })));
    let second = claim_at(&neighbour.cluster, &origin).await.unwrap();
    assert!(second.first_group >= first.reserved_to, "{second:?}");
    neighbour.stop().await;
    origin.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_trusted_token_admits_only_a_relay_and_gives_it_the_right() {
    let nodes = Nodes::open(1).await;
    let origin = &nodes.clusters[0];
    let token = origin.trusted_join_token(TEST_TIMEOUT).await.unwrap();
    let join = Some(Join { address: origin.local_address().unwrap().to_string(), token });
    let folder = TestFolder::new();
    let options = ClusterOptions { join, ..with_endpoint(folder.path().to_owned()) };
    let refused = Cluster::open(options.clone()).await.unwrap_err();
    assert!(refused.to_string().contains("the token is for a relay"), "{refused}");
    let relay = Cluster::open(ClusterOptions { role: Role::Relay, ..options }).await.unwrap();
    assert!(origin.inner.view().is_trusted(relay.node()));
    relay.shutdown().await;
    nodes.close().await;
}
