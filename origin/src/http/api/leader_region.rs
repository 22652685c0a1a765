//! The region in which the cluster keeps its leader.

use std::collections::BTreeSet;
use std::sync::Arc;

use headwater_cluster::command::Role;
use headwater_cluster::id::Region;
use headwater_context::problems::shared_problem;
use headwater_http::Problem;
use headwater_http::api::{Call, NoContent, Scope};
use headwater_http::errors::invalid;
use http::Method;
use schemars::JsonSchema;
use serde::Deserialize;

use crate::http::Site;

pub(super) fn add(api: &mut Scope<'_, Site>) {
    const PATH: &str = "/api/v1/cluster/leader-region";
    let summary = "Keeps the leader in a region, whenever an origin there can lead";
    api.add((Method::PUT, PATH), "setLeaderRegion", summary, set).fails(&[409]);
    let summary = "Lets the leader stay in any region";
    api.add((Method::DELETE, PATH), "clearLeaderRegion", summary, clear).fails(&[409]);
}

#[derive(Deserialize, Default, JsonSchema)]
#[serde(deny_unknown_fields)]
struct LeaderRegion {
    /// A region that has an origin.
    region: String,
}

async fn set(site: Arc<Site>, call: Call<LeaderRegion>) -> Result<NoContent, Problem> {
    let wanted = call.body().await?.region;
    let view = site.app.cluster.view().borrow().clone();
    let origins = view.nodes().filter(|node| node.info.role == Role::Origin);
    let regions: BTreeSet<&Region> = origins.map(|origin| &origin.info.region).collect();
    let Some(region) = regions.iter().find(|region| region.as_str() == wanted) else {
        let names: Vec<_> = regions.iter().map(|region| region.as_str()).collect();
        return Err(invalid(format!("region: expected one with an origin: {}", names.join(", "))));
    };
    store(&site, Some(region)).await
}

async fn clear(site: Arc<Site>, _: Call) -> Result<NoContent, Problem> {
    store(&site, None).await
}

async fn store(site: &Site, region: Option<&Region>) -> Result<NoContent, Problem> {
    site.app.cluster.set_leader_region(region).await.map_err(shared_problem)?;
    Ok(NoContent)
}
