//! Passes a request about a session to the node that has it, so that a balancer needs no affinity.
//!
//! A session's id names its node. That node decides the request as if the client had sent it there.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, BodyDataStream};
use axum::response::Response;
use dashmap::DashMap;
use futures_util::{FutureExt as _, StreamExt as _};
use headwater_cluster::command::NodeState;
use headwater_cluster::id::NodeId;
use headwater_context::Context;
use headwater_context::calls::CallKind;
use headwater_http::Problem;
use headwater_media::SessionId;
use http::header::CONTENT_TYPE;
use http::{HeaderMap, StatusCode};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;

use crate::WebRtcService;
use crate::signalling::{Protocol, Request};

/// Calls in flight to one node: a quarter of what its connection carries, which the cluster needs too.
const CALLS_MAX: usize = 16;
/// For a slot and the answer together.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Event feeds are polled, since a call that waited would hold a slot.
const FEED_INTERVAL: Duration = Duration::from_secs(1);
const ANSWER_BYTES_MAX: usize = 64 << 10;

type Headers = Vec<(String, String)>;

#[derive(Serialize, Deserialize)]
enum Call {
    /// Answered by an [`Answer`].
    Request(Forwarded),
    /// Answered by a feed's new text, or by `null` after its end.
    Events { session: SessionId, feed: u64 },
}

#[derive(Serialize, Deserialize)]
struct Forwarded {
    session: SessionId,
    protocol: Protocol,
    peer: SocketAddr,
    method: String,
    uri: String,
    /// Below the protocol's prefix, decoded.
    path: String,
    headers: Headers,
    body: String,
}

#[derive(Serialize, Deserialize)]
struct Answer {
    status: u16,
    headers: Headers,
    body: String,
    /// The number of the event feed that is the body.
    feed: Option<u64>,
}

/// The slots for calls to each node.
#[derive(Default)]
pub(crate) struct Slots(DashMap<NodeId, Arc<Semaphore>>);

impl Slots {
    fn of(&self, node: NodeId) -> Arc<Semaphore> {
        self.0.retain(|_, slots| Arc::strong_count(slots) > 1);
        self.0.entry(node).or_insert_with(|| Arc::new(Semaphore::new(CALLS_MAX))).clone()
    }
}

/// The other node that has issued `session`, unless it is down.
pub(crate) fn node_of(context: &Context, session: SessionId) -> Option<NodeId> {
    if session.is_of_node(context.cluster.node().0) {
        return None;
    }
    let view = context.cluster.view().borrow().clone();
    let running = view.nodes().filter(|node| node.state() != NodeState::Down);
    running.map(|node| node.info.id).filter(|node| session.is_of_node(node.0)).max()
}

pub(crate) async fn send(
    request: &Request,
    (node, session): (NodeId, SessionId),
    path: &str,
    body: Body,
) -> Result<Response, Problem> {
    let forwarded = Call::Request(Forwarded {
        session,
        protocol: request.protocol,
        peer: request.peer,
        method: request.parts.method.to_string(),
        uri: request.parts.uri.to_string(),
        path: path.to_owned(),
        headers: list(&request.parts.headers),
        body: request.text(body).await?,
    });
    let answer: Answer = call(&request.service, node, &forwarded).await?;
    let body = match answer.feed {
        Some(feed) => follow(Arc::clone(&request.service), node, session, feed),
        None => answer.body.into(),
    };
    let mut response = Response::builder().status(answer.status);
    for (name, value) in answer.headers {
        response = response.header(name, value);
    }
    response.body(body).map_err(unreachable)
}

/// A feed of another node. It ends if that node fails, and the client opens it again.
fn follow(service: Arc<WebRtcService>, node: NodeId, session: SessionId, feed: u64) -> Body {
    let next = move |pause: Duration| {
        let service = Arc::clone(&service);
        async move {
            tokio::time::sleep(pause).await;
            // A shutdown waits for open requests.
            if service.context.health.is_draining() {
                return None;
            }
            let events = Call::Events { session, feed };
            let text: Option<String> = call(&service, node, &events).await.ok()?;
            Some((text?, FEED_INTERVAL))
        }
    };
    let texts = futures_util::stream::unfold(Duration::ZERO, next);
    let news = texts.filter(|text| std::future::ready(!text.is_empty()));
    Body::from_stream(news.map(Ok::<_, !>))
}

