//! The registry of the node's sessions, which `/api/v1/sessions` lists and kicks.

use std::collections::{HashMap, VecDeque, hash_map};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use headwater_media::{SessionId, StreamName, WallTime};
use parking_lot::Mutex;
use thiserror::Error;
use tokio_util::sync::CancellationToken;

use crate::clock::Clock;
use crate::listen::unmapped;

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
    /// `[limits] sessions` is reached.
    #[error(
        "the node has {0} sessions, its limit (`[limits] sessions`): try another node, or later"
    )]
    Full(usize),
    /// The system's random number generator failed.
    #[error("no randomness for a session id")]
    NoRandomness,
}

/// All sessions of the node. Cheap to clone.
#[derive(Clone)]
pub struct Sessions {
    shared: Arc<Shared>,
}

struct Shared {
    clock: Clock,
    limit: usize,
    open: Mutex<Open>,
}

#[derive(Default)]
struct Open {
    sessions: HashMap<SessionId, Entry>,
    /// Connected viewers of each stream that has any: asked for once a second by each who watches
    /// it.
    viewers: HashMap<StreamName, usize>,
    /// The last ones that were sent away, newest last.
    dismissed: VecDeque<(SessionId, Dismissal)>,
}

impl Open {
    fn dismiss(&mut self, id: SessionId, why: Dismissal) {
        if self.dismissed.len() >= DISMISSED_KEPT {
            self.dismissed.pop_front();
        }
        self.dismissed.push_back((id, why));
    }

    fn connect(&mut self, id: SessionId) {
        let Some(entry) = self.sessions.get_mut(&id) else { return };
        if !std::mem::replace(&mut entry.connected, true) && entry.info.role == Role::Viewer {
            *self.viewers.entry(entry.info.stream.clone()).or_default() += 1;
        }
    }

    fn remove(&mut self, id: SessionId) {
        let Some(entry) = self.sessions.remove(&id) else { return };
        if entry.connected
            && entry.info.role == Role::Viewer
            && let hash_map::Entry::Occupied(mut count) = self.viewers.entry(entry.info.stream)
        {
            *count.get_mut() -= 1;
            if *count.get() == 0 {
                count.remove();
            }
        }
    }
}

struct Entry {
    info: SessionInfo,
    since: WallTime,
    connected: bool,
    counters: Arc<SessionCounters>,
    kicked: CancellationToken,
}

/// One slot in this many is reserved for publishers. Otherwise retrying viewers could fill the node
/// and lock out a reconnecting publisher, which ends the stream for all of them.
const KEPT_FOR_PUBLISHERS: usize = 16;
/// Number of dismissals that are remembered.
const DISMISSED_KEPT: usize = 256;

impl Sessions {
    /// A registry of at most `limit` sessions.
    #[must_use]
    pub fn new(clock: Clock, limit: usize) -> Self {
        Self { shared: Arc::new(Shared { clock, limit, open: Mutex::default() }) }
    }

    /// Registers a connected session until the handle is dropped.
    ///
    /// # Errors
    /// The limit is reached.
    pub fn open(&self, info: SessionInfo) -> Result<SessionHandle, OpenError> {
        self.open_half(info).inspect(SessionHandle::connected)
    }

    /// Registers a session that has yet to connect. It counts as a viewer only after
    /// [`SessionHandle::connected`].
    ///
    /// # Errors
    /// The limit is reached.
    pub fn open_half(&self, info: SessionInfo) -> Result<SessionHandle, OpenError> {
        let mut random = [0; 16];
        getrandom::fill(&mut random).map_err(|_| OpenError::NoRandomness)?;
        let id = SessionId::from_random(random);
        let counters = Arc::new(SessionCounters::default());
        let kicked = CancellationToken::new();
        let since = self.shared.clock.now();
        let info = SessionInfo { peer: unmapped(info.peer), ..info };
        let entry = Entry {
            info: info.clone(),
            since,
            connected: false,
            counters: Arc::clone(&counters),
            kicked: kicked.clone(),
        };
        let limit = match info.role {
            Role::Publisher => self.shared.limit,
            Role::Viewer => self.shared.limit - self.shared.limit / KEPT_FOR_PUBLISHERS,
        };
        let mut open = self.shared.open.lock();
        if open.sessions.len() >= limit {
            metrics::counter!("headwater_sessions_refused_total", "reason" => "limit").increment(1);
            return Err(OpenError::Full(open.sessions.len()));
        }
        open.sessions.insert(id, entry);
        drop(open);
        gauge(&info).increment(1.0);
        Ok(SessionHandle { registry: self.clone(), id, info, counters, kicked })
    }

