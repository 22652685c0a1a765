//! The JSON API under `/api/v1`: the node, its streams and its sessions.

mod access;
mod ad_breaks;
mod cluster;
pub(crate) mod measure;
pub(super) mod page_status;
mod quorum;
mod recordings;
mod removal;
mod rooms;
mod stream_actions;
mod thumbnail;
mod tree;
mod view;

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::Arc;

use axum::body::Body;
use axum::extract::{FromRequestParts, State};
use axum::response::{IntoResponse, Response};
use axum::routing::{delete, get, put};
use axum::{Extension, Json, Router};
pub(super) use cluster::{is_draining, not_ready_reasons};
use headwater_access::Action;
use headwater_cluster::command::Role as ClusterRole;
use headwater_hls::service as hls;
use headwater_live::sessions::{Role, SessionSnapshot};
use headwater_media::StreamName;
use http::StatusCode;
use http::header::{ACCESS_CONTROL_ALLOW_ORIGIN, CACHE_CONTROL, CONTENT_TYPE};
use http::request::Parts;
pub use quorum::Quorum;
use serde::de::DeserializeOwned;
use serde_json::Value;
pub use tree::{ArrivalView, HopView, LoadView, TreeNodeView, TreeView};
pub use view::{
    ClusterNodeView, ClusterView, JoinTokenView, NodeView, ResolutionView, SessionList,
    SessionView, StreamList, StreamView, TrackView,
};

use self::view::{
    RenditionView, StreamWithRenditions, StreamsWithRenditions, SubjectSession, SubjectSessionList,
};
use super::params::PathParam;
use super::server::Peer;
use super::{App, NodeServices, Problem, body, errors, params};
#[doc(hidden)]
pub use crate::deprecated::http::api::*;
use crate::monitor::Load;

/// Default of `?limit=` for the session list.
const SESSIONS_DEFAULT: usize = 1_000;

const OPENAPI: &str = include_str!("openapi.json");

pub(super) fn router() -> Router<Arc<App>> {
    Router::new()
        .route("/api/v1/openapi.json", get(openapi))
        .route("/api/v1/node", get(node))
        .route("/api/v1/streams", get(streams))
        .route(
            "/api/v1/streams/{*stream}",
            get(stream).post(stream_actions::respond).delete(stream_actions::respond),
        )
        .route("/api/v1/recordings", get(recordings::list))
        .route("/api/v1/sources", get(sources))
        .route("/api/v1/sessions", get(sessions))
        .route("/api/v1/sessions/{session}", delete(kick))
        .route("/api/v1/cluster/tree", put(tree::set))
        .route("/api/v1/cluster/tree/{*stream}", get(tree::tree))
        .merge(access::router())
        .merge(cluster::router())
        .merge(rooms::router())
}

/// Extractor for a caller with read access.
struct Reader {
    app: Arc<App>,
    /// The caller also has admin access.
    is_operator: bool,
    services: Option<Arc<NodeServices>>,
}

impl FromRequestParts<Arc<App>> for Reader {
    type Rejection = Response;

    async fn from_request_parts(parts: &mut Parts, app: &Arc<App>) -> Result<Self, Response> {
        let peer = Extension::<Peer>::from_request_parts(parts, app).await;
        let Extension(Peer(peer)) = peer.map_err(IntoResponse::into_response)?;
        let grant =
            app.allow(peer, parts, Action::Look).await.map_err(IntoResponse::into_response)?;
        let services = parts.extensions.get::<Arc<NodeServices>>().cloned();
        Ok(Self { app: Arc::clone(app), is_operator: grant.is_admin(), services })
    }
}

impl Reader {
    /// Fills in the streams' `quality`, `health`, `redundancy` and `recording`.
    async fn add_figures(&self, views: &mut [(StreamName, StreamWithRenditions)]) {
        let Some(services) = self.services.as_ref().filter(|_| !views.is_empty()) else { return };
        let monitor = &services.monitor;
        let quality = monitor.quality.of_cluster().await;
        for (name, view) in views {
            view.stream.warnings.extend(view::service_warnings(services, name));
            (view.quality, view.health) = (quality.of(name), monitor.health_of(name));
            (view.redundancy, view.recording) =
                (services.standbys.describe(name), services.recordings.describe(name));
        }
    }
}

/// Extractor for a caller with admin access.
struct Operator {
    app: Arc<App>,
    peer: SocketAddr,
}

impl FromRequestParts<Arc<App>> for Operator {
    type Rejection = Response;

