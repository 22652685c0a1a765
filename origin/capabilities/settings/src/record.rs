//! How settings are stored: in pages, each a shared value with records one after another.

use bytes::Bytes;
use headwater_cluster::cluster::Cluster;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::SettingsError;

/// The pages' names, followed by a number.
pub(crate) const PAGES: &str = "settings/";
/// 8 MiB. The cluster's other shared values need the rest of its 1,000.
pub(crate) const PAGES_MAX: usize = 128;
/// The newest revision, in decimal. Every change replaces it, so two that were checked against the same
/// entries cannot both succeed.
pub(crate) const REVISION: &str = "settings-revision";

/// Postcard encodes by position: a new shape is a new variant.
#[derive(Serialize, Deserialize)]
enum Versioned<R> {
    First(R),
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Record<'a> {
    pub(crate) section: &'a str,
    pub(crate) id: &'a str,
    /// No two changes have the same.
    pub(crate) revision: u64,
    /// Its `order`, and its first revision.
    pub(crate) rank: (i32, u64),
    /// What relays get, in JSON; empty for nothing.
    pub(crate) public: &'a str,
    /// All values, which only origins can decrypt; empty if `public` has them.
    pub(crate) sealed: &'a [u8],
}

impl<'a> Record<'a> {
    pub(crate) fn encode(&self) -> Vec<u8> {
        // Encoding into memory does not fail.
        postcard::to_vec(&Versioned::First(self)).unwrap_or_default()
    }

    /// The records of a page, each with its bytes.
    pub(crate) fn all_in(mut page: &'a [u8]) -> Option<Vec<(Self, &'a [u8])>> {
        let mut records = Vec::new();
        while !page.is_empty() {
            let (Versioned::First(record), rest) = postcard::take_from_bytes(page).ok()?;
            records.push((record, &page[..page.len() - rest.len()]));
            page = rest;
        }
        Some(records)
    }
}

/// JSON that only origins can read or make.
pub(crate) fn seal(cluster: &Cluster, value: &impl Serialize) -> Result<Bytes, SettingsError> {
    let sealed = serde_json::to_vec(value).ok().and_then(|json| cluster.seal(&json));
    sealed.ok_or_else(|| {
        SettingsError::Unavailable("this node cannot encrypt with the cluster's key".into())
    })
}

pub(crate) fn unseal<T: DeserializeOwned>(cluster: &Cluster, sealed: &[u8]) -> Option<T> {
    serde_json::from_slice(&cluster.unseal(sealed)?).ok()
}
