//! Cluster status and administration routes.
//!
//! Changes use `PUT`, `DELETE` or a JSON body, which need a CORS preflight. This prevents
//! cross-site requests: a closed node trusts its own machine, including browsers on it.

use std::sync::Arc;
use std::time::Duration;

use aws_lc_rs::constant_time::verify_slices_are_equal;
use axum::body::Body;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use axum::routing::{delete, get, post, put};
use axum::{Extension, Router};
use headwater_access::{Action, Secret};
use headwater_cluster::cluster::SharedError;
use headwater_cluster::cluster::{Cluster, Fault, ProposeError, TokenError};
use headwater_cluster::command::{Answer, NodeState, Refusal, Role};
use headwater_cluster::id::NodeId;
use headwater_cluster::view::View;
use http::StatusCode;
use http::header::{CACHE_CONTROL, CONTENT_DISPOSITION, CONTENT_TYPE};
use http::request::Parts;
use serde::{Deserialize, Serialize};

use super::removal::{Removed, remove_node};
use super::view::{ClusterNodeView, ClusterView, JoinTokenView};
use super::{Operator, Reader, invalid, json};
use crate::backup::About;
use crate::config::{ExtendedCluster, Input, NodeRole, Value};
use crate::http::params::{self, PathParam};
use crate::http::server::Peer;
use crate::http::{App, NodeServices, Problem, errors};
use crate::node::SECRET_HEADER;

/// Default lifetime of a join token.
const TOKEN_LIFETIME: Duration = Duration::from_secs(3_600);

/// `Retry-After` without a quorum: an election is over by then.
const RETRY_SECONDS: u32 = 1;

pub(super) fn router() -> Router<Arc<App>> {
    Router::new()
        .route("/api/v1/cluster", get(status))
        .route("/api/v1/cluster/backup", get(backup))
        .route("/api/v1/cluster/join-tokens", post(join_token))
        .route("/api/v1/cluster/nodes/{node}", delete(remove))
        .route("/api/v1/cluster/nodes/{node}/drain", put(drain).delete(end_drain))
}

/// Why this node is not participating in its cluster; empty if it is.
pub(in crate::http) fn not_ready_reasons(cluster: &Cluster) -> Vec<String> {
    if let Some(fault) = cluster.fault().borrow().as_ref() {
        return vec![format!("cluster: {fault}")];
    }
    let view = cluster.view().borrow().clone();
    let own = view.node(cluster.node());
    let joined = own.filter(|own| own.info.incarnation == cluster.incarnation());
    let reason = match joined.map(|own| own.state()) {
        None => Some(
            "the node has not joined its cluster yet: no majority is reachable. Start the other origins, or \
             see `headwater cluster recover`",
        ),
        Some(NodeState::Draining) => Some("the cluster drains the node"),
        Some(NodeState::Up | NodeState::Down) => None,
    };
    reason.map(str::to_owned).into_iter().collect()
}

/// Whether the cluster is draining this node or has removed it, so that players should move.
pub(in crate::http) fn is_draining(cluster: &Cluster) -> bool {
    if *cluster.fault().borrow() == Some(Fault::Removed) {
        return true;
    }
    let view = cluster.view();
    let view = view.borrow();
    view.node(cluster.node()).is_some_and(|own| own.state() == NodeState::Draining)
}

/// `/api/v1/cluster`.
#[derive(Serialize)]
struct Status {
    #[serde(flatten)]
    cluster: ClusterView,
    /// What is wrong with the origins' copies of the rooms' logs.
    room_faults: Vec<RoomFault>,
    /// Origins that run an older version, or that this one has not heard from, while the cluster
    /// still admits older ones.
    older_origins: Vec<u64>,
    /// This node's disk is too full for its reserve.
    low_on_space: bool,
}

#[derive(Serialize)]
struct RoomFault {
    /// The origin's id.
    node: u64,
    /// What is wrong, and the remedy.
    fault: String,
}

fn room_faults(services: Option<&NodeServices>, is_operator: bool) -> Vec<RoomFault> {
    let faults = services.map(|services| services.rooms.hub.faults()).unwrap_or_default();
    // The description may name a room that the caller must not know of.
    let hidden = "its rooms' logs need attention; an operator sees why";
    let shown = |fault| if is_operator { fault } else { hidden.to_owned() };
    faults.into_iter().map(|(node, fault)| RoomFault { node, fault: shown(fault) }).collect()
}

