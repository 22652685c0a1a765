//! Certificates that the tests make, and handshakes without a socket.

mod client;
mod files;
mod listeners;

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};
use rustls::pki_types::CertificateDer;
use rustls::server::{Acceptor, ResolvesServerCert as _};
use rustls::{
    ClientConfig, ClientConnection, Connection, RootCertStore, ServerConfig, ServerConnection,
};

use crate::certificates::Certificate;
use crate::{Certificates, provider};

pub(crate) const DOMAIN: &str = "live.example";
/// From 2001 to 2096, in Unix seconds.
pub(crate) const ALWAYS: Range<u64> = 1_000_000_000..4_000_000_000;

/// A certificate and its key.
pub(crate) struct Issued {
    pub(crate) der: CertificateDer<'static>,
    pub(crate) chain: String,
    pub(crate) key: String,
}

impl Issued {
    pub(crate) fn pem(&self) -> String {
        format!("{}{}", self.key, self.chain)
    }

    pub(crate) fn parsed(&self) -> Certificate {
        Certificate::from_pem(self.chain.as_bytes(), self.key.as_bytes()).unwrap()
    }

    /// A listener that presents it.
    pub(crate) fn listener(&self) -> Arc<ServerConfig> {
        let certificates = Certificates::new("test");
        certificates.replace(self.parsed());
        certificates.server_config(&[]).unwrap()
    }
}

/// A root that no system trusts.
pub(crate) struct Authority(pub(crate) CertifiedIssuer<'static, KeyPair>);

impl Authority {
    pub(crate) fn new() -> Self {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name.push(rcgen::DnType::CommonName, "Test root");
        Self(CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap())
    }

    pub(crate) fn issue(&self, domain: &str, validity: Range<u64>) -> Issued {
        let key = KeyPair::generate().unwrap();
        let mut params = CertificateParams::new([domain.to_owned()]).unwrap();
        set_validity(&mut params, validity);
        let certificate = params.signed_by(&key, &self.0).unwrap();
        Issued {
            der: certificate.der().clone(),
            chain: certificate.pem(),
            key: key.serialize_pem(),
        }
    }

    pub(crate) fn roots(&self) -> RootCertStore {
        let mut roots = RootCertStore::empty();
        roots.add(self.0.der().clone()).unwrap();
        roots
    }

    /// A client that trusts only this root.
    pub(crate) fn client(&self) -> ClientConfig {
        client_trusting(self.roots())
    }
}

pub(crate) fn set_validity(params: &mut CertificateParams, validity: Range<u64>) {
    let epoch = rcgen::date_time_ymd(1970, 1, 1);
    params.not_before = epoch + Duration::from_secs(validity.start);
    params.not_after = epoch + Duration::from_secs(validity.end);
}

pub(crate) fn client_trusting(roots: RootCertStore) -> ClientConfig {
    let builder = ClientConfig::builder_with_provider(provider());
    let builder = builder.with_safe_default_protocol_versions().unwrap();
    builder.with_root_certificates(roots).with_no_client_auth()
}

/// The client's side of a finished handshake with [`DOMAIN`], or the first error of either side.
pub(crate) fn handshake(
    client: ClientConfig,
    server: Arc<ServerConfig>,
) -> Result<Connection, rustls::Error> {
    let client = ClientConnection::new(Arc::new(client), DOMAIN.try_into().unwrap())?;
    let mut client = Connection::from(client);
    let mut server = Connection::from(ServerConnection::new(server)?);
    while client.is_handshaking() || server.is_handshaking() {
        transfer(&mut client, &mut server)?;
        transfer(&mut server, &mut client)?;
    }
    Ok(client)
}

fn transfer(from: &mut Connection, to: &mut Connection) -> Result<(), rustls::Error> {
    let mut bytes = Vec::new();
    while from.wants_write() {
        from.write_tls(&mut bytes).unwrap();
    }
    let mut unread = bytes.as_slice();
    while !unread.is_empty() {
        to.read_tls(&mut unread).unwrap();
        to.process_new_packets()?;
    }
    Ok(())
}

/// The certificate for a client that asks for `domain` and offers these ALPN ids.
pub(crate) fn presented(
    certificates: &Certificates,
    domain: &str,
    protocols: &[&[u8]],
) -> Option<CertificateDer<'static>> {
    let mut config = client_trusting(RootCertStore::empty());
    config.alpn_protocols = protocols.iter().map(|id| id.to_vec()).collect();
    let name = domain.to_owned().try_into().unwrap();
    let mut hello = Vec::new();
    ClientConnection::new(Arc::new(config), name).unwrap().write_tls(&mut hello).unwrap();
    let mut acceptor = Acceptor::default();
    acceptor.read_tls(&mut hello.as_slice()).unwrap();
    let accepted = acceptor.accept().unwrap().unwrap();
    let key = certificates.resolve(accepted.client_hello())?;
    Some(key.cert[0].clone())
}
