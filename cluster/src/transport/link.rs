//! Connections, one per peer and protocol, that reconnect when they break. Those between origins are
//! permanent, and others close when they are idle.

#![allow(clippy::disallowed_methods, reason = "driver: times its reconnections")]

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::{Notify, watch};
use tokio_util::sync::{CancellationToken, DropGuard};

use super::hello::{Hello, Registry};
use super::wire::{self, WireError};
use crate::endpoint::{Alpn, ConnectError, Endpoint};
use crate::id::NodeId;
use crate::identity::Refusal;

/// Initial reconnect backoff, doubled after each failure.
const BACKOFF_FIRST: Duration = Duration::from_millis(50);
/// Maximum backoff: a returning node is found within a second.
const BACKOFF_MAX: Duration = Duration::from_secs(1);
/// Attempts per cycle through a peer's addresses (listed, observed, seed); a multiple of 1, 2 and
/// 3.
const ATTEMPTS: usize = 6;
/// A connection that lasted this long resets the backoff.
const STABLE_AFTER: Duration = Duration::from_secs(5);

/// How long a seed address that led to this node itself is skipped.
const OWN_SEED_RETRY: Duration = Duration::from_secs(60);
/// How long a refusal from an alternative address counts; longer than a cycle through all
/// addresses.
const REFUSAL_LIFETIME: Duration = Duration::from_secs(20);

/// A link on demand closes this long after its last request began.
const IDLE_AFTER: Duration = Duration::from_secs(20);

/// Why a request failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RequestError {
    #[error("not connected: {0}")]
    NotConnected(String),
    #[error("no answer in time")]
    Timeout,
    #[error(transparent)]
    Wire(#[from] WireError),
}

/// An established connection and the peer's hello.
#[derive(Clone)]
pub(crate) struct LiveConnection {
    pub(crate) connection: quinn::Connection,
    pub(crate) hello: Hello,
}

/// State shared by all links.
#[derive(Default)]
struct Common {
    /// Number of links that are up.
    up: AtomicUsize,
    /// The seed address: `host:port` of any member, for when all peers have moved.
    seed: Option<String>,
    /// When the seed address last led to this node. A name may resolve to several nodes, or to
    /// another one later.
    seed_was_own: Mutex<Option<Instant>>,
    /// Alternative addresses at which peers were observed; a node connects from its listen address.
    alternatives: Mutex<HashMap<NodeId, String>>,
}

/// A connection that is opened again when it breaks.
pub(crate) struct Link {
    node: NodeId,
    alpn: Alpn,
    is_permanent: bool,
    address: Mutex<String>,
    /// The address at which the peer was reached, if it is not the listed one.
    found_at: Mutex<Option<String>>,
    common: Arc<Common>,
    moved: Notify,
    live: watch::Sender<Option<LiveConnection>>,
    error: Mutex<String>,
    refusal: Mutex<Option<Refused>>,
}

/// A refusal of a connection attempt.
#[derive(Clone)]
struct Refused {
    refusal: Refusal,
    address: String,
    at: Instant,
}

impl Refused {
    /// A refusal from an alternative address expires unless it is repeated.
    fn is_current(&self, listed: &str) -> bool {
        self.address == listed || self.at.elapsed() < REFUSAL_LIFETIME
    }
}

impl Link {
    /// The connection, if it is up.
    pub(crate) fn live(&self) -> Option<LiveConnection> {
        self.live.borrow().clone().filter(|live| live.connection.close_reason().is_none())
    }

    /// The measured round trip; zero while the link is down.
    pub(crate) fn round_trip(&self) -> Duration {
        self.live().map(|live| live.connection.rtt()).unwrap_or_default()
    }

    /// Why the link is down.
    pub(crate) fn error(&self) -> String {
        self.error.lock().clone()
    }

    /// Whether the peer refuses us, and why.
    pub(crate) fn refusal(&self) -> Option<Refusal> {
        let listed = self.address.lock().clone();
        self.refusal
            .lock()
            .as_ref()
            .filter(|known| known.is_current(&listed))
            .map(|known| known.refusal)
    }

