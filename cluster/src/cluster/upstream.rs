//! A relay's side of the feed: follows one origin, and switches when that becomes silent or loses
//! its quorum. Without an origin the relay keeps its last state.

#![allow(clippy::disallowed_methods, reason = "driver: detects silence by the clock")]

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use quinn::RecvStream;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;

use super::Inner;
use crate::command::Role;
use crate::control::messages::{Request, Response};
use crate::endpoint::{Alpn, ConnectError};
use crate::feed::candidates::{self, Failures};
use crate::feed::follower::Follower;
use crate::feed::wire::{FeedStart, Leadership, Message, Position};
use crate::feed::{MESSAGE_MAX, SINCE_PROTOCOL};
use crate::id::NodeId;
use crate::identity::{Peer, Refusal, peer_of};
use crate::state::State;
use crate::store::relay_cache::CacheWriter;
use crate::transport::hello::frames;
use crate::transport::link::{LiveConnection, request_on};
use crate::transport::wire::{self, CONTROL_MAX, DIRECTORY_MAX, WireError};
use crate::view::{View, Views};

/// Initial and maximum backoff between failed searches.
const BACKOFF: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(1));
/// How long an origin may lack a quorum before the relay looks for another: two elections.
const LEADERLESS_MAX: Duration = Duration::from_secs(1);
/// Maximum messages queued for applying; beyond that QUIC's flow control slows the origin.
const QUEUE_MAX: usize = 8;

/// Delay before the next origin is tried in parallel. A handshake and two requests within a
/// continent take half of it.
const NEXT_AFTER: Duration = Duration::from_millis(150);

/// Timeout of one attempt. An origin that is behind the relay first asks its leader, which may take
/// as long as a proposal.
const ATTEMPT_MAX: Duration = Duration::from_secs(5);

/// The feed's state, shared with the rest of the node.
pub(super) struct Upstream {
    connection: watch::Sender<Option<LiveConnection>>,
    leadership: Mutex<Leadership>,
    failures: Mutex<Failures>,
    /// The error of the last attempt.
    last_error: Mutex<(String, Option<Refusal>)>,
    /// The latest state and its position, for the cache file.
    newest: Mutex<Option<(Position, Arc<View>)>>,
}

impl Upstream {
    pub(super) fn new() -> Upstream {
        Upstream {
            connection: watch::Sender::new(None),
            leadership: Mutex::default(),
            failures: Mutex::default(),
            last_error: Mutex::new(("no origin was tried yet".into(), None)),
            newest: Mutex::default(),
        }
    }

    /// The origin that feeds this relay.
    pub(super) fn connection(&self) -> Option<LiveConnection> {
        self.connection.borrow().clone().filter(|live| live.connection.close_reason().is_none())
    }

    /// Waits up to `within` for an origin to feed this relay.
    pub(super) async fn wait(&self, within: Duration) -> Option<LiveConnection> {
        let mut connection = self.connection.subscribe();
        let up = connection.wait_for(|live| {
            live.as_ref().is_some_and(|live| live.connection.close_reason().is_none())
        });
        tokio::time::timeout(within, up).await.ok()?.ok()?.clone()
    }

    /// Waits until another origin than `origin` feeds this relay.
    pub(super) async fn until_fed_by_another(&self, origin: NodeId) {
        let mut connection = self.connection.subscribe();
        let is_another =
            |live: &Option<LiveConnection>| live.as_ref().is_some_and(|it| it.hello.node != origin);
        // The sender is in `self`.
        drop(connection.wait_for(is_another).await);
    }

    /// The leadership as last reported by the origin.
    pub(super) fn leadership(&self) -> Leadership {
        self.leadership.lock().clone()
    }

    /// Why an origin refuses this relay, while no other one feeds it.
    pub(super) fn refusal(&self) -> Option<Refusal> {
        self.last_error.lock().1
    }

    /// Why there is no feed.
    pub(super) fn error(&self) -> String {
        self.last_error.lock().0.clone()
    }

    pub(super) fn newest(&self) -> Option<(Position, Arc<View>)> {
        self.newest.lock().clone()
    }

