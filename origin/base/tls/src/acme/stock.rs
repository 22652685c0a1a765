//! The cluster's certificates. Each list of names has its own, so a changed list replaces none.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use anyhow::Context as _;
use bytes::Bytes;

use super::store::all_called;
use super::turn::{self, Turn};
use super::{AcmeOptions, Store};
use crate::certificates::Certificate;

pub(super) const ENTRY: &str = "certificate";
/// Seconds for which another list's values are kept after their end. It covers a wrong clock.
const OUTDATED_AFTER: i64 = 30 * 86_400;

/// The stored certificates by their entries' names.
#[derive(Default)]
pub(super) struct Stock(BTreeMap<String, Stored>);

struct Stored {
    /// What was last looked at.
    pem: Bytes,
    /// The newest that could be read.
    certificate: Option<Arc<Certificate>>,
}

impl Stock {
    pub(super) fn follow(&mut self, store: &dyn Store, options: &AcmeOptions) {
        let own_entry = options.entry(ENTRY);
        let mut listed = BTreeMap::from_iter(all_called(store, ENTRY));
        listed.extend(store.get(&own_entry).map(|pem| (own_entry, pem)));
        self.0.retain(|entry, _| listed.contains_key(entry));
        for (entry, pem) in listed {
            if self.0.get(&entry).is_some_and(|known| known.pem == pem) {
                continue;
            }
            let certificate = match Certificate::from_pem(&pem, &pem) {
                Ok(certificate) => Some(Arc::new(certificate)),
                Err(error) => {
                    tracing::error!(%error, "cannot use the cluster's certificate");
                    self.0.remove(&entry).and_then(|known| known.certificate)
                }
            };
            self.0.insert(entry, Stored { pem, certificate });
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The certificate for all of this node's names.
    pub(super) fn own(&self, options: &AcmeOptions) -> Option<Arc<Certificate>> {
        self.at(&options.entry(ENTRY))
    }

    pub(super) fn at(&self, entry: &str) -> Option<Arc<Certificate>> {
        self.0.get(entry)?.certificate.clone()
    }

    /// Whether `stored` is what was last looked at.
    pub(super) fn is_current(&self, entry: &str, stored: Option<&Bytes>) -> bool {
        self.0.get(entry).map(|known| &known.pem) == stored
    }

    /// Those with any of this node's names, best first: valid, by this node's issuer, and new.
    pub(super) fn ranked(&self, options: &AcmeOptions, now: i64) -> Vec<Arc<Certificate>> {
        let own_entry = options.entry(ENTRY);
        let mut ranked = Vec::new();
        for (entry, stored) in &self.0 {
            let Some(certificate) = &stored.certificate else { continue };
            let is_own = *entry == own_entry;
            if !is_own && !options.domains.iter().any(|name| certificate.covers(name)) {
                continue;
            }
            let is_by_issuer = is_own || *entry == options.entry_for(&certificate.names, ENTRY);
            let rank = (certificate.not_after > now, is_by_issuer, certificate.not_before, is_own);
            ranked.push((Reverse(rank), Arc::clone(certificate)));
        }
        ranked.sort_by_key(|(rank, _)| *rank);
        ranked.into_iter().map(|(_, certificate)| certificate).collect()
    }

    /// Deletes the certificates and turns of lists that nobody has ordered for long.
    pub(super) async fn remove_outdated(
        &self,
        store: &dyn Store,
        options: &AcmeOptions,
        now: i64,
    ) -> anyhow::Result<()> {
        let (own_entry, limit) = (options.entry(ENTRY), now - OUTDATED_AFTER);
        for (entry, Stored { pem, certificate }) in &self.0 {
            if *entry != own_entry && certificate.as_ref().is_some_and(|it| it.not_after < limit) {
                store.remove(entry, pem.clone()).await?;
            }
        }
        for (entry, stored) in all_called(store, turn::ENTRY) {
            if Turn::read(Some(&stored)).is_ok_and(|turn| turn.until < limit) {
                store.remove(&entry, stored).await?;
            }
        }
        Ok(())
    }
}

/// The stored key and chain, if they may be replaced.
pub(super) fn replaceable(store: &dyn Store, entry: &str) -> anyhow::Result<Option<Bytes>> {
    let stored = store.get(entry);
    if let Some(pem) = &stored {
        Certificate::from_pem(pem, pem).context("the stored certificate is unreadable")?;
    }
    Ok(stored)
}
