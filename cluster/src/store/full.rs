//! For tests: a store whose disk stays full.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;

use super::{DiskSpace, Done, Journal, Pending, Store, Write, disk};

/// Queues every write, and finishes none.
#[derive(Default)]
struct Waiting(Mutex<Vec<Done>>);

impl std::fmt::Debug for Waiting {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Waiting")
    }
}

impl Journal for Waiting {
    fn submit(&self, _: Write, done: Option<Done>) -> Pending {
        self.0.lock().extend(done);
        Box::pin(async { Ok(()) })
    }

    fn save_snapshot(&self, _: Bytes) -> Pending {
        Box::pin(std::future::pending())
    }
}

impl Store {
    /// The store in `folder`, unless its last user is still closing it.
    pub(crate) fn on_a_full_disk(folder: &Path) -> Option<Self> {
        let (_, recovered) = disk::open(folder, &Arc::default()).ok()?;
        let store = Self::recover(Arc::<Waiting>::default(), recovered, folder).unwrap();
        Some(Self { disk_space: Arc::new(DiskSpace::full()), ..store })
    }
}
