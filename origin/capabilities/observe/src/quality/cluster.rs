//! Gathers the figures of all nodes, while somebody reads them. A relay leaves that to its origin.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use headwater_cluster::command::NodeState;
use headwater_cluster::id::NodeId;
use headwater_context::calls::CallKind;
use headwater_context::gather;
use headwater_media::StreamName;
use parking_lot::Mutex;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Quality;
use super::figures::{Figures, FiguresView};

/// The least time between two rounds, and what each node adds to it.
const INTERVAL_MS: f64 = 1_000.0;
const INTERVAL_PER_NODE_MS: f64 = 20.0;
/// Figures that are older by this much are worth a short wait for new ones.
const STALE_MS: f64 = 3_000.0;
const WAIT_MAX: Duration = Duration::from_millis(200);
const CALL_TIMEOUT: Duration = Duration::from_secs(1);
const CALLS_MAX: usize = 32;
/// How long a relay's question waits for new figures.
const RELAY_WAIT_MAX: Duration = Duration::from_secs(3);

type ByStream = BTreeMap<StreamName, Figures>;

/// The figures of one node, or without one of several in a region.
#[derive(Serialize, Deserialize)]
struct Part {
    node: Option<NodeId>,
    region: String,
    streams: ByStream,
}

/// A relay's question to its origin.
#[derive(Serialize, Deserialize)]
struct Question {
    asker: NodeId,
    streams: BTreeSet<StreamName>,
}

impl Question {
    /// The sums of each region, without the asker's own figures.
    fn answer<'a>(&self, parts: impl Iterator<Item = &'a Part>) -> Vec<Part> {
        let mut regions = BTreeMap::<_, ByStream>::new();
        for part in parts.filter(|part| part.node != Some(self.asker)) {
            let sums = regions.entry(&part.region).or_default();
            for (name, figures) in
                self.streams.iter().filter_map(|it| part.streams.get_key_value(it))
            {
                sums.entry(name.clone()).or_default().add(figures);
            }
        }
        let part =
            |(region, streams): (&String, _)| Part { node: None, region: region.clone(), streams };
        regions.into_iter().map(part).collect()
    }
}

/// The other nodes' figures.
#[derive(Default)]
pub(super) struct Others {
    asked_at: Mutex<f64>,
    /// Held while they are asked.
    round: Arc<tokio::sync::Mutex<()>>,
    answers: Mutex<Arc<Vec<Part>>>,
    /// This node's figures for relays, and when they were counted.
    own: Mutex<Option<(f64, Arc<Part>)>>,
}

/// The figures of all nodes.
pub struct ClusterQuality {
    own: Part,
    others: Arc<Vec<Part>>,
}

/// What viewers get in the whole cluster.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "Quality")]
pub struct QualityView {
    #[serde(flatten)]
    all: FiguresView,
    regions: BTreeMap<String, FiguresView>,
}

impl QualityView {
    pub fn viewers(&self) -> u64 {
        self.all.viewers
    }
}

impl ClusterQuality {
    /// A stream's `quality` in the API.
    pub fn of(&self, stream: &StreamName) -> QualityView {
        let (mut sum, mut regions) = (Figures::default(), BTreeMap::<_, Figures>::new());
        for Part { region, streams, .. } in self.others.iter().chain([&self.own]) {
            if let Some(figures) = streams.get(stream) {
                sum.add(figures);
                regions.entry(region).or_default().add(figures);
            }
        }
        let regions = regions.into_iter().map(|(name, figures)| (name.clone(), figures.describe()));
        QualityView { all: sum.describe(), regions: regions.collect() }
    }
}

impl Quality {
    /// The answer to another node's call.
    pub(crate) fn answer(&self) -> Vec<u8> {
        // Encoding into memory does not fail.
        serde_json::to_vec(&self.figures(true)).unwrap_or_default()
    }

    /// The answer to a relay's [`Question`].
    pub(crate) async fn answer_relay(self: &Arc<Self>, call: &[u8]) -> Vec<u8> {
        let Ok(question) = serde_json::from_slice::<Question>(call) else { return Vec::new() };
        self.begin_round();
        self.await_round(RELAY_WAIT_MAX).await;
        let (others, own) = (Arc::clone(&self.others.answers.lock()), self.recent_own_part());
        gather::encode(&question.answer(others.iter().chain([&*own])))
    }

