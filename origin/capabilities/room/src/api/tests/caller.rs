//! A client of a room by HTTP, with a token.

use std::time::Duration;

use axum::body::{Body, BodyDataStream, to_bytes};
use futures_util::StreamExt as _;
use headwater_access::signing::random_text;
use headwater_context::testing::{OPERATOR, STRANGER, TestNode};
use http::{HeaderMap, Request, Response};
use serde_json::{Value, json};
use tokio::time::timeout;

pub(super) const ROOM: &str = "sale/spring";
/// Ends a wait for what never comes.
pub(super) const TIMEOUT: Duration = Duration::from_secs(30);

/// A request's body. A text is sent as CSV.
pub(super) struct Content {
    media_type: &'static str,
    text: String,
}

impl From<()> for Content {
    fn from((): ()) -> Self {
        Self { media_type: "application/json", text: String::new() }
    }
}

impl From<Value> for Content {
    fn from(json: Value) -> Self {
        Self { media_type: "application/json", text: json.to_string() }
    }
}

impl From<&str> for Content {
    fn from(csv: &str) -> Self {
        Self { media_type: "text/csv", text: csv.to_owned() }
    }
}

pub(super) struct Answer {
    pub(super) status: u16,
    pub(super) headers: HeaderMap,
    pub(super) text: String,
    /// Null unless the body is one JSON value.
    pub(super) json: Value,
}

pub(super) struct Caller<'a> {
    node: &'a TestNode,
    peer: &'static str,
    headers: Vec<(&'static str, String)>,
}

impl<'a> Caller<'a> {
    pub(super) fn new(node: &'a TestNode, token: String) -> Self {
        Self { node, peer: STRANGER, headers: vec![("authorization", format!("Bearer {token}"))] }
    }

    pub(super) fn on_own_machine(self) -> Self {
        Self { peer: OPERATOR, ..self }
    }

    pub(super) fn with_header(mut self, name: &'static str, value: &str) -> Self {
        self.headers.push((name, value.to_owned()));
        self
    }

    async fn respond(&self, request: &str, content: Content) -> Response<Body> {
        let (method, path) = request.split_once(' ').unwrap();
        let mut request =
            Request::builder().method(method).uri(path).header("content-type", content.media_type);
        for (name, value) in &self.headers {
            request = request.header(*name, value);
        }
        self.node.respond(self.peer, request, &content.text).await
    }

    /// Any request, such as `GET /rooms/-/keys`.
    pub(super) async fn request(&self, request: &str, content: impl Into<Content>) -> Answer {
        let (head, body) = self.respond(request, content.into()).await.into_parts();
        let bytes = to_bytes(body, usize::MAX).await.unwrap();
        Answer {
            status: head.status.as_u16(),
            headers: head.headers,
            text: String::from_utf8_lossy(&bytes).into_owned(),
            json: serde_json::from_slice(&bytes).unwrap_or_default(),
        }
    }

    /// A request to the room's API, such as `GET lots/1`.
    pub(super) async fn api(&self, request: &str, content: impl Into<Content>) -> Answer {
        let request = request.replacen(' ', &format!(" /api/v1/rooms/{ROOM}/-/"), 1);
        self.request(&request, content).await
    }

    /// A request to the room's API that must succeed.
    pub(super) async fn must(&self, request: &str, content: impl Into<Content>) -> Answer {
        let answer = self.api(request, content).await;
        assert_eq!(answer.status, 200, "{request}: {}", answer.text);
        answer
    }

    /// Reads what the room offers to listeners, such as `lots`.
    pub(super) async fn read(&self, resource: &str) -> Answer {
        self.request(&format!("GET /rooms/{ROOM}/-/{resource}"), ()).await
    }

    /// Sends a message to the room, and returns the receipt.
    pub(super) async fn send(&self, mut message: Value) -> Value {
        message["id"] = random_text(12).unwrap().into();
        self.request(&format!("POST /rooms/{ROOM}"), message).await.json
    }

    /// `kind` is `bid` or `max-bid`.
    pub(super) async fn bid(&self, kind: &str, lot: &str, amount: u64) -> Value {
        self.send(json!({ "kind": kind, "lot": lot, "amount": amount })).await
    }

    /// Closes a lot on its highest bid.
    pub(super) async fn hammer(&self, lot: &str) {
        let seen = self.must(&format!("GET lots/{lot}"), ()).await.json;
        self.must(&format!("POST lots/{lot}/close"), json!({ "seq": seen["bid"] })).await;
    }

    /// Listens by server-sent events, and waits until it has the room's present state.
    pub(super) async fn listen(&self) -> Feed {
        let response = self.respond(&format!("GET /rooms/{ROOM}/-/events"), ().into()).await;
        let mut feed = Feed { body: response.into_body().into_data_stream(), text: String::new() };
        feed.read_until(r#""kind":"synced""#).await;
        feed
    }
}

pub(super) struct Feed {
    body: BodyDataStream,
    /// All that has been read.
    pub(super) text: String,
}

impl Feed {
    pub(super) async fn read_until(&mut self, wanted: &str) {
        let reading = async {
            while !self.text.contains(wanted) {
                let event = self.body.next().await.expect("the feed has ended").unwrap();
                self.text.push_str(&String::from_utf8_lossy(&event));
            }
        };
        let has_come = timeout(TIMEOUT, reading).await.is_ok();
        assert!(has_come, "no {wanted} in {}", self.text);
    }
}
