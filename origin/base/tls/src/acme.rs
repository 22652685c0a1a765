//! Keeps a certificate from an ACME server valid. One origin orders it; every node answers the
//! challenges and uses the result.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use async_trait::async_trait;
use aws_lc_rs::digest::{SHA256, digest};
use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use bytes::Bytes;
use instant_acme::{Account, AccountCredentials, HttpClient, NewAccount};
use serde::{Deserialize, Serialize};
use tokio::time::{sleep, timeout};

use crate::certificates::{Certificate, Certificates, unix_now};
use crate::client::HttpsClient;
use crate::order::{Challenge, ChallengeKind, NotValidated, Order};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Time for the challenges to reach every node, also a relay that is reconnecting.
const REPLICATION_DELAY: Duration = Duration::from_secs(2);
const ORDER_TIMEOUT: Duration = Duration::from_secs(300);
/// Pauses after a failure, doubling from the first to the last.
const RETRY_FIRST: Duration = Duration::from_secs(2);
const RETRY_LAST: Duration = Duration::from_secs(3_600);
/// Let's Encrypt allows five failed validations per hour, and an attempt makes two.
const RETRY_VALIDATION: Duration = Duration::from_secs(1_800);
/// Seconds between log lines about the same unreadable value.
const REPORT_INTERVAL: i64 = 600;

/// Named values that all nodes of a cluster share and keep.
#[async_trait]
pub trait Store: Send + Sync + 'static {
    /// The value, as far as this node knows.
    fn get(&self, name: &str) -> Option<Bytes>;

    /// Sets the value if it is still `old`; false if it is not.
    async fn replace(&self, name: &str, old: Option<Bytes>, new: Bytes) -> anyhow::Result<bool>;

    /// Encrypts a value so that only origins can read it.
    fn seal(&self, plain: &[u8]) -> Option<Bytes>;

    /// Reverses [`Self::seal`].
    fn unseal(&self, sealed: &[u8]) -> Option<Vec<u8>>;

    /// This node's id if it can write; `None` on a relay.
    fn writer(&self) -> Option<u64>;

    /// Whether a node is alive.
    fn is_alive(&self, node: u64) -> bool;
}

/// `[http.tls.acme]`
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct AcmeOptions {
    /// The names in the certificate.
    pub domains: Vec<String>,
    /// The URL of the server's directory.
    pub directory: String,
    /// The account's contact.
    pub email: Option<String>,
    /// The challenges to try, in order.
    pub challenges: Vec<ChallengeKind>,
}

impl AcmeOptions {
    /// Options that try both challenges.
    #[must_use]
    pub fn new(domains: &[String], directory: String) -> Self {
        let mut domains: Vec<_> = domains.iter().map(|it| it.to_ascii_lowercase()).collect();
        domains.sort();
        domains.dedup();
        let challenges = vec![ChallengeKind::TlsAlpn01, ChallengeKind::Http01];
        Self { domains, directory, email: None, challenges }
    }

    /// The store's name for `what`. Nodes with the same domains and server share it.
    fn entry(&self, what: &str) -> String {
        let hash =
            digest(&SHA256, format!("{} {}", self.directory, self.domains.join(" ")).as_bytes());
        format!("acme/{}/{what}", BASE64_URL_SAFE_NO_PAD.encode(hash))
    }
}

/// Which node may order, and its pending challenges.
#[derive(Default, Serialize, Deserialize)]
struct Turn {
    node: u64,
    /// Unix seconds.
    until: i64,
    challenges: Vec<Challenge>,
}

impl Turn {
    fn read(stored: Option<&Bytes>) -> anyhow::Result<Self> {
        let Some(bytes) = stored else { return Ok(Self::default()) };
        serde_json::from_slice(bytes).context("the stored turn to order is unreadable")
    }
}

/// Obtains and renews a certificate.
pub struct Acme {
    options: AcmeOptions,
    store: Arc<dyn Store>,
    /// Makes a client for the ACME server.
    client: Box<dyn Fn() -> Box<dyn HttpClient> + Send + Sync>,
    /// Gives the time in Unix seconds.
    clock: Box<dyn Fn() -> i64 + Send + Sync>,
    certificates: Arc<Certificates>,
    /// The stored key and chain that were last looked at.
    installed: Option<Bytes>,
    /// Before this Unix second, an unreadable value is not logged again.
    next_report: i64,
}

