//! Keeps commands from nodes that are too old for them.
//!
//! An origin that cannot read a batch stops. Before version 6 it took the batch for an empty one, and
//! its state diverged.
//!
//! So the cluster first records the version that it requires of its origins. From then on they refuse
//! older origins, and older programs refuse their data folders.

use std::sync::Arc;
use std::time::Duration;

use super::{Cluster, Inner};
use crate::command::{COMMAND_VERSION, Command, Role};
use crate::endpoint::Alpn;
use crate::id::NodeId;
use crate::identity::IdentityError;
use crate::view::View;

/// The shared value with the lowest command version of an origin, in decimal.
const REQUIRED: &str = "required-version";
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

impl View {
    /// Whether every origin runs `version` or a later one, and always will. A feature names the version
    /// that brought it, so that it stays on while the cluster is upgraded to the next.
    #[doc(hidden)]
    #[must_use]
    pub fn requires_version(&self, version: u16) -> bool {
        self.required_version() >= version
    }

    fn required_version(&self) -> u16 {
        // Only a later version writes what this one cannot read.
        let parse = |text: &[u8]| str::from_utf8(text).ok()?.parse().ok();
        self.shared(REQUIRED).map_or(0, |text| parse(text).unwrap_or(COMMAND_VERSION))
    }
}

impl Cluster {
    /// On an origin: whether `version` is required. If not, it first requires this program's version of
    /// all origins for good, if they all run it.
    #[doc(hidden)]
    pub async fn require_version(&self, version: u16) -> bool {
        let is_required = || self.inner.view().requires_version(version);
        if is_required() {
            return true;
        }
        if self.role() == Role::Relay || !self.origins_maybe_older().is_empty() {
            return false;
        }
        let required = async {
            // A view that lags may lack an origin.
            self.linearizable().await.map_err(|error| error.to_string())?;
            if self.origins_maybe_older().is_empty() {
                bar_older_programs(&self.inner).await.map_err(|error| error.to_string())?;
                let own = |_: Option<&_>| Some(COMMAND_VERSION.to_string().into());
                self.change_shared(REQUIRED, own).await.map_err(|error| error.to_string())?;
            }
            Ok::<_, String>(())
        };
        if let Err(error) = Box::pin(required).await {
            tracing::debug!(error, "cannot require this version of all origins yet");
        }
        is_required()
    }

    /// The command versions that this node has heard from the present processes of other nodes.
    #[doc(hidden)]
    #[must_use]
    pub fn heard_versions(&self) -> Vec<(NodeId, u16)> {
        self.inner
            .command_versions()
            .into_iter()
            .map(|(node, version, _)| (node, version))
            .collect()
    }

    /// On an origin: the origins that run an older version, or that it has not heard from.
    #[doc(hidden)]
    #[must_use]
    pub fn origins_maybe_older(&self) -> Vec<NodeId> {
        let (view, versions) = (self.inner.view(), self.inner.command_versions());
        let listed =
            view.nodes().filter(|node| node.info.role == Role::Origin).map(|it| it.info.id);
        let is_heard =
            |node: &NodeId| *node == self.node() || versions.iter().any(|it| it.0 == *node);
        let older = versions
            .iter()
            .filter(|(_, version, is_relay)| !is_relay && *version < COMMAND_VERSION);
        let mut origins: Vec<_> =
            listed.filter(|node| !is_heard(node)).chain(older.map(|it| it.0)).collect();
        origins.sort_unstable();
        origins.dedup();
        origins
    }
}

impl Inner {
    /// Whether all connected nodes that get this command know it. Relays get no batches, and older
    /// ones get a snapshot in place of edits.
    pub(super) fn is_understood(&self, command: &Command) -> bool {
        let is_for_origins = matches!(command, Command::Batch { .. } | Command::PutPolicy { .. });
        let knows = |(_, version, is_relay): &(NodeId, u16, bool)| {
            *version >= command.since() || is_for_origins && *is_relay
        };
        self.command_versions().iter().all(knows)
    }

    /// What the other nodes have announced, each with whether it is a relay.
    fn command_versions(&self) -> Vec<(NodeId, u16, bool)> {
        let view = self.view();
        let newest = |node| view.node(node).map(|node| node.info.incarnation);
        let mut versions =
            self.registry().map(|it| it.command_versions(newest)).unwrap_or_default();
        for (node, link) in self.links.all(Alpn::Control) {
            let is_relay = view.node(node).is_some_and(|node| node.info.role == Role::Relay);
            versions.extend(link.live().map(|live| (node, live.hello.commands, is_relay)));
        }
        versions
    }
}

/// On an origin: shuts older origins and programs out, once the cluster requires that.
pub(super) async fn enforce(cluster: Arc<Inner>) {
    let mut view = cluster.view.clone();
    let required = view.wait_for(|view| view.required_version() > 0).await;
    let Ok(version) = required.map(|view| view.required_version()) else { return };
    cluster.registry().into_iter().for_each(|registry| registry.require_of_origins(version));
    while let Err(error) = bar_older_programs(&cluster).await {
        tracing::debug!(%error, "cannot mark the data folder as too new for older versions yet");
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

async fn bar_older_programs(cluster: &Inner) -> Result<(), IdentityError> {
    let identity = Arc::clone(&cluster.identity);
    let barred = tokio::task::spawn_blocking(move || identity.folder().bar_older_programs()).await;
    barred.map_err(|error| IdentityError::File {
        path: cluster.identity.folder().path().to_owned(),
        source: error.into(),
    })?
}
