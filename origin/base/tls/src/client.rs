//! The HTTP and HTTPS client for webhooks, key sets, ACME and sources.

use std::sync::{Arc, Mutex, PoisonError};

use anyhow::anyhow;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use http::header::{AUTHORIZATION, HeaderValue, USER_AGENT};
use http::uri::Uri;
use http::{Request, Response};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::body::Incoming;
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::client::legacy::{Client, ResponseFuture};
use hyper_util::rt::{TokioExecutor, TokioTimer};
use rustls::ClientConfig;
use tokio::sync::OnceCell;

use crate::provider;
use crate::trust::{roots_edition, system_roots};

/// Far more than any key set, certificate chain or webhook answer.
const RESPONSE_BYTES_MAX: usize = 256 << 10;

type Pool = Client<HttpsConnector<HttpConnector>, Full<Bytes>>;

/// Trusts the system's roots and those in `SSL_CERT_FILE`, which it reads at its first request.
/// Clones share their connections.
#[derive(Clone, Default)]
pub struct HttpsClient(Arc<Mutex<Connections>>);

#[derive(Default)]
struct Connections {
    pool: Arc<OnceCell<Pool>>,
    has_own_roots: bool,
    roots_edition: u64,
}

impl HttpsClient {
    /// A client that trusts what `config` does.
    #[must_use]
    pub fn with_config(config: ClientConfig) -> Self {
        let pool = Arc::new(OnceCell::from(new_pool(config)));
        Self(Arc::new(Mutex::new(Connections { pool, has_own_roots: true, roots_edition: 0 })))
    }

    fn pool(&self) -> Arc<OnceCell<Pool>> {
        let mut connections = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if !connections.has_own_roots && connections.roots_edition != roots_edition() {
            *connections = Connections { roots_edition: roots_edition(), ..Connections::default() };
        }
        Arc::clone(&connections.pool)
    }

    /// Sends a request and reads the response, without following redirects. The caller limits the
    /// time. A user and password in the URL become `Authorization: Basic`.
    ///
    /// # Errors
    /// There is no complete response, or it is too large. The message does not contain the URL.
    pub async fn send(&self, request: Request<Bytes>) -> anyhow::Result<Response<Bytes>> {
        let (head, body) = self.open(request).await?.into_parts();
        let body = Limited::new(body, RESPONSE_BYTES_MAX).collect().await;
        let body = body.map_err(|error| anyhow!("cannot read the response: {error}"))?;
        Ok(Response::from_parts(head, body.to_bytes()))
    }

    /// Like [`Self::send`], for a response of any size, which the caller reads.
    ///
    /// # Errors
    /// There is no response.
    pub async fn open(&self, request: Request<Bytes>) -> anyhow::Result<Response<Incoming>> {
        let pool = self.pool();
        let pool =
            pool.get_or_try_init(|| async { tokio::task::spawn_blocking(default_pool).await? });
        let pool = pool.await?;
        let mut request = request.map(Full::new);
        let agent = HeaderValue::from_static(concat!("headwater/", env!("CARGO_PKG_VERSION")));
        request.headers_mut().insert(USER_AGENT, agent);
        move_login_to_header(&mut request)?;
        Ok(start(pool, request).await?)
    }
}

/// Not inlined, or each crate that sends a request would compile its own HTTP client.
#[inline(never)]
fn start(pool: &Pool, request: Request<Full<Bytes>>) -> ResponseFuture {
    pool.request(request)
}

fn move_login_to_header<B>(request: &mut Request<B>) -> anyhow::Result<()> {
    let mut parts = request.uri().clone().into_parts();
    let Some(authority) = parts.authority.take() else { return Ok(()) };
    let Some((login, host)) = authority.as_str().rsplit_once('@') else { return Ok(()) };
    let login: Vec<u8> = percent_encoding::percent_decode_str(login).collect();
    let basic = format!("Basic {}", BASE64_STANDARD.encode(login));
    request.headers_mut().insert(AUTHORIZATION, basic.try_into()?);
    parts.authority = Some(host.parse()?);
    *request.uri_mut() = Uri::from_parts(parts)?;
    Ok(())
}

fn default_pool() -> anyhow::Result<Pool> {
    let config =
        ClientConfig::builder_with_provider(provider()).with_safe_default_protocol_versions()?;
    Ok(new_pool(config.with_root_certificates(system_roots()).with_no_client_auth()))
}

fn new_pool(config: ClientConfig) -> Pool {
    let mut tcp = HttpConnector::new();
    tcp.enforce_http(false);
    tcp.set_nodelay(true);
    let connector = HttpsConnectorBuilder::new().with_tls_config(config).https_or_http();
    let connector = connector.enable_http1().wrap_connector(tcp);
    Client::builder(TokioExecutor::new()).pool_timer(TokioTimer::new()).build(connector)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_client_of_the_systems_roots_begins_anew_when_they_are_forgotten() {
        let clients =
            [HttpsClient::default(), HttpsClient::with_config(crate::remote_config(None).unwrap())];
        let before = clients.each_ref().map(HttpsClient::pool);
        crate::forget_roots();
        assert_eq!([0, 1].map(|at| Arc::ptr_eq(&before[at], &clients[at].pool())), [false, true]);
    }
}
