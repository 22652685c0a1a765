//! Self-signed certificates, and an HTTP/2 client over TLS.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use http::{Request, Response};
use http_body_util::{BodyExt as _, Empty};
use hyper::client::conn::http2::{self, SendRequest};
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::crypto::aws_lc_rs::default_provider;
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use tokio_rustls::rustls::{ClientConfig, RootCertStore};

/// The name in every node's certificate.
pub(crate) const DOMAIN: &str = "live.example";

/// Writes a new `cert.pem` and `key.pem` into `folder`, and returns the certificate.
pub(crate) fn write_certificate(folder: &Path) -> String {
    let made =
        rcgen::generate_simple_self_signed([DOMAIN.to_owned(), "127.0.0.1".to_owned()]).unwrap();
    std::fs::write(folder.join("cert.pem"), made.cert.pem()).unwrap();
    std::fs::write(folder.join("key.pem"), made.signing_key.serialize_pem()).unwrap();
    made.cert.pem()
}

/// `[http.tls]` with the files of [`write_certificate`].
pub(crate) fn config(folder: &Path, listen: SocketAddr) -> String {
    let folder = folder.display();
    format!(
        "[http.tls]\nlisten = '{listen}'\ncertificate = '{folder}/cert.pem'\nkey = '{folder}/key.pem'\n"
    )
}

/// Trusts only `root`, and never resumes a session.
pub(crate) fn trusting(root: &str, protocol: &str) -> Arc<ClientConfig> {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_slice(root.as_bytes()).unwrap()).unwrap();
    let builder = ClientConfig::builder_with_provider(Arc::new(default_provider()));
    let builder = builder.with_safe_default_protocol_versions().unwrap();
    let mut config = builder.with_root_certificates(roots).with_no_client_auth();
    config.alpn_protocols = vec![protocol.into()];
    config.resumption = tokio_rustls::rustls::client::Resumption::disabled();
    Arc::new(config)
}

/// One connection.
pub(crate) struct Https {
    sender: SendRequest<Empty<Bytes>>,
    port: u16,
    /// The server's own certificate.
    pub(crate) certificate: Vec<u8>,
}

impl Https {
    pub(crate) async fn connect(address: SocketAddr, root: &str) -> anyhow::Result<Self> {
        Self::over(TcpStream::connect(address).await?, trusting(root, "h2")).await
    }

    pub(crate) async fn over(tcp: TcpStream, config: Arc<ClientConfig>) -> anyhow::Result<Self> {
        tcp.set_nodelay(true)?;
        let port = tcp.peer_addr()?.port();
        let tls = TlsConnector::from(config).connect(DOMAIN.try_into()?, tcp).await?;
        anyhow::ensure!(tls.get_ref().1.alpn_protocol() == Some(b"h2"), "no HTTP/2");
        let certificate = tls.get_ref().1.peer_certificates().unwrap()[0].to_vec();
        let (sender, connection) =
            http2::handshake(TokioExecutor::new(), TokioIo::new(tls)).await?;
        tokio::spawn(connection);
        Ok(Self { sender, port, certificate })
    }

    pub(crate) async fn get(&mut self, path: &str) -> anyhow::Result<Response<Bytes>> {
        let request =
            Request::get(format!("https://{DOMAIN}:{}{path}", self.port)).body(Empty::new())?;
        let (head, body) = self.sender.send_request(request).await?.into_parts();
        Ok(Response::from_parts(head, body.collect().await?.to_bytes()))
    }

    /// The body of a 200 response.
    pub(crate) async fn text(&mut self, path: &str) -> anyhow::Result<String> {
        let response = self.get(path).await?;
        let text = String::from_utf8_lossy(response.body()).into_owned();
        anyhow::ensure!(response.status() == 200, "{path}: {text}");
        Ok(text)
    }
}
