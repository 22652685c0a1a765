//! Lets one origin at a time order a list of names, and tells all nodes its challenges.

use anyhow::{Context as _, ensure};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::store::all_called;
use super::{AcmeOptions, Store};
use crate::order::Challenge;

pub(super) const ENTRY: &str = "turn";

/// Which node may order, and its pending challenges. Times are Unix seconds.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Turn {
    pub(super) node: u64,
    /// Until then the other origins wait, unless `node` is dead.
    pub(super) until: i64,
    pub(super) challenges: Vec<Challenge>,
    /// The end of the issuer's `Retry-After`, which binds every origin, also after a restart.
    #[serde(default)]
    pub(super) not_before: i64,
    /// Why the last order has failed.
    #[serde(default)]
    pub(super) failure: Option<String>,
}

impl Turn {
    pub(super) fn read(stored: Option<&Bytes>) -> anyhow::Result<Self> {
        let Some(bytes) = stored else { return Ok(Self::default()) };
        serde_json::from_slice(bytes).context("the stored turn to order is unreadable")
    }

    /// Stores this turn, unless the present one forbids it.
    pub(super) async fn take(
        self,
        store: &dyn Store,
        options: &AcmeOptions,
        now: i64,
    ) -> anyhow::Result<()> {
        let entry = options.entry(ENTRY);
        let stored = store.get(&entry);
        let present = Self::read(stored.as_ref())?;
        ensure!(now >= present.not_before, "the issuer has asked to wait");
        let is_taken =
            present.node != self.node && present.until > now && store.is_alive(present.node);
        let own = serde_json::to_vec(&self)?;
        ensure!(
            !is_taken && store.replace(&entry, stored, own.into()).await?,
            "another origin is ordering"
        );
        Ok(())
    }
}

/// An unreadable turn has none; the origins log it.
pub(super) fn all_challenges(store: &dyn Store) -> Vec<Challenge> {
    let turns = all_called(store, ENTRY).into_iter();
    turns.flat_map(|(_, turn)| Turn::read(Some(&turn)).unwrap_or_default().challenges).collect()
}
