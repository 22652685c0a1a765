//! WHIP (RFC 9725) and WHEP signalling. This module has what both share: routing, media types,
//! entity tags, `PATCH` and `DELETE`.

use headwater_context::Context;
use headwater_context::meeting::StartTrace;
use headwater_http::Problem;
use headwater_http::errors;
use headwater_http::params;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Path, State};
use axum::response::{IntoResponse as _, Response};
use axum::routing::{MethodRouter, any};
use axum::{Extension, Router};
use headwater_access::log_limit::LogLimit;
use headwater_access::{AccessRequest, Action, Nearness, Refusal, Ticket};
use headwater_live::sessions::{Dismissal, Role, SessionInfo};
use headwater_media::{SessionId, StreamName};
use headwater_sfu::{CloseReason, PatchOutcome, Sfu, SfuError};
use http::header::{
    ACCESS_CONTROL_REQUEST_METHOD, CONTENT_ENCODING, CONTENT_TYPE, ETAG, HeaderValue, IF_MATCH,
};
use http::request::Parts;
use http::{HeaderMap, Method, StatusCode, Uri};

use crate::placement::Newcomer;
use crate::{
    IceServer, WebRtcService, events, forward, layer_requests, renewal, reply, standby, tls_port,
    whep, whip,
};
use headwater_http::params::PathParam;
use headwater_http::{Local, Peer};

/// The media type of offers and answers.
pub(crate) const SDP: &str = "application/sdp";
/// The media type of the extensions' bodies.
pub(crate) const JSON: &str = "application/json";
/// The media type of ICE fragments (RFC 8840).
pub(crate) const FRAGMENT: &str = "application/trickle-ice-sdpfrag";

/// `GET` and `HEAD` identify the resource and return no content (RFC 9725 §4.1).
const ENDPOINT_METHODS: &str = "GET, HEAD, POST, OPTIONS";
const SESSION_METHODS: &str = "GET, HEAD, PATCH, DELETE, OPTIONS";

static REFUSALS: LogLimit = LogLimit::new();

#[derive(Clone, Copy, PartialEq, Eq, Debug, serde::Serialize, serde::Deserialize)]
pub(crate) enum Protocol {
    Whip,
    Whep,
}

impl Protocol {
    fn action(self) -> Action {
        match self {
            Self::Whip => Action::Publish,
            Self::Whep => Action::Play,
        }
    }

    fn name(self) -> &'static str {
        match self {
            Self::Whip => "whip",
            Self::Whep => "whep",
        }
    }
}

pub(crate) fn router() -> Router<Arc<WebRtcService>> {
    Router::new()
        .route("/whip/{*path}", endpoints(Protocol::Whip))
        .route("/whep/{*path}", endpoints(Protocol::Whep))
        .route("/whip", any(missing_stream_name))
        .route("/whip/", any(missing_stream_name))
        .route("/whep", any(missing_stream_name))
        .route("/whep/", any(missing_stream_name))
}

/// Explains the most common mistake in a WHIP or WHEP URL.
async fn missing_stream_name(uri: Uri) -> Response {
    let endpoint = uri.path().trim_end_matches('/');
    let detail = format!("the URL needs the stream's name: {endpoint}/NAME");
    let problem = Problem::new(StatusCode::NOT_FOUND, "not-found", "No stream named", detail);
    let mut response = problem.into_response();
    reply::allow_any_origin(&mut response);
    response
}

/// The handler for a protocol's endpoints and sessions.
fn endpoints(protocol: Protocol) -> MethodRouter<Arc<WebRtcService>> {
    any(move |State(service), Extension(Peer(peer)), path: PathParam, parts: Parts, body: Body| {
        Request::new(service, peer, parts, protocol).answer(path, body)
    })
}

/// Handles the MediaMTX-style endpoints `/{stream}/whip` and `/{stream}/whep`; `None` for other
/// paths.
pub(crate) async fn stream_first(
    service: &Arc<WebRtcService>,
    peer: SocketAddr,
    parts: &Parts,
    body: Body,
) -> Option<Response> {
    let (protocol, stream) = split_stream_first(parts.uri.path())?;
    let request = Request::new(Arc::clone(service), peer, parts.clone(), protocol);
    // Proxies authorize by path prefix, so redirect to the canonical path.
    if parts.method == Method::POST && request.is_proxied() {
        let query = parts.uri.query().map(|query| format!("?{query}")).unwrap_or_default();
        return Some(reply::redirect(&format!("/{}/{stream}{query}", protocol.name())));
    }
    let stream = headwater_access::request::percent_decoded(stream).into_owned();
    Some(request.answer(Ok(Path(stream)), body).await)
}

