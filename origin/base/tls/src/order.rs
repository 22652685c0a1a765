//! One order at an ACME server (RFC 8555), with the challenges `http-01` and `tls-alpn-01`.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, bail};
use aws_lc_rs::digest::{SHA256, digest};
use bytes::Bytes;
use http::Request;
use http_body_util::{BodyExt as _, Full};
use instant_acme::{
    Account, AuthorizationStatus, BodyWrapper, BytesResponse, CertificateIdentifier, ChallengeType,
    HttpClient, Identifier, NewOrder, OrderStatus, Problem, RetryPolicy,
};
use rustls::pki_types::PrivateKeyDer;
use rustls::sign::CertifiedKey;
use serde::{Deserialize, Serialize};

use crate::client::HttpsClient;
use crate::provider;

/// The ALPN id of `tls-alpn-01` (RFC 8737).
pub const ACME_PROTOCOL: &[u8] = b"acme-tls/1";

const POLLING: RetryPolicy = RetryPolicy::new().backoff(1.5).timeout(Duration::from_secs(60));
/// An order fails with its first name. The others get this many more seconds, in all.
const SETTLING_SECONDS: u32 = 30;

/// How the ACME server checks that a domain leads to this cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ChallengeKind {
    /// A request to port 80.
    Http01,
    /// A handshake on port 443.
    TlsAlpn01,
}

/// What every node needs to answer a challenge.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Challenge {
    pub(crate) domain: String,
    pub(crate) token: String,
    pub(crate) key_authorization: String,
}

impl Challenge {
    /// The self-signed certificate that answers `tls-alpn-01`.
    pub(crate) fn certificate(&self) -> anyhow::Result<Arc<CertifiedKey>> {
        let key = rcgen::KeyPair::generate()?;
        let mut params = rcgen::CertificateParams::new([self.domain.clone()])?;
        let hash = digest(&SHA256, self.key_authorization.as_bytes());
        params.custom_extensions.push(rcgen::CustomExtension::new_acme_identifier(hash.as_ref()));
        let certificate = params.self_signed(&key)?.der().clone();
        let key = provider()
            .key_provider
            .load_private_key(PrivateKeyDer::Pkcs8(key.serialize_der().into()))?;
        Ok(Arc::new(CertifiedKey::new(vec![certificate], key)))
    }
}

/// The server could not confirm some names. Servers limit how often that may happen.
#[derive(Debug)]
pub(crate) struct NotValidated {
    text: String,
    /// Empty if the server does not say which.
    pub(crate) names: Vec<String>,
    /// The server takes no order for them, so no other challenge would help.
    pub(crate) is_refused: bool,
}

impl NotValidated {
    /// Sums up the failure of every kind of challenge. Its names are those that failed them all.
    pub(crate) fn of_all(failures: &[Self]) -> Self {
        let remedy = "each domain must lead to [http.tls] listen on port 443, or to [http] listen on port 80";
        let texts: Vec<_> = failures.iter().map(|failure| failure.text.as_str()).collect();
        let mut names = failures.first().map(|first| first.names.clone()).unwrap_or_default();
        names.retain(|name| failures.iter().all(|failure| failure.names.contains(name)));
        Self { text: format!("{}; {remedy}", texts.join("; ")), names, is_refused: false }
    }

    /// `None` unless the refusal of an order is about some of its names, and not about all.
    fn of_refusal(problem: &Problem, wanted: &[String]) -> Option<Self> {
        let text = problem.to_string();
        let words: Vec<_> =
            text.split(|c: char| !c.is_alphanumeric() && !".-".contains(c)).collect();
        let is_named = |name: &&String| {
            let identifier = Some(Identifier::Dns((*name).clone()));
            problem.subproblems.iter().any(|it| it.identifier == identifier)
                || words.iter().any(|word| word.trim_end_matches('.') == *name)
        };
        let names: Vec<_> = wanted.iter().filter(is_named).cloned().collect();
        (1..wanted.len()).contains(&names.len()).then_some(Self { text, names, is_refused: true })
    }
}

impl std::fmt::Display for NotValidated {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.text)
    }
}

/// What an order asks for.
pub(crate) struct Wanted<'a> {
    pub(crate) names: &'a [String],
    pub(crate) profile: Option<&'a str>,
    /// The certificate that it renews, which exempts it from rate limits (RFC 9773, 5).
    pub(crate) replaces: Option<CertificateIdentifier<'static>>,
}

impl Wanted<'_> {
    async fn place(&self, account: &Account) -> Result<instant_acme::Order, instant_acme::Error> {
        let identifiers: Vec<_> = self.names.iter().cloned().map(Identifier::Dns).collect();
        let new_order = || match self.profile {
            Some(profile) => NewOrder::new(&identifiers).profile(profile),
            None => NewOrder::new(&identifiers),
        };
        if let Some(old) = self.replaces.clone() {
            match account.new_order(&new_order().replaces(old)).await {
                Err(instant_acme::Error::Api(problem)) if asks_to_wait(&problem) => {
                    return Err(problem.into());
                }
                // It may be another account's, or an earlier order may have claimed it.
                Err(error) => {
                    tracing::debug!(%error, "ordering without naming the old certificate")
                }
                placed => return placed,
            }
        }
        account.new_order(&new_order()).await
    }
}

