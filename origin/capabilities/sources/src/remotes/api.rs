//! Lists the sources and targets of this node, and of all origins.

use std::sync::Arc;

use headwater_context::calls::CallKind;
use headwater_context::gather::{self, Gathered, gather};
use headwater_context::relay_owners::other_owners;
use headwater_http::Problem;
use headwater_http::api::{Api, Call, Json, Parameter};
use http::Method;
use schemars::JsonSchema;
use serde::Serialize;

use super::Sources;
use super::connection::{Connection, Direction, Remote, SourceView, State};
use crate::config::{Pull, Push};

const STREAM: Parameter<String> = Parameter::new("stream", "Only those of this stream");

#[derive(Serialize, JsonSchema)]
struct SourceList {
    sources: Vec<SourceView>,
}

#[derive(Serialize, JsonSchema)]
struct ClusterSourceList {
    sources: Vec<ClusterSource>,
    /// The origins that did not answer.
    unreachable: Vec<String>,
}

#[derive(Serialize, JsonSchema)]
struct ClusterSource {
    #[serde(flatten)]
    source: SourceView,
    /// The origin that connects.
    node: String,
}

pub(super) fn add(sources: Arc<Sources>, api: &mut Api) {
    let mut api = api.with(sources);
    api.add(
        (Method::GET, "/api/v1/sources"),
        "listSources",
        "This node's sources and targets",
        list,
    );
    let summary = "The sources and targets of all origins, except idle ones";
    api.add((Method::GET, "/api/v1/cluster/sources"), "listClusterSources", summary, list_all)
        .parameter(&STREAM);
}

async fn list(sources: Arc<Sources>, _: Call) -> Result<Json<SourceList>, Problem> {
    Ok(Json(SourceList { sources: sources.describe(|_| true) }))
}

async fn list_all(sources: Arc<Sources>, call: Call) -> Result<Json<ClusterSourceList>, Problem> {
    let (cluster, stream) = (&sources.context.cluster, call.query_stream(&STREAM)?);
    let stream = stream.as_ref().map_or(&[][..], |stream| stream.as_str().as_bytes());
    let Gathered { mut answers, unreachable } =
        gather(cluster, other_owners(cluster), &CallKind::ListRemotes.with_body(stream)).await;
    answers.push((sources.context.node_name(), sources.active(stream)));
    answers.sort_by(|(one, _), (other, _)| one.cmp(other));
    let rows = answers.into_iter().flat_map(|(node, all)| {
        all.into_iter().map(move |source| ClusterSource { source, node: node.clone() })
    });
    Ok(Json(ClusterSourceList { sources: rows.collect(), unreachable }))
}

impl Sources {
    pub(super) fn answer_list(&self, stream: &[u8]) -> Vec<u8> {
        gather::encode(&self.active(stream))
    }

    fn active(&self, stream: &[u8]) -> Vec<SourceView> {
        self.describe(|connection| {
            let is_named =
                stream.is_empty() || connection.remote.stream.as_str().as_bytes() == stream;
            is_named && connection.state() != State::Idle
        })
    }

    /// Sources before targets, each in the order of the configuration.
    fn describe(&self, is_wanted: impl Fn(&Connection) -> bool) -> Vec<SourceView> {
        let (config, connections) = (self.context.config(), self.connections());
        let describe = |connection: &Arc<Connection>| {
            let Remote { stream, direction, url, .. } = &connection.remote;
            let is_target = |(_, rule): &(usize, &Push)| {
                rule.enabled && rule.to.as_ref().is_some_and(|to| to.for_stream(stream) == *url)
            };
            let (position, id) = if *direction == Direction::Push {
                let (position, _) = config.all_for(stream).into_iter().find(is_target)?;
                (position, config.id_of::<Push>(position))
            } else {
                let (position, _) = *config.all_for::<Pull>(stream).first()?;
                (position, config.id_of::<Pull>(position))
            };
            let view = connection.describe((position + 1, id), || self.missing_tracks(stream));
            Some(((*direction == Direction::Push, position, stream.clone()), view))
        };
        let wanted = connections.values().flatten().filter(|connection| is_wanted(connection));
        let mut views: Vec<_> = wanted.filter_map(describe).collect();
        views.sort_by(|(one, _), (other, _)| one.cmp(other));
        views.into_iter().map(|(_, view)| view).collect()
    }
}
