//! The WHEP "Server Sent Events" extension (a separate document after draft-ietf-wish-whep-02):
//! publisher state, layers, viewer count and reconnect requests.
//!
//! `POST …/sse` with a JSON list of event names returns the URL of their feed. `GET …/sse` is a
//! feed of all events. `DELETE` on a feed's URL ends it.

use headwater_context::Context;
use headwater_http::Problem;
use headwater_http::errors;
use headwater_http::params;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::response::sse::{Event, KeepAlive, Sse};
use axum::response::{IntoResponse as _, Response};
use headwater_cluster::command::NodeState;
use headwater_cluster::id::NodeId;
use headwater_cluster::view::View;
use headwater_media::{Broadcast, BroadcastState, BroadcastWatch, SessionId, StreamName};
use http::{Method, StatusCode};
use tokio_util::sync::CancellationToken;

use crate::layers::{Layer, LayerSelector};
use crate::reply;
use crate::signalling::{JSON, Request, media_type};

/// The extension's `Link` relation.
pub(crate) const RELATION: &str = "urn:ietf:params:whep:ext:core:server-sent-events";
/// The last path segment of the extension's URL.
pub(crate) const PATH: &str = "sse";
/// How often the viewer count is checked.
const COUNT_INTERVAL: Duration = Duration::from_secs(1);
/// Keepalive interval of a quiet feed.
const ALIVE_INTERVAL: Duration = Duration::from_secs(15);
/// Maximum event names read from a request. There are five events.
const LISTED_MAX: usize = 16;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Kind {
    /// A publisher is connected.
    Active,
    /// The publisher is disconnected.
    Inactive,
    /// The available video layers.
    Layers,
    /// This node is draining: reconnect, preferably to another node.
    Reconnect,
    /// How many WebRTC and SRT viewers the stream has.
    ViewerCount,
}

const KINDS: [Kind; 5] =
    [Kind::Active, Kind::Inactive, Kind::Layers, Kind::Reconnect, Kind::ViewerCount];

impl Kind {
    fn name(self) -> &'static str {
        match self {
            Self::Active => "active",
            Self::Inactive => "inactive",
            Self::Layers => "layers",
            Self::Reconnect => "reconnect",
            Self::ViewerCount => "viewercount",
        }
    }
}

/// Comma-separated event names, as used in URLs and `Link`.
fn list(kinds: &[Kind]) -> String {
    kinds.iter().map(|kind| kind.name()).collect::<Vec<_>>().join(",")
}

/// The `Link` header value that advertises events for the session at `location`.
pub(crate) fn link(location: &str) -> String {
    format!("<{location}/{PATH}>; rel=\"{RELATION}\"; events=\"{}\"", list(&KINDS))
}

/// Parses event names, rejecting unknown ones and an empty list.
fn parse_kinds<'a>(names: impl Iterator<Item = &'a str>) -> Result<Vec<Kind>, Problem> {
    let refused = |why: String| {
        let detail = format!("{why}; the session's events are {}", list(&KINDS));
        Problem::new(StatusCode::BAD_REQUEST, "unknown-event", "No such event", detail)
    };
    let names: Vec<_> = names.take(LISTED_MAX).collect();
    let is_unknown = |name: &&&str| KINDS.iter().all(|kind| kind.name() != **name);
    if let Some(unknown) = names.iter().find(is_unknown) {
        return Err(refused(format!("there is no event {unknown:?}")));
    }
    let kinds: Vec<_> = KINDS.into_iter().filter(|kind| names.contains(&kind.name())).collect();
    if kinds.is_empty() { Err(refused("no event is named".to_owned())) } else { Ok(kinds) }
}

/// Handles `…/{session}/{path}`.
pub(crate) async fn answer(
    request: &Request,
    stream: &StreamName,
    session: &str,
    path: &str,
    body: Body,
) -> Result<Response, Problem> {
    let names = match path.split_once('/') {
        None if path == PATH => None,
        Some((PATH, names)) => Some(names),
        _ => return Err(errors::no_such_session()),
    };
    let methods = if names.is_none() { "GET, POST, OPTIONS" } else { "GET, DELETE, OPTIONS" };
    match request.parts.method {
        Method::OPTIONS => {
            return Ok(reply::options(
                methods,
                names.is_none().then_some((reply::ACCEPT_POST, JSON)),
            ));
        }
        Method::GET | Method::POST if names.is_none() => {}
        Method::GET | Method::DELETE if names.is_some() => {}
        _ => return Err(reply::wrong_method(methods)),
    }
    let id = params::session(session)?;
    request.allow_session(stream, id).await?;
    match request.parts.method {
        Method::POST => return subscribe(request, stream, id, body).await,
        Method::DELETE if request.service.sessions.delete_feed(id) => {
            return Ok(StatusCode::OK.into_response());
        }
        Method::DELETE => return Err(no_such_feed()),
        _ => {}
    }
    let kinds = match names {
        Some(names) => parse_kinds(names.split(','))?,
        None => KINDS.to_vec(),
    };
    feed(request, stream, id, kinds)
}

