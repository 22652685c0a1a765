//! The storages that the cluster has recorded to. It remembers each, with its credentials, until the operator
//! drops it, so that recordings stay visible after their `[[record]]` is changed or deleted.

use std::fmt::Write as _;
use std::sync::Arc;

use aws_lc_rs::digest;
use bytes::Bytes;
use headwater_access::StreamGlob;
use headwater_cluster::cluster::Cluster;
use headwater_cluster::view::View;
use headwater_config::Tree;
use headwater_context::shared_map::{ChangeError, SharedMap};
use headwater_media::StreamName;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::config::{Record, StorageOptions};

const PREFIX: &str = "storages/";
/// By [`id_of`].
static ENTRIES: SharedMap<Entry> = SharedMap::new(PREFIX);

type Options = Vec<(String, String)>;

#[derive(Clone, Serialize, Deserialize)]
struct Entry {
    to: String,
    /// Its name, since `to` leads to another endpoint now.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    label: Option<String>,
    /// All that were ever recorded there.
    streams: Vec<StreamGlob>,
    access: Access,
}

#[derive(Clone, Serialize, Deserialize)]
enum Access {
    /// Of a stored setting, which relays have too.
    Stored(Options),
    /// Of an origin's file, so sealed.
    File(Vec<u8>),
}

/// A storage that this node may read.
pub(crate) struct Remembered {
    pub(crate) id: StreamName,
    /// Its `to`, with the endpoint if a section has the same `to` at another one.
    pub(crate) to: String,
    /// Its `to` alone.
    pub(super) location: String,
    pub(crate) streams: Vec<StreamGlob>,
    /// `None` if this node may not use it.
    pub(crate) options: Option<StorageOptions>,
}

impl Remembered {
    pub(crate) fn covers(&self, stream: &StreamName) -> bool {
        self.streams.iter().any(|pattern| pattern.matches(stream))
    }

    /// Whether it has all the streams of a section for the same storage.
    pub(super) fn has(&self, rule: &Record) -> bool {
        let has_streams = rule.streams.iter().all(|pattern| self.streams.contains(pattern));
        Some(&self.to) == rule.to.as_ref() && has_streams
    }
}

pub(crate) struct Storages {
    cluster: Cluster,
    read: Mutex<Read>,
}

/// What was last read, and from what.
#[derive(Default)]
struct Read {
    stored: Vec<Bytes>,
    config: Arc<Tree>,
    all: Arc<Vec<Remembered>>,
}

fn id_of(to: &str) -> Option<StreamName> {
    let mut id = String::new();
    for byte in digest::digest(&digest::SHA256, to.as_bytes()).as_ref().iter().take(8) {
        write!(id, "{byte:02x}").ok()?;
    }
    StreamName::parse(&id).ok()
}

impl StorageOptions {
    /// Where a bucket's name is looked up, in words without credentials.
    pub(crate) fn endpoint(&self) -> String {
        let is_place = |name: &str| name.contains("endpoint") || name.ends_with("account_name");
        let place = self.0.iter().find(|(name, _)| is_place(name)).map(|(_, value)| value.as_str());
        let place = place.unwrap_or("its provider").split('?').next().unwrap_or_default();
        place
            .rsplit(['@'])
            .next()
            .unwrap_or_default()
            .rsplit("://")
            .next()
            .unwrap_or_default()
            .trim_end_matches('/')
            .into()
    }
}

impl Storages {
    pub(super) fn new(cluster: Cluster) -> Self {
        Self { cluster, read: Mutex::default() }
    }

    pub(super) fn all(&self, config: &Arc<Tree>) -> Arc<Vec<Remembered>> {
        let (view, mut read) = (self.cluster.view().borrow().clone(), self.read.lock());
        let stored: Vec<_> = view.shared_below(PREFIX).map(|(_, json)| json.clone()).collect();
        let is_same = |(old, new): (&Bytes, &Bytes)| old.as_ptr() == new.as_ptr() || old == new;
        let is_known =
            read.stored.len() == stored.len() && read.stored.iter().zip(&stored).all(is_same);
        if !is_known || !Arc::ptr_eq(&read.config, config) {
            *read =
                Read { stored, config: Arc::clone(config), all: self.read(&view, config).into() };
        }
        Arc::clone(&read.all)
    }

    fn read(&self, view: &View, config: &Tree) -> Vec<Remembered> {
        let open = |(id, Entry { to, label, streams, access }): (StreamName, Entry)| {
            let options = match access {
                Access::Stored(options) => {
                    let (to, options) = (Some(to.clone()), StorageOptions(options));
                    let rule = Record { to, options, ..Record::default() };
                    crate::reach::check(&rule, config).is_ok().then_some(rule.options)
                }
                Access::File(sealed) => {
                    let json = self.cluster.unseal(&sealed);
                    json.and_then(|json| serde_json::from_slice(&json).ok()).map(StorageOptions)
                }
            };
            Remembered {
                id,
                to: label.unwrap_or_else(|| to.clone()),
                location: to,
                streams,
                options,
            }
        };
        ENTRIES.readable(view).into_iter().map(open).collect()
    }

    /// On an origin.
    pub(crate) async fn remember(&self, rule: &Record, is_stored: bool) -> Result<(), ChangeError> {
        let to = rule.to.clone().unwrap_or_default();
        let sealed = || self.cluster.seal(&serde_json::to_vec(&rule.options.0).ok()?);
        let access = match is_stored {
            true => Some(Access::Stored(rule.options.0.clone())),
            false => sealed().map(|sealed| Access::File(sealed.into())),
        };
        let (Some(id), Some(access)) = (id_of(&to), access) else { return Ok(()) };
        let add = |entry: &mut Option<Entry>| {
            let mut streams = entry.take().map(|entry| entry.streams).unwrap_or_default();
            streams.retain(|pattern| !rule.streams.contains(pattern));
            streams.extend(rule.streams.iter().cloned());
            *entry = Some(Entry { to: to.clone(), label: None, streams, access: access.clone() });
        };
        ENTRIES.change(&self.cluster, &id, add).await
    }

    /// Keeps a storage under a name of its own, because its `to` now leads elsewhere.
    pub(crate) async fn set_apart(
        &self,
        storage: &Remembered,
        endpoint: &str,
    ) -> Result<(), ChangeError> {
        let label = format!("{} at {endpoint}", storage.to);
        let entry = ENTRIES.get(&self.cluster.view().borrow(), &storage.id)?;
        if let (Some(id), Some(entry)) = (id_of(&label), entry) {
            let labelled = Entry { label: Some(label), ..entry };
            ENTRIES.change(&self.cluster, &id, |entry| *entry = Some(labelled.clone())).await?;
        }
        self.forget(&storage.id).await.map(drop)
    }

    /// Returns whether it was remembered.
    pub(crate) async fn forget(&self, id: &StreamName) -> Result<bool, ChangeError> {
        ENTRIES.change(&self.cluster, id, |entry| entry.take().is_some()).await
    }
}
