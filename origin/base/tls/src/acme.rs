//! Keeps a certificate from an ACME server valid. One origin orders it; every node answers the
//! challenges and uses the result.

mod account;
mod options;
mod ordering;
mod schedule;
mod stock;
mod store;
mod turn;

use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use instant_acme::HttpClient;
use tokio::time::{sleep, timeout};

use self::account::Issuer;
pub use self::options::{AcmeOptions, ExternalAccount};
use self::ordering::{ORDER_TIMEOUT, Ordering};
use self::schedule::{Retries, Schedule};
use self::stock::Stock;
pub use self::store::Store;
use self::turn::Turn;
use crate::certificates::{Certificates, Stored, unix_now};
use crate::client::HttpsClient;
use crate::order::NotValidated;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Seconds between log lines about the same unreadable value.
const REPORT_INTERVAL: i64 = 600;

/// Obtains and renews a certificate.
pub struct Acme {
    options: AcmeOptions,
    store: Arc<dyn Store>,
    /// Makes a client for the ACME server.
    client: Box<dyn Fn() -> Box<dyn HttpClient> + Send + Sync>,
    /// Gives the time in Unix seconds.
    clock: Box<dyn Fn() -> i64 + Send + Sync>,
    certificates: Arc<Certificates>,
    stock: Stock,
    schedule: Schedule,
    retries: Retries,
    /// Before this Unix second, an unreadable value is not logged again.
    next_report: i64,
}

impl Certificates {
    /// Answers the challenges of all orders in the cluster, whatever this node's own names are.
    #[doc(hidden)]
    pub fn answer_challenges_in(&self, store: Arc<dyn Store>) {
        self.challenges.get_or_init(|| Box::new(move || turn::all_challenges(&*store)));
    }
}

impl Acme {
    /// Puts the stored certificates, if there are any, into `certificates`.
    #[must_use]
    pub fn new(
        options: AcmeOptions,
        store: Arc<dyn Store>,
        client: HttpsClient,
        certificates: Arc<Certificates>,
    ) -> Self {
        let (shared, own_turn) = (Arc::clone(&store), options.entry(turn::ENTRY));
        let pending = move || {
            // A store that cannot list its values still has this one.
            let own = Turn::read(shared.get(&own_turn).as_ref()).unwrap_or_default();
            [turn::all_challenges(&*shared), own.challenges].concat()
        };
        certificates.challenges.get_or_init(|| Box::new(pending));
        let (shared, wanted) = (Arc::clone(&store), options.clone());
        let stored: Stored = Box::new(move || {
            let mut stock = Stock::default();
            stock.follow(&*shared, &wanted);
            stock.ranked(&wanted, unix_now())
        });
        certificates.stored.store(Some(Arc::new(stored)));
        let mut acme = Self {
            options,
            store,
            client: Box::new(move || Box::new(client.clone())),
            clock: Box::new(unix_now),
            certificates,
            stock: Stock::default(),
            schedule: Schedule::default(),
            retries: Retries::default(),
            next_report: 0,
        };
        acme.install();
        acme
    }

    /// Follows the stored certificates, and renews this node's when it is due. Never returns.
    pub async fn run(mut self) {
        if self.certificates.is_empty() {
            let domains = self.options.domains.join(", ");
            tracing::info!(
                domains,
                "HTTPS starts once an origin with the same [http.tls.acme] has a certificate"
            );
        }
        loop {
            if let Some(node) = self.store.writer() {
                Box::pin(self.follow_advice()).await;
                Box::pin(self.order_if_due(node)).await;
            }
            sleep(POLL_INTERVAL).await;
            self.install();
        }
    }

    fn now(&self) -> i64 {
        (self.clock)()
    }

    fn issuer(&self) -> Issuer<'_> {
        Issuer::new(&self.options, &*self.store, &*self.client)
    }

    fn install(&mut self) {
        self.stock.follow(&*self.store, &self.options);
        let ranked = self.stock.ranked(&self.options, self.now());
        self.certificates.present(ranked, &self.options.domains);
        if !self.stock.is_empty() {
            self.certificates.stored.store(None);
        }
        let turn = self.store.get(&self.options.entry(turn::ENTRY));
        let failure =
            Turn::read(turn.as_ref()).map_or_else(|it| Some(it.to_string()), |it| it.failure);
        self.certificates.set_failure(failure);
    }

    /// Asks the issuer when it wants the certificate renewed (RFC 9773).
    async fn follow_advice(&mut self) {
        let Some(certificate) = self.stock.own(&self.options) else { return };
        if self.schedule.needs_advice(&certificate, self.now()) {
            let advice = self.issuer().advice_on(&certificate).await;
            self.schedule.take_advice(&certificate, advice, self.now());
        }
    }

    async fn order_if_due(&mut self, node: u64) {
        let own = self.stock.own(&self.options);
        let is_due = own.is_none_or(|it| self.now() >= self.schedule.due_at(&it));
        if !is_due || !self.retries.allows(self.now()) || !self.may_order() {
            return;
        }
        let ordering = Ordering::new(self, node);
        // Without a quorum there is no turn to take.
        if ordering.hold_turn(Vec::new()).await.is_err() {
            return;
        }
        let renewed = timeout(ORDER_TIMEOUT, ordering.renew()).await;
        let renewed = renewed.context("the server is too slow").flatten();
        let (asked_wait, partial_due_at) = (ordering.asked_wait(), ordering.partial_due_at());
        let result = if renewed.is_ok() { "ok" } else { "failed" };
        metrics::counter!("headwater_tls_acme_orders_total", "result" => result).increment(1);
        let now = self.now();
        let mut ended = Turn { node, until: now, ..Turn::default() };
        match renewed {
            Ok(()) => self.retries = Retries::default(),
            Err(error) => {
                ended.not_before = now.saturating_add_unsigned(asked_wait.as_secs());
                let retry_at = self.retries.fail(error.is::<NotValidated>(), partial_due_at, now);
                // The other origins wait as long.
                ended.until = retry_at.max(ended.not_before);
                let (error, retry_seconds) = (format!("{error:#}"), ended.until - now);
                tracing::error!(error, retry_seconds, "cannot obtain a certificate by ACME");
                ended.failure = Some(error);
            }
        }
        self.retries.wait_until(ended.until);
        if let Err(error) = ended.take(&*self.store, &self.options, now).await {
            tracing::debug!(%error, "cannot end the ACME turn; it times out");
        }
        if let Err(error) = self.stock.remove_outdated(&*self.store, &self.options, now).await {
            tracing::debug!(%error, "cannot remove expired certificates before the next order");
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
                 release on all origins, or restore a backup"
            );
        }
        false
    }

    fn check_stored(&self) -> anyhow::Result<()> {
        Turn::read(self.store.get(&self.options.entry(turn::ENTRY)).as_ref())?;
        stock::replaceable(&*self.store, &self.options.entry(stock::ENTRY))?;
        self.issuer().stored_account().map(drop)
    }
}

#[cfg(test)]
mod tests;
