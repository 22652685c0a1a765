//! One origin's turn: orders all names, and if some fail, the others by themselves.

use std::sync::OnceLock;
use std::time::Duration;

use anyhow::{Context as _, bail};
use instant_acme::Account;
use tokio::time::sleep;

use super::account::Issuer;
use super::turn::{self, Turn};
use super::{Acme, stock};
use crate::certificates::Certificate;
use crate::order::{Challenge, NotValidated, Order, Wanted};

/// Time for the challenges to reach every node, also a relay that is reconnecting.
pub(super) const REPLICATION_DELAY: Duration = Duration::from_secs(2);
pub(super) const ORDER_TIMEOUT: Duration = Duration::from_secs(300);

pub(super) struct Ordering<'a> {
    acme: &'a Acme,
    node: u64,
    issuer: Issuer<'a>,
    partial_due_at: OnceLock<i64>,
}

impl<'a> Ordering<'a> {
    pub(super) fn new(acme: &'a Acme, node: u64) -> Self {
        Self { acme, node, issuer: acme.issuer(), partial_due_at: OnceLock::new() }
    }

    /// How long the issuer has asked to wait.
    pub(super) fn asked_wait(&self) -> Duration {
        self.issuer.asked_wait()
    }

    /// When the certificate for only some of the names is due, if there is one.
    pub(super) fn partial_due_at(&self) -> Option<i64> {
        self.partial_due_at.get().copied()
    }

    /// Claims or prolongs the right to order, and publishes `challenges`.
    pub(super) async fn hold_turn(&self, challenges: Vec<Challenge>) -> anyhow::Result<()> {
        let Acme { store, options, .. } = self.acme;
        let now = self.acme.now();
        let until = now.saturating_add_unsigned(ORDER_TIMEOUT.as_secs());
        let Turn { failure, .. } = Turn::read(store.get(&options.entry(turn::ENTRY)).as_ref())?;
        let turn = Turn { node: self.node, until, challenges, not_before: 0, failure };
        turn.take(&**store, options, now).await
    }

    /// It is an error also if only some of the names fail.
    pub(super) async fn renew(&self) -> anyhow::Result<()> {
        let Acme { store, options, stock, .. } = self.acme;
        let entry = options.entry(stock::ENTRY);
        if !stock.is_current(&entry, store.get(&entry).as_ref()) {
            // Another origin has just renewed it.
            return Ok(());
        }
        let account = self.issuer.account().await?;
        let Err(error) = self.obtain(&account, &options.domains).await else { return Ok(()) };
        let failure = error.downcast::<NotValidated>()?;
        let due_at = self.obtain_others(&account, &failure.names).await;
        match due_at {
            Ok(Some(due_at)) => drop(self.partial_due_at.set(due_at)),
            Ok(None) => {}
            // The next attempt comes as soon as for any such failure.
            Err(error) => bail!("{failure}; the other names have failed too: {error:#}"),
        }
        bail!(failure)
    }

    /// Makes sure of a certificate without the `failed` names, and returns when that is due. `None` if no
    /// name is left.
    async fn obtain_others(
        &self,
        account: &Account,
        failed: &[String],
    ) -> anyhow::Result<Option<i64>> {
        let Acme { options, stock, schedule, .. } = self.acme;
        let (mut names, mut failed) = (options.domains.clone(), failed.to_vec());
        loop {
            let count = names.len();
            names.retain(|name| !failed.contains(name));
            if names.is_empty() || names.len() == count {
                return Ok(None);
            }
            let known = stock.at(&options.entry_for(&names, stock::ENTRY));
            let due_at = known.map(|certificate| schedule.due_at(&certificate));
            if due_at.is_some_and(|at| at > self.acme.now()) {
                return Ok(due_at);
            }
            match self.obtain(account, &names).await {
                Ok(certificate) => return Ok(Some(schedule.due_at(&certificate))),
                Err(error) => failed = error.downcast::<NotValidated>()?.names,
            }
        }
    }

    /// Orders and stores a certificate for `names`, by one kind of challenge after another.
    async fn obtain(&self, account: &Account, names: &[String]) -> anyhow::Result<Certificate> {
        let Acme { store, options, stock, .. } = self.acme;
        tracing::info!(domains = names.join(", "), "ordering a certificate by ACME");
        let entry = options.entry_for(names, stock::ENTRY);
        let replaces = stock.at(&entry).and_then(|old| old.id());
        let wanted = Wanted { names, profile: options.profile.as_deref(), replaces };
        let mut failures = Vec::new();
        for kind in &options.challenges {
            let ordered = async {
                let order = Order::place(account, &wanted, *kind).await?;
                self.hold_turn(order.challenges.clone()).await?;
                sleep(REPLICATION_DELAY).await;
                order.complete().await
            };
            let pem = match ordered.await {
                Ok(pem) => pem,
                Err(error) => {
                    let failure = error.downcast::<NotValidated>()?;
                    if failure.is_refused {
                        bail!(failure);
                    }
                    failures.push(failure);
                    continue;
                }
            };
            // Once stored, an unusable one would displace the old one and stop all orders.
            let certificate = Certificate::from_pem(pem.as_bytes(), pem.as_bytes())
                .context("the server has issued an unusable certificate")?;
            let old = stock::replaceable(&**store, &entry)?;
            store.replace(&entry, old, pem.into()).await?;
            return Ok(certificate);
        }
        bail!(NotValidated::of_all(&failures))
    }
}
