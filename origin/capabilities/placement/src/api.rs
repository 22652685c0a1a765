//! `/api/v1/cluster/load`.

use std::sync::Arc;

use headwater_http::Problem;
use headwater_http::api::{Call, Json, Scope};
use http::{Method, StatusCode};
use schemars::JsonSchema;
use serde::Serialize;

use crate::exchange::Exchange;
use crate::reports::Usage;

pub(crate) fn add(api: &mut Scope<'_, Exchange>) {
    let summary = "Each node's load, CPU, memory, disk and version, as it last reported them";
    api.add((Method::GET, "/api/v1/cluster/load"), "getClusterLoad", summary, get).fails(&[503]);
}

#[derive(Serialize, JsonSchema)]
struct ClusterLoad {
    /// Without those that have not reported for ten seconds, as a node of an older release never does.
    nodes: Vec<NodeLoad>,
}

#[derive(Serialize, JsonSchema)]
struct NodeLoad {
    id: u64,
    name: String,
    #[serde(flatten)]
    usage: Usage,
}

async fn get(exchange: Arc<Exchange>, _: Call) -> Result<Json<ClusterLoad>, Problem> {
    let mut usage = exchange.usage().await.map_err(|error| {
        let detail = format!("{error}: ask an origin");
        Problem::new(StatusCode::SERVICE_UNAVAILABLE, "node-unreachable", "No origin", detail)
            .retry_after(1)
    })?;
    let with_usage = |(id, name)| Some(NodeLoad { id, name, usage: usage.remove(&id)? });
    Ok(Json(ClusterLoad { nodes: exchange.nodes().into_iter().filter_map(with_usage).collect() }))
}