    async fn from_request_parts(parts: &mut Parts, app: &Arc<App>) -> Result<Self, Response> {
        let peer = Extension::<Peer>::from_request_parts(parts, app).await;
        let Extension(Peer(peer)) = peer.map_err(IntoResponse::into_response)?;
        let allowed = app.allow(peer, parts, Action::Admin).await;
        allowed.map_err(IntoResponse::into_response)?;
        Ok(Self { app: Arc::clone(app), peer })
    }
}

fn json(value: impl serde::Serialize) -> Response {
    ([(CACHE_CONTROL, "no-store")], Json(value)).into_response()
}

fn invalid(detail: String) -> Problem {
    Problem::new(StatusCode::BAD_REQUEST, "invalid-request", "Invalid request", detail)
}

/// Parses a JSON request body.
async fn request<T: DeserializeOwned>(app: &App, parts: &Parts, body: Body) -> Result<T, Problem> {
    let kind = parts.headers.get(CONTENT_TYPE).and_then(|value| value.to_str().ok());
    let kind = kind.and_then(|kind| kind.split(';').next()).unwrap_or_default();
    if !kind.trim().eq_ignore_ascii_case("application/json") {
        return Err(errors::unsupported_media_type("send an application/json body, at least {}"));
    }
    let text = body::text(body, app.config.values().limits.http_body_timeout).await?;
    let read = serde_json::from_str(&text);
    read.map_err(|error| invalid(format!("invalid JSON body: {error}")))
}

async fn openapi() -> Response {
    ([(CONTENT_TYPE, "application/json")], OPENAPI).into_response()
}

async fn node(
    Reader { app, .. }: Reader,
    services: Option<Extension<Arc<NodeServices>>>,
) -> Result<Response, Problem> {
    let mut view = serde_json::json!(NodeView {
        version: env!("CARGO_PKG_VERSION"),
        role: match app.cluster.role() {
            ClusterRole::Origin => "origin",
            ClusterRole::Relay => "relay",
        },
        state: if app.health.is_draining() || cluster::is_draining(&app.cluster) {
            "draining"
        } else {
            "running"
        },
        uptime_seconds: app.clock.now().micros_since(app.started) / 1_000_000,
        open: app.access.is_open(),
        listeners: app.addresses.get().cloned().unwrap_or_default(),
        streams: app.streams.list().len(),
        sessions: app.sessions.list().len(),
    });
    view["load"] = serde_json::json!(Load::of(&app));
    let tls = services.map(|services| services.addresses).unwrap_or_default();
    if let Some(Value::Object(listeners)) = view.get_mut("listeners") {
        for (name, address) in [("https", tls.https), ("rtmps", tls.rtmps)] {
            listeners.extend(address.map(|address| (name.to_owned(), address.to_string().into())));
        }
    }
    Ok(json(view))
}

async fn streams(reader: Reader) -> Result<Response, Problem> {
    let Reader { app, is_operator, .. } = &reader;
    let sessions = SessionIndex::of(app.sessions.list());
    let broadcasts = app.streams.list();
    let named =
        |name: &StreamName| Some((name.clone(), view_of(app, name, &sessions, *is_operator)?));
    let mut views: Vec<_> = broadcasts.iter().filter_map(|one| named(one.name())).collect();
    reader.add_figures(&mut views).await;
    Ok(json(StreamsWithRenditions { streams: views.into_iter().map(|(_, view)| view).collect() }))
}

/// Allows cross-origin requests: a publishing page that failed over to this node must learn which
/// session has its stream.
async fn stream(
    State(app): State<Arc<App>>,
    Extension(Peer(peer)): Extension<Peer>,
    path: PathParam,
    mut parts: Parts,
) -> Response {
    if path.as_ref().is_ok_and(|path| path.contains("/-/") && !path.ends_with(thumbnail::SUFFIX)) {
        return stream_actions::respond(
            State(app),
            Extension(Peer(peer)),
            path,
            parts,
            Body::empty(),
        )
        .await
        .into_response();
    }
    let path = params::path(path);
    if let Some(name) = path.as_ref().ok().and_then(|path| path.strip_suffix(thumbnail::SUFFIX))
        && let Some(services) = parts.extensions.get::<Arc<NodeServices>>()
    {
        let respond = async {
            thumbnail::respond(&app, &services.thumbnails, (peer, &parts), &params::stream(name)?)
                .await
        };
        return respond.await.into_response();
    }
    match Reader::from_request_parts(&mut parts, &app).await {
        Ok(reader) => (
            [(ACCESS_CONTROL_ALLOW_ORIGIN, "*")],
            async { stream_for(&reader, &path?).await }.await,
        )
            .into_response(),
        Err(refusal) => refusal,
    }
}

