//! TLS between nodes: version 1.3 only, with mutual certificates from the cluster's CA.
//!
//! Resumption and 0-RTT are disabled: a resumed session would miss an expired certificate, and
//! early data can be replayed. Membership is checked afterwards, by `endpoint::Admit`.

use std::fmt;
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{NoServerSessionStorage, ParsedCertificate, WebPkiClientVerifier};
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, DistinguishedName, Error, RootCertStore,
    ServerConfig, SignatureScheme,
};

use super::{
    CertificateInfo, ClusterId, Identity, IdentityError, JoinToken, NodeId, Role, Subject,
};
use super::{failed, node::Presented, provider, sha256};

/// First error code for refusals; lower codes have other meanings (0 is a normal close).
const CODES: u32 = 0x100;

/// Why a peer was refused. Also the label of `headwater_cluster_refused_total{reason}`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Refusal {
    /// It presented no certificate where one is required.
    NoCertificate,
    /// Its certificate is from another CA.
    ForeignCertificate,
    /// Its certificate has expired or is not yet valid (a badly wrong clock).
    ExpiredCertificate,
    /// Its certificate has an invalid signature, or it lacks the private key.
    ForgedCertificate,
    /// Its certificate names another cluster, or no node.
    WrongSubject,
    /// It claims a node id that differs from its certificate.
    ForgedNodeId,
    /// It is not the expected node.
    OtherNode,
    /// It was removed from the cluster.
    RemovedNode,
    /// Another process with this node's id is alive.
    DuplicateNode,
    /// A relay sent a request that only origins may send.
    NotAnOrigin,
    /// It uses an incompatible protocol version.
    Version,
    /// A connection limit is reached.
    TooManyConnections,
    /// The handshake did not complete.
    Handshake,
    /// It sent an invalid or oversized message.
    Malformed,
    /// Its join token is unknown, used or expired.
    JoinToken,
}

impl Refusal {
    /// Its stable name, in metrics and logs.
    pub const fn name(self) -> &'static str {
        match self {
            Refusal::NoCertificate => "no-certificate",
            Refusal::ForeignCertificate => "foreign-certificate",
            Refusal::ExpiredCertificate => "expired-certificate",
            Refusal::ForgedCertificate => "forged-certificate",
            Refusal::WrongSubject => "wrong-subject",
            Refusal::ForgedNodeId => "forged-node-id",
            Refusal::OtherNode => "other-node",
            Refusal::RemovedNode => "removed-node",
            Refusal::DuplicateNode => "duplicate-node",
            Refusal::NotAnOrigin => "not-an-origin",
            Refusal::Version => "version",
            Refusal::TooManyConnections => "too-many-connections",
            Refusal::Handshake => "handshake",
            Refusal::Malformed => "malformed",
            Refusal::JoinToken => "join-token",
        }
    }

    /// All refusals, in the order of their codes.
    pub const ALL: [Refusal; 15] = [
        Refusal::NoCertificate,
        Refusal::ForeignCertificate,
        Refusal::ExpiredCertificate,
        Refusal::ForgedCertificate,
        Refusal::WrongSubject,
        Refusal::ForgedNodeId,
        Refusal::OtherNode,
        Refusal::RemovedNode,
        Refusal::DuplicateNode,
        Refusal::NotAnOrigin,
        Refusal::Version,
        Refusal::TooManyConnections,
        Refusal::Handshake,
        Refusal::Malformed,
        Refusal::JoinToken,
    ];

    /// Whether this indicates a fault of the refused node, and not of the address that it tried.
    pub(crate) fn is_own_fault(&self) -> bool {
        matches!(self, Refusal::DuplicateNode | Refusal::RemovedNode | Refusal::ExpiredCertificate)
    }

    /// Its index in `ALL`.
    pub(crate) fn index(self) -> usize {
        Refusal::ALL.iter().position(|other| *other == self).unwrap_or(0)
    }

    /// Its QUIC application error code.
    pub(crate) fn code(self) -> u32 {
        CODES.saturating_add(u32::try_from(self.index()).unwrap_or(0))
    }

    /// The refusal with this error code.
    pub(crate) fn of_code(code: u64) -> Option<Refusal> {
        let index = code.checked_sub(u64::from(CODES))?;
        Refusal::ALL.get(usize::try_from(index).ok()?).copied()
    }

    /// The refusal that corresponds to a TLS alert (RFC 8446 section 6.2) from either side.
    pub(crate) const fn of_alert(alert: u8) -> Refusal {
        match alert {
            48 => Refusal::ForeignCertificate,
            45 => Refusal::ExpiredCertificate,
            42 | 46 | 50 | 51 => Refusal::ForgedCertificate,
            49 => Refusal::WrongSubject,
            116 => Refusal::NoCertificate,
            120 => Refusal::Version,
            _ => Refusal::Handshake,
        }
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// The peer's identity, verified in the handshake; `None` if it presented no certificate.
pub(crate) fn peer_of(connection: &quinn::Connection) -> Option<Subject> {
    let chain = connection.peer_identity()?.downcast::<Vec<CertificateDer<'static>>>().ok()?;
    Some(CertificateInfo::read(chain.first()?).ok()?.subject)
}

/// The server's TLS configuration. Client certificates are requested and verified, but required
/// only after the handshake: a joiner has none, and rustls decides before the ALPN is known.
pub(crate) fn server_config(
    identity: &Identity,
    alpns: &[&[u8]],
) -> Result<ServerConfig, IdentityError> {
    let provider = provider();
    let roots = Arc::new(roots(identity.authority_certificate())?);
    let inner = WebPkiClientVerifier::builder_with_provider(roots, provider.clone())
        .allow_unauthenticated()
        .build()
        .map_err(failed)?;
    let verifier = ClientVerifier { inner, cluster: identity.subject().cluster };
    let mut config = ServerConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&rustls::version::TLS13])
        .map_err(failed)?
        .with_client_cert_verifier(Arc::new(verifier))
        .with_cert_resolver(identity.presented());
    config.alpn_protocols = alpns.iter().map(|alpn| alpn.to_vec()).collect();
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    config.max_early_data_size = 0;
    Ok(config)
}

