//! Starts a node's cluster: identity, store, endpoint, Raft and background tasks.

#![allow(clippy::disallowed_methods, reason = "driver: reads the clock at startup")]

use std::collections::BTreeMap;
use std::future::Future;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant, SystemTime};

use futures_util::future::BoxFuture;
use openraft::{Config, Raft, SnapshotPolicy};
use parking_lot::Mutex;
use tokio::sync::{Semaphore, watch as tokio_watch};
use tokio_util::sync::CancellationToken;

use super::feed_server::Feeds;
use super::options::{ClusterOptions, Timings};
use super::registration::{Admission, Voters};
use super::upstream::{self, Upstream};
use super::{
    Cluster, Inner, Mode, control_server, faults, join_server, liveness, members, registration,
    relay_liveness, renewal, reserve, versions,
};
use crate::application::Application;
use crate::command::{NodeInfo, Role};
use crate::control::join::{self, JoinError};
use crate::detect::{Detector, DetectorOptions};
use crate::endpoint::{self, Endpoint, InboundQueues};
use crate::feed::follower::Follower;
use crate::identity::{ClusterId, Folder, Identity, IdentityError, PendingKey};
use crate::raft::{PeerAddress, TypeConfig};
use crate::store::{DiskSpace, SNAPSHOT_FILE, StateMachine, Store, StoreError, relay_cache};
use crate::transport::hello::Registry;
use crate::transport::link::Links;
use crate::transport::raft_client::RaftNetwork;
use crate::transport::raft_server;
use crate::view::{View, Views};

/// Maximum time for a single node to elect itself; allows for a slow disk.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(5);

/// Maximum wait for a store that this process is still closing.
const STORE_CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// Maximum entries per append request (the store also limits their size).
const ENTRIES_MAX: u64 = 512;

/// Keep-alive interval when there is no endpoint to configure it.
const KEEP_ALIVE: Duration = Duration::from_millis(100);

/// Why a cluster could not be opened.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum OpenError {
    /// The identity cannot be read or created.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// The store cannot be opened.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// The endpoint cannot be opened.
    #[error(transparent)]
    Endpoint(#[from] endpoint::OpenError),
    /// Joining failed.
    #[error("joining the cluster: {0}")]
    Join(#[from] JoinError),
    /// A node with peers needs an endpoint.
    #[error("a node that joins others needs its cluster endpoint: set [cluster] listen")]
    NeedsEndpoint,
    /// A relay cannot create a cluster.
    #[error("a relay joins a cluster: give --join HOST:PORT of an origin, and a token")]
    RelayAlone,
    /// The data folder and the join token belong to different clusters.
    #[error(
        "{data} belongs to the cluster {own}, and the join token to {token}: join with an empty data folder, \
         or leave --join out",
        data = data.display()
    )]
    OtherCluster {
        /// The data folder.
        data: PathBuf,
        /// The folder's cluster.
        own: ClusterId,
        /// The token's cluster.
        token: ClusterId,
    },
    /// A relay was started on an origin's data folder.
    #[error("the data folder is an origin's: a relay joins with an empty one")]
    OriginsFolder,
    /// The timings are inconsistent.
    #[error("[cluster]: {0}")]
    Timings(String),
    /// Raft did not start.
    #[error("raft: {0}")]
    Raft(String),
}

/// Boxed here, so that Raft is compiled in this crate alone.
#[inline(never)]
pub(super) fn open(
    options: ClusterOptions,
    application: Option<Arc<dyn Application>>,
) -> BoxFuture<'static, Result<Cluster, OpenError>> {
    Box::pin(open_node(options, application))
}

