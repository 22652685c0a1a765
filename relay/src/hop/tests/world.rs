//! Nodes with endpoints on loopback, and a link between them that can be slow, lossy or cut.

use std::collections::HashMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering};
use std::time::{Duration, Instant, SystemTime};

use headwater_media::{Broadcast, Epoch, StreamName, Track, WallTime};
use parking_lot::Mutex;
use quinn::{
    ClientConfig, Connection, Endpoint, EndpointConfig, MtuDiscoveryConfig, ServerConfig,
    TransportConfig,
};
use tokio::net::UdpSocket;
use tokio::sync::mpsc;

use crate::hop::{Found, Hold, Hop, HopOptions, NoSource, Source};
use crate::parent::{Refusal, Terms};
use crate::pulls::{Candidate, HopState, Parents, Pull, PullOptions, Pulls, Wanted};
use crate::testing::contents;
use crate::wire::{ALPN, RefusalCode, StartAt};

pub(super) const TIMEOUT: Duration = Duration::from_secs(30);

/// The link drops packets that would have to wait longer than this.
const QUEUE: Duration = Duration::from_millis(100);

/// Waits until `check` holds.
pub(super) async fn until(what: &str, mut check: impl FnMut() -> bool) {
    let start = Instant::now();
    while !check() {
        assert!(start.elapsed() < TIMEOUT, "{what} did not happen");
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
}

/// Waits until `there` has the frames of `here`, and shows the difference if that never happens.
pub(super) async fn until_same(there: &Track, here: &Track) {
    let start = Instant::now();
    while contents(there) != contents(here) {
        if start.elapsed() >= TIMEOUT {
            assert_eq!(contents(there), contents(here));
        }
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
}

/// The present time, for frames' capture times.
pub(super) fn wall() -> WallTime {
    let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap();
    WallTime(i64::try_from(since.as_micros()).unwrap())
}

/// A node that serves streams.
pub(super) struct Origin {
    endpoint: Endpoint,
    certificate: rustls::pki_types::CertificateDer<'static>,
    pub(super) streams: Arc<Streams>,
    /// Its number, where routing loops must be noticed.
    id: Option<u64>,
    hops: Mutex<Vec<(Hop, tokio::task::JoinHandle<()>)>>,
    /// Maximum size of its datagrams.
    datagram_max: u16,
}

#[derive(Default)]
pub(super) struct Streams {
    pub(super) table: Mutex<HashMap<StreamName, (Broadcast, Epoch)>>,
    pub(super) hint: Mutex<Option<String>>,
    pub(super) last_priority: Arc<LastPriority>,
    /// Whether a child has subscribed that names the audio it needs.
    pub(super) is_asked_for_audio: AtomicBool,
}

/// The last priority that a child gave a stream.
#[derive(Default, Debug)]
pub(super) struct LastPriority(AtomicU8);

impl LastPriority {
    pub(super) fn last(&self) -> u8 {
        self.0.load(Ordering::Relaxed)
    }
}

impl Hold for LastPriority {
    fn terms(&self, terms: Terms) {
        self.0.store(terms.priority, Ordering::Relaxed);
    }
}

impl Source for Streams {
    fn find(&self, stream: &StreamName) -> Result<Found, Refusal> {
        let table = self.table.lock();
        let hint = self.hint.lock().clone();
        let code = if hint.is_some() { RefusalCode::NotOwner } else { RefusalCode::NotFound };
        let (broadcast, epoch) =
            table.get(stream).cloned().ok_or(Refusal { hint, ..Refusal::new(code) })?;
        Ok(Found { hold: Some(self.last_priority.clone()), ..Found::owned(broadcast, epoch) })
    }

    fn take_as_requested(
        &self,
        stream: &StreamName,
        from: (Epoch, &StartAt),
        terms: Terms,
    ) -> Result<Found, Refusal> {
        self.is_asked_for_audio.store(true, Ordering::Relaxed);
        self.take(stream, from, terms)
    }
}

/// Pulled streams are served to children.
impl Source for Pulls {
    fn find(&self, stream: &StreamName) -> Result<Found, Refusal> {
        let (broadcast, epoch) =
            self.get(stream).ok_or_else(|| Refusal::new(RefusalCode::NotFound))?;
        Ok(Found::owned(broadcast, epoch))
    }

    fn take(
        &self,
        stream: &StreamName,
        from: (Epoch, &StartAt),
        terms: Terms,
    ) -> Result<Found, Refusal> {
        let limit = |_| Refusal::new(RefusalCode::Limit);
        let pull = self.pull_from(stream, from, terms.priority).map_err(limit)?;
        let (broadcast, path) = (pull.broadcast(), pull.path());
        Ok(Found { broadcast, standing: path, hold: Some(Arc::new(pull)) })
    }
}

/// UDP payload bytes in an Ethernet frame.
const ETHERNET: u16 = 1_472;

fn transport(datagram_max: u16) -> Arc<TransportConfig> {
    let mut discovery = MtuDiscoveryConfig::default();
    discovery.upper_bound(datagram_max);
    let mut transport = TransportConfig::default();
    transport.mtu_discovery_config(Some(discovery));
    Arc::new(transport)
}

fn endpoint(datagram_max: u16, server: Option<ServerConfig>) -> Endpoint {
    let mut config = EndpointConfig::default();
    config.max_udp_payload_size(datagram_max).unwrap();
    let socket = std::net::UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    Endpoint::new(config, server, socket, Arc::new(quinn::TokioRuntime)).unwrap()
}

impl Origin {
    pub(super) fn new() -> Self {
        Self::with_datagrams(ETHERNET)
    }

    /// A node whose paths carry datagrams of up to this many bytes.
    pub(super) fn with_datagrams(datagram_max: u16) -> Self {
        let made = rcgen::generate_simple_self_signed(vec!["localhost".into()]).unwrap();
        let certificate = made.cert.der().clone();
        let key = rustls::pki_types::PrivateKeyDer::try_from(made.signing_key.serialize_der());
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let mut tls = rustls::ServerConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&rustls::version::TLS13])
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(vec![certificate.clone()], key.unwrap())
            .unwrap();
        tls.alpn_protocols = vec![ALPN.to_vec()];
        let tls = quinn::crypto::rustls::QuicServerConfig::try_from(tls).unwrap();
        let mut config = ServerConfig::with_crypto(Arc::new(tls));
        config.transport_config(transport(datagram_max));
        let endpoint = endpoint(datagram_max, Some(config));
        let (streams, hops) = (Arc::default(), Mutex::default());
        Self { endpoint, certificate, streams, id: None, hops, datagram_max }
    }

    pub(super) fn with_id(id: u64) -> Self {
        Self { id: Some(id), ..Self::new() }
    }

    pub(super) fn add(&self, broadcast: &Broadcast, epoch: u64) {
        let entry = (broadcast.clone(), Epoch(epoch));
        self.streams.table.lock().insert(broadcast.name().clone(), entry);
    }

    pub(super) fn address(&self) -> SocketAddr {
        self.endpoint.local_addr().unwrap()
    }

    /// Connects to this node at `address` (its own, or a link's) and returns both ends.
    pub(super) async fn connect(&self, address: SocketAddr) -> (Connection, Connection) {
        let mut roots = rustls::RootCertStore::empty();
        roots.add(self.certificate.clone()).unwrap();
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let mut tls = rustls::ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&rustls::version::TLS13])
            .unwrap()
            .with_root_certificates(roots)
            .with_no_client_auth();
        tls.alpn_protocols = vec![ALPN.to_vec()];
        let tls = quinn::crypto::rustls::QuicClientConfig::try_from(tls).unwrap();
        let client = endpoint(self.datagram_max, None);
        let mut config = ClientConfig::new(Arc::new(tls));
        config.transport_config(transport(self.datagram_max));
        let connecting = client.connect_with(config, address, "localhost").unwrap();
        let accepted = async { self.endpoint.accept().await.unwrap().await.unwrap() };
        let (child, parent) = tokio::join!(connecting, accepted);
        (parent, child.unwrap())
    }

    /// A hop to this node; returns the far end's handle.
    pub(super) async fn hop(&self, address: SocketAddr) -> Hop {
        self.hop_with(address, self.streams.clone(), HopOptions::new("child")).await
    }

    pub(super) async fn hop_with(
        &self,
        address: SocketAddr,
        source: Arc<dyn Source>,
        options: HopOptions,
    ) -> Hop {
        let (parent, child) = self.connect(address).await;
        let own = HopOptions { id: self.id, ..HopOptions::new("origin") };
        let (hop, driver) = Hop::new(parent, own, source);
        let task = tokio::spawn(async move {
            driver.await;
        });
        self.hops.lock().push((hop, task));
        let (hop, driver) = Hop::new(child, options, Arc::new(NoSource));
        tokio::spawn(driver);
        hop
    }

    /// Kills the node: its connections vanish without notice.
    pub(super) fn kill(&self) {
        for (_, task) in self.hops.lock().drain(..) {
            task.abort();
        }
        self.endpoint.close(0u32.into(), b"");
    }

    /// This node's ends of its hops.
    pub(super) fn ends(&self) -> Vec<Hop> {
        self.hops.lock().iter().map(|(hop, _)| hop.clone()).collect()
    }
}

