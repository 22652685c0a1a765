//! Stream ownership and the relay tree: joins the cluster, which decides, to the relay, which carries.
//!
//! Internal to Headwater: only what the crate `headwater` re-exports is a stable API.
#![doc(hidden)]

mod api;
mod bridge;
mod config;
mod metric_help;
pub mod ownership;

use std::sync::Arc;

use async_trait::async_trait;
use headwater_context::{Capability, Context};
use headwater_http::api::Api;

pub use self::api::{ArrivalView, HopView, LoadView, TreeNodeView, TreeView};
pub use self::bridge::{Bridge, BridgeParts, HopReport, TreeOverrides};
pub use self::config::{Relay, RelaySection, SCHEMA};
pub use self::metric_help::METRICS;

/// The cluster bridge with its API.
pub struct Mesh {
    context: Arc<Context>,
    bridge: Arc<Bridge>,
}

impl Mesh {
    pub fn new(context: &Arc<Context>, bridge: Arc<Bridge>) -> Arc<Self> {
        Arc::new(Self { context: Arc::clone(context), bridge })
    }
}

#[async_trait]
impl Capability for Mesh {
    fn api(self: Arc<Self>, api: &mut Api) {
        api::add(self, api);
    }

    async fn run(self: Arc<Self>) {
        Arc::clone(&self.bridge).run().await;
    }
}
