//! This node's identity: its certificate and key, the cluster's CA, and its incarnation.

use std::fmt;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use aws_lc_rs::hmac;
use parking_lot::RwLock;
use rcgen::KeyPair;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use serde::{Deserialize, Serialize};

use super::authority;
use super::folder::Mode;
use super::{
    Authority, CertificateInfo, ClusterId, Folder, IdentityError, NodeId, Request, Reserve, Role,
    Subject, failed, provider,
};
use crate::id::Incarnation;

/// Lifetime of a node certificate. A node that was offline for longer must rejoin.
pub const VALIDITY: Duration = Duration::from_secs(90 * 86_400);

/// A certificate is renewed this long before it expires, which leaves a third of its lifetime for
/// retries.
pub const RENEW_BEFORE: Duration = Duration::from_secs(30 * 86_400);

const _: () = assert!(RENEW_BEFORE.as_secs() * 2 < VALIDITY.as_secs(), "renewal would loop");

/// Domain separation for the stateless reset key.
const RESET: &str = "headwater stateless reset";

/// The id of a cluster's first node. Ids are assigned in order of joining and never reused.
const FIRST: u64 = 1;

/// The certificate and key used in handshakes, replaced at each renewal.
pub(crate) struct Presented(RwLock<Arc<CertifiedKey>>);

impl Presented {
    pub(super) fn get(&self) -> Arc<CertifiedKey> {
        self.0.read().clone()
    }
}

impl fmt::Debug for Presented {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Presented")
    }
}

/// `node.json`.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct NodeFile {
    cluster: ClusterId,
    node: u64,
    role: Role,
    /// Nodes that were members when this one joined.
    peers: Vec<Peer>,
}

/// A node that a joiner can contact until it has the directory.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Peer {
    /// The node's id.
    pub node: NodeId,
    /// `host:port` of its cluster endpoint.
    pub address: String,
}

/// A key that awaits its certificate, for a join or a renewal.
pub struct PendingKey {
    key: KeyPair,
    request: Vec<u8>,
}

impl PendingKey {
    /// Generates a P-256 key and its certificate request.
    pub fn create() -> Result<PendingKey, IdentityError> {
        let key = KeyPair::generate().map_err(failed)?;
        let request = authority::request(&key)?;
        Ok(PendingKey { key, request })
    }

    /// The request, in DER.
    pub fn request(&self) -> &[u8] {
        &self.request
    }
}

/// The credentials that a joiner receives.
pub struct Credentials {
    /// Its certificate (DER).
    pub certificate: Vec<u8>,
    /// The CA's certificate (DER), matching the token's fingerprint.
    pub authority: Vec<u8>,
    /// The CA's key (PEM), for an origin.
    pub authority_key: Option<String>,
    /// Nodes of the cluster.
    pub peers: Vec<Peer>,
}

/// This node's identity.
pub struct Identity {
    folder: Folder,
    subject: Subject,
    incarnation: Incarnation,
    peers: Vec<Peer>,
    authority_certificate: CertificateDer<'static>,
    authority: Option<Authority>,
    presented: Arc<Presented>,
    info: RwLock<CertificateInfo>,
    reset_key: hmac::Key,
}

impl Identity {
    /// Creates the identity of a new cluster's first node in `data`.
    pub fn init(data: &Path, now: SystemTime) -> Result<Identity, IdentityError> {
        let cluster = ClusterId::random()?;
        let authority = Authority::create(cluster, now)?;
        let subject = Subject { cluster, node: NodeId(FIRST), role: Role::Origin };
        Identity::first(data, &authority, subject, now)
    }

    /// Like [`Self::init`], with the CA key of an earlier cluster and an id that was free there. With
    /// that cluster's id too, each accepts the other's certificates.
    pub(crate) fn succeed(
        data: &Path,
        key_pem: &str,
        (cluster, node): (ClusterId, NodeId),
        now: SystemTime,
    ) -> Result<Identity, IdentityError> {
        let authority = Authority::succeed(cluster, key_pem, now)?;
        Identity::first(data, &authority, Subject { cluster, node, role: Role::Origin }, now)
    }

