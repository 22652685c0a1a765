//! A node inside the test, whose shared values a test can set, and a receiver of webhooks.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use headwater::config::Config;
use headwater::http::App;
use headwater::node::Node;
use headwater_live::ingest::RawFrame;
use headwater_live::sessions::{Role, SessionInfo};
use headwater_live::streams::{IngestRole, PublishError};
use headwater_media::codec::opus::OpusConfig;
use headwater_media::{ClockRate, Codec, MediaKind, MediaTime, StreamName};
use headwater_tests::cluster::member::{POLL_INTERVAL, TIMEOUT, until};
use headwater_tests::conformance::client::Client;
use http::StatusCode;
use parking_lot::Mutex;
use serde_json::Value;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

/// 20 ms of silence.
const OPUS_FRAME: &[u8] = &[0xf8, 0xff, 0xfe];

/// A folder that is removed with the test.
pub(crate) struct Scratch(pub(crate) PathBuf);

impl Scratch {
    pub(crate) fn new(name: &str) -> Self {
        Self(std::env::temp_dir().join(format!("headwater-{name}-{}", std::process::id())))
    }

    /// A `[[record]]` for all streams, to a folder in this one.
    pub(crate) fn record(&self) -> String {
        format!("[[record]]\nstreams = \"**\"\nto = {:?}\n", self.0.join("recordings"))
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        // It may not exist.
        let _ = std::fs::remove_dir_all(&self.0);
    }
}

pub(crate) struct Embedded {
    pub(crate) app: Arc<App>,
    pub(crate) client: Client,
    shutdown: CancellationToken,
    task: AbortOnDropHandle<anyhow::Result<()>>,
}

impl Embedded {
    pub(crate) async fn start(scratch: &Scratch, sections: &str) -> Self {
        let mut text = format!("data = {:?}\n", scratch.0.join("data"));
        for listener in ["http", "webrtc", "srt", "rtmp", "cluster"] {
            text += &format!("[{listener}]\nlisten = \"127.0.0.1:0\"\n");
        }
        text += &format!("[ingest]\nreconnect_window = \"1s\"\n{sections}");
        let config = Config::read(Some(("test.toml", &text)), &[], []).expect("a valid file");
        let node = Box::pin(Node::bind(config)).await.expect("the node starts");
        let client = Client::new(format!("http://{}", node.addresses().http.expect("HTTP")));
        let (app, shutdown) = (Arc::clone(node.app()), CancellationToken::new());
        let task = AbortOnDropHandle::new(tokio::spawn(node.run(shutdown.clone())));
        until("the node is ready", || async { get(&client, "/readyz").await.0 == 200 })
            .await
            .expect("no timeout");
        Self { app, client, shutdown, task }
    }

    pub(crate) async fn stop(self) {
        self.shutdown.cancel();
        self.task.await.expect("no panic").expect("the node stops");
    }

    pub(crate) async fn set_shared(&self, name: &str, value: &str) {
        let value = Bytes::from(value.to_owned());
        self.app.cluster.change_shared(name, |_| Some(value.clone())).await.expect("a quorum");
    }

    pub(crate) fn shared(&self, name: &str) -> String {
        let view = self.app.cluster.view().borrow().clone();
        String::from_utf8_lossy(view.shared(name).map_or(&[], |value| value)).into_owned()
    }

    /// Publishes silence until the handle is dropped, or the publisher is ended.
    pub(crate) async fn publish(&self, stream: &str) -> AbortOnDropHandle<()> {
        self.publish_as(stream, None).await.expect("the stream is free")
    }

    pub(crate) async fn publish_as(
        &self,
        stream: &str,
        role: Option<IngestRole>,
    ) -> Result<AbortOnDropHandle<()>, PublishError> {
        // A broadcast that has just ended holds the stream until the cluster knows.
        self.app.streams.flush_updates().await;
        let info = session_info(Role::Publisher, stream);
        let session = self.app.sessions.open(info).expect("a session");
        let mut publisher =
            self.app.streams.publish_as(&session.info().stream, &session, role).await?;
        let track = publisher.add_track(MediaKind::Audio).expect("a track");
        let opus = OpusConfig { channels: 1, pre_skip: 312, input_sample_rate: 48_000 };
        publisher.configure(track, Codec::Opus(opus)).expect("a codec");
        let clock = self.app.clock;
        Ok(AbortOnDropHandle::new(tokio::spawn(async move {
            let (_session, mut ticks) = (session, tokio::time::interval(Duration::from_millis(20)));
            for frame in 0.. {
                ticks.tick().await;
                let (pts, payload) =
                    (MediaTime::new(frame * 960, ClockRate::OPUS), OPUS_FRAME.into());
                let frame = RawFrame { pts, dts: pts, keyframe: true, capture: None, payload };
                if publisher.push(track, frame, clock.now()).is_err() {
                    return;
                }
            }
        })))
    }
}

