//! The node's parts, as a program that embeds it sees them.

use schemars::JsonSchema;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};

use arc_swap::ArcSwapOption;
use headwater_access::Access;
use headwater_cluster::cluster::Cluster;
use headwater_config::Tree;
use headwater_context::Context;
use headwater_context::meeting::CurrentSfu;
use headwater_hls::packager::Packager;
use headwater_http::health::Health;
use headwater_live::clock::Clock;
use headwater_live::sessions::Sessions;
use headwater_live::streams::Streams;
use headwater_media::WallTime;
use headwater_mesh::Bridge;
use headwater_observe::Probes;
use headwater_sfu::Sfu;
use headwater_tls::HttpsClient;
use headwater_transcode::audio::AudioBridges;
use headwater_webrtc::WebRtcSessions;
use serde::Serialize;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::config::Config;
use crate::quorum::Quorum;

/// The bound listener addresses; none for disabled listeners.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct Addresses {
    /// HTTP, TCP.
    pub http: Option<SocketAddr>,
    /// WebRTC, UDP and TCP, one per worker.
    pub webrtc: Vec<SocketAddr>,
    /// SRT, UDP.
    pub srt: Option<SocketAddr>,
    /// RTMP, TCP.
    pub rtmp: Option<SocketAddr>,
    /// Between nodes, UDP.
    pub cluster: Option<SocketAddr>,
}

/// The bound addresses of the TLS listeners; `None` for disabled ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct TlsAddresses {
    /// HTTPS, TCP; with HTTP/3 also UDP.
    pub https: Option<SocketAddr>,
    /// RTMPS, TCP.
    pub rtmps: Option<SocketAddr>,
}

/// A node's parts.
pub struct App {
    /// The node's configuration.
    pub config: Arc<Config>,
    /// Access control.
    pub access: Access,
    /// The node's clock.
    pub clock: Clock,
    /// The node's sessions.
    pub sessions: Sessions,
    /// The node's cluster.
    pub cluster: Cluster,
    /// Cached check of the cluster's quorum.
    pub quorum: Quorum,
    /// Media links to other nodes.
    pub bridge: Arc<Bridge>,
    /// The node's streams.
    pub streams: Streams,
    /// The streams' HLS renditions.
    pub packager: Packager,
    /// On-demand transcoding between Opus and AAC.
    pub bridges: AudioBridges,
    /// The SFU, while WebRTC is enabled.
    pub sfu: ArcSwapOption<Sfu>,
    /// WHIP and WHEP sessions.
    pub webrtc: WebRtcSessions,
    /// The node's health.
    pub health: Health,
    /// Listener addresses, once bound.
    pub addresses: OnceLock<Addresses>,
    /// Start time.
    pub started: WallTime,
}

impl App {
    /// The part of it that capabilities get.
    pub(crate) fn context(
        &self,
        reloads: watch::Receiver<Arc<Tree>>,
        client: HttpsClient,
    ) -> Arc<Context> {
        Arc::new(Context {
            startup: Arc::clone(self.config.tree()),
            reloads,
            clock: self.clock,
            access: self.access.clone(),
            cluster: self.cluster.clone(),
            streams: self.streams.clone(),
            sessions: self.sessions.clone(),
            packager: self.packager.clone(),
            bridges: self.bridges.clone(),
            client,
            health: self.health.clone(),
            closing: CancellationToken::new(),
        })
    }

    pub(crate) fn current_sfu(self: &Arc<Self>) -> CurrentSfu {
        let app = Arc::clone(self);
        Arc::new(move || app.sfu.load_full())
    }

    pub(crate) fn probes(self: &Arc<Self>) -> Probes {
        Probes { sfu: self.current_sfu(), tree: self.bridge.clone(), started: self.started }
    }
}
