//! A small value for each of some streams, which every node of the cluster sees.
//!
//! The streams are spread over several shared values, each a JSON object by name.

use std::collections::BTreeMap;
use std::marker::PhantomData;

use bytes::Bytes;
use headwater_cluster::cluster::{Cluster, SharedError};
use headwater_cluster::view::View;
use headwater_media::StreamName;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::Mutex;

const SHARDS: u32 = 64;

/// Concurrent changes would only make each other retry.
static TURN: Mutex<()> = Mutex::const_new(());

pub(crate) struct SharedMap<T> {
    /// What the shared values' names start with.
    prefix: &'static str,
    values: PhantomData<fn() -> T>,
}

impl<T: Serialize + DeserializeOwned> SharedMap<T> {
    pub(crate) const fn new(prefix: &'static str) -> Self {
        Self { prefix, values: PhantomData }
    }

    pub(crate) fn get(&self, view: &View, stream: &StreamName) -> Option<T> {
        self.read(view.shared(&self.shard(stream))).remove(stream)
    }

    pub(crate) fn all(&self, view: &View) -> BTreeMap<StreamName, T> {
        view.shared_below(self.prefix).flat_map(|(_, shard)| self.read(Some(shard))).collect()
    }

    /// Changes a stream's value, and returns what `change` does. `change` runs again after a conflict.
    pub(crate) async fn change<R>(
        &self,
        cluster: &Cluster,
        stream: &StreamName,
        mut change: impl FnMut(&mut Option<T>) -> R,
    ) -> Result<R, SharedError> {
        let (_turn, mut result) = (TURN.lock().await, None);
        let rewrite = |shard: Option<&Bytes>| {
            let mut values = self.read(shard);
            let mut value = values.remove(stream);
            result = Some(change(&mut value));
            values.extend(value.map(|value| (stream.clone(), value)));
            // Texts, numbers and lists always serialize.
            (!values.is_empty()).then(|| serde_json::to_vec(&values).unwrap_or_default().into())
        };
        cluster.change_shared(&self.shard(stream), rewrite).await?;
        Ok(result.unwrap_or_else(|| change(&mut None)))
    }

    /// The hash must never change: the data folder has the result.
    fn shard(&self, stream: &StreamName) -> String {
        let hash = stream
            .as_str()
            .bytes()
            .fold(0u32, |hash, byte| hash.wrapping_mul(31).wrapping_add(byte.into()));
        format!("{}{}", self.prefix, hash % SHARDS)
    }

    fn read(&self, shard: Option<&Bytes>) -> BTreeMap<StreamName, T> {
        let values = shard.map_or_else(|| Ok(BTreeMap::new()), |json| serde_json::from_slice(json));
        values
            .inspect_err(
                |error| tracing::error!(name = self.prefix, %error, "cannot read a shared value"),
            )
            .unwrap_or_default()
    }
}
