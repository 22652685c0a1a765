//! TLS for a node: the certificate that its listeners present, from files or by ACME, and a client
//! for its own requests.

mod acme;
mod certificates;
mod client;
mod files;
mod metric_help;
mod order;
#[cfg(test)]
mod tests;
mod trust;

pub use acme::{Acme, AcmeOptions, ExternalAccount, Store};
pub use certificates::Certificates;
pub use client::HttpsClient;
pub use files::CertificateFiles;
#[doc(hidden)]
pub use metric_help::METRICS;
pub use order::{ACME_PROTOCOL, ChallengeKind};
pub use trust::{Fingerprint, Untrusted, forget_roots, remote_config};

use std::sync::Arc;

use rustls::crypto::CryptoProvider;

/// TLS 1.2 and 1.3 with forward secrecy and AEAD ciphers only.
fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::aws_lc_rs::default_provider())
}