/// 404 for a deleted feed.
fn no_such_feed() -> Problem {
    let detail = "the session has ended, or this feed was deleted; POST to …/sse for a new one";
    Problem::new(StatusCode::NOT_FOUND, "feed-not-found", "Feed not found", detail)
}

/// `POST`: returns a feed URL that encodes the requested events. An empty body means all events.
async fn subscribe(
    request: &Request,
    stream: &StreamName,
    id: SessionId,
    body: Body,
) -> Result<Response, Problem> {
    let text = request.text(body).await?;
    let kinds = if text.is_empty() {
        KINDS.to_vec()
    } else {
        media_type(&request.parts.headers, JSON)?;
        let names: Vec<String> = serde_json::from_str(&text).map_err(|error| {
            errors::malformed_body(format!("send a JSON list of event names: {error}"))
        })?;
        parse_kinds(names.iter().map(String::as_str))?
    };
    if !request.service.sessions.allow_feed(id) {
        return Err(errors::no_such_session());
    }
    reply::feed_created(&format!("/whep/{stream}/-/{id}/{PATH}/{}", list(&kinds)))
}

/// `GET`: streams events until the session ends or opens another feed.
fn feed(
    request: &Request,
    stream: &StreamName,
    id: SessionId,
    kinds: Vec<Kind>,
) -> Result<Response, Problem> {
    let context = &request.context;
    let cancelled = request.service.sessions.feed(id).ok_or_else(no_such_feed)?;
    let broadcast = context.streams.get(stream).ok_or_else(|| errors::no_such_stream(stream))?;
    let mut ticks = tokio::time::interval(COUNT_INTERVAL);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let feed = Feed {
        context: Arc::clone(context),
        changes: broadcast.watch(),
        broadcast,
        session: id,
        ticks,
        cancelled,
        kinds,
        selector: request.service.sessions.selector(id),
        active: None,
        layers: Vec::new(),
        viewers: None,
        reconnect_sent: false,
    };
    let events = futures_util::stream::unfold(feed, |mut feed| async move {
        let event = feed.next().await?;
        Some((Ok::<_, !>(event), feed))
    });
    let alive = KeepAlive::new().interval(ALIVE_INTERVAL);
    // Stop reverse proxies from buffering the events.
    Ok(([("x-accel-buffering", "no")], Sse::new(events).keep_alive(alive)).into_response())
}

/// A feed's event sources and the state that it last reported.
struct Feed {
    context: Arc<Context>,
    broadcast: Broadcast,
    session: SessionId,
    changes: BroadcastWatch,
    ticks: tokio::time::Interval,
    cancelled: CancellationToken,
    kinds: Vec<Kind>,
    selector: Option<Arc<LayerSelector>>,
    active: Option<bool>,
    layers: Vec<Layer>,
    viewers: Option<usize>,
    reconnect_sent: bool,
}

impl Feed {
    /// The next event; `None` once the session ends or the node shuts down. Shutdown waits for open
    /// requests before it ends sessions, so the feed must end first.
    async fn next(&mut self) -> Option<Event> {
        loop {
            let draining = self.context.health.is_draining();
            let is_leaving = self.context.is_draining();
            self.reconnect_sent &= is_leaving;
            if is_leaving && !self.reconnect_sent && self.kinds.contains(&Kind::Reconnect) {
                let url = self.failover_url();
                // A node drained by the cluster keeps running, so stay if there is no other.
                if draining || url.is_some() {
                    self.reconnect_sent = true;
                    return Some(reconnect(url));
                }
            }
            if draining {
                return None;
            }
            if let Some(event) = self.next_change() {
                return Some(event);
            }
            let is_open = tokio::select! {
                () = self.cancelled.cancelled() => false,
                more = self.changes.changed() => more,
                _ = self.ticks.tick() => true,
            };
            // If shutdown ended the session, loop once more to send `reconnect`.
            if !is_open && !self.context.health.is_draining() {
                return None;
            }
        }
    }

