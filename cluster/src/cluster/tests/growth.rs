//! What keeps a large cluster cheap: snapshots in pieces, a log that is cut, and links that close.

use std::io;

use super::*;
use crate::application::Application;
use crate::endpoint::Alpn;
use crate::id::WallTime;

/// Its state is a number of bytes that no single piece of a snapshot holds.
#[derive(Default)]
struct Bulky(Mutex<Vec<u8>>);

impl Application for Bulky {
    fn apply(&self, _: WallTime, batch: &[u8]) -> Vec<u8> {
        self.0.lock().extend(batch.repeat(1_000));
        Vec::new()
    }

    fn leader_changed(&self) {}

    fn snapshot(&self) -> Vec<u8> {
        self.0.lock().clone()
    }

    fn restore(&self, snapshot: &[u8]) -> io::Result<()> {
        *self.0.lock() = snapshot.to_vec();
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }
}

async fn open(nodes: &mut Nodes, role: Role) -> Arc<Bulky> {
    let (folder, application) = (TestFolder::new(), Arc::<Bulky>::default());
    let mut options = with_endpoint(folder.path().to_owned());
    options.role = role;
    if let Some(first) = nodes.clusters.first() {
        let token = first.join_token(role, Duration::from_secs(60)).await.unwrap();
        options.join = Some(Join { address: first.local_address().unwrap().to_string(), token });
    }
    nodes.clusters.push(Cluster::open_with(options, application.clone()).await.unwrap());
    nodes.folders.push(folder);
    application
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_long_log_is_cut_by_itself_and_a_new_origin_gets_the_state_in_pieces() {
    let mut nodes = Nodes::open(0).await;
    let state = open(&mut nodes, Role::Origin).await;
    let first = nodes.clusters[0].clone();
    for round in 0..102 {
        let commits = (0..50).map(|number| first.commit(vec![round + number]));
        futures_util::future::try_join_all(commits).await.unwrap();
    }
    let metrics = first.inner.raft().unwrap().metrics();
    until("all but the last thousand entries of the snapshot are gone", || {
        let metrics = metrics.borrow_watched();
        let kept = metrics.snapshot.zip(metrics.purged).map(|(last, gone)| last.index - gone.index);
        kept == Some(1_000)
    })
    .await;
    let copy = open(&mut nodes, Role::Origin).await;
    nodes.wait_for_voters().await;
    nodes.clusters[1].linearizable().await.unwrap();
    assert_eq!(copy.0.lock().len(), 5_100_000);
    assert!(*copy.0.lock() == *state.0.lock());
    nodes.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_link_that_a_call_has_opened_closes_when_it_is_idle_and_opens_again() {
    let mut nodes = Nodes::open(2).await;
    open(&mut nodes, Role::Relay).await;
    let (origin, relay) = (&nodes.clusters[0], nodes.clusters[2].node());
    until("the origin knows the relay", || origin.view().borrow().node(relay).is_some()).await;
    let links = &origin.inner.links;
    for _ in 0..2 {
        let answer = origin.call_node(relay, Vec::new()).await;
        assert!(answer.unwrap_err().contains("starting"), "the relay has no handler");
        let link = links.all(Alpn::Control).into_iter().find(|(node, _)| *node == relay);
        let connection = link.unwrap().1.live().unwrap().connection;
        links.close_idle(tokio::time::Instant::now() + Duration::from_secs(10));
        assert_eq!(links.all(Alpn::Control).len(), 2);
        links.close_idle(tokio::time::Instant::now() + Duration::from_secs(30));
        assert_eq!(links.all(Alpn::Control).len(), 1, "the link between the origins stays");
        assert!(connection.close_reason().is_some());
    }
    nodes.close().await;
}