/// Offers its hops for every stream, in order of preference.
#[derive(Clone, Default)]
pub(super) struct TestParents {
    pub(super) hops: Arc<Mutex<Vec<Hop>>>,
    pub(super) refusals: Arc<Mutex<Vec<Refusal>>>,
}

impl Parents for TestParents {
    fn parents(&self, wanted: Wanted<'_>) -> Vec<Candidate> {
        self.refusals.lock().extend(wanted.refusal.cloned());
        let of = |hop: &Hop| Candidate {
            node: hop.connection().stable_id() as u64,
            way: HopState::Hop(hop.clone()),
            last_resort: false,
        };
        self.hops.lock().iter().map(of).collect()
    }
}

/// A node that only receives streams.
pub(super) struct Edge {
    pub(super) pulls: Pulls,
    pub(super) parents: TestParents,
    task: tokio::task::JoinHandle<()>,
}

impl Drop for Edge {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Edge {
    pub(super) fn new(hops: &[Hop]) -> Self {
        Self::with(hops, PullOptions::default())
    }

    pub(super) fn with(hops: &[Hop], options: PullOptions) -> Self {
        let parents = TestParents::default();
        parents.hops.lock().extend_from_slice(hops);
        let pulls = Pulls::new(options);
        let task = tokio::spawn(pulls.clone().run(Arc::new(parents.clone())));
        Self { pulls, parents, task }
    }

