//! WHIP and WHEP: the signalling with which browsers publish and play. Media is in `headwater-sfu`.
//!
//! Internal to Headwater: only what the crate `headwater` re-exports is a stable API.
#![doc(hidden)]

mod config;
mod events;
mod ice;
mod layer_requests;
mod layer_switch;
mod layers;
mod metric_help;
mod reply;
mod sessions;
mod signalling;
mod tcp_slots;
mod whep;
mod whip;

use std::net::SocketAddr;
use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::response::Response;
use headwater_context::meeting::{CurrentSfu, StartObserver};
use headwater_context::{Capability, Context};
use http::request::Parts;

pub use self::config::{SCHEMA, WebRtc, WebRtcSection};
pub use self::ice::IceServer;
pub use self::metric_help::METRICS;
pub use self::sessions::WebRtcSessions;
pub use self::tcp_slots::TcpLimit;

/// The WHIP and WHEP endpoints of a node.
pub struct WebRtcService {
    context: Arc<Context>,
    config: WebRtcSection,
    sfu: CurrentSfu,
    sessions: WebRtcSessions,
    observer: Option<Arc<dyn StartObserver>>,
}

impl WebRtcService {
    pub fn new(
        context: &Arc<Context>,
        sfu: CurrentSfu,
        sessions: WebRtcSessions,
        observer: Option<Arc<dyn StartObserver>>,
    ) -> Arc<Self> {
        let config = context.startup.section::<WebRtcSection>().into_owned();
        Arc::new(Self { context: Arc::clone(context), config, sfu, sessions, observer })
    }

    /// Answers at `/{stream}/whip` and `/{stream}/whep`, which no router can match. `None` for other paths.
    pub async fn stream_first(
        self: &Arc<Self>,
        peer: SocketAddr,
        parts: &Parts,
        body: Body,
    ) -> Option<Response> {
        signalling::stream_first(self, peer, parts, body).await
    }
}

impl Capability for WebRtcService {
    fn routes(self: Arc<Self>) -> Router {
        signalling::router().with_state(self)
    }
}
