//! Connects to a source or a target, and puts the failures of the network into words.

use std::error::Error;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::sync::Arc;

use anyhow::{Context as _, anyhow};
use headwater_tls::{Fingerprint, HttpsClient, Untrusted, remote_config};
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use url::Url;

use super::TIMEOUT;

const NO_ADDRESS: &str = "the host name has no address: check its spelling, and this node's DNS";
const NO_ANSWER: &str =
    "there is no answer at this address: check it, and the firewalls on the path";
pub(super) const CLOSED: &str = "the other side has closed the connection";

/// A TCP connection, with or without TLS.
pub(super) trait Socket: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Socket for T {}

fn host(url: &Url) -> &str {
    url.host_str().unwrap_or_default().trim_matches(['[', ']'])
}

/// The host's addresses, IPv4 first; one at least.
pub(super) async fn resolve(url: &Url, port: u16) -> anyhow::Result<Vec<SocketAddr>> {
    let found = timeout(TIMEOUT, tokio::net::lookup_host((host(url), port))).await;
    let mut addresses: Vec<_> = found.into_iter().flatten().flatten().collect();
    addresses.sort_by_key(SocketAddr::is_ipv6);
    Some(addresses).filter(|addresses| !addresses.is_empty()).context(NO_ADDRESS)
}

async fn tls_config(fingerprint: Option<Fingerprint>) -> anyhow::Result<ClientConfig> {
    Ok(tokio::task::spawn_blocking(move || remote_config(fingerprint)).await??)
}

pub(super) async fn http_client(fingerprint: Option<Fingerprint>) -> anyhow::Result<HttpsClient> {
    Ok(HttpsClient::with_config(tls_config(fingerprint).await?))
}

/// Connects, with TLS if the scheme ends in `s`. `ports` are the defaults without TLS and with it.
pub(super) async fn connect(
    url: &Url,
    ports: (u16, u16),
    fingerprint: Option<Fingerprint>,
) -> anyhow::Result<(Box<dyn Socket>, SocketAddr)> {
    let has_tls = url.scheme().ends_with('s');
    let addresses =
        resolve(url, url.port().unwrap_or(if has_tls { ports.1 } else { ports.0 })).await?;
    let tcp = timeout(TIMEOUT, TcpStream::connect(&addresses[..]))
        .await
        .map_err(|_| anyhow!(NO_ANSWER))??;
    tcp.set_nodelay(true)?;
    // Our own buffer would hide for minutes that the other side takes nothing.
    headwater_system::end_when_stalled(&tcp, TIMEOUT)?;
    let peer = tcp.peer_addr()?;
    if !has_tls {
        return Ok((Box::new(tcp), peer));
    }
    let name = ServerName::try_from(host(url).to_owned()).map_err(|_| anyhow!(NO_ADDRESS))?;
    let handshake = TlsConnector::from(Arc::new(tls_config(fingerprint).await?)).connect(name, tcp);
    let tls = timeout(TIMEOUT, handshake).await;
    let tls = tls.map_err(|_| anyhow!("the TLS handshake gets no answer: check the port"))?;
    let tls = tls.map_err(|error| match error.kind() {
        ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset => {
            anyhow!("the server hangs up at the TLS handshake: check the port and the scheme")
        }
        _ => error.into(),
    })?;
    Ok((Box::new(tls), peer))
}

/// What the operator is told of a failure.
pub(super) fn in_words(error: &anyhow::Error) -> String {
    error.chain().find_map(network_failure).unwrap_or_else(|| format!("{error:#}"))
}

fn network_failure(error: &(dyn Error + 'static)) -> Option<String> {
    if let Some(error) = error.downcast_ref::<rustls::Error>() {
        return Some(tls_failure(error));
    }
    if let Some(error) = error.downcast_ref::<hyper::Error>() {
        let is_not_http =
            "the server does not speak HTTP at this port: check the port and the scheme";
        let own = if error.is_parse() { is_not_http } else { CLOSED };
        return error.source().and_then(network_failure).or(Some(own.into()));
    }
    let error = error.downcast_ref::<io::Error>()?;
    if let Some(cause) = error.get_ref().and_then(|inner| network_failure(inner)) {
        return Some(cause);
    }
    let text = match error.kind() {
        ErrorKind::ConnectionRefused => "nothing listens at this port (Connection refused)",
        ErrorKind::HostUnreachable | ErrorKind::NetworkUnreachable => {
            "there is no route to this host: check the address, and that it is switched on"
        }
        ErrorKind::TimedOut => "the other side takes nothing: it is frozen, or the link is down",
        ErrorKind::AddrInUse => "another program has this port",
        ErrorKind::AddrNotAvailable => "this machine does not have the address to listen on",
        ErrorKind::ConnectionReset
        | ErrorKind::ConnectionAborted
        | ErrorKind::BrokenPipe
        | ErrorKind::UnexpectedEof => CLOSED,
        // The resolver's failures have no kind.
        _ if error.to_string().contains("lookup") => NO_ADDRESS,
        _ => return None,
    };
    Some(text.into())
}

fn tls_failure(error: &rustls::Error) -> String {
    let text = match error {
        _ if let Some(untrusted) = Untrusted::within(error) => return untrusted.to_string(),
        rustls::Error::InvalidMessage(_) => {
            "the server does not speak TLS at this port: check the port and the scheme"
        }
        rustls::Error::InvalidCertificate(_) => {
            "its certificate cannot be read: give it a new one, of X.509 version 3"
        }
        _ => "the TLS handshake fails: the server needs TLS 1.2 or 1.3, with ECDHE",
    };
    text.into()
}
