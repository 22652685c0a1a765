//! Join tokens, which authenticate a new node and the cluster to each other.
//!
//! A token contains the cluster's id, its CA's fingerprint and a secret. The joiner trusts only
//! nodes certified by that CA. The cluster stores only the secret's hash, for a single use and with
//! an expiry. Relay tokens are hashed differently, so they admit only relays.

use std::fmt;
use std::str::FromStr;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;

use super::{ClusterId, IdentityError, random, sha256};
use crate::command::Role;

/// The prefix of every token; the digit is the format version.
const PREFIX: &str = "hwjoin1-";
const ID: usize = 16;
const HASH: usize = 32;
const SUM: usize = 4;
const LENGTH: usize = ID + HASH + HASH + SUM;

/// SHA-256 of a token's secret, the only part that the cluster stores.
pub type TokenHash = [u8; 32];

/// A join token. `Display` gives the text for operators to copy; `Debug` hides the secret.
#[derive(Clone, PartialEq, Eq)]
pub struct JoinToken {
    /// The cluster that it is for.
    pub cluster: ClusterId,
    /// SHA-256 of the CA's certificate (DER).
    pub authority: [u8; HASH],
    secret: [u8; HASH],
}

impl JoinToken {
    /// Creates a token for the cluster with this CA certificate.
    pub fn create(cluster: ClusterId, authority: &[u8]) -> Result<JoinToken, IdentityError> {
        Ok(JoinToken { cluster, authority: sha256(authority), secret: random()? })
    }

    /// The hash to store so that the token admits a node with this role. An origin token also
    /// admits relays.
    pub fn hash_for(&self, role: Role) -> TokenHash {
        hash_of(&self.secret, role)
    }

    /// Its stored hash, if it admits a trusted relay.
    pub(crate) fn trusted_hash(&self) -> TokenHash {
        trusted_hash_of(&self.secret)
    }

    /// Sent by the joiner after it has authenticated the cluster.
    pub(crate) fn secret(&self) -> &[u8; HASH] {
        &self.secret
    }
}

/// The stored hash of a token's secret, for this role.
pub(crate) fn hash_of(secret: &[u8], role: Role) -> TokenHash {
    match role {
        Role::Origin => sha256(secret),
        Role::Relay => sha256(&[b"relay ", secret].concat()),
    }
}

pub(crate) fn trusted_hash_of(secret: &[u8]) -> TokenHash {
    sha256(&[b"trusted relay ", secret].concat())
}

/// A truncated hash that detects copying mistakes; it has no security function.
fn sum(bytes: &[u8]) -> [u8; SUM] {
    let [a, b, c, d, ..] = sha256(bytes);
    [a, b, c, d]
}

impl fmt::Display for JoinToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut bytes = [&self.cluster.as_bytes()[..], &self.authority, &self.secret].concat();
        let sum = sum(&bytes);
        bytes.extend_from_slice(&sum);
        write!(f, "{PREFIX}{}", URL_SAFE_NO_PAD.encode(bytes))
    }
}

impl fmt::Debug for JoinToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "JoinToken({}, …)", self.cluster)
    }
}

impl FromStr for JoinToken {
    type Err = IdentityError;

    fn from_str(text: &str) -> Result<JoinToken, IdentityError> {
        let bad = IdentityError::BadToken;
        let coded =
            text.trim().strip_prefix(PREFIX).ok_or(bad("it does not begin with `hwjoin1-`"))?;
        if coded.len() > LENGTH * 2 {
            return Err(bad("it is too long"));
        }
        let bytes = URL_SAFE_NO_PAD.decode(coded).map_err(|_| bad("it has invalid characters"))?;
        let short = || bad("it has the wrong length; was it copied whole?");
        let (body, end) = bytes.split_at_checked(LENGTH - SUM).ok_or_else(short)?;
        if end.len() != SUM {
            return Err(short());
        }
        if sum(body) != *end {
            return Err(bad("its checksum does not match: a character is wrong"));
        }
        let (cluster, rest) = body.split_first_chunk::<ID>().ok_or_else(short)?;
        let (authority, rest) = rest.split_first_chunk::<HASH>().ok_or_else(short)?;
        let (secret, _) = rest.split_first_chunk::<HASH>().ok_or_else(short)?;
        Ok(JoinToken {
            cluster: ClusterId::from_bytes(*cluster),
            authority: *authority,
            secret: *secret,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn token() -> JoinToken {
        JoinToken::create(ClusterId::from_bytes([3; 16]), b"certificate").unwrap()
    }

    #[test]
    fn a_token_is_read_back_from_its_text() {
        let token = token();
        let text = token.to_string();
        assert_eq!(format!(" {text}\n").parse::<JoinToken>().unwrap(), token);
        assert_eq!(token.authority, sha256(b"certificate"));
    }

    #[test]
    fn a_copying_mistake_is_detected() {
        let text = token().to_string();
        for at in PREFIX.len()..text.len() {
            let mut bad = text.clone().into_bytes();
            bad[at] = if bad[at] == b'A' { b'B' } else { b'A' };
            let bad = String::from_utf8(bad).unwrap();
            assert!(bad.parse::<JoinToken>().is_err(), "{bad}");
        }
        for end in 0..text.len() {
            assert!(text[..end].parse::<JoinToken>().is_err());
        }
        assert!(format!("{text}AAAA").parse::<JoinToken>().is_err());
    }

    #[test]
    fn debug_output_hides_the_secret() {
        let token = token();
        let shown = format!("{token:?}");
        assert!(!shown.contains(&token.to_string()[80..]), "{shown}");
    }
}