    fn failures(&self) -> MutexGuard<'_, Failures> {
        self.failures.lock()
    }

    fn failed(&self, peer: &Peer, error: &FindError, now: Instant) {
        self.failures().note(peer.node, now);
        let (node, address) = (peer.node.0, &peer.address);
        let mut last_error = self.last_error.lock();
        let failure = (format!("node {node}: {error}"), error.refusal());
        // A refusal that indicates a fault of this relay takes precedence over other errors.
        let is_own_fault =
            |refusal: &Option<Refusal>| refusal.as_ref().is_some_and(Refusal::is_own_fault);
        if is_own_fault(&last_error.1) && !is_own_fault(&failure.1) {
            return;
        }
        if *last_error != failure {
            // Log once per change, not per attempt.
            match failure.1 {
                Some(_) => tracing::warn!(node, %address, %error, "an origin refuses this relay"),
                None => {
                    tracing::info!(node, %address, %error, "an origin does not feed this relay")
                }
            }
        }
        *last_error = failure;
    }

    /// Sends a request to the origin that feeds this relay; `None` if there is none or it does not
    /// respond.
    pub(super) async fn request(&self, request: &Request, within: Duration) -> Option<Response> {
        let started = Instant::now();
        let live = match self.connection() {
            Some(live) => live,
            None => self.wait(within).await?,
        };
        if live.hello.protocol.1 < request.since() {
            return Some(Response::Failed("the origin is too old for this request".into()));
        }
        let left = within.saturating_sub(started.elapsed());
        request_on(&live.connection, request, request.priority(), CONTROL_MAX, left).await.ok()
    }
}

/// An event from the feed's reader task.
enum Incoming {
    Snapshot { at: Position, state: Box<State>, reset: bool },
    Entries { after: u64, to: Position, entries: Vec<Bytes> },
    Leadership(Leadership),
    Ended(String),
}

/// The current feed.
struct Current {
    node: NodeId,
    connection: quinn::Connection,
    incoming: mpsc::Receiver<Incoming>,
    /// The reader task, aborted on drop.
    _reading: JoinSet<()>,
    frames: u64,
    last_active: Instant,
    leaderless: Option<Instant>,
}

impl Current {
    /// The next event; never resolves without a feed.
    async fn next(current: &mut Option<Current>) -> Incoming {
        match current {
            Some(current) => {
                let next = current.incoming.recv().await;
                next.unwrap_or_else(|| Incoming::Ended("its reader ended".into()))
            }
            None => std::future::pending().await,
        }
    }
}

struct Relay {
    cluster: Arc<Inner>,
    upstream: Arc<Upstream>,
    follower: Follower,
    views: Views,
    current: Option<Current>,
    /// The running search, if any.
    searching: JoinSet<Option<Opened>>,
    backoff: Duration,
    search_again: Instant,
    cache: CacheWriter,
}

/// Follows a feed until the node stops.
pub(super) async fn run(
    cluster: Arc<Inner>,
    upstream: Arc<Upstream>,
    follower: Follower,
    views: Views,
    keep_alive: Duration,
) {
    let cache = CacheWriter::new(cluster.identity.folder().path(), Instant::now());
    let mut relay = Relay {
        cluster,
        upstream,
        follower,
        views,
        current: None,
        searching: JoinSet::new(),
        backoff: BACKOFF.0,
        search_again: Instant::now(),
        cache,
    };
    // Two ticks per keep-alive: silence is detected at most half an interval late.
    let mut ticks = tokio::time::interval(keep_alive / 2);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            incoming = Current::next(&mut relay.current) => relay.handle(incoming),
            Some(found) = relay.searching.join_next() => relay.on_search_done(found.ok().flatten()),
            _ = ticks.tick() => relay.tick(Instant::now()),
        }
    }
}

impl Relay {
    fn handle(&mut self, incoming: Incoming) {
        let done = match incoming {
            Incoming::Snapshot { at, state, reset } => {
                if reset {
                    tracing::error!(index = at.index, "the cluster was reset to an older entry");
                }
                self.follower.on_snapshot(at, *state, reset)
            }
            Incoming::Entries { after, to, entries } => {
                self.follower.on_entries(after, to, &entries)
            }
            Incoming::Leadership(leadership) => {
                self.set_leadership(leadership);
                return;
            }
            Incoming::Ended(why) => return self.leave(&why),
        };
        match done {
            Ok(true) => self.publish(),
            Ok(false) => {}
            Err(error) => self.leave(&error.to_string()),
        }
    }

    fn publish(&mut self) {
        let view = Arc::new(self.follower.view());
        *self.upstream.newest.lock() = self.follower.at().map(|at| (at, view.clone()));
        self.views.publish(view);
    }

    fn set_leadership(&mut self, leadership: Leadership) {
        if let Some(current) = &mut self.current {
            current.leaderless =
                if leadership.quorum { None } else { current.leaderless.or(Some(Instant::now())) };
        }
        *self.upstream.leadership.lock() = leadership;
    }

    /// Drops the current feed and searches for another. The state is kept.
    fn leave(&mut self, why: &str) {
        let Some(current) = self.current.take() else { return };
        let now = Instant::now();
        tracing::info!(origin = current.node.0, why, "a feed ended");
        self.upstream.failures().note(current.node, now);
        self.upstream.connection.send_replace(None);
        self.upstream.leadership.lock().quorum = false;
        self.search_again = now;
        self.search(now);
    }

