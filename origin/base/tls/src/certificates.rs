//! The certificates that listeners present. They can be replaced while the listeners run.
#![allow(clippy::disallowed_methods, reason = "driver: reads the clock")]

use std::fmt;
use std::sync::{Arc, OnceLock};
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, anyhow, ensure};
use arc_swap::{ArcSwap, ArcSwapOption};
use aws_lc_rs::digest::{SHA256, digest};
use instant_acme::CertificateIdentifier;
use rustls::ServerConfig;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use x509_parser::extensions::GeneralName;

use crate::order::{ACME_PROTOCOL, Challenge};
use crate::provider;

/// A certificate chain with its key.
pub(crate) struct Certificate {
    key: Arc<CertifiedKey>,
    /// Unix seconds.
    pub(crate) not_before: i64,
    pub(crate) not_after: i64,
    /// Its host names, sorted and in lower case.
    pub(crate) names: Vec<String>,
    /// Tells it from other certificates.
    pub(crate) digest: u64,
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
        let alternatives = parsed.subject_alternative_name().ok().flatten();
        let mut names = Vec::new();
        for name in alternatives.iter().flat_map(|extension| &extension.value.general_names) {
            if let GeneralName::DNSName(name) = name {
                names.push(name.to_ascii_lowercase());
            }
        }
        names.sort();
        let hash = digest(&SHA256, first);
        let digest = hash.as_ref().first_chunk().map_or(0, |bytes| u64::from_be_bytes(*bytes));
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
        Ok(Self { key: Arc::new(key), not_before, not_after, names, digest })
    }

    pub(crate) fn covers(&self, name: &str) -> bool {
        self.names.iter().any(|own| own.eq_ignore_ascii_case(name))
    }

    /// How its issuer knows it (RFC 9773, 4.1).
    pub(crate) fn id(&self) -> Option<CertificateIdentifier<'static>> {
        CertificateIdentifier::try_from(self.key.cert.first()?).ok().map(|id| id.into_owned())
    }
}

pub(crate) fn unix_now() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_secs()).unwrap_or(i64::MAX)
}

type PendingChallenges = Box<dyn Fn() -> Vec<Challenge> + Send + Sync>;
pub(crate) type Stored = Box<dyn Fn() -> Vec<Arc<Certificate>> + Send + Sync>;

/// What listeners present.
#[derive(Default)]
struct Presented {
    /// Best first. A client gets the first that has its name, or else the very first.
    certificates: Vec<Arc<Certificate>>,
    /// The names that must be covered; none for a certificate from a file.
    wanted: Vec<String>,
}

impl Presented {
    fn for_name(&self, name: &str) -> Option<&Arc<Certificate>> {
        self.certificates.iter().find(|certificate| certificate.covers(name))
    }

    fn in_use(&self) -> Vec<&Arc<Certificate>> {
        let for_names = self.wanted.iter().filter_map(|name| self.for_name(name));
        self.certificates.first().into_iter().chain(for_names).collect()
    }

    /// The wanted names that have no valid certificate.
    fn lacking(&self, now: i64) -> Vec<&str> {
        let is_lacking = |name: &&str| self.for_name(name).is_none_or(|it| it.not_after <= now);
        self.wanted.iter().map(String::as_str).filter(is_lacking).collect()
    }
}

/// The certificates of one or more listeners.
pub struct Certificates {
    /// The configuration section, for logs and metrics.
    pub(crate) section: &'static str,
    presented: ArcSwap<Presented>,
    /// Why the newest certificate could not be obtained.
    failure: ArcSwapOption<String>,
    pub(crate) challenges: OnceLock<PendingChallenges>,
    /// Reads the cluster's, for a node that has just joined and has installed none yet.
    pub(crate) stored: ArcSwapOption<Stored>,
}

impl Certificates {
    /// Without a certificate: handshakes fail until there is one.
    #[must_use]
    pub fn new(section: &'static str) -> Arc<Self> {
        let (presented, failure, challenges, stored) = Default::default();
        Arc::new(Self { section, presented, failure, challenges, stored })
    }

    /// New handshakes get `certificate`; open connections continue.
    pub(crate) fn replace(&self, certificate: Certificate) {
        self.present(vec![Arc::new(certificate)], &[]);
    }

    /// Like [`Self::replace`], with several certificates for the `wanted` names, the best first.
    pub(crate) fn present(&self, certificates: Vec<Arc<Certificate>>, wanted: &[String]) {
        let (section, now) = (self.section, unix_now());
        let presented = Arc::new(Presented { certificates, wanted: wanted.to_vec() });
        let before = self.presented.swap(Arc::clone(&presented));
        if let Some(best) = presented.certificates.first()
            && before.certificates.first().is_none_or(|it| it.digest != best.digest)
        {
            if best.not_after <= now {
                tracing::warn!(section, "the certificate has expired: clients will refuse it");
            }
            let days_left = (best.not_after - now) / 86_400;
            tracing::info!(section, days_left, "using a new certificate");
        }
        metrics::gauge!("headwater_tls_names_without_certificate", "section" => section)
            .set(presented.lacking(now).len() as f64);
        if let Some(soonest) = presented.in_use().into_iter().min_by_key(|it| it.not_after) {
            metrics::gauge!("headwater_tls_certificate_expiry_seconds", "section" => section)
                .set(soonest.not_after as f64);
            metrics::gauge!("headwater_tls_certificate_lifetime_seconds", "section" => section)
                .set((soonest.not_after - soonest.not_before) as f64);
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.presented.load().certificates.is_empty()
    }

    pub(crate) fn set_failure(&self, failure: Option<String>) {
        self.failure.store(failure.map(Arc::new));
    }

    /// Why clients get no valid certificate, or why it is not renewed.
    #[doc(hidden)]
    #[must_use]
    pub fn problem(&self) -> Option<String> {
        self.problem_at(unix_now())
    }

    pub(crate) fn problem_at(&self, now: i64) -> Option<String> {
        let (presented, failure) = (self.presented.load(), self.failure.load_full());
        let lacking = presented.lacking(now);
        let state = if !lacking.is_empty() {
            format!("has no valid certificate for {}", lacking.join(", "))
        } else if presented.in_use().iter().any(|it| it.not_after <= now) {
            "has an expired certificate".to_owned()
        } else if failure.is_some() {
            "still uses its old certificate".to_owned()
        } else {
            return None;
        };
        let cause = failure.map(|failure| format!(": {failure}")).unwrap_or_default();
        Some(format!("[{}] {state}{cause}", self.section))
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

    pub(crate) fn key_for(&self, name: Option<&str>) -> Option<Arc<CertifiedKey>> {
        let choose = |presented: &Presented| {
            let named = name.and_then(|name| presented.for_name(name));
            named.or(presented.certificates.first()).map(|it| Arc::clone(&it.key))
        };
        let from_store = || {
            let certificates = self.stored.load().as_ref()?();
            choose(&Presented { certificates, wanted: Vec::new() })
        };
        choose(&self.presented.load()).or_else(from_store)
    }

    fn pending(&self) -> impl Iterator<Item = Challenge> {
        self.challenges.get().into_iter().flat_map(|pending| pending())
    }
}

impl ResolvesServerCert for Certificates {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        if !hello.alpn().is_some_and(|mut ids| ids.any(|id| id == ACME_PROTOCOL)) {
            return self.key_for(hello.server_name());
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
