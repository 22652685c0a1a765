//! The HTTP listener and its routes.

pub mod api;
mod clearkey;
mod hls_audio;
mod reports;
mod rooms;
mod routes;
mod vod;
pub mod webrtc;

use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};

pub use api::Quorum;
use arc_swap::ArcSwapOption;
pub use body::SDP_BYTES_MAX;
use headwater_access::{Access, Action, Grant, Protocol};
use headwater_cluster::cluster::Cluster;
use headwater_hls::packager::Packager;
use headwater_http::{body, body_guard, errors, params};
use headwater_live::clock::Clock;
use headwater_live::sessions::Sessions;
use headwater_live::streams::Streams;
use headwater_media::WallTime;
use headwater_sfu::Sfu;
use headwater_tls::Certificates;
use headwater_transcode::audio::AudioBridges;
use headwater_transcode::video::Thumbnails;
pub use health::Health;
pub use hls_audio::HlsAudio;
use http::request::Parts;
pub use problem::Problem;
pub use routes::Routes;
use serde::Serialize;
pub use webrtc::WebRtcSessions;

use crate::ads::AdService;
use crate::bridge::Bridge;
use crate::config::Config;
#[doc(hidden)]
pub use crate::deprecated::http::*;
use crate::drm::ContentKeys;
use crate::monitor::Monitor;
use crate::node::Reloader;
use crate::recordings::Recordings;
use crate::redundancy::Standbys;
use crate::rooms::RoomService;
use crate::sources::Sources;
use crate::steering::Steering;
use crate::stream_rules::StreamRules;
use crate::telemetry::Telemetry;

/// Liveness and readiness of the node's components.
pub mod health {
    pub use headwater_http::health::{Health, Report};
}

/// Error responses as `application/problem+json`.
pub mod problem {
    pub use headwater_http::problem::{PROBLEM_TYPE, Problem};
}

/// The HTTP listener.
pub mod server {
    pub use headwater_http::server::{HttpOptions, HttpServer, Local, Peer, Service};
}

/// The bound listener addresses; `None` for disabled listeners.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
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

/// State shared by all routes.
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

/// The bound addresses of the TLS listeners; `None` for disabled ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct TlsAddresses {
    /// HTTPS, TCP; with HTTP/3 also UDP.
    pub https: Option<SocketAddr>,
    /// RTMPS, TCP.
    pub rtmps: Option<SocketAddr>,
}

/// Request extension: what routes need of the node besides [`App`], whose fields are fixed.
pub(crate) struct NodeServices {
    pub(crate) reloader: Arc<Reloader>,
    /// Answers ACME's challenges.
    pub(crate) certificates: Option<Arc<Certificates>>,
    pub(crate) addresses: TlsAddresses,
    pub(crate) thumbnails: Thumbnails,
    pub(crate) rooms: RoomService,
    pub(crate) monitor: Arc<Monitor>,
    pub(crate) telemetry: Arc<Telemetry>,
    pub(crate) steering: Steering,
    pub(crate) rules: Arc<StreamRules>,
    pub(crate) keys: Arc<ContentKeys>,
    pub(crate) ads: Arc<AdService>,
    pub(crate) standbys: Arc<Standbys>,
    pub(crate) recordings: Arc<Recordings>,
    pub(crate) sources: Arc<Sources>,
}

impl App {
    /// The configuration as last reloaded, for the keys that need no restart.
    fn current_config(&self, parts: &Parts) -> Arc<Config> {
        let services = parts.extensions.get::<Arc<NodeServices>>();
        services.map_or_else(|| Arc::clone(&self.config), |services| services.reloader.current())
    }

    /// Authorizes a request to the API.
    async fn allow(
        &self,
        peer: SocketAddr,
        parts: &Parts,
        action: Action,
    ) -> Result<Grant, Problem> {
        let http = params::for_access(peer, parts);
        let question = http.question(&self.access, action, None, Protocol::Api);
        self.access
            .authorize(&question)
            .await
            .map_err(|it| errors::refused(&it, http, &self.access))
    }
}
