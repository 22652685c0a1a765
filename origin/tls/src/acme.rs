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
use instant_acme::{Account, NewAccount};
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
    fn read(stored: Option<&Bytes>) -> Self {
        stored.and_then(|bytes| serde_json::from_slice(bytes).ok()).unwrap_or_default()
    }
}

/// Obtains and renews a certificate.
pub struct Acme {
    options: AcmeOptions,
    store: Arc<dyn Store>,
    client: HttpsClient,
    certificates: Arc<Certificates>,
    /// The stored key and chain that were last looked at.
    installed: Option<Bytes>,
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
        let pending = move || Turn::read(shared.get(&entry).as_ref()).challenges;
        certificates.challenges.get_or_init(|| Box::new(pending));
        let mut acme = Self { options, store, client, certificates, installed: None };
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
                && unix_now() >= next_attempt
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
                next_attempt = unix_now().saturating_add_unsigned(wait.as_secs());
                // The other origins wait as long.
                if let Err(error) = self.take_turn(node, wait, Vec::new()).await {
                    tracing::debug!(%error, "cannot end the ACME turn; it times out");
                }
            }
            sleep(POLL_INTERVAL).await;
            self.install();
        }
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

    /// Whether less than a third of the certificate's lifetime is left.
    fn is_due(&self) -> bool {
        let current = self.certificates.current.load();
        current
            .as_ref()
            .is_none_or(|it| unix_now() >= it.not_after - (it.not_after - it.not_before) / 3)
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
        let turn = Turn::read(stored.as_ref());
        let is_taken =
            turn.node != node && turn.until > unix_now() && self.store.is_alive(turn.node);
        let until = unix_now().saturating_add_unsigned(duration.as_secs());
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
                    return self
                        .store
                        .replace(&entry, self.store.get(&entry), pem.into())
                        .await
                        .map(drop);
                }
                Err(error) if error.is::<NotValidated>() => failures.push(error.to_string()),
                Err(error) => return Err(error),
            }
        }
        bail!(NotValidated::new(&failures))
    }

    /// The cluster's account, created at its first order.
    async fn account(&self) -> anyhow::Result<Account> {
        let builder = || Account::builder_with_http(Box::new(self.client.clone()));
        let entry = self.options.entry("account");
        let stored = self.store.get(&entry);
        if let Some(credentials) = stored.as_ref().and_then(|sealed| self.store.unseal(sealed)) {
            return Ok(builder().from_credentials(serde_json::from_slice(&credentials)?).await?);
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