async fn status(Reader { app, services, is_operator }: Reader) -> Result<Response, Problem> {
    let quorum = app.quorum.check(&app.cluster).await;
    let status = app.cluster.status();
    let view = app.cluster.view().borrow().clone();
    let (tree, warning) = app.bridge.tree_options(&view);
    let urls = |id| view.node(id).map(|node| node.info.http.clone()).unwrap_or_default();
    let nodes = status.nodes.into_iter();
    let cluster = ClusterView {
        cluster: status.cluster,
        this: status.this.0,
        leader: status.leader.map(|leader| leader.0),
        quorum,
        term: status.term,
        applied: status.applied,
        fault: status.fault,
        gateways: tree.gateways,
        max_children: tree.max_children,
        warning,
        fed_by: status.fed_by.map(|origin| origin.0),
        nodes: nodes.map(|node| ClusterNodeView { http: urls(node.id), node }).collect(),
    };
    let may_have_older = app.cluster.role() == Role::Origin && !view.requires_current_origins();
    let older = if may_have_older { app.cluster.origins_maybe_older() } else { Vec::new() };
    Ok(json(Status {
        cluster,
        room_faults: room_faults(services.as_deref(), is_operator),
        older_origins: older.into_iter().map(|node| node.0).collect(),
        low_on_space: app.cluster.is_low_on_space(),
    }))
}

async fn backup(
    Operator { app, peer }: Operator,
    Extension(services): Extension<Arc<NodeServices>>,
) -> Result<Response, Problem> {
    let heritage = app.cluster.heritage().await.map_err(|error| proposal_problem(&error))?;
    let hub = Arc::clone(&services.rooms.hub);
    let rooms = hub.export().await.map_err(|_| proposal_problem(&ProposeError::NoQuorum))?;
    let about = About::new(app.cluster.status().cluster, app.clock.now());
    let archive = crate::backup::archive(&about, &heritage, rooms, hub);
    tracing::info!(peer = %peer, "sending a backup by API request");
    let headers = [
        (CONTENT_TYPE, "application/x-tar"),
        (CONTENT_DISPOSITION, "attachment; filename=\"headwater-backup.tar\""),
        (CACHE_CONTROL, "no-store"),
    ];
    Ok((headers, Body::from_stream(archive)).into_response())
}

/// The body of a join token request.
#[derive(Deserialize, Default)]
#[serde(deny_unknown_fields)]
struct TokenRequest {
    /// Lifetime in the configuration's duration syntax, such as `1h`.
    expires: Option<String>,
    /// `relay` restricts the token to relays.
    role: Option<String>,
    /// The joining origin's name. A dead origin of that name is removed.
    replaces: Option<String>,
}

async fn join_token(
    State(app): State<Arc<App>>,
    Extension(Peer(peer)): Extension<Peer>,
    parts: Parts,
    body: Body,
) -> Result<Response, Problem> {
    let admitted = match parts.headers.get(SECRET_HEADER) {
        Some(secret) => {
            role_of_secret(&app.current_config(&parts).extended().cluster, secret.as_bytes())
        }
        None => app.allow(peer, &parts, Action::Admin).await.map(|_| Some(Role::Origin))?,
    };
    let wrong = |detail| Problem::new(StatusCode::FORBIDDEN, "not-allowed", "Not allowed", detail);
    let admitted = admitted.ok_or_else(|| {
        wrong("the secret is neither this origin's [cluster] join_secret nor its relay_secret")
    })?;
    let (role, lifetime, replaces) = token_request(&app, &parts, body).await?;
    if admitted == Role::Relay && role != Role::Relay {
        return Err(wrong("[cluster] relay_secret admits only relays"));
    }
    if app.cluster.local_address().is_none() {
        let detail = "no node can join this one: its cluster port is off ([cluster] enabled), or was in use when it \
                      started ([cluster] listen)";
        return Err(Problem::new(
            StatusCode::CONFLICT,
            "no-cluster-port",
            "No cluster port",
            detail,
        ));
    }
    if let Some(name) = replaces.filter(|_| role == Role::Origin) {
        remove_predecessor(&app, &parts, &name).await?;
    }
    let token = app.cluster.join_token(role, lifetime).await.map_err(|error| match error {
        TokenError::Propose(error) => proposal_problem(&error),
        TokenError::Refused(refusal) => refused(&refusal),
        other => failed(other.to_string()),
    })?;
    tracing::info!(peer = %peer, ?role, life_seconds = lifetime.as_secs(), "created a join token");
    let micros = i64::try_from(lifetime.as_micros()).unwrap_or(i64::MAX);
    let mut answer = serde_json::json!(JoinTokenView {
        token: token.to_string(),
        expires: app.clock.now().plus_micros(micros).to_rfc3339_millis(),
    });
    answer["address"] = app
        .cluster
        .view()
        .borrow()
        .node(app.cluster.node())
        .map(|own| own.info.address.clone())
        .into();
    let headers = [(CACHE_CONTROL, "no-store")];
    Ok((StatusCode::CREATED, headers, axum::Json(answer)).into_response())
}