async fn stream_for(reader: &Reader, path: &str) -> Result<Response, Problem> {
    let Reader { app, is_operator, .. } = reader;
    let name = params::stream(path)?;
    // Players poll this after a stream ends, so skip the session lookup then.
    let is_here = app.streams.get(&name).is_some();
    let sessions = SessionIndex::of(if is_here { app.sessions.of(&name) } else { Vec::new() });
    let view = view_of(app, &name, &sessions, *is_operator).ok_or_else(|| {
        match app.streams.is_published_elsewhere(&name) {
            true => errors::published_elsewhere(&name)
                .published_by(app.streams.publisher_elsewhere(&name).map(view::short)),
            false => errors::no_such_stream(&name),
        }
    })?;
    let mut views = [(name, view)];
    reader.add_figures(&mut views).await;
    Ok(json(&views[0].1))
}

async fn sources(_: Reader, Extension(services): Extension<Arc<NodeServices>>) -> Response {
    json(serde_json::json!({ "sources": services.sources.describe() }))
}

async fn sessions(
    Reader { app, is_operator, .. }: Reader,
    parts: Parts,
) -> Result<Response, Problem> {
    let limit = params::number(&parts, "limit", "a whole number")?.unwrap_or(SESSIONS_DEFAULT);
    let wanted = params::query(&parts, "stream").map(|name| params::stream(&name)).transpose()?;
    let mut all = app.sessions.list();
    all.retain(|session| wanted.as_ref().is_none_or(|name| session.info.stream == *name));
    let total = all.len();
    let sessions = all.into_iter().take(limit);
    let sessions = sessions.map(|one| SubjectSession {
        subject: app.sessions.subject(one.id).filter(|_| is_operator),
        session: SessionView::of(one, is_operator),
    });
    Ok(json(SubjectSessionList { sessions: sessions.collect(), total }))
}

async fn kick(Operator { app, peer }: Operator, path: PathParam) -> Result<StatusCode, Problem> {
    let text = params::path(path).map_err(|_| errors::no_such_session())?;
    let id = params::session(&text)?;
    if !app.sessions.kick(id) {
        return Err(errors::no_such_session());
    }
    tracing::info!(session = %id, peer = %peer, "kicked through the API");
    Ok(StatusCode::NO_CONTENT)
}

/// Viewer counts by stream, and publishers by session id.
struct SessionIndex {
    viewers: HashMap<StreamName, usize>,
    publishers: HashMap<headwater_media::SessionId, SessionSnapshot>,
}

impl SessionIndex {
    fn of(sessions: Vec<SessionSnapshot>) -> Self {
        let mut viewers = HashMap::new();
        let mut publishers = HashMap::new();
        for session in sessions {
            match session.info.role {
                // It may never connect.
                Role::Viewer if !session.connected => {}
                Role::Viewer => {
                    *viewers.entry(session.info.stream).or_insert(0) += 1;
                }
                Role::Publisher => {
                    publishers.insert(session.id, session);
                }
            }
        }
        Self { viewers, publishers }
    }
}

fn view_of(
    app: &App,
    name: &StreamName,
    sessions: &SessionIndex,
    is_operator: bool,
) -> Option<StreamWithRenditions> {
    let snapshot = app.streams.snapshot(name)?;
    let publisher = snapshot.publisher.and_then(|id| sessions.publishers.get(&id)).cloned();
    let planned = snapshot.broadcast.renditions();
    let problems = planned.iter().filter_map(|plan| {
        Some(format!("the rendition {} is unavailable: {}", plan.name, plan.problem?.advice()))
    });
    let stream = StreamView {
        name: name.to_string(),
        state: view::state_name(snapshot.broadcast.state()),
        since: snapshot.since.to_rfc3339_millis(),
        publisher: publisher.map(|one| SessionView::of(one, is_operator)),
        publisher_elsewhere: app.streams.publisher_elsewhere(name).map(view::short),
        viewers: sessions.viewers.get(name).copied().unwrap_or(0),
        hls_viewers: hls::viewers(&app.packager, name),
        tracks: snapshot.broadcast.tracks().iter().map(TrackView::of).collect(),
        warnings: snapshot.warnings.into_iter().chain(problems).collect(),
    };
    let renditions =
        planned.iter().map(|plan| RenditionView::of(plan, &snapshot.broadcast)).collect();
    Some(StreamWithRenditions {
        stream,
        renditions,
        quality: Value::Null,
        health: Value::Null,
        redundancy: Value::Null,
        recording: Value::Null,
    })
}
