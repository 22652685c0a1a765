//! The leader's preferred region, and the way back for a cluster whose origins' region is gone.

use super::relays::Relay;
use super::*;
use crate::identity::Refusal;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_leader_moves_to_the_preferred_region() {
    let (mut nodes, folder) = (Nodes::open(2).await, TestFolder::new());
    let (first, region) = (nodes.clusters[0].clone(), Region::parse("eu").unwrap());
    let token = first.join_token(Role::Origin, Duration::from_secs(60)).await.unwrap();
    let join = Some(Join { address: first.local_address().unwrap().to_string(), token });
    let options = with_endpoint(folder.path().to_owned());
    let options = ClusterOptions { join, region: region.clone(), ..options };
    nodes.clusters.push(Cluster::open(options).await.unwrap());
    nodes.wait_for_voters().await;
    assert!(first.layout_warnings()[0].starts_with("the region here has 2 of 3 votes"));

    first.set_leader_region(Some(&region)).await.unwrap();
    until("the origin there leads", || nodes.clusters[2].is_leader()).await;
    first.set_leader_region(None).await.unwrap();
    assert_eq!(first.inner.view().leader_region(), None);
    nodes.close().await;
}

async fn restore_with_relays(heritage: &Heritage) -> Nodes {
    let (folder, now) = (TestFolder::new(), SystemTime::now());
    let heritage = Heritage::decode(&heritage.encode()).unwrap();
    heritage.restore_with_relays(folder.path(), &[], GroupSeq(5), now).await.unwrap();
    let restored = Cluster::open(with_endpoint(folder.path().to_owned())).await.unwrap();
    Nodes { clusters: vec![restored], folders: vec![folder] }
}

/// Opens a control connection as `from` does, and returns why it was refused.
async fn refusal_of(from: &Cluster, to: &Cluster) -> Option<Refusal> {
    let (endpoint, registry) = from.inner.net.as_ref().unwrap();
    let address = to.local_address().unwrap().to_string();
    let greeted = async {
        let connection = endpoint.connect(&address, Alpn::Control, Some(to.node())).await?;
        registry.send_hello(&connection, &address).await
    };
    match greeted.await {
        Ok(_) => None,
        Err(ConnectError::Refused { refusal, .. }) => Some(refusal),
        Err(error) => panic!("{error}"),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn kept_relays_follow_a_restored_cluster_which_refuses_the_old_origins() {
    let mut old = Nodes::open(1).await;
    let first = old.clusters[0].clone();
    let (kept, removed) = (Relay::join(&first).await, Relay::join(&first).await);
    until("both are listed", || kept.is_registered() && removed.is_registered()).await;
    first.remove(removed.cluster.node()).await.unwrap();
    let heritage = first.heritage().await.unwrap();

    // The backup knows none of this.
    let later = Relay::join(&first).await;
    let lost = first.claim(claim_request(&first, "cam")).await.unwrap();
    until("the relays know the stream", || kept.knows("cam") && later.knows("cam")).await;
    let (later_origin, token) = (TestFolder::new(), first.join_token(Role::Origin, TEST_TIMEOUT));
    let address = first.local_address().unwrap();
    let join = Some(Join { address: address.to_string(), token: token.await.unwrap() });
    let options = ClusterOptions { join, ..with_endpoint(later_origin.path().to_owned()) };
    old.clusters.push(Cluster::open(options).await.unwrap());
    until("the relay knows the origin", || kept.cluster.status().nodes.len() == 4).await;
    let later_folder = later.stop().await;
    drop(first);
    for origin in old.clusters.drain(..) {
        origin.shutdown().await;
    }

    let mut new = restore_with_relays(&heritage).await;
    let restored = new.clusters[0].clone();
    until("the relay is told where to go", || kept.fed_by() == Some(restored.node())).await;
    until("it has forgotten the stream", || !kept.knows("cam")).await;
    let granted = restored.claim(claim_request(&restored, "cam")).await.unwrap();
    assert!(granted.epoch > lost.epoch, "{granted:?}");

    let mut options = with_endpoint(later_folder.path().to_owned());
    options.meeting = Some(restored.local_address().unwrap().to_string());
    let later = Cluster::open(ClusterOptions { role: Role::Relay, ..options }).await.unwrap();
    let up = || restored.status().nodes.iter().filter(|node| node.state == "up").count();
    until("a later relay has come by its seed address", || up() == 3).await;
    assert_eq!(refusal_of(&removed.cluster, &restored).await, Some(Refusal::RemovedNode));

    // The old region returns, and has a majority of its own.
    let mut options = with_endpoint(old.folders[0].path().to_owned());
    options.endpoint = Some(EndpointOptions::new(address));
    old.clusters.push(Cluster::open(options).await.unwrap());
    old.clusters.push(Cluster::open(with_endpoint(later_origin.path().to_owned())).await.unwrap());
    for origin in &old.clusters {
        for node in [&restored, &kept.cluster] {
            assert_eq!(refusal_of(origin, node).await, Some(Refusal::RemovedNode));
        }
    }
    restored.shutdown().await;
    new.clusters.clear();
    let seeded =
        ClusterOptions { meeting: Some(address.to_string()), ..kept.cluster.inner.options.clone() };
    let _folder = kept.stop().await;
    let seeded = Cluster::open(ClusterOptions { join: None, ..seeded }).await.unwrap();
    let error = || seeded.inner.upstream().unwrap().error();
    until("it turns an old origin down", || error().contains("replaced by a restore")).await;
    assert_eq!(seeded.status().fed_by, None);
    for relay in [seeded, later, removed.cluster] {
        relay.shutdown().await;
    }
    old.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_older_backup_keeps_no_relays_and_an_older_program_reads_this_one() {
    let nodes = Nodes::open(1).await;
    let heritage = nodes.clusters[0].heritage().await.unwrap();
    let older = postcard::to_vec(&heritage).unwrap();
    let read_by_older: (String, Vec<u8>) = postcard::from_bytes(&heritage.encode()).unwrap();
    assert_eq!(postcard::to_vec(&read_by_older).unwrap(), older);

    let (folder, older) = (TestFolder::new(), Heritage::decode(&older).unwrap());
    let restored = older.restore_with_relays(folder.path(), &[], GroupSeq(5), SystemTime::now());
    assert!(matches!(restored.await, Err(RestoreError::NoRelays)));
    nodes.close().await;
}
