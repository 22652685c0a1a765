//! Cluster status and administration routes.
//!
//! Changes use `PUT`, `DELETE` or a JSON body, which need a CORS preflight. This prevents
//! cross-site requests: a closed node trusts its own machine, including browsers on it.

use schemars::JsonSchema;
use std::sync::Arc;
use std::time::Duration;

use aws_lc_rs::constant_time::verify_slices_are_equal;
use headwater_access::{Action, Secret};
use headwater_cluster::cluster::TokenError;
use headwater_cluster::command::{COMMAND_VERSION, NodeState, Role};
use headwater_cluster::id::NodeId;
use headwater_cluster::state::JOIN_TOKEN_LIFE_MS_MAX;
use headwater_cluster::time::WrongClock;
use headwater_cluster::view::View;
use headwater_config::{ClusterSection, Input, NodeRole, Value};
use headwater_context::own_changes::catch_up;
use headwater_context::problems::{
    RETRY_SECONDS, check_proposal, failed, no_such_node, proposal_problem, refused,
};
use headwater_http::Problem;
use headwater_http::api::{Call, Created, Json, NoContent, Parameter, Scope};
use headwater_http::errors::{self, invalid};
use http::{Method, StatusCode};
use serde::{Deserialize, Serialize};

use super::removal::{Removed, remove_node};
use super::view::{ClusterNodeView, ClusterView, JoinTokenView};
use crate::http::Site;

/// Carries `[cluster] join_secret` or `relay_secret`.
pub(crate) const SECRET_HEADER: &str = "headwater-join-secret";
pub(super) const NODE: Parameter<String> = Parameter::new(
    "node",
    "The node's id or name, if unambiguous; `id:NUMBER` always selects by id",
);
const FORCE: Parameter<bool> =
    Parameter::new("force", "Also if no other origin has some rooms' logs");
/// Default lifetime of a join token.
const TOKEN_LIFETIME: Duration = Duration::from_secs(3_600);

pub(super) fn add(api: &mut Scope<'_, Site>) {
    const DRAIN: &str = "/api/v1/cluster/nodes/{node}/drain";
    api.add(
        (Method::GET, "/api/v1/cluster"),
        "getCluster",
        "The cluster, as this node sees it",
        status,
    );
    let summary = "Creates a token that lets one node join. In place of credentials, the header \
                   Headwater-Join-Secret may carry [cluster] join_secret or relay_secret";
    api.add((Method::POST, "/api/v1/cluster/join-tokens"), "createJoinToken", summary, join_token)
        .checks_access_itself()
        .fails(&[409]);
    let summary = "Removes a node for good: its streams can be taken over at once, and its \
                   certificate is rejected. The answer has a body only if logs were lost";
    api.add((Method::DELETE, "/api/v1/cluster/nodes/{node}"), "removeNode", summary, remove)
        .parameter(&NODE)
        .parameter(&FORCE)
        .fails(&[404, 409]);
    let summary = "Drains a node until it restarts: it accepts no new publishers and transfers \
                   leadership; existing sessions continue";
    api.add((Method::PUT, DRAIN), "drainNode", summary, drain).parameter(&NODE).fails(&[404, 409]);
    let summary = "Stops draining a node, so that it accepts publishers again";
    api.add((Method::DELETE, DRAIN), "endDrain", summary, end_drain)
        .parameter(&NODE)
        .fails(&[404, 409]);
}

/// The cluster, as one node sees it.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "Cluster")]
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
    /// Why this node has no valid certificate for HTTPS or RTMPS, or why that is not renewed.
    tls_problems: Vec<String>,
    /// Origins whose clocks are more than a second from the cluster's time. A relay lists none.
    wrong_clocks: Vec<WrongClock>,
    /// The region in which the leader is kept, if one is set.
    leader_region: Option<String>,
    /// What is risky about where the origins stand, such as a region that the majority needs.
    layout_warnings: Vec<String>,
    /// The relays that have the right to own streams.
    trusted_relays: Vec<u64>,
}

#[derive(Serialize, JsonSchema)]
struct RoomFault {
    /// The origin's id.
    node: u64,
    /// What is wrong, and the remedy.
    fault: String,
}

