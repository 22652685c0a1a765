//! One worker's sessions as a sans-I/O state machine: datagram routing, timers, session lifecycle.
//!
//! Addresses are learned from the responses that a session sends. Only a STUN request with the
//! right password gets one, so a flood of invalid requests creates no state.

use std::cmp::Reverse;
use std::collections::hash_map::RandomState;
use std::collections::{BTreeMap, BinaryHeap, HashMap};
use std::hash::{BuildHasher as _, BuildHasherDefault, Hasher};
use std::net::{IpAddr, SocketAddr};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::{Duration, Instant};

use headwater_media::{MediaKind, SessionId, Track};
use tokio::sync::oneshot;

use crate::capacity::Load;
use crate::config::SfuConfig;
use crate::consent::Remote;
use crate::demux::binding_ufrag;
use crate::egress::{Path, SendQueue};
use crate::engine::Engine;
use crate::error::{CloseReason, SfuError};
use crate::fanout::{FeedEvent, Feeds, Subscriber};
use crate::frames::{PlayTracks, PublisherSink};
use crate::metrics;
use crate::now::Now;
use crate::peer::{NewPeer, Out, Outgoing, Peer, PeerKey, Report, Role};
use crate::publisher::{IncomingLine, Publisher};
use crate::reachability::Reachability;
use crate::sdp::{self, Fragment, Offer};
use crate::shared::{SessionEntry, Shared};
use crate::ssrc_filter::is_rtcp;
use crate::stats::SessionCounters;
use crate::viewer::{FrameView, Viewer};

/// Maximum addresses that a session may use per ICE generation. A peer that changes ports more
/// often must restart ICE or reconnect.
const ADDRESSES_LEARNED_MAX: usize = 256;

/// Minimum timer delay, so that a peer that is always due cannot monopolize the shard.
const TIMER_STEP: Duration = Duration::from_micros(200);

/// How long after its last authenticated packet a session keeps an address, even if checks for
/// other sessions arrive from it: source addresses are easy to spoof.
const ADDRESS_RESERVED_FOR: Duration = Duration::from_secs(5);

/// Grace period for a session's first ICE check. Browsers send it within milliseconds of the
/// answer, but a phone on a bad link may get the answer late.
const ICE_GRACE: Duration = Duration::from_secs(3);
/// Grace period for the DTLS handshake, enough even with packet loss.
const DTLS_GRACE: Duration = Duration::from_secs(5);

/// The response to an accepted offer: 201 with `sdp` as body and `etag` as entity tag.
#[derive(Debug)]
pub struct Answer {
    /// The SDP answer.
    pub sdp: String,
    /// Identifies the session's ICE generation (RFC 9725 §4.4.1), without quotes.
    pub etag: String,
    /// Media that the client will not get, each with a remedy; meant to be logged and shown.
    pub warnings: Vec<String>,
    /// Media kinds that a viewer requested and the stream currently lacks.
    pub lacks: Vec<MediaKind>,
    /// Index of the m-line that carries a viewer's video.
    pub video_line: Option<usize>,
    /// Resolves with the reason when the session ends.
    pub closed: oneshot::Receiver<CloseReason>,
}

/// The session that a remote address belongs to, and the local address to reply from.
#[derive(Clone, Copy)]
struct Route {
    key: PeerKey,
    local: Option<IpAddr>,
    /// When that session last received an authenticated packet from this address.
    authenticated_at: Option<Instant>,
}

struct Slot {
    peer: Peer,
    session: SessionId,
    ufrags: Vec<String>,
    addresses: Vec<Remote>,
    learned: usize,
    half_open: bool,
    /// This peer's earliest entry in `timers`.
    scheduled: Option<Instant>,
    closed: Option<oneshot::Sender<CloseReason>>,
    /// Index of a viewer's video down track.
    video: Option<usize>,
}

/// Counts of discarded datagrams, until the worker reports them.
#[derive(Default)]
pub(crate) struct DiscardedDatagrams {
    pub(crate) unknown_address: u64,
    pub(crate) unknown_session: u64,
    pub(crate) too_many_addresses: u64,
    /// Dropped because too many were waiting.
    pub(crate) too_many_handshakes: u64,
    pub(crate) too_long: u64,
}

