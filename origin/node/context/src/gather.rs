//! Asks several nodes for their part of an answer about the whole cluster.

use std::io::Read as _;
use std::time::Duration;

use flate2::Compression;
use flate2::read::{DeflateDecoder, DeflateEncoder};
use futures_util::{StreamExt as _, stream};
use headwater_cluster::cluster::Cluster;
use headwater_cluster::command::NodeInfo;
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

async fn ask(cluster: &Cluster, node: &NodeInfo, call: &[u8]) -> anyhow::Result<Vec<u8>> {
    let answer = tokio::time::timeout(TIMEOUT, cluster.call_node(node.id, call.to_vec())).await?;
    let (packed, mut json) = (answer.map_err(anyhow::Error::msg)?, Vec::new());
    DeflateDecoder::new(&packed[..]).take(ANSWER_BYTES_MAX).read_to_end(&mut json)?;
    Ok(json)
}