    /// The stream's WHEP endpoint on another node.
    fn failover_url(&self) -> Option<String> {
        let view = self.context.cluster.view().borrow().clone();
        let base = failover_node(&view, self.context.cluster.node(), self.session)?;
        Some(format!("{}/whep/{}", base.trim_end_matches('/'), self.broadcast.name()))
    }

    /// An event for the next unreported change.
    fn next_change(&mut self) -> Option<Event> {
        let active = self.broadcast.state() == BroadcastState::Live;
        let kind = if active { Kind::Active } else { Kind::Inactive };
        let before = self.active.replace(active);
        // A feed never begins with `inactive`.
        let changed = before != Some(active) && (active || before.is_some());
        if changed && self.kinds.contains(&kind) {
            return Some(Event::default().event(kind.name()).data("{}"));
        }
        if self.kinds.contains(&Kind::Layers)
            && let Some(selector) = &self.selector
        {
            let layers = selector.layers(&self.broadcast);
            if layers != self.layers {
                let data = selector.describe(&layers).to_string();
                self.layers = layers;
                return Some(Event::default().event(Kind::Layers.name()).data(data));
            }
        }
        if self.kinds.contains(&Kind::ViewerCount) {
            let viewers = self.context.sessions.viewers(self.broadcast.name());
            if self.viewers.replace(viewers) != Some(viewers) {
                let data = serde_json::json!({ "viewercount": viewers }).to_string();
                return Some(Event::default().event(Kind::ViewerCount.name()).data(data));
            }
        }
        None
    }
}

/// The `reconnect` event. Without a URL, the player reuses its endpoint.
fn reconnect(url: Option<String>) -> Event {
    let data = url.map_or_else(|| serde_json::json!({}), |url| serde_json::json!({ "url": url }));
    Event::default().event(Kind::Reconnect.name()).data(data.to_string())
}

/// The base URL of a node to move to from `own`. Prefers the same region, and spreads viewers by
/// session id.
fn failover_node(view: &View, own: NodeId, session: SessionId) -> Option<&str> {
    let region = view.node(own).map(|node| &node.info.region);
    let others = view.nodes().filter(|node| {
        node.state() == NodeState::Up && node.info.id != own && !node.info.http.is_empty()
    });
    let (near, far): (Vec<_>, Vec<_>) = others.partition(|node| Some(&node.info.region) == region);
    let others = if near.is_empty() { far } else { near };
    let number: usize = session.to_string().bytes().map(usize::from).sum();
    let node = others.get(number.checked_rem(others.len())?)?;
    node.info.http.first().map(String::as_str)
}

#[cfg(test)]
mod tests {
    use headwater_cluster::command::{Command, NodeInfo, Role};
    use headwater_cluster::id::{Incarnation, NodeName, Region};
    use headwater_cluster::state::State;

    use super::*;

    #[test]
    fn viewers_of_a_draining_node_prefer_the_same_region() {
        let mut state = State::default();
        let mut put = |id: u64, region: &str| {
            let info = NodeInfo {
                id: NodeId(id),
                name: NodeName::parse("n").unwrap(),
                role: Role::Origin,
                region: Region::parse(region).unwrap(),
                address: String::new(),
                http: vec![format!("http://{region}{id}")],
                capacity_mbps: 1,
                incarnation: Incarnation(1),
            };
            state.apply(id, &Command::PutNode(info));
            View::from(state.directory())
        };
        let session = |first: u8| {
            let mut bytes = [0; 16];
            bytes[0] = first;
            SessionId::from_random(bytes)
        };
        put(1, "eu");
        let view = put(2, "us");
        assert_eq!(failover_node(&view, NodeId(1), session(1)), Some("http://us2"));
        put(3, "us");
        put(4, "eu");
        let view = put(5, "eu");
        let mut bases: Vec<_> =
            (0..50).filter_map(|first| failover_node(&view, NodeId(1), session(first))).collect();
        bases.sort_unstable();
        bases.dedup();
        assert_eq!(bases, ["http://eu4", "http://eu5"]);
    }

    #[test]
    fn unknown_events_are_refused() {
        let of = |names: &str| parse_kinds(names.split(',')).map(|kinds| list(&kinds));
        assert_eq!(of("viewercount,active").unwrap(), "active,viewercount");
        assert_eq!(of("inactive,inactive").unwrap(), "inactive");
        for bad in ["", "scte35", "Active", "viewercount,scte35,active"] {
            assert_eq!(of(bad).unwrap_err().status(), 400, "{bad}");
        }
    }
}
