//! Follows a stream on every node like a low-latency player and records all playlists and media in
//! a ledger. Unreachable nodes are retried until they are back.
#![allow(clippy::disallowed_methods, reason = "driver: reads the clock")]

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::task::JoinSet;

use super::ledger::{Ledger, names};
use super::member::{Member, PATIENCE};
use crate::conformance::client::{Answer, Client};
use crate::conformance::playlist::Playlist;

/// A request is retried after this time without a response.
const ANSWER_WITHIN: Duration = Duration::from_secs(2);
/// Interval between retries.
const AWAY_PAUSE: Duration = Duration::from_millis(20);
/// Renditions of an RTMP stream: the published tracks, and the audio transcoded for WebRTC.
const RENDITIONS: [&str; 3] = ["video", "audio", "audio-opus"];

/// Records a stream until dropped.
pub struct Recorder {
    /// Everything observed so far.
    pub ledger: Arc<Mutex<Ledger>>,
    stream: String,
    clients: Vec<Client>,
    /// Number of viewers, at least one per node.
    viewers: usize,
    _tasks: JoinSet<()>,
}

impl Recorder {
    /// Starts one viewer on each node.
    #[must_use]
    pub fn start(members: &[Member], stream: &str) -> Self {
        Self::crowd(members, stream, members.len())
    }

    /// Starts `viewers` viewers, spread evenly over the nodes. Those beyond one per node skip the
    /// transcoded audio, like most players.
    #[must_use]
    pub fn crowd(members: &[Member], stream: &str, viewers: usize) -> Self {
        let ledger = Arc::<Mutex<Ledger>>::default();
        let clients: Vec<Client> = members.iter().map(Member::client).collect();
        let viewers = viewers.max(clients.len());
        let mut tasks = JoinSet::new();
        for (node, client) in clients.iter().cycle().take(viewers).enumerate() {
            let more = usize::from(node < clients.len());
            for rendition in RENDITIONS.into_iter().take(RENDITIONS.len() - 1 + more) {
                let reader = Reader {
                    node,
                    rendition,
                    folder: format!("/hls/{stream}/-/{rendition}"),
                    client: client.clone(),
                    ledger: Arc::clone(&ledger),
                };
                tasks.spawn(reader.run());
            }
        }
        Self { ledger, stream: stream.to_owned(), clients, viewers, _tasks: tasks }
    }

    /// The number of recorded nodes.
    #[must_use]
    pub fn nodes(&self) -> usize {
        self.clients.len()
    }

    /// Waits until a node has listed `count` more video parts.
    ///
    /// # Errors
    /// Timeout.
    pub async fn advance(&self, node: usize, count: usize) -> anyhow::Result<()> {
        self.advance_all([node], count).await
    }

    /// Waits until each of `nodes` has listed `count` more video parts.
    ///
    /// # Errors
    /// Timeout.
    pub async fn advance_all(
        &self,
        nodes: impl IntoIterator<Item = usize>,
        count: usize,
    ) -> anyhow::Result<()> {
        let from = Instant::now();
        for node in nodes {
            let end = Instant::now() + PATIENCE;
            while self.ledger.lock().advanced_since(node, "video", from) < count {
                anyhow::ensure!(Instant::now() < end, "node {} lists no new parts", node + 1);
                tokio::time::sleep(AWAY_PAUSE).await;
            }
        }
        Ok(())
    }

    /// The longest interval without a new video part on a node.
    #[must_use]
    pub fn silence(&self, node: usize, from: Instant, to: Instant) -> Duration {
        self.ledger.lock().silence(node, "video", from, to)
    }

    /// [`Self::silence`] for each viewer of these nodes.
    #[must_use]
    pub fn silences(&self, nodes: &[usize], from: Instant, to: Instant) -> Vec<Duration> {
        let viewers =
            (0..self.viewers).filter(|viewer| nodes.contains(&(viewer % self.clients.len())));
        viewers.map(|viewer| self.silence(viewer, from, to)).collect()
    }

    /// Returns all violations. Having no video or no audio to compare counts as one.
    #[must_use]
    pub fn judge(&self) -> Vec<String> {
        let mut ledger = self.ledger.lock();
        // Opus is transcoded on demand, so there may be none yet.
        for rendition in ["video", "audio"] {
            if ledger.compared(rendition, self.nodes()) == 0 {
                ledger.complain(format!("nothing of {rendition} could be compared"));
            }
        }
        ledger.judge()
    }

    /// Fetches everything that these nodes list now, and requires it to be identical.
    pub async fn verify(&self, nodes: impl IntoIterator<Item = usize>) {
        self.ledger.lock().compare_now(true);
        for node in nodes {
            for rendition in RENDITIONS {
                let reader = Reader {
                    node,
                    rendition,
                    folder: format!("/hls/{}/-/{rendition}", self.stream),
                    client: self.clients[node].clone(),
                    ledger: Arc::clone(&self.ledger),
                };
                if let Some(list) = reader.playlist("").await {
                    reader.fetch(names(&list)).await;
                }
            }
        }
        self.ledger.lock().compare_now(false);
    }
}

struct Reader {
    node: usize,
    rendition: &'static str,
    folder: String,
    client: Client,
    ledger: Arc<Mutex<Ledger>>,
}

impl Reader {
    async fn run(self) {
        let mut query = String::new();
        loop {
            let Some(list) = self.playlist(&query).await else {
                query.clear();
                tokio::time::sleep(AWAY_PAUSE).await;
                continue;
            };
            let now = Instant::now();
            let new = self.ledger.lock().playlist(self.node, self.rendition, &list, now);
            self.fetch(new.into_iter()).await;
            let (msn, part) = list.next_part();
            query = format!("?_HLS_msn={msn}&_HLS_part={part}");
            if list.ended {
                // An ended stream may start again.
                query.clear();
                tokio::time::sleep(AWAY_PAUSE).await;
            }
        }
    }

    async fn get(&self, name: &str) -> Option<Answer> {
        let path = format!("{}/{name}", self.folder);
        tokio::time::timeout(ANSWER_WITHIN, self.client.get(&path)).await.ok()?.ok()
    }

    async fn playlist(&self, query: &str) -> Option<Playlist> {
        let answer = self.get(&format!("index.m3u8{query}")).await?;
        if answer.status != 200 {
            return None;
        }
        match answer.text().and_then(Playlist::parse) {
            Ok(list) => Some(list),
            Err(why) => {
                let (node, rendition) = (self.node + 1, self.rendition);
                self.ledger.lock().complain(format!("{rendition} on node {node}: {why}"));
                None
            }
        }
    }

    async fn fetch(&self, wanted: impl Iterator<Item = String>) {
        for name in wanted {
            // The node may have died meanwhile.
            let Some(answer) = self.get(&name).await else { continue };
            if answer.status == 200 {
                self.ledger.lock().bytes(self.node, self.rendition, &name, &answer.body);
                continue;
            }
            // A part is unlisted if the rest of its group never arrives.
            let Some(list) = self.playlist("").await else { continue };
            if names(&list).any(|listed| listed == name) {
                let (node, rendition, status) = (self.node + 1, self.rendition, answer.status);
                let why = format!("{rendition} {name} is listed on node {node}: {status}");
                self.ledger.lock().complain(why);
            }
        }
    }
}
