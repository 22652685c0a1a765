//! WHIP and WHEP: the signalling with which browsers publish and play. Media is in `headwater-sfu`.
//!
//! Internal to Headwater: only what the crate `headwater` re-exports is a stable API.
#![doc(hidden)]

mod config;
mod events;
mod forward;
mod forwarded;
mod ice;
mod layer_requests;
mod layer_switch;
mod layers;
mod metric_help;
mod placement;
mod renewal;
mod reply;
mod sessions;
mod signalling;
mod standby;
mod tcp_slots;
mod tls_port;
mod whep;
mod whip;

use std::net::SocketAddr;
use std::sync::{Arc, OnceLock, Weak};
use std::time::{Duration, SystemTime};

use async_trait::async_trait;
use axum::Router;
use axum::body::Body;
use axum::response::Response;
use headwater_context::calls::CallKind;
use headwater_context::meeting::{CurrentSfu, StartObserver};
use headwater_context::{Capability, Context};
use headwater_http::guest::Guest;
use headwater_live::placer::Placer;
use headwater_sfu::TurnLogin;
use http::Uri;
use http::request::Parts;

pub use self::config::{SCHEMA, WebRtc, WebRtcSection};
pub use self::ice::IceServer;
pub use self::metric_help::METRICS;
pub use self::sessions::WebRtcSessions;
pub use self::tcp_slots::TcpLimit;
use self::tls_port::TlsPort;

/// The WHIP and WHEP endpoints of a node.
pub struct WebRtcService {
    context: Arc<Context>,
    config: WebRtcSection,
    sfu: CurrentSfu,
    sessions: WebRtcSessions,
    observer: Option<Arc<dyn StartObserver>>,
    placer: Option<Arc<dyn Placer>>,
    tls_port: OnceLock<Arc<TlsPort>>,
    forwarding: forward::Slots,
    lookups: forwarded::Lookups,
    this: Weak<Self>,
}

impl WebRtcService {
    pub fn new(
        context: &Arc<Context>,
        sfu: CurrentSfu,
        sessions: WebRtcSessions,
        observer: Option<Arc<dyn StartObserver>>,
        placer: Option<Arc<dyn Placer>>,
    ) -> Arc<Self> {
        let config = context.startup.section::<WebRtcSection>().into_owned();
        let (context, tls_port) = (Arc::clone(context), OnceLock::new());
        Arc::new_cyclic(|this| {
            let (forwarding, this) = (forward::Slots::default(), this.clone());
            let lookups = forwarded::Lookups::new(&config.forwarded, &config.public_addresses);
            Self {
                context,
                config,
                lookups,
                sfu,
                sessions,
                observer,
                placer,
                tls_port,
                forwarding,
                this,
            }
        })
    }

    /// Announces WebRTC on the HTTPS listener's `port`, and returns what takes its connections. `None`
    /// if that is turned off.
    pub fn share_tls_port(&self, port: u16) -> Option<Arc<dyn Guest>> {
        let gateway = (self.sfu)().filter(|_| self.config.share_tls_port)?.gateway();
        let mut urls = self.context.startup.cluster.http.iter().map(|url| url.as_str());
        let own_url = urls.find(|url| url.starts_with("https:"));
        let own_url = own_url.and_then(|url| url.parse::<Uri>().ok());
        let shared = self.tls_port.get_or_init(|| Arc::new(TlsPort { gateway, port, own_url }));
        Some(shared.clone())
    }

    fn worker_ports(&self) -> Vec<u16> {
        let addresses = (self.sfu)().map(|sfu| sfu.addresses()).unwrap_or_default();
        addresses.iter().map(SocketAddr::port).collect()
    }

    fn has_ice_servers(&self) -> bool {
        !self.config.ice_servers.is_empty() || self.tls_port.get().is_some()
    }

    /// The STUN and TURN servers for an authorized client, with logins for `user`.
    fn ice_servers(&self, request: &Parts, user: &str) -> Vec<IceServer> {
        // Other servers go by the system's clock.
        let clock = &self.context.clock;
        let micros = clock.now().plus_micros(clock.off_by()).micros();
        let now = SystemTime::UNIX_EPOCH + Duration::from_micros(micros.max(0).cast_unsigned());
        let secret = self.config.turn_secret.as_ref();
        let login = secret.map(|secret| TurnLogin::new(secret.0.as_bytes(), user, now));
        let usable = self.config.ice_servers.iter().filter(|server| server.is_well_formed());
        let listed = usable.map(|server| server.or_login(login.as_ref()));
        listed.chain(self.tls_port.get().and_then(|port| port.turn_server(request, user))).collect()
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

#[async_trait]
impl Capability for WebRtcService {
    fn routes(self: Arc<Self>) -> Router {
        signalling::router().with_state(self)
    }

    async fn run(self: Arc<Self>) {
        let Some(gateway) = (self.sfu)().map(|sfu| sfu.gateway()) else { return };
        self.lookups.run(gateway, &self.worker_ports()).await;
    }

    fn calls(&self) -> &'static [CallKind] {
        &[CallKind::WebRtc]
    }

    /// The caller reports an empty answer as unreadable.
    async fn answer(&self, _: CallKind, call: &[u8]) -> Vec<u8> {
        let Some(service) = self.this.upgrade() else { return Vec::new() };
        forward::answer(service, call).await.unwrap_or_default()
    }
}
