//! Each origin stores its `[auth]` in the cluster, and every node applies those of all origins.
//!
//! There are two entries per origin: one that only origins can decrypt, and one for relays without
//! anything that could sign a token or reveal a password.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use headwater_access::{Access, Settings, StoredAccess};
use headwater_cluster::cluster::{Cluster, SharedError};
use headwater_cluster::command::Role;
use headwater_cluster::id::NodeId;
use headwater_cluster::view::View;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use super::revocations::Revocations;

/// The entries' names, followed by the origin's id.
const FOR_ORIGINS: &str = "access/origins/";
const FOR_RELAYS: &str = "access/relays/";

/// Pause before storing again when there is no quorum.
const RETRY_INTERVAL: Duration = Duration::from_millis(250);

/// With more stored keys, users and rules, the log does not describe them.
const DESCRIBED_MAX: usize = 20;

/// A shorter secret would let anybody sign passes.
const PASS_SECRET_BYTES_MIN: usize = 16;

/// Why another origin's entry cannot be used. It quotes nothing, since entries have secrets.
#[derive(Debug, thiserror::Error)]
enum Unreadable {
    #[error("this node cannot decrypt it")]
    Sealed,
    #[error("it is damaged, or in an unknown format")]
    Format,
}

/// Why this origin's entries were not stored.
#[derive(Debug, thiserror::Error)]
enum StoreError {
    #[error(transparent)]
    Shared(#[from] SharedError),
    #[error("this origin cannot encrypt with the cluster's key")]
    Encryption,
    #[error(transparent)]
    Json(#[from] serde_json::Error),
}

#[derive(Serialize, Deserialize)]
struct RelayEntry {
    settings: Settings,
    pass_secret: Vec<u8>,
}

impl RelayEntry {
    fn read(entry: &[u8]) -> Result<Self, Unreadable> {
        let is_whole = |entry: &Self| {
            entry.settings.is_protected() && entry.pass_secret.len() >= PASS_SECRET_BYTES_MIN
        };
        serde_json::from_slice(entry).ok().filter(is_whole).ok_or(Unreadable::Format)
    }
}

/// What the settings in force are made of.
#[derive(Default)]
struct Inputs {
    own: Settings,
    /// The other origins' entries.
    others: Vec<(String, Bytes)>,
    stored: StoredAccess,
}

/// Keeps a node's [`Access`] in step with its configuration and its cluster.
pub(crate) struct SharedAccess {
    access: Access,
    cluster: Cluster,
    inputs: Mutex<Inputs>,
    /// What this origin stores for the other nodes.
    to_share: watch::Sender<Settings>,
    /// The lists of revocations that were logged as unreadable.
    unreadable_lists: Mutex<BTreeSet<u64>>,
}

impl SharedAccess {
    /// Configures `access` with `own` and with what this node knows of its cluster.
    pub(crate) fn new(
        access: Access,
        cluster: Cluster,
        own: Settings,
        stored: StoredAccess,
    ) -> Arc<Self> {
        if let Some(secret) = cluster.origin_secret("pass") {
            access.set_pass_secret(&secret);
        }
        if let Some(secret) = cluster.origin_secret("publish") {
            access.set_publish_secret(&secret);
        }
        let (inputs, to_share, unreadable_lists) = Default::default();
        let shared = Self { access, cluster, inputs, to_share, unreadable_lists };
        shared.apply_revocations();
        shared.configure(Some(own), stored);
        Arc::new(shared)
    }

    /// Replaces the stored settings, and the node's own if they are given.
    pub(crate) fn configure(&self, own: Option<Settings>, stored: StoredAccess) {
        let mut inputs = self.inputs.lock();
        let has_changed = own.is_some() || inputs.stored != stored;
        inputs.stored = stored;
        if let Some(mut own) = own {
            if self.is_relay() && own.remove_signing_secrets() {
                tracing::warn!(
                    "a relay does not use the HS256 secrets in its [[auth.keys]], and asks an origin \
                     instead: remove them from this machine"
                );
            }
            inputs.own = own;
        }
        self.apply(&mut inputs, has_changed);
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
        let (mut views, mut config) = (self.cluster.changes(), None);
        loop {
            let view = views.borrow_and_update().clone();
            let version = Some(view.config().version);
            if std::mem::replace(&mut config, version) != version {
                self.apply_revocations();
                self.access.set_key_applications(headwater_settings::key_applications(&view));
                self.apply(&mut self.inputs.lock(), false);
            }
            if views.changed().await.is_err() {
                return;
            }
        }
    }

    /// Puts the revocations that this node knows of in force.
    pub(crate) fn apply_revocations(&self) {
        // Locked first, so that an older view never replaces a newer.
        let mut reported = self.unreadable_lists.lock();
        let view = self.cluster.view().borrow().clone();
        Revocations::of(&view).apply(&self.access, &mut reported);
    }

    fn apply(&self, inputs: &mut Inputs, has_changed: bool) {
        let (view, this) = (self.cluster.view().borrow().clone(), self.cluster.node());
        let all = view.shared_below(if self.is_relay() { FOR_RELAYS } else { FOR_ORIGINS });
        let others = all.filter(|(origin, _)| node_id(origin) != Some(this));
        let entries: Vec<_> =
            others.map(|(origin, entry)| (origin.to_owned(), entry.clone())).collect();
        if !has_changed && entries == inputs.others {
            return;
        }
        let mut settings = inputs.own.clone();
        let others: Vec<_> =
            entries.iter().map(|(origin, entry)| (origin, self.read(entry))).collect();
        // Where only stored settings protect, the origins' `open`, `strict` and `issuer` count as if
        // those settings were in their files.
        let has_no_file = others
            .iter()
            .all(|(_, other)| other.as_ref().is_ok_and(|other| other.relies_on_stored));
        let relies_on_stored = has_no_file
            && inputs.stored.protects()
            && (self.is_relay() || !settings.is_protected());
        settings.relies_on_stored = relies_on_stored && !self.is_relay();
        self.to_share.send_replace(settings.clone());
        for (origin, other) in others {
            match other {
                Ok(other) if other.relies_on_stored && !relies_on_stored => {}
                Ok(other) => settings.inherit(other),
                Err(cause) => {
                    tracing::error!(
                        origin, %cause,
                        "cannot read an origin's [auth], so this node refuses all publishers and \
                         viewers: start that origin with the same release as this node, or remove \
                         it while another origin has [auth]"
                    );
                    settings.mark_incomplete();
                }
            }
        }
        inputs.stored.add_to(&mut settings);
        if inputs.stored.count() > DESCRIBED_MAX && !inputs.stored.is_incomplete {
            tracing::debug!(stored = inputs.stored.count(), "access has changed");
        } else if settings.is_protected() || self.access.is_protected() {
            tracing::info!("access: {}", settings.describe().join(" "));
        }
        self.access.configure(settings);
        inputs.others = entries;
    }

    fn read(&self, entry: &[u8]) -> Result<Settings, Unreadable> {
        if self.is_relay() {
            let RelayEntry { settings, pass_secret } = RelayEntry::read(entry)?;
            self.access.set_pass_secret(&pass_secret);
            return Ok(settings);
        }
        let plain = self.cluster.unseal(entry).ok_or(Unreadable::Sealed)?;
        // An origin stores only settings that protect something.
        serde_json::from_slice(&plain).ok().filter(Settings::is_protected).ok_or(Unreadable::Format)
    }

    async fn keep_stored(&self) {
        let (mut own, mut views) = (self.to_share.subscribe(), self.cluster.changes());
        loop {
            let settings = own.borrow_and_update().clone();
            let is_stored = match self.store(&settings).await {
                Ok(()) => true,
                Err(StoreError::Shared(SharedError::Propose(_))) => {
                    tokio::time::sleep(RETRY_INTERVAL).await;
                    continue;
                }
                Err(error) => {
                    tracing::error!(%error, "cannot share [auth] with the cluster: configure it on every origin");
                    false
                }
            };
            // The view may have been behind, as after a restart.
            let is_outdated = |view: &Arc<View>| {
                is_stored && !self.changes(view, &settings).is_ok_and(|all| all.is_empty())
            };
            tokio::select! {
                _ = own.changed() => {}
                is_open = async { views.wait_for(is_outdated).await.is_ok() } => if !is_open { return },
            }
        }
    }

    async fn store(&self, settings: &Settings) -> Result<(), StoreError> {
        let view = self.cluster.view().borrow().clone();
        for (name, value) in self.changes(&view, settings)? {
            self.cluster.change_shared(&name, |_| value.clone()).await?;
        }
        Ok(())
    }

    /// The entries to write or delete. Those of a removed origin stay until another has its own, so
    /// that removing a node never opens the cluster.
    fn changes(
        &self,
        view: &View,
        settings: &Settings,
    ) -> Result<Vec<(String, Option<Bytes>)>, StoreError> {
        let (this, mut changes) = (self.cluster.node(), Vec::new());
        let [for_relays, for_origins] =
            [FOR_RELAYS, FOR_ORIGINS].map(|start| format!("{start}{}", this.0));
        if !settings.is_protected() {
            let stored =
                [for_relays, for_origins].into_iter().filter(|name| view.shared(name).is_some());
            return Ok(stored.map(|name| (name, None)).collect());
        }
        let pass_secret = self.cluster.origin_secret("pass").ok_or(StoreError::Encryption)?;
        let public =
            serde_json::to_vec(&RelayEntry { settings: settings.for_relays(), pass_secret })?;
        if view.shared(&for_relays).is_none_or(|stored| *stored != public) {
            changes.push((for_relays, Some(public.into())));
        }
        let plain = serde_json::to_vec(settings)?;
        let stored = view.shared(&for_origins).and_then(|sealed| self.cluster.unseal(sealed));
        if stored.as_ref() != Some(&plain) {
            let sealed = self.cluster.seal(&plain).ok_or(StoreError::Encryption)?;
            changes.push((for_origins, Some(sealed)));
        }
        let is_removed = |node: NodeId| node != this && view.node(node).is_none();
        for start in [FOR_RELAYS, FOR_ORIGINS] {
            let removed = view
                .shared_below(start)
                .filter(|(origin, _)| node_id(origin).is_some_and(is_removed));
            changes.extend(removed.map(|(origin, _)| (format!("{start}{origin}"), None)));
        }
        Ok(changes)
    }
}

/// The origin that the end of an entry's name stands for.
fn node_id(name: &str) -> Option<NodeId> {
    name.parse().ok().map(NodeId)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_relays_entry_that_is_cut_empty_or_without_its_secret_is_unreadable() {
        let mut protected = Settings::default();
        protected.jwks = vec!["https://id.example/keys".into()];
        let entry = |settings: &Settings, secret_bytes| {
            let pass_secret = vec![7; secret_bytes];
            serde_json::to_vec(&RelayEntry { settings: settings.for_relays(), pass_secret })
                .unwrap()
        };
        let whole = entry(&protected, 32);
        assert!(RelayEntry::read(&whole).is_ok());
        for damaged in [whole[..50].to_vec(), entry(&protected, 0), entry(&Settings::default(), 32)]
        {
            assert!(RelayEntry::read(&damaged).is_err());
        }
    }
}
