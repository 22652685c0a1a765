//! Applies a changed file, and changed stored settings, to the running node.

use crate::app::App;
use crate::config::{Config, SCHEMAS};
use headwater_access::Settings;
use headwater_config::{Entry, Tree};
use headwater_context::Capability;
use headwater_settings::{Configured, InForce, Store};
use std::sync::{Arc, OnceLock};
use tokio::sync::watch;

use anyhow::Context as _;
use async_trait::async_trait;
use parking_lot::Mutex;

use crate::access::SharedAccess;

/// The node's keys that start like this take effect at once, as do the sections that can be repeated.
const RELOADED: &[&str] = &[
    "auth.",
    "cluster.forget_relays_after",
    "cluster.join_secret",
    "cluster.redirect",
    "cluster.relay_secret",
    "cluster.trust_relays",
    "limits.client_",
    "limits.memory_load",
    "limits.uplink_load",
    "limits.webrtc_load",
    "log.filter",
    "play.",
];

type Load = Box<dyn Fn() -> anyhow::Result<Config> + Send + Sync>;

/// Reloads a node's configuration.
pub struct Reloader {
    app: Arc<App>,
    current: watch::Sender<Arc<Tree>>,
    access: Arc<SharedAccess>,
    capabilities: Vec<Arc<dyn Capability>>,
    store: Arc<Store>,
    load: OnceLock<Load>,
    /// Keeps an older file from being applied after a newer one.
    reloading: Mutex<()>,
    /// Held while a configuration is put in force. Streams wait for it, so no download runs under it.
    turn: Mutex<()>,
}

#[async_trait]
impl Configured for Reloader {
    async fn probe(&self, entry: &dyn Entry, file: &Arc<Tree>) -> Result<(), String> {
        for capability in &self.capabilities {
            capability.probe(entry, file).await?;
        }
        Ok(())
    }

    fn check(&self, new: &Tree) -> anyhow::Result<()> {
        self.capabilities.iter().try_for_each(|capability| capability.check_reload(new))
    }

    fn apply_stored(&self) {
        let _turn = self.turn.lock();
        if let Some(in_force) = self.store.changes() {
            self.put_in_force(None, in_force);
        }
    }
}

impl Reloader {
    pub(crate) fn new(
        app: &Arc<App>,
        current: watch::Sender<Arc<Tree>>,
        access: Arc<SharedAccess>,
        store: Arc<Store>,
        capabilities: Vec<Arc<dyn Capability>>,
    ) -> Arc<Self> {
        app.sessions.set_client_share(current.borrow().limits.client_connection_share);
        let (load, reloading, turn) = Default::default();
        let app = Arc::clone(app);
        let reloader =
            Arc::new(Self { app, current, access, capabilities, store, load, reloading, turn });
        reloader.store.connect(Arc::<Self>::downgrade(&reloader));
        reloader
    }

    /// Sets where [`Self::reload`] gets the configuration. Only the first call has an effect.
    pub fn load_with(&self, load: impl Fn() -> anyhow::Result<Config> + Send + Sync + 'static) {
        self.load.get_or_init(|| Box::new(load));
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

    /// Checks what the sections of a configuration file name.
    pub(crate) async fn probe_file(&self, file: &Arc<Tree>) -> anyhow::Result<()> {
        for list in file.lists().into_iter().filter(|list| list.traits().is_probed) {
            for entry in list.entries() {
                self.probe(entry, file).await.map_err(anyhow::Error::msg).context(entry.name())?;
            }
        }
        Ok(())
    }

    fn put_in_force(&self, own_access: Option<Settings>, InForce { tree, access }: InForce) {
        self.access.configure(own_access, access);
        let old = self.current.send_replace(Arc::clone(&tree));
        self.capabilities.iter().for_each(|capability| capability.reloaded(&old, &tree));
    }

    fn apply(&self) -> anyhow::Result<Vec<String>> {
        let _reloading = self.reloading.lock();
        let config = self.load.get().context("this node has no configuration to read again")?()?;
        let new = config.tree();
        let own_access = new.access_settings()?;
        tokio::runtime::Handle::current().block_on(self.probe_file(new))?;
        let _turn = self.turn.lock();
        let in_force = self.store.reload(Arc::clone(new), |merged| self.check(merged))?;
        self.put_in_force(Some(own_access), in_force);
        if let Some(sfu) = &*self.app.sfu.load() {
            sfu.limit_load(new.limits.webrtc_load);
        }
        self.app.sessions.set_client_share(new.limits.client_connection_share);
        headwater_tls::forget_roots();
        crate::logging::set_filter(&config.values().log);
        for warning in new.warnings() {
            tracing::warn!("{warning}");
        }
        let reloaded = || RELOADED.iter().chain(SCHEMAS.iter().flat_map(|schema| schema.reloaded));
        let changed = self.app.config.tree().differences(new).into_iter();
        let has_acme = |tree: &Tree| !tree.acme.domains.is_empty();
        let follows_acme = has_acme(self.app.config.tree()) && has_acme(new);
        let is_reloaded = |key: &String| {
            reloaded().any(|start| key.starts_with(start))
                || follows_acme && key.starts_with("http.tls.acme.")
        };
        Ok(changed.filter(|key| !is_reloaded(key)).collect())
    }
}
