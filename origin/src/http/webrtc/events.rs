//! The server-sent events of a WHEP session ("Server Sent Events" of the WHEP core extensions, which
//! drafts after draft-ietf-wish-whep-02 leave to a document of its own): whether the stream has a
//! publisher, which layers, how many watch it, and that the node is about to go.
//!
//! `POST …/sse` with a JSON list of event names answers with the URL of a feed of these events;
//! `GET …/sse` itself is a feed of all of them, and `DELETE` of a feed's URL ends it.
//!
//! Not here: which sessions there are (`sessions`), the viewers of LL-HLS, which have no sessions.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::response::sse::{Event, KeepAlive, Sse};
use axum::response::{IntoResponse as _, Response};
use headwater_cluster::command::NodeState;
use headwater_cluster::id::NodeId;
use headwater_cluster::view::View;
use headwater_media::{Broadcast, BroadcastState, BroadcastWatch, SessionId, StreamName};
use http::{HeaderValue, Method, StatusCode};
use tokio_util::sync::CancellationToken;

use super::layers::{Layer, Screen};
use super::{JSON, Request, media_type, reply};
use crate::http::{App, Problem, api, names};

/// The extension's name, as `Link` gives it.
pub(super) const RELATION: &str = "urn:ietf:params:whep:ext:core:server-sent-events";
/// The last part of the extension's URL.
pub(super) const PATH: &str = "sse";
/// How often the number of viewers is looked at.
const COUNT_INTERVAL: Duration = Duration::from_secs(1);
/// How often a feed with nothing to say shows that it is alive.
const ALIVE_INTERVAL: Duration = Duration::from_secs(15);
/// Entries of a list of events that are read; there are five events.
const LISTED_MAX: usize = 16;

/// One kind of event.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Kind {
    /// A publisher is connected.
    Active,
    /// The publisher is away.
    Inactive,
    /// Which layers of video there are.
    Layers,
    /// The session is better begun anew: on another node, since this one is about to go.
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

/// The names of these events, as a URL and `Link` list them.
fn list(kinds: &[Kind]) -> String {
    kinds.iter().map(|kind| kind.name()).collect::<Vec<_>>().join(",")
}

/// The `Link` by which the session at `location` offers its events.
pub(super) fn link(location: &str) -> String {
    format!("<{location}/{PATH}>; rel=\"{RELATION}\"; events=\"{}\"", list(&KINDS))
}

/// The events of these names, which must be among those that the session's `Link` lists.
fn wanted<'a>(names: impl Iterator<Item = &'a str>) -> Result<Vec<Kind>, Problem> {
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

/// Answers a request for `…/{session}/{path}`.
pub(super) async fn answer(
    request: &Request,
    stream: &StreamName,
    session: &str,
    path: &str,
    body: Body,
) -> Result<Response, Problem> {
    let names = match path.split_once('/') {
        None if path == PATH => None,
        Some((PATH, names)) => Some(names),
        _ => return Err(names::no_such_session()),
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
    let id = names::session(session)?;
    request.allow(stream)?;
    request.known(stream, id)?;
    match request.parts.method {
        Method::POST => return subscribe(request, stream, id, body).await,
        Method::DELETE if request.app.webrtc.give_feed_up(id) => {
            return Ok(StatusCode::OK.into_response());
        }
        Method::DELETE => return Err(no_such_feed()),
        _ => {}
    }
    let kinds = match names {
        Some(names) => wanted(names.split(','))?,
        None => KINDS.to_vec(),
    };
    feed(request, stream, id, kinds)
}

/// 404 for a feed that its session gave up.
fn no_such_feed() -> Problem {
    let detail = "the session has ended, or gave this feed up; POST to …/sse for a new one";
    Problem::new(StatusCode::NOT_FOUND, "feed-not-found", "Feed not found", detail)
}

/// `POST`: a list of events becomes the URL of their feed, which says it all. Without a body all
/// events are meant.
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
            let detail = format!("send a JSON list of event names: {error}");
            Problem::new(StatusCode::BAD_REQUEST, "malformed-body", "Malformed body", detail)
        })?;
        wanted(names.iter().map(String::as_str))?
    };
    if !request.app.webrtc.offer_feed(id) {
        return Err(names::no_such_session());
    }
    reply::feed_created(&format!("/whep/{stream}/-/{id}/{PATH}/{}", list(&kinds)))
}

/// `GET`: the events as they come, until the session is over or asks for another feed.
fn feed(
    request: &Request,
    stream: &StreamName,
    id: SessionId,
    kinds: Vec<Kind>,
) -> Result<Response, Problem> {
    let app = &request.app;
    let over = app.webrtc.feed(id).ok_or_else(no_such_feed)?;
    let broadcast = app.streams.get(stream).ok_or_else(|| names::no_such_stream(stream))?;
    let feed = Feed::new(Arc::clone(app), broadcast, id, kinds, over);
    let events = futures_util::stream::unfold(feed, |mut feed| async move {
        let event = feed.next().await?;
        Some((Ok::<_, Infallible>(event), feed))
    });
    let alive = KeepAlive::new().interval(ALIVE_INTERVAL);
    let mut response = Sse::new(events).keep_alive(alive).into_response();
    // Proxies that buffer answers would keep the events to themselves.
    response.headers_mut().insert("x-accel-buffering", HeaderValue::from_static("no"));
    Ok(response)
}