/// Splits a MediaMTX-style path into protocol and stream.
fn split_stream_first(path: &str) -> Option<(Protocol, &str)> {
    let path = path.strip_prefix('/')?;
    let (stream, protocol) = path.strip_suffix('/').unwrap_or(path).rsplit_once('/')?;
    let protocol =
        [Protocol::Whip, Protocol::Whep].into_iter().find(|known| known.name() == protocol);
    Some((protocol?, stream))
}

/// A WHIP or WHEP request.
pub(crate) struct Request {
    pub(crate) service: Arc<WebRtcService>,
    pub(crate) context: Arc<Context>,
    pub(crate) parts: Parts,
    pub(crate) peer: SocketAddr,
    pub(crate) protocol: Protocol,
}

impl Request {
    pub(crate) fn new(
        service: Arc<WebRtcService>,
        peer: SocketAddr,
        parts: Parts,
        protocol: Protocol,
    ) -> Self {
        Self { context: Arc::clone(&service.context), service, peer, parts, protocol }
    }

    async fn answer(self, path: PathParam, body: Body) -> Response {
        let method = self.parts.method.clone();
        let mut response = self.dispatch(path, body).await.into_response();
        reply::allow_any_origin(&mut response);
        let (status, protocol) = (response.status().as_u16().to_string(), self.protocol.name());
        metrics::counter!("headwater_webrtc_requests_total", "protocol" => protocol,
            "method" => method_label(&method), "status" => status)
        .increment(1);
        response
    }

    async fn dispatch(&self, path: PathParam, body: Body) -> Result<Response, Problem> {
        let path = params::path(path)?;
        let path = path.strip_suffix('/').unwrap_or(&path);
        let (stream, session) = params::stream_and_session(path)?;
        let method = &self.parts.method;
        let Some(session) = session else {
            return match *method {
                Method::GET | Method::HEAD => Ok(reply::endpoint()),
                Method::OPTIONS => {
                    let accept = Some((reply::ACCEPT_POST, SDP));
                    let response = reply::options(ENDPOINT_METHODS, accept);
                    // TURN credentials are only for authorized clients (RFC 9725 §4.6).
                    let is_preflight = self.parts.headers.contains_key(ACCESS_CONTROL_REQUEST_METHOD);
                    let is_allowed = !is_preflight
                        && self.service.has_ice_servers()
                        && self.context.access.authorize(&self.question(&stream)).await.is_ok();
                    let servers = if is_allowed { self.ice_servers() } else { Vec::new() };
                    reply::with_servers(response, &servers)
                }
                Method::POST => self.offer(&stream, body).await.inspect_err(|problem| {
                    // Encoders show at most the status code, so log the reason.
                    if matches!(self.protocol, Protocol::Whip) && REFUSALS.may_log() {
                        tracing::info!(%stream, peer = %self.client(), %problem, "WHIP publisher refused");
                    }
                }),
                _ => Err(reply::wrong_method(ENDPOINT_METHODS)),
            };
        };
        let id = session.split('/').next().and_then(|id| id.parse().ok());
        let id = id.filter(|_| method != Method::OPTIONS);
        match id.and_then(|id| forward::node_of(&self.context, id)).zip(id) {
            Some(elsewhere) => forward::send(self, elsewhere, path, body).await,
            None => self.about_session(stream, session, body).await,
        }
    }

    /// Answers a request that another node has passed on. It opens no session, and goes no further.
    pub(crate) async fn answer_forwarded(&self, path: &str, body: Body) -> Response {
        let answer = match params::stream_and_session(path) {
            Ok((stream, Some(session))) => self.about_session(stream, session, body).await,
            _ => Err(errors::no_such_session()),
        };
        answer.into_response()
    }