/// A fast, unseeded hasher. Safe because peer keys come from our own counter, so an attacker cannot
/// choose colliding ones.
#[derive(Clone, Copy, Debug, Default)]
struct KeyHasher(u64);

impl Hasher for KeyHasher {
    fn finish(&self) -> u64 {
        self.0
    }
    fn write(&mut self, bytes: &[u8]) {
        bytes.iter().for_each(|byte| self.write_u64(u64::from(*byte)));
    }
    fn write_u64(&mut self, key: u64) {
        // Fibonacci hashing: 2^64 over the golden ratio.
        self.0 = (self.0 ^ key).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    }
}

/// A worker's sessions.
pub(crate) struct Shard {
    index: usize,
    pub(crate) config: Arc<SfuConfig>,
    engine: Arc<Engine>,
    pub(crate) shared: Arc<Shared>,
    candidates: Vec<SocketAddr>,
    next_key: PeerKey,
    slots: HashMap<PeerKey, Slot, BuildHasherDefault<KeyHasher>>,
    sessions: HashMap<SessionId, PeerKey>,
    ufrags: HashMap<String, PeerKey>,
    routes: HashMap<Remote, Route>,
    timers: BinaryHeap<Reverse<(Instant, PeerKey)>>,
    /// Half-open sessions and their start times.
    half_open: BTreeMap<PeerKey, Instant>,
    /// Seeds initial sequence numbers.
    hasher: RandomState,
    pub(crate) feeds: Feeds,
    pub(crate) send_queue: SendQueue,
    /// TCP connections to close.
    pub(crate) hangups: Vec<SocketAddr>,
    pub(crate) strays: DiscardedDatagrams,
    reachability: Reachability,
}

impl Shard {
    pub(crate) fn new(
        index: usize,
        config: Arc<SfuConfig>,
        engine: Arc<Engine>,
        shared: Arc<Shared>,
        candidates: Vec<SocketAddr>,
    ) -> Self {
        Self {
            index,
            config,
            engine,
            shared,
            candidates,
            next_key: 0,
            slots: HashMap::default(),
            sessions: HashMap::new(),
            ufrags: HashMap::new(),
            routes: HashMap::new(),
            timers: BinaryHeap::new(),
            half_open: BTreeMap::new(),
            hasher: RandomState::new(),
            feeds: Feeds::default(),
            send_queue: SendQueue::default(),
            hangups: Vec::new(),
            strays: DiscardedDatagrams::default(),
            reachability: Reachability::default(),
        }
    }

    /// Accepts a publisher's offer.
    ///
    /// # Errors
    /// The offer cannot be used, or a limit is reached.
    pub(crate) fn publish(
        &mut self,
        offer: &str,
        session: SessionId,
        sink: Box<dyn PublisherSink>,
        now: Now,
    ) -> Result<Answer, SfuError> {
        let mut offer = Offer::parse(offer, self.config.sdp_bytes_max)?;
        sdp::plan_publisher(&mut offer)?;
        let lines = offer.lines.iter();
        let lines = lines.map(|line| IncomingLine {
            mid: line.engine_mid(),
            supports_nack: line.supports_nack(),
        });
        let publisher = Publisher::new(&self.config, lines.collect(), sink);
        self.accept(offer, Role::Publisher(Box::new(publisher)), session, Arc::default(), now)
            .map(|(_, accepted)| accepted)
    }

