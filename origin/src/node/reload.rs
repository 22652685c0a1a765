//! Applies a changed configuration to the running node.

use std::sync::{Arc, OnceLock};

use anyhow::Context as _;
use arc_swap::ArcSwap;
use parking_lot::Mutex;

use crate::access::SharedAccess;
use crate::config::Config;
use crate::webhooks::Webhooks;

/// Keys that start like this take effect at once, as does `[[webhooks]]`.
const RELOADED: [&str; 4] = ["auth.", "limits.client_", "play.", "rooms."];

type Load = Box<dyn Fn() -> anyhow::Result<Config> + Send + Sync>;

/// Reloads a node's configuration.
pub struct Reloader {
    started_with: Arc<Config>,
    current: ArcSwap<Config>,
    access: Arc<SharedAccess>,
    webhooks: Arc<Webhooks>,
    load: OnceLock<Load>,
    /// Keeps an older file from being applied after a newer one.
    turn: Mutex<()>,
}

impl Reloader {
    pub(super) fn new(
        started_with: Arc<Config>,
        access: Arc<SharedAccess>,
        webhooks: Arc<Webhooks>,
    ) -> Arc<Self> {
        Arc::new(Self {
            current: ArcSwap::new(Arc::clone(&started_with)),
            started_with,
            access,
            webhooks,
            load: OnceLock::new(),
            turn: Mutex::new(()),
        })
    }

    /// Sets where [`Self::reload`] gets the configuration. Only the first call has an effect.
    pub fn load_with(&self, load: impl Fn() -> anyhow::Result<Config> + Send + Sync + 'static) {
        self.load.get_or_init(|| Box::new(load));
    }

    /// The configuration that was applied last.
    pub(crate) fn current(&self) -> Arc<Config> {
        self.current.load_full()
    }

    /// Reads and applies the configuration. Returns the changed keys that need a restart.
    ///
    /// # Errors
    /// The configuration is invalid. Nothing has changed then, and the error is logged.
    pub async fn reload(self: Arc<Self>) -> anyhow::Result<Vec<String>> {
        let reloaded = tokio::task::spawn_blocking(move || self.apply()).await?;
        match &reloaded {
            Ok(keys) if keys.is_empty() => tracing::info!("reloaded the configuration"),
            Ok(keys) => tracing::warn!(
                keys = keys.join(", "),
                "reloaded the configuration; some keys need a restart"
            ),
            Err(error) => {
                let error = format!("{error:#}");
                tracing::error!(error, "cannot reload the configuration; the old one stays in use");
            }
        }
        let result = if reloaded.is_ok() { "ok" } else { "failed" };
        metrics::counter!("headwater_config_reloads_total", "result" => result).increment(1);
        reloaded
    }

    fn apply(&self) -> anyhow::Result<Vec<String>> {
        let _turn = self.turn.lock();
        let config =
            Arc::new(self.load.get().context("this node has no configuration to read again")?()?);
        self.access.configure(config.access_settings()?);
        self.webhooks.configure(&config.extended().webhooks);
        self.current.store(Arc::clone(&config));
        for warning in config.warnings() {
            tracing::warn!("{warning}");
        }
        let ladders_differ =
            self.started_with.extended().renditions != config.extended().renditions;
        let changed = self.started_with.differences(&config).into_iter();
        let changed = changed.chain(ladders_differ.then(|| "renditions".to_owned()));
        Ok(changed.filter(|key| !RELOADED.iter().any(|start| key.starts_with(start))).collect())
    }
}