    /// Searches for another origin while the current one is silent or has no quorum.
    fn tick(&mut self, now: Instant) {
        self.cache.tick(self.upstream.newest(), now);
        let suspect_after = self.cluster.options.timings.suspect_after;
        let Some(current) = &mut self.current else { return self.search(now) };
        let frames = frames(&current.connection);
        if frames != current.frames {
            current.frames = frames;
            current.last_active = now;
        }
        let silent = now.saturating_duration_since(current.last_active) > suspect_after;
        let leaderless = current.leaderless;
        let stale = leaderless.is_some_and(|at| now.saturating_duration_since(at) > LEADERLESS_MAX);
        match silent || stale {
            true => self.search(now),
            false => self.searching.abort_all(),
        }
    }

    /// Starts a search, unless one is running or the backoff has not elapsed.
    fn search(&mut self, now: Instant) {
        if !self.searching.is_empty() || now < self.search_again {
            return;
        }
        let leaderless = self.current.as_ref().and_then(|current| current.leaderless);
        let search = Search {
            from: self.follower.at(),
            current: self.current.as_ref().map(|current| current.node),
            // A responsive origin is replaced only by one with a quorum.
            needs_quorum: leaderless.is_some(),
        };
        self.searching.spawn(find(self.cluster.clone(), search));
    }

    /// Handles the result of a search.
    fn on_search_done(&mut self, opened: Option<Opened>) {
        let now = Instant::now();
        let Some(opened) = opened else {
            self.search_again = now + self.backoff;
            self.backoff = self.backoff.saturating_mul(2).min(BACKOFF.1);
            return;
        };
        self.backoff = BACKOFF.0;
        metrics::counter!("headwater_cluster_feed_switches_total").increment(1);
        let Opened { node, live, leadership, start, receive } = opened;
        tracing::info!(origin = node.0, ?start, "an origin feeds this relay");
        let (events, incoming) = mpsc::channel(QUEUE_MAX);
        let mut reading = JoinSet::new();
        reading.spawn(read(receive, start, events));
        self.current = Some(Current {
            node,
            connection: live.connection.clone(),
            incoming,
            _reading: reading,
            frames: frames(&live.connection),
            last_active: now,
            leaderless: None,
        });
        *self.upstream.last_error.lock() = (String::new(), None);
        self.upstream.connection.send_replace(Some(live));
        self.set_leadership(leadership);
    }
}

/// Reads a feed until it ends.
async fn read(mut receive: RecvStream, start: FeedStart, events: mpsc::Sender<Incoming>) {
    let mut reset = start == FeedStart::Reset;
    loop {
        let next = match next(&mut receive, reset).await {
            Ok(next) => next,
            Err(why) => Incoming::Ended(why),
        };
        reset &= !matches!(next, Incoming::Snapshot { .. });
        let ended = matches!(next, Incoming::Ended(_));
        if events.send(next).await.is_err() || ended {
            return;
        }
    }
}

async fn next(receive: &mut RecvStream, reset: bool) -> Result<Incoming, String> {
    let message = wire::read::<Message>(receive, MESSAGE_MAX).await;
    Ok(match message.map_err(|error| error.to_string())? {
        Message::Entries { after, to, entries } => Incoming::Entries { after, to, entries },
        Message::Leadership(leadership) => Incoming::Leadership(leadership),
        Message::Opening { .. } => return Err("a second opening".into()),
        Message::Snapshot { at, length } => {
            let bytes = wire::read_bytes(receive, length, DIRECTORY_MAX).await;
            let bytes = bytes.map_err(|error| error.to_string())?;
            let read = tokio::task::spawn_blocking(move || State::decode(&bytes)).await;
            let state = read.map_err(|error| error.to_string())?;
            let state = Box::new(state.map_err(|error| error.to_string())?);
            Incoming::Snapshot { at, state, reset }
        }
    })
}

/// A newly opened feed.
struct Opened {
    node: NodeId,
    live: LiveConnection,
    leadership: Leadership,
    start: FeedStart,
    receive: RecvStream,
}

/// Parameters of a search for an origin.
#[derive(Debug, Clone, Copy)]
struct Search {
    /// The relay's log position.
    from: Option<Position>,
    /// Its current origin, which is excluded.
    current: Option<NodeId>,
    /// Whether to reject origins without a quorum.
    needs_quorum: bool,
}