    /// Accepts a viewer's offer.
    ///
    /// # Errors
    /// The offer cannot be used, or a limit is reached.
    pub(crate) fn play(
        &mut self,
        offer: &str,
        session: SessionId,
        tracks: &PlayTracks,
        now: Now,
    ) -> Result<Answer, SfuError> {
        let mut offer = Offer::parse(offer, self.config.sdp_bytes_max)?;
        let (video, audio) = (tracks.video.as_ref(), tracks.audio.as_ref());
        let plan = sdp::plan_viewer(&mut offer, video, audio)?;
        let chosen = [(plan.video, video), (plan.audio, audio)];
        let down_tracks: Vec<_> = chosen
            .into_iter()
            .filter_map(|(line, track)| Some((track?.clone(), offer.lines.get(line?)?.mid.clone())))
            .collect();
        let subscribed: Vec<_> = down_tracks.iter().map(|(track, _)| track.clone()).collect();
        let counters = Arc::<SessionCounters>::default();
        let seed = self.hasher.hash_one((session, self.next_key));
        let viewer =
            Viewer::new(Arc::clone(&self.config), down_tracks, seed, now, Arc::clone(&counters));
        let role = Role::Viewer(Box::new(viewer));
        let (key, mut accepted) = self.accept(offer, role, session, counters, now)?;
        accepted.warnings.extend(plan.warnings);
        (accepted.lacks, accepted.video_line) = (plan.lacks, plan.video);
        let video = subscribed.iter().position(|track| track.kind() == MediaKind::Video);
        if let Some(slot) = self.slots.get_mut(&key) {
            slot.video = video;
        }
        for (track_index, track) in subscribed.iter().enumerate() {
            self.feeds.subscribe(track, (key, track_index));
        }
        Ok(accepted)
    }

    /// Delivers a feed's event to the given subscribers.
    pub(crate) fn deliver(&mut self, event: &FeedEvent, subscribers: &[Subscriber], now: Now) {
        for (key, track_index) in subscribers {
            if let FeedEvent::Frame(frame, packets) = event
                && let Some(slot) = self.slots.get_mut(key)
                && slot.peer.try_hold(FrameView { track_index: *track_index, frame, packets }, now)
            {
                continue;
            }
            self.with_peer(*key, now, None, |peer, out| match event {
                FeedEvent::Frame(frame, packets) => {
                    peer.push_frame(now, out, *track_index, frame, packets)
                }
                FeedEvent::Gap => peer.with_viewer(now, out, |viewer| viewer.gap(*track_index)),
                FeedEvent::UnsupportedCodec => peer.with_viewer(now, out, Viewer::renegotiate),
                FeedEvent::End => peer.with_viewer(now, out, |viewer| viewer.end(*track_index)),
            });
        }
    }

    /// Switches a viewer's video to another track.
    ///
    /// # Errors
    /// The viewer does not exist or receives no video.
    pub(crate) fn switch_video(
        &mut self,
        session: SessionId,
        track: &Track,
        now: Now,
    ) -> Result<(), SfuError> {
        let subscriber = self.video_of(session).ok_or(SfuError::UnknownSession)?;
        self.feeds.leave(subscriber);
        self.feeds.subscribe(track, subscriber);
        let (key, track_index) = subscriber;
        self.with_peer(key, now, None, |peer, out| {
            peer.with_viewer(now, out, |viewer| viewer.switch_track(track_index, track.clone()));
        });
        Ok(())
    }

    /// Turns keyframe-only mode on or off for a viewer.
    ///
    /// # Errors
    /// The viewer does not exist or receives no video.
    pub(crate) fn set_keyframes_only(
        &mut self,
        session: SessionId,
        keyframes_only: bool,
        now: Now,
    ) -> Result<(), SfuError> {
        let (key, track_index) = self.video_of(session).ok_or(SfuError::UnknownSession)?;
        self.with_peer(key, now, None, |peer, out| {
            peer.with_viewer(now, out, |viewer| {
                viewer.set_keyframes_only(track_index, keyframes_only)
            });
        });
        Ok(())
    }

    /// Sends the video backlog to a viewer that has just connected or switched tracks.
    fn start_viewer(&mut self, key: PeerKey, track_index: usize, now: Now) {
        let (frames_max, payload_bytes) =
            (self.config.viewer_queue_frames / 2, self.config.payload_bytes);
        let backlog = self.feeds.backlog((key, track_index), frames_max, payload_bytes);
        let Some(backlog) = backlog else { return };
        self.with_peer(key, now, None, |peer, out| {
            peer.with_viewer(now, out, |viewer| viewer.start(track_index, backlog));
        });
    }

    /// A viewer's key and the index of its video down track.
    fn video_of(&self, session: SessionId) -> Option<Subscriber> {
        let key = *self.sessions.get(&session)?;
        Some((key, self.slots.get(&key)?.video?))
    }