    /// `session` is the session's id and what follows it in the path.
    async fn about_session(
        &self,
        stream: StreamName,
        session: &str,
        body: Body,
    ) -> Result<Response, Problem> {
        if let Some((session, renewal::PATH)) = session.split_once('/') {
            return renewal::answer(self, &stream, session, body).await;
        }
        if let (Protocol::Whep, Some((session, rest))) = (self.protocol, session.split_once('/')) {
            return match rest {
                layer_requests::PATH => layer_requests::answer(self, &stream, session, body).await,
                standby::PATH => standby::resume(self, &stream, session).await,
                _ => events::answer(self, &stream, session, rest, body).await,
            };
        }
        match self.parts.method {
            Method::OPTIONS => {
                let accept = Some((reply::ACCEPT_PATCH, FRAGMENT));
                Ok(reply::options(SESSION_METHODS, accept))
            }
            Method::GET | Method::HEAD => {
                self.allow_session(&stream, params::session(session)?).await?;
                Ok(StatusCode::NO_CONTENT.into_response())
            }
            Method::PATCH => self.patch(&stream, params::session(session)?, body).await,
            Method::DELETE => self.delete(&stream, params::session(session)?).await,
            _ => Err(reply::wrong_method(SESSION_METHODS)),
        }
    }

    pub(crate) fn client(&self) -> SocketAddr {
        params::client(self.peer, &self.parts.headers, &self.context.access)
    }

    pub(crate) fn session_info(&self, role: Role, stream: &StreamName) -> SessionInfo {
        let (protocol, peer) = (self.protocol.name(), self.client());
        SessionInfo { role, protocol, stream: stream.clone(), peer }
    }

    fn is_proxied(&self) -> bool {
        let Parts { headers, uri, .. } = &self.parts;
        headwater_access::request::nearness(headers, uri, &self.context.access) == Nearness::Proxied
    }

    pub(crate) fn question(&self, stream: &StreamName) -> AccessRequest {
        let (http, protocol) =
            (params::for_access(self.peer, &self.parts), headwater_access::Protocol::WebRtc);
        http.question(&self.context.access, self.protocol.action(), Some(stream), protocol)
    }

    pub(crate) fn refused(&self, refusal: &Refusal) -> Problem {
        errors::refused(refusal, params::for_access(self.peer, &self.parts), &self.context.access)
    }

    /// Authorizes a request about a session, and checks that the session is open.
    pub(crate) async fn allow_session(
        &self,
        stream: &StreamName,
        session: SessionId,
    ) -> Result<(), Problem> {
        let mut question = self.question(stream);
        question.session = Some(session);
        self.context
            .access
            .authorize_session(&question)
            .await
            .map_err(|refusal| self.refused(&refusal))?;
        self.check_session(stream, session)
    }

    pub(crate) fn sfu(&self) -> Result<Arc<Sfu>, Problem> {
        (self.service.sfu)().ok_or_else(|| {
            Problem::new(
                StatusCode::SERVICE_UNAVAILABLE,
                "webrtc-off",
                "WebRTC disabled",
                "WebRTC is disabled on this node ([webrtc] enabled), or the node is shutting down",
            )
        })
    }

    pub(crate) async fn text(&self, body: Body) -> Result<String, Problem> {
        self.context.body_text(body).await
    }

    /// `POST`: an offer for a new session.
    async fn offer(&self, stream: &StreamName, body: Body) -> Result<Response, Problem> {
        let newcomer = Newcomer::of(self, stream);
        if let Some(newcomer) = &newcomer
            && let Some(redirect) = newcomer.redirect().await?
        {
            return Ok(redirect);
        }
        let observer = self.service.observer.as_ref().filter(|_| self.protocol == Protocol::Whep);
        let traced = observer.filter(|_| !standby::is_requested(self));
        let mut trace = traced.and_then(|observer| observer.trace(stream, &self.parts.headers));
        let admitted = match observer.is_some_and(|observer| observer.is_uplink_full()) {
            true => Err(errors::uplink_full()),
            false => self.admit(stream).await,
        };
        let grant = admitted.as_ref().ok().map(|ticket| ticket.grant().clone());
        let answer = match admitted {
            Ok(ticket) => self.answer_offer(stream, body, ticket, &mut trace).await,
            Err(problem) => Err(problem),
        };
        if let (Some(trace), Err(problem)) = (trace, &answer) {
            trace.fail(problem.to_string());
        }
        match newcomer {
            Some(newcomer) => newcomer.conclude(answer, grant.as_ref()),
            None => answer,
        }
    }

    async fn admit(&self, stream: &StreamName) -> Result<Ticket, Problem> {
        let admitted = self.context.access.admit(self.question(stream).for_start()).await;
        admitted.map_err(|refusal| self.refused(&refusal))
    }

