//! Applies a changed configuration to the running node.

use std::sync::{Arc, OnceLock};

use anyhow::Context as _;
use arc_swap::ArcSwap;
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::access::SharedAccess;
use crate::config::{Config, matches_any};
use crate::drm::{ContentKeys, Terms};
use crate::http::App;
use crate::stream_rules::StreamRules;
use crate::webhooks::Webhooks;

/// Keys that start like this take effect at once, as do the sections that can be repeated.
const RELOADED: [&str; 14] = [
    "auth.",
    "cluster.forget_relays_after",
    "cluster.join_secret",
    "cluster.relay_secret",
    "ingest.backup_after",
    "ingest.hand_back",
    "limits.client_",
    "limits.uplink_load",
    "limits.webrtc_load",
    "log.filter",
    "play.",
    "rooms.",
    "steering.",
    "telemetry.",
];

type Load = Box<dyn Fn() -> anyhow::Result<Config> + Send + Sync>;

/// Reloads a node's configuration.
pub struct Reloader {
    app: Arc<App>,
    current: ArcSwap<Config>,
    access: Arc<SharedAccess>,
    webhooks: Arc<Webhooks>,
    protection: (Arc<StreamRules>, Arc<ContentKeys>),
    load: OnceLock<Load>,
    /// Keeps an older file from being applied after a newer one.
    turn: Mutex<()>,
    reloaded: Notify,
}

impl Reloader {
    pub(super) fn new(
        app: &Arc<App>,
        access: Arc<SharedAccess>,
        webhooks: Arc<Webhooks>,
        protection: (Arc<StreamRules>, Arc<ContentKeys>),
    ) -> Arc<Self> {
        app.sessions.set_client_share(app.config.extended().limits.client_connection_share);
        Arc::new(Self {
            current: ArcSwap::new(Arc::clone(&app.config)),
            app: Arc::clone(app),
            reloaded: Notify::new(),
            access,
            webhooks,
            protection,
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

    /// Waits for a reload since the last call. For one task.
    pub(crate) async fn reloaded(&self) {
        self.reloaded.notified().await;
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

    /// A broadcast stays encrypted as it began, so its rule must stay too.
    fn check_drm(&self, new: &Config) -> anyhow::Result<()> {
        let (old, view) = (self.current(), self.app.cluster.view().borrow().clone());
        let terms = |config: &Config, stream| {
            config.extended().drm.iter().find(|it| matches_any(&it.streams, stream)).map(Terms::of)
        };
        let changed = view
            .owned_streams()
            .map(|(name, _)| name)
            .find(|name| terms(&old, name) != terms(new, name));
        changed.map_or(Ok(()), |name| {
            Err(anyhow::anyhow!(
                "[[drm]] cannot change for {name} while it is live: end the stream first"
            ))
        })
    }

    fn apply(&self) -> anyhow::Result<Vec<String>> {
        let _turn = self.turn.lock();
        let config =
            Arc::new(self.load.get().context("this node has no configuration to read again")?()?);
        self.check_drm(&config)?;
        self.access.configure(config.access_settings()?);
        self.webhooks.configure(&config.extended().webhooks);
        let (rules, keys) = &self.protection;
        rules.configure(Arc::clone(&config));
        if config.extended().drm != self.current().extended().drm {
            keys.forget();
        }
        if let Some(sfu) = &*self.app.sfu.load() {
            sfu.limit_load(config.extended().limits.webrtc_load);
        }
        self.app.sessions.set_client_share(config.extended().limits.client_connection_share);
        crate::logging::set_filter(&config.values().log);
        self.current.store(Arc::clone(&config));
        self.reloaded.notify_one();
        for warning in config.warnings() {
            tracing::warn!("{warning}");
        }
        let changed = self.app.config.tree().differences(config.tree()).into_iter();
        Ok(changed.filter(|key| !RELOADED.iter().any(|start| key.starts_with(start))).collect())
    }
}
