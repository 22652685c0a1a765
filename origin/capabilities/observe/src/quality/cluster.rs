//! Gathers the figures of all nodes, while somebody reads them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use headwater_cluster::command::NodeState;
use headwater_context::calls::CallKind;
use headwater_media::StreamName;
use parking_lot::Mutex;
use schemars::JsonSchema;
use serde::Serialize;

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

type ByStream = BTreeMap<StreamName, Figures>;

/// The other nodes' regions and figures.
#[derive(Default)]
pub(super) struct Others {
    asked_at: Mutex<f64>,
    answers: Mutex<Arc<Vec<(String, ByStream)>>>,
}

/// The figures of all nodes.
pub struct ClusterQuality {
    own: (String, ByStream),
    others: Arc<Vec<(String, ByStream)>>,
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
        for (region, streams) in self.others.iter().chain([&self.own]) {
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

    pub(crate) async fn of_cluster(self: &Arc<Self>) -> ClusterQuality {
        let (view, now) = (self.context.cluster.view().borrow().clone(), self.now());
        let interval = INTERVAL_MS + INTERVAL_PER_NODE_MS * view.nodes().count() as f64;
        let age = {
            let mut asked_at = self.others.asked_at.lock();
            let age = now - *asked_at;
            *asked_at = if age >= interval { now } else { *asked_at };
            age
        };
        if age >= interval {
            let asking = tokio::spawn(Arc::clone(self).ask_others());
            if age >= interval + STALE_MS {
                // A slow node only makes the figures older.
                let _ = tokio::time::timeout(WAIT_MAX, asking).await;
            }
        }
        ClusterQuality {
            own: (self.region(), self.figures(true)),
            others: Arc::clone(&self.others.answers.lock()),
        }
    }

    async fn ask_others(self: Arc<Self>) {
        let (cluster, view) = (&self.context.cluster, self.context.cluster.view().borrow().clone());
        let nodes = view
            .nodes()
            .filter(|node| node.info.id != cluster.node() && node.state() != NodeState::Down);
        let nodes: Vec<_> =
            nodes.map(|node| (node.info.id, node.info.region.to_string())).collect();
        let answers = stream::iter(nodes).map(|(node, region)| async move {
            let call = cluster.call_node(node, CallKind::PlaybackQuality.with_body(&[]));
            let answer = tokio::time::timeout(CALL_TIMEOUT, call).await;
            Some((region, serde_json::from_slice(&answer.ok()?.ok()?).ok()?))
        });
        let answers: Vec<_> = answers.buffer_unordered(CALLS_MAX).collect().await;
        *self.others.answers.lock() = Arc::new(answers.into_iter().flatten().collect());
    }

    pub(super) fn region(&self) -> String {
        self.context.startup.cluster.region.to_string()
    }
}