    /// Reserves capacity, then creates and registers the session.
    fn accept(
        &mut self,
        offer: Offer,
        role: Role,
        session: SessionId,
        counters: Arc<SessionCounters>,
        now: Now,
    ) -> Result<(PeerKey, Answer), SfuError> {
        if let Err(full) = self.shared.reserve(self.index) {
            if !self.evict_half_open(now) {
                return Err(full);
            }
            self.shared.reserve(self.index)?;
        }
        let created = self.create_peer(offer, role, session, &counters, now).inspect_err(|_| {
            self.shared.release(self.index, true);
        })?;
        let kind = created.peer.kind();
        metrics::session_opened(kind);
        let key = self.next_key;
        self.next_key += 1;
        let (sender, closed) = oneshot::channel();
        let etag = created.peer.etag().to_owned();
        self.ufrags.insert(etag.clone(), key);
        self.shared.add_ufrag(&etag, self.index);
        self.sessions.insert(session, key);
        let slot = Slot {
            peer: created.peer,
            session,
            ufrags: vec![etag.clone()],
            addresses: Vec::new(),
            learned: 0,
            half_open: true,
            scheduled: None,
            closed: Some(sender),
            video: None,
        };
        self.slots.insert(key, slot);
        self.half_open.insert(key, now.instant);
        self.with_peer(key, now, None, |peer, out| peer.timeout(now, out));
        let (sdp, warnings) = (created.sdp, created.warnings);
        let accepted = Answer { sdp, etag, warnings, lacks: Vec::new(), video_line: None, closed };
        Ok((key, accepted))
    }

    /// Evicts the oldest half-open session that has sent no check within its grace period, or else
    /// has not completed DTLS within it. Clients that post offers and never connect must not lock
    /// others out.
    fn evict_half_open(&mut self, now: Now) -> bool {
        let older = |than: Duration| {
            let sessions = self.half_open.iter();
            sessions
                .take_while(move |(_, since)| **since + than <= now.instant)
                .map(|(key, _)| *key)
        };
        let is_silent =
            |key: &PeerKey| self.slots.get(key).is_some_and(|it| it.addresses.is_empty());
        let idle = older(ICE_GRACE).find(is_silent).or_else(|| older(DTLS_GRACE).next());
        if let Some(key) = idle {
            self.remove(key, CloseReason::HandshakeTimeout);
        }
        idle.is_some()
    }

    /// Creates the peer from the offer and adds it to the shared session table.
    fn create_peer(
        &self,
        offer: Offer,
        role: Role,
        session: SessionId,
        counters: &Arc<SessionCounters>,
        now: Now,
    ) -> Result<NewPeer, SfuError> {
        let accept = || {
            let counters = Arc::clone(counters);
            Peer::accept(&self.engine, &self.config, &self.candidates, offer, role, counters, now)
        };
        let created = catch_unwind(AssertUnwindSafe(accept)).unwrap_or_else(|_| {
            tracing::error!(%session, "str0m panicked on an offer");
            Err(SfuError::MalformedSdp(String::from("the WebRTC engine failed on it")))
        })?;
        let (kind, counters) = (created.peer.kind(), Arc::clone(counters));
        if self.shared.register(session, SessionEntry { kind, worker: self.index, counters }) {
            Ok(created)
        } else {
            Err(SfuError::SessionExists)
        }
    }

