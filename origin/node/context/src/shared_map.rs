//! A small value for each of some streams, which every node of the cluster sees.
//!
//! The streams are spread over several shared values, each a JSON object by name. What cannot be read
//! is an error for its stream alone, and keeps its bytes.

use std::collections::{BTreeMap, BTreeSet};
use std::marker::PhantomData;

use bytes::Bytes;
use headwater_cluster::cluster::{Cluster, SharedError};
use headwater_cluster::view::View;
use headwater_media::StreamName;
use parking_lot::Mutex;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::value::{RawValue, to_raw_value};

use crate::relay_values;

const SHARDS: u32 = 64;
/// Unreadable values that are remembered as logged. At the limit, all are logged again.
const LOGGED_MAX: usize = 4_096;

/// Concurrent changes would only make each other retry.
pub static TURN: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());

/// A shared value that this node cannot read. Viewers may see the message, so it has none of the value.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error(
    "this node cannot read {what} in the cluster; if a newer release has written it, upgrade the node"
)]
pub struct Unreadable {
    what: String,
}

impl Unreadable {
    /// Logs the cause, once for each value.
    pub fn logged(what: String, cause: impl std::fmt::Display) -> Self {
        static LOGGED: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());
        let (this, mut logged) = (Self { what }, LOGGED.lock());
        if logged.len() >= LOGGED_MAX {
            logged.clear();
        }
        if logged.insert(this.what.clone()) {
            tracing::error!(problem = %this, %cause, "cannot read a shared value");
        }
        this
    }
}

/// Why a stream's value was not changed.
#[derive(Debug, thiserror::Error)]
pub enum ChangeError {
    #[error(transparent)]
    Unreadable(#[from] Unreadable),
    #[error(transparent)]
    Cluster(#[from] SharedError),
}

impl ChangeError {
    /// Whether the same change may succeed in a moment.
    pub fn is_temporary(&self) -> bool {
        matches!(self, Self::Cluster(SharedError::Propose(_)))
    }
}

pub struct SharedMap<T> {
    /// What the shared values' names start with.
    prefix: &'static str,
    values: PhantomData<fn() -> T>,
}

/// One shared value, with each stream's value as it is stored.
pub struct Shard<T> {
    name: String,
    stored: BTreeMap<String, Box<RawValue>>,
    values: PhantomData<fn() -> T>,
}

impl<T: Serialize + DeserializeOwned> SharedMap<T> {
    pub const fn new(prefix: &'static str) -> Self {
        Self { prefix, values: PhantomData }
    }

    pub(crate) fn prefix(&self) -> &'static str {
        self.prefix
    }

    pub fn get(&self, view: &View, stream: &StreamName) -> Result<Option<T>, Unreadable> {
        let name = self.shard_name(stream);
        Shard::read(&name, view.shared(&name))?.get(stream.as_str())
    }

    /// Before a stream that is missing here counts as without a value, ask [`Self::get`].
    pub fn readable(&self, view: &View) -> BTreeMap<StreamName, T> {
        let shards = view.shared_below(self.prefix).filter_map(|(number, json)| {
            Shard::read(&format!("{}{number}", self.prefix), Some(json)).ok()
        });
        shards.flat_map(|shard| shard.readable()).collect()
    }

    /// Changes a stream's value, and returns what `change` does. `change` runs again after a conflict.
    pub async fn change<R>(
        &self,
        cluster: &Cluster,
        stream: &StreamName,
        mut change: impl FnMut(&mut Option<T>) -> R,
    ) -> Result<R, ChangeError> {
        if cluster.view().borrow().is_trusted(cluster.node()) {
            return Box::pin(relay_values::change(self, cluster, stream, change)).await;
        }
        self.change_shard(cluster, stream, |shard| shard.change(stream, &mut change)).await
    }

    /// Like [`Self::change`], for all streams in the shard of `stream`. An error changes nothing.
    pub async fn change_shard<R>(
        &self,
        cluster: &Cluster,
        stream: &StreamName,
        mut change: impl FnMut(&mut Shard<T>) -> Result<R, Unreadable>,
    ) -> Result<R, ChangeError> {
        let (_turn, name, mut result) = (TURN.lock().await, self.shard_name(stream), None);
        let rewrite = |stored: Option<&Bytes>| {
            let (json, outcome) = Shard::rewrite(&name, stored, &mut change);
            result = Some(outcome);
            json
        };
        cluster.change_shared(&name, rewrite).await?;
        Ok(result.unwrap_or_else(|| Err(Unreadable::logged(name, "it was not offered")))?)
    }

    /// The shared value that has the stream. The hash must never change: the data folder has the result.
    pub fn shard_name(&self, stream: &StreamName) -> String {
        let hash = stream
            .as_str()
            .bytes()
            .fold(0u32, |hash, byte| hash.wrapping_mul(31).wrapping_add(byte.into()));
        format!("{}{}", self.prefix, hash % SHARDS)
    }
}

impl<T: Serialize + DeserializeOwned> Shard<T> {
    pub fn read(name: &str, json: Option<&Bytes>) -> Result<Self, Unreadable> {
        let stored = json.map_or_else(|| Ok(BTreeMap::new()), |json| serde_json::from_slice(json));
        let stored = stored.map_err(|error| Unreadable::logged(name.to_owned(), error))?;
        Ok(Self { name: name.to_owned(), stored, values: PhantomData })
    }