async fn open_node(
    options: ClusterOptions,
    application: Option<Arc<dyn Application>>,
) -> Result<Cluster, OpenError> {
    let config = Arc::new(raft_config(&options.timings)?);
    let identity = Arc::new(identity(&options).await?);
    if identity.subject().role == Role::Relay {
        return open_relay(options, identity).await;
    }
    if options.role == Role::Relay {
        return Err(OpenError::OriginsFolder);
    }
    if options.endpoint.is_none() && !identity.peers().is_empty() {
        return Err(OpenError::NeedsEndpoint);
    }
    let mut store = open_store(&identity).await?;
    if let Some(application) = application.clone() {
        let file = identity.folder().path().join(SNAPSHOT_FILE);
        store.machine.attach(application).map_err(|error| match error.kind() {
            io::ErrorKind::Unsupported => StoreError::TooNew { file, what: "its rooms".into() },
            _ => StoreError::Corrupted { file, what: error.to_string() },
        })?;
    }
    let (view, feed, disk_space) =
        (store.view.clone(), store.feed.clone(), store.disk_space.clone());
    let (changes, growth) = (store.machine.changes(), store.machine.growth());
    let voters = Voters::default();
    let (net, queues) = open_endpoint(&options, &identity, (&view, &voters))?;
    let address = address(&options, net.as_ref().map(|(endpoint, _)| endpoint));
    let links = Arc::new(Links::new(net.clone(), seed(&options, &address)));
    let network = RaftNetwork(links.clone());
    let raft = Raft::new(identity.node(), config, network, store.log, store.machine);
    let raft = Box::pin(raft).await.map_err(|error| OpenError::Raft(error.to_string()))?;
    bootstrap(&raft, &identity, &address, &disk_space).await?;
    let feeds = Arc::new(Feeds::new(feed, options.timings.suspect_after));
    let mode = Mode::Origin { raft: raft.clone(), feeds };
    let inner = new_inner(options, identity, mode, (view, changes), (net, links, voters));
    let inner = Arc::new(Inner { application, disk_space, ..inner });
    spawn(&inner, super::compaction::run(raft, growth));
    start(&inner, queues).await;
    Ok(Cluster { inner })
}

/// Opens a relay, which has no log or vote and receives the directory from an origin.
async fn open_relay(
    options: ClusterOptions,
    identity: Arc<Identity>,
) -> Result<Cluster, OpenError> {
    if options.endpoint.is_none() {
        return Err(OpenError::NeedsEndpoint);
    }
    let folder = identity.folder().path().to_owned();
    let follower = Follower::new(blocking(move || relay_cache::load(&folder)).await?);
    let views = Views::default();
    views.publish(Arc::new(follower.view()));
    let (view, changes) = (views.all(), views.changes());
    let voters = Voters::default();
    let (net, queues) = open_endpoint(&options, &identity, (&view, &voters))?;
    let own = address(&options, net.as_ref().map(|(endpoint, _)| endpoint));
    let links = Arc::new(Links::new(net.clone(), seed(&options, &own)));
    let upstream = Arc::new(Upstream::new());
    let mode = Mode::Relay(upstream.clone());
    let inner = Arc::new(new_inner(options, identity, mode, (view, changes), (net, links, voters)));
    let keep_alive = keep_alive(&inner.options);
    let follow = upstream::run(inner.clone(), upstream, follower, views, keep_alive);
    spawn(&inner, follow);
    start(&inner, queues).await;
    Ok(Cluster { inner })
}

fn new_inner(
    options: ClusterOptions,
    identity: Arc<Identity>,
    mode: Mode,
    (view, changes): (tokio_watch::Receiver<Arc<View>>, tokio_watch::Receiver<Arc<View>>),
    (net, links, voters_seen): (Net, Arc<Links>, Voters),
) -> Inner {
    let detector = DetectorOptions {
        keep_alive: keep_alive(&options),
        suspect_after: options.timings.suspect_after,
    };
    Inner {
        address: address(&options, net.as_ref().map(|(endpoint, _)| endpoint)),
        detector: Mutex::new(Detector::new(detector, Instant::now())),
        clocks: Mutex::new(crate::time::Clocks::new(identity.node(), Instant::now())),
        proposals: Semaphore::new(options.proposals_max),
        voters_seen,
        relay_queue: Mutex::new(None),
        application: None,
        call_handler: Mutex::new(None),
        fault: tokio_watch::Sender::new(None),
        is_low_on_space: AtomicBool::new(false),
        reachability: super::reachable::Reachability::default(),
        disk_space: Arc::default(),
        stop: CancellationToken::new(),
        identity,
        options,
        mode,
        view,
        changes,
        net,
        links,
    }
}

