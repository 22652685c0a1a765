//! Connects access control and ACME to the network and the cluster.

use std::pin::Pin;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use headwater_access::{Access, Backend};
use headwater_cluster::cluster::{CallHandler, Cluster};
use headwater_cluster::command::{CROWDS_VERSION, NodeState, Role};
use headwater_cluster::id::NodeId;
use headwater_config::Tree;
use headwater_context::calls::{Answerers, CallKind};
use headwater_tls::{HttpsClient, Store};
use http::Request;
use http::header::CONTENT_TYPE;
use tokio::sync::Semaphore;

/// Calls of each kind in flight. They share a connection with the cluster's own requests.
const CALLS_MAX: usize = 24;

pub(super) struct NodeBackend {
    cluster: Cluster,
    client: HttpsClient,
    origin_calls: Semaphore,
    leader_calls: Semaphore,
    accepts_publishers: bool,
}

impl NodeBackend {
    pub(super) fn new(cluster: Cluster, client: HttpsClient, config: &Tree) -> Self {
        // An origin answers itself.
        let origin_calls =
            if cluster.role() == Role::Relay { CALLS_MAX } else { Semaphore::MAX_PERMITS };
        Self {
            cluster,
            client,
            origin_calls: Semaphore::new(origin_calls),
            leader_calls: Semaphore::new(CALLS_MAX),
            accepts_publishers: config.cluster.accept_publishers,
        }
    }

    fn state(&self, node: u64) -> Option<NodeState> {
        self.cluster.view().borrow().node(NodeId(node)).map(|record| record.state())
    }
}

#[async_trait]
impl Backend for NodeBackend {
    async fn fetch(&self, url: &str, json: Option<Vec<u8>>) -> Result<(u16, Vec<u8>), String> {
        let request = match json {
            Some(json) => {
                Request::post(url).header(CONTENT_TYPE, "application/json").body(json.into())
            }
            None => Request::get(url).body(Bytes::new()),
        };
        let response = self.client.send(request.map_err(|error| error.to_string())?).await;
        let response = response.map_err(|error| format!("{error:#}"))?;
        Ok((response.status().as_u16(), response.into_body().into()))
    }

    async fn ask_origin(&self, call: Vec<u8>) -> Result<Vec<u8>, String> {
        let _slot = self.origin_calls.acquire().await;
        self.cluster.call_any_origin(call).await
    }

    async fn ask_leader(&self, call: Vec<u8>) -> Result<Vec<u8>, String> {
        let _slot = self.leader_calls.acquire().await;
        self.cluster.call_leader(call).await
    }

    fn is_serving(&self, node: u64) -> bool {
        self.state(node) == Some(NodeState::Up)
    }

    fn origin_takes_batches(&self) -> bool {
        self.cluster.origin_version().is_some_and(|version| version >= CROWDS_VERSION)
    }

    fn needs_permits(&self) -> bool {
        self.accepts_publishers && self.cluster.view().borrow().is_trusted(self.cluster.node())
    }

    fn is_leader(&self) -> bool {
        self.cluster.is_leader()
    }
}

#[async_trait]
impl Store for NodeBackend {
    fn get(&self, name: &str) -> Option<Bytes> {
        self.cluster.view().borrow().shared(name).cloned()
    }

    async fn replace(&self, name: &str, old: Option<Bytes>, new: Bytes) -> anyhow::Result<bool> {
        let mut is_replaced = false;
        let change = |current: Option<&Bytes>| {
            is_replaced = current == old.as_ref() || current == Some(&new);
            if is_replaced { Some(new.clone()) } else { current.cloned() }
        };
        self.cluster.change_shared(name, change).await?;
        Ok(is_replaced)
    }

    fn list(&self, start: &str) -> Vec<(String, Bytes)> {
        let view = self.cluster.view().borrow().clone();
        let values = view.shared_below(start);
        values.map(|(rest, value)| (format!("{start}{rest}"), value.clone())).collect()
    }

    async fn remove(&self, name: &str, old: Bytes) -> anyhow::Result<()> {
        let change = |current: Option<&Bytes>| current.filter(|it| **it != old).cloned();
        Ok(self.cluster.change_shared(name, change).await?)
    }

    fn seal(&self, plain: &[u8]) -> Option<Bytes> {
        self.cluster.seal(plain)
    }

    fn unseal(&self, sealed: &[u8]) -> Option<Vec<u8>> {
        self.cluster.unseal(sealed)
    }

    fn writer(&self) -> Option<u64> {
        (self.cluster.role() == Role::Origin).then(|| self.cluster.node().0)
    }

    fn is_alive(&self, node: u64) -> bool {
        self.state(node).is_some_and(|state| state != NodeState::Down)
    }
}

/// Answers other nodes' calls: by the capability for their kind, or else by access control.
#[derive(Clone)]
pub(super) struct Calls {
    pub(super) capabilities: Arc<Answerers>,
    pub(super) access: Access,
}

fn count_call(call: &[u8], answer: &[u8]) {
    let kind = match CallKind::split(call) {
        None => "access",
        Some((CallKind::Room, _)) => "room",
        Some(_) => "other",
    };
    metrics::counter!("headwater_cluster_calls_total", "kind" => kind).increment(1);
    let bytes = (call.len() + answer.len()) as u64;
    metrics::counter!("headwater_cluster_call_bytes_total", "kind" => kind).increment(bytes);
}

impl CallHandler for Calls {
    fn answer(
        &self,
        from: NodeId,
        payload: Vec<u8>,
    ) -> Pin<Box<dyn Future<Output = Vec<u8>> + Send>> {
        let Self { capabilities, access } = self.clone();
        Box::pin(async move {
            let answer = match capabilities.answer_node(from, &payload).await {
                Some(answer) => answer,
                None => access.answer(from.0, &payload).await,
            };
            count_call(&payload, &answer);
            answer
        })
    }
}