    /// Runs `work` on a peer, then queues its output and updates its state. A panic ends only that
    /// session.
    fn with_peer<R>(
        &mut self,
        key: PeerKey,
        now: Now,
        local: Option<IpAddr>,
        work: impl FnOnce(&mut Peer, &mut Out<'_>) -> R,
    ) -> Option<R> {
        let slot = self.slots.get_mut(&key)?;
        let routes = &self.routes;
        let from = |tcp, peer| routes.get(&(tcp, peer)).and_then(|route| route.local);
        let mut out = Out { engine: Vec::new(), send_queue: &mut self.send_queue, from: &from };
        let result = catch_unwind(AssertUnwindSafe(|| work(&mut slot.peer, &mut out)));
        let out = out.engine;
        let Ok(result) = result else {
            self.remove_panicked(key);
            return None;
        };
        self.queue_output(key, local, out, now);
        self.update(key, now);
        Some(result)
    }

    fn remove_panicked(&mut self, key: PeerKey) {
        let Some(slot) = self.slots.get_mut(&key) else { return };
        tracing::error!(session = %slot.session, "a session panicked and was closed");
        let reason = CloseReason::Protocol(String::from("the WebRTC engine failed"));
        // Notify the sink, unless it is the sink that panics.
        let finish = || slot.peer.finish(reason.clone());
        if catch_unwind(AssertUnwindSafe(finish)).is_err() {
            tracing::error!(session = %slot.session, "the session's sink panicked");
        }
        self.remove(key, reason);
    }

    /// Queues a peer's packets and learns routes from their destinations.
    fn queue_output(&mut self, key: PeerKey, local: Option<IpAddr>, out: Vec<Outgoing>, now: Now) {
        for outgoing in out {
            let remote = (outgoing.tcp, outgoing.destination);
            let known = self.routes.get(&remote).copied();
            let from = match known {
                Some(route) if route.key == key => local.or(route.local),
                _ => local,
            };
            let reserved =
                known.is_some_and(|route| route.key != key && self.is_reserved(&route, now));
            if known.is_none_or(|route| route.key != key) && !reserved {
                self.learn(key, remote);
            }
            if !reserved {
                let authenticated_at =
                    known.filter(|route| route.key == key).and_then(|route| route.authenticated_at);
                self.routes.insert(remote, Route { key, local: from, authenticated_at });
            }
            let (tcp, destination) = remote;
            self.send_queue.push(Path { tcp, destination, from }, &outgoing.contents);
        }
    }

    /// Whether a route is still reserved for its session.
    fn is_reserved(&self, route: &Route, now: Now) -> bool {
        let recent = route
            .authenticated_at
            .is_some_and(|authenticated_at| now.instant < authenticated_at + ADDRESS_RESERVED_FOR);
        recent && self.slots.contains_key(&route.key)
    }

    fn learn(&mut self, key: PeerKey, path: Remote) {
        let Some(slot) = self.slots.get_mut(&key) else { return };
        // Two sessions of one client may alternate on an address.
        if slot.addresses.contains(&path) {
            return;
        }
        slot.learned += 1;
        slot.addresses.push(path);
        if slot.addresses.len() > self.config.peer_addresses_max {
            // Never evict the current media path.
            let used = |remote: &Remote| slot.peer.path() == Some(*remote);
            let spare = slot.addresses.iter().position(|remote| !used(remote)).unwrap_or_default();
            let oldest = slot.addresses.remove(spare);
            self.forget(key, oldest);
        }
    }

    /// Removes a route, unless another session has taken it over.
    fn forget(&mut self, key: PeerKey, path: Remote) {
        if self.routes.get(&path).is_some_and(|route| route.key == key) {
            self.routes.remove(&path);
            let (is_tcp, address) = path;
            if is_tcp {
                self.hangups.push(address);
            }
        }
    }

    /// Updates the shard after a peer has run: it may have connected, closed or changed its
    /// deadline.
    fn update(&mut self, key: PeerKey, now: Now) {
        let Some(slot) = self.slots.get_mut(&key) else { return };
        if let Some(reason) = slot.peer.closed().cloned() {
            let since = self.half_open.get(&key).filter(|_| slot.addresses.is_empty());
            if since.is_some_and(|since| *since + DTLS_GRACE <= now.instant) {
                self.reachability.failed(&self.candidates, now.instant);
            }
            self.remove(key, reason);
            return;
        }
        if slot.half_open && !slot.peer.is_half_open() {
            slot.half_open = false;
            self.reachability.connected();
            self.half_open.remove(&key);
            self.shared.opened(self.index);
        }
        // Only video has a backlog; audio starts at the live edge.
        if slot.peer.take_needs_backlog()
            && let Some(track_index) = slot.video
        {
            self.start_viewer(key, track_index, now);
            return;
        }
        let deadline = slot.peer.deadline().max(now.instant + TIMER_STEP);
        if slot.scheduled.is_none_or(|at| deadline < at) {
            slot.scheduled = Some(deadline);
            self.timers.push(Reverse((deadline, key)));
        }
    }

    fn remove(&mut self, key: PeerKey, reason: CloseReason) {
        let Some(slot) = self.slots.remove(&key) else { return };
        tracing::info!(session = %slot.session, kind = ?slot.peer.kind(), %reason, "session closed");
        metrics::session_closed(slot.peer.kind(), &reason);
        self.sessions.remove(&slot.session);
        self.half_open.remove(&key);
        for ufrag in &slot.ufrags {
            self.ufrags.remove(ufrag);
            self.shared.remove_ufrag(ufrag);
        }
        for path in &slot.addresses {
            self.forget(key, *path);
        }
        self.feeds.unsubscribe(key);
        self.shared.unregister(slot.session);
        self.shared.release(self.index, slot.half_open);
        if let Some(closed) = slot.closed {
            // The receiver may have been dropped.
            let _ = closed.send(reason);
        }
    }

    /// Handles a datagram or TCP frame. Returns false if it belongs to no session.
    pub(crate) fn datagram(
        &mut self,
        now: Now,
        tcp: bool,
        source: SocketAddr,
        local: IpAddr,
        data: &[u8],
    ) -> bool {
        if is_rtcp(data) && self.take_report(now, (tcp, source), local, data) {
            return true;
        }
        let known = self.routes.get(&(tcp, source)).map(|route| route.key);
        let key = match binding_ufrag(data) {
            Some(ufrag) => self.ufrags.get(ufrag).copied(),
            None => known,
        };
        let Some(key) = key else {
            let stray = match known {
                None => &mut self.strays.unknown_address,
                Some(_) => &mut self.strays.unknown_session,
            };
            *stray += 1;
            return false;
        };
        let exhausted = self.slots.get(&key).is_none_or(|s| s.learned >= ADDRESSES_LEARNED_MAX);
        if known != Some(key) && exhausted {
            self.strays.too_many_addresses += 1;
            return false;
        }
        let candidate = self.candidate_for(local, source);
        let authenticated = self.with_peer(key, now, Some(local), |peer, out| {
            peer.receive(now, tcp, source, candidate, data, out)
        });
        let route = self.routes.get_mut(&(tcp, source));
        let known = route.is_some();
        if authenticated == Some(true)
            && let Some(route) = route.filter(|route| route.key == key)
        {
            route.authenticated_at = Some(now.instant);
        }
        known
    }

    /// Handles a viewer's usual report, or returns false. That of a clean link touches little of
    /// the session's state, which is rarely in the cache.
    fn take_report(&mut self, now: Now, remote: Remote, local: IpAddr, data: &[u8]) -> bool {
        let Some(route) = self.routes.get_mut(&remote) else { return false };
        let key = route.key;
        let Some(slot) = self.slots.get_mut(&key) else { return false };
        match catch_unwind(AssertUnwindSafe(|| slot.peer.receive_report(now, remote, data))) {
            Ok(Report::Other) => return false,
            Ok(report) => {
                route.authenticated_at = Some(now.instant);
                if report == Report::NeedsResponse {
                    self.with_peer(key, now, Some(local), |peer, out| peer.pump(now, out));
                }
            }
            Err(_) => self.remove_panicked(key),
        }
        true
    }

    /// The candidate for the local address that a datagram arrived at. Behind a 1:1 NAT the two
    /// differ.
    fn candidate_for(&self, local: IpAddr, source: SocketAddr) -> SocketAddr {
        let exact = self.candidates.iter().find(|candidate| candidate.ip() == local);
        let family = || self.candidates.iter().find(|c| c.is_ipv4() == source.is_ipv4());
        exact.or_else(family).copied().unwrap_or(SocketAddr::new(local, 0))
    }

    /// Runs the expired timers of at most `peers_max` peers. Returns whether more are due.
    pub(crate) fn run_timers(&mut self, now: Now, peers_max: usize) -> bool {
        let mut peers = 0;
        while let Some(Reverse((at, key))) = self.timers.peek().copied() {
            if at > now.instant {
                return false;
            }
            if peers == peers_max {
                return true;
            }
            peers += 1;
            self.timers.pop();
            let Some(slot) = self.slots.get_mut(&key) else { continue };
            if slot.scheduled != Some(at) {
                continue;
            }
            slot.scheduled = None;
            if slot.peer.deadline() > now.instant {
                self.update(key, now);
            } else {
                self.with_peer(key, now, None, |peer, out| peer.timeout(now, out));
            }
        }
        false
    }

    /// The number of sessions that have completed their handshake.
    pub(crate) fn connected(&self) -> usize {
        self.slots.len().saturating_sub(self.half_open.len())
    }

    /// Publishes the worker's load, which decides whether it gets further viewers.
    pub(crate) fn report_load(&self, load: Load) {
        self.shared.set_measured(self.index, load);
    }

    /// The deadline for calling [`Self::run_timers`].
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.timers.peek().map(|Reverse((at, _))| *at)
    }

