//! A node without sockets, on which a capability's routes and tasks are tested within its own crate.
#![allow(clippy::unwrap_used, reason = "for tests")]

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use axum::Router;
use axum::body::{Body, to_bytes};
use headwater_access::Access;
use headwater_cluster::application::Application;
use headwater_cluster::cluster::{Cluster, ClusterOptions};
use headwater_cluster::command::{self, Claim, Command, NodeInfo};
use headwater_cluster::id::{Incarnation, NodeId, WallTime as ClusterTime};
use headwater_config::{Schema, Tree};
use headwater_hls::packager::Packager;
use headwater_http::Peer;
use headwater_http::api::Api;
use headwater_live::clock::Clock;
use headwater_live::ingest::Publisher;
use headwater_live::ownership::Standalone;
use headwater_live::sessions::{Role, SessionHandle, SessionInfo, Sessions};
use headwater_live::streams::Streams;
use headwater_media::{Broadcast, SessionId, StreamName, WallTime};
use headwater_relay::pulls::Pulls;
use headwater_relay::wire::Load;
use headwater_transcode::audio::AudioBridges;
use http::request::Builder;
use http::{Request, Response};
use serde_json::Value;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tower::ServiceExt as _;

use crate::meeting::RelayTree;
use crate::stream_rules::StreamRules;
use crate::{Capability, Context};

/// An operator on the node's own machine, and a client elsewhere.
pub const OPERATOR: &str = "127.0.0.1:1";
pub const STRANGER: &str = "203.0.113.7:1";
const TIMEOUT: Duration = Duration::from_secs(30);

/// A cluster of one in a temporary folder. Its streams are not in the cluster's directory.
pub struct TestNode {
    pub context: Arc<Context>,
    pub rules: StreamRules,
    schemas: Vec<Schema>,
    /// Replaces the configuration.
    pub current: watch::Sender<Arc<Tree>>,
    router: Router,
    tasks: JoinSet<()>,
    folder: PathBuf,
}

impl TestNode {
    /// With the configuration `toml`.
    pub async fn start(schemas: &[Schema], toml: &str) -> Self {
        Self::start_in(new_folder(), schemas, toml, None).await
    }

    /// Its cluster has a second state machine, which `open` makes from the data folder.
    pub async fn start_with<A: Application>(
        schemas: &[Schema],
        toml: &str,
        open: impl FnOnce(&Path) -> A,
    ) -> (Self, Arc<A>) {
        let folder = new_folder();
        let application = Arc::new(open(&folder));
        let node = Self::start_in(folder, schemas, toml, Some(application.clone())).await;
        (node, application)
    }

    async fn start_in(
        folder: PathBuf,
        schemas: &[Schema],
        toml: &str,
        application: Option<Arc<dyn Application>>,
    ) -> Self {
        let mut config = Tree::parse(schemas, toml).unwrap();
        config.general.data.clone_from(&folder);
        let options =
            ClusterOptions::alone(&folder, "test".parse().unwrap(), config.cluster.region.clone());
        let cluster = match application {
            Some(application) => Box::pin(Cluster::open_with(options, application)).await.unwrap(),
            None => Box::pin(Cluster::open(options)).await.unwrap(),
        };
        let (clock, access) = (Clock::start(), Access::new(config.auth.open));
        let startup = Arc::new(config);
        let (current, reloads) = watch::channel(Arc::clone(&startup));
        let rules = StreamRules::new(cluster.clone(), reloads.clone());
        let context = Arc::new(Context {
            startup,
            reloads,
            clock,
            access,
            cluster,
            streams: Streams::new(
                clock,
                Default::default(),
                Standalone::new(),
                Pulls::new(Default::default()),
            ),
            sessions: Sessions::new(clock, 100),
            packager: Packager::new(Default::default()),
            bridges: AudioBridges::new(clock, Default::default(), Arc::new(|_: &Broadcast| None)),
            client: Default::default(),
            health: Default::default(),
            closing: Default::default(),
        });
        let (router, tasks) = Default::default();
        Self { context, rules, schemas: schemas.to_vec(), current, router, tasks, folder }
    }

    /// Puts the configuration's keys, users and rules in force.
    pub fn apply_access_settings(&self) {
        self.context.access.configure(self.context.config().access_settings().unwrap());
    }

    /// Serves a capability's routes and operations, and runs it.
    pub fn serve(&mut self, capability: Arc<dyn Capability>) {
        let mut api = Api::default();
        Arc::clone(&capability).api(&mut api);
        self.router =
            api.into_router(&self.context.access, TIMEOUT).merge(Arc::clone(&capability).routes());
        self.tasks.spawn(capability.run());
    }

