//! Managing a cluster by API: stored settings, tokens that the cluster signs, and the audit log.
//!
//! Internal to Headwater: only what the crate `headwater` re-exports is a stable API.
#![doc(hidden)]

mod api;
mod audit;
mod catalog;
mod change;
mod claims;
mod error;
mod hidden;
mod record;
mod store;
#[cfg(test)]
mod tests;
mod token_key;
mod tokens;
mod views;
mod writer;

use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use async_trait::async_trait;
use headwater_cluster::command::Role;
use headwater_config::Tree;
use headwater_context::versions::Releases;
use headwater_context::{Capability, Context};
use headwater_http::api::Api;
use tokio::sync::{Mutex, Semaphore, watch};

use self::audit::AuditLog;
use self::error::SettingsError;
pub use self::store::{InForce, Store};

pub const METRICS: &[(&str, &str)] = &[
    ("headwater_settings_entries", "Stored settings."),
    ("headwater_settings_problems", "Stored settings that this node cannot read or apply."),
    ("headwater_audit_dropped_total", "Audit entries that are only in this node's own log."),
];

/// Putting settings in force takes time in proportion to their number. Up to this many, a change is in
/// force before it is answered.
const FEW_ENTRIES: usize = 1_000;
/// With more, the node applies all changes of this interval together.
const APPLY_INTERVAL: Duration = Duration::from_millis(250);
/// Maximum wait to learn whether this node's copy is current. Without a quorum it is read as it is.
const READ_TIMEOUT: Duration = Duration::from_secs(1);

/// The node's configuration in force.
pub trait Configured: Send + Sync {
    /// Whether a reload would accept `new`.
    fn check(&self, new: &Tree) -> anyhow::Result<()>;
    /// Puts [`Store::changes`] in force. May block.
    fn apply_stored(&self);
}

pub struct SettingsService {
    context: Arc<Context>,
    store: Arc<Store>,
    node: OnceLock<Weak<dyn Configured>>,
    releases: watch::Receiver<Releases>,
    audit: Arc<AuditLog>,
    /// Changes are made one at a time.
    turn: Mutex<()>,
    forwards: Semaphore,
}

impl SettingsService {
    pub fn new(
        context: &Arc<Context>,
        store: Arc<Store>,
        releases: watch::Receiver<Releases>,
    ) -> Arc<Self> {
        Arc::new(Self {
            context: Arc::clone(context),
            store,
            node: OnceLock::new(),
            releases,
            audit: AuditLog::new(context),
            turn: Mutex::default(),
            forwards: Semaphore::new(writer::FORWARDS_MAX),
        })
    }

    /// Only the first call has an effect.
    pub fn connect(&self, node: Weak<dyn Configured>) {
        self.node.get_or_init(|| node);
    }

    fn node(&self) -> Result<Arc<dyn Configured>, SettingsError> {
        let node = self.node.get().and_then(Weak::upgrade);
        node.ok_or_else(|| SettingsError::Unavailable("the node is stopping".into()))
    }

    async fn apply(&self) {
        if let Ok(node) = self.node()
            && let Err(error) = tokio::task::spawn_blocking(move || node.apply_stored()).await
        {
            tracing::error!(%error, "cannot apply the stored settings");
        }
    }

    /// Ends with the cluster.
    async fn follow(&self) {
        let (mut views, mut applied) = (self.context.cluster.view(), None);
        loop {
            let newer = views.wait_for(|view| Some(view.config().version) != applied).await;
            let Ok(version) = newer.map(|view| view.config().version) else { return };
            applied = Some(version);
            self.apply().await;
            if self.store.count() > FEW_ENTRIES {
                tokio::time::sleep(APPLY_INTERVAL).await;
            }
        }
    }

    fn require_origin(&self) -> Result<(), SettingsError> {
        (self.context.cluster.role() == Role::Origin).then_some(()).ok_or(SettingsError::Relay)
    }

    /// An older node would ignore what is stored, and so let in whom a rule keeps out.
    fn require_current_nodes(&self) -> Result<(), SettingsError> {
        match &*self.releases.borrow() {
            Releases::Mixed(node) => Err(SettingsError::OlderNode(node.clone())),
            Releases::Unknown | Releases::Current => Ok(()),
        }
    }

    /// Lets a reader see what another origin has just answered.
    async fn catch_up(&self) {
        let read = tokio::time::timeout(READ_TIMEOUT, self.context.cluster.linearizable()).await;
        if !matches!(read, Ok(Ok(()))) {
            tracing::debug!("reading the stored settings without a quorum");
        }
    }
}

#[async_trait]
impl Capability for SettingsService {
    fn api(self: Arc<Self>, api: &mut Api) {
        api.audit_with(self.audit.clone());
        for add in [api::add, tokens::add, audit::add] {
            add(&mut api.with(Arc::clone(&self)));
        }
    }

    async fn run(self: Arc<Self>) {
        tokio::select! {
            () = self.follow() => {}
            () = self.audit.run() => {}
        }
    }

    fn call_prefixes(&self) -> &'static [u8] {
        &[writer::CALL_PREFIX, audit::CALL_PREFIX, token_key::CALL_PREFIX]
    }

    async fn answer(&self, prefix: u8, call: &[u8]) -> Vec<u8> {
        match prefix {
            writer::CALL_PREFIX => self.answer_origin(call).await,
            audit::CALL_PREFIX => self.audit.answer_relay(call).await,
            _ => self.take_new_key().await,
        }
    }
}
