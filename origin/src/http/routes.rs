//! The route table, and the handlers for health, metrics and pages.

use headwater_http::http3;
use headwater_http::response_budget::{self, ResponseLimit};
use http_body_util::Full;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::State;
use axum::middleware::from_fn_with_state;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{BoxError, Extension, Router};
use bytes::Bytes;
use headwater_access::request::HttpRequest;
use headwater_access::{Access, Action};
use headwater_hls::service::{HlsService, Reply, SharedWriter};
use headwater_live::share::{ClientShare, ClientSlot, ClientSlots};
use http::header::{
    ACCESS_CONTROL_ALLOW_ORIGIN, ALT_SVC, CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE,
    HeaderValue, SERVER,
};
use http::request::Parts;
use http::{HeaderMap, Method, Request, StatusCode, Uri, Version};
use hyper::body::Incoming;
use serde::Serialize;
use tower::ServiceExt as _;

use super::health::Report;
use super::params::PathParam;
use super::server::{Peer, Service};
use super::{
    App, NodeServices, Problem, api, clearkey, errors, params, reports, rooms, vod, webrtc,
};
use crate::assets;

/// `Server` of every response.
const SERVER_VALUE: HeaderValue =
    HeaderValue::from_static(concat!("headwater/", env!("CARGO_PKG_VERSION")));

/// The service behind the listener.
#[derive(Clone)]
pub struct Routes {
    router: Router,
    hls: HlsService,
    access: Access,
    services: Option<Arc<NodeServices>>,
    advertises_http3: bool,
    /// Requests for media that share a connection with others. The limit on connections bounds the rest.
    multiplexed: Arc<ClientSlots>,
    share: ClientShare,
}

impl Routes {
    /// Builds all routes.
    #[must_use]
    pub fn new(app: &Arc<App>, hls: HlsService) -> Self {
        let origin = app.config.extended().hls.allow_origin.as_ref();
        if let Some(origin) = origin.and_then(|it| HeaderValue::from_str(it.as_str()).ok()) {
            Reply::allow_origin(origin);
        }
        let waiting_max = app.config.values().limits.hls_waiting as usize;
        Self {
            router: router(app),
            hls,
            access: app.access.clone(),
            services: None,
            advertises_http3: false,
            multiplexed: Arc::new(ClientSlots::new("hls_waiting", waiting_max)),
            share: app.sessions.client_share(&app.access),
        }
    }

    pub(crate) fn with_services(self, services: Arc<NodeServices>) -> Self {
        Self { services: Some(services), ..self }
    }

    /// Whether responses carry `Alt-Svc`.
    pub(crate) fn advertising_http3(self, advertises_http3: bool) -> Self {
        Self { advertises_http3, ..self }
    }

    /// Answers a request that carries the [`Peer`] extension.
    pub(super) async fn respond<B>(&self, request: Request<B>) -> Response
    where
        B: http_body::Body<Data = Bytes, Error: Into<BoxError>> + Send + Sync + 'static,
    {
        let alternative = self.advertises_http3.then(|| http3::alt_svc(&request)).flatten();
        let mut response = match params::fields(&request).and_then(|()| params::host(&request)) {
            Ok(()) => self.route(request).await,
            Err(problem) => problem.into_response(),
        };
        response.headers_mut().insert(SERVER, SERVER_VALUE);
        response.headers_mut().extend(alternative.map(|value| (ALT_SVC, value)));
        response
    }

    /// Whether `path` starts an HLS player on a full node. DASH players poll their manifest, so it is served.
    fn refuses_start(&self, path: &str) -> bool {
        self.services.as_ref().is_some_and(|services| services.monitor.is_uplink_full())
            && path.starts_with("/hls/")
            && !path.contains("/-/")
    }

    /// Keeps one address from taking all of `[limits] hls_waiting` with a few connections.
    fn take_share(&self, peer: IpAddr, version: Version) -> Result<Option<ClientSlot>, Problem> {
        if version < Version::HTTP_2 || self.share.of(peer, 1).is_none() {
            return Ok(None);
        }
        self.multiplexed.take(peer, &self.share).map(Some).ok_or_else(|| {
            let detail = "too many requests from this address are waiting for media ([limits] \
                          client_connection_share of hls_waiting)";
            errors::limit_reached(detail, 1)
        })
    }

