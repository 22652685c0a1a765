//! A node's identity: the cluster's CA, node certificates, join tokens, and their files.
//!
//! Every node has a certificate from the cluster's own CA. The signer puts the cluster id, node id
//! and role into a subject alternative name (`headwater://CLUSTER/NODE/ROLE`); what a node claims
//! about itself in a message is never trusted.
//!
//! **The CA key.** Every origin receives it in its join response and stores it with mode 0600. Any
//! origin can therefore sign certificates, whichever nodes are lost. The cost is that read access
//! to an origin's disk allows issuing certificates. Such access already allows claiming every
//! stream and reading every key in the directory: origins form one trust domain. The key is not in
//! the Raft log, so snapshots and log backups do not contain it.
//!
//! Relays are outside that domain and never get the CA key. They do have the directory, so secrets
//! in it are encrypted with a key derived from the CA's (`Cluster::seal`).

mod authority;
mod certificate;
mod folder;
mod join_token;
mod node;
mod reserve;
#[cfg(test)]
mod tests;
mod verify;

use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;
use std::sync::Arc;

use rustls::crypto::CryptoProvider;
use serde::{Deserialize, Serialize};

pub use authority::{Authority, Request};
pub use certificate::{CertificateInfo, Subject};
use folder::FORMAT_MAX;
pub use folder::{FORMAT, Folder};
pub use join_token::{JoinToken, TokenHash};
pub(crate) use join_token::{hash_of, trusted_hash_of};
pub use node::{Credentials, Identity, Peer, PendingKey, RENEW_BEFORE, VALIDITY};
pub(crate) use reserve::Reserve;
pub use verify::Refusal;
pub(crate) use verify::{client_config, join_client_config, peer_of, server_config};

use crate::command::Role;
use crate::id::NodeId;

#[doc(hidden)]
pub use crate::deprecated::identity::*;

/// A cluster's id: 16 random bytes, generated with its CA and written as 32 hexadecimal digits.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct ClusterId([u8; 16]);

impl ClusterId {
    /// Generates an id.
    pub fn random() -> Result<ClusterId, IdentityError> {
        Ok(ClusterId(random()?))
    }

    /// The id with these bytes.
    pub const fn from_bytes(bytes: [u8; 16]) -> ClusterId {
        ClusterId(bytes)
    }

    /// The id's bytes.
    pub const fn as_bytes(&self) -> &[u8; 16] {
        &self.0
    }
}

impl fmt::Display for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl fmt::Debug for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ClusterId({self})")
    }
}

impl FromStr for ClusterId {
    type Err = IdentityError;

    fn from_str(text: &str) -> Result<ClusterId, IdentityError> {
        let bad = || IdentityError::BadClusterId(text.chars().take(40).collect());
        if text.len() != 32 || !text.bytes().all(|b| matches!(b, b'0'..=b'9' | b'a'..=b'f')) {
            return Err(bad());
        }
        let number = u128::from_str_radix(text, 16).map_err(|_| bad())?;
        Ok(ClusterId(number.to_be_bytes()))
    }
}

impl TryFrom<String> for ClusterId {
    type Error = IdentityError;

    fn try_from(text: String) -> Result<ClusterId, IdentityError> {
        text.parse()
    }
}

impl From<ClusterId> for String {
    fn from(id: ClusterId) -> String {
        id.to_string()
    }
}

/// An error in an identity, its files or a token.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum IdentityError {
    /// Not 32 lower-case hexadecimal digits.
    #[error("`{0}` is not a cluster id (32 hexadecimal digits)")]
    BadClusterId(String),
    /// The system's random number generator failed.
    #[error("the system's random number generator failed")]
    Random,
    /// A key or certificate could not be created or parsed.
    #[error("certificate: {0}")]
    Certificate(String),
    /// A file could not be read or written.
    #[error("{path}: {source}")]
    File {
        /// The file.
        path: PathBuf,
        /// The cause.
        source: std::io::Error,
    },
    /// A file has invalid content.
    #[error("{path}: {what}")]
    Malformed {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        what: String,
    },
    /// The folder has an unsupported layout version.
    #[error(
        "{path} has the format {found}, and this version of headwater knows {FORMAT} to {FORMAT_MAX}: \
         a newer version has written it. Run that one, or give the node a new data folder and let it rejoin"
    )]
    Format {
        /// The folder.
        path: PathBuf,
        /// The version found.
        found: String,
    },
    /// Another process uses the folder.
    #[error("{0} is in use by another process: a data folder belongs to one node")]
    InUse(PathBuf),
    /// The folder already has an identity.
    #[error("{0} already belongs to a node of a cluster; to start over, use another data folder")]
    NotEmpty(PathBuf),
    /// Not a join token, or one with a typing error.
    #[error("not a join token: {0}")]
    BadToken(&'static str),
    /// This node has no CA key to sign with.
    #[error("this node holds no CA key: only origins sign certificates")]
    NoAuthority,
}

/// Wraps an error of a certificate or TLS library.
pub(crate) fn failed(error: impl fmt::Display) -> IdentityError {
    IdentityError::Certificate(error.to_string())
}

/// `N` bytes from the system's random number generator.
pub(crate) fn random<const N: usize>() -> Result<[u8; N], IdentityError> {
    let mut bytes = [0; N];
    aws_lc_rs::rand::fill(&mut bytes).map_err(|_| IdentityError::Random)?;
    Ok(bytes)
}

/// SHA-256.
pub(crate) fn sha256(data: &[u8]) -> [u8; 32] {
    let digest = aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, data);
    let mut bytes = [0; 32];
    bytes.copy_from_slice(digest.as_ref());
    bytes
}

fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::aws_lc_rs::default_provider())
}