    /// Handles trickled candidates or an ICE restart. An `etag` of `None` matches any generation.
    ///
    /// # Errors
    /// The session is unknown, the fragment is malformed, or the entity tag is stale.
    pub(crate) fn patch(
        &mut self,
        session: SessionId,
        fragment: &str,
        etag: Option<&str>,
        now: Now,
    ) -> Result<Option<(String, String)>, SfuError> {
        let key = *self.sessions.get(&session).ok_or(SfuError::UnknownSession)?;
        let fragment = Fragment::parse(fragment, self.config.sdp_bytes_max)?;
        let slot = self.slots.get(&key).ok_or(SfuError::UnknownSession)?;
        if let Some(etag) = etag
            && etag != slot.peer.etag()
        {
            return Err(SfuError::StaleEtag { current: slot.peer.etag().to_owned() });
        }
        let answer = self
            .with_peer(key, now, None, |peer, out| {
                let answer = peer.patch(&fragment, now, out);
                answer.map(|answer| answer.map(|answer| (answer, peer.etag().to_owned())))
            })
            .ok_or(SfuError::UnknownSession)??;
        if let Some((_, etag)) = &answer
            && let Some(slot) = self.slots.get_mut(&key)
        {
            // Keep the previous ufrag: its checks may still be in flight.
            while slot.ufrags.len() > 1 {
                let oldest = slot.ufrags.remove(0);
                self.ufrags.remove(&oldest);
                self.shared.remove_ufrag(&oldest);
            }
            slot.ufrags.push(etag.clone());
            slot.learned = 0;
            self.ufrags.insert(etag.clone(), key);
            self.shared.add_ufrag(etag, self.index);
        }
        Ok(answer)
    }

