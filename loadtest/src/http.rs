//! HTTP client for signalling: posts SDP offers, deletes sessions, requests JSON.
//!
//! LL-HLS viewers have their own client in `view::hls`.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use anyhow::{Context as _, bail};
use bytes::Bytes;
use http::header::{AUTHORIZATION, CONTENT_TYPE, LOCATION};
use http::{Method, Request, StatusCode, Uri};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use serde_json::Value;
use tokio::net::{ToSocketAddrs, lookup_host};

use crate::process::name_own_limit;

/// Maximum time for a response.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(15);
/// Maximum size of a response body.
const ANSWER_BYTES_MAX: usize = 256 << 10;
/// As often as a Headwater cluster sends an offer on.
const REDIRECTS_MAX: usize = 2;
/// Idle connections kept per host.
const IDLE_CONNECTIONS_MAX: usize = 8;

/// An HTTP/1.1 client without TLS.
#[derive(Clone)]
pub(crate) struct Http {
    pool: Client<HttpConnector, Full<Bytes>>,
    token: Option<String>,
}

/// An accepted offer.
#[derive(Debug)]
pub(crate) struct Accepted {
    pub(crate) answer: String,
    /// Absolute URL of the session's resource, if the server named one.
    pub(crate) session: Option<String>,
}

impl Http {
    pub(crate) fn new(token: Option<String>) -> Self {
        let mut connector = HttpConnector::new();
        connector.set_nodelay(true);
        connector.set_connect_timeout(Some(ANSWER_TIMEOUT));
        let pool = Client::builder(TokioExecutor::new())
            .pool_max_idle_per_host(IDLE_CONNECTIONS_MAX)
            .build(connector);
        Self { pool, token }
    }

    /// Posts an SDP offer to a WHIP or WHEP endpoint, and follows redirects.
    pub(crate) async fn offer(&self, url: &str, offer: String) -> anyhow::Result<Accepted> {
        let (mut client, mut url) = (self.clone(), url.to_owned());
        for _ in 0..=REDIRECTS_MAX {
            let sdp = Some(("application/sdp", offer.clone()));
            let (status, location, body) = client.send(Method::POST, &url, sdp).await?;
            let location = location.map(|location| absolute(&url, &location));
            match (status, location) {
                (StatusCode::CREATED, session) => {
                    let answer = String::from_utf8_lossy(&body).into_owned();
                    return Ok(Accepted { answer, session });
                }
                (StatusCode::TEMPORARY_REDIRECT, Some(next)) => {
                    // As in a browser, the token does not go along to another server.
                    client.token.take_if(|_| absolute(&url, "/") != absolute(&next, "/"));
                    url = next;
                }
                _ => bail!("{status}: {}", problem(&body)),
            }
        }
        bail!("the offer was sent on more than {REDIRECTS_MAX} times")
    }

    /// Requests JSON.
    ///
    /// # Errors
    /// There is no response, or it is an error.
    pub(crate) async fn json(
        &self,
        method: Method,
        url: &str,
        request: Option<&Value>,
    ) -> anyhow::Result<Value> {
        let request = request.map(|request| ("application/json", request.to_string()));
        let (status, _, body) = self.send(method, url, request).await?;
        if status != StatusCode::OK {
            bail!("{url}: {status}: {}", problem(&body));
        }
        serde_json::from_slice(&body).with_context(|| format!("{url} does not answer with JSON"))
    }

    /// Ends a session. One that no longer exists is no error.
    pub(crate) async fn end(&self, session: &str) {
        // Without the request the server notices later that the peer has left.
        let _ = self.send(Method::DELETE, session, None).await;
    }

    /// Checks that a server responds at all.
    ///
    /// # Errors
    /// No response arrived.
    pub(crate) async fn probe(&self, url: &str) -> anyhow::Result<()> {
        self.send(Method::GET, url, None).await.map(|_| ())
    }

    /// Fetches a Headwater node's metrics.
    ///
    /// # Errors
    /// The server has none or does not respond.
    pub(crate) async fn metrics(&self, server: &str) -> anyhow::Result<String> {
        let url = format!("{}/metrics", server.trim_end_matches('/'));
        let (status, _, body) = self.send(Method::GET, &url, None).await?;
        if status != StatusCode::OK {
            bail!("{url}: {status}");
        }
        Ok(String::from_utf8_lossy(&body).into_owned())
    }

