//! Tests of relays that follow origins, with whole clusters in one process.

use std::pin::Pin;

use super::life::{kill, origins_apart};
use super::*;
use crate::command::Role;
use crate::control::holder::Holder;
use crate::feed::ENTRIES_MAX;
use crate::feed::log::Resume;

/// A relay, and every decrease of its view's index.
pub(super) struct Relay {
    pub(super) cluster: Cluster,
    folder: TestFolder,
    decreases: Arc<Mutex<Vec<(u64, u64)>>>,
}

fn as_relay(folder: &TestFolder) -> ClusterOptions {
    let mut options = with_endpoint(folder.path().to_owned());
    options.role = Role::Relay;
    options.region = Region::parse("eu").unwrap();
    options
}

impl Relay {
    pub(super) async fn join(at: &Cluster) -> Relay {
        let folder = TestFolder::new();
        let token = at.join_token(Role::Origin, Duration::from_secs(60)).await.unwrap();
        let mut options = as_relay(&folder);
        options.join = Some(Join { address: at.local_address().unwrap().to_string(), token });
        let cluster = Cluster::open(options).await.unwrap();
        Relay::watched(cluster, folder)
    }

    /// Watches the view, whose index must never decrease.
    fn watched(cluster: Cluster, folder: TestFolder) -> Relay {
        let decreases = Arc::new(Mutex::new(Vec::new()));
        let (mut view, found) = (cluster.view(), decreases.clone());
        tokio::spawn(async move {
            let mut last = 0;
            while view.changed().await.is_ok() {
                let index = view.borrow_and_update().index();
                if index < last {
                    found.lock().push((last, index));
                }
                last = index;
            }
        });
        Relay { cluster, folder, decreases }
    }

    pub(super) fn knows(&self, stream: &str) -> bool {
        let name = StreamName::parse(stream).unwrap();
        let view = self.cluster.view().borrow().clone();
        view.stream(&name).and_then(|record| record.owner()).is_some()
    }

    pub(super) fn fed_by(&self) -> Option<NodeId> {
        self.cluster.status().fed_by
    }

    pub(super) fn is_registered(&self) -> bool {
        let view = self.cluster.view();
        let incarnation = self.cluster.incarnation();
        let known = view.borrow().node(self.cluster.node()).map(|node| node.info.incarnation);
        known == Some(incarnation)
    }

    pub(super) async fn stop(self) -> TestFolder {
        assert!(
            self.decreases.lock().is_empty(),
            "its index decreased: {:?}",
            self.decreases.lock()
        );
        self.cluster.shutdown().await;
        self.folder
    }
}

