//! An in-process node on free loopback ports, and an HTTP client for it.

use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use headwater::config::{Config, RawConfig};
use headwater::node::Node;
use headwater_live::sessions::{Role, SessionHandle, SessionInfo};
use headwater_media::StreamName;
use http_body_util::{BodyExt as _, Full};
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

/// Maximum time for any wait.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(30);

/// A node that runs until it is stopped or dropped.
pub(crate) struct Running {
    pub(crate) http: SocketAddr,
    pub(crate) app: std::sync::Arc<headwater::http::App>,
    shutdown: CancellationToken,
    task: JoinHandle<anyhow::Result<()>>,
}

/// A complete response.
pub(crate) struct Response {
    pub(crate) status: u16,
    pub(crate) headers: http::HeaderMap,
    pub(crate) body: Bytes,
    pub(crate) version: http::Version,
}

impl Response {
    pub(crate) fn json(&self) -> serde_json::Value {
        serde_json::from_slice(&self.body).unwrap()
    }

    pub(crate) fn header(&self, name: &str) -> &str {
        self.headers.get(name).map_or("", |value| value.to_str().unwrap())
    }
}

/// A configuration on free loopback ports, with the test's changes.
pub(crate) fn config(name: &str, change: impl FnOnce(&mut RawConfig)) -> Config {
    let free: SocketAddr = "127.0.0.1:0".parse().unwrap();
    let mut raw = RawConfig::default();
    raw.http.listen = free;
    raw.webrtc.listen = free;
    raw.webrtc.workers = 1;
    raw.srt.listen = free;
    raw.rtmp.listen = free;
    raw.cluster.listen = free;
    raw.general.data = folder(name);
    change(&mut raw);
    Config::from_raw(raw).unwrap()
}

/// A directory for this test only.
pub(crate) fn folder(name: &str) -> std::path::PathBuf {
    std::path::Path::new(env!("CARGO_TARGET_TMPDIR")).join(name)
}

impl Running {
    /// Starts a node with an empty data directory.
    pub(crate) async fn start(name: &str, change: impl FnOnce(&mut RawConfig)) -> Self {
        // An earlier run may have left one.
        let _ = std::fs::remove_dir_all(folder(name));
        Self::restart(name, change).await
    }

    /// Starts a node with an existing data directory.
    pub(crate) async fn restart(name: &str, change: impl FnOnce(&mut RawConfig)) -> Self {
        Self::with(config(name, change)).await
    }

    /// Starts a node with this configuration.
    pub(crate) async fn with(config: Config) -> Self {
        let began = std::time::Instant::now();
        let node = loop {
            // The previous node's last task may still hold the directory lock.
            match Box::pin(Node::bind(config.clone())).await {
                Err(error)
                    if format!("{error:#}").contains("in use by another process")
                        && began.elapsed() < TIMEOUT =>
                {
                    tokio::time::sleep(Duration::from_millis(10)).await;
                }
                bound => break bound.unwrap(),
            }
        };
        let http = node.addresses().http.unwrap();
        let app = std::sync::Arc::clone(node.app());
        let shutdown = CancellationToken::new();
        let task = tokio::spawn(node.run(shutdown.clone()));
        let running = Self { http, app, shutdown, task };
        let ready = async {
            // Avoid HTTP here: some tests count connections.
            while !running.app.health.ready().is_ok() {
                tokio::task::yield_now().await;
            }
        };
        tokio::time::timeout(TIMEOUT, ready).await.unwrap();
        running
    }

    /// Drains the node and returns its result.
    pub(crate) async fn stop(self) -> anyhow::Result<()> {
        self.shutdown.cancel();
        self.task.await.unwrap()
    }

    pub(crate) fn begin_drain(&self) {
        self.shutdown.cancel();
    }

    pub(crate) async fn get(&self, path: &str) -> Response {
        self.send(request("GET", path, &[], "")).await
    }

    pub(crate) async fn send(&self, request: http::Request<Full<Bytes>>) -> Response {
        send(self.http, request, false).await
    }
}

/// Opens the session of a local publisher.
pub(crate) fn publishing(node: &Running, stream: &StreamName) -> SessionHandle {
    let (role, protocol, stream) = (Role::Publisher, "rtmp", stream.clone());
    node.app.sessions.open(SessionInfo { role, protocol, stream, peer: node.http }).unwrap()
}

/// The sorted field names of a JSON object.
pub(crate) fn fields(object: &serde_json::Value) -> Vec<String> {
    let mut names: Vec<_> = object.as_object().unwrap().keys().cloned().collect();
    names.sort();
    names
}

pub(crate) fn request(
    method: &str,
    path: &str,
    headers: &[(&str, &str)],
    body: &str,
) -> http::Request<Full<Bytes>> {
    let mut request = http::Request::builder().method(method).uri(path);
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    request.body(Full::from(body.to_owned())).unwrap()
}

pub(crate) async fn send(
    address: SocketAddr,
    mut request: http::Request<Full<Bytes>>,
    h2: bool,
) -> Response {
    let uri = format!("http://{address}{}", request.uri());
    *request.uri_mut() = uri.parse().unwrap();
    let client = Client::builder(TokioExecutor::new()).http2_only(h2).build_http();
    let response = tokio::time::timeout(TIMEOUT, client.request(request)).await.unwrap().unwrap();
    let (parts, body) = response.into_parts();
    let body = tokio::time::timeout(TIMEOUT, body.collect()).await.unwrap().unwrap().to_bytes();
    Response { status: parts.status.as_u16(), headers: parts.headers, body, version: parts.version }
}