/// Removes the origin that has lost its data folder, which would count as a dead voter.
async fn remove_predecessor(app: &App, parts: &Parts, name: &str) -> Result<(), Problem> {
    let view = app.cluster.view().borrow().clone();
    for node in
        view.nodes().filter(|it| it.info.role == Role::Origin && it.info.name.as_str() == name)
    {
        if node.state() != NodeState::Down {
            let detail = format!(
                "an origin called {name} is still up: each needs a [cluster] name of its own"
            );
            return Err(errors::limit_reached(detail, RETRY_SECONDS));
        }
        // The joiner waits and asks again, as the origin that has the logs may return.
        remove_node(app, parts, node.info.id, false)
            .await
            .map_err(|refusal| refusal.for_joiner())?;
        tracing::warn!(node = %node.info.id, name, "removed a dead origin, whose name joins again with an empty data folder");
    }
    Ok(())
}

/// The highest role that a secret admits.
fn role_of_secret(keys: &ExtendedCluster, given: &[u8]) -> Option<Role> {
    let is_given = |secret: &Secret| verify_slices_are_equal(secret.0.as_bytes(), given).is_ok();
    let secrets = [(&keys.join_secret, Role::Origin), (&keys.relay_secret, Role::Relay)];
    secrets
        .into_iter()
        .find(|(secret, _)| secret.as_ref().is_some_and(is_given))
        .map(|(_, role)| role)
}

/// Parses the requested role and lifetime.
async fn token_request(
    app: &App,
    parts: &Parts,
    body: Body,
) -> Result<(Role, Duration, Option<String>), Problem> {
    let request: TokenRequest = super::request(app, parts, body).await?;
    let role = request
        .role
        .as_deref()
        .map_or(Some(NodeRole::Origin), |role| NodeRole::read(Input::Text(role)));
    let role = role.ok_or_else(|| invalid(format!("role: expected {}", NodeRole::allowed())))?;
    let lifetime = request.expires.as_deref().map_or(Some(TOKEN_LIFETIME), |expires| {
        Duration::read(Input::Text(expires)).filter(|lifetime| !lifetime.is_zero())
    });
    let lifetime =
        lifetime.ok_or_else(|| invalid(format!("expires: expected {}", Duration::allowed())))?;
    Ok((role.into(), lifetime, request.replaces))
}

async fn drain(Operator { app, peer }: Operator, path: PathParam) -> Result<Response, Problem> {
    let node = node_in_path(&app, path)?;
    check_proposal(app.cluster.drain(node).await)?;
    tracing::info!(%node, peer = %peer, "draining the node by API request");
    Ok(StatusCode::NO_CONTENT.into_response())
}

async fn end_drain(Operator { app, peer }: Operator, path: PathParam) -> Result<Response, Problem> {
    let node = node_in_path(&app, path)?;
    check_proposal(app.cluster.end_drain(node).await)?;
    tracing::info!(%node, peer = %peer, "stopped draining the node by API request");
    Ok(StatusCode::NO_CONTENT.into_response())
}

async fn remove(
    Operator { app, peer }: Operator,
    path: PathParam,
    parts: Parts,
) -> Result<Response, Problem> {
    let node = node_in_path(&app, path)?;
    let view = app.cluster.view().borrow().clone();
    let origin = |id: NodeId| {
        view.nodes().any(|other| other.info.role == Role::Origin && other.info.id != id)
    };
    if !origin(node) {
        let detail = "cannot remove the cluster's last origin";
        return Err(Problem::new(StatusCode::CONFLICT, "last-origin", "Last origin", detail));
    }
    let lost_rooms = remove_node(&app, &parts, node, params::flag(&parts, "force")).await?;
    tracing::warn!(%node, peer = %peer, lost_rooms = lost_rooms.len(), "removed the node by API request");
    match lost_rooms.is_empty() {
        true => Ok(StatusCode::NO_CONTENT.into_response()),
        false => Ok(json(Removed { lost_rooms })),
    }
}

/// Resolves the node id or name in the path.
fn node_in_path(app: &App, path: PathParam) -> Result<NodeId, Problem> {
    let text = params::path(path).map_err(|_| no_such_node("with that name"))?;
    let view = app.cluster.view().borrow().clone();
    find(&view, &text)
}