async fn call<T: DeserializeOwned>(
    service: &WebRtcService,
    node: NodeId,
    call: &Call,
) -> Result<T, Problem> {
    let mut payload = vec![CallKind::WebRtc.byte()];
    serde_json::to_writer(&mut payload, call).map_err(unreachable)?;
    let slots = service.forwarding.of(node);
    let exchange = async {
        let _slot = slots.acquire().await;
        service.context.cluster.call_node(node, payload).await
    };
    let answer = tokio::time::timeout(TIMEOUT, exchange).await;
    let answer = answer.map_err(|_| unreachable("no answer in time"))?.map_err(unreachable)?;
    serde_json::from_slice(&answer).map_err(unreachable)
}

fn unreachable(cause: impl std::fmt::Display) -> Problem {
    let detail = format!("the node that has this session cannot be asked: {cause}");
    let status = StatusCode::SERVICE_UNAVAILABLE;
    Problem::new(status, "session-unreachable", "Session unreachable", detail).retry_after(2)
}

/// Signalling reads no header that is not text.
fn list(headers: &HeaderMap) -> Headers {
    let text = |value: &http::HeaderValue| String::from_utf8_lossy(value.as_bytes()).into_owned();
    headers.iter().map(|(name, value)| (name.to_string(), text(value))).collect()
}

/// Answers another node's call; `None` if it is unreadable.
pub(crate) async fn answer(service: Arc<WebRtcService>, call: &[u8]) -> Option<Vec<u8>> {
    let json = match serde_json::from_slice(call).ok()? {
        Call::Request(forwarded) => serde_json::to_vec(&decide(service, forwarded).await?),
        Call::Events { session, feed } => {
            let feed = service.sessions.forwarded_feed(session, feed);
            serde_json::to_vec(&feed.and_then(|feed| new_events(&mut feed.lock())))
        }
    };
    json.ok()
}

async fn decide(service: Arc<WebRtcService>, forwarded: Forwarded) -> Option<Answer> {
    let Forwarded { session, protocol, peer, method, uri, path, headers, body } = forwarded;
    let mut request = http::Request::builder().method(method.as_str()).uri(uri);
    for (name, value) in headers {
        request = request.header(name, value);
    }
    let (parts, body) = request.body(Body::from(body)).ok()?.into_parts();
    let request = Request::new(Arc::clone(&service), peer, parts, protocol);
    let (parts, body) = request.answer_forwarded(&path, body).await.into_parts();
    let (status, headers) = (parts.status.as_u16(), list(&parts.headers));
    if parts.headers.get(CONTENT_TYPE).is_some_and(|kind| kind == "text/event-stream") {
        let feed = service.sessions.keep_forwarded_feed(session, body.into_data_stream().fuse());
        return Some(Answer { status, headers, body: String::new(), feed });
    }
    let body = axum::body::to_bytes(body, ANSWER_BYTES_MAX).await.ok()?;
    Some(Answer { status, headers, body: String::from_utf8(body.into()).ok()?, feed: None })
}

/// The body of an event feed that another node polls.
pub(crate) type Feed = futures_util::stream::Fuse<BodyDataStream>;

/// What a feed has to say now; `None` after its end.
fn new_events(feed: &mut Feed) -> Option<String> {
    let mut text = String::new();
    while let Some(Some(Ok(event))) = feed.next().now_or_never() {
        text += &String::from_utf8_lossy(&event);
    }
    (!feed.is_done() || !text.is_empty()).then_some(text)
}

#[cfg(test)]
mod tests {
    use futures_util::stream;

    use super::*;

    #[test]
    fn a_polled_feed_gives_its_last_events_before_it_ends() {
        let events = || stream::iter(["a", "b"]).map(Ok::<_, !>);
        let polls = |body: Body| {
            let mut feed = body.into_data_stream().fuse();
            [new_events(&mut feed), new_events(&mut feed)]
        };
        assert_eq!(polls(Body::from_stream(events())), [Some("ab".into()), None]);
        let open = Body::from_stream(events().chain(stream::pending()));
        assert_eq!(polls(open), [Some("ab".into()), Some(String::new())]);
    }
}
