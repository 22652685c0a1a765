//! Follows a stream on every node like a low-latency player and records all playlists and media in
//! a ledger. Unreachable nodes are retried until they are back.
#![allow(clippy::disallowed_methods, reason = "driver: reads the clock")]

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::task::JoinSet;

use super::ledger::{Ledger, names};
use super::member::{Member, TIMEOUT};
use crate::conformance::client::{Client, Response};
use crate::conformance::playlist::Playlist;

/// A request is retried after this time without a response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// Interval between retries.
const RETRY_PAUSE: Duration = Duration::from_millis(20);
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
    tasks: JoinSet<()>,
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
        Self { ledger, stream: stream.to_owned(), clients, viewers, tasks }
    }

    /// Also records the rendition `name` on `node`.
    pub fn follow(&mut self, node: usize, name: &'static str) {
        let (folder, client) =
            (format!("/hls/{}/-/{name}", self.stream), self.clients[node].clone());
        let reader =
            Reader { node, rendition: name, folder, client, ledger: Arc::clone(&self.ledger) };
        self.tasks.spawn(reader.run());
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
            let end = Instant::now() + TIMEOUT;
            while self.ledger.lock().advanced_since(node, "video", from) < count {
                anyhow::ensure!(Instant::now() < end, "node {} lists no new parts", node + 1);
                tokio::time::sleep(RETRY_PAUSE).await;
            }
        }
        Ok(())
    }

    /// The longest interval without a new video part on a node.
    #[must_use]
    pub fn stall(&self, node: usize, from: Instant, to: Instant) -> Duration {
        self.ledger.lock().stall(node, "video", from, to)
    }

    /// [`Self::stall`] for each viewer of these nodes.
    #[must_use]
    pub fn stalls(&self, nodes: &[usize], from: Instant, to: Instant) -> Vec<Duration> {
        let viewers =
            (0..self.viewers).filter(|viewer| nodes.contains(&(viewer % self.clients.len())));
        viewers.map(|viewer| self.stall(viewer, from, to)).collect()
    }

    /// Returns all violations. Having no video or no audio to compare counts as one.
    #[must_use]
    pub fn check(&self) -> Vec<String> {
        let mut ledger = self.ledger.lock();
        // Opus is transcoded on demand, so there may be none yet.
        for rendition in ["video", "audio"] {
            if ledger.compared(rendition, self.nodes()) == 0 {
                ledger.add_violation(format!("nothing of {rendition} could be compared"));
            }
        }
        ledger.check()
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
                tokio::time::sleep(RETRY_PAUSE).await;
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
                tokio::time::sleep(RETRY_PAUSE).await;
            }
        }
    }

    async fn get(&self, name: &str) -> Option<Response> {
        let path = format!("{}/{name}", self.folder);
        tokio::time::timeout(RESPONSE_TIMEOUT, self.client.get(&path)).await.ok()?.ok()
    }

    async fn playlist(&self, query: &str) -> Option<Playlist> {
        let response = self.get(&format!("index.m3u8{query}")).await?;
        if response.status != 200 {
            return None;
        }
        match response.text().and_then(Playlist::parse) {
            Ok(list) => Some(list),
            Err(why) => {
                let (node, rendition) = (self.node + 1, self.rendition);
                self.ledger.lock().add_violation(format!("{rendition} on node {node}: {why}"));
                None
            }
        }
    }

    async fn fetch(&self, wanted: impl Iterator<Item = String>) {
        for name in wanted {
            // The node may have died meanwhile.
            let Some(response) = self.get(&name).await else { continue };
            if response.status == 200 {
                self.ledger.lock().bytes(self.node, self.rendition, &name, &response.body);
                continue;
            }
            // A part is unlisted if the rest of its group never arrives.
            let Some(list) = self.playlist("").await else { continue };
            if names(&list).any(|listed| listed == name) {
                let (node, rendition, status) = (self.node + 1, self.rendition, response.status);
                let why = format!("{rendition} {name} is listed on node {node}: {status}");
                self.ledger.lock().add_violation(why);
            }
        }
    }
}
