//! The registry of the node's sessions, which `/api/v1/sessions` lists and kicks.

mod memory;

use std::collections::{HashSet, VecDeque};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU32, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use dashmap::DashMap;
use headwater_access::{Access, Ticket};
use headwater_media::{SessionId, StreamName, WallTime};
use parking_lot::Mutex;
use thiserror::Error;
use tokio_util::sync::CancellationToken;

use crate::clock::Clock;
use crate::listen::unmapped;
use crate::share::{self, ClientShare};

/// The direction of a session's media.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Role {
    /// Sends media to the node.
    Publisher,
    /// Receives media from the node.
    Viewer,
}

impl Role {
    /// `publisher` or `viewer`.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Publisher => "publisher",
            Self::Viewer => "viewer",
        }
    }
}

/// What is known of a session when it opens.
#[derive(Clone, Debug)]
pub struct SessionInfo {
    /// Publisher or viewer.
    pub role: Role,
    /// `whip`, `whep`, `srt`, `rtmp`, `demo`.
    pub protocol: &'static str,
    /// The stream that is published or watched.
    pub stream: StreamName,
    /// The client's address.
    pub peer: SocketAddr,
}

/// A session's traffic counters, written by its driver and read by the API.
#[derive(Debug, Default)]
pub struct SessionCounters {
    /// Bytes received from the peer.
    pub bytes_in: AtomicU64,
    /// Bytes sent to the peer.
    pub bytes_out: AtomicU64,
    /// Frames received.
    pub frames_in: AtomicU64,
    /// Frames sent.
    pub frames_out: AtomicU64,
    /// Frames dropped, in either direction.
    pub frames_dropped: AtomicU64,
}

/// A session as the API shows it.
#[derive(Clone, Debug)]
pub struct SessionSnapshot {
    /// Its id.
    pub id: SessionId,
    /// What was known when it opened.
    pub info: SessionInfo,
    /// When it opened.
    pub since: WallTime,
    /// Whether it has connected: a WebRTC viewer's session opens before that.
    pub connected: bool,
    /// Bytes received from the peer.
    pub bytes_in: u64,
    /// Bytes sent to the peer.
    pub bytes_out: u64,
    /// Frames received.
    pub frames_in: u64,
    /// Frames sent.
    pub frames_out: u64,
    /// Frames dropped.
    pub frames_dropped: u64,
}

/// Names a session without keeping it open.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct SessionRef {
    /// Its id.
    pub id: SessionId,
    /// See [`SessionInfo::protocol`].
    pub protocol: &'static str,
    /// See [`SessionHandle::kicked`].
    pub kicked: CancellationToken,
}

/// Why the node ended a session.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Dismissal {
    /// An operator ended it.
    Kicked,
    /// Another publisher took over its stream.
    Replaced,
}

/// Why a session cannot be opened.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum OpenError {
    /// `[limits] sessions` or `memory_load` is reached.
    #[error(
        "the node has {0} sessions, its limit (`[limits] sessions`, or `memory_load`): try another \
         node, or later"
    )]
    Full(usize),
    /// The system's random number generator failed.
    #[error("cannot generate a session id: the system's random number generator failed")]
    NoRandomness,
}

/// A change that [`Sessions::observe`] reports.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SessionChange {
    /// The session has connected.
    Started,
    /// A session that had connected has ended.
    Ended,
}

/// Gets the change, the session and its subject. Must not block.
type Observer = Box<dyn Fn(SessionChange, &SessionSnapshot, Option<&str>) + Send + Sync>;

/// All sessions of the node. Clones are cheap and share their state.
#[derive(Clone)]
pub struct Sessions {
    shared: Arc<Shared>,
}

/// A guard of one map is never held while accessing either map again.
struct Shared {
    clock: Clock,
    limit: usize,
    /// Slots in use. Acquired before a session is inserted, and released after it is removed.
    used: AtomicUsize,
    sessions: DashMap<SessionId, Entry>,
    /// Connected viewers of each stream that has any. Kept as a count because every viewer asks for
    /// it once per second.
    viewers: DashMap<StreamName, usize>,
    /// Recent dismissals, newest last.
    dismissals: Mutex<VecDeque<(SessionId, Dismissal)>>,
    observer: OnceLock<Observer>,
    /// See [`Sessions::client_share`].
    client_percent: Arc<AtomicU32>,
    memory: memory::SpareMemory,
}

