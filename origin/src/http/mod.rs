//! The HTTP listener and its routes.

pub mod api;
mod body;
mod body_guard;
mod direct;
mod early_errors;
mod errors;
pub mod health;
mod hls_audio;
mod hyper_connection;
mod idle;
mod params;
pub mod problem;
mod response_budget;
mod routes;
pub mod server;
mod service;
mod stall;
pub mod webrtc;

use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};

pub use api::Quorum;
use arc_swap::ArcSwapOption;
pub use body::SDP_BYTES_MAX;
pub(crate) use direct::fuzz_target;
use headwater_access::{Access, Action, Caller};
use headwater_cluster::cluster::Cluster;
use headwater_hls::packager::Packager;
use headwater_live::clock::Clock;
use headwater_live::sessions::Sessions;
use headwater_live::streams::Streams;
use headwater_media::{StreamName, WallTime};
use headwater_sfu::Sfu;
use headwater_transcode::audio::AudioBridges;
pub use health::Health;
pub use hls_audio::HlsAudio;
use http::StatusCode;
use http::header::{HeaderValue, WWW_AUTHENTICATE};
use http::request::Parts;
pub use problem::Problem;
pub use routes::Routes;
use serde::Serialize;
pub use webrtc::WebRtcSessions;

use crate::bridge::Bridge;
use crate::config::Config;
#[doc(hidden)]
pub use crate::deprecated::http::*;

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

impl App {
    /// Authorizes a request. All routes check access here.
    ///
    /// # Errors
    /// 401 without a token, 403 with one.
    fn allow(
        &self,
        peer: SocketAddr,
        parts: &Parts,
        action: Action,
        stream: Option<&StreamName>,
    ) -> Result<(), Problem> {
        let token = params::token(parts);
        let nearness =
            headwater_access::request::nearness(&parts.headers, &parts.uri, &self.access);
        let caller = Caller { peer: peer.ip(), token: token.as_deref(), nearness };
        self.access.check(caller, action, stream).map_err(|denied| {
            let problem =
                |status| Problem::new(status, "not-allowed", "Not allowed", denied.to_string());
            match token {
                Some(_) => problem(StatusCode::FORBIDDEN),
                None => problem(StatusCode::UNAUTHORIZED)
                    .with_header(WWW_AUTHENTICATE, HeaderValue::from_static("Bearer")),
            }
        })
    }
}