pub(crate) fn session_info(role: Role, stream: &str) -> SessionInfo {
    let stream = StreamName::parse(stream).expect("a name");
    SessionInfo { role, protocol: "test", stream, peer: ([127, 0, 0, 1], 0).into() }
}

/// The status and the body; status 0 without an answer.
pub(crate) async fn get(client: &Client, path: &str) -> (u16, String) {
    send(client, "GET", path, "").await
}

pub(crate) async fn send(client: &Client, method: &str, path: &str, json: &str) -> (u16, String) {
    let request = http::Request::builder().method(method).uri(path);
    let request = request.header("content-type", "application/json");
    match client.send(request, json.to_owned().into()).await {
        Ok(response) => (response.status, String::from_utf8_lossy(&response.body).into_owned()),
        Err(error) => (0, error),
    }
}

/// Waits for an answer that contains `text`, and returns it.
pub(crate) async fn answer_with(client: &Client, path: &str, text: &str) -> (u16, String) {
    let end = tokio::time::Instant::now() + TIMEOUT;
    loop {
        let (status, body) = get(client, path).await;
        if body.contains(text) {
            return (status, body);
        }
        assert!(tokio::time::Instant::now() < end, "{path} lacks {text}: {status} {body}");
        tokio::time::sleep(POLL_INTERVAL * 5).await;
    }
}

/// Waits until some of a stream's recording is stored, and returns the recording's id.
pub(crate) async fn recording_of(client: &Client, stream: &str) -> Value {
    let (_, list) =
        answer_with(client, &format!("/api/v1/recordings?stream={stream}"), "\"id\"").await;
    serde_json::from_str::<Value>(&list).expect("JSON")["recordings"][0]["id"].take()
}

/// Takes events while it is up, and else answers 503.
pub(crate) struct Receiver {
    address: SocketAddr,
    is_up: Arc<AtomicBool>,
    /// Each event that was offered, and whether it was taken.
    offers: Arc<Mutex<Vec<(Value, bool)>>>,
    _server: AbortOnDropHandle<std::io::Result<()>>,
}

impl Receiver {
    pub(crate) async fn start(is_up: bool) -> Self {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("an address");
        let (is_up, offers) = (Arc::new(AtomicBool::new(is_up)), Arc::<Mutex<Vec<_>>>::default());
        let (state, log) = (Arc::clone(&is_up), Arc::clone(&offers));
        let take = move |axum::Json(event): axum::Json<Value>| async move {
            let is_up = state.load(Ordering::SeqCst);
            log.lock().push((event, is_up));
            if is_up { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE }
        };
        let server = axum::serve(listener, axum::Router::new().fallback(take)).into_future();
        Self { address, is_up, offers, _server: AbortOnDropHandle::new(tokio::spawn(server)) }
    }

    /// Its section for `recording.finished`.
    pub(crate) fn section(&self) -> String {
        self.section_for("recording.finished")
    }

    pub(crate) fn section_for(&self, event: &str) -> String {
        let url = format!("http://{}/", self.address);
        format!("[[webhooks]]\nurl = {url:?}\nevents = [{event:?}]\n")
    }

    pub(crate) fn come_up(&self) {
        self.is_up.store(true, Ordering::SeqCst);
    }

    /// The events that it has taken, or refused.
    pub(crate) fn events(&self, were_taken: bool) -> Vec<Value> {
        let offers = self.offers.lock();
        let matching = offers.iter().filter(|(_, is_taken)| *is_taken == were_taken);
        matching.map(|(event, _)| event.clone()).collect()
    }

    /// Waits until it has taken, or refused, `count` events.
    pub(crate) async fn wait_for(&self, count: usize, were_taken: bool) -> Vec<Value> {
        let arrived = async {
            while self.events(were_taken).len() < count {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        // Long enough for a dead origin to be given up, and for the longest pause between attempts.
        tokio::time::timeout(3 * TIMEOUT, arrived).await.expect("the events are offered");
        self.events(were_taken)
    }
}
