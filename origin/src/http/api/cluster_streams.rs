//! `/api/v1/cluster/streams`: the streams of all origins, from any node.

use std::collections::HashMap;
use std::sync::Arc;

use async_trait::async_trait;
use headwater_cluster::id::NodeId;
use headwater_context::Capability;
use headwater_context::calls::CallKind;
use headwater_context::gather::{self, Gathered, gather};
use headwater_context::relay_owners::other_owners;
use headwater_http::api::{Call, Json, Scope};
use headwater_http::{Problem, errors};
use headwater_media::StreamName;
use http::{Method, StatusCode};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::kick;
use super::streams::{self, Stream};
use super::view::ResolutionView;
use crate::http::Site;

#[derive(Serialize, Deserialize)]
enum Question {
    Summaries,
    Stream { name: StreamName, is_operator: bool },
}

#[derive(Serialize, JsonSchema)]
struct ClusterStreamList {
    streams: Vec<StreamSummary>,
    /// The origins that did not answer.
    unreachable: Vec<String>,
}

#[derive(Default, Serialize, Deserialize, JsonSchema)]
struct StreamSummary {
    name: String,
    /// The node that owns it.
    node: String,
    /// `unknown` if that origin did not answer.
    #[schemars(extend("enum" = ["live", "waiting", "ended", "unknown"]))]
    state: String,
    /// When it was first published, RFC 3339.
    since: Option<String>,
    /// Whether its fallback feeds it, in place of a publisher.
    #[serde(default)]
    fallback: bool,
    /// Its publisher's.
    protocol: Option<String>,
    /// In bits per second.
    bitrate: Option<u64>,
    resolution: Option<ResolutionView>,
    /// In the whole cluster.
    viewers: u64,
    recording: bool,
    /// Its warnings, and its publisher's problems.
    problems: Vec<String>,
}

#[derive(Serialize, JsonSchema)]
struct ClusterStream {
    #[serde(flatten)]
    #[schemars(with = "Stream")]
    stream: Value,
    /// The origin that owns it.
    node: String,
}

pub(super) fn add(api: &mut Scope<'_, Site>) {
    api.add(
        (Method::GET, "/api/v1/cluster/streams"),
        "listClusterStreams",
        "The streams of all origins, by name",
        list,
    );
    api.add(
        (Method::GET, "/api/v1/cluster/streams/{stream}"),
        "getClusterStream",
        "One stream, as its owner sees it",
        get,
    )
    .fails(&[404]);
}

impl Question {
    fn call(&self) -> Vec<u8> {
        // Encoding into memory does not fail.
        CallKind::OwnedStreams.with_body(&serde_json::to_vec(self).unwrap_or_default())
    }
}

/// The node's own routes answer other nodes too.
#[async_trait]
impl Capability for Site {
    fn calls(&self) -> &'static [CallKind] {
        &[CallKind::OwnedStreams, CallKind::EndSession]
    }

    async fn answer_node(&self, from: NodeId, kind: CallKind, call: &[u8]) -> Vec<u8> {
        match kind {
            CallKind::EndSession => kick::answer(&self.context, from, call).await,
            _ => self.answer(kind, call).await,
        }
    }

    async fn answer(&self, _: CallKind, call: &[u8]) -> Vec<u8> {
        match serde_json::from_slice(call) {
            Ok(Question::Summaries) => gather::encode(&summaries(self).await),
            Ok(Question::Stream { name, is_operator }) => {
                gather::encode(&streams::one(self, &name, is_operator).await)
            }
            // The caller lists this node as unreachable.
            Err(_) => Vec::new(),
        }
    }
}

/// Of the streams that this node owns.
async fn summaries(site: &Site) -> Vec<StreamSummary> {
    let summarize = |Stream { stream, fallback, health, quality, recording, .. }| {
        let mut problems = stream.warnings;
        problems.extend(health.iter().flat_map(|health| health.messages()));
        problems.extend(recording.iter().flat_map(|recording| recording.problem()));
        problems.sort();
        problems.dedup();
        let resolutions = stream.tracks.into_iter().filter_map(|track| track.resolution);
        StreamSummary {
            name: stream.name,
            node: String::new(),
            state: stream.state.to_owned(),
            since: Some(stream.since),
            fallback,
            protocol: stream.publisher.map(|publisher| publisher.protocol.to_owned()),
            bitrate: health.map(|health| health.bitrate),
            resolution: resolutions.max_by_key(|resolution| resolution.height),
            viewers: quality.map_or(0, |quality| quality.viewers()),
            recording: recording.is_some_and(|recording| recording.is_running()),
            problems,
        }
    };
    streams::several(site, site.app.streams.names().0, false)
        .await
        .into_iter()
        .map(summarize)
        .collect()
}

async fn list(site: Arc<Site>, _: Call) -> Result<Json<ClusterStreamList>, Problem> {
    let (cluster, call) = (&site.app.cluster, Question::Summaries.call());
    let view = cluster.view().borrow().clone();
    let (own, Gathered { answers, unreachable }) = tokio::join!(
        summaries(&site),
        gather::<Vec<StreamSummary>>(cluster, other_owners(cluster), &call)
    );
    let mut known = HashMap::new();
    for (node, summaries) in answers.into_iter().chain([(site.context.node_name(), own)]) {
        known.extend(
            summaries.into_iter().map(|summary| ((node.clone(), summary.name.clone()), summary)),
        );
    }
    let rows = view.owned_streams().map(|(name, record)| {
        let node = view.node(record.claimant.node).map(|node| node.info.name.to_string());
        let key = (node.unwrap_or_default(), name.to_string());
        let unknown = || StreamSummary { state: "unknown".into(), ..StreamSummary::default() };
        let summary = known.remove(&key).unwrap_or_else(unknown);
        StreamSummary { node: key.0, name: key.1, ..summary }
    });
    let mut streams: Vec<_> = rows.collect();
    streams.sort_by(|one, other| one.name.cmp(&other.name));
    Ok(Json(ClusterStreamList { streams, unreachable }))
}

async fn get(site: Arc<Site>, call: Call) -> Result<Json<ClusterStream>, Problem> {
    let (cluster, name, is_operator) = (&site.app.cluster, call.stream()?, call.is_operator());
    let view = cluster.view().borrow().clone();
    let owner = view.stream(&name).and_then(|record| view.node(record.owner()?.node));
    let owner = &owner.ok_or_else(|| errors::no_such_stream(&name))?.info;
    let answer = if owner.id == cluster.node() {
        serde_json::to_value(streams::one(&site, &name, is_operator).await).ok()
    } else {
        let question = Question::Stream { name: name.clone(), is_operator };
        gather(cluster, vec![owner.clone()], &question.call())
            .await
            .answers
            .pop()
            .map(|(_, stream)| stream)
    };
    match answer {
        Some(stream @ Value::Object(_)) => {
            Ok(Json(ClusterStream { stream, node: owner.name.to_string() }))
        }
        Some(_) => Err(errors::no_such_stream(&name)),
        None => {
            let detail = format!("the stream's owner, {}, does not answer", owner.name);
            Err(Problem::new(
                StatusCode::SERVICE_UNAVAILABLE,
                "unavailable",
                "Owner unavailable",
                detail,
            )
            .retry_after(1))
        }
    }
}
