//! An operator's service, which receives webhooks or telemetry.

use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::Duration;

use axum::Router;
use bytes::Bytes;
use http::{HeaderMap, StatusCode, Uri};
use serde_json::Value;
use tokio::net::TcpListener;
use tokio::sync::mpsc;

const TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) struct Received {
    pub(crate) path: String,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Bytes,
}

impl Received {
    pub(crate) fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap()
    }

    /// Whether the body has this text, which Protobuf keeps as it is.
    pub(crate) fn mentions(&self, text: &str) -> bool {
        String::from_utf8_lossy(&self.body).contains(text)
    }
}

/// It answers 200 unless it is told otherwise.
pub(crate) struct Service {
    pub(crate) url: String,
    status: Arc<AtomicU16>,
    requests: mpsc::Receiver<Received>,
}

impl Service {
    pub(crate) async fn start() -> Self {
        let status = Arc::new(AtomicU16::new(200));
        let (sender, requests) = mpsc::channel(16);
        let next_status = Arc::clone(&status);
        let take = move |uri: Uri, headers: HeaderMap, body: Bytes| async move {
            let status = next_status.swap(200, Ordering::Relaxed);
            sender.send(Received { path: uri.path().into(), headers, body }).await.ok();
            StatusCode::from_u16(status).unwrap()
        };
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        tokio::spawn(axum::serve(listener, Router::new().fallback(take)).into_future());
        Self { url, status, requests }
    }

    pub(crate) fn answer_next_with(&self, status: u16) {
        self.status.store(status, Ordering::Relaxed);
    }

    pub(crate) async fn next(&mut self) -> Received {
        tokio::time::timeout(TIMEOUT, self.requests.recv()).await.expect("a request comes").unwrap()
    }

    /// The requests that have come and were not taken yet.
    pub(crate) fn take_all(&mut self) -> Vec<Received> {
        std::iter::from_fn(|| self.requests.try_recv().ok()).collect()
    }
}

/// The URL of a service that hangs up on every client.
pub(crate) async fn broken_service() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(async move { while listener.accept().await.is_ok() {} });
    url
}
