//! The HTTP server that the stored webhook, pull and push name.

use std::sync::Arc;

use bytes::Bytes;
use headwater_tests::cluster::member::until;
use http::{HeaderMap, StatusCode, Uri};
use parking_lot::Mutex;
use tokio_util::task::AbortOnDropHandle;

const ADDRESS: &str = "127.0.0.1:9100";

#[derive(Clone)]
pub(super) struct Request {
    /// With its query.
    pub(super) path: String,
    headers: HeaderMap,
    pub(super) body: Bytes,
}

impl Request {
    pub(super) fn header(&self, name: &str) -> &str {
        self.headers.get(name).and_then(|value| value.to_str().ok()).expect(name)
    }
}

/// Keeps every request. It takes webhook events, and has no stream to give or take.
pub(super) struct Listener {
    requests: Arc<Mutex<Vec<Request>>>,
    _server: AbortOnDropHandle<std::io::Result<()>>,
}

impl Listener {
    pub(super) async fn start() -> Self {
        let socket = tokio::net::TcpListener::bind(ADDRESS).await.expect("the port");
        let requests = Arc::<Mutex<Vec<Request>>>::default();
        let kept = Arc::clone(&requests);
        let keep = move |uri: Uri, headers: HeaderMap, body: Bytes| async move {
            kept.lock().push(Request { path: uri.to_string(), headers, body });
            if uri.path() == "/hook" { StatusCode::OK } else { StatusCode::NOT_FOUND }
        };
        let server = axum::serve(socket, axum::Router::new().fallback(keep)).into_future();
        Self { requests, _server: AbortOnDropHandle::new(tokio::spawn(server)) }
    }

    /// The first request that is wanted, once it has come.
    pub(super) async fn wait_for(
        &self,
        what: &str,
        is_wanted: impl Fn(&Request) -> bool,
    ) -> Request {
        let find = || self.requests.lock().iter().find(|request| is_wanted(request)).cloned();
        let arrives = format!("{what} arrives");
        until(&arrives, || async { find().is_some() }).await.expect("no timeout");
        find().expect("the request")
    }
}
