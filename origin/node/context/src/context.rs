//! The parts of a node that lie below all capabilities.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use headwater_access::{Access, Action, Grant, Protocol};
use headwater_cluster::cluster::{Cluster, Fault};
use headwater_cluster::command::NodeState;
use headwater_config::Tree;
use headwater_hls::packager::Packager;
use headwater_http::health::Health;
use headwater_http::{Problem, body, errors, params};
use headwater_live::clock::Clock;
use headwater_live::sessions::Sessions;
use headwater_live::streams::Streams;
use headwater_media::StreamName;
use headwater_tls::HttpsClient;
use headwater_transcode::audio::AudioBridges;
use http::request::Parts;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

/// Nothing in it may hold it in turn: a cycle would keep the data folder locked.
pub struct Context {
    /// The configuration at the node's start, for the keys that need a restart.
    pub startup: Arc<Tree>,
    /// The configuration as it is reloaded, with the stored settings.
    pub reloads: watch::Receiver<Arc<Tree>>,
    pub clock: Clock,
    pub access: Access,
    /// Shared values, and calls to other nodes.
    pub cluster: Cluster,
    pub streams: Streams,
    pub sessions: Sessions,
    pub packager: Packager,
    pub bridges: AudioBridges,
    /// For the operator's services.
    pub client: HttpsClient,
    pub health: Health,
    /// Cancelled when the node begins to shut down.
    pub closing: CancellationToken,
}

headwater_cluster::prove_thread_safe!(
    Context: startup, reloads, clock, access, cluster, streams, sessions, packager, bridges, client,
    health, closing
);

impl Context {
    /// The configuration as last reloaded.
    pub fn config(&self) -> Arc<Tree> {
        Arc::clone(&self.reloads.borrow())
    }

    /// This node's name in its cluster.
    pub fn node_name(&self) -> String {
        let (view, id) = (self.cluster.view().borrow().clone(), self.cluster.node());
        view.node(id).map_or_else(|| id.to_string(), |node| node.info.name.to_string())
    }

    /// The latency that a stream's players hold unless they choose their own.
    pub fn target_latency(&self, stream: &StreamName) -> Option<Duration> {
        self.config().target_latency(stream).max(self.streams.angle_latency(stream))
    }

    /// Whether the node shuts down, or its cluster drains or has removed it, so that players should move.
    pub fn is_draining(&self) -> bool {
        if self.health.is_draining() || *self.cluster.fault().borrow() == Some(Fault::Removed) {
            return true;
        }
        let view = self.cluster.view();
        let view = view.borrow();
        view.node(self.cluster.node()).is_some_and(|own| own.state() == NodeState::Draining)
    }

    /// Decides a single request about a stream.
    pub async fn authorize(
        &self,
        (peer, parts): (SocketAddr, &Parts),
        action: Action,
        stream: &StreamName,
        protocol: Protocol,
    ) -> Result<Grant, Problem> {
        let http = params::for_access(peer, parts);
        let question = http.question(&self.access, action, Some(stream), protocol);
        let grant = self.access.authorize(&question).await;
        grant.map_err(|refusal| errors::refused(&refusal, http, &self.access))
    }

    /// Reads a request's body within the node's limits.
    pub async fn body_text(&self, body: Body) -> Result<String, Problem> {
        body::text(body, self.startup.limits.http_body_timeout).await
    }
}