impl Acme {
    /// Puts the stored certificate, if there is one, into `certificates`.
    #[must_use]
    pub fn new(
        options: AcmeOptions,
        store: Arc<dyn Store>,
        client: HttpsClient,
        certificates: Arc<Certificates>,
    ) -> Self {
        let (shared, entry) = (Arc::clone(&store), options.entry("turn"));
        // An unreadable turn answers no challenge; the origins log it.
        let pending =
            move || Turn::read(shared.get(&entry).as_ref()).unwrap_or_default().challenges;
        certificates.challenges.get_or_init(|| Box::new(pending));
        let mut acme = Self {
            options,
            store,
            client: Box::new(move || Box::new(client.clone())),
            clock: Box::new(unix_now),
            certificates,
            installed: None,
            next_report: 0,
        };
        acme.install();
        acme
    }

    /// Follows the stored certificate, and renews it when it is due. Never returns.
    pub async fn run(mut self) {
        if self.installed.is_none() {
            let domains = self.options.domains.join(", ");
            tracing::info!(
                domains,
                "HTTPS starts once an origin with the same [http.tls.acme] has a certificate"
            );
        }
        let (mut pause, mut next_attempt) = (RETRY_FIRST, 0);
        loop {
            if let Some(node) = self.store.writer()
                && self.is_due()
                && self.now() >= next_attempt
                && self.may_order()
                // Without a quorum there is no turn to take.
                && self.take_turn(node, ORDER_TIMEOUT, Vec::new()).await.is_ok()
            {
                let renewed = timeout(ORDER_TIMEOUT, Box::pin(self.renew(node))).await;
                let renewed = renewed.context("the server is too slow").flatten();
                let result = if renewed.is_ok() { "ok" } else { "failed" };
                metrics::counter!("headwater_tls_acme_orders_total", "result" => result)
                    .increment(1);
                let wait = match renewed {
                    Ok(()) => {
                        pause = RETRY_FIRST;
                        Duration::ZERO
                    }
                    Err(error) => {
                        let wait = if error.is::<NotValidated>() {
                            pause.max(RETRY_VALIDATION)
                        } else {
                            pause
                        };
                        let (error, retry_seconds) = (format!("{error:#}"), wait.as_secs());
                        tracing::error!(
                            error,
                            retry_seconds,
                            "cannot obtain a certificate by ACME"
                        );
                        pause = RETRY_LAST.min(pause * 2);
                        wait
                    }
                };
                next_attempt = self.now().saturating_add_unsigned(wait.as_secs());
                // The other origins wait as long.
                if let Err(error) = self.take_turn(node, wait, Vec::new()).await {
                    tracing::debug!(%error, "cannot end the ACME turn; it times out");
                }
            }
            sleep(POLL_INTERVAL).await;
            self.install();
        }
    }

    fn now(&self) -> i64 {
        (self.clock)()
    }

    fn install(&mut self) {
        let stored = self.store.get(&self.options.entry("certificate"));
        if let Some(pem) = stored.filter(|pem| self.installed.as_ref() != Some(pem)) {
            match Certificate::from_pem(&pem, &pem) {
                Ok(certificate) => self.certificates.replace(certificate),
                Err(error) => tracing::error!(%error, "cannot use the cluster's certificate"),
            }
            self.installed = Some(pem);
        }
    }

    /// Whether all that an order would replace can be read. If not, it says so in the log.
    fn may_order(&mut self) -> bool {
        let Err(error) = self.check_stored() else { return true };
        if self.now() >= self.next_report {
            self.next_report = self.now() + REPORT_INTERVAL;
            metrics::counter!("headwater_tls_acme_orders_total", "result" => "failed").increment(1);
            tracing::error!(
                error = format!("{error:#}"),
                "cannot read the cluster's ACME state, so no certificate is ordered: run the same \
                 release on all origins, restore a backup, or change `domains` to start anew"
            );
        }
        false
    }

