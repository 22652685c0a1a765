//! A cluster's shared values in memory, whose writes a test can make fail.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use anyhow::bail;
use async_trait::async_trait;
use bytes::Bytes;

use crate::Store;

/// Stands for encryption.
pub(super) const SEAL: &[u8] = b"sealed ";

#[derive(Default)]
pub(super) struct Shared {
    pub(super) values: HashMap<String, Bytes>,
    pub(super) dead_nodes: Vec<u64>,
    pub(super) lacks_quorum: bool,
    /// The number of writes that were tried.
    pub(super) writes: usize,
    /// The write with this number fails.
    pub(super) failing_write: Option<usize>,
}

/// One node's access to the values.
pub(super) struct NodeStore {
    pub(super) shared: Arc<Mutex<Shared>>,
    /// `None` on a relay.
    pub(super) writer: Option<u64>,
}

#[async_trait]
impl Store for NodeStore {
    fn get(&self, name: &str) -> Option<Bytes> {
        self.shared.lock().unwrap().values.get(name).cloned()
    }

    async fn replace(&self, name: &str, old: Option<Bytes>, new: Bytes) -> anyhow::Result<bool> {
        // Another origin may get in between a read and this write.
        tokio::task::yield_now().await;
        let mut shared = self.shared.lock().unwrap();
        let number = shared.writes;
        shared.writes += 1;
        if shared.lacks_quorum || shared.failing_write == Some(number) {
            bail!("no quorum");
        }
        if shared.values.get(name) != old.as_ref() {
            return Ok(false);
        }
        shared.values.insert(name.into(), new);
        Ok(true)
    }

    fn seal(&self, plain: &[u8]) -> Option<Bytes> {
        Some([SEAL, plain].concat().into())
    }

    fn unseal(&self, sealed: &[u8]) -> Option<Vec<u8>> {
        sealed.strip_prefix(SEAL).map(<[u8]>::to_vec)
    }

    fn writer(&self) -> Option<u64> {
        self.writer
    }

    fn is_alive(&self, node: u64) -> bool {
        !self.shared.lock().unwrap().dead_nodes.contains(&node)
    }

    fn list(&self, start: &str) -> Vec<(String, Bytes)> {
        let values = self.shared.lock().unwrap().values.clone();
        values.into_iter().filter(|(name, _)| name.starts_with(start)).collect()
    }

    async fn remove(&self, name: &str, old: Bytes) -> anyhow::Result<()> {
        let mut shared = self.shared.lock().unwrap();
        shared.values.retain(|known, value| known != name || *value != old);
        Ok(())
    }
}