    pub(super) fn pull(&self, stream: &str) -> Pull {
        self.pulls.pull(&crate::testing::name(stream)).unwrap()
    }
}

/// A node that receives streams and serves them.
pub(super) struct Relay {
    pub(super) node: Origin,
    pub(super) edge: Edge,
}

impl Relay {
    pub(super) fn new(id: u64, options: PullOptions) -> Self {
        Self { node: Origin::with_id(id), edge: Edge::with(&[], options) }
    }

    pub(super) fn with_id(id: u64) -> Self {
        Self::new(id, PullOptions::default())
    }

    /// Replaces its parents by these, the best first.
    pub(super) fn set_parents(&self, hops: &[Hop]) {
        *self.edge.parents.hops.lock() = hops.to_vec();
        self.edge.pulls.reconsider(None);
    }

    /// A hop from the relay `child` to this one.
    pub(super) async fn hop_of(&self, child: &Self) -> Hop {
        self.hop_at(self.node.address(), child).await
    }

    pub(super) async fn hop_at(&self, address: SocketAddr, child: &Self) -> Hop {
        let source = Arc::new(self.edge.pulls.clone());
        self.node.hop_with(address, source, child.options()).await
    }

    pub(super) fn options(&self) -> HopOptions {
        HopOptions { id: self.node.id, ..HopOptions::new("relay") }
    }
}

/// A UDP link in front of a node: it can be cut, and have limited bandwidth and loss in the
/// direction to the client.
pub(super) struct Link {
    pub(super) address: SocketAddr,
    pub(super) cut: Arc<AtomicBool>,
    /// Bandwidth from the node in bytes per second; 0 is unlimited.
    pub(super) bytes_per_s: Arc<AtomicU64>,
    /// Percentage of datagrams from the node that are lost.
    pub(super) loss_percent: Arc<AtomicU64>,
    tasks: Vec<tokio::task::JoinHandle<()>>,
}

impl Drop for Link {
    fn drop(&mut self) {
        for task in &self.tasks {
            task.abort();
        }
    }
}

impl Link {
    pub(super) async fn to(node: SocketAddr) -> Self {
        let near = Arc::new(UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap());
        let far = Arc::new(UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap());
        far.connect(node).await.unwrap();
        let address = near.local_addr().unwrap();
        let (cut, bytes_per_s) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicU64::new(0)));
        let loss_percent = Arc::new(AtomicU64::new(0));
        let client = Arc::new(Mutex::new(None));
        let there = {
            let (near, far, cut, client) = (near.clone(), far.clone(), cut.clone(), client.clone());
            tokio::spawn(async move {
                let mut buffer = vec![0; 65_536];
                while let Ok((size, from)) = near.recv_from(&mut buffer).await {
                    *client.lock() = Some(from);
                    if !cut.load(Ordering::Relaxed) {
                        let _ = far.send(&buffer[..size]).await;
                    }
                }
            })
        };
        let (queue, mut queued) = mpsc::unbounded_channel();
        let back = {
            let (rate, loss) = (bytes_per_s.clone(), loss_percent.clone());
            let mut chance = 7u64;
            tokio::spawn(async move {
                let mut buffer = vec![0; 65_536];
                let mut free_at = tokio::time::Instant::now();
                while let Ok(size) = far.recv(&mut buffer).await {
                    chance = chance.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
                    if (chance >> 33) % 100 < loss.load(Ordering::Relaxed) {
                        continue;
                    }
                    let (rate, now) = (rate.load(Ordering::Relaxed), tokio::time::Instant::now());
                    if rate > 0 {
                        if free_at > now + QUEUE {
                            continue;
                        }
                        let takes = Duration::from_secs_f64(size as f64 / rate as f64);
                        free_at = free_at.max(now) + takes;
                    }
                    let _ = queue.send((free_at, buffer[..size].to_vec()));
                }
            })
        };
        let out = {
            let cut = cut.clone();
            tokio::spawn(async move {
                while let Some((at, packet)) = queued.recv().await {
                    tokio::time::sleep_until(at).await;
                    let to = *client.lock();
                    if let Some(to) = to.filter(|_| !cut.load(Ordering::Relaxed)) {
                        let _ = near.send_to(&packet, to).await;
                    }
                }
            })
        };
        Self { address, cut, bytes_per_s, loss_percent, tasks: vec![there, back, out] }
    }
}