/// Loads the identity from the data folder, or gets one by joining or creating a cluster.
async fn identity(options: &ClusterOptions) -> Result<Identity, OpenError> {
    let data = options.data.clone();
    if Folder::exists(&data) {
        let identity = blocking(move || Identity::open(&data)).await??;
        let own = identity.subject().cluster;
        return match &options.join {
            Some(to) if to.token.cluster != own => Err(OpenError::OtherCluster {
                data: options.data.clone(),
                own,
                token: to.token.cluster,
            }),
            _ => Ok(identity),
        };
    }
    if options.join.is_none() && options.role == Role::Relay {
        return Err(OpenError::RelayAlone);
    }
    let Some(to) = &options.join else {
        tracing::info!(data = %data.display(), "the data folder is empty: a new cluster begins here");
        return Ok(blocking(move || Identity::init(&data, SystemTime::now())).await??);
    };
    if options.endpoint.is_none() {
        return Err(OpenError::NeedsEndpoint);
    }
    // A token is single-use: make sure that the identity can be saved before redeeming it.
    let probe = data.clone();
    blocking(move || Folder::probe(&probe)).await??;
    let pending = PendingKey::create()?;
    let listen = options.endpoint.as_ref().map(|endpoint| endpoint.listen);
    let target = (to.address.as_str(), listen);
    let credentials =
        Box::pin(join::request_credentials(target, &to.token, options.role, &pending)).await?;
    tracing::info!(address = to.address, cluster = %to.token.cluster, "joined");
    Ok(blocking(move || Identity::create(&data, &pending, credentials)).await??)
}