impl Shared {
    fn dismiss(&self, id: SessionId, reason: Dismissal) {
        let mut dismissals = self.dismissals.lock();
        if dismissals.len() >= DISMISSALS_MAX {
            dismissals.pop_front();
        }
        dismissals.push_back((id, reason));
    }

    fn connect(&self, id: SessionId) {
        let connected = self.sessions.get_mut(&id).and_then(|mut entry| {
            let was_connected = std::mem::replace(&mut entry.connected, true);
            (!was_connected).then(|| entry.clone())
        });
        let Some(entry) = connected else { return };
        self.report(SessionChange::Started, id, &entry);
        if entry.info.role == Role::Viewer {
            *self.viewers.entry(entry.info.stream).or_default() += 1;
        }
    }

    fn report(&self, change: SessionChange, id: SessionId, entry: &Entry) {
        if let Some(observer) = self.observer.get().filter(|_| entry.connected) {
            observer(change, &entry.snapshot(id), entry.subject.as_deref());
        }
    }

    fn remove(&self, id: SessionId) {
        let Some((_, entry)) = self.sessions.remove(&id) else { return };
        self.report(SessionChange::Ended, id, &entry);
        entry.gauge().decrement(1.0);
        if entry.connected && entry.info.role == Role::Viewer {
            self.viewers.remove_if_mut(&entry.info.stream, |_, count| {
                *count -= 1;
                *count == 0
            });
        }
        self.used.fetch_sub(1, Ordering::SeqCst);
    }
}

#[derive(Clone)]
struct Entry {
    info: SessionInfo,
    subject: Option<String>,
    since: WallTime,
    connected: bool,
    is_standby: bool,
    loss: Option<f64>,
    counters: Arc<SessionCounters>,
    kicked: CancellationToken,
}

/// One slot in this many is reserved for publishers. Otherwise retrying viewers could fill the node
/// and lock out a reconnecting publisher, which ends the stream for all of them.
const PUBLISHER_RESERVE_DIVISOR: usize = 16;
/// Number of dismissals that are remembered.
const DISMISSALS_MAX: usize = 256;

impl Sessions {
    /// A registry of at most `limit` sessions.
    #[must_use]
    pub fn new(clock: Clock, limit: usize) -> Self {
        let shared = Shared {
            clock,
            limit,
            used: AtomicUsize::new(0),
            sessions: DashMap::new(),
            viewers: DashMap::new(),
            dismissals: Mutex::default(),
            observer: OnceLock::new(),
            client_percent: Arc::new(AtomicU32::new(share::WHOLE)),
            memory: memory::SpareMemory::default(),
        };
        Self { shared: Arc::new(shared) }
    }

    /// The part of each listener's connections that one client address may hold.
    #[doc(hidden)]
    #[must_use]
    pub fn client_share(&self, access: &Access) -> ClientShare {
        ClientShare::new(Arc::clone(&self.shared.client_percent), access.clone())
    }

    /// Sets [`Self::client_share`], which is 100 at first. Open connections stay.
    #[doc(hidden)]
    pub fn set_client_share(&self, percent: u32) {
        self.shared.client_percent.store(percent, Ordering::Relaxed);
    }

    /// Sets how many bytes new sessions may take. The publishers of `streams` need none.
    #[doc(hidden)]
    pub fn set_spare_memory(&self, bytes: i64, streams: HashSet<StreamName>) {
        self.shared.memory.set(bytes, streams);
    }

    /// Whether `[limits] memory_load` refuses new work.
    #[doc(hidden)]
    #[must_use]
    pub fn lacks_memory(&self) -> bool {
        self.shared.memory.is_used_up()
    }

    /// Registers a connected session until the handle is dropped.
    ///
    /// # Errors
    /// The limit is reached.
    pub fn open(&self, info: SessionInfo) -> Result<SessionHandle, OpenError> {
        self.open_pending(info).inspect(SessionHandle::connected)
    }

