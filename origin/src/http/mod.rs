//! HTTP: the listener, the routes and what they answer.
//!
//! Not here: what streams and sessions are (`streams`, `sessions`), WebRTC (`headwater-sfu`).

pub mod api;
mod body;
mod direct;
mod guarded;
pub mod health;
mod held;
mod hls_demand;
mod idle;
mod library;
mod names;
pub mod problem;
mod refusal;
mod routes;
pub mod server;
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
pub use hls_demand::HlsAudio;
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

/// Where the node's listeners are bound; none for those switched off.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Addresses {
    /// HTTP, TCP.
    pub http: Option<SocketAddr>,
    /// WebRTC, UDP and TCP, one a worker.
    pub webrtc: Vec<SocketAddr>,
    /// SRT, UDP.
    pub srt: Option<SocketAddr>,
    /// RTMP, TCP.
    pub rtmp: Option<SocketAddr>,
    /// Between nodes, UDP.
    pub cluster: Option<SocketAddr>,
}

/// What every route may use.
pub struct App {
    /// The node's configuration.
    pub config: Arc<Config>,
    /// Who may do what.
    pub access: Access,
    /// The node's clock.
    pub clock: Clock,
    /// The node's sessions.
    pub sessions: Sessions,
    /// The node's cluster.
    pub cluster: Cluster,
    /// Whether a majority of it answers.
    pub quorum: Quorum,
    /// The node's media ties with the others.
    pub bridge: Arc<Bridge>,
    /// The node's streams.
    pub streams: Streams,
    /// The streams' HLS renditions.
    pub packager: Packager,
    /// Makes AAC of Opus and the other way round while someone listens.
    pub bridges: AudioBridges,
    /// WebRTC, while it is on.
    pub sfu: ArcSwapOption<Sfu>,
    /// WebRTC sessions by their resources.
    pub webrtc: WebRtcSessions,
    /// The node's health.
    pub health: Health,
    /// Where it listens, once bound.
    pub addresses: OnceLock<Addresses>,
    /// When it started.
    pub started: WallTime,
}

impl App {
    /// Lets a request pass the one seam of access.
    ///
    /// # Errors
    /// 401 without a token, 403 with one, and what to do about it.
    fn allow(
        &self,
        peer: SocketAddr,
        parts: &Parts,
        action: Action,
        stream: Option<&StreamName>,
    ) -> Result<(), Problem> {
        let token = names::token(parts);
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
