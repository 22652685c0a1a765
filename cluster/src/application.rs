//! A second state machine in the same log, which the node provides. Relays get nothing of it.

use std::io;

use crate::id::WallTime;

/// Appends the [`Application::snapshot`] of an earlier moment to a buffer. May block.
pub type Frozen = Box<dyn FnOnce(&mut Vec<u8>) + Send>;

/// State that every origin derives from the batches of [`Cluster::commit`](crate::cluster::Cluster::commit).
/// It must depend on nothing but these calls.
pub trait Application: Send + Sync + 'static {
    /// Applies a batch that the leader took at `now`, and returns the answer for its proposer. A batch
    /// may be committed twice.
    fn apply(&self, now: WallTime, batch: &[u8]) -> Vec<u8>;

    /// What the cluster calls in place of [`Self::apply`].
    ///
    /// # Errors
    /// It cannot read the batch. The node then stops taking part, since its state would diverge.
    fn try_apply(&self, now: WallTime, batch: &[u8]) -> io::Result<Vec<u8>> {
        Ok(self.apply(now, batch))
    }

    /// Whether it has fetched all that a snapshot left out. A new origin votes only then.
    fn is_complete(&self) -> bool {
        true
    }

    /// A new leader's first entry is being applied.
    fn leader_changed(&self);

    /// The encoded state; empty if there is none.
    fn snapshot(&self) -> Vec<u8>;

    /// What the cluster calls in place of [`Self::snapshot`]. No batch is applied meanwhile, so it should
    /// only take a cheap copy, and leave the encoding to the function that it returns.
    fn freeze(&self) -> Frozen {
        let snapshot = self.snapshot();
        Box::new(move |bytes| bytes.extend(snapshot))
    }

    /// Replaces the state by a [`Self::snapshot`].
    ///
    /// # Errors
    /// It is damaged, or, with [`io::ErrorKind::Unsupported`], from a newer version.
    fn restore(&self, snapshot: &[u8]) -> io::Result<()>;

    /// Makes what it has written durable, before the log is purged. May block.
    ///
    /// # Errors
    /// The disk fails.
    fn sync(&self) -> io::Result<()>;
}
