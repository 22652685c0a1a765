//! Keeps commands from nodes that are too old for them.
//!
//! An origin that cannot read a batch stops. Before version 6 it took the batch for an empty one, and
//! its state diverged.
//!
//! So the cluster first records the version that it requires of its origins. From then on they refuse
//! older origins, and older programs refuse their data folders.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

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

    pub(super) fn required_version(&self) -> u16 {
        self.shared(REQUIRED).map_or(0, |text| parse_version(text))
    }
}

fn parse_version(text: &[u8]) -> u16 {
    let version = str::from_utf8(text).ok().and_then(|text| text.parse().ok());
    // Only a later version writes what this one cannot read.
    version.unwrap_or(COMMAND_VERSION)
}

impl Cluster {
    /// On an origin: whether `version` is required. If not, it first requires it of all origins for
    /// good, if they all run it. It requires no later one, so origins can still go back to `version`.
    #[doc(hidden)]
    pub async fn require_version(&self, version: u16) -> bool {
        let is_required = || self.inner.view().requires_version(version);
        if is_required() {
            return true;
        }
        let is_run_by_all = || self.origins_maybe_below(version).is_empty();
        if self.role() == Role::Relay || version > COMMAND_VERSION || !is_run_by_all() {
            return false;
        }
        let required = async {
            // A view that lags may lack an origin.
            self.linearizable().await.map_err(|error| error.to_string())?;
            if is_run_by_all() {
                mark_folder(&self.inner, version).await.map_err(|error| error.to_string())?;
                // Another origin may have required a later version meanwhile.
                let raise = |present: Option<&Bytes>| match present {
                    Some(text) if parse_version(text) >= version => Some(text.clone()),
                    _ => Some(version.to_string().into()),
                };
                self.change_shared(REQUIRED, raise).await.map_err(|error| error.to_string())?;
            }
            Ok::<_, String>(())
        };
        if let Err(error) = Box::pin(required).await {
            tracing::debug!(error, version, "cannot require this version of all origins yet");
        }
        is_required()
    }

    /// The command version of the origin that [`Self::call_origin`] reaches; `None` without one.
    #[doc(hidden)]
    #[must_use]
    pub fn origin_version(&self) -> Option<u16> {
        match self.inner.upstream() {
            Some(upstream) => upstream.connection().map(|live| live.hello.commands),
            None => Some(COMMAND_VERSION),
        }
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
        self.origins_maybe_below(COMMAND_VERSION)
    }

    /// The same for origins that may run a version below `wanted`.
    #[doc(hidden)]
    #[must_use]
    pub fn origins_maybe_below(&self, wanted: u16) -> Vec<NodeId> {
        let (view, versions) = (self.inner.view(), self.inner.command_versions());
        let listed =
            view.nodes().filter(|node| node.info.role == Role::Origin).map(|it| it.info.id);
        let is_heard =
            |node: &NodeId| *node == self.node() || versions.iter().any(|it| it.0 == *node);
        let older = versions.iter().filter(|(_, version, is_relay)| !is_relay && *version < wanted);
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

/// On an origin: shuts older origins and programs out, each time the cluster requires a later version.
pub(super) async fn enforce(cluster: Arc<Inner>) {
    let mut views = cluster.changes.clone();
    let mut enforced = 0;
    loop {
        let raised = views.wait_for(|view| view.required_version() > enforced).await;
        let Ok(version) = raised.map(|view| view.required_version()) else { return };
        if let Some(registry) = cluster.registry() {
            registry.require_of_origins(version);
        }
        match mark_folder(&cluster, version).await {
            Ok(()) => enforced = version,
            Err(error) => {
                tracing::debug!(%error, "cannot mark the data folder as too new for older versions yet");
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
        }
    }
}

async fn mark_folder(cluster: &Inner, version: u16) -> Result<(), IdentityError> {
    let identity = Arc::clone(&cluster.identity);
    let mark = move || identity.folder().require_version(version);
    let marked = tokio::task::spawn_blocking(mark).await;
    marked.map_err(|error| IdentityError::File {
        path: cluster.identity.folder().path().to_owned(),
        source: error.into(),
    })?
}
