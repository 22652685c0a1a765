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
mod key_applications;
mod metric_help;
mod record;
mod store;
#[cfg(test)]
mod tests;
mod token_key;
mod tokens;
mod views;
mod writer;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use headwater_cluster::command::Role;
use headwater_cluster::view::View;
use headwater_context::calls::CallKind;
use headwater_context::versions::Releases;
use headwater_context::{Capability, Context};
use headwater_http::api::Api;
use tokio::sync::{Mutex, Semaphore, watch};

pub use self::api::{ID_RULE, is_id};
use self::audit::AuditLog;
use self::error::SettingsError;
pub use self::key_applications::key_applications;
pub use self::metric_help::METRICS;
pub use self::store::{Configured, InForce, Store};

/// Putting settings in force takes time in proportion to their number. Up to this many, a change is in
/// force before it is answered.
const FEW_ENTRIES: usize = 1_000;
/// With more, the node applies all changes of this interval together.
const APPLY_INTERVAL: Duration = Duration::from_millis(250);
/// Maximum wait to learn whether this node's copy is current. Without a quorum it is read as it is.
const READ_TIMEOUT: Duration = Duration::from_secs(1);

pub struct SettingsService {
    context: Arc<Context>,
    store: Arc<Store>,
    /// Whether it has applied a state of the cluster from after this node joined.
    has_joined: AtomicBool,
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
            has_joined: AtomicBool::new(false),
            releases,
            audit: AuditLog::new(context),
            turn: Mutex::default(),
            forwards: Semaphore::new(writer::FORWARDS_MAX),
        })
    }

    async fn apply(&self) {
        if let Ok(node) = self.store.node()
            && let Err(error) = tokio::task::spawn_blocking(move || node.apply_stored()).await
        {
            tracing::error!(%error, "cannot apply the stored settings");
        }
    }

    /// Ends with the cluster.
    async fn follow(&self) {
        let (mut views, mut applied) = (self.context.cluster.changes(), None);
        let this = self.context.cluster.node();
        let state_of = |view: &View| (view.config().version, view.node(this).is_some());
        loop {
            let newer = views.wait_for(|view| Some(state_of(view)) != applied).await;
            let Ok(state @ (_, has_joined)) = newer.map(|view| state_of(&view)) else { return };
            applied = Some(state);
            self.apply().await;
            self.has_joined.fetch_or(has_joined, Ordering::Relaxed);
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

    fn not_ready_reason(&self) -> Option<String> {
        let is_pending = !self.has_joined.load(Ordering::Relaxed) && self.store.is_used();
        is_pending.then(|| "this node has yet to apply the stored settings".into())
    }

    async fn finish(&self) {
        self.audit.report_unwritten();
    }

    fn calls(&self) -> &'static [CallKind] {
        &[CallKind::ChangeSettings, CallKind::AuditEntries, CallKind::NewTokenKey]
    }

    async fn answer(&self, kind: CallKind, call: &[u8]) -> Vec<u8> {
        match kind {
            CallKind::ChangeSettings => self.answer_origin(call).await,
            CallKind::AuditEntries => self.audit.answer_relay(call).await,
            _ => self.take_new_key().await,
        }
    }
}
