//! `/play/{stream}/-/status` and `/publish/{stream}/-/status`: what players and pages need to
//! know, for clients that may play or publish the stream but not read the API.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::response::{IntoResponse, Response};
use headwater_access::{Action, Grant, Offer, Protocol};
use headwater_media::{Broadcast, MediaKind, StreamName, Track};
use http::header::ACCESS_CONTROL_ALLOW_ORIGIN;
use http::request::Parts;
use serde::Serialize;

use super::{ad_breaks, json, view};
use crate::http::{App, NodeServices, Problem, errors, params};
use crate::quality::Report;

#[derive(Serialize)]
struct PageStatus {
    /// `live`, `waiting` or `ended`; none if the stream is not on this node.
    state: Option<&'static str>,
    /// The clock of the stream's owner, which dates its frames.
    time: String,
    /// `[play] target_latency`.
    target_latency_ms: Option<u128>,
    has_video: bool,
    /// Whether `[[ads]]` names the stream.
    has_ads: bool,
    slate: Option<String>,
    preview: Option<Preview>,
    /// Only for publishers.
    publisher: Option<Publisher>,
    /// Only with `?nodes=1`: the list is long, and players poll the state.
    #[serde(skip_serializing_if = "Option::is_none")]
    nodes: Option<Vec<Node>>,
}

#[derive(Serialize)]
struct Preview {
    #[serde(flatten)]
    offer: Offer,
    left_ms: i64,
}

impl Preview {
    fn of(app: &App, grant: &Grant) -> Option<Self> {
        // Grants expire by the system's clock.
        let now_ms = app.clock.now().plus_micros(app.clock.off_by()).micros() / 1_000;
        let left_ms = i64::try_from(grant.expires()?).ok()?.saturating_mul(1_000) - now_ms;
        Some(Self { offer: grant.offer()?.clone(), left_ms })
    }
}

#[derive(Serialize)]
struct Publisher {
    /// The prefix of its session id.
    id: String,
    /// Whether it has sent a frame; none if it is connected to another node.
    sending: Option<bool>,
}

#[derive(Serialize)]
struct Node {
    /// Whether it is the responding node.
    this: bool,
    name: String,
    role: &'static str,
    region: String,
    state: &'static str,
    /// Base URLs at which viewers reach it.
    http: Vec<String>,
}

/// Responds to a client that may do `action` with `stream`. Allows cross-origin requests, since
/// pages fail over to other nodes.
pub(in crate::http) async fn respond(
    app: &App,
    peer: SocketAddr,
    parts: &Parts,
    action: Action,
    stream: &StreamName,
) -> Response {
    let services = parts.extensions.get::<Arc<NodeServices>>();
    let response = authorize(app, (peer, parts), action, stream).await.map(|grant| {
        let ads = services.and_then(|services| services.rules.ads(stream));
        if let Some((services, report)) =
            services.zip(Report::of_request(parts.uri.query(), &parts.headers))
        {
            services.monitor.quality.take(stream, &report);
        }
        let broadcast = app.streams.get(stream);
        let tracks = broadcast.as_ref().map(Broadcast::tracks).unwrap_or_default();
        let owner_ahead_micros = tracks.first().map_or(0, Track::clock_ahead_micros);
        let target = app.current_config(parts).extended().target_latency(stream);
        json(PageStatus {
            time: app.clock.now().plus_micros(owner_ahead_micros).to_rfc3339_millis(),
            target_latency_ms: target.map(|it| it.as_millis()),
            has_video: tracks.iter().any(|it| it.kind() == MediaKind::Video && !it.is_finished()),
            has_ads: ads.is_some(),
            slate: ads.flatten(),
            preview: Preview::of(app, &grant),
            state: broadcast.map(|broadcast| view::state_name(broadcast.state())),
            publisher: if action == Action::Publish { publisher(app, stream) } else { None },
            nodes: params::query(parts, "nodes").map(|_| nodes(app)),
        })
    });
    ([(ACCESS_CONTROL_ALLOW_ORIGIN, "*")], response).into_response()
}

/// Responds to a player's request for the ad breaks.
pub(in crate::http) async fn respond_with_breaks(
    app: &App,
    services: &NodeServices,
    (peer, parts): (SocketAddr, &Parts),
    stream: &StreamName,
) -> Response {
    let response = async {
        authorize(app, (peer, parts), Action::Play, stream).await?;
        ad_breaks::watch(services, stream, parts).await
    };
    ([(ACCESS_CONTROL_ALLOW_ORIGIN, "*")], response.await).into_response()
}

async fn authorize(
    app: &App,
    (peer, parts): (SocketAddr, &Parts),
    action: Action,
    stream: &StreamName,
) -> Result<Grant, Problem> {
    let http = params::for_access(peer, parts);
    let question = http.question(&app.access, action, Some(stream), Protocol::WebRtc);
    app.access.authorize(&question).await.map_err(|it| errors::refused(&it, http, &app.access))
}

fn publisher(app: &App, stream: &StreamName) -> Option<Publisher> {
    let id = app.streams.snapshot(stream).and_then(|snapshot| snapshot.publisher);
    let session = id.and_then(|id| app.sessions.of(stream).into_iter().find(|one| one.id == id));
    if let Some(session) = session {
        let sending = Some(session.frames_in > 0);
        return Some(Publisher { id: view::short(session.id), sending });
    }
    let id = app.streams.publisher_elsewhere(stream)?;
    Some(Publisher { id: view::short(id), sending: None })
}

fn nodes(app: &App) -> Vec<Node> {
    let status = app.cluster.status();
    let view = app.cluster.view().borrow().clone();
    let this = status.this;
    let nodes = status.nodes.into_iter().map(|node| Node {
        this: node.id == this,
        http: view.node(node.id).map(|record| record.info.http.clone()).unwrap_or_default(),
        name: node.name,
        role: node.role,
        region: node.region,
        state: node.state,
    });
    nodes.collect()
}
