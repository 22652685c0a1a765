//! DRM: which streams are encrypted, their content keys, and ClearKey licences.
//!
//! Internal to Headwater: only what the crate `headwater` re-exports is a stable API.
#![doc(hidden)]

mod aws;
mod clearkey;
mod config;
mod cpix;
mod enforce;
mod key_ids;
mod keys;
mod layouts;
mod metric_help;
mod rules;
mod systems;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use async_trait::async_trait;
use axum::Router;
use headwater_config::Tree;
use headwater_context::calls::CallKind;
use headwater_context::versions::Releases;
use headwater_context::{Capability, Context};
use headwater_media::StreamName;
use tokio::sync::watch;

pub use self::config::{Drm, KeySupply, KeySystem, SCHEMA};
pub use self::cpix::fuzz_target;
pub use self::keys::ContentKeys;
pub use self::metric_help::METRICS;
use self::rules::{Terms, section_for};

/// The keys with their routes and tasks. The keys come first, since the node's packager needs them.
pub struct DrmService {
    context: Arc<Context>,
    keys: Arc<ContentKeys>,
    releases: watch::Receiver<Releases>,
}

impl DrmService {
    pub fn new(
        context: &Arc<Context>,
        keys: Arc<ContentKeys>,
        releases: watch::Receiver<Releases>,
    ) -> Arc<Self> {
        Arc::new(Self { context: Arc::clone(context), keys, releases })
    }
}

#[async_trait]
impl Capability for DrmService {
    fn routes(self: Arc<Self>) -> Router {
        clearkey::router().with_state(self)
    }

    async fn run(self: Arc<Self>) {
        let layouts = layouts::follow(&self.context, self.releases.clone());
        tokio::join!(self.keys.run(&self.context), layouts);
    }

    fn calls(&self) -> &'static [CallKind] {
        &[CallKind::ContentKey]
    }

    async fn answer(&self, _: CallKind, call: &[u8]) -> Vec<u8> {
        self.keys.answer(call).await
    }

    /// A broadcast stays encrypted as it began, so its rule must stay too.
    fn check_reload(&self, new: &Tree) -> anyhow::Result<()> {
        let (old, view) = (self.context.config(), self.context.cluster.view().borrow().clone());
        for (stream, _) in view.owned_streams() {
            let terms = |config| section_for(config, stream).map(Terms::of);
            anyhow::ensure!(
                terms(&old) == terms(new),
                "[[drm]] cannot change for {stream} while it is live: end the stream first. To stop a \
                 camera, turn it off (enabled = false)"
            );
        }
        Ok(())
    }

    fn reloaded(&self, old: &Tree, new: &Tree) {
        if old.list::<Drm>() != new.list::<Drm>() {
            self.keys.forget();
        }
    }

    fn warnings(&self, stream: &StreamName) -> Vec<String> {
        self.keys.warnings(stream)
    }
}