fn state_of(at: &Cluster, node: NodeId) -> Option<NodeState> {
    at.view().borrow().node(node).map(|node| node.state())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn relays_follow_any_live_origin_and_do_not_vote() {
    let mut origins = Nodes::open(3).await;
    let mut relays = Vec::new();
    for origin in &origins.clusters[..2] {
        relays.push(Relay::join(origin).await);
    }
    let ids: Vec<NodeId> = relays.iter().map(|relay| relay.cluster.node()).collect();
    until("both are up", || {
        ids.iter().all(|id| state_of(&origins.clusters[0], *id) == Some(NodeState::Up))
    })
    .await;
    origins.clusters[0].claim(claim_request(&origins.clusters[0], "one")).await.unwrap();
    for relay in &relays {
        relay.cluster.linearizable().await.unwrap();
        assert!(relay.knows("one"), "a linearizable read sees everything committed");
        assert_eq!(relay.cluster.status().leader, origins.clusters[0].leader());
        // The voters are sent separately from the log, and may lag.
        until("the relay knows the voters", || {
            let nodes = relay.cluster.status().nodes;
            let voters = nodes.iter().filter(|node| node.voter).map(|node| node.id.0);
            nodes.len() == 5 && voters.eq(1..=3)
        })
        .await;
        assert_eq!(
            relay.cluster.claim(claim_request(&relay.cluster, "x")).await,
            Err(ClaimError::Relay)
        );
        let removal = relay.cluster.remove(NodeId(1)).await;
        assert_eq!(removal, Err(ProposeError::Relay));
        crate::cluster::renewal::renew_now(&relay.cluster.inner).await.unwrap();
        assert!(relay.cluster.inner.identity.authority().is_err(), "no relay can sign");
    }
    // The origin that feeds the first relay dies.
    let feeder = relays[0].fed_by().unwrap();
    let at = origins.clusters.iter().position(|origin| origin.node() == feeder).unwrap();
    let dead = origins.clusters.remove(at);
    dead.shutdown().await;
    let started = Instant::now();
    until("another origin feeds it", || relays[0].fed_by().is_some_and(|id| id != feeder)).await;
    println!("another origin feeds it after {:?}", started.elapsed());
    let origin = origins.clusters[0].clone();
    origin.claim(claim_request(&origin, "two")).await.unwrap();
    until("both know what happened since", || relays.iter().all(|relay| relay.knows("two"))).await;
    until("the dead origin is down and the relays are not", || {
        state_of(&origin, feeder) == Some(NodeState::Down)
            && ids.iter().all(|id| state_of(&origin, *id) == Some(NodeState::Up))
    })
    .await;
    // A relay that stops is down until its next start.
    let folder = relays.remove(0).stop().await;
    until("it is draining", || state_of(&origin, ids[0]) == Some(NodeState::Draining)).await;
    until("it is down", || state_of(&origin, ids[0]) == Some(NodeState::Down)).await;
    let again = Relay::watched(Cluster::open(as_relay(&folder)).await.unwrap(), folder);
    assert_eq!((again.cluster.node(), again.cluster.incarnation().0), (ids[0], 2));
    assert!(again.knows("two"), "it kept what it knew");
    until("it is back", || state_of(&origin, ids[0]) == Some(NodeState::Up)).await;
    // Remove it.
    assert_eq!(origin.remove(ids[0]).await, Ok(Answer::Done));
    let fault = again.cluster.fault();
    until("it learns that it was removed", || *fault.borrow() == Some(Fault::Removed)).await;
    until("the other one is up", || state_of(&origin, ids[1]) == Some(NodeState::Up)).await;
    again.stop().await;
    relays.remove(0).stop().await;
    origins.close().await;
}

/// Reports every stream as received from node 7.
struct FromNodeSeven;

impl Holder for FromNodeSeven {
    fn progress(&self, _: &StreamName) -> Option<crate::claim::Progress> {
        None
    }

    fn fence(
        &self,
        _: &StreamName,
        _: headwater_media::id::Epoch,
    ) -> Option<crate::claim::Progress> {
        None
    }

    fn arrival(&self, _: &StreamName) -> Option<Arrival> {
        Some(Arrival { parent: Some(NodeId(7)), bytes: 5, delay_micros: None })
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn origins_and_relays_can_query_how_a_node_receives_a_stream() {
    let origins = Nodes::open(1).await;
    let origin = &origins.clusters[0];
    let folder = TestFolder::new();
    let token = origin.join_token(Role::Origin, Duration::from_secs(60)).await.unwrap();
    let mut options = as_relay(&folder);
    options.join = Some(Join { address: origin.local_address().unwrap().to_string(), token });
    options.holder = Arc::new(FromNodeSeven);
    let taking = Relay::watched(Cluster::open(options).await.unwrap(), folder);
    let other = Relay::join(origin).await;
    let (id, name) = (taking.cluster.node(), StreamName::parse("a").unwrap());
    let knows = |at: &Cluster| at.view().borrow().node(id).is_some();
    until("all know it", || knows(origin) && knows(&other.cluster)).await;
    let expected = Arrival { parent: Some(NodeId(7)), bytes: 5, delay_micros: None };
    for asker in [origin, &other.cluster] {
        // A query times out after a second, which may be too short on a loaded machine.
        let end = Instant::now() + TEST_TIMEOUT;
        let mut answer = None;
        while answer.is_none() && Instant::now() < end {
            answer = asker.arrival_at(id, &name).await;
        }
        assert_eq!(answer, Some(expected));
        assert_eq!(asker.arrival_at(NodeId(99), &name).await, None, "there is no such node");
    }
    assert_eq!(taking.cluster.arrival_at(origin.node(), &name).await, None, "it takes none");
    taking.stop().await;
    other.stop().await;
    origins.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_disconnected_relay_keeps_its_view_and_a_lagging_one_gets_a_snapshot() {
    let mut origins = Nodes::open(1).await;
    let relay = Relay::join(&origins.clusters[0]).await;
    let origin = origins.clusters[0].clone();
    origin.claim(claim_request(&origin, "one")).await.unwrap();
    until("it knows", || relay.knows("one")).await;
    until("it is known", || relay.is_registered()).await;
    let listen = origin.local_address().unwrap();
    let folder = relay.stop().await;
    // Commit more entries than the ring retains.
    let kept = crate::store::relay_cache::load(&folder.path().join("cluster")).unwrap().0;
    let mut many = tokio::task::JoinSet::new();
    for part in 0..64 {
        let origin = origin.clone();
        many.spawn(async move {
            for n in 0..=ENTRIES_MAX / 64 {
                let (glob, policy) = (format!("p/{part}"), vec![u8::try_from(n % 250).unwrap()]);
                let command = Command::PutPolicy { glob, policy: policy.into(), expects: None };
                origin.propose(command).await.unwrap();
            }
        });
    }
    while many.join_next().await.is_some() {}
    assert_eq!(origin.inner.feeds().unwrap().log.resume(kept), Resume::Snapshot);
    let relay = Relay::watched(Cluster::open(as_relay(&folder)).await.unwrap(), folder);
    until("it has it all", || relay.cluster.view().borrow().config().policies.len() == 64).await;
    relay.cluster.linearizable().await.unwrap();
    let bytes = |at: &Cluster| at.view().borrow().directory().encode().unwrap();
    until("it is known again", || relay.is_registered()).await;
    until("both are the same", || bytes(&relay.cluster) == bytes(&origin)).await;
    // The only origin stops.
    drop(origins.clusters.pop());
    origin.shutdown().await;
    drop(origin);
    until("it has no feed", || relay.fed_by().is_none()).await;
    assert!(relay.knows("one"), "it keeps its view");
    let status = relay.cluster.status();
    let own = status.nodes.iter().find(|node| node.id == relay.cluster.node()).unwrap();
    assert!(!own.connected, "it reports that it is disconnected");
    // It keeps its view across a restart without an origin.
    let folder = relay.stop().await;
    let relay = Relay::watched(Cluster::open(as_relay(&folder)).await.unwrap(), folder);
    assert!(relay.knows("one"));
    assert_eq!(relay.cluster.view().borrow().config().policies.len(), 64);
    let mut options = with_endpoint(origins.folders[0].path().to_owned());
    options.endpoint = Some(EndpointOptions::new(listen));
    let origin = Cluster::open(options).await.unwrap();
    until("it is fed again", || relay.fed_by() == Some(origin.node())).await;
    origin.claim(claim_request(&origin, "three")).await.unwrap();
    until("it goes on", || relay.knows("three")).await;
    relay.stop().await;
    origins.clusters.push(origin);
    origins.close().await;
}

#[tokio::test]
async fn a_relay_needs_a_cluster_to_join_and_a_folder_of_its_own() {
    let folder = TestFolder::new();
    let alone = Cluster::open(as_relay(&folder)).await;
    assert!(matches!(alone, Err(OpenError::RelayAlone)), "{alone:?}");
    let origin = Cluster::open(options(folder.path().to_owned())).await.unwrap();
    origin.shutdown().await;
    drop(origin);
    let taken = Cluster::open(as_relay(&folder)).await;
    assert!(matches!(taken, Err(OpenError::OriginsFolder)), "{taken:?}");
}

/// Answers each call with its origin's number.
struct Number(NodeId);

impl CallHandler for Number {
    fn answer(&self, _: NodeId, _: Vec<u8>) -> Pin<Box<dyn Future<Output = Vec<u8>> + Send>> {
        Box::pin(std::future::ready(self.0.0.to_string().into()))
    }
}

#[test]
fn a_call_to_an_origin_that_has_died_ends_with_its_feed_and_may_go_to_the_next() {
    let (main, origins, mut runtimes) = origins_apart();
    for origin in &origins.clusters {
        origin.serve_calls(Arc::new(Number(origin.node())));
    }
    main.block_on(async {
        let relay = Relay::join(&origins.clusters[0]).await;
        until("an origin feeds it", || relay.fed_by().is_some()).await;
        let dead = relay.fed_by().unwrap();
        let at = origins.clusters.iter().position(|origin| origin.node() == dead).unwrap();
        let link = relay.cluster.inner.upstream().unwrap().connection().unwrap().connection;
        let runtime = runtimes[at].take().unwrap();
        tokio::task::spawn_blocking(|| drop(runtime)).await.unwrap();
        let only_there = async {
            assert!(relay.cluster.call_origin(Vec::new()).await.is_err());
            assert_eq!(link.close_reason(), None, "it has not waited for the link's end");
        };
        let ((), answer) = tokio::join!(only_there, relay.cluster.call_any_origin(Vec::new()));
        let answered_by = NodeId(String::from_utf8(answer.unwrap()).unwrap().parse().unwrap());
        assert_ne!(answered_by, dead);
    });
    runtimes.into_iter().flatten().for_each(kill);
}
