//! What the node asks of each of its capabilities.

use std::sync::Arc;

use async_trait::async_trait;
use axum::Router;
use headwater_cluster::id::NodeId;
use headwater_config::{Entry, Tree};
use headwater_http::api::Api;
use headwater_media::StreamName;

use crate::calls::CallKind;

/// A part of the product with its own routes and tasks. It implements only what it needs.
#[async_trait]
pub trait Capability: Send + Sync + 'static {
    /// Its routes outside the API. Each must check access itself.
    fn routes(self: Arc<Self>) -> Router {
        Router::new()
    }

    /// Adds its operations below `/api/v1`.
    fn api(self: Arc<Self>, _api: &mut Api) {}

    /// Its background work, which is dropped when the node stops.
    async fn run(self: Arc<Self>) {}

    /// The calls between nodes that it answers, and no other capability does.
    fn calls(&self) -> &'static [CallKind] {
        &[]
    }

    /// Answers another node's call, which is of one of the kinds in [`Self::calls`].
    async fn answer(&self, _kind: CallKind, _body: &[u8]) -> Vec<u8> {
        Vec::new()
    }

    /// In place of [`Self::answer`], where it matters which node calls.
    async fn answer_node(&self, _from: NodeId, kind: CallKind, body: &[u8]) -> Vec<u8> {
        self.answer(kind, body).await
    }

    /// May refuse a configuration before a reload applies any of it.
    fn check_reload(&self, _new: &Tree) -> anyhow::Result<()> {
        Ok(())
    }

    /// May refuse a repeated section for what it names, such as a file. It is asked when the section is
    /// set, at the start and at a reload. `file` is the configuration without the stored settings.
    async fn probe(&self, _entry: &dyn Entry, _file: &Arc<Tree>) -> Result<(), String> {
        Ok(())
    }

    /// Follows a reload, after which [`Context::config`](crate::Context::config) is `new`.
    fn reloaded(&self, _old: &Tree, _new: &Tree) {}

    /// Why the node should get no traffic yet.
    fn not_ready_reason(&self) -> Option<String> {
        None
    }

    /// What the API shows in a stream's `warnings`.
    fn warnings(&self, _stream: &StreamName) -> Vec<String> {
        Vec::new()
    }

    /// Its last work, once the node has drained and left its cluster.
    async fn finish(&self) {}
}