    /// Waits up to `within` for the connection.
    pub(crate) async fn wait(&self, within: Duration) -> Option<LiveConnection> {
        let mut live = self.live.subscribe();
        let up = live.wait_for(|live| {
            live.as_ref().is_some_and(|live| live.connection.close_reason().is_none())
        });
        tokio::time::timeout(within, up).await.ok()?.ok()?.clone()
    }

    /// Sends a request on a new stream and reads the response.
    pub(crate) async fn request<Q: Serialize, A: DeserializeOwned>(
        &self,
        request: &Q,
        priority: i32,
        max: usize,
        within: Duration,
    ) -> Result<A, RequestError> {
        let Some(live) = self.live() else {
            return Err(RequestError::NotConnected(self.error()));
        };
        request_on(&live.connection, request, priority, max, within).await
    }

    fn readdress(&self, address: &str) {
        let mut known = self.address.lock();
        if !address.is_empty() && *known != address {
            address.clone_into(&mut known);
            self.moved.notify_one();
        }
    }

    /// The address for this attempt, and whether it is the listed one. Alternatives are needed
    /// because a node that moved cannot commit its new address while the quorum depends on its
    /// vote.
    fn candidate(&self, attempt: usize) -> (String, bool) {
        let listed = self.address.lock().clone();
        let add_alternative = self.common.alternatives.lock().get(&self.node).cloned();
        let alone = self.common.up.load(Ordering::Relaxed) == 0;
        let seed_was_own =
            self.common.seed_was_own.lock().is_some_and(|at| at.elapsed() < OWN_SEED_RETRY);
        let seed = self.common.seed.clone().filter(|_| alone && !seed_was_own);
        let others = add_alternative.into_iter().chain(seed).filter(|other| *other != listed);
        let alternatives: Vec<_> = std::iter::once(listed.clone()).chain(others).collect();
        match alternatives.into_iter().cycle().nth(attempt) {
            Some(other) if other != listed => (other, false),
            _ => (listed, true),
        }
    }

    async fn run(self: Arc<Self>, endpoint: Endpoint, registry: Arc<Registry>) {
        let (mut backoff, mut attempt) = (BACKOFF_FIRST, 0);
        loop {
            let (address, is_listed) = self.candidate(attempt);
            let since = Instant::now();
            match self.open(&endpoint, &registry, (&address, is_listed)).await {
                Ok(live) => {
                    tracing::debug!(
                        node = self.node.0,
                        address,
                        alpn = self.alpn.name(),
                        "connected"
                    );
                    *self.refusal.lock() = None;
                    *self.found_at.lock() = (!is_listed).then(|| address.clone());
                    self.live.send_replace(Some(live.clone()));
                    let reason = {
                        let _up = Up::new(&self.common.up);
                        live.connection.closed().await
                    };
                    self.live.send_replace(None);
                    attempt = 0;
                    *self.error.lock() = reason.to_string();
                    tracing::debug!(node = self.node.0, %reason, "connection ended");
                }
                Err(error) => {
                    self.failed(&error, (&address, is_listed));
                    attempt = (attempt + 1) % ATTEMPTS;
                }
            }
            if since.elapsed() > STABLE_AFTER {
                backoff = BACKOFF_FIRST;
            }
            tokio::select! {
                () = tokio::time::sleep(backoff) => {}
                () = self.moved.notified() => (backoff, attempt) = (BACKOFF_FIRST, 0),
            }
            backoff = backoff.saturating_mul(2).min(BACKOFF_MAX);
        }
    }

    async fn open(
        &self,
        endpoint: &Endpoint,
        registry: &Registry,
        (address, is_listed): (&str, bool),
    ) -> Result<LiveConnection, ConnectError> {
        let node = is_listed.then_some(self.node);
        let detects_failures = self.is_permanent && self.alpn == Alpn::Control;
        let connected = endpoint.connect_as(address, self.alpn, node, detects_failures).await;
        if matches!(connected, Err(ConnectError::Itself))
            && self.common.seed.as_deref() == Some(address)
        {
            *self.common.seed_was_own.lock() = Some(Instant::now());
        }
        let connection = connected?;
        let hello = registry.send_hello(&connection, address).await?;
        if hello.node != self.node {
            connection.close(0_u32.into(), b"expected another node");
            let text = format!("node {} is at this address", hello.node);
            self.common.alternatives.lock().insert(hello.node, address.to_owned());
            return Err(ConnectError::Broken(text));
        }
        Ok(LiveConnection { connection, hello })
    }