/// Why an origin provides no feed.
#[derive(Debug, thiserror::Error)]
enum FindError {
    #[error(transparent)]
    Connect(#[from] ConnectError),
    #[error(transparent)]
    Wire(#[from] WireError),
    #[error("does not answer in time")]
    Timeout,
    #[error("is behind this relay and has no quorum to catch up with")]
    Behind,
    #[error("has no quorum either")]
    Leaderless,
    #[error("runs {0}, which feeds no relays: upgrade the origins first")]
    TooOld(String),
    #[error("was replaced by a restore: stop it for good")]
    Former,
    #[error("sent an unexpected first message")]
    Unexpected,
}

impl FindError {
    fn refusal(&self) -> Option<Refusal> {
        match self {
            FindError::Connect(ConnectError::Refused { refusal, .. }) => Some(*refusal),
            _ => None,
        }
    }
}

/// Tries origins with staggered starts and returns the first feed that opens, so that a dead origin
/// costs only [`NEXT_AFTER`].
async fn find(cluster: Arc<Inner>, search: Search) -> Option<Opened> {
    let upstream = cluster.upstream()?.clone();
    let mut rest = order(&cluster, &upstream, &search).into_iter();
    let mut attempts = JoinSet::new();
    loop {
        let more = match rest.next() {
            Some(peer) => {
                attempts.spawn(attempt(cluster.clone(), peer, search));
                true
            }
            None if attempts.is_empty() => return None,
            None => false,
        };
        tokio::select! {
            Some(done) = attempts.join_next() => match done {
                Ok(Ok(opened)) => return Some(opened),
                Ok(Err((peer, error))) => upstream.failed(&peer, &error, Instant::now()),
                Err(_) => {}
            },
            () = tokio::time::sleep(NEXT_AFTER), if more => {}
        }
    }
}

fn order(cluster: &Inner, upstream: &Upstream, search: &Search) -> Vec<Peer> {
    let view = cluster.view();
    let callers = calling_origins(cluster);
    let failures = upstream.failures();
    let context = candidates::Context {
        me: cluster.identity.node(),
        region: &cluster.options.region,
        view: &view,
        peers: cluster.identity.peers(),
        callers: &callers,
        seed: cluster.links.seed(),
        failures: &failures,
        current: search.current,
    };
    candidates::candidates(&context, Instant::now())
}

/// The origins that have connected to this relay. A node connects from its listen address.
fn calling_origins(cluster: &Inner) -> Vec<Peer> {
    let inbound = cluster.registry().map(|registry| registry.inbound()).unwrap_or_default();
    let origin = |(node, _, connection): (NodeId, _, quinn::Connection)| {
        let is_origin = peer_of(&connection)?.role == Role::Origin;
        is_origin.then(|| Peer { node, address: connection.remote_address().to_string() })
    };
    inbound.into_iter().filter_map(origin).collect()
}

async fn attempt(
    cluster: Arc<Inner>,
    peer: Peer,
    search: Search,
) -> Result<Opened, (Peer, FindError)> {
    let opened = tokio::time::timeout(ATTEMPT_MAX, open(&cluster, &peer, search)).await;
    opened.unwrap_or(Err(FindError::Timeout)).map_err(|error| (peer, error))
}

async fn open(cluster: &Inner, peer: &Peer, search: Search) -> Result<Opened, FindError> {
    let Some((endpoint, registry)) = &cluster.net else { return Err(ConnectError::Closed.into()) };
    let expected = Some(peer.node).filter(|node| *node != candidates::ANY_NODE);
    let connection = endpoint.connect(&peer.address, Alpn::Control, expected).await?;
    let hello = registry.send_hello(&connection, &peer.address).await?;
    if cluster.view().is_former_origin(hello.node, Role::Origin) {
        return Err(FindError::Former);
    }
    if hello.protocol.1 < SINCE_PROTOCOL {
        return Err(FindError::TooOld(hello.program.escape_default().to_string()));
    }
    let (mut send, mut receive) = connection.open_bi().await.map_err(WireError::from)?;
    wire::write(&mut send, &Request::Follow { from: search.from }, CONTROL_MAX).await?;
    let _ = send.finish();
    let first = wire::read::<Message>(&mut receive, MESSAGE_MAX).await?;
    let Message::Opening { leadership, start } = first else { return Err(FindError::Unexpected) };
    match start {
        FeedStart::Behind => return Err(FindError::Behind),
        FeedStart::Continue if search.from.is_none() => return Err(FindError::Unexpected),
        _ if search.needs_quorum && !leadership.quorum => return Err(FindError::Leaderless),
        FeedStart::Continue | FeedStart::Snapshot | FeedStart::Reset => {}
    }
    Ok(Opened {
        node: hello.node,
        live: LiveConnection { connection, hello },
        leadership,
        start,
        receive,
    })
}