fn find(view: &View, text: &str) -> Result<NodeId, Problem> {
    let by_id = |text: &str| text.parse().ok().filter(|id| view.node(*id).is_some());
    if let Some(number) = text.strip_prefix("id:") {
        return by_id(number).ok_or_else(|| no_such_node("with that id"));
    }
    let by_name = view.nodes().filter(|node| node.info.name.as_str() == text);
    let mut matches: Vec<_> = by_name.map(|node| node.info.id).chain(by_id(text)).collect();
    matches.dedup();
    match matches[..] {
        [id] => Ok(id),
        [] => Err(no_such_node("with that id or name")),
        _ => {
            let detail = "several nodes have that name or id: use id:NUMBER, such as id:2, to select one \
                          by id";
            Err(Problem::new(StatusCode::CONFLICT, "ambiguous-node", "Ambiguous name", detail))
        }
    }
}

fn no_such_node(which: &str) -> Problem {
    let detail = format!("the cluster has no node {which}");
    Problem::new(StatusCode::NOT_FOUND, "node-not-found", "Node not found", detail)
}

pub(super) fn check_proposal(answer: Result<Answer, ProposeError>) -> Result<(), Problem> {
    match answer {
        Ok(Answer::Refused(refusal)) => Err(refused(&refusal)),
        Ok(_) => Ok(()),
        Err(error) => Err(proposal_problem(&error)),
    }
}

pub(super) fn proposal_problem(error: &ProposeError) -> Problem {
    let slug = match error {
        ProposeError::NoQuorum => "no-quorum",
        ProposeError::TooBusy => "limit-reached",
        ProposeError::Relay => {
            let (title, detail) = ("Not an origin", error.to_string());
            return Problem::new(StatusCode::CONFLICT, "not-an-origin", title, detail);
        }
        _ => return failed(error.to_string()),
    };
    let title = "Cluster unavailable";
    let detail = format!("{error}; try again");
    Problem::new(StatusCode::SERVICE_UNAVAILABLE, slug, title, detail).retry_after(RETRY_SECONDS)
}

pub(super) fn shared_problem(error: SharedError) -> Problem {
    match error {
        SharedError::Propose(error) => proposal_problem(&error),
        other => {
            errors::limit_reached(format!("the cluster cannot store this: {other}"), RETRY_SECONDS)
        }
    }
}

fn failed(detail: String) -> Problem {
    let title = "Not in the cluster";
    Problem::new(StatusCode::SERVICE_UNAVAILABLE, "cluster-failed", title, detail)
}

fn refused(refusal: &Refusal) -> Problem {
    let detail = refusal.to_string();
    match refusal {
        Refusal::UnknownNode => no_such_node("with that id or name"),
        Refusal::OverLimit { .. } | Refusal::TokenExpired => invalid(detail),
        Refusal::TooMany { .. } => errors::limit_reached(detail, RETRY_SECONDS),
        _ => {
            Problem::new(StatusCode::CONFLICT, "cluster-refused", "Refused by the cluster", detail)
        }
    }
}

#[cfg(test)]
mod tests {
    use headwater_cluster::command::{Command, NodeInfo};
    use headwater_cluster::id::{Incarnation, NodeName, Region};
    use headwater_cluster::state::State as Directory;

    use super::*;

    fn view(names: &[&str]) -> View {
        let mut state = Directory::default();
        for (id, name) in (1..).zip(names) {
            let info = NodeInfo {
                id: NodeId(id),
                name: NodeName::parse(name).unwrap(),
                role: Role::Origin,
                region: Region::parse("here").unwrap(),
                address: String::new(),
                http: Vec::new(),
                capacity_mbps: 1,
                incarnation: Incarnation(1),
            };
            assert_eq!(state.apply(id, &Command::PutNode(info)), Answer::Done);
        }
        View::from(state.directory())
    }

    #[test]
    fn a_node_is_found_by_id_or_unambiguous_name() {
        let view = view(&["a", "twin", "twin", "1", "9"]);
        for (text, found) in [("a", Ok(1)), ("id:1", Ok(1)), ("2", Ok(2)), ("9", Ok(5))] {
            assert_eq!(find(&view, text).map(|id| id.0).map_err(|p| p.status().as_u16()), found);
        }
        for (text, status) in [
            ("twin", 409),
            ("1", 409),
            ("id:9", 404),
            ("b", 404),
            ("", 404),
            ("77", 404),
            ("-1", 404),
        ] {
            assert_eq!(find(&view, text).unwrap_err().status(), status, "{text}");
        }
    }

    #[test]
    fn only_transient_cluster_errors_suggest_a_retry() {
        assert_eq!(proposal_problem(&ProposeError::NoQuorum).status(), 503);
        let retry = |problem: Problem| problem.into_hyper().headers().contains_key("retry-after");
        assert!(retry(proposal_problem(&ProposeError::TooBusy)));
        assert!(!retry(proposal_problem(&ProposeError::Stopped("x".into()))));
        assert_eq!(refused(&Refusal::NodeDown).status(), 409);
        assert_eq!(refused(&Refusal::TokenExpired).status(), 400);
    }
}
