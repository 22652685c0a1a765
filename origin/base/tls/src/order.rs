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
    Account, AuthorizationStatus, BodyWrapper, BytesResponse, ChallengeType, HttpClient,
    Identifier, NewOrder, OrderStatus, RetryPolicy,
};
use rustls::pki_types::PrivateKeyDer;
use rustls::sign::CertifiedKey;
use serde::{Deserialize, Serialize};

use crate::client::HttpsClient;
use crate::provider;

/// The ALPN id of `tls-alpn-01` (RFC 8737).
pub const ACME_PROTOCOL: &[u8] = b"acme-tls/1";

const POLLING: RetryPolicy = RetryPolicy::new().backoff(1.5).timeout(Duration::from_secs(60));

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

/// The server could not confirm a domain. Servers limit how often that may happen.
#[derive(Debug)]
pub(crate) struct NotValidated(String);

impl NotValidated {
    /// Sums up the failure of every kind of challenge.
    pub(crate) fn new(failures: &[String]) -> Self {
        let remedy = "each domain must lead to [http.tls] listen on port 443, or to [http] listen on port 80";
        Self(format!("{}; {remedy}", failures.join("; ")))
    }
}

impl std::fmt::Display for NotValidated {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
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
        domains: &[String],
        kind: ChallengeKind,
    ) -> anyhow::Result<Self> {
        let kind = match kind {
            ChallengeKind::Http01 => ChallengeType::Http01,
            ChallengeKind::TlsAlpn01 => ChallengeType::TlsAlpn01,
        };
        let identifiers: Vec<_> = domains.iter().cloned().map(Identifier::Dns).collect();
        let mut order = account.new_order(&NewOrder::new(&identifiers)).await?;
        let mut challenges = Vec::new();
        let mut authorizations = order.authorizations();
        while let Some(authorization) = authorizations.next().await {
            let mut authorization = authorization?;
            if authorization.status != AuthorizationStatus::Pending {
                continue;
            }
            let Some(challenge) = authorization.challenge(kind.clone()) else {
                bail!(NotValidated(format!("the server does not offer {kind:?}")));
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
            Ok(_) | Err(instant_acme::Error::Api(_)) => {
                bail!(NotValidated(self.complaints().await?))
            }
            Err(error) => return Err(error.into()),
        }
        let key = self.order.finalize().await?;
        Ok(key + &self.order.poll_certificate(&POLLING).await?)
    }

    /// What the server says about the failed challenges.
    async fn complaints(&mut self) -> anyhow::Result<String> {
        let mut complaints = Vec::new();
        let mut authorizations = self.order.authorizations();
        while let Some(authorization) = authorizations.next().await {
            let mut authorization = authorization?;
            let challenges = &authorization.refresh().await?.challenges;
            complaints.extend(
                challenges.iter().filter_map(|it| it.error.as_ref().map(ToString::to_string)),
            );
        }
        Ok(format!("{:?} failed: {}", self.kind, complaints.join("; ")))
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