    fn first(
        data: &Path,
        authority: &Authority,
        subject: Subject,
        now: SystemTime,
    ) -> Result<Identity, IdentityError> {
        let pending = PendingKey::create()?;
        let request = Request::read(pending.request())?;
        let credentials = Credentials {
            certificate: authority.sign(&request, &subject, now, VALIDITY)?.to_vec(),
            authority: authority.certificate().to_vec(),
            authority_key: Some(authority.key_pem()),
            peers: Vec::new(),
        };
        Identity::create(data, &pending, credentials)
    }

    /// Stores a joiner's credentials in `data`.
    pub fn create(
        data: &Path,
        pending: &PendingKey,
        credentials: Credentials,
    ) -> Result<Identity, IdentityError> {
        std::fs::create_dir_all(data)
            .map_err(|source| IdentityError::File { path: data.to_owned(), source })?;
        let subject = CertificateInfo::read(&credentials.certificate.as_slice().into())?.subject;
        let file = NodeFile {
            cluster: subject.cluster,
            node: subject.node.0,
            role: subject.role,
            peers: credentials.peers,
        };
        let json = serde_json::to_string_pretty(&file).map_err(failed)?;
        let mut files = vec![
            ("node.json", Mode::Public, json + "\n"),
            ("incarnation", Mode::Public, "0\n".to_owned()),
            ("ca.pem", Mode::Public, pem("CERTIFICATE", &credentials.authority)),
            ("node.pem", Mode::Secret, node_pem(&pending.key, &credentials.certificate)),
        ];
        if let Some(key) = credentials.authority_key.filter(|_| subject.role == Role::Origin) {
            files.push(("ca-key.pem", Mode::Secret, key));
        }
        Folder::create(data, &files)?;
        Identity::open(data)
    }

    /// Loads the identity in `data`, locks the folder, and durably increments the incarnation.
    pub fn open(data: &Path) -> Result<Identity, IdentityError> {
        let folder = Folder::open(data)?;
        let file: NodeFile = serde_json::from_str(&folder.read("node.json")?)
            .map_err(|error| folder.malformed("node.json", error.to_string()))?;
        let subject = Subject { cluster: file.cluster, node: NodeId(file.node), role: file.role };
        let ca = folder.read("ca.pem")?;
        let authority_certificate = CertificateDer::from_pem_slice(ca.as_bytes())
            .map_err(|error| folder.malformed("ca.pem", error.to_string()))?;
        let authority = match folder.has("ca-key.pem") {
            true => Some(Authority::from_pem(&ca, &folder.read("ca-key.pem")?)?),
            false => None,
        };
        let secret = folder.read("node.pem")?;
        let (key, info) = load(&secret, &authority_certificate)
            .map_err(|error| folder.malformed("node.pem", error.to_string()))?;
        if info.subject != subject {
            return Err(folder.malformed("node.pem", "names another node than node.json"));
        }
        Reserve::in_folder(folder.path())
            .make_room()
            .map_err(|source| IdentityError::File { path: folder.path().to_owned(), source })?;
        let incarnation = next_incarnation(&folder)?;
        Ok(Identity {
            folder,
            subject,
            incarnation,
            peers: file.peers,
            authority_certificate,
            authority,
            presented: Arc::new(Presented(RwLock::new(Arc::new(key)))),
            info: RwLock::new(info),
            reset_key: hmac::Key::new(hmac::HMAC_SHA256, format!("{RESET}{secret}").as_bytes()),
        })
    }

    /// This node's cluster, id and role.
    pub fn subject(&self) -> Subject {
        self.subject
    }

    /// This node's id.
    pub fn node(&self) -> NodeId {
        self.subject.node
    }

    /// The number of starts on this folder, higher than that of any earlier process.
    pub fn incarnation(&self) -> Incarnation {
        self.incarnation
    }

