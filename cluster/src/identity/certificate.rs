//! Parses a node certificate's subject and validity. Verification is in `verify`.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rustls::pki_types::CertificateDer;
use x509_parser::extensions::GeneralName;

use super::{ClusterId, IdentityError, NodeId, Role};

/// The scheme of the URI that names a node.
const SCHEME: &str = "headwater://";

/// The node that a certificate identifies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Subject {
    /// The cluster.
    pub cluster: ClusterId,
    /// The node's id.
    pub node: NodeId,
    /// Its role. Only origins vote and have the CA key.
    pub role: Role,
}

impl Subject {
    /// The URI in the certificate's subject alternative name.
    pub fn uri(&self) -> String {
        let role = match self.role {
            Role::Origin => "origin",
            Role::Relay => "relay",
        };
        format!("{SCHEME}{}/{}/{role}", self.cluster, self.node.0)
    }

    /// Parses the URI; only the canonical form from `uri` is accepted.
    pub fn from_uri(uri: &str) -> Option<Subject> {
        let mut parts = uri.strip_prefix(SCHEME)?.split('/');
        let cluster = parts.next()?.parse().ok()?;
        let node = NodeId(parts.next()?.parse().ok()?);
        let role = match parts.next()? {
            "origin" => Role::Origin,
            "relay" => Role::Relay,
            _ => return None,
        };
        let subject = Subject { cluster, node, role };
        (parts.next().is_none() && subject.uri() == uri).then_some(subject)
    }
}

/// The contents of a node certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CertificateInfo {
    /// The node that it identifies.
    pub subject: Subject,
    /// Start of the validity period.
    pub not_before: SystemTime,
    /// End of the validity period.
    pub not_after: SystemTime,
}

impl CertificateInfo {
    /// Parses a certificate, which must name exactly one node.
    pub fn read(certificate: &CertificateDer<'_>) -> Result<CertificateInfo, IdentityError> {
        let bad = |what: &str| IdentityError::Certificate(what.into());
        let (rest, parsed) = x509_parser::parse_x509_certificate(certificate)
            .map_err(|_| bad("not an X.509 certificate"))?;
        if !rest.is_empty() {
            return Err(bad("bytes after the certificate"));
        }
        let names = parsed
            .subject_alternative_name()
            .map_err(|_| bad("alternative names cannot be read"))?
            .ok_or_else(|| bad("names no node"))?;
        let mut subject = None;
        for name in &names.value.general_names {
            let GeneralName::URI(uri) = name else { continue };
            let read =
                Subject::from_uri(uri).ok_or_else(|| bad("has a URI that is not a node's"))?;
            if subject.replace(read).is_some() {
                return Err(bad("names more than one node"));
            }
        }
        let validity = parsed.validity();
        Ok(CertificateInfo {
            subject: subject.ok_or_else(|| bad("names no node"))?,
            not_before: time(validity.not_before.timestamp()),
            not_after: time(validity.not_after.timestamp()),
        })
    }

    /// The remaining validity at `now`. Zero if the certificate has expired, or is not yet valid
    /// because the signer's clock was ahead.
    pub fn remaining(&self, now: SystemTime) -> Duration {
        if now < self.not_before {
            return Duration::ZERO;
        }
        self.not_after.duration_since(now).unwrap_or_default()
    }
}

/// Converts a certificate's timestamp, clamped to 1970.
fn time(seconds: i64) -> SystemTime {
    let seconds = Duration::from_secs(u64::try_from(seconds).unwrap_or(0));
    UNIX_EPOCH.checked_add(seconds).unwrap_or(UNIX_EPOCH)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_canonical_uri_is_accepted() {
        let subject = Subject {
            cluster: ClusterId::from_bytes([0xab; 16]),
            node: NodeId(12),
            role: Role::Relay,
        };
        let uri = subject.uri();
        assert_eq!(Subject::from_uri(&uri), Some(subject));
        let id = subject.cluster;
        for bad in [
            format!("headwater://{id}/012/relay"),
            format!("headwater://{id}/+12/relay"),
            format!("headwater://{id}/12/relay/"),
            format!("headwater://{id}/12"),
            format!("headwater://{id}/12/boss"),
            format!("https://{id}/12/relay"),
            format!("headwater://{}/12/relay", id.to_string().to_uppercase()),
            String::new(),
        ] {
            assert_eq!(Subject::from_uri(&bad), None, "{bad}");
        }
    }
}
