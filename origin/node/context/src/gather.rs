//! Asks several nodes for their part of an answer about the whole cluster.

use std::io::Read as _;
use std::time::Duration;

use flate2::Compression;
use flate2::read::{DeflateDecoder, DeflateEncoder};
use futures_util::{StreamExt as _, stream};
use headwater_cluster::cluster::Cluster;
use headwater_cluster::command::{CROWDS_VERSION, NodeInfo, Role};
use serde::Serialize;
use serde::de::DeserializeOwned;

const TIMEOUT: Duration = Duration::from_secs(2);
const CALLS_MAX: usize = 32;
const ANSWER_BYTES_MAX: u64 = 32 << 20;

pub struct Gathered<T> {
    /// Each with its node's name.
    pub answers: Vec<(String, T)>,
    /// The nodes without a readable answer in time.
    pub unreachable: Vec<String>,
}

/// A node's answer. It is compressed, so that thousands of streams fit into one message.
pub fn encode(answer: &impl Serialize) -> Vec<u8> {
    // Neither step fails in memory, and the caller would report an empty answer.
    let (json, mut packed) = (serde_json::to_vec(answer).unwrap_or_default(), Vec::new());
    let read = DeflateEncoder::new(&json[..], Compression::fast()).read_to_end(&mut packed);
    read.map(|_| packed).unwrap_or_default()
}

/// Reverses [`encode`].
pub fn decode<T: DeserializeOwned>(packed: &[u8]) -> anyhow::Result<T> {
    Ok(serde_json::from_slice(&inflate(packed)?)?)
}

/// Sends `call` to other nodes, which answer by [`encode`].
pub async fn gather<T: DeserializeOwned>(
    cluster: &Cluster,
    nodes: Vec<NodeInfo>,
    call: &[u8],
) -> Gathered<T> {
    let calls = stream::iter(nodes)
        .map(|node| async move { (node.name.to_string(), ask(cluster, &node, call).await) });
    let mut gathered = Gathered { answers: Vec::new(), unreachable: Vec::new() };
    for (node, json) in calls.buffered(CALLS_MAX).collect::<Vec<_>>().await {
        match json.and_then(|json| Ok(serde_json::from_slice(&json)?)) {
            Ok(answer) => gathered.answers.push((node, answer)),
            Err(error) => {
                tracing::debug!(node, %error, "a node has not answered");
                gathered.unreachable.push(node);
            }
        }
    }
    gathered
}

/// Whether this node is a relay whose origin asks the nodes for it. Older origins do not.
pub fn is_left_to_origin(cluster: &Cluster) -> bool {
    cluster.role() == Role::Relay
        && cluster.origin_version().is_none_or(|version| version >= CROWDS_VERSION)
}

/// Sends `call` to a relay's origin, which answers by [`encode`].
pub async fn ask_origin<T: DeserializeOwned>(cluster: &Cluster, call: Vec<u8>) -> Option<T> {
    let json = unpack(cluster.call_origin(call).await);
    let answer = json.and_then(|json| Ok(serde_json::from_slice(&json)?));
    answer.inspect_err(|error| tracing::debug!(%error, "the origin has not answered")).ok()
}

async fn ask(cluster: &Cluster, node: &NodeInfo, call: &[u8]) -> anyhow::Result<Vec<u8>> {
    unpack(tokio::time::timeout(TIMEOUT, cluster.call_node(node.id, call.to_vec())).await?)
}

fn unpack(answer: Result<Vec<u8>, String>) -> anyhow::Result<Vec<u8>> {
    inflate(&answer.map_err(anyhow::Error::msg)?)
}

fn inflate(packed: &[u8]) -> anyhow::Result<Vec<u8>> {
    let mut json = Vec::new();
    DeflateDecoder::new(packed).take(ANSWER_BYTES_MAX).read_to_end(&mut json)?;
    Ok(json)
}
