//! Each origin stores its `[auth]` in the cluster, and every node applies those of all origins.
//!
//! There are two entries per origin: one that only origins can decrypt, and one for relays without
//! anything that could sign a token or reveal a password.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use headwater_access::{Access, Settings};
use headwater_cluster::cluster::{Cluster, SharedError};
use headwater_cluster::command::Role;
use headwater_cluster::id::NodeId;
use headwater_cluster::view::View;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use super::revocations;

/// The entries' names, followed by the origin's id.
const FOR_ORIGINS: &str = "access/origins/";
const FOR_RELAYS: &str = "access/relays/";

/// Pause before storing again when there is no quorum.
const RETRY_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Serialize, Deserialize)]
struct RelayEntry {
    settings: Settings,
    pass_secret: Vec<u8>,
}

/// Keeps a node's [`Access`] in step with its configuration and its cluster.
pub(crate) struct SharedAccess {
    access: Access,
    cluster: Cluster,
    own: watch::Sender<Settings>,
    /// The other origins' entries that are in force.
    applied: Mutex<Vec<Bytes>>,
}

impl SharedAccess {
    /// Configures `access` with `own` and with what this node knows of its cluster.
    pub(crate) fn new(access: Access, cluster: Cluster, own: Settings) -> Arc<Self> {
        if let Some(secret) = cluster.origin_secret("pass") {
            access.set_pass_secret(&secret);
        }
        access.set_revoked(revocations::all(&cluster.view().borrow()));
        let shared =
            Self { access, cluster, own: watch::Sender::default(), applied: Mutex::default() };
        shared.configure(own);
        Arc::new(shared)
    }

    /// Replaces the node's own settings.
    pub(crate) fn configure(&self, mut own: Settings) {
        if self.is_relay() && own.remove_signing_secrets() {
            tracing::warn!(
                "a relay does not use the HS256 secrets in its [[auth.keys]], and asks an origin \
                 instead: remove them from this machine"
            );
        }
        self.own.send_replace(own);
        self.apply(true);
    }

    /// Stores this node's settings, and follows those of the others. Ends with the cluster.
    pub(crate) async fn run(self: Arc<Self>) {
        tokio::select! {
            () = self.follow() => {}
            () = self.keep_stored(), if !self.is_relay() => {}
        }
    }

    fn is_relay(&self) -> bool {
        self.cluster.role() == Role::Relay
    }

    async fn follow(&self) {
        let (mut views, mut config) = (self.cluster.view(), None);
        loop {
            let view = views.borrow_and_update().clone();
            let version = Some(view.config().version);
            if std::mem::replace(&mut config, version) != version {
                self.access.set_revoked(revocations::all(&view));
                self.apply(false);
            }
            if views.changed().await.is_err() {
                return;
            }
        }
    }

    fn apply(&self, own_changed: bool) {
        let mut applied = self.applied.lock();
        let (view, this) = (self.cluster.view().borrow().clone(), self.cluster.node());
        let entries = entries(&view, if self.is_relay() { FOR_RELAYS } else { FOR_ORIGINS });
        let entries: Vec<_> =
            entries.filter(|(node, _)| *node != this).map(|it| it.1.clone()).collect();
        if !own_changed && entries == *applied {
            return;
        }
        let mut settings = self.own.borrow().clone();
        for entry in &entries {
            match self.read(entry) {
                Some(other) => settings.inherit(other),
                None => tracing::error!("cannot read another origin's access settings"),
            }
        }
        if settings.is_protected() || self.access.is_protected() {
            tracing::info!("access: {}", settings.describe().join(" "));
        }
        self.access.configure(settings);
        *applied = entries;
    }

    fn read(&self, entry: &[u8]) -> Option<Settings> {
        if !self.is_relay() {
            return serde_json::from_slice(&self.cluster.unseal(entry)?).ok();
        }
        let RelayEntry { settings, pass_secret } = serde_json::from_slice(entry).ok()?;
        self.access.set_pass_secret(&pass_secret);
        Some(settings)
    }

    async fn keep_stored(&self) {
        let (mut own, mut views) = (self.own.subscribe(), self.cluster.view());
        loop {
            let settings = own.borrow_and_update().clone();
            let is_stored = match self.store(&settings).await {
                Ok(()) => true,
                Err(SharedError::Refused(error)) => {
                    tracing::error!(%error, "cannot share [auth] with the cluster: configure it on every origin");
                    false
                }
                Err(_) => {
                    tokio::time::sleep(RETRY_INTERVAL).await;
                    continue;
                }
            };
            // The view may have been behind, as after a restart.
            let is_outdated =
                |view: &Arc<View>| is_stored && !self.changes(view, &settings).is_empty();
            tokio::select! {
                _ = own.changed() => {}
                is_open = async { views.wait_for(is_outdated).await.is_ok() } => if !is_open { return },
            }
        }
    }

    async fn store(&self, settings: &Settings) -> Result<(), SharedError> {
        let view = self.cluster.view().borrow().clone();
        for (name, value) in self.changes(&view, settings) {
            self.cluster.change_shared(&name, |_| value.clone()).await?;
        }
        Ok(())
    }

    /// The entries to write or delete. Those of a removed origin stay until another has its own, so
    /// that removing a node never opens the cluster.
    fn changes(&self, view: &View, settings: &Settings) -> Vec<(String, Option<Bytes>)> {
        let (this, mut changes) = (self.cluster.node(), Vec::new());
        let own = |start: &str| format!("{start}{}", this.0);
        let shared = Some(settings).filter(|it| it.is_protected());
        let for_relays = shared.and_then(|settings| {
            let entry = RelayEntry {
                settings: settings.for_relays(),
                pass_secret: self.cluster.origin_secret("pass")?,
            };
            serde_json::to_vec(&entry).ok().map(Bytes::from)
        });
        if view.shared(&own(FOR_RELAYS)) != for_relays.as_ref() {
            changes.push((own(FOR_RELAYS), for_relays));
        }
        let plain = shared.and_then(|settings| serde_json::to_vec(settings).ok());
        if view.shared(&own(FOR_ORIGINS)).and_then(|sealed| self.cluster.unseal(sealed)) != plain {
            changes.push((own(FOR_ORIGINS), plain.and_then(|plain| self.cluster.seal(&plain))));
        }
        for start in [FOR_RELAYS, FOR_ORIGINS].into_iter().filter(|_| shared.is_some()) {
            let removed = entries(view, start)
                .filter(|(node, _)| *node != this && view.node(*node).is_none());
            changes.extend(removed.map(|(node, _)| (format!("{start}{}", node.0), None)));
        }
        changes
    }
}

fn entries<'a>(view: &'a View, start: &'a str) -> impl Iterator<Item = (NodeId, &'a Bytes)> {
    view.shared_below(start).filter_map(|(id, entry)| Some((NodeId(id.parse().ok()?), entry)))
}
