//! Which servers' certificates the node's own connections accept.

use std::fmt;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use aws_lc_rs::digest::{SHA256, digest};
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, OtherError, RootCertStore,
    SignatureScheme,
};

use crate::provider;

static ROOTS_EDITION: AtomicU64 = AtomicU64::new(0);

/// Has later connections read the system's roots again.
#[doc(hidden)]
pub fn forget_roots() {
    ROOTS_EDITION.fetch_add(1, Ordering::Relaxed);
}

pub(crate) fn roots_edition() -> u64 {
    ROOTS_EDITION.load(Ordering::Relaxed)
}

/// The SHA-256 of a certificate.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Fingerprint([u8; 32]);

impl Fingerprint {
    /// Reads 64 hex digits, with or without colons.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let digits = text.trim().chars().filter(|digit| *digit != ':');
        let digits: Vec<_> = digits.map(|digit| digit.to_digit(16)).collect::<Option<_>>()?;
        let (pairs, []) = digits.as_chunks::<2>() else { return None };
        let bytes: Vec<_> = pairs.iter().map(|[high, low]| (high << 4 | low) as u8).collect();
        bytes.try_into().ok().map(Self)
    }

    /// That of a certificate in DER.
    #[must_use]
    pub fn of(certificate: &[u8]) -> Self {
        let mut bytes = [0; 32];
        bytes.copy_from_slice(digest(&SHA256, certificate).as_ref());
        Self(bytes)
    }
}

impl fmt::Display for Fingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

/// Why a source's or target's certificate is refused, and how to accept it.
#[derive(Debug)]
pub struct Untrusted {
    cause: &'static str,
    fingerprint: Fingerprint,
}

impl Untrusted {
    /// The cause within a failed handshake's error, if that is it.
    #[must_use]
    pub fn within(error: &Error) -> Option<&Self> {
        let Error::InvalidCertificate(CertificateError::Other(other)) = error else { return None };
        other.0.downcast_ref()
    }
}

impl fmt::Display for Untrusted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { cause, fingerprint } = self;
        write!(f, "its certificate {cause}; to trust this one, set fingerprint = \"{fingerprint}\"")
    }
}

impl std::error::Error for Untrusted {}

/// The system's roots and those in `SSL_CERT_FILE`. It reads files.
pub(crate) fn system_roots() -> RootCertStore {
    let mut found = rustls_native_certs::load_native_certs();
    for error in &found.errors {
        tracing::warn!(%error, "cannot read some trusted root certificates");
    }
    if std::env::var_os("SSL_CERT_FILE").is_some() {
        // The library then reads that file alone.
        let system =
            rustls_native_certs::load_certs_from_paths(None, Some(Path::new("/etc/ssl/certs")));
        found.certs.extend(system.certs);
    }
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(found.certs);
    roots
}

/// For a source or a target: accepts only the certificate with `fingerprint`, or without one, what
/// the system's roots vouch for. Its first call reads files.
///
/// # Errors
/// The TLS library has no usable protocol version.
pub fn remote_config(fingerprint: Option<Fingerprint>) -> Result<ClientConfig, Error> {
    static ROOTS: Mutex<Option<(u64, Option<Arc<WebPkiServerVerifier>>)>> = Mutex::new(None);
    // It fails where there are no roots, and then nothing is vouched for.
    let load = || WebPkiServerVerifier::builder_with_provider(system_roots().into(), provider());
    let roots = {
        let (mut known, edition) =
            (ROOTS.lock().unwrap_or_else(PoisonError::into_inner), roots_edition());
        known.take_if(|(read_in, _)| *read_in != edition);
        known.get_or_insert_with(|| (edition, load().build().ok())).1.clone()
    };
    let algorithms = provider().signature_verification_algorithms;
    let verifier = Arc::new(Verifier { fingerprint, roots, algorithms });
    let config =
        ClientConfig::builder_with_provider(provider()).with_safe_default_protocol_versions()?;
    Ok(config.dangerous().with_custom_certificate_verifier(verifier).with_no_client_auth())
}

#[derive(Debug)]
struct Verifier {
    fingerprint: Option<Fingerprint>,
    roots: Option<Arc<WebPkiServerVerifier>>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        const UNKNOWN: &str = "is self-signed, or from an unknown issuer";
        let fingerprint = Fingerprint::of(certificate);
        let cause = match (self.fingerprint, &self.roots) {
            (Some(trusted), _) if trusted == fingerprint => {
                return Ok(ServerCertVerified::assertion());
            }
            (Some(_), _) => "is not the one that `fingerprint` names",
            (None, None) => UNKNOWN,
            (None, Some(roots)) => {
                match roots.verify_server_cert(certificate, chain, name, ocsp, now) {
                    Err(Error::InvalidCertificate(error)) => match error {
                        CertificateError::ExpiredContext { .. } => "has expired",
                        CertificateError::NotValidYetContext { .. } => "is not valid yet",
                        CertificateError::NotValidForNameContext { .. } => {
                            "is for another host name"
                        }
                        _ => UNKNOWN,
                    },
                    verdict => return verdict,
                }
            }
        };
        Err(CertificateError::Other(OtherError(Arc::new(Untrusted { cause, fingerprint }))).into())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

#[cfg(test)]
mod tests;
