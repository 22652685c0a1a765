//! The route table, from the node's own routes and those of its capabilities.

use super::unread_body::discarding;
use super::{Site, api, pages, probes};
use crate::app::App;
use headwater_context::meeting::StartObserver;
use headwater_http::api::Api;
use headwater_http::http3;
use headwater_http::response_budget::{self, ResponseLimit};
use headwater_http::server::Service;
use headwater_http::{Content, Ends, Local, Peer, Problem, Tls, errors, params};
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
use headwater_access::Access;
use headwater_access::request::HttpRequest;
use headwater_hls::service::{HlsService, Reply, SharedWriter};
use headwater_live::placer::Placer;
use headwater_live::share::{ClientShare, ClientSlot, ClientSlots};
use http::header::{ACCESS_CONTROL_ALLOW_ORIGIN, ALT_SVC, HeaderValue, SERVER};
use http::request::Parts;
use http::{Method, Request, StatusCode, Version};
use hyper::body::Incoming;
use tower::ServiceExt as _;

/// `Server` of every response.
const SERVER_VALUE: HeaderValue =
    HeaderValue::from_static(concat!("headwater/", env!("CARGO_PKG_VERSION")));

/// Media up to this size is sent in one piece.
const JOINED_BYTES_MAX: u64 = 16 << 10;

/// The service behind the listener.
#[derive(Clone)]
pub struct Routes {
    router: Router,
    hls: HlsService,
    access: Access,
    starts: Option<Arc<dyn StartObserver>>,
    advertises_http3: bool,
    is_tls: bool,
    /// Requests for media that share a connection with others. The limit on connections bounds the rest.
    multiplexed: Arc<ClientSlots>,
    share: ClientShare,
}

impl Routes {
    /// Builds the routes for media, WHIP and WHEP, the pages, and the API of the node and its cluster.
    #[must_use]
    pub fn new(app: &Arc<App>, hls: HlsService) -> Self {
        Self::of(Site::of(app), hls)
    }

    pub(crate) fn of(site: Site, hls: HlsService) -> Self {
        let site = Arc::new(site);
        let app = &site.app;
        let origin = app.config.extended().hls.allow_origin.as_ref();
        if let Some(origin) = origin.and_then(|origin| HeaderValue::from_str(origin.as_str()).ok())
        {
            Reply::allow_origin(origin);
        }
        let waiting_max = app.config.values().limits.hls_waiting as usize;
        Self {
            router: router(&site),
            hls,
            access: app.access.clone(),
            starts: site.named().map(|named| named.observer.clone() as _),
            advertises_http3: false,
            is_tls: false,
            multiplexed: Arc::new(ClientSlots::new("hls_waiting", waiting_max)),
            share: app.sessions.client_share(&app.access),
        }
    }

    /// The same for HTTPS, whose clients `placer` sends to no plain address.
    pub(crate) fn over_tls(self, placer: Arc<dyn Placer>) -> Self {
        Self { hls: self.hls.with_placer(placer, true), is_tls: true, ..self }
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
        let local = request.extensions().get::<Local>().copied();
        let ends = request.extensions().get().map(|&Peer(peer)| Ends { peer, local });
        self.respond_at(request, ends).await.map(joined)
    }

    async fn respond_at<B>(&self, request: Request<B>, ends: Option<Ends>) -> Response<Content>
    where
        B: http_body::Body<Data = Bytes, Error: Into<BoxError>> + Send + Sync + 'static,
    {
        let alternative = self.advertises_http3.then(|| http3::alt_svc(&request)).flatten();
        let mut response = match params::fields(&request).and_then(|()| params::host(&request)) {
            Ok(()) => self.route(request, ends).await,
            Err(problem) => problem.into_response().map(Content::Other),
        };
        response.headers_mut().insert(SERVER, SERVER_VALUE);
        response.headers_mut().extend(alternative.map(|value| (ALT_SVC, value)));
        response
    }

