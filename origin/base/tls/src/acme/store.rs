//! What ACME needs of the cluster.

use async_trait::async_trait;
use bytes::Bytes;

/// Named values that all nodes of a cluster share and keep.
#[async_trait]
pub trait Store: Send + Sync + 'static {
    /// The value, as far as this node knows.
    fn get(&self, name: &str) -> Option<Bytes>;

    /// Sets the value if it is still `old`; false if it is not.
    async fn replace(&self, name: &str, old: Option<Bytes>, new: Bytes) -> anyhow::Result<bool>;

    /// Encrypts a value so that only origins can read it.
    fn seal(&self, plain: &[u8]) -> Option<Bytes>;

    /// Reverses [`Self::seal`].
    fn unseal(&self, sealed: &[u8]) -> Option<Vec<u8>>;

    /// This node's id if it can write; `None` on a relay.
    fn writer(&self) -> Option<u64>;

    /// Whether a node is alive.
    fn is_alive(&self, node: u64) -> bool;

    /// The values whose names begin with `start`, with their whole names. Without them, a node knows
    /// only the certificate for exactly its own names.
    fn list(&self, _start: &str) -> Vec<(String, Bytes)> {
        Vec::new()
    }

    /// Deletes a value that [`Self::list`] has given, if it is still `old`.
    async fn remove(&self, _name: &str, _old: Bytes) -> anyhow::Result<()> {
        Ok(())
    }
}

/// What the names of all of ACME's values begin with.
pub(super) const PREFIX: &str = "acme/";

/// The values called `what`, of every list of names.
pub(super) fn all_called(store: &dyn Store, what: &str) -> Vec<(String, Bytes)> {
    let mut all = store.list(PREFIX);
    all.retain(|(name, _)| name.rsplit('/').next() == Some(what));
    all
}
