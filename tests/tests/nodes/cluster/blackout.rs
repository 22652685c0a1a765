//! All nodes are killed at once while granting claims. After a restart, no granted claim is lost
//! and sequence numbers keep increasing.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use headwater_tests::cluster::member::{TIMEOUT, until};
use headwater_tests::cluster::{Clip, Member, Publisher, Recorder, Trio, claims};
use headwater_tests::conformance::client::Client;
use headwater_tests::options::count_or;
use parking_lot::Mutex;
use tokio::task::JoinSet;

use crate::cluster::{assert_consistent, report};

const STREAM: &str = "live/cam";
/// Concurrent clients. Each alternates between claiming its own fixed name and a new one.
const NAMES: usize = 12;
/// How long claims are made before the nodes are killed.
const CLAIMING: Duration = Duration::from_millis(1_200);

/// The first group of each epoch of each stream, from the nodes' logs.
pub(crate) type Granted = BTreeMap<String, BTreeMap<u64, u64>>;

/// Names whose only claim was acknowledged to a client.
type Acknowledged = Arc<Mutex<BTreeSet<String>>>;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_acknowledged_claim_is_lost_when_all_nodes_are_killed_at_once() {
    let mut trio = Trio::start("blackout", &[]).await.expect("three origins");
    let clip = Arc::new(Clip::create().await.expect("a clip"));
    let urls = trio.members.iter().map(|member| member.rtmp_url(STREAM)).collect();
    let publisher = Publisher::start(&clip, urls, 0);
    trio.owner(STREAM).await.expect("the stream is published");
    let recorder = Recorder::start(&trio.members, STREAM);
    let (mut before, mut recovery) = (Granted::new(), Vec::new());
    let acknowledged = Acknowledged::default();
    for round in 1..=count_or(2) {
        recorder.advance_all(0..3, 5).await.expect("every node serves the stream");
        let newest: Vec<_> =
            (0..3).map(|node| recorder.ledger.lock().newest(node, "video")).collect();
        claim_until_dead(&mut trio, &acknowledged).await;
        let killed = Instant::now();
        for member in &mut trio.members {
            member.launch(None).expect("the process starts");
        }
        for member in &mut trio.members {
            member.ready().await.expect("the node is ready");
        }
        let client = trio.members[0].client();
        claims::until_granted(&client, &format!("after/{round}"), TIMEOUT).await.expect("a claim");
        recovery.push(killed.elapsed());
        trio.wait_healthy().await.expect("all vote");
        let granted = granted(&trio.members);
        let count: usize = granted.values().map(BTreeMap::len).sum();
        println!(
            "round {round}: {count} claims granted so far, claims again after {:?}",
            recovery.last()
        );
        assert_epochs_continue(&before, &granted);
        before = granted;
        for (node, newest) in newest.into_iter().enumerate() {
            recorder.advance(node, 3).await.expect("the stream continues");
            assert!(recorder.ledger.lock().newest(node, "video") > newest, "numbers went back");
        }
    }
    report("all killed, time from restart to the first claim", &recovery);
    let acknowledged = std::mem::take(&mut *acknowledged.lock());
    assert_acknowledged_survived(&trio.members, &acknowledged).await;
    assert_consistent(&recorder).await;
    publisher.stop().await;
}

/// Asserts that every claim in `before` still exists and that new ones have higher epochs.
fn assert_epochs_continue(before: &Granted, after: &Granted) {
    for (name, epochs) in before {
        let now = &after[name];
        let (last, _) = epochs.last_key_value().expect("a name has an epoch");
        assert!(epochs.iter().all(|(epoch, first)| now.get(epoch) == Some(first)));
        let new = now.range(last + 1..).count();
        assert_eq!(
            now.len(),
            epochs.len() + new,
            "{name}: an old epoch was granted again: {now:?}"
        );
    }
    for (name, epochs) in after {
        let groups: Vec<u64> = epochs.values().copied().collect();
        assert!(groups.is_sorted(), "{name}: groups go back: {epochs:?}");
    }
}

/// All epochs ever granted, from the nodes' logs.
pub(crate) fn granted(members: &[Member]) -> Granted {
    let mut granted = Granted::new();
    for member in members {
        for line in member.logged("publishing") {
            let name = line["stream"].as_str().expect("a stream").to_owned();
            let epoch = line["epoch"].as_u64().expect("an epoch");
            let first = line["first_group"].as_u64().expect("a group");
            let twice = granted.entry(name.clone()).or_default().insert(epoch, first);
            assert!(twice.is_none(), "{name}: epoch {epoch} was granted twice");
        }
    }
    granted
}

/// Asserts that every acknowledged claim survived. A killed node may lose its last log lines, so a
/// name missing from the logs is claimed again and must get its second epoch.
async fn assert_acknowledged_survived(members: &[Member], acknowledged: &BTreeSet<String>) {
    println!("{} claims were acknowledged", acknowledged.len());
    assert!(!acknowledged.is_empty(), "claims were made");
    let logged = granted(members);
    for name in acknowledged.iter().filter(|name| !logged.contains_key(*name)) {
        let response = claims::claim(&members[0].client(), name).await.expect("a response");
        assert_eq!(response.status, 201, "{name}: {response:?}");
        until("the claim is logged", || async { granted(members).contains_key(name) })
            .await
            .expect("no timeout");
        let epochs = &granted(members)[name];
        assert!(
            epochs.keys().all(|epoch| *epoch > 1),
            "{name} was acknowledged and lost: {epochs:?}"
        );
    }
}

async fn claim_until_dead(trio: &mut Trio, acknowledged: &Acknowledged) {
    let stop = Arc::new(AtomicBool::new(false));
    let began = Instant::now();
    let clients: Vec<Client> = trio.members.iter().map(Member::client).collect();
    let mut claiming = JoinSet::new();
    for name in 0..NAMES {
        let (clients, stop, acknowledged) =
            (clients.clone(), Arc::clone(&stop), Arc::clone(acknowledged));
        claiming.spawn(async move {
            let stream = format!("claimed/{name}");
            for (turn, node) in (0..clients.len()).cycle().skip(name).enumerate() {
                if stop.load(Ordering::Relaxed) {
                    return;
                }
                // Only a new name proves anything: it is granted before the response, whereas a
                // name that another node owns is taken over only when media arrives.
                let own = format!("{stream}/{}/{turn}", began.elapsed().as_nanos());
                match claims::claim(&clients[node], &own).await {
                    Ok(response) if response.status == 201 => {
                        acknowledged.lock().insert(own);
                        claims::end(&clients[node], &response).await;
                    }
                    // The node is dead.
                    Ok(_) | Err(_) => tokio::time::sleep(Duration::from_millis(5)).await,
                }
                if let Ok(response) = claims::claim(&clients[node], &stream).await
                    && response.status == 201
                    && node.is_multiple_of(2)
                {
                    claims::end(&clients[node], &response).await;
                }
            }
        });
    }
    tokio::time::sleep(CLAIMING).await;
    let kills = trio.members.iter_mut().map(Member::kill);
    for killed in join_all(kills).await {
        killed.expect("the node was running");
    }
    stop.store(true, Ordering::Relaxed);
    while claiming.join_next().await.is_some() {}
}
