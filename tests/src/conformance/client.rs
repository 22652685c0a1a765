//! A small HTTP/1.1 client that reuses connections and times responses.
#![allow(clippy::disallowed_methods, reason = "driver: reads the clock")]

use std::net::{IpAddr, UdpSocket};
use std::time::{Duration, Instant};

use anyhow::Context as _;
use bytes::Bytes;
use http::request::Builder;
use http::{HeaderMap, Request, Uri};
use http_body_util::{BodyExt as _, Full};
use hyper_util::client::legacy::Client as Pool;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;

/// Maximum time for a complete response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);

/// Idle connections are dropped after this time. It must be below the server's idle timeouts (10 s
/// before the first request, 75 s after), or a request could race with the server's close.
const IDLE_MAX: Duration = Duration::from_secs(5);

/// A client for one server.
#[derive(Clone)]
pub struct Client {
    pool: Pool<HttpConnector, Full<Bytes>>,
    base: String,
}

/// A complete response.
#[derive(Clone, Debug)]
pub struct Response {
    /// Its status.
    pub status: u16,
    /// Its headers.
    pub headers: HeaderMap,
    /// Its body.
    pub body: Bytes,
    /// When its last byte arrived.
    pub at: Instant,
    /// Time from the request to the last byte.
    pub took: Duration,
}

impl Response {
    /// The body as text.
    ///
    /// # Errors
    /// It is not UTF-8, or the status is not 200.
    pub fn text(&self) -> Result<&str, String> {
        let text = std::str::from_utf8(&self.body).map_err(|error| error.to_string())?;
        if self.status == 200 { Ok(text) } else { Err(format!("status {}: {text}", self.status)) }
    }
}

impl Client {
    /// A client for the server at `base`, such as `http://127.0.0.1:8080`.
    #[must_use]
    pub fn new(base: impl Into<String>) -> Self {
        let mut connector = HttpConnector::new();
        connector.set_nodelay(true);
        let pool = Pool::builder(TokioExecutor::new()).pool_idle_timeout(IDLE_MAX).build(connector);
        Self { pool, base: base.into() }
    }

    /// The local address that routes to the server.
    ///
    /// # Errors
    /// There is no route.
    pub fn local_address(&self) -> anyhow::Result<IpAddr> {
        let uri: Uri = self.base.parse()?;
        let host = uri.host().context("the base URL has no host")?;
        // Connecting a UDP socket sends nothing.
        let socket = UdpSocket::bind("0.0.0.0:0")?;
        socket.connect((host, uri.port_u16().unwrap_or(80)))?;
        Ok(socket.local_addr()?.ip())
    }

    /// Gets `path`.
    ///
    /// # Errors
    /// The connection fails, or there is no response within a minute.
    pub async fn get(&self, path: &str) -> Result<Response, String> {
        self.send(Request::get(path), Bytes::new()).await
    }

    /// Sends a request, whose URI is a path, with a body.
    ///
    /// # Errors
    /// As [`Self::get`].
    pub async fn send(&self, request: Builder, body: Bytes) -> Result<Response, String> {
        let began = Instant::now();
        let mut request = request.body(Full::new(body)).map_err(|error| error.to_string())?;
        let path = request.uri().to_string();
        let uri = format!("{}{path}", self.base).parse::<Uri>();
        *request.uri_mut() = uri.map_err(|error| error.to_string())?;
        let exchange = async {
            let response = self.pool.request(request).await;
            let response = response.map_err(|error| format!("{:#}", anyhow::Error::from(error)))?;
            let (head, body) = response.into_parts();
            let body = body.collect().await.map_err(|error| error.to_string())?.to_bytes();
            let (at, took) = (Instant::now(), began.elapsed());
            Ok(Response { status: head.status.as_u16(), headers: head.headers, body, at, took })
        };
        let response = tokio::time::timeout(RESPONSE_TIMEOUT, exchange).await;
        let response: Result<Response, String> =
            response.unwrap_or_else(|_| Err("no response".into()));
        response.map_err(|why| format!("{path}: {why}"))
    }
}