    fn failed(&self, error: &ConnectError, (address, is_listed): (&str, bool)) {
        let refusal = match error {
            ConnectError::Refused { by_us, refusal, .. } if is_listed || !by_us => Some(*refusal),
            _ => None,
        };
        // A timeout at one address does not clear a refusal from another.
        let mut known = self.refusal.lock();
        let listed = self.address.lock().clone();
        let is_current = known.as_ref().filter(|known| known.is_current(&listed));
        let from_other_address = is_current.is_some_and(|known| known.address != address);
        if refusal.is_none() && (from_other_address || !is_listed) {
            return;
        }
        let (refused_at, at) = (address.to_owned(), Instant::now());
        *known = refusal.map(|refusal| Refused { refusal, address: refused_at, at });
        drop(known);
        let text = error.to_string();
        let mut last = self.error.lock();
        if *last != text {
            // Log once per change, not per attempt.
            let node = self.node.0;
            match refusal {
                Some(_) => tracing::warn!(node, address, error = text, "a node refuses us"),
                None => tracing::info!(node, address, error = text, "a node cannot be reached"),
            }
        }
        *last = text;
    }
}

/// Counts a link as up until it is dropped.
struct Up<'a>(&'a AtomicUsize);

impl<'a> Up<'a> {
    fn new(count: &'a AtomicUsize) -> Self {
        count.fetch_add(1, Ordering::Relaxed);
        Self(count)
    }
}

impl Drop for Up<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Sends a request on a new stream and reads the response.
pub(crate) async fn request_on<Q: Serialize, A: DeserializeOwned>(
    connection: &quinn::Connection,
    request: &Q,
    priority: i32,
    max: usize,
    within: Duration,
) -> Result<A, RequestError> {
    let exchange = async {
        let (mut send, mut receive) = connection.open_bi().await?;
        let _ = send.set_priority(priority);
        wire::write(&mut send, request, max).await?;
        let _ = send.finish();
        wire::read::<A>(&mut receive, max).await
    };
    match tokio::time::timeout(within, exchange).await {
        Ok(answer) => Ok(answer?),
        Err(_) => Err(RequestError::Timeout),
    }
}

/// The links to all peers; none without an endpoint.
pub(crate) struct Links {
    endpoint: Option<(Endpoint, Arc<Registry>)>,
    links: Mutex<HashMap<(Alpn, NodeId), LinkTask>>,
    common: Arc<Common>,
    /// A link that is always down, returned when there is no endpoint.
    disconnected: Arc<Link>,
}

struct LinkTask {
    link: Arc<Link>,
    used_at: tokio::time::Instant,
    _running: DropGuard,
}

impl Links {
    /// `seed` is `host:port` of any member, tried when no peer is at its listed address.
    pub(crate) fn new(endpoint: Option<(Endpoint, Arc<Registry>)>, seed: Option<String>) -> Links {
        let common = Arc::new(Common { seed, ..Common::default() });
        let disconnected = Arc::new(Link::new((Alpn::Raft, NodeId(0)), "", true, common.clone()));
        *disconnected.error.lock() = ConnectError::Closed.to_string();
        Links { endpoint, links: Mutex::default(), common, disconnected }
    }

    /// The seed address.
    pub(crate) fn seed(&self) -> Option<&str> {
        self.common.seed.as_deref()
    }

    /// Returns the permanent link to a node, creating it or updating its address.
    pub(crate) fn to(&self, alpn: Alpn, node: NodeId, address: &str) -> Arc<Link> {
        self.find_or_open((alpn, node), address, true)
    }

