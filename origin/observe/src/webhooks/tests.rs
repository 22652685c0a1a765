use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};

use axum::Router;
use axum::extract::Path;
use axum::routing::post;
use headwater_context::meeting::{Events as _, KeptEvent};
use headwater_context::testing::TestNode;
use http::StatusCode;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::sync::mpsc;

use super::Webhooks;
use crate::SCHEMA;

/// A service that answers `status`, and then 200. It hands out each request's path and body.
struct Service {
    url: String,
    status: Arc<AtomicU16>,
    requests: mpsc::Receiver<(String, Value)>,
}

impl Service {
    async fn start() -> Self {
        let (status, (sender, requests)) = (Arc::new(AtomicU16::new(200)), mpsc::channel(16));
        let next = Arc::clone(&status);
        let take = move |Path(path): Path<String>, body: String| async move {
            sender.try_send((path, serde_json::from_str(&body).unwrap())).unwrap();
            StatusCode::from_u16(next.swap(200, Ordering::Relaxed)).unwrap()
        };
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        tokio::spawn(
            axum::serve(listener, Router::new().route("/{path}", post(take))).into_future(),
        );
        Self { url, status, requests }
    }

    async fn next(&mut self) -> (String, Value) {
        self.requests.recv().await.unwrap()
    }
}

async fn start(toml: &str) -> (TestNode, Arc<Webhooks>) {
    let node = TestNode::start(&[SCHEMA], toml).await;
    let webhooks = Webhooks::new(&node.context);
    (node, webhooks)
}

#[tokio::test]
async fn a_receiver_gets_only_its_events_of_its_streams() {
    let mut service = Service::start().await;
    let url = &service.url;
    let (node, _webhooks) = start(&format!(
        "[[webhooks]]\nurl = '{url}/ends'\nevents = ['session.ended']\nstreams = ['sale/*']"
    ))
    .await;
    drop(node.publish("sports/final").await);
    drop(node.publish("sale/art").await);
    let (path, event) = service.next().await;
    assert_eq!(
        json!([path, event["event"], event["stream"], event["session"]["role"]]),
        json!(["ends", "session.ended", "sale/art", "publisher"])
    );
}

#[tokio::test]
async fn a_failed_event_is_sent_again_before_the_next_of_its_session() {
    let mut service = Service::start().await;
    let (node, _webhooks) = start(&format!("[[webhooks]]\nurl = '{}/all'", service.url)).await;
    service.status.store(503, Ordering::Relaxed);
    drop(node.publish("a").await);
    let (_, refused) = service.next().await;
    assert_eq!(refused["event"], "session.started");
    assert_eq!(service.next().await.1, refused);
    assert_eq!(service.next().await.1["event"], "session.ended");
}

#[tokio::test]
async fn a_kept_event_stays_with_its_source_unless_it_is_taken_or_refused_for_good() {
    let mut service = Service::start().await;
    let (node, webhooks) = start(&format!("[[webhooks]]\nurl = '{}/all'", service.url)).await;
    let event = KeptEvent {
        id: "7".into(),
        name: "lot.closed",
        stream: "sale/art".parse().unwrap(),
        time: node.context.clock.now(),
        detail: ("lot", json!({ "id": "1" })),
    };
    let receiver = webhooks.receivers_of(event.name, &event.stream).pop().unwrap();
    for (status, is_done) in [(200, true), (410, true), (401, false), (404, false), (503, false)] {
        service.status.store(status, Ordering::Relaxed);
        assert_eq!(webhooks.offer(&receiver, &event).await.is_ok(), is_done, "{status}");
        assert_eq!(service.next().await.1["id"], "7");
    }
}