    /// The refusal for a `path` that starts an HLS player on a full node. DASH players poll their manifest,
    /// so it is served.
    fn refusal_of_start(&self, path: &str) -> Option<fn() -> Problem> {
        let starts = self.starts.as_ref()?;
        let problem: fn() -> Problem = match (starts.is_uplink_full(), starts.lacks_memory()) {
            (true, _) => errors::uplink_full,
            (_, true) => errors::memory_full,
            _ => return None,
        };
        (path.starts_with("/hls/") && !path.contains("/-/")).then_some(problem)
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
    async fn route<B>(&self, mut request: Request<B>, ends: Option<Ends>) -> Response<Content>
    where
        B: http_body::Body<Data = Bytes, Error: Into<BoxError>> + Send + Sync + 'static,
    {
        if let Some(ends @ Ends { peer, .. }) = ends {
            if let Some(problem) = self.refusal_of_start(request.uri().path())
                && request.method() == Method::GET
            {
                let redirect = self.hls.redirect_refused(&request.map(drop), peer.ip()).await;
                let redirect = redirect.map(|reply| reply.into_response().map(Content::Media));
                return redirect.unwrap_or_else(|| refusal(problem()));
            }
            if is_media(request.uri().path()) {
                let _slot = match self.take_share(peer.ip(), request.version()) {
                    Ok(slot) => slot,
                    Err(problem) => return refusal(problem),
                };
                if let Some(growing) = self.hls.handle_growing(&request, peer.ip()) {
                    return growing.map(|body| Content::Other(Body::new(body)));
                }
                return self.hls.handle(&request, peer.ip()).await.map(Content::Media);
            }
            let http =
                HttpRequest { peer: peer.ip(), uri: request.uri(), headers: request.headers() };
            if let Err(why) = self.access.count_request(|| http.address(&self.access)) {
                return refusal(errors::refused(&why, http, &self.access));
            }
            ends.add_to(&mut request);
            if self.is_tls {
                request.extensions_mut().insert(Tls);
            }
        }
        let answer = self.router.clone().oneshot(request.map(Body::new)).await;
        answer.unwrap_or_else(|never| match never {}).map(Content::Other)
    }
}

impl Service for Routes {
    fn takes(&self, path: &str) -> bool {
        // The direct path sends only responses of known length, and the same to every client.
        let is_usual = !self.advertises_http3 && self.refusal_of_start(path).is_none();
        is_usual && is_media(path) && !self.hls.is_growing(path)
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
        self.respond(discarding(request)).await
    }

    async fn call_at(self: Arc<Self>, request: Request<Incoming>, ends: Ends) -> Response<Content> {
        self.respond_at(discarding(request), Some(ends)).await
    }
}

impl http3::Responder for Routes {
    async fn respond(&self, request: Request<Full<Bytes>>) -> Response {
        Self::respond(self, request).await
    }
}

/// Each piece of a body takes a frame of HTTP/3, which costs more than copying a small one. An audio
/// part has a piece for each packet.
fn joined(content: Content) -> Body {
    match content {
        Content::Media(body) if body.rope().len() <= JOINED_BYTES_MAX => {
            body.rope().to_bytes().into()
        }
        other => other.into(),
    }
}

/// A problem that any page may read.
fn refusal(problem: Problem) -> Response<Content> {
    ([(ACCESS_CONTROL_ALLOW_ORIGIN, "*")], problem).into_response().map(Content::Other)
}

fn is_media(path: &str) -> bool {
    // `/dash/whip` and `/dash/whep` are endpoints of a stream called `dash`.
    path.starts_with("/hls/") || path.starts_with("/dash/") && path.ends_with(".mpd")
}

/// The routes served by axum.
fn router(site: &Arc<Site>) -> Router {
    let (access, limits) = (&site.app.access, &site.context.startup.limits);
    let (mut api, mut router) = (Api::default(), Router::new());
    api::add(site, &mut api);
    for capability in &site.capabilities {
        Arc::clone(capability).api(&mut api);
        router = router.merge(Arc::clone(capability).routes());
    }
    let response_limit = ResponseLimit::new(access.clone(), limits.api_answers.bytes());
    let large_responses = api
        .into_router(access, limits.http_body_timeout)
        .route("/metrics", get(probes::metrics).with_state(Arc::clone(site)))
        .layer(from_fn_with_state(response_limit, response_budget::enforce));
    pages::router()
        .route("/healthz", get(probes::healthz))
        .route("/readyz", get(probes::readyz))
        .fallback(fallback)
        .with_state(Arc::clone(site))
        .merge(router)
        .merge(large_responses)
        .method_not_allowed_fallback(wrong_method)
}

/// Unmatched paths. MediaMTX-style endpoints arrive here, since they start with the stream name.
async fn fallback(
    State(site): State<Arc<Site>>,
    Extension(Peer(peer)): Extension<Peer>,
    parts: Parts,
    body: Body,
) -> Response {
    if let Some(response) = site.webrtc.stream_first(peer, &parts, body).await {
        return response;
    }
    if parts.method == Method::OPTIONS {
        return alive();
    }
    pages::not_found(&parts.uri).into_response()
}

async fn wrong_method(method: Method) -> Response {
    if method == Method::OPTIONS {
        return alive();
    }
    let detail = "this resource does not support this method; see the Allow header";
    errors::wrong_method(detail).into_response()
}

/// The response to `OPTIONS` on any path, which load balancers use as a health check (HAProxy's
/// `option httpchk`).
fn alive() -> Response {
    StatusCode::NO_CONTENT.into_response()
}
