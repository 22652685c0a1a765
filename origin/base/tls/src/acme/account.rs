//! The cluster's account at an issuer, and what the issuer says about time.
#![allow(clippy::disallowed_methods, reason = "driver: reads the clock")]

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime};

use anyhow::Context as _;
use bytes::Bytes;
use http::header::RETRY_AFTER;
use http::{HeaderMap, Request};
use instant_acme::{
    Account, AccountBuilder, AccountCredentials, BodyWrapper, BytesResponse, ExternalAccountKey,
    HttpClient, NewAccount,
};

use super::schedule::Advice;
use super::{AcmeOptions, Store};
use crate::certificates::Certificate;

pub(super) const ENTRY: &str = "account";
const ADVICE_TIMEOUT: Duration = Duration::from_secs(15);
/// The longest window of Let's Encrypt's rate limits.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(7 * 86_400);

type NewClient = dyn Fn() -> Box<dyn HttpClient> + Send + Sync;

/// One series of requests to the issuer.
pub(super) struct Issuer<'a> {
    options: &'a AcmeOptions,
    store: &'a dyn Store,
    client: &'a NewClient,
    /// The longest `Retry-After` of a refusal, in seconds.
    asked_wait: Arc<AtomicU64>,
}

impl<'a> Issuer<'a> {
    pub(super) fn new(
        options: &'a AcmeOptions,
        store: &'a dyn Store,
        client: &'a NewClient,
    ) -> Self {
        Self { options, store, client, asked_wait: Arc::default() }
    }

    pub(super) fn asked_wait(&self) -> Duration {
        Duration::from_secs(self.asked_wait.load(Ordering::Relaxed)).min(RETRY_AFTER_MAX)
    }

    /// One for all lists of names: an external account's key may work only once.
    fn entry(&self) -> String {
        self.options.entry_for(&[], ENTRY)
    }

    /// Older releases kept an account for each list of names.
    pub(super) fn stored_account(&self) -> anyhow::Result<Option<AccountCredentials>> {
        let sealed = self.store.get(&self.entry());
        let Some(sealed) = sealed.or_else(|| self.store.get(&self.options.entry(ENTRY))) else {
            return Ok(None);
        };
        let json = self.store.unseal(&sealed).context("cannot decrypt the stored account")?;
        // The parser's errors may quote the key.
        serde_json::from_slice(&json).map(Some).ok().context("the stored account is unreadable")
    }

    fn builder(&self) -> AccountBuilder {
        let client =
            NotingClient { inner: (self.client)(), asked_wait: Arc::clone(&self.asked_wait) };
        Account::builder_with_http(Box::new(client))
    }

    /// The cluster's account, created at its first order.
    pub(super) async fn account(&self) -> anyhow::Result<Account> {
        if let Some(credentials) = self.stored_account()? {
            return Ok(self.builder().from_credentials(credentials).await?);
        }
        let contact = self.options.email.as_ref().map(|email| format!("mailto:{email}"));
        let contact = contact.as_deref();
        let new = NewAccount {
            contact: contact.as_slice(),
            terms_of_service_agreed: true,
            only_return_existing: false,
        };
        let external = self.options.external_account.as_ref();
        let binding = external.map(|it| ExternalAccountKey::new(it.id.clone(), &it.key));
        let created = self.builder().create(&new, self.options.directory.clone(), binding.as_ref());
        let (account, credentials) = created.await.map_err(name_missing_binding)?;
        let sealed = self.store.seal(&serde_json::to_vec(&credentials)?);
        let sealed = sealed.context("cannot encrypt the account's key")?;
        self.store.replace(&self.entry(), None, sealed).await?;
        Ok(account)
    }

    /// `None` if the issuer gives none, or does not answer.
    pub(super) async fn advice_on(&self, certificate: &Certificate) -> Option<Advice> {
        let ask = async {
            let id = certificate.id().context("the certificate does not name its issuer's key")?;
            let credentials = self.stored_account()?.context("there is no account")?;
            let account = self.builder().from_credentials(credentials).await?;
            let (info, valid_for) = account.renewal_info(&id).await?;
            let window = info.suggested_window;
            let window = window.start.unix_timestamp()..window.end.unix_timestamp();
            anyhow::Ok(Advice { window, valid_for })
        };
        let advice = tokio::time::timeout(ADVICE_TIMEOUT, ask).await.context("no answer").flatten();
        advice.inspect_err(|error| tracing::debug!(%error, "no renewal information by ACME")).ok()
    }
}

fn name_missing_binding(error: instant_acme::Error) -> anyhow::Error {
    let is_missing = error.to_string().contains("externalAccountRequired");
    let error = anyhow::Error::new(error);
    match is_missing {
        true => error.context("set eab_key_id and eab_hmac_key, which your issuer gives you"),
        false => error,
    }
}

/// Notes the `Retry-After` of refusals, which the ACME library drops.
struct NotingClient {
    inner: Box<dyn HttpClient>,
    asked_wait: Arc<AtomicU64>,
}

impl HttpClient for NotingClient {
    fn request(
        &self,
        request: Request<BodyWrapper<Bytes>>,
    ) -> Pin<Box<dyn Future<Output = Result<BytesResponse, instant_acme::Error>> + Send>> {
        let (sent, asked_wait) = (self.inner.request(request), Arc::clone(&self.asked_wait));
        Box::pin(async move {
            let response = sent.await?;
            if !response.parts.status.is_success()
                && let Some(wait) = retry_after(&response.parts.headers, SystemTime::now())
            {
                asked_wait.fetch_max(wait.as_secs(), Ordering::Relaxed);
            }
            Ok(response)
        })
    }
}

/// The header has seconds or a date (RFC 9110, 10.2.3).
fn retry_after(headers: &HeaderMap, now: SystemTime) -> Option<Duration> {
    let value = headers.get(RETRY_AFTER)?.to_str().ok()?.trim();
    match value.parse() {
        Ok(seconds) => Some(Duration::from_secs(seconds)),
        Err(_) => httpdate::parse_http_date(value).ok()?.duration_since(now).ok(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retry_after_is_read_as_seconds_or_as_a_date() {
        let now = SystemTime::UNIX_EPOCH + Duration::from_secs(60);
        for (value, seconds) in [
            ("120", Some(120)),
            ("Thu, 01 Jan 1970 00:03:00 GMT", Some(120)),
            ("Thu, 01 Jan 1970 00:00:01 GMT", None),
            ("soon", None),
        ] {
            let headers = HeaderMap::from_iter([(RETRY_AFTER, value.parse().unwrap())]);
            assert_eq!(retry_after(&headers, now), seconds.map(Duration::from_secs), "{value}");
        }
    }
}