    /// Replaces the configuration.
    pub fn reload(&self, capability: &dyn Capability, toml: &str) {
        let new = Arc::new(Tree::parse(&self.schemas, toml).unwrap());
        let old = self.current.send_replace(Arc::clone(&new));
        capability.reloaded(&old, &new);
    }

    /// Makes a stream live, without media, until the result is dropped.
    pub async fn publish(&self, stream: &str) -> (Publisher, SessionHandle) {
        let (stream, peer) = (stream.parse().unwrap(), OPERATOR.parse().unwrap());
        let info = SessionInfo { role: Role::Publisher, protocol: "test", stream, peer };
        let session = self.context.sessions.open(info).unwrap();
        (self.context.streams.publish(&session.info().stream, &session).await.unwrap(), session)
    }

    /// Records that another origin has started, or restarted. Every call to it fails.
    pub async fn start_origin(&self, id: NodeId, incarnation: Incarnation) {
        let info = NodeInfo {
            id,
            name: format!("origin-{}", id.0).parse().unwrap(),
            role: command::Role::Origin,
            region: "far".parse().unwrap(),
            address: String::new(),
            http: Vec::new(),
            capacity_mbps: 0,
            incarnation,
        };
        self.commit(Command::PutNode(info)).await;
    }

    /// Records that another origin owns a stream.
    pub async fn claim_at(&self, node: NodeId, stream: &StreamName) {
        let view = self.context.cluster.view().borrow().clone();
        let incarnation = view.node(node).unwrap().info.incarnation;
        let claim = Claim {
            stream: stream.clone(),
            node,
            incarnation,
            session: SessionId::from_random(u128::from(view.index()).to_be_bytes()),
            expects: view.epoch_of(stream),
            takeover: true,
            owner_answered: false,
            first_group: Default::default(),
            discontinuity: Default::default(),
            cut: Vec::new(),
            now: ClusterTime(0),
        };
        self.commit(Command::Claim(claim)).await;
    }

    async fn commit(&self, command: Command) {
        let answer = self.context.cluster.propose(command).await.unwrap();
        assert!(!matches!(answer, command::Answer::Refused(_)), "{answer:?}");
        self.context.cluster.linearizable().await.unwrap();
    }

    /// Stores `count` shared values, named by `prefix` and a number from 0.
    pub async fn fill_shared(&self, prefix: &str, count: usize) {
        for number in 0..count {
            let name = format!("{prefix}{number}");
            self.context.cluster.change_shared(&name, |_| Some("x".into())).await.unwrap();
        }
    }

    /// The answer to any request.
    pub async fn respond(&self, peer: &str, request: Builder, body: &str) -> Response<Body> {
        let peer = Peer(peer.parse::<SocketAddr>().unwrap());
        let request = request.header("host", "localhost").extension(peer);
        let request = request.body(Body::from(body.to_owned())).unwrap();
        self.router.clone().oneshot(request).await.unwrap()
    }

    /// The status and the JSON of the answer to a request such as `GET /api/v1/sources`.
    pub async fn send(&self, peer: &str, request: &str, body: &str) -> (u16, Value) {
        let (method, path) = request.split_once(' ').unwrap();
        let request =
            Request::builder().method(method).uri(path).header("content-type", "application/json");
        let response = self.respond(peer, request, body).await;
        let status = response.status().as_u16();
        let body = to_bytes(response.into_body(), usize::MAX).await.unwrap();
        (status, serde_json::from_slice(&body).unwrap_or_default())
    }

    /// Repeats an operator's request until its answer fits, and returns that.
    pub async fn until(&self, request: &str, fits: impl Fn(&Value) -> bool) -> Value {
        let deadline = tokio::time::Instant::now() + TIMEOUT;
        loop {
            let (_, answer) = self.send(OPERATOR, request, "").await;
            if fits(&answer) {
                return answer;
            }
            assert!(tokio::time::Instant::now() < deadline, "{request} still answers {answer}");
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }
}

impl Drop for TestNode {
    fn drop(&mut self) {
        if let Err(error) = std::fs::remove_dir_all(&self.folder) {
            tracing::warn!(%error, "cannot remove a test's folder");
        }
    }
}

fn new_folder() -> PathBuf {
    static STARTED: AtomicU32 = AtomicU32::new(0);
    let (process, number) = (std::process::id(), STARTED.fetch_add(1, Ordering::Relaxed));
    std::env::temp_dir().join(format!("headwater-capability-{process}-{number}"))
}

/// The relay tree of a node that is alone.
pub struct NoRelays;

impl RelayTree for NoRelays {
    fn planned_parents(&self, _: &StreamName, _: NodeId) -> Vec<u64> {
        Vec::new()
    }

    fn load(&self) -> Load {
        Load::default()
    }

    fn subscribed_at(&self, _: &StreamName) -> Option<WallTime> {
        None
    }
}