    pub(crate) async fn of_cluster(self: &Arc<Self>) -> ClusterQuality {
        if self.begin_round() >= STALE_MS {
            self.await_round(WAIT_MAX).await;
        }
        ClusterQuality { own: self.own_part(), others: Arc::clone(&self.others.answers.lock()) }
    }

    fn own_part(&self) -> Part {
        let node = Some(self.context.cluster.node());
        Part { node, region: self.region(), streams: self.figures(true) }
    }

    fn recent_own_part(&self) -> Arc<Part> {
        let (now, mut own) = (self.now(), self.others.own.lock());
        own.take_if(|(counted_at, _)| (now - *counted_at).abs() >= INTERVAL_MS);
        Arc::clone(&own.get_or_insert_with(|| (now, Arc::new(self.own_part()))).1)
    }

    /// Asks the others, if that is due. Returns for how many milliseconds it has been.
    fn begin_round(self: &Arc<Self>) -> f64 {
        let (cluster, now) = (&self.context.cluster, self.now());
        let asks_origin = gather::is_left_to_origin(cluster);
        let asked = if asks_origin { 1 } else { cluster.view().borrow().nodes().count() };
        let mut asked_at = self.others.asked_at.lock();
        let overdue = now - *asked_at - INTERVAL_MS - INTERVAL_PER_NODE_MS * asked as f64;
        if overdue >= 0.0
            && let Ok(round) = Arc::clone(&self.others.round).try_lock_owned()
        {
            *asked_at = now;
            let this = Arc::clone(self);
            tokio::spawn(async move {
                let parts =
                    if asks_origin { this.ask_origin().await } else { this.ask_nodes().await };
                *this.others.answers.lock() = Arc::new(parts);
                drop(round);
            });
        }
        overdue
    }

    /// A slow node only makes the figures older.
    async fn await_round(&self, at_most: Duration) {
        drop(tokio::time::timeout(at_most, self.others.round.lock()).await);
    }

    async fn ask_origin(&self) -> Vec<Part> {
        let here = self.context.streams.list().into_iter().map(|it| it.name().clone());
        let streams = here.chain(self.streams.iter().map(|it| it.key().clone())).collect();
        let question = Question { asker: self.context.cluster.node(), streams };
        // Encoding into memory does not fail.
        let json = serde_json::to_vec(&question).unwrap_or_default();
        let call = CallKind::ClusterQuality.with_body(&json);
        gather::ask_origin(&self.context.cluster, call).await.unwrap_or_default()
    }

    async fn ask_nodes(&self) -> Vec<Part> {
        let (cluster, view) = (&self.context.cluster, self.context.cluster.view().borrow().clone());
        let nodes = view
            .nodes()
            .filter(|node| node.info.id != cluster.node() && node.state() != NodeState::Down);
        let nodes: Vec<_> =
            nodes.map(|node| (node.info.id, node.info.region.to_string())).collect();
        let answers = stream::iter(nodes).map(|(node, region)| async move {
            let call = cluster.call_node(node, CallKind::PlaybackQuality.with_body(&[]));
            let answer = tokio::time::timeout(CALL_TIMEOUT, call).await;
            let streams = serde_json::from_slice(&answer.ok()?.ok()?).ok()?;
            Some(Part { node: Some(node), region, streams })
        });
        let answers: Vec<_> = answers.buffer_unordered(CALLS_MAX).collect().await;
        answers.into_iter().flatten().collect()
    }

    pub(super) fn region(&self) -> String {
        self.context.startup.cluster.region.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_relay_gets_each_regions_sum_for_its_streams_without_its_own_viewers() {
        let name = |name| StreamName::parse(name).unwrap();
        let part = |(node, region, viewers): (u64, &str, u64)| {
            let figures = Figures { viewers, ..Figures::default() };
            let streams = [(name("final"), figures), (name("other"), figures)].into();
            Part { node: Some(NodeId(node)), region: region.to_owned(), streams }
        };
        let parts = [(1, "eu", 1), (2, "eu", 10), (3, "eu", 100), (4, "us", 1_000)].map(part);
        let question = Question { asker: NodeId(3), streams: [name("final")].into() };
        let others = Arc::new(question.answer(parts.iter()));
        assert!(others.iter().all(|region| region.streams.len() == 1));
        let quality = ClusterQuality { own: part((3, "eu", 200)), others }.of(&name("final"));
        assert_eq!((quality.viewers(), quality.regions["eu"].viewers), (1_211, 211));
    }
}