    /// Every session, oldest first.
    #[must_use]
    pub fn list(&self) -> Vec<SessionSnapshot> {
        let open = self.shared.open.lock();
        let mut all: Vec<_> = open.sessions.iter().map(|(id, entry)| entry.snapshot(*id)).collect();
        drop(open);
        all.sort_by_key(|session| (session.since, session.id));
        all
    }

    /// The sessions of one stream, unordered.
    #[must_use]
    pub fn of(&self, stream: &StreamName) -> Vec<SessionSnapshot> {
        let open = self.shared.open.lock();
        let own = open.sessions.iter().filter(|(_, entry)| entry.info.stream == *stream);
        own.map(|(id, entry)| entry.snapshot(*id)).collect()
    }

    /// Asks a session to end. Returns false if the id is unknown.
    #[must_use]
    pub fn kick(&self, id: SessionId) -> bool {
        let mut open = self.shared.open.lock();
        let Some(entry) = open.sessions.get(&id) else { return false };
        entry.kicked.cancel();
        open.dismiss(id, Dismissal::Kicked);
        true
    }

    /// Records that a publisher was replaced by another.
    pub fn replaced(&self, id: SessionId) {
        self.shared.open.lock().dismiss(id, Dismissal::Replaced);
    }

    /// Why the node recently ended this session, if it did. Clients check this before reconnecting.
    #[must_use]
    pub fn dismissed(&self, id: SessionId) -> Option<Dismissal> {
        let open = self.shared.open.lock();
        open.dismissed.iter().find(|(known, _)| *known == id).map(|(_, why)| *why)
    }

    /// The number of connected viewers of a stream.
    #[must_use]
    pub fn viewers(&self, stream: &StreamName) -> usize {
        self.shared.open.lock().viewers.get(stream).copied().unwrap_or(0)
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
}

fn gauge(info: &SessionInfo) -> metrics::Gauge {
    metrics::gauge!("headwater_sessions", "role" => info.role.as_str(), "protocol" => info.protocol)
}

/// An open session. Dropping it removes the session from the registry.
pub struct SessionHandle {
    registry: Sessions,
    id: SessionId,
    info: SessionInfo,
    counters: Arc<SessionCounters>,
    kicked: CancellationToken,
}

impl SessionHandle {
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
        self.registry.shared.open.lock().connect(self.id);
    }

    /// Cancelled when an operator kicks the session.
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
        self.registry.shared.open.lock().remove(self.id);
        gauge(&self.info).decrement(1.0);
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
    fn a_publisher_comes_back_to_a_node_that_is_full_of_viewers() {
        let sessions = Sessions::new(Clock::start(), 32);
        let viewers: Vec<_> = (0..).map_while(|_| sessions.open(info(Role::Viewer)).ok()).collect();
        assert_eq!(viewers.len(), 30);
        let publishers = [(); 2].map(|()| sessions.open(info(Role::Publisher)).unwrap());
        assert_eq!(sessions.open(info(Role::Publisher)).unwrap_err(), OpenError::Full(32));
        drop((viewers, publishers));
    }

    #[test]
    fn a_viewer_counts_once_from_its_connection_on() {
        let sessions = Sessions::new(Clock::start(), 2);
        let stream = StreamName::parse("a").unwrap();
        let (half, other) = (info(Role::Viewer), info(Role::Viewer));
        let (half, other) = (sessions.open_half(half).unwrap(), sessions.open_half(other).unwrap());
        assert_eq!(sessions.viewers(&stream), 0);
        half.connected();
        half.connected();
        assert_eq!(sessions.viewers(&stream), 1);
        assert_eq!(sessions.list().iter().filter(|session| session.connected).count(), 1);
        drop(other);
        assert_eq!(sessions.viewers(&stream), 1);
        drop(half);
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