    /// What to store after `change`, and its result.
    fn rewrite<R>(
        name: &str,
        stored: Option<&Bytes>,
        change: impl FnOnce(&mut Self) -> Result<R, Unreadable>,
    ) -> (Option<Bytes>, Result<R, Unreadable>) {
        let changed = Self::read(name, stored).and_then(|mut shard| {
            let result = change(&mut shard)?;
            let json = serde_json::to_vec(&shard.stored);
            let json = json.map_err(|error| Unreadable::logged(name.to_owned(), error))?;
            Ok(((!shard.stored.is_empty()).then(|| json.into()), result))
        });
        match changed {
            Ok((json, result)) => (json, Ok(result)),
            Err(unreadable) => (stored.cloned(), Err(unreadable)),
        }
    }

    fn unreadable(&self, stream: &str, cause: impl std::fmt::Display) -> Unreadable {
        Unreadable::logged(format!("the entry of {stream} in {}", self.name), cause)
    }

    fn get(&self, stream: &str) -> Result<Option<T>, Unreadable> {
        let value = self.stored.get(stream).map(|json| serde_json::from_str(json.get()));
        value.transpose().map_err(|error| self.unreadable(stream, error))
    }

    pub(crate) fn text_of(&self, stream: &StreamName) -> Option<String> {
        self.stored.get(stream.as_str()).map(|json| json.get().to_owned())
    }

    /// The values that can be read. The others are logged.
    pub fn readable(&self) -> Vec<(StreamName, T)> {
        let read = |name: &String| {
            let stream = StreamName::parse(name).map_err(|error| self.unreadable(name, error));
            Some((stream.ok()?, self.get(name).ok()??))
        };
        self.stored.keys().filter_map(read).collect()
    }

    pub fn change<R>(
        &mut self,
        stream: &StreamName,
        change: impl FnOnce(&mut Option<T>) -> R,
    ) -> Result<R, Unreadable> {
        let (stream, mut value) = (stream.as_str(), self.get(stream.as_str())?);
        let result = change(&mut value);
        let json = value.as_ref().map(to_raw_value).transpose();
        match json.map_err(|error| self.unreadable(stream, error))? {
            Some(json) => self.stored.insert(stream.to_owned(), json),
            None => self.stored.remove(stream),
        };
        Ok(result)
    }

    /// Its size as JSON.
    pub fn bytes(&self) -> usize {
        let member = |(name, json): (&String, &RawValue)| name.len() + json.get().len() + 4;
        1 + self.stored.iter().map(|(name, json)| member((name, json))).sum::<usize>()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIXED: &str = r#"{"bad":{"new": 1e400},"good":1,"no name!":2}"#;

    fn set(stored: &str, stream: &str, value: Option<u32>) -> (Option<String>, bool) {
        let (stored, stream) = (Bytes::from(stored.to_owned()), StreamName::parse(stream).unwrap());
        let change = |shard: &mut Shard<u32>| shard.change(&stream, |old| *old = value);
        let (json, result) = Shard::rewrite("test/0", Some(&stored), change);
        (json.map(|json| String::from_utf8(json.to_vec()).unwrap()), result.is_ok())
    }

    #[test]
    fn an_unreadable_value_is_an_error_for_its_stream_alone() {
        let shard = Shard::<u32>::read("test/0", Some(&MIXED.into())).unwrap();
        assert_eq!((shard.get("good"), shard.get("other")), (Ok(Some(1)), Ok(None)));
        assert!(shard.get("bad").unwrap_err().to_string().contains("bad in test/0"));
        assert_eq!(shard.readable(), [(StreamName::parse("good").unwrap(), 1)]);
        assert_eq!(shard.bytes(), MIXED.len());
    }

    #[test]
    fn an_unreadable_value_keeps_its_bytes_when_a_neighbour_changes() {
        assert_eq!(set(MIXED, "good", Some(7)), (Some(MIXED.replace(":1,", ":7,")), true));
        assert_eq!(set(MIXED, "good", None), (Some(MIXED.replace("\"good\":1,", "")), true));
    }

    #[test]
    fn what_is_unreadable_is_neither_overwritten_nor_deleted() {
        for stored in [MIXED, "", "[]", "{\"bad\":", "null"] {
            for value in [Some(7), None] {
                assert_eq!(set(stored, "bad", value), (Some(stored.to_owned()), false));
            }
        }
    }

    #[test]
    fn the_last_value_takes_its_shard_with_it() {
        assert_eq!(set(r#"{"good":1}"#, "good", None), (None, true));
    }
}