    /// Accepts candidates of the session's current ICE generation.
    pub(crate) fn trickle(&self, session: SessionId, fragment: &str) -> Result<(), SfuError> {
        let key = self.sessions.get(&session).ok_or(SfuError::UnknownSession)?;
        let slot = self.slots.get(key).ok_or(SfuError::UnknownSession)?;
        let fragment = Fragment::parse(fragment, self.config.sdp_bytes_max)?;
        if slot.peer.is_current(&fragment) { Ok(()) } else { Err(SfuError::TagRequired) }
    }

    /// Closes a session. Returns false if it is unknown.
    pub(crate) fn close(&mut self, session: SessionId, reason: CloseReason, now: Now) -> bool {
        let Some(key) = self.sessions.get(&session).copied() else { return false };
        self.with_peer(key, now, None, |peer, out| peer.close(reason, now, out));
        true
    }

    /// Makes a viewer whose TCP queue is full skip to the next keyframe.
    pub(crate) fn congested(&mut self, peer: SocketAddr, now: Now) {
        let Some(route) = self.routes.get(&(true, peer)).copied() else { return };
        self.with_peer(route.key, now, None, |peer, out| peer.with_viewer(now, out, Viewer::skip));
    }

    /// Closes all sessions.
    pub(crate) fn close_all(&mut self, reason: &CloseReason, now: Now) {
        let keys: Vec<PeerKey> = self.slots.keys().copied().collect();
        for key in keys {
            self.with_peer(key, now, None, |peer, out| peer.close(reason.clone(), now, out));
        }
    }
}