/// What a feed has said so far, and whence it learns more.
struct Feed {
    app: Arc<App>,
    broadcast: Broadcast,
    session: SessionId,
    changes: BroadcastWatch,
    ticks: tokio::time::Interval,
    over: CancellationToken,
    kinds: Vec<Kind>,
    screen: Option<Arc<Screen>>,
    active: Option<bool>,
    layers: Vec<Layer>,
    viewers: Option<usize>,
    /// It has said that the node is about to go.
    farewell: bool,
}

impl Feed {
    fn new(
        app: Arc<App>,
        broadcast: Broadcast,
        session: SessionId,
        kinds: Vec<Kind>,
        over: CancellationToken,
    ) -> Self {
        let mut ticks = tokio::time::interval(COUNT_INTERVAL);
        ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        Self {
            changes: broadcast.watch(),
            screen: app.webrtc.screen(session),
            app,
            broadcast,
            session,
            ticks,
            over,
            kinds,
            active: None,
            layers: Vec::new(),
            viewers: None,
            farewell: false,
        }
    }

    /// The next event; `None` when the session is over, or about to be: the node waits for its
    /// requests before it ends its sessions.
    async fn next(&mut self) -> Option<Event> {
        loop {
            let draining = self.app.health.is_draining();
            let leaves = draining || api::drains(&self.app.cluster);
            self.farewell &= leaves;
            if leaves && !self.farewell && self.kinds.contains(&Kind::Reconnect) {
                let url = self.elsewhere();
                // A node that the cluster drains goes on for a while: without another one it is the best.
                if draining || url.is_some() {
                    self.farewell = true;
                    return Some(farewell(url));
                }
            }
            if draining {
                return None;
            }
            if let Some(event) = self.news() {
                return Some(event);
            }
            let goes_on = tokio::select! {
                () = self.over.cancelled() => false,
                more = self.changes.changed() => more,
                _ = self.ticks.tick() => true,
            };
            // A node that is about to stop ends its sessions, and has something to say.
            if !goes_on && !self.app.health.is_draining() {
                return None;
            }
        }
    }

    /// The stream's endpoint at another node.
    fn elsewhere(&self) -> Option<String> {
        let view = self.app.cluster.view().borrow().clone();
        let base = another(&view, self.app.cluster.node(), self.session)?;
        Some(format!("{}/whep/{}", base.trim_end_matches('/'), self.broadcast.name()))
    }

    /// Something that has not been said yet.
    fn news(&mut self) -> Option<Event> {
        let active = self.broadcast.state() == BroadcastState::Live;
        let kind = if active { Kind::Active } else { Kind::Inactive };
        let before = self.active.replace(active);
        // A feed never begins with `inactive`.
        let news = before != Some(active) && (active || before.is_some());
        if news && self.kinds.contains(&kind) {
            return Some(Event::default().event(kind.name()).data("{}"));
        }
        if self.kinds.contains(&Kind::Layers)
            && let Some(screen) = &self.screen
        {
            let layers = screen.layers(&self.broadcast);
            if layers != self.layers {
                let data = screen.describe(&layers).to_string();
                self.layers = layers;
                return Some(Event::default().event(Kind::Layers.name()).data(data));
            }
        }
        if self.kinds.contains(&Kind::ViewerCount) {
            let viewers = self.app.sessions.viewers(self.broadcast.name());
            if self.viewers.replace(viewers) != Some(viewers) {
                let data = serde_json::json!({ "viewercount": viewers }).to_string();
                return Some(Event::default().event(Kind::ViewerCount.name()).data(data));
            }
        }
        None
    }
}

/// Says to begin anew, and where: without a URL, at the same one.
fn farewell(url: Option<String>) -> Event {
    let data = url.map_or_else(|| serde_json::json!({}), |url| serde_json::json!({ "url": url }));
    Event::default().event(Kind::Reconnect.name()).data(data.to_string())
}

/// Where a session of the node `own` may go on: near by if it can, and another node for each, so that they
/// share the viewers.
fn another(view: &View, own: NodeId, session: SessionId) -> Option<&str> {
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
    fn viewers_of_a_node_that_leaves_stay_in_their_region_where_they_can() {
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
        assert_eq!(another(&view, NodeId(1), session(1)), Some("http://us2"));
        put(3, "us");
        put(4, "eu");
        let view = put(5, "eu");
        let mut bases: Vec<_> =
            (0..50).filter_map(|first| another(&view, NodeId(1), session(first))).collect();
        bases.sort_unstable();
        bases.dedup();
        assert_eq!(bases, ["http://eu4", "http://eu5"]);
    }

    #[test]
    fn events_that_the_session_does_not_have_are_refused() {
        let of = |names: &str| wanted(names.split(',')).map(|kinds| list(&kinds));
        assert_eq!(of("viewercount,active").unwrap(), "active,viewercount");
        assert_eq!(of("inactive,inactive").unwrap(), "inactive");
        for bad in ["", "scte35", "Active", "viewercount,scte35,active"] {
            assert_eq!(of(bad).unwrap_err().status(), 400, "{bad}");
        }
    }
}