    /// Registers a session that has yet to connect. It counts as a viewer only after
    /// [`SessionHandle::connected`].
    ///
    /// # Errors
    /// The limit is reached.
    pub fn open_pending(&self, info: SessionInfo) -> Result<SessionHandle, OpenError> {
        let mut random = [0; 16];
        getrandom::fill(&mut random).map_err(|_| OpenError::NoRandomness)?;
        self.insert(SessionId::from_random(random), info, None)
    }

    /// Like [`Self::open_pending`], for a client that access control has admitted. The session is
    /// kicked when its grant ends.
    ///
    /// # Errors
    /// The limit is reached.
    pub fn open_admitted(
        &self,
        info: SessionInfo,
        ticket: Ticket,
    ) -> Result<SessionHandle, OpenError> {
        self.insert(ticket.session(), info, Some(ticket))
    }

    /// Calls `observer` whenever a session starts or ends. Only the first call has an effect.
    pub fn observe(
        &self,
        observer: impl Fn(SessionChange, &SessionSnapshot, Option<&str>) + Send + Sync + 'static,
    ) {
        self.shared.observer.get_or_init(|| Box::new(observer));
    }

    /// Whose session it is, if its grant names a subject.
    #[must_use]
    pub fn subject(&self, id: SessionId) -> Option<String> {
        self.shared.sessions.get(&id)?.subject.clone()
    }

    #[doc(hidden)]
    #[must_use]
    pub fn protocol(&self, id: SessionId) -> Option<&'static str> {
        Some(self.shared.sessions.get(&id)?.info.protocol)
    }

    /// The share of a publisher's packets that were lost lately, if its protocol has reported it.
    #[must_use]
    pub fn loss(&self, id: SessionId) -> Option<f64> {
        self.shared.sessions.get(&id)?.loss
    }

    /// Records [`Self::loss`].
    pub fn set_loss(&self, id: SessionId, loss: f64) {
        self.shared.sessions.entry(id).and_modify(|entry| entry.loss = Some(loss));
    }

    /// Whether it is a viewer's second session, which gets no media until the first one fails.
    #[must_use]
    pub fn is_standby(&self, id: SessionId) -> bool {
        self.shared.sessions.get(&id).is_some_and(|entry| entry.is_standby)
    }

    /// Records [`Self::is_standby`].
    pub fn set_standby(&self, id: SessionId, is_standby: bool) {
        self.shared.sessions.entry(id).and_modify(|entry| {
            entry.gauge().decrement(1.0);
            entry.is_standby = is_standby;
            entry.gauge().increment(1.0);
        });
    }

    /// The number of sessions.
    #[must_use]
    pub fn count(&self) -> usize {
        self.shared.used.load(Ordering::Relaxed)
    }

    /// How many further sessions of a role fit into `[limits] sessions`.
    #[doc(hidden)]
    #[must_use]
    pub fn free_slots(&self, role: Role) -> usize {
        self.limit_for(role).saturating_sub(self.count())
    }

    fn limit_for(&self, role: Role) -> usize {
        match role {
            Role::Publisher => self.shared.limit,
            Role::Viewer => self.shared.limit - self.shared.limit / PUBLISHER_RESERVE_DIVISOR,
        }
    }

    fn insert(
        &self,
        id: SessionId,
        info: SessionInfo,
        ticket: Option<Ticket>,
    ) -> Result<SessionHandle, OpenError> {
        let counters = Arc::new(SessionCounters::default());
        let kicked = ticket.as_ref().map(Ticket::ended).unwrap_or_default();
        let since = self.shared.clock.now();
        let info = SessionInfo { peer: unmapped(info.peer), ..info };
        let entry = Entry {
            info: info.clone(),
            subject: ticket.as_ref().and_then(|it| it.grant().subject()).map(str::to_owned),
            since,
            connected: false,
            is_standby: false,
            loss: None,
            counters: Arc::clone(&counters),
            kicked: kicked.clone(),
        };
        if !self.shared.memory.take(&info) {
            metrics::counter!("headwater_sessions_refused_total", "reason" => "memory")
                .increment(1);
            return Err(OpenError::Full(self.count()));
        }
        let limit = self.limit_for(info.role);
        let next = |used| (used < limit).then(|| used + 1);
        if let Err(used) = self.shared.used.try_update(Ordering::SeqCst, Ordering::SeqCst, next) {
            metrics::counter!("headwater_sessions_refused_total", "reason" => "limit").increment(1);
            return Err(OpenError::Full(used));
        }
        entry.gauge().increment(1.0);
        self.shared.sessions.insert(id, entry);
        Ok(SessionHandle { registry: self.clone(), id, info, counters, kicked, ticket })
    }

    /// Every session, oldest first.
    #[must_use]
    pub fn list(&self) -> Vec<SessionSnapshot> {
        let sessions = self.shared.sessions.iter();
        let mut all: Vec<_> = sessions.map(|entry| entry.snapshot(*entry.key())).collect();
        all.sort_by_key(|session| (session.since, session.id));
        all
    }

    /// The sessions of one stream, unordered.
    #[must_use]
    pub fn of(&self, stream: &StreamName) -> Vec<SessionSnapshot> {
        let matching = self.shared.sessions.iter().filter(|entry| entry.info.stream == *stream);
        matching.map(|entry| entry.snapshot(*entry.key())).collect()
    }

    /// Asks a session to end. Returns false if the id is unknown.
    #[must_use]
    pub fn kick(&self, id: SessionId) -> bool {
        let kicked = self.shared.sessions.get(&id).map(|entry| entry.kicked.clone());
        let Some(kicked) = kicked else { return false };
        // Recorded first: the client asks for the reason as soon as its session ends.
        self.shared.dismiss(id, Dismissal::Kicked);
        kicked.cancel();
        true
    }

    /// Records that a publisher was replaced by another.
    pub fn replaced(&self, id: SessionId) {
        self.shared.dismiss(id, Dismissal::Replaced);
    }

    /// Why the node recently ended this session, if it did. Clients check this before reconnecting.
    #[must_use]
    pub fn dismissed(&self, id: SessionId) -> Option<Dismissal> {
        let dismissals = self.shared.dismissals.lock();
        dismissals.iter().find(|(known, _)| *known == id).map(|(_, reason)| *reason)
    }

    /// The number of connected viewers of a stream.
    #[must_use]
    pub fn viewers(&self, stream: &StreamName) -> usize {
        self.shared.viewers.get(stream).map_or(0, |count| *count)
    }
}