    /// HLS and DASH bypass the router, since thousands of requests wait there at once.
    async fn route<B>(&self, mut request: Request<B>) -> Response
    where
        B: http_body::Body<Data = Bytes, Error: Into<BoxError>> + Send + Sync + 'static,
    {
        if let Some(Peer(peer)) = request.extensions().get() {
            if self.refuses_start(request.uri().path()) && request.method() == Method::GET {
                return ([(ACCESS_CONTROL_ALLOW_ORIGIN, "*")], errors::uplink_full())
                    .into_response();
            }
            if is_media(request.uri().path()) {
                let _slot = match self.take_share(peer.ip(), request.version()) {
                    Ok(slot) => slot,
                    Err(problem) => {
                        return ([(ACCESS_CONTROL_ALLOW_ORIGIN, "*")], problem).into_response();
                    }
                };
                if let Some(growing) = self.hls.handle_growing(&request, peer.ip()) {
                    return growing.map(Body::new);
                }
                return self.hls.handle(&request, peer.ip()).await.map(Body::new);
            }
            let http =
                HttpRequest { peer: peer.ip(), uri: request.uri(), headers: request.headers() };
            if let Err(refusal) = self.access.count_request(|| http.address(&self.access)) {
                let problem = errors::refused(&refusal, http, &self.access);
                return ([(ACCESS_CONTROL_ALLOW_ORIGIN, "*")], problem).into_response();
            }
        }
        if let Some(services) = &self.services {
            request.extensions_mut().insert(Arc::clone(services));
        }
        let answer = self.router.clone().oneshot(request.map(Body::new)).await;
        answer.unwrap_or_else(|never| match never {})
    }
}

impl Service for Routes {
    fn takes(&self, path: &str) -> bool {
        // The direct path sends only responses of known length.
        is_media(path) && !self.hls.is_growing(path) && !self.refuses_start(path)
    }

    async fn answer(&self, request: &Request<()>, peer: SocketAddr) -> Reply {
        self.hls.reply(request, peer.ip()).await
    }

    fn park(
        &self,
        request: &Request<()>,
        peer: SocketAddr,
        writer: &Arc<SharedWriter>,
    ) -> Option<Duration> {
        self.hls.enqueue(request, peer.ip(), writer)
    }

    fn late(&self) -> Reply {
        self.hls.timeout_reply()
    }

    async fn call(self: Arc<Self>, request: Request<Incoming>) -> Response {
        self.respond(request).await
    }
}

impl http3::Responder for Routes {
    async fn respond(&self, request: Request<Full<Bytes>>) -> Response {
        Self::respond(self, request).await
    }
}

fn is_media(path: &str) -> bool {
    // `/dash/whip` and `/dash/whep` are endpoints of a stream called `dash`.
    path.starts_with("/hls/") || path.starts_with("/dash/") && path.ends_with(".mpd")
}

/// The routes served by axum.
pub(super) fn router(app: &Arc<App>) -> Router {
    let response_bytes = app.config.values().limits.api_answers.bytes();
    let response_limit = ResponseLimit::new(app.access.clone(), response_bytes);
    let api_routes = Router::new().route("/metrics", get(metrics)).merge(api::router());
    Router::new()
        .route("/healthz", get(healthz))
        .route("/readyz", get(readyz))
        .merge(api_routes.layer(from_fn_with_state(response_limit, response_budget::enforce)))
        .merge(webrtc::router())
        .merge(rooms::router())
        .merge(reports::router())
        .merge(clearkey::router())
        .merge(vod::router())
        .route("/", get(page))
        .route("/recordings", get(page))
        .route("/publish/{*stream}", get(stream_page))
        .route("/play/{*stream}", get(stream_page))
        .route("/embed/{*stream}", get(embed))
        .route("/examples/{*page}", get(page))
        .route("/sdk/headwater.js", get(page))
        .route("/assets/{*file}", get(page))
        .route("/favicon.ico", get(page))
        .route("/.well-known/acme-challenge/{token}", get(acme_challenge))
        .fallback(fallback)
        .method_not_allowed_fallback(wrong_method)
        .with_state(Arc::clone(app))
}

async fn healthz(State(app): State<Arc<App>>) -> Response {
    health(&app, app.health.alive())
}

async fn readyz(State(app): State<Arc<App>>, parts: http::request::Parts) -> Response {
    let mut reasons = api::not_ready_reasons(&app.cluster);
    let services = parts.extensions.get::<Arc<NodeServices>>();
    reasons.extend(services.and_then(|services| services.rooms.not_ready_reason()));
    let mut report = app.health.ready().and(reasons);
    if app.health.is_draining() || api::is_draining(&app.cluster) {
        report.status = "draining";
    }
    // Players poll this to learn when to move, also from other nodes' pages.
    ([(ACCESS_CONTROL_ALLOW_ORIGIN, "*")], health(&app, report)).into_response()
}

