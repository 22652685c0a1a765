//! `/healthz`, `/readyz` and `/metrics`.

use std::sync::Arc;

use axum::Extension;
use axum::extract::State;
use axum::response::{IntoResponse as _, Response};
use headwater_access::Action;
use headwater_cluster::cluster::Cluster;
use headwater_cluster::command::NodeState;
use headwater_http::health::Report;
use headwater_http::{Peer, Problem, api};
use http::StatusCode;
use http::header::{ACCESS_CONTROL_ALLOW_ORIGIN, CACHE_CONTROL, CONTENT_TYPE};
use http::request::Parts;
use serde::Serialize;

use super::Site;
use crate::app::App;

pub(super) async fn healthz(State(site): State<Arc<Site>>) -> Response {
    health(&site.app, site.app.health.alive())
}

pub(super) async fn readyz(State(site): State<Arc<Site>>) -> Response {
    let mut reasons = not_ready_reasons(&site.app.cluster);
    reasons.extend(site.capabilities.iter().filter_map(|capability| capability.not_ready_reason()));
    let mut report = site.app.health.ready().and(reasons);
    if site.context.is_draining() {
        report.status = "draining";
    }
    // Players poll this to learn when to move, also from other nodes' pages.
    ([(ACCESS_CONTROL_ALLOW_ORIGIN, "*")], health(&site.app, report)).into_response()
}

/// Why this node is not participating in its cluster; empty if it is.
fn not_ready_reasons(cluster: &Cluster) -> Vec<String> {
    if let Some(fault) = cluster.fault().borrow().as_ref() {
        return vec![format!("cluster: {fault}")];
    }
    let view = cluster.view().borrow().clone();
    let own = view.node(cluster.node());
    let joined = own.filter(|own| own.info.incarnation == cluster.incarnation());
    let reason = match joined.map(|own| own.state()) {
        None => {
            "the node has not joined its cluster yet: no majority is reachable. Start the other origins, or \
             see `headwater cluster recover`"
        }
        Some(NodeState::Draining) => "the cluster drains the node",
        Some(NodeState::Up | NodeState::Down) => {
            return Vec::from_iter(cluster.unreachable_reason());
        }
    };
    vec![reason.to_owned()]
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

pub(super) async fn metrics(
    State(site): State<Arc<Site>>,
    Extension(Peer(peer)): Extension<Peer>,
    parts: Parts,
) -> Result<Response, Problem> {
    api::allow(&site.app.access, peer, &parts, Action::Look).await?;
    let text = site.named().map_or_else(crate::metrics::render, |named| named.observer.metrics());
    let headers =
        [(CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8"), (CACHE_CONTROL, "no-store")];
    Ok((headers, text).into_response())
}