impl Entry {
    fn snapshot(&self, id: SessionId) -> SessionSnapshot {
        let read = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        SessionSnapshot {
            id,
            info: self.info.clone(),
            since: self.since,
            connected: self.connected,
            bytes_in: read(&self.counters.bytes_in),
            bytes_out: read(&self.counters.bytes_out),
            frames_in: read(&self.counters.frames_in),
            frames_out: read(&self.counters.frames_out),
            frames_dropped: read(&self.counters.frames_dropped),
        }
    }

    fn gauge(&self) -> metrics::Gauge {
        let role = if self.is_standby { "standby" } else { self.info.role.as_str() };
        metrics::gauge!("headwater_sessions", "role" => role, "protocol" => self.info.protocol)
    }
}

/// An open session. Dropping it removes the session from the registry.
pub struct SessionHandle {
    registry: Sessions,
    id: SessionId,
    info: SessionInfo,
    counters: Arc<SessionCounters>,
    kicked: CancellationToken,
    ticket: Option<Ticket>,
}

impl SessionHandle {
    pub(crate) fn reference(&self) -> SessionRef {
        SessionRef { id: self.id(), protocol: self.info().protocol, kicked: self.kicked() }
    }

    /// The session's id.
    #[must_use]
    pub fn id(&self) -> SessionId {
        self.id
    }

    /// What was known when it opened.
    #[must_use]
    pub fn info(&self) -> &SessionInfo {
        &self.info
    }

    /// Marks the session as connected; a viewer is counted from now on.
    pub fn connected(&self) {
        self.registry.shared.connect(self.id);
    }

    /// Why the session's grant has ended, if it has.
    #[must_use]
    pub fn grant_ended(&self) -> Option<String> {
        self.ticket.as_ref()?.cause().map(ToString::to_string)
    }