    async fn answer_offer(
        &self,
        stream: &StreamName,
        body: Body,
        ticket: Ticket,
        trace: &mut Option<Box<dyn StartTrace>>,
    ) -> Result<Response, Problem> {
        media_type(&self.parts.headers, SDP)?;
        let offer = self.text(body).await?;
        self.not_draining()?;
        match self.protocol {
            Protocol::Whip => whip::publish(self, stream, &offer, ticket).await,
            Protocol::Whep => whep::play(self, stream, &offer, ticket, trace).await,
        }
    }

    pub(crate) fn not_draining(&self) -> Result<(), Problem> {
        let draining = self.context.health.is_draining();
        if draining { Err(sfu_problem(SfuError::ShuttingDown)) } else { Ok(()) }
    }

    /// 201 with the SDP answer (RFC 9725 §4.2).
    pub(crate) fn created(
        &self,
        stream: &StreamName,
        session: SessionId,
        sdp: String,
        etag: &str,
    ) -> Result<Response, Problem> {
        let location = format!("/{}/{stream}/-/{session}", self.protocol.name());
        let extensions = match self.protocol {
            Protocol::Whip => Vec::new(),
            Protocol::Whep => vec![events::link(&location), layer_requests::link(&location)],
        };
        reply::created(&location, self.with_candidates(sdp), etag, &self.ice_servers(), &extensions)
    }

    /// A TURN server's quota for a user then applies to each client's address.
    fn ice_servers(&self) -> Vec<IceServer> {
        let user = self.client().ip().to_string().replace(':', "-");
        self.service.ice_servers(&self.parts, &user)
    }

    /// Completes the candidates of an answer or ICE restart fragment for this client.
    fn with_candidates(&self, mut answer: String) -> String {
        if !self.service.config.forwarded.is_empty()
            && let Some(first_port) = self.service.worker_ports().first()
        {
            answer = self.service.lookups.add_candidates(answer, *first_port);
        }
        let answer = self.prefer_local_address(answer);
        match self.service.tls_port.get() {
            Some(shared) => tls_port::add_candidates(&answer, shared.address(&self.parts).1),
            None => answer,
        }
    }

    /// Puts the address that the client connected to first among the candidates.
    fn prefer_local_address(&self, answer: String) -> String {
        let Some(Local(here)) = self.parts.extensions.get::<Local>() else { return answer };
        let here = here.ip().to_canonical();
        // Behind a proxy, the address is the one the proxy used. Link-local addresses need a zone,
        // which candidates cannot carry.
        let is_link_local = matches!(here, IpAddr::V6(ip) if ip.is_unicast_link_local());
        if here.is_loopback() || is_link_local || self.is_proxied() {
            return answer;
        }
        let webrtc = &self.service.config;
        let listens = webrtc.listen.ip();
        let reaches = listens.is_unspecified() && (listens.is_ipv6() || here.is_ipv4());
        let is_behind_nat = !webrtc.public_addresses.is_empty() || !webrtc.forwarded.is_empty();
        reply::prefer_address(&answer, here, reaches && !is_behind_nat)
    }

    /// Checks that the session exists and belongs to this stream and protocol: an id alone grants
    /// nothing.
    pub(crate) fn check_session(
        &self,
        stream: &StreamName,
        session: SessionId,
    ) -> Result<(), Problem> {
        let (status, slug, detail) = match self.context.sessions.dismissed(session) {
            Some(Dismissal::Kicked) => {
                (StatusCode::GONE, "session-kicked", "an operator has ended this session")
            }
            Some(Dismissal::Replaced) => (
                StatusCode::NOT_FOUND,
                "session-replaced",
                "another publisher has taken over the stream",
            ),
            None if self.service.sessions.is(session, stream, self.protocol.name()) => {
                return Ok(());
            }
            None => return Err(errors::no_such_session()),
        };
        Err(Problem::new(status, slug, "Session ended", detail))
    }

