//! The HTTP listener, and the routes of the node itself.

pub mod api;
mod hls_audio;
mod pages;
mod probes;
mod routes;
mod site;
mod unread_body;

pub use headwater_http::body::SDP_BYTES_MAX;
pub use headwater_webrtc::WebRtcSessions;

pub use self::health::Health;
pub use self::hls_audio::HlsAudio;
pub use self::problem::Problem;
pub use self::routes::Routes;
pub(crate) use self::site::{Services, Site};
pub use crate::app::{Addresses, App, TlsAddresses};
#[doc(hidden)]
pub use crate::deprecated::http::*;
pub use crate::quorum::Quorum;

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

/// WHIP and WHEP.
pub mod webrtc {
    pub use headwater_webrtc::WebRtcSessions;
}