    /// Like [`Self::to`], for one control request. Without further ones the link closes.
    pub(crate) fn on_demand(&self, node: NodeId, address: &str) -> Arc<Link> {
        self.find_or_open((Alpn::Control, node), address, false)
    }

    /// Closes the links on demand that are no longer used.
    pub(crate) fn close_idle(&self, now: tokio::time::Instant) {
        let is_idle = |task: &LinkTask| !task.link.is_permanent && now > task.used_at + IDLE_AFTER;
        for (_, task) in self.links.lock().extract_if(|_, task| is_idle(task)) {
            if let Some(live) = task.link.live() {
                live.connection.close(0_u32.into(), b"idle");
            }
        }
    }

    fn find_or_open(&self, key: (Alpn, NodeId), address: &str, is_permanent: bool) -> Arc<Link> {
        let Some((endpoint, registry)) = &self.endpoint else { return self.disconnected.clone() };
        let mut links = self.links.lock();
        let used_at = tokio::time::Instant::now();
        if let Some(task) = links.get_mut(&key) {
            task.used_at = used_at;
            task.link.readdress(address);
            return task.link.clone();
        }
        let link = Arc::new(Link::new(key, address, is_permanent, self.common.clone()));
        let stop = CancellationToken::new();
        let run = link.clone().run(endpoint.clone(), registry.clone());
        tokio::spawn(stop.clone().run_until_cancelled_owned(run));
        links.insert(key, LinkTask { link: link.clone(), used_at, _running: stop.drop_guard() });
        link
    }

    /// Updates the address of an existing link.
    pub(crate) fn readdress(&self, alpn: Alpn, node: NodeId, address: &str) {
        if let Some(task) = self.links.lock().get(&(alpn, node)) {
            task.link.readdress(address);
        }
    }

    /// Records an alternative address of a peer.
    pub(crate) fn add_alternative(&self, node: NodeId, address: &str) {
        self.common.alternatives.lock().insert(node, address.to_owned());
    }

    /// The actual address of a connected node whose listed address is outdated.
    pub(crate) fn found_at(&self, node: NodeId) -> Option<String> {
        let link = self.get(Alpn::Control, node)?;
        link.live()?;
        link.found_at.lock().clone()
    }

    /// The link to a node, if there is one.
    pub(crate) fn get(&self, alpn: Alpn, node: NodeId) -> Option<Arc<Link>> {
        self.links.lock().get(&(alpn, node)).map(|task| task.link.clone())
    }

    /// All links of a protocol.
    pub(crate) fn all(&self, alpn: Alpn) -> Vec<(NodeId, Arc<Link>)> {
        let links = self.links.lock();
        let of = links.iter().filter(|((of, _), _)| *of == alpn);
        of.map(|((_, node), task)| (*node, task.link.clone())).collect()
    }

    /// The control links to the other origins.
    pub(crate) fn to_origins(&self) -> Vec<(NodeId, Arc<Link>)> {
        let mut links = self.all(Alpn::Control);
        links.retain(|(_, link)| link.is_permanent);
        links
    }

    /// The nodes to which there are links.
    pub(crate) fn nodes(&self) -> Vec<NodeId> {
        self.links.lock().keys().map(|(_, node)| *node).collect()
    }

    /// Closes the links to a node.
    pub(crate) fn disconnect(&self, node: NodeId) {
        self.links.lock().retain(|(_, of), task| {
            let remove = *of == node;
            if let (true, Some(live)) = (remove, task.link.live()) {
                live.connection.close(0_u32.into(), b"no longer a member");
            }
            !remove
        });
    }

    /// Closes all links.
    pub(crate) fn stop(&self) {
        self.links.lock().clear();
    }
}

impl Link {
    fn new(
        (alpn, node): (Alpn, NodeId),
        address: &str,
        is_permanent: bool,
        common: Arc<Common>,
    ) -> Link {
        Link {
            node,
            alpn,
            is_permanent,
            address: Mutex::new(address.to_owned()),
            found_at: Mutex::new(None),
            common,
            moved: Notify::new(),
            live: watch::Sender::new(None),
            error: Mutex::new("not tried yet".into()),
            refusal: Mutex::new(None),
        }
    }
}