    fn check_stored(&self) -> anyhow::Result<()> {
        Turn::read(self.store.get(&self.options.entry("turn")).as_ref())?;
        self.stored_certificate()?;
        self.read_account(self.store.get(&self.options.entry("account")).as_ref()).map(drop)
    }

    /// The stored key and chain, if they may be replaced.
    fn stored_certificate(&self) -> anyhow::Result<Option<Bytes>> {
        let stored = self.store.get(&self.options.entry("certificate"));
        if let Some(pem) = &stored {
            Certificate::from_pem(pem, pem).context("the stored certificate is unreadable")?;
        }
        Ok(stored)
    }

    fn read_account(&self, stored: Option<&Bytes>) -> anyhow::Result<Option<AccountCredentials>> {
        let Some(sealed) = stored else { return Ok(None) };
        let json = self.store.unseal(sealed).context("cannot decrypt the stored account")?;
        // The parser's errors may quote the key.
        serde_json::from_slice(&json).map(Some).ok().context("the stored account is unreadable")
    }

    /// Whether less than a third of the certificate's lifetime is left.
    fn is_due(&self) -> bool {
        let current = self.certificates.current.load();
        current
            .as_ref()
            .is_none_or(|it| self.now() >= it.not_after - (it.not_after - it.not_before) / 3)
    }

    /// Claims or prolongs the right to order, and publishes `challenges`.
    async fn take_turn(
        &self,
        node: u64,
        duration: Duration,
        challenges: Vec<Challenge>,
    ) -> anyhow::Result<()> {
        let entry = self.options.entry("turn");
        let stored = self.store.get(&entry);
        let turn = Turn::read(stored.as_ref())?;
        let is_taken =
            turn.node != node && turn.until > self.now() && self.store.is_alive(turn.node);
        let until = self.now().saturating_add_unsigned(duration.as_secs());
        let own = serde_json::to_vec(&Turn { node, until, challenges })?;
        ensure!(
            !is_taken && self.store.replace(&entry, stored, own.into()).await?,
            "another origin is ordering"
        );
        Ok(())
    }

    async fn renew(&self, node: u64) -> anyhow::Result<()> {
        let entry = self.options.entry("certificate");
        if self.store.get(&entry) != self.installed {
            // Another origin has just renewed it.
            return Ok(());
        }
        tracing::info!(domains = self.options.domains.join(", "), "ordering a certificate by ACME");
        let account = self.account().await?;
        let mut failures = Vec::new();
        for kind in &self.options.challenges {
            let ordered = async {
                let order = Order::place(&account, &self.options.domains, *kind).await?;
                self.take_turn(node, ORDER_TIMEOUT, order.challenges.clone()).await?;
                sleep(REPLICATION_DELAY).await;
                order.complete().await
            };
            match ordered.await {
                Ok(pem) => {
                    // Once stored, an unusable one would displace the old one and stop all orders.
                    Certificate::from_pem(pem.as_bytes(), pem.as_bytes())
                        .context("the server has issued an unusable certificate")?;
                    let old = self.stored_certificate()?;
                    return self.store.replace(&entry, old, pem.into()).await.map(drop);
                }
                Err(error) if error.is::<NotValidated>() => failures.push(error.to_string()),
                Err(error) => return Err(error),
            }
        }
        bail!(NotValidated::new(&failures))
    }

    /// The cluster's account, created at its first order.
    async fn account(&self) -> anyhow::Result<Account> {
        let builder = || Account::builder_with_http((self.client)());
        let entry = self.options.entry("account");
        let stored = self.store.get(&entry);
        if let Some(credentials) = self.read_account(stored.as_ref())? {
            return Ok(builder().from_credentials(credentials).await?);
        }
        let contact = self.options.email.as_ref().map(|email| format!("mailto:{email}"));
        let contact = contact.as_deref();
        let new = NewAccount {
            contact: contact.as_slice(),
            terms_of_service_agreed: true,
            only_return_existing: false,
        };
        let (account, credentials) =
            builder().create(&new, self.options.directory.clone(), None).await?;
        let sealed = self.store.seal(&serde_json::to_vec(&credentials)?);
        self.store
            .replace(&entry, stored, sealed.context("cannot encrypt the account's key")?)
            .await?;
        Ok(account)
    }
}

#[cfg(test)]
mod tests;