    /// `PATCH`: trickled candidates, or an ICE restart (RFC 9725 §4.3).
    async fn patch(
        &self,
        stream: &StreamName,
        session: SessionId,
        body: Body,
    ) -> Result<Response, Problem> {
        self.allow_session(stream, session).await?;
        media_type(&self.parts.headers, FRAGMENT)
            .map_err(|problem| problem.with_header(reply::ACCEPT_PATCH, reply::FRAGMENT_VALUE))?;
        let tags = entity_tags(&self.parts.headers)?;
        let fragment = self.text(body).await?;
        let sfu = self.sfu()?;
        let Some(tags) = tags else {
            sfu.trickle(session, &fragment).await.map_err(sfu_problem)?;
            return Ok(StatusCode::NO_CONTENT.into_response());
        };
        let mut outcome = Err(SfuError::UnknownSession);
        for tag in &tags {
            outcome = sfu.patch(session, &fragment, tag.as_deref()).await;
            if !matches!(outcome, Err(SfuError::StaleEtag { .. })) {
                break;
            }
        }
        match outcome.map_err(sfu_problem)? {
            PatchOutcome::NoContent => Ok(StatusCode::NO_CONTENT.into_response()),
            PatchOutcome::Restarted { fragment, etag } => {
                let headers =
                    [(CONTENT_TYPE, reply::FRAGMENT_VALUE), (ETAG, reply::quoted(&etag)?)];
                Ok((headers, self.with_candidates(fragment)).into_response())
            }
        }
    }

    /// `DELETE`: ends the session.
    async fn delete(&self, stream: &StreamName, session: SessionId) -> Result<Response, Problem> {
        self.allow_session(stream, session).await?;
        self.service.sessions.remove(session);
        let sfu = self.sfu()?;
        // Spawned so that it completes even if the client disconnects.
        let closing = tokio::spawn(async move { sfu.close(session, CloseReason::Requested).await });
        let _ = closing.await;
        Ok(StatusCode::OK.into_response())
    }
}

/// Requires exactly one `Content-Type` matching `expected`, ignoring parameters, and no content
/// coding.
pub(crate) fn media_type(headers: &HeaderMap, expected: &'static str) -> Result<(), Problem> {
    let mut given = headers.get_all(CONTENT_TYPE).iter();
    let one = given.next().filter(|_| given.next().is_none());
    let essence = one.and_then(|value| value.to_str().ok()?.split(';').next()).unwrap_or("");
    let plain = |coding: &HeaderValue| coding.as_bytes().eq_ignore_ascii_case(b"identity");
    let detail = if !essence.trim().eq_ignore_ascii_case(expected) {
        format!("send Content-Type: {expected}")
    } else if !headers.get_all(CONTENT_ENCODING).iter().all(plain) {
        "send the body without Content-Encoding".to_owned()
    } else {
        return Ok(());
    };
    Err(errors::unsupported_media_type(detail))
}

/// Maximum entity tags read from `If-Match`.
const TAGS_MAX: usize = 8;

/// The unquoted tags of `If-Match`, if present. A `None` entry is `*`, which WHEP's examples quote.
/// Weak tags never match (RFC 9110 §13.1.1) and are skipped.
fn entity_tags(headers: &HeaderMap) -> Result<Option<Vec<Option<String>>>, Problem> {
    let Some(value) = headers.get(IF_MATCH) else { return Ok(None) };
    let text = value.to_str().unwrap_or("");
    let strong = |tag: &str| tag.strip_prefix('"')?.strip_suffix('"').map(str::to_owned);
    let tags: Vec<_> = text
        .split(',')
        .take(TAGS_MAX)
        .map(str::trim)
        .filter_map(
            |tag| if matches!(tag, "*" | "\"*\"") { Some(None) } else { strong(tag).map(Some) },
        )
        .collect();
    if tags.is_empty() { Err(stale("If-Match needs a strong entity tag")) } else { Ok(Some(tags)) }
}

fn stale(detail: &str) -> Problem {
    let status = StatusCode::PRECONDITION_FAILED;
    Problem::new(status, "precondition-failed", "Stale entity tag", detail)
}

