//! TLS for viewers by HTTP/2, with the certificates that the system or `SSL_CERT_FILE` trusts.

use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::Arc;
use std::{fmt, io};

use anyhow::Context as _;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::client::Resumption;
use tokio_rustls::rustls::crypto::aws_lc_rs::{cipher_suite, default_provider};
use tokio_rustls::rustls::pki_types::ServerName;
use tokio_rustls::rustls::{self, CertificateError, ClientConfig, RootCertStore};

use super::target::Server;

#[derive(Clone)]
pub(super) struct Tls(TlsConnector);

// The configuration never changes and keeps no sessions, so a panic leaves it whole.
impl UnwindSafe for Tls {}
impl RefUnwindSafe for Tls {}

impl fmt::Debug for Tls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Tls")
    }
}

impl Tls {
    /// Reads the trusted certificates.
    pub(super) fn new() -> anyhow::Result<Self> {
        let found = rustls_native_certs::load_native_certs();
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(found.certs);
        let must_work = roots.is_empty() || std::env::var_os("SSL_CERT_FILE").is_some();
        if let Some(error) = found.errors.into_iter().next().filter(|_| must_work) {
            return Err(error).context("cannot read the trusted certificates");
        }
        let mut provider = default_provider();
        // As browsers do.
        provider
            .cipher_suites
            .sort_by_key(|suite| *suite != cipher_suite::TLS13_AES_128_GCM_SHA256);
        let mut config = ClientConfig::builder_with_provider(Arc::new(provider))
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots)
            .with_no_client_auth();
        config.alpn_protocols = vec![b"h2".to_vec()];
        // Each viewer is a new visitor.
        config.resumption = Resumption::disabled();
        Ok(Self(Arc::new(config).into()))
    }

    pub(super) async fn connect(
        &self,
        server: &Server,
        stream: TcpStream,
    ) -> io::Result<TlsStream<TcpStream>> {
        let authority: http::uri::Authority = server.authority.parse().map_err(io::Error::other)?;
        let name = ServerName::try_from(authority.host().trim_matches(['[', ']']).to_owned());
        self.0.connect(name.map_err(io::Error::other)?, stream).await
    }

    /// Makes one handshake, so that a wrong certificate is reported before any viewer starts.
    pub(super) async fn check(&self, server: &Server) -> anyhow::Result<()> {
        let handshake =
            async { self.connect(server, TcpStream::connect(server.address).await?).await };
        let authority = &server.authority;
        let stream = handshake.await.map_err(|error| {
            let cause = error.get_ref().and_then(|cause| cause.downcast_ref());
            let advice = match cause {
                Some(rustls::Error::InvalidMessage(_)) => "; is that the port for plain HTTP?",
                Some(rustls::Error::InvalidCertificate(
                    CertificateError::UnknownIssuer | CertificateError::BadSignature,
                )) => "; to trust a private authority, name its certificate in SSL_CERT_FILE",
                _ => "",
            };
            anyhow::anyhow!("no TLS connection to {authority}: {error}{advice}")
        })?;
        let has_http2 = stream.get_ref().1.alpn_protocol().is_some();
        anyhow::ensure!(has_http2, "{authority} does not offer HTTP/2");
        Ok(())
    }
}