    async fn send(
        &self,
        method: Method,
        url: &str,
        body: Option<(&'static str, String)>,
    ) -> anyhow::Result<(StatusCode, Option<String>, Bytes)> {
        let uri: Uri = url.parse().with_context(|| format!("{url} is not a URL"))?;
        if uri.scheme_str() != Some("http") {
            bail!("{url}: only http:// is supported");
        }
        let mut request = Request::builder().method(method).uri(uri);
        if let Some((kind, _)) = &body {
            request = request.header(CONTENT_TYPE, *kind);
        }
        if let Some(token) = &self.token {
            request = request.header(AUTHORIZATION, format!("Bearer {token}"));
        }
        let request = request.body(Full::new(Bytes::from(body.unwrap_or_default().1)))?;
        let exchange = async {
            let response = self.pool.request(request).await?;
            let (head, body) = response.into_parts();
            let location = head.headers.get(LOCATION);
            let location = location.and_then(|value| value.to_str().ok()).map(str::to_owned);
            let body = Limited::new(body, ANSWER_BYTES_MAX).collect().await;
            let body = body.map_err(|error| anyhow::anyhow!("{error}"))?.to_bytes();
            anyhow::Ok((head.status, location, body))
        };
        tokio::time::timeout(ANSWER_TIMEOUT, exchange)
            .await
            .with_context(|| format!("no answer within {} s", ANSWER_TIMEOUT.as_secs()))?
            .map_err(name_own_limit)
            .with_context(|| format!("cannot reach {url}"))
    }
}

/// The reason in an error response: the detail of a problem document (RFC 9457), or the first line.
fn problem(body: &[u8]) -> String {
    let text = String::from_utf8_lossy(body);
    if let Ok(problem) = serde_json::from_str::<Value>(&text) {
        let said = problem.get("detail").or(problem.get("title"));
        if let Some(said) = said.and_then(|said| said.as_str()) {
            return said.to_owned();
        }
    }
    text.lines().next().unwrap_or("no reason given").chars().take(200).collect()
}

/// Resolves a `Location` header, which may be a path, to an absolute URL.
fn absolute(base: &str, location: &str) -> String {
    if location.contains("://") {
        return location.to_owned();
    }
    let authority = base.find("://").map_or(0, |at| at + 3);
    let end = base.get(authority..).and_then(|rest| rest.find('/'));
    let origin = end.and_then(|end| base.get(..authority + end)).unwrap_or(base);
    match location.strip_prefix('/') {
        Some(path) => format!("{origin}/{path}"),
        None => {
            let folder = base.rfind('/').and_then(|at| base.get(..at)).unwrap_or(base);
            format!("{folder}/{location}")
        }
    }
}

/// Resolves `host`, which errors call `name`. Returns its first address, and the wildcard address
/// of the same family to bind to.
pub(crate) async fn lookup(
    host: impl ToSocketAddrs,
    name: &str,
) -> anyhow::Result<(SocketAddr, SocketAddr)> {
    let unknown = || format!("{name} has no address");
    let remote = lookup_host(host).await.with_context(unknown)?.next().with_context(unknown)?;
    let any: IpAddr =
        if remote.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    Ok((remote, SocketAddr::new(any, 0)))
}

/// The local address from which a server is reached, for ICE candidates.
///
/// # Errors
/// The URL has no host, or there is no route to it.
pub(crate) async fn local_address(url: &str) -> anyhow::Result<SocketAddr> {
    let uri: Uri = url.parse().with_context(|| format!("{url} is not a URL"))?;
    let host = uri.host().with_context(|| format!("{url} has no host"))?;
    let port = uri.port_u16().unwrap_or(80);
    let host = host.trim_start_matches('[').trim_end_matches(']');
    let (remote, any) = lookup((host, port), host).await?;
    let socket = tokio::net::UdpSocket::bind(any).await?;
    socket.connect(remote).await.with_context(|| format!("there is no route to {remote}"))?;
    Ok(SocketAddr::new(socket.local_addr()?.ip(), 0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_location_is_resolved_to_a_url() {
        for (base, location, expected) in [
            ("http://h:1/whip/a", "/whip/a/-/s", "http://h:1/whip/a/-/s"),
            ("http://h:1/whip/a", "http://o/s", "http://o/s"),
            ("http://h:1/whip/a", "s", "http://h:1/whip/s"),
            ("http://h:1", "/s", "http://h:1/s"),
        ] {
            assert_eq!(absolute(base, location), expected);
        }
    }

    #[test]
    fn a_refusal_reports_the_problems_detail() {
        let document = br#"{"type":"x","title":"T","status":404,"detail":"not live"}"#;
        assert_eq!(problem(document), "not live");
        assert_eq!(problem(b"no such page\nmore"), "no such page");
        assert_eq!(problem(b""), "no reason given");
    }
}