    /// Nodes that were members when this one joined; empty on a cluster's first node.
    pub fn peers(&self) -> &[Peer] {
        &self.peers
    }

    /// The folder.
    pub fn folder(&self) -> &Folder {
        &self.folder
    }

    /// The CA's certificate.
    pub fn authority_certificate(&self) -> &CertificateDer<'static> {
        &self.authority_certificate
    }

    /// The CA, on an origin.
    pub fn authority(&self) -> Result<&Authority, IdentityError> {
        self.authority.as_ref().ok_or(IdentityError::NoAuthority)
    }

    /// The contents of the current certificate.
    pub fn certificate(&self) -> CertificateInfo {
        self.info.read().clone()
    }

    /// Whether it is time for a new certificate.
    pub fn is_renewal_due(&self, now: SystemTime) -> bool {
        // More than the full lifetime remains if the signer's clock was ahead of ours.
        let remaining = self.info.read().remaining(now);
        remaining < RENEW_BEFORE || remaining > VALIDITY + RENEW_BEFORE
    }

    /// Stores and activates a new certificate, which must be for this node and from this cluster's
    /// CA.
    pub fn renew(&self, pending: &PendingKey, certificate: &[u8]) -> Result<(), IdentityError> {
        let text = node_pem(&pending.key, certificate);
        let (key, info) = load(&text, &self.authority_certificate)?;
        if info.subject != self.subject {
            return Err(IdentityError::Certificate("names another node".into()));
        }
        self.folder.replace("node.pem", Mode::Secret, &text)?;
        *self.presented.0.write() = Arc::new(key);
        *self.info.write() = info;
        Ok(())
    }

    /// The key for QUIC stateless resets (RFC 9000 §10.3). It survives restarts, unless the
    /// certificate was renewed in between.
    pub(crate) fn reset_key(&self) -> hmac::Key {
        self.reset_key.clone()
    }

    /// The certificate resolver for handshakes.
    pub(crate) fn presented(&self) -> Arc<Presented> {
        self.presented.clone()
    }
}

impl fmt::Debug for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Identity({}, incarnation {})", self.subject.uri(), self.incarnation.0)
    }
}

fn next_incarnation(folder: &Folder) -> Result<Incarnation, IdentityError> {
    let text = folder.read("incarnation")?;
    let last: u64 =
        text.trim().parse().map_err(|_| folder.malformed("incarnation", "not a number"))?;
    let next = last
        .checked_add(1)
        .ok_or_else(|| folder.malformed("incarnation", "the counter would overflow"))?;
    folder.replace("incarnation", Mode::Public, &format!("{next}\n"))?;
    Ok(Incarnation(next))
}

/// Parses key and certificate, and appends the CA's certificate to the chain: a joiner has only its
/// fingerprint.
fn load(
    text: &str,
    authority: &CertificateDer<'static>,
) -> Result<(CertifiedKey, CertificateInfo), IdentityError> {
    let certificate = CertificateDer::from_pem_slice(text.as_bytes()).map_err(failed)?;
    let key = PrivateKeyDer::from_pem_slice(text.as_bytes()).map_err(failed)?;
    let info = CertificateInfo::read(&certificate)?;
    let chain = vec![certificate, authority.clone()];
    let key = CertifiedKey::from_der(chain, key, &provider()).map_err(failed)?;
    Ok((key, info))
}

fn node_pem(key: &KeyPair, certificate: &[u8]) -> String {
    key.serialize_pem() + &pem("CERTIFICATE", certificate)
}

/// RFC 7468.
fn pem(label: &str, der: &[u8]) -> String {
    use base64::Engine as _;
    let coded = base64::engine::general_purpose::STANDARD.encode(der);
    let mut text = format!("-----BEGIN {label}-----\n");
    for line in coded.as_bytes().chunks(64) {
        text.extend(line.iter().map(|&byte| char::from(byte)));
        text.push('\n');
    }
    text + "-----END " + label + "-----\n"
}