/// The body of a health response.
#[derive(Serialize)]
struct HealthBody {
    #[serde(flatten)]
    report: Report,
    /// The node's clock, from which pages compute latency.
    time: String,
}

fn health(app: &App, report: Report) -> Response {
    let status = if report.is_ok() { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    let no_store = [(CACHE_CONTROL, "no-store")];
    let time = app.clock.now().to_rfc3339_millis();
    (status, no_store, axum::Json(HealthBody { report, time })).into_response()
}

async fn metrics(
    State(app): State<Arc<App>>,
    Extension(Peer(peer)): Extension<Peer>,
    parts: Parts,
) -> Result<Response, Problem> {
    app.allow(peer, &parts, Action::Look).await?;
    let services = parts.extensions.get::<Arc<NodeServices>>();
    let headers =
        [(CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8"), (CACHE_CONTROL, "no-store")];
    Ok((headers, services.map_or_else(crate::metrics::render, |it| it.monitor.metrics()))
        .into_response())
}

/// A page whose path contains a stream name, or the status that it polls.
async fn stream_page(
    State(app): State<Arc<App>>,
    Extension(Peer(peer)): Extension<Peer>,
    path: PathParam,
    parts: Parts,
) -> Result<Response, Problem> {
    let name = params::path(path)?;
    if let Some(name) = name.strip_suffix("/-/status") {
        let action =
            if parts.uri.path().starts_with("/publish/") { Action::Publish } else { Action::Play };
        return Ok(
            api::page_status::respond(&app, peer, &parts, action, &params::stream(name)?).await
        );
    }
    if let Some((name, services)) =
        name.strip_suffix("/-/breaks").zip(parts.extensions.get::<Arc<NodeServices>>())
    {
        return Ok(api::page_status::respond_with_breaks(
            &app,
            services,
            (peer, &parts),
            &params::stream(name)?,
        )
        .await);
    }
    params::stream(name.strip_suffix('/').unwrap_or(&name))?;
    page(parts.uri, parts.headers).await
}

/// The player alone, for other sites' iframes.
async fn embed(
    State(app): State<Arc<App>>,
    Extension(Peer(peer)): Extension<Peer>,
    path: PathParam,
    parts: Parts,
) -> Result<Response, Problem> {
    let policy =
        assets::embedding_policy(&app.current_config(&parts).extended().play.frame_ancestors);
    let mut response = stream_page(State(app), Extension(Peer(peer)), path, parts).await?;
    if let Ok(policy) = HeaderValue::try_from(policy) {
        response.headers_mut().insert(CONTENT_SECURITY_POLICY, policy);
    }
    Ok(response)
}

/// ACME's `http-01` challenge.
async fn acme_challenge(
    services: Option<Extension<Arc<NodeServices>>>,
    token: PathParam,
    uri: Uri,
) -> Result<String, Problem> {
    let answer = || services?.certificates.as_ref()?.http_challenge(&token.ok()?);
    answer().ok_or_else(|| not_found(&uri))
}

async fn page(uri: Uri, headers: HeaderMap) -> Result<Response, Problem> {
    let Some(asset) = assets::find(uri.path()) else { return Err(not_found(&uri)) };
    Ok(assets::respond(asset, &headers).map(Body::from))
}

/// Unmatched paths. MediaMTX-style endpoints arrive here, since they start with the stream name.
async fn fallback(
    State(app): State<Arc<App>>,
    Extension(Peer(peer)): Extension<Peer>,
    parts: Parts,
    body: Body,
) -> Response {
    if let Some(response) = webrtc::stream_first(&app, peer, &parts, body).await {
        return response;
    }
    if parts.method == Method::OPTIONS {
        return alive();
    }
    not_found(&parts.uri).into_response()
}

fn not_found(uri: &Uri) -> Problem {
    let detail = format!("there is nothing at {}", uri.path());
    Problem::new(StatusCode::NOT_FOUND, "not-found", "Not found", detail)
}

async fn wrong_method(method: Method) -> Response {
    if method == Method::OPTIONS {
        return alive();
    }
    let detail = "this resource does not support this method; see the Allow header";
    let status = StatusCode::METHOD_NOT_ALLOWED;
    Problem::new(status, "method-not-allowed", "Wrong method", detail).into_response()
}

/// The response to `OPTIONS` on any path, which load balancers use as a health check (HAProxy's
/// `option httpchk`).
fn alive() -> Response {
    StatusCode::NO_CONTENT.into_response()
}