fn asks_to_wait(problem: &Problem) -> bool {
    let is_limited = problem.r#type.as_ref().is_some_and(|kind| kind.ends_with("rateLimited"));
    is_limited || matches!(problem.status, Some(429 | 503))
}

/// An order whose challenges have yet to be answered.
pub(crate) struct Order {
    order: instant_acme::Order,
    kind: ChallengeType,
    pub(crate) challenges: Vec<Challenge>,
}

impl Order {
    pub(crate) async fn place(
        account: &Account,
        wanted: &Wanted<'_>,
        kind: ChallengeKind,
    ) -> anyhow::Result<Self> {
        let kind = match kind {
            ChallengeKind::Http01 => ChallengeType::Http01,
            ChallengeKind::TlsAlpn01 => ChallengeType::TlsAlpn01,
        };
        let mut order = match wanted.place(account).await {
            Ok(order) => order,
            Err(instant_acme::Error::Api(problem)) => {
                match NotValidated::of_refusal(&problem, wanted.names) {
                    Some(failure) => bail!(failure),
                    None => bail!(problem),
                }
            }
            Err(error) => bail!(error),
        };
        let mut challenges = Vec::new();
        let mut authorizations = order.authorizations();
        while let Some(authorization) = authorizations.next().await {
            let mut authorization = authorization?;
            if authorization.status != AuthorizationStatus::Pending {
                continue;
            }
            let Some(challenge) = authorization.challenge(kind.clone()) else {
                let text = format!("the server does not offer {kind:?}");
                bail!(NotValidated { text, names: wanted.names.to_vec(), is_refused: false });
            };
            challenges.push(Challenge {
                domain: challenge.identifier().to_string(),
                token: challenge.token.clone(),
                key_authorization: challenge.key_authorization().as_str().to_owned(),
            });
        }
        Ok(Self { order, kind, challenges })
    }

    /// Lets the server validate, and returns the new key and chain in PEM.
    pub(crate) async fn complete(mut self) -> anyhow::Result<String> {
        let mut authorizations = self.order.authorizations();
        while let Some(authorization) = authorizations.next().await {
            let mut authorization = authorization?;
            if authorization.status == AuthorizationStatus::Pending {
                let challenge = authorization.challenge(self.kind.clone());
                challenge.context("the challenge is gone")?.set_ready().await?;
            }
        }
        match self.order.poll_ready(&POLLING).await {
            Ok(OrderStatus::Ready) => {}
            Err(instant_acme::Error::Api(problem)) if asks_to_wait(&problem) => bail!(problem),
            Ok(_) | Err(instant_acme::Error::Api(_) | instant_acme::Error::Timeout(_)) => {
                bail!(self.failure().await?)
            }
            Err(error) => return Err(error.into()),
        }
        let key = self.order.finalize().await?;
        Ok(key + &self.order.poll_certificate(&POLLING).await?)
    }

    /// Which names have failed, and what the server says about them.
    async fn failure(&mut self) -> anyhow::Result<NotValidated> {
        let (mut names, mut complaints) = (Vec::new(), Vec::new());
        let mut seconds_left = SETTLING_SECONDS;
        let mut authorizations = self.order.authorizations();
        while let Some(authorization) = authorizations.next().await {
            let mut authorization = authorization?;
            while authorization.refresh().await?.status == AuthorizationStatus::Pending
                && seconds_left > 0
            {
                seconds_left -= 1;
                tokio::time::sleep(Duration::from_secs(1)).await;
            }
            if authorization.status == AuthorizationStatus::Valid {
                continue;
            }
            let name = authorization.identifier().to_string();
            let error = authorization.challenges.iter().find_map(|it| it.error.as_ref());
            let cause = error.map_or_else(|| "no result".to_owned(), ToString::to_string);
            complaints.push(format!("{name}: {cause}"));
            names.push(name);
        }
        let text = format!("{:?} failed for {}", self.kind, complaints.join("; "));
        Ok(NotValidated { text, names, is_refused: false })
    }
}

impl HttpClient for HttpsClient {
    fn request(
        &self,
        request: Request<BodyWrapper<Bytes>>,
    ) -> Pin<Box<dyn Future<Output = Result<BytesResponse, instant_acme::Error>> + Send>> {
        let client = self.clone();
        Box::pin(async move {
            let (head, body) = request.into_parts();
            let Ok(body) = body.collect().await;
            let response = client.send(Request::from_parts(head, body.to_bytes())).await;
            let response = response
                .map_err(|error| instant_acme::Error::Other(format!("{error:#}").into()))?;
            Ok(response.map(Full::new).into())
        })
    }
}
