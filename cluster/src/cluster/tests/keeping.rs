//! What outlives an origin: a new one votes only when it has all, and a backup makes a new cluster.

use std::io;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use openraft::Raft;

use super::*;
use crate::application::Application;
use crate::cluster::Heritage;
use crate::command::{COMMAND_VERSION, FIRST_REQUIRED_VERSION, NAMED_SALES_VERSION};
use crate::id::{NodeId, WallTime};
use crate::store::Store;
use crate::transport::raft_client::RaftNetwork;

#[derive(Default)]
struct Fetching {
    is_complete: AtomicBool,
    asked: AtomicUsize,
}

impl Application for Fetching {
    fn apply(&self, _: WallTime, _: &[u8]) -> Vec<u8> {
        Vec::new()
    }

    fn is_complete(&self) -> bool {
        self.asked.fetch_add(1, Ordering::SeqCst);
        self.is_complete.load(Ordering::SeqCst)
    }

    fn leader_changed(&self) {}

    fn snapshot(&self) -> Vec<u8> {
        Vec::new()
    }

    fn restore(&self, _: &[u8]) -> io::Result<()> {
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_origin_votes_only_once_its_application_is_complete() {
    let (mut nodes, folder) = (Nodes::open(1).await, TestFolder::new());
    let (first, application) = (nodes.clusters[0].clone(), Arc::<Fetching>::default());
    let token = first.join_token(Role::Origin, Duration::from_secs(60)).await.unwrap();
    let mut options = with_endpoint(folder.path().to_owned());
    options.join = Some(Join { address: first.local_address().unwrap().to_string(), token });
    nodes.clusters.push(Cluster::open_with(options, application.clone()).await.unwrap());
    until("the leader has asked often", || application.asked.load(Ordering::SeqCst) > 3).await;
    assert_eq!(first.inner.voters(), [first.node()].into());
    application.is_complete.store(true, Ordering::SeqCst);
    nodes.wait_for_voters().await;
    nodes.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn this_version_is_required_only_once_the_data_folder_says_so() {
    let nodes = Nodes::open(1).await;
    let (cluster, folder) = (&nodes.clusters[0], nodes.clusters[0].inner.identity.folder());
    let (format, moved) = (folder.path().join("format"), folder.path().join("moved"));
    std::fs::rename(&format, &moved).unwrap();
    assert!(!cluster.require_version(COMMAND_VERSION).await);
    std::fs::rename(&moved, &format).unwrap();
    assert!(cluster.require_version(COMMAND_VERSION).await);
    assert_eq!(folder.required_version().unwrap(), COMMAND_VERSION);
    nodes.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_origins_folder_and_a_restored_one_have_the_format_of_the_required_version() {
    let nodes = Nodes::open(2).await;
    let format_of = |folder: &TestFolder| {
        std::fs::read_to_string(folder.path().join("cluster/format")).unwrap()
    };
    let first = &nodes.clusters[0];
    until("the other origin is heard", || first.origins_maybe_older().is_empty()).await;
    assert!(nodes.folders.iter().all(|folder| format_of(folder) == "1\n"));
    for (version, format) in [(FIRST_REQUIRED_VERSION, "2\n"), (NAMED_SALES_VERSION, "3\n")] {
        assert!(first.require_version(version).await);
        assert_eq!(first.inner.view().required_version(), version);
        let has_format = |folder| format_of(folder) == format;
        until("all folders have the format", || nodes.folders.iter().all(has_format)).await;

        let restored = TestFolder::new();
        let (heritage, now) = (first.heritage().await.unwrap(), std::time::SystemTime::now());
        heritage.restore(restored.path(), &[], GroupSeq(5), now).await.unwrap();
        assert_eq!(format_of(&restored), format);
    }
    first.inner.identity.folder().require_version(FIRST_REQUIRED_VERSION).unwrap();
    assert_eq!(format_of(&nodes.folders[0]), "3\n", "a format never goes back");
    assert!(!first.require_version(COMMAND_VERSION + 1).await);
    nodes.close().await;
}

#[tokio::test]
async fn a_single_origin_starts_while_its_vote_waits_for_disk_space() {
    let folder = TestFolder::new();
    let identity = Identity::init(folder.path(), std::time::SystemTime::now()).unwrap();
    let config = Arc::new(open::raft_config(&options(PathBuf::new()).timings).unwrap());
    let start = async |store: Store| {
        let network = RaftNetwork(Arc::new(Links::new(None, None)));
        let raft = Raft::new(identity.node(), config.clone(), network, store.log, store.machine);
        let raft = Box::pin(raft).await.unwrap();
        open::bootstrap(&raft, &identity, "", &store.disk_space).await.unwrap();
        raft
    };
    start(Store::open(identity.folder().path()).unwrap()).await.shutdown().await.unwrap();

    let mut store = None;
    until("the store is closed", || {
        store = Store::on_a_full_disk(identity.folder().path());
        store.is_some()
    })
    .await;
    tokio::time::pause();
    assert_eq!(start(store.unwrap()).await.current_leader().await, None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restored_cluster_has_the_old_ones_secrets_and_values_but_no_node_or_number_of_it() {
    let old = Nodes::open(2).await;
    let first = &old.clusters[0];
    let request = ClaimRequest { first_group: GroupSeq(9_000), ..claim_request(first, "cam") };
    first.claim(request).await.unwrap();
    first.change_shared("sealed", |_| first.seal(b"secret")).await.unwrap();
    let heritage = Heritage::decode(&old.clusters[1].heritage().await.unwrap().encode()).unwrap();

    let folder = TestFolder::new();
    let now = std::time::SystemTime::now();
    assert_eq!(heritage.restore(folder.path(), &[], GroupSeq(5), now).await.unwrap(), NodeId(3));
    assert!(heritage.restore(folder.path(), &[], GroupSeq(5), now).await.is_err());
    let restored = Cluster::open(with_endpoint(folder.path().to_owned())).await.unwrap();
    let mut new = Nodes { clusters: vec![restored], folders: vec![folder] };
    new.join().await;
    let joined = &new.clusters[1];
    assert_ne!(joined.status().cluster, first.status().cluster);
    assert_eq!(joined.unseal(joined.inner.view().shared("sealed").unwrap()).unwrap(), b"secret");
    let grant = joined.claim(claim_request(joined, "cam")).await.unwrap();
    assert!(grant.first_group > GroupSeq(9_000), "{grant:?}");
    old.close().await;
    new.close().await;
}