/// We hold the folder's lock, so a store in use is one that this process is still closing.
pub(super) async fn open_store(identity: &Identity) -> Result<Store, OpenError> {
    let until = Instant::now() + STORE_CLOSE_TIMEOUT;
    loop {
        let folder = identity.folder().path().to_owned();
        match blocking(move || Store::open(&folder)).await? {
            Err(StoreError::InUse { .. }) if Instant::now() < until => {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
            opened => return Ok(opened?),
        }
    }
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, OpenError> {
    tokio::task::spawn_blocking(work).await.map_err(|error| OpenError::Raft(error.to_string()))
}

type Net = Option<(Endpoint, Arc<Registry>)>;

fn open_endpoint(
    options: &ClusterOptions,
    identity: &Arc<Identity>,
    (view, voters): (&tokio_watch::Receiver<Arc<View>>, &Voters),
) -> Result<(Net, Option<InboundQueues>), OpenError> {
    let Some(endpoint) = &options.endpoint else { return Ok((None, None)) };
    let admission = Arc::new(Admission {
        view: view.clone(),
        role: identity.subject().role,
        voters: voters.clone(),
    });
    let (endpoint, queues) = Endpoint::open(identity.clone(), endpoint.clone(), admission)?;
    let registry = Registry::new(
        identity.node(),
        identity.incarnation(),
        endpoint.refused().clone(),
        keep_alive(options),
    )?;
    registry.require_of_origins(identity.folder().required_version()?);
    Ok((Some((endpoint, Arc::new(registry))), Some(queues)))
}

fn keep_alive(options: &ClusterOptions) -> Duration {
    options.endpoint.as_ref().map_or(KEEP_ALIVE, |endpoint| endpoint.keep_alive)
}

/// The seed address, unless it is this node's own: nodes may share one configuration.
fn seed(options: &ClusterOptions, own: &str) -> Option<String> {
    options.meeting.clone().filter(|address| address != own)
}

fn address(options: &ClusterOptions, endpoint: Option<&Endpoint>) -> String {
    match (&options.advertise, endpoint) {
        (Some(address), Some(_)) => address.clone(),
        (None, Some(endpoint)) => {
            endpoint.local_address().map(|address| address.to_string()).unwrap_or_default()
        }
        (_, None) => String::new(),
    }
}

pub(super) fn raft_config(timings: &Timings) -> Result<Config, OpenError> {
    let ms = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
    let config = Config {
        cluster_name: "headwater".into(),
        heartbeat_interval: ms(timings.heartbeat),
        election_timeout_min: ms(timings.election.0),
        election_timeout_max: ms(timings.election.1),
        max_payload_entries: ENTRIES_MAX,
        // Both are left to `compaction`.
        max_in_snapshot_log_to_keep: u64::MAX,
        snapshot_policy: SnapshotPolicy::Never,
        ..crate::raft::safe_config()
    };
    config.validate().map_err(|error| OpenError::Timings(error.to_string()))
}

/// Initializes a new cluster on its first node, and elects a sole voter without waiting for a
/// timeout.
pub(super) async fn bootstrap(
    raft: &Raft<TypeConfig, StateMachine>,
    identity: &Identity,
    address: &str,
    disk_space: &DiskSpace,
) -> Result<(), OpenError> {
    let failed = |error: String| OpenError::Raft(error);
    let me = identity.node();
    let initialized = raft.is_initialized().await.map_err(|error| failed(error.to_string()))?;
    if !initialized {
        if !identity.peers().is_empty() {
            return Ok(());
        }
        let members = BTreeMap::from([(me, PeerAddress { address: address.to_owned() })]);
        raft.initialize(members).await.map_err(|error| failed(error.to_string()))?;
    } else if raft.voter_ids().any(|voter| voter != me) || raft.voter_ids().next().is_none() {
        return Ok(());
    } else {
        raft.trigger().elect(false).await.map_err(|error| failed(error.to_string()))?;
    }
    let leads =
        raft.wait(Some(ELECTION_TIMEOUT)).current_leader(me, "a cluster of one leads").await;
    match leads {
        // On a full disk its vote waits for space, and the node reports that.
        Err(error) if !disk_space.is_full() => Err(failed(error.to_string())),
        _ => Ok(()),
    }
}

/// Starts the background tasks.
async fn start(inner: &Arc<Inner>, queues: Option<InboundQueues>) {
    if let (Some(queues), Some(registry)) = (queues, inner.registry()) {
        *inner.relay_queue.lock() = Some(queues.relay);
        spawn(inner, control_server::serve(inner.clone(), queues.control));
        spawn(inner, join_server::serve(inner.clone(), queues.join));
        if let Mode::Origin { raft, feeds } = &inner.mode {
            let keep_alive = keep_alive(&inner.options);
            spawn(inner, raft_server::serve(raft.clone(), registry.clone(), queues.raft));
            spawn(inner, liveness::run(inner.clone(), keep_alive));
            spawn(inner, relay_liveness::run(inner.clone(), feeds.clone(), keep_alive));
        }
    }
    let info = NodeInfo {
        id: inner.identity.node(),
        name: inner.options.name.clone(),
        role: inner.identity.subject().role,
        region: inner.options.region.clone(),
        address: inner.address.clone(),
        http: inner.options.http.clone(),
        capacity_mbps: inner.options.capacity_mbps,
        incarnation: inner.identity.incarnation(),
    };
    if inner.leader() == Some(info.id) {
        // A single-node cluster must list its node by the time `open` returns.
        registration::register(inner, &info).await;
    }
    let incarnation = info.incarnation;
    spawn(inner, registration::run(inner.clone(), info));
    spawn(inner, faults::run(inner.clone()));
    spawn(inner, super::clocks::run(inner.clone()));
    spawn(inner, renewal::run(inner.clone()));
    spawn(inner, reserve::run(inner.clone()));
    if inner.raft().is_some() {
        spawn(inner, members::run(inner.clone()));
        spawn(inner, super::recall::run(inner.clone()));
        spawn(inner, versions::enforce(inner.clone()));
        spawn(inner, super::reachable::watch(inner.clone(), incarnation));
    }
}

/// Spawns a task that ends when the node stops.
fn spawn(inner: &Inner, task: impl Future<Output = ()> + Send + 'static) {
    tokio::spawn(inner.stop.clone().run_until_cancelled_owned(task));
}