/// A member's client TLS configuration. `node` is the expected peer, if known.
pub(crate) fn client_config(
    identity: &Identity,
    alpn: &[u8],
    node: Option<NodeId>,
) -> Result<ClientConfig, IdentityError> {
    let verifier = ServerVerifier {
        trust: Trust::Roots(roots(identity.authority_certificate())?),
        cluster: identity.subject().cluster,
        node,
        algorithms: provider().signature_verification_algorithms,
    };
    let config = client_builder(verifier)?.with_client_cert_resolver(identity.presented());
    Ok(finish_client(config, alpn))
}

/// A joiner's TLS configuration: no certificate, and only the token's CA is trusted.
pub(crate) fn join_client_config(
    token: &JoinToken,
    alpn: &[u8],
) -> Result<ClientConfig, IdentityError> {
    let verifier = ServerVerifier {
        trust: Trust::Fingerprint(token.authority),
        cluster: token.cluster,
        node: None,
        algorithms: provider().signature_verification_algorithms,
    };
    Ok(finish_client(client_builder(verifier)?.with_no_client_auth(), alpn))
}

type WantsClientCertificate = rustls::ConfigBuilder<ClientConfig, rustls::client::WantsClientCert>;

fn client_builder(verifier: ServerVerifier) -> Result<WantsClientCertificate, IdentityError> {
    Ok(ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&rustls::version::TLS13])
        .map_err(failed)?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier)))
}

fn finish_client(mut config: ClientConfig, alpn: &[u8]) -> ClientConfig {
    config.alpn_protocols = vec![alpn.to_vec()];
    config.resumption = rustls::client::Resumption::disabled();
    config.enable_early_data = false;
    config.enable_sni = false;
    config
}

fn roots(certificate: &CertificateDer<'_>) -> Result<RootCertStore, IdentityError> {
    let mut roots = RootCertStore::empty();
    roots.add(certificate.clone().into_owned()).map_err(failed)?;
    Ok(roots)
}

/// Checks that a validly signed certificate names a node of this cluster.
fn subject(certificate: &CertificateDer<'_>, cluster: ClusterId) -> Result<Subject, Error> {
    let refused = Error::InvalidCertificate(CertificateError::ApplicationVerificationFailure);
    match CertificateInfo::read(certificate) {
        Ok(info) if info.subject.cluster == cluster => Ok(info.subject),
        _ => Err(refused),
    }
}

/// A client's trust anchor.
#[derive(Debug)]
enum Trust {
    /// Certificates of this CA.
    Roots(RootCertStore),
    /// Certificates of the CA with this fingerprint, whose certificate is in the chain.
    Fingerprint([u8; 32]),
}

/// Verifies the server's certificate.
#[derive(Debug)]
struct ServerVerifier {
    trust: Trust,
    cluster: ClusterId,
    node: Option<NodeId>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let found;
        let roots = match &self.trust {
            Trust::Roots(roots) => roots,
            Trust::Fingerprint(fingerprint) => {
                let unknown = Error::InvalidCertificate(CertificateError::UnknownIssuer);
                let authority = intermediates
                    .iter()
                    .find(|certificate| sha256(certificate) == *fingerprint)
                    .ok_or(unknown)?;
                let mut roots = RootCertStore::empty();
                roots.add(authority.clone().into_owned())?;
                found = roots;
                &found
            }
        };
        let parsed = ParsedCertificate::try_from(end_entity)?;
        rustls::client::verify_server_cert_signed_by_trust_anchor(
            &parsed,
            roots,
            &[],
            now,
            self.algorithms.all,
        )?;
        let subject = subject(end_entity, self.cluster)?;
        let expected = match self.node {
            Some(node) => subject.node == node,
            // A joiner may accept its certificate and the CA key only from an origin.
            None => subject.role == Role::Origin,
        };
        if !expected {
            return Err(Error::InvalidCertificate(CertificateError::NotValidForName));
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, cert, dss, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, cert, dss, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

/// Verifies a client's certificate, if it presents one.
#[derive(Debug)]
struct ClientVerifier {
    inner: Arc<dyn ClientCertVerifier>,
    cluster: ClusterId,
}

impl ClientCertVerifier for ClientVerifier {
    fn client_auth_mandatory(&self) -> bool {
        false
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        // No hints: they would reveal the cluster's id, and a node has only one certificate.
        &[]
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        _intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let verified = self.inner.verify_client_cert(end_entity, &[], now)?;
        subject(end_entity, self.cluster)?;
        Ok(verified)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.inner.verify_tls12_signature(message, cert, dss)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.inner.verify_tls13_signature(message, cert, dss)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.inner.supported_verify_schemes()
    }
}

impl rustls::server::ResolvesServerCert for Presented {
    fn resolve(
        &self,
        _hello: rustls::server::ClientHello<'_>,
    ) -> Option<Arc<rustls::sign::CertifiedKey>> {
        Some(self.get())
    }
}

impl rustls::client::ResolvesClientCert for Presented {
    fn resolve(
        &self,
        _hints: &[&[u8]],
        _schemes: &[SignatureScheme],
    ) -> Option<Arc<rustls::sign::CertifiedKey>> {
        Some(self.get())
    }

    fn has_certs(&self) -> bool {
        true
    }
}