fn room_faults(site: &Site, is_operator: bool) -> Vec<RoomFault> {
    let faults = site.named().map(|named| named.rooms.hub.faults()).unwrap_or_default();
    // The description may name a room that the caller must not know of.
    let hidden = "its rooms' logs need attention; an operator sees why";
    let shown = |fault| if is_operator { fault } else { hidden.to_owned() };
    faults.into_iter().map(|(node, fault)| RoomFault { node, fault: shown(fault) }).collect()
}

async fn status(site: Arc<Site>, call: Call) -> Result<Json<Status>, Problem> {
    let app = &site.app;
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
    let may_have_older =
        app.cluster.role() == Role::Origin && !view.requires_version(COMMAND_VERSION);
    let older = if may_have_older { app.cluster.origins_maybe_older() } else { Vec::new() };
    let trusted = view.nodes().map(|node| node.info.id).filter(|node| view.is_trusted(*node));
    Ok(Json(Status {
        cluster,
        room_faults: room_faults(&site, call.is_operator()),
        older_origins: older.into_iter().map(|node| node.0).collect(),
        low_on_space: app.cluster.is_low_on_space(),
        wrong_clocks: app.cluster.wrong_clocks(),
        tls_problems: site.tls_problems(),
        leader_region: view.leader_region().map(str::to_owned),
        trusted_relays: trusted.map(|node| node.0).collect(),
        layout_warnings: app.cluster.layout_warnings(),
    }))
}

/// The body of a join token request.
#[derive(Deserialize, Default, JsonSchema)]
#[serde(deny_unknown_fields)]
struct TokenRequest {
    /// Its lifetime with a unit, at most 30 days. By default `1h`.
    expires: Option<String>,
    /// `relay` restricts the token to relays.
    #[schemars(extend("enum" = ["origin", "relay", null]))]
    role: Option<String>,
    /// The joining origin's name. A dead origin of that name is removed.
    replaces: Option<String>,
    /// It admits only a relay, which has the right to own streams.
    #[serde(default)]
    trusted: bool,
}

/// The token is not stored, and cannot be shown again.
#[derive(Serialize, JsonSchema)]
struct JoinToken {
    #[serde(flatten)]
    token: JoinTokenView,
    /// The cluster address at which to join this origin.
    address: Option<String>,
}

async fn join_token(
    site: Arc<Site>,
    call: Call<TokenRequest>,
) -> Result<Created<JoinToken>, Problem> {
    let app = &site.app;
    let admitted = match call.parts.headers.get(SECRET_HEADER) {
        Some(secret) => role_of_secret(&site.context.config().cluster, secret.as_bytes()),
        None => call.allow(Action::Admin).await.map(|_| Some(Role::Origin))?,
    };
    let wrong = |detail| Problem::new(StatusCode::FORBIDDEN, "not-allowed", "Not allowed", detail);
    let admitted = admitted.ok_or_else(|| {
        wrong("the secret is neither this origin's [cluster] join_secret nor its relay_secret")
    })?;
    let request = call.body().await?;
    let is_by_trusted_secret =
        admitted == Role::Relay && site.context.config().cluster.trust_relays;
    let is_trusted = request.trusted || is_by_trusted_secret;
    let (role, lifetime, replaces) = token_request(request)?;
    if admitted == Role::Relay && is_trusted && !is_by_trusted_secret {
        return Err(wrong(
            "[cluster] relay_secret gives no right to own streams without trust_relays",
        ));
    }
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
        remove_predecessor(&site, &name).await?;
    }
    let token = match is_trusted {
        true => app.cluster.trusted_join_token(lifetime).await,
        false => app.cluster.join_token(role, lifetime).await,
    };
    let token = token.map_err(|error| match error {
        TokenError::Propose(error) => proposal_problem(&error),
        TokenError::Refused(refusal) => refused(&refusal),
        other => failed(other.to_string()),
    })?;
    tracing::info!(peer = %call.peer, ?role, life_seconds = lifetime.as_secs(), "created a join token");
    let micros = i64::try_from(lifetime.as_micros()).unwrap_or(i64::MAX);
    let expires = app.clock.now().plus_micros(micros).to_rfc3339_millis();
    let address =
        app.cluster.view().borrow().node(app.cluster.node()).map(|own| own.info.address.clone());
    Ok(Created(JoinToken { token: JoinTokenView { token: token.to_string(), expires }, address }))
}

