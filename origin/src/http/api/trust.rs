//! The right of a relay to own streams.

use std::sync::Arc;

use headwater_cluster::command::Role;
use headwater_context::problems::shared_problem;
use headwater_http::Problem;
use headwater_http::api::{Call, NoContent, Scope};
use http::{Method, StatusCode};

use super::cluster::{NODE, node_in_path};
use crate::http::Site;

pub(super) fn add(api: &mut Scope<'_, Site>) {
    const PATH: &str = "/api/v1/cluster/nodes/{node}/trust";
    let summary = "Gives a relay the right to own streams. It takes publishers once it also has \
                   [cluster] accept_publishers";
    api.add((Method::PUT, PATH), "trustNode", summary, |site, call| set(site, call, true))
        .parameter(&NODE)
        .fails(&[404, 409]);
    let summary = "Takes that right away. The relay's publishers stay until they leave";
    api.add((Method::DELETE, PATH), "endTrust", summary, |site, call| set(site, call, false))
        .parameter(&NODE)
        .fails(&[404, 409]);
}

async fn set(site: Arc<Site>, call: Call, is_trusted: bool) -> Result<NoContent, Problem> {
    let (cluster, node) = (&site.app.cluster, node_in_path(&site, &call)?);
    let role = cluster.view().borrow().node(node).map(|record| record.info.role);
    if role == Some(Role::Origin) {
        let detail = "this node is an origin, and every origin may own streams: name a relay";
        return Err(Problem::new(StatusCode::CONFLICT, "not-a-relay", "Not a relay", detail));
    }
    cluster.set_trust(node, is_trusted).await.map_err(shared_problem)?;
    tracing::info!(%node, is_trusted, peer = %call.peer, "changed a relay's right by API request");
    Ok(NoContent)
}
