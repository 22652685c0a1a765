//! What a node asks of its issuer, and where the cluster keeps the result.

use std::fmt;

use aws_lc_rs::digest::{SHA256, digest};
use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;

use super::store::PREFIX;
use crate::order::ChallengeKind;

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
    /// The kind of certificate, if the issuer has several.
    pub profile: Option<String>,
    /// For an issuer that serves only its customers.
    pub external_account: Option<ExternalAccount>,
}

/// An external account binding (RFC 8555, 7.3.4). `Debug` shows only its id.
#[derive(Clone)]
pub struct ExternalAccount {
    pub(super) id: String,
    pub(super) key: Vec<u8>,
}

impl ExternalAccount {
    /// `None` unless `key` is in Base64. Issuers print it in either alphabet, with or without padding.
    #[must_use]
    pub fn new(id: &str, key: &str) -> Option<Self> {
        let key = key.trim().trim_end_matches('=').replace('+', "-").replace('/', "_");
        Some(Self { id: id.to_owned(), key: BASE64_URL_SAFE_NO_PAD.decode(key).ok()? })
    }
}

impl fmt::Debug for ExternalAccount {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ExternalAccount").field("id", &self.id).finish_non_exhaustive()
    }
}

impl AcmeOptions {
    /// Options that try both challenges.
    #[must_use]
    pub fn new(domains: &[String], directory: String) -> Self {
        let mut domains: Vec<_> = domains.iter().map(|it| it.to_ascii_lowercase()).collect();
        domains.sort();
        domains.dedup();
        let challenges = vec![ChallengeKind::TlsAlpn01, ChallengeKind::Http01];
        Self { domains, directory, email: None, challenges, profile: None, external_account: None }
    }

    /// The store's name for `what`. Nodes with the same domains and server share it.
    pub(super) fn entry(&self, what: &str) -> String {
        self.entry_for(&self.domains, what)
    }

    /// The same for another sorted list of names.
    pub(super) fn entry_for(&self, names: &[String], what: &str) -> String {
        let hash = digest(&SHA256, format!("{} {}", self.directory, names.join(" ")).as_bytes());
        format!("{PREFIX}{}/{what}", BASE64_URL_SAFE_NO_PAD.encode(hash))
    }
}