/// Records the process's metrics counters. Under nextest each test is a process of its own.
#[derive(Clone, Default)]
pub(super) struct Counters {
    table: Arc<Mutex<HashMap<String, Arc<AtomicU64>>>>,
}

impl Counters {
    pub(super) fn install() -> Self {
        let counters = Self::default();
        metrics::set_global_recorder(counters.clone())
            .expect("run by cargo nextest: each test needs a process of its own");
        counters
    }

    pub(super) fn of(&self, name: &str) -> u64 {
        self.table.lock().get(name).map_or(0, |counter| counter.load(Ordering::Relaxed))
    }
}

impl metrics::Recorder for Counters {
    fn describe_counter(
        &self,
        _: metrics::KeyName,
        _: Option<metrics::Unit>,
        _: metrics::SharedString,
    ) {
    }

    fn describe_gauge(
        &self,
        _: metrics::KeyName,
        _: Option<metrics::Unit>,
        _: metrics::SharedString,
    ) {
    }

    fn describe_histogram(
        &self,
        _: metrics::KeyName,
        _: Option<metrics::Unit>,
        _: metrics::SharedString,
    ) {
    }

    fn register_counter(&self, key: &metrics::Key, _: &metrics::Metadata<'_>) -> metrics::Counter {
        let mut table = self.table.lock();
        let counter = table.entry(key.name().to_owned()).or_default();
        metrics::Counter::from_arc(Arc::clone(counter))
    }

    fn register_gauge(&self, _: &metrics::Key, _: &metrics::Metadata<'_>) -> metrics::Gauge {
        metrics::Gauge::noop()
    }

    fn register_histogram(
        &self,
        _: &metrics::Key,
        _: &metrics::Metadata<'_>,
    ) -> metrics::Histogram {
        metrics::Histogram::noop()
    }
}