/// Maps an SFU error to a response.
pub(crate) fn sfu_problem(error: SfuError) -> Problem {
    let detail = error.to_string();
    let bad = StatusCode::BAD_REQUEST;
    match error {
        SfuError::MalformedSdp(_) => Problem::new(bad, "malformed-sdp", "Malformed SDP", detail),
        SfuError::MalformedFragment(_) => {
            Problem::new(bad, "malformed-sdp-fragment", "Malformed ICE fragment", detail)
        }
        // Not 406, which in WHEP announces a counter-offer.
        SfuError::NotAcceptable(_) => Problem::new(
            StatusCode::UNPROCESSABLE_ENTITY,
            "not-acceptable",
            "Nothing in the offer can be served",
            detail,
        ),
        SfuError::StaleEtag { .. } => stale(&detail),
        SfuError::TagRequired => {
            let status = StatusCode::PRECONDITION_REQUIRED;
            Problem::new(status, "precondition-required", "If-Match required", detail)
        }
        SfuError::UnknownSession => errors::no_such_session(),
        SfuError::LimitReached { .. } => {
            let detail = format!("{detail} ([limits] sessions, webrtc_half_open): try again");
            errors::limit_reached(detail, 2)
        }
        SfuError::Overloaded => {
            let detail = format!("{detail} ([limits] webrtc_load): use another node, or try again");
            errors::limit_reached(detail, 5)
        }
        SfuError::ShuttingDown => {
            let status = StatusCode::SERVICE_UNAVAILABLE;
            Problem::new(status, "shutting-down", "Shutting down", detail).retry_after(2)
        }
        error => {
            tracing::error!(%error, "the SFU failed");
            let status = StatusCode::INTERNAL_SERVER_ERROR;
            Problem::new(status, "internal", "Internal error", "see the node's log")
        }
    }
}

/// The method as a low-cardinality metric label.
fn method_label(method: &Method) -> &'static str {
    match *method {
        Method::POST => "POST",
        Method::PATCH => "PATCH",
        Method::DELETE => "DELETE",
        Method::OPTIONS => "OPTIONS",
        Method::GET => "GET",
        Method::HEAD => "HEAD",
        _ => "other",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tags(value: &str) -> Result<Option<Vec<Option<String>>>, u16> {
        let mut headers = HeaderMap::new();
        headers.insert(IF_MATCH, HeaderValue::from_str(value).unwrap());
        entity_tags(&headers).map_err(|problem| problem.status().as_u16())
    }

    #[test]
    fn mediamtx_addresses_name_the_stream_first() {
        for (path, expected) in [
            ("/cam1/whip", Some((Protocol::Whip, "cam1"))),
            ("/a/b/whep/", Some((Protocol::Whep, "a/b"))),
            ("/a/whip/b/whep", Some((Protocol::Whep, "a/whip/b"))),
            ("/whip", None),
            ("/cam1", None),
            ("/cam1/whipped", None),
            ("/cam1/publish", None),
        ] {
            assert_eq!(split_stream_first(path), expected, "{path}");
        }
    }

    #[test]
    fn if_match_takes_strong_tags_lists_and_the_star() {
        let some = |tags: &[Option<&str>]| {
            Ok(Some(tags.iter().map(|tag| tag.map(str::to_owned)).collect::<Vec<_>>()))
        };
        assert!(entity_tags(&HeaderMap::new()).unwrap().is_none());
        assert_eq!(tags("*"), some(&[None]));
        assert_eq!(tags("\"*\""), some(&[None]));
        assert_eq!(tags("\"a\""), some(&[Some("a")]));
        assert_eq!(tags("\"a\" , W/\"b\", \"c\""), some(&[Some("a"), Some("c")]));
        for bad in ["W/\"a\"", "a", "\"", ""] {
            assert_eq!(tags(bad), Err(412), "{bad}");
        }
    }

    #[test]
    fn the_media_type_is_compared_without_parameters_and_case() {
        for (given, ok) in [
            ("application/sdp", true),
            ("Application/SDP; charset=utf-8", true),
            ("application/sdpx", false),
            ("text/plain", false),
        ] {
            let mut headers = HeaderMap::new();
            headers.insert(CONTENT_TYPE, HeaderValue::from_static(given));
            assert_eq!(media_type(&headers, SDP).is_ok(), ok, "{given}");
        }
        let mut headers = HeaderMap::new();
        assert_eq!(media_type(&headers, SDP).unwrap_err().status(), 415);
        let sdp = HeaderValue::from_static(SDP);
        headers.append(CONTENT_TYPE, sdp.clone());
        headers.insert(CONTENT_ENCODING, HeaderValue::from_static("identity"));
        assert!(media_type(&headers, SDP).is_ok());
        headers.insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
        assert!(media_type(&headers, SDP).is_err());
        headers.remove(CONTENT_ENCODING);
        headers.append(CONTENT_TYPE, sdp);
        assert!(media_type(&headers, SDP).is_err(), "several");
    }
}