/// Removes the origin that has lost its data folder, which would count as a dead voter.
async fn remove_predecessor(site: &Site, name: &str) -> Result<(), Problem> {
    let view = site.app.cluster.view().borrow().clone();
    for node in view
        .nodes()
        .filter(|origin| origin.info.role == Role::Origin && origin.info.name.as_str() == name)
    {
        if node.state() != NodeState::Down {
            let detail = format!(
                "an origin called {name} is still up: each needs a [cluster] name of its own"
            );
            return Err(errors::limit_reached(detail, RETRY_SECONDS));
        }
        // The joiner waits and asks again, as the origin that has the logs may return.
        remove_node(site, node.info.id, false).await.map_err(|refusal| refusal.for_joiner())?;
        tracing::warn!(node = %node.info.id, name, "removed a dead origin, whose name joins again with an empty data folder");
    }
    Ok(())
}

/// The highest role that a secret admits.
fn role_of_secret(keys: &ClusterSection, given: &[u8]) -> Option<Role> {
    let is_given = |secret: &Secret| verify_slices_are_equal(secret.0.as_bytes(), given).is_ok();
    let secrets = [(&keys.join_secret, Role::Origin), (&keys.relay_secret, Role::Relay)];
    secrets
        .into_iter()
        .find(|(secret, _)| secret.as_ref().is_some_and(is_given))
        .map(|(_, role)| role)
}

/// Parses the requested role and lifetime.
fn token_request(request: TokenRequest) -> Result<(Role, Duration, Option<String>), Problem> {
    if request.trusted && request.role.as_deref() == Some("origin") {
        return Err(invalid("trusted: is for relays, since every origin may own streams"));
    }
    let default = if request.trusted { NodeRole::Relay } else { NodeRole::Origin };
    let role =
        request.role.as_deref().map_or(Some(default), |role| NodeRole::read(Input::Text(role)));
    let role = role.ok_or_else(|| invalid(format!("role: expected {}", NodeRole::allowed())))?;
    let lifetime = request.expires.as_deref().map_or(Some(TOKEN_LIFETIME), |expires| {
        Duration::read(Input::Text(expires)).filter(|lifetime| !lifetime.is_zero())
    });
    let lifetime =
        lifetime.ok_or_else(|| invalid(format!("expires: expected {}", Duration::allowed())))?;
    if lifetime > Duration::from_millis(JOIN_TOKEN_LIFE_MS_MAX) {
        return Err(invalid("expires: a join token lasts 30 days at most"));
    }
    Ok((role.into(), lifetime, request.replaces))
}

async fn drain(site: Arc<Site>, call: Call) -> Result<NoContent, Problem> {
    let node = node_in_path(&site, &call)?;
    check_proposal(site.app.cluster.drain(node).await)?;
    catch_up(&site.app.cluster).await;
    tracing::info!(%node, peer = %call.peer, "draining the node by API request");
    Ok(NoContent)
}

async fn end_drain(site: Arc<Site>, call: Call) -> Result<NoContent, Problem> {
    let node = node_in_path(&site, &call)?;
    check_proposal(site.app.cluster.end_drain(node).await)?;
    catch_up(&site.app.cluster).await;
    tracing::info!(%node, peer = %call.peer, "stopped draining the node by API request");
    Ok(NoContent)
}

async fn remove(site: Arc<Site>, call: Call) -> Result<Option<Json<Removed>>, Problem> {
    let node = node_in_path(&site, &call)?;
    let view = site.app.cluster.view().borrow().clone();
    let origin = |id: NodeId| {
        view.nodes().any(|other| other.info.role == Role::Origin && other.info.id != id)
    };
    if !origin(node) {
        let detail = "cannot remove the cluster's last origin";
        return Err(Problem::new(StatusCode::CONFLICT, "last-origin", "Last origin", detail));
    }
    let lost_rooms = remove_node(&site, node, call.flag(&FORCE)).await?;
    if node != site.app.cluster.node() {
        catch_up(&site.app.cluster).await;
    }
    tracing::warn!(%node, peer = %call.peer, lost_rooms = lost_rooms.len(), "removed the node by API request");
    Ok((!lost_rooms.is_empty()).then_some(Json(Removed { lost_rooms })))
}

/// Resolves the node id or name in the path.
pub(super) fn node_in_path(site: &Site, call: &Call) -> Result<NodeId, Problem> {
    let text = call.name("node").map_err(|_| no_such_node("with that name"))?;
    let view = site.app.cluster.view().borrow().clone();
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

#[cfg(test)]
mod tests {
    use headwater_cluster::command::{Answer, Command, NodeInfo};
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
}
