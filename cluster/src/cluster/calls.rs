//! Calls from any node to an origin, the leader or a given node. Their payload is opaque to this crate.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::OptionFuture;

use super::{Cluster, Inner};
use crate::control::messages::{Request, Response};
use crate::id::NodeId;

/// Maximum wait for the leader, which answers from memory.
const LEADER_TIMEOUT: Duration = Duration::from_secs(1);
/// Maximum wait for an origin, which may ask other servers.
const ORIGIN_TIMEOUT: Duration = Duration::from_secs(5);

/// Answers other nodes' calls.
pub trait CallHandler: Send + Sync + 'static {
    /// The answer to a call of node `from`.
    fn answer(
        &self,
        from: NodeId,
        payload: Vec<u8>,
    ) -> Pin<Box<dyn Future<Output = Vec<u8>> + Send>>;
}

impl Cluster {
    /// Answers calls with `handler` until [`Self::shutdown`].
    pub fn serve_calls(&self, handler: Arc<dyn CallHandler>) {
        *self.inner.call_handler.lock() = Some(handler);
    }

    /// Calls this node if it is an origin, otherwise the origin that feeds it.
    ///
    /// # Errors
    /// There is no answer in time.
    pub async fn call_origin(&self, payload: Vec<u8>) -> Result<Vec<u8>, String> {
        Box::pin(self.call(false, payload)).await
    }

    /// Like [`Self::call_origin`], for a call that may be answered twice: if a relay loses its origin
    /// meanwhile, it asks the next.
    ///
    /// # Errors
    /// There is no answer in time.
    #[doc(hidden)]
    pub async fn call_any_origin(&self, payload: Vec<u8>) -> Result<Vec<u8>, String> {
        let first = self.feeding_origin();
        match self.call_origin(payload.clone()).await {
            Err(_) if first.is_some() && self.feeding_origin() != first => {
                self.call_origin(payload).await
            }
            answer => answer,
        }
    }

    fn feeding_origin(&self) -> Option<NodeId> {
        Some(self.inner.upstream()?.connection()?.hello.node)
    }

    /// Calls the leader.
    ///
    /// # Errors
    /// There is no leader, or no answer in time.
    pub async fn call_leader(&self, payload: Vec<u8>) -> Result<Vec<u8>, String> {
        Box::pin(self.call(true, payload)).await
    }

    /// Calls another node, origin or relay.
    ///
    /// # Errors
    /// There is no answer in time.
    pub async fn call_node(&self, node: NodeId, payload: Vec<u8>) -> Result<Vec<u8>, String> {
        let request = Request::Call { from: self.node(), for_leader: false, payload };
        answer_in(Some(self.inner.request(node, &request, ORIGIN_TIMEOUT).await))
    }

    async fn call(&self, for_leader: bool, payload: Vec<u8>) -> Result<Vec<u8>, String> {
        let from = self.node();
        let response = match self.inner.upstream() {
            Some(upstream) => {
                let within = if for_leader { LEADER_TIMEOUT * 2 } else { ORIGIN_TIMEOUT };
                let request = Request::Call { from, for_leader, payload };
                // A call to a dead origin takes longer to fail than the feed takes to move.
                let replaced = self.feeding_origin().map(|it| upstream.until_fed_by_another(it));
                tokio::select! {
                    biased;
                    response = upstream.request(&request, within) => response,
                    Some(()) = OptionFuture::from(replaced) => None,
                }
            }
            None => Some(self.inner.route_call(from, for_leader, payload).await),
        };
        answer_in(response)
    }
}

fn answer_in(response: Option<Response>) -> Result<Vec<u8>, String> {
    match response {
        Some(Response::Called(answer)) => Ok(answer),
        Some(Response::Failed(why)) => Err(why),
        _ => Err("no answer from the cluster".into()),
    }
}

impl Inner {
    /// Answers a call here, unless it is for the leader and another node leads.
    pub(super) async fn route_call(
        &self,
        from: NodeId,
        for_leader: bool,
        payload: Vec<u8>,
    ) -> Response {
        let leader = self.leader();
        if for_leader && leader != Some(self.identity.node()) {
            let Some(leader) = leader else { return Response::NoQuorum };
            return self
                .request(leader, &Request::Call { from, for_leader, payload }, LEADER_TIMEOUT)
                .await;
        }
        let handler = self.call_handler.lock().clone();
        match handler {
            Some(handler) => Response::Called(handler.answer(from, payload).await),
            None => Response::Failed("the origin is starting or stopping".into()),
        }
    }
}
