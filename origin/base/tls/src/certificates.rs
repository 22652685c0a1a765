//! The certificate that listeners present. It can be replaced while they run.
#![allow(clippy::disallowed_methods, reason = "driver: reads the clock")]

use std::fmt;
use std::sync::{Arc, OnceLock};
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, anyhow, ensure};
use arc_swap::ArcSwapOption;
use rustls::ServerConfig;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;

use crate::order::{ACME_PROTOCOL, Challenge};
use crate::provider;

/// A certificate chain with its key.
pub(crate) struct Certificate {
    key: Arc<CertifiedKey>,
    /// Unix seconds.
    pub(crate) not_before: i64,
    pub(crate) not_after: i64,
}

impl Certificate {
    /// Parses a chain and a key in PEM. They may be the same text.
    pub(crate) fn from_pem(chain: &[u8], key: &[u8]) -> anyhow::Result<Self> {
        let without_bom = |pem| <[u8]>::strip_prefix(pem, b"\xef\xbb\xbf").unwrap_or(pem);
        let (chain, key) = (without_bom(chain), without_bom(key));
        let chain: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(chain).collect();
        let chain = chain.map_err(|_| anyhow!("the certificate is incomplete or damaged"))?;
        let first = chain.first().context("there is no certificate in PEM (BEGIN CERTIFICATE)")?;
        let (_, parsed) = x509_parser::parse_x509_certificate(first)
            .map_err(|_| anyhow!("the certificate is damaged"))?;
        let validity = parsed.validity();
        let (not_before, not_after) =
            (validity.not_before.timestamp(), validity.not_after.timestamp());
        ensure!(
            !String::from_utf8_lossy(key).contains("ENCRYPTED"),
            "the key has a passphrase: remove it with `openssl pkey -in FILE -out NEW`"
        );
        // The parser's errors may quote the key.
        let key = PrivateKeyDer::from_pem_slice(key)
            .map_err(|_| anyhow!("there is no complete private key in PEM (BEGIN PRIVATE KEY)"))?;
        let key = CertifiedKey::from_der(chain, key, &provider()).map_err(|error| match error {
            rustls::Error::InconsistentKeys(_) => {
                anyhow!("the key does not belong to the first certificate")
            }
            other => anyhow!("the key or the certificate cannot be used: {other}"),
        })?;
        Ok(Self { key: Arc::new(key), not_before, not_after })
    }
}

pub(crate) fn unix_now() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_secs()).unwrap_or(i64::MAX)
}

type PendingChallenges = Box<dyn Fn() -> Vec<Challenge> + Send + Sync>;

/// The certificate of one or more listeners.
pub struct Certificates {
    /// The configuration section, for logs and metrics.
    pub(crate) section: &'static str,
    pub(crate) current: ArcSwapOption<Certificate>,
    pub(crate) challenges: OnceLock<PendingChallenges>,
}

impl Certificates {
    /// Without a certificate: handshakes fail until there is one.
    #[must_use]
    pub fn new(section: &'static str) -> Arc<Self> {
        Arc::new(Self { section, current: ArcSwapOption::empty(), challenges: OnceLock::new() })
    }

    /// New handshakes get `certificate`; open connections continue.
    pub(crate) fn replace(&self, certificate: Certificate) {
        let (section, days_left) = (self.section, (certificate.not_after - unix_now()) / 86_400);
        if certificate.not_after <= unix_now() {
            tracing::warn!(section, "the certificate has expired: clients will refuse it");
        }
        tracing::info!(section, days_left, "using a new certificate");
        metrics::gauge!("headwater_tls_certificate_expiry_seconds", "section" => section)
            .set(certificate.not_after as f64);
        self.current.store(Some(Arc::new(certificate)));
    }

    /// A listener's configuration. `protocols` are its ALPN ids, the preferred first.
    ///
    /// # Errors
    /// None in practice: the built-in ciphers support the default versions.
    pub fn server_config(
        self: &Arc<Self>,
        protocols: &[&[u8]],
    ) -> anyhow::Result<Arc<ServerConfig>> {
        let builder = ServerConfig::builder_with_provider(provider());
        let builder = builder.with_safe_default_protocol_versions()?.with_no_client_auth();
        let mut config = builder.with_cert_resolver(self.clone());
        config.alpn_protocols = protocols.iter().map(|id| id.to_vec()).collect();
        config.ticketer = rustls::crypto::aws_lc_rs::Ticketer::new()?;
        Ok(Arc::new(config))
    }

    /// The response to ACME's `http-01` challenge, while it is pending.
    #[must_use]
    pub fn http_challenge(&self, token: &str) -> Option<String> {
        self.pending().find(|it| it.token == token).map(|it| it.key_authorization)
    }

    fn pending(&self) -> impl Iterator<Item = Challenge> {
        self.challenges.get().into_iter().flat_map(|pending| pending())
    }
}

impl ResolvesServerCert for Certificates {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        if !hello.alpn().is_some_and(|mut ids| ids.any(|id| id == ACME_PROTOCOL)) {
            return self.current.load().as_ref().map(|certificate| Arc::clone(&certificate.key));
        }
        let challenge =
            self.pending().find(|it| Some(it.domain.as_str()) == hello.server_name())?;
        let made = challenge.certificate();
        made.inspect_err(|error| tracing::warn!(%error, "cannot answer an ACME challenge")).ok()
    }
}

impl fmt::Debug for Certificates {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Certificates").field(&self.section).finish()
    }
}