    /// Cancelled when an operator kicks the session, or its grant ends.
    #[must_use]
    pub fn kicked(&self) -> CancellationToken {
        self.kicked.clone()
    }

    /// The counters that the session's driver updates.
    #[must_use]
    pub fn counters(&self) -> &Arc<SessionCounters> {
        &self.counters
    }
}

impl Drop for SessionHandle {
    fn drop(&mut self) {
        self.registry.shared.remove(self.id);
    }
}

impl std::fmt::Debug for SessionHandle {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SessionHandle").field("id", &self.id).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn info(role: Role) -> SessionInfo {
        SessionInfo {
            role,
            protocol: "srt",
            stream: StreamName::parse("a").unwrap(),
            peer: "127.0.0.1:1".parse().unwrap(),
        }
    }

    #[test]
    fn sessions_are_listed_while_their_handle_lives_and_never_above_the_limit() {
        let sessions = Sessions::new(Clock::start(), 2);
        let publisher = sessions.open(info(Role::Publisher)).unwrap();
        let viewer = sessions.open(info(Role::Viewer)).unwrap();
        assert_eq!(sessions.open(info(Role::Viewer)).unwrap_err(), OpenError::Full(2));
        assert_eq!(sessions.list().len(), 2);
        assert_eq!(sessions.viewers(&StreamName::parse("a").unwrap()), 1);
        drop(publisher);
        let other = sessions.open(info(Role::Viewer)).unwrap();
        assert_eq!(sessions.viewers(&StreamName::parse("a").unwrap()), 2);
        drop(other);
        assert_eq!(sessions.viewers(&StreamName::parse("a").unwrap()), 1);
        assert_eq!(sessions.list().iter().map(|s| s.id).collect::<Vec<_>>(), [viewer.id()]);
        assert!(sessions.open(info(Role::Viewer)).is_ok());
    }

    #[test]
    fn a_publisher_can_reconnect_to_a_node_full_of_viewers() {
        let sessions = Sessions::new(Clock::start(), 32);
        let viewers: Vec<_> = (0..).map_while(|_| sessions.open(info(Role::Viewer)).ok()).collect();
        assert_eq!(viewers.len(), 30);
        let publishers = [(); 2].map(|()| sessions.open(info(Role::Publisher)).unwrap());
        assert_eq!(sessions.open(info(Role::Publisher)).unwrap_err(), OpenError::Full(32));
        drop((viewers, publishers));
    }

    #[test]
    fn a_viewer_is_counted_once_after_it_connects() {
        let sessions = Sessions::new(Clock::start(), 2);
        let stream = StreamName::parse("a").unwrap();
        let (pending, other) = (info(Role::Viewer), info(Role::Viewer));
        let (pending, other) =
            (sessions.open_pending(pending).unwrap(), sessions.open_pending(other).unwrap());
        assert_eq!(sessions.viewers(&stream), 0);
        pending.connected();
        pending.connected();
        assert_eq!(sessions.viewers(&stream), 1);
        assert_eq!(sessions.list().iter().filter(|session| session.connected).count(), 1);
        drop(other);
        assert_eq!(sessions.viewers(&stream), 1);
        drop(pending);
        assert_eq!(sessions.viewers(&stream), 0);
    }

    #[test]
    fn a_kick_reaches_the_session_it_names_and_no_other() {
        let sessions = Sessions::new(Clock::start(), 10);
        let (a, b) = (
            sessions.open(info(Role::Viewer)).unwrap(),
            sessions.open(info(Role::Viewer)).unwrap(),
        );
        assert_eq!(sessions.dismissed(a.id()), None);
        assert!(sessions.kick(a.id()));
        sessions.replaced(b.id());
        let known = [a.id(), b.id()].map(|id| sessions.dismissed(id));
        assert_eq!(known, [Some(Dismissal::Kicked), Some(Dismissal::Replaced)]);
        assert!(a.kicked().is_cancelled() && !b.kicked().is_cancelled());
        assert!(!sessions.kick(SessionId::from_random([0; 16])));
    }
}
