//! Runs a hop over one QUIC connection, on which each end can be the other's parent and child.
//!
//! Takes an established connection; the node decides who may connect. The rules are in `parent`,
//! `child`, `drop_policy` and `intake`, which do no I/O.
#![allow(clippy::disallowed_methods, reason = "a driver reads the clocks")]

mod control;
mod priority_gate;
mod read;
mod rendition_requests;
mod send;
mod serve;
mod subscribe;

use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

pub use headwater_media::flow::Flow;
use headwater_media::limits::BusLimits;
use headwater_media::{
    Broadcast, Epoch, Frame, GroupHeader, GroupSeq, StreamName, TrackName, WallTime,
};
use parking_lot::Mutex;
use quinn::{Connection, VarInt};
use thiserror::Error;
use tokio::sync::{Notify, Semaphore, mpsc, oneshot, watch};

use crate::intake::{Intake, SourceId};
use crate::parent::{FETCHES_MAX, ProtocolError, Refusal, Terms};
use crate::route::{Route, StreamPath};
use crate::wire::{Announced, Load, StartAt, WireError, close_code};

use self::priority_gate::PriorityGate;
use self::read::FetchReply;
pub(crate) use self::subscribe::Command;

/// Maximum number of commands waiting for a hop.
const COMMANDS_MAX: usize = 1_024;

/// Concurrent fetches on a hop; others wait, as when a node dies with hundreds of streams. Half of
/// what the parent allows, because it finishes each one later than the child, which may have given
/// up.
const FETCHES_AT_ONCE: usize = FETCHES_MAX / 2;

/// The streams that a node can send to its children.
pub trait Source: Send + Sync + 'static {
    /// The stream as it is on this node, to fetch a group of it.
    ///
    /// # Errors
    /// This node does not have it; the refusal may name a node that has it.
    fn find(&self, stream: &StreamName) -> Result<Found, Refusal>;

    /// The stream for a child's new subscription, from that epoch and position on and on these
    /// terms. A relay starts to pull it if necessary. Must not block.
    ///
    /// # Errors
    /// As [`Self::find`].
    fn take(
        &self,
        stream: &StreamName,
        from: (Epoch, &StartAt),
        terms: Terms,
    ) -> Result<Found, Refusal> {
        let _ = (from, terms);
        self.find(stream)
    }

    /// Like [`Self::take`], for a child that names the transcoded audio it needs among the broadcast's
    /// rendition requests.
    ///
    /// # Errors
    /// As [`Self::find`].
    fn take_as_requested(
        &self,
        stream: &StreamName,
        from: (Epoch, &StartAt),
        terms: Terms,
    ) -> Result<Found, Refusal> {
        self.take(stream, from, terms)
    }

    /// The streams to announce to children that ask for announcements; none by default.
    fn announced(&self) -> Option<watch::Receiver<Arc<Vec<Announced>>>> {
        None
    }

    /// This node's load.
    fn load(&self) -> Load {
        Load::default()
    }
}

/// A stream for a child.
#[derive(Clone, Debug)]
pub struct Found {
    /// The stream.
    pub broadcast: Broadcast,
    /// The epoch that this node follows and the stream's route to it; may change.
    pub standing: watch::Receiver<StreamPath>,
    /// Kept alive while the stream is sent to the child: for example a relay's own
    /// [`crate::pulls::Pull`] of it.
    pub hold: Option<Arc<dyn Hold>>,
}

/// Keeps a stream available for a child.
pub trait Hold: std::fmt::Debug + Send + Sync + 'static {
    /// The child's present terms: this node should request the stream from its own parent with the
    /// same priority.
    fn terms(&self, terms: Terms);
}

impl Found {
    /// A stream that this node owns.
    #[must_use]
    pub fn owned(broadcast: Broadcast, epoch: Epoch) -> Self {
        let path = StreamPath { epoch, route: Route::owner() };
        Self { broadcast, standing: watch::channel(path).1, hold: None }
    }
}

/// A source without streams: for a node that only receives.
#[derive(Clone, Copy, Debug, Default)]
pub struct NoSource;

impl Source for NoSource {
    fn find(&self, _: &StreamName) -> Result<Found, Refusal> {
        Err(Refusal::new(crate::wire::RefusalCode::NotFound))
    }
}

/// A hop's names, timings and limits.
#[derive(Clone, Debug)]
pub struct HopOptions {
    /// This node's id or name, sent to the peer.
    pub node: String,
    /// This node's number in routes; without it, routing loops go unnoticed.
    pub id: Option<u64>,
    /// This program's version, sent to the peer.
    pub version: String,
    /// Interval of pings to the parent (100 ms); ping and answer take about 60 bytes on the wire.
    pub ping_interval: Duration,
    /// A parent that has sent nothing for this long counts as silent (300 ms: two lost pings).
    pub silent_after: Duration,
    /// How far the groups of a subscription may lag behind the newest (2 s).
    pub max_age: Duration,
    /// Maximum number of subscriptions of one child (4096).
    pub subscriptions_max: usize,
    /// Maximum number of group streams that the peer may have open at once (4096). Two per track
    /// are usual.
    pub group_streams_max: u32,
    /// What a track may store: frames above its limit are refused.
    pub limits: BusLimits,
    /// Whether the parent is to announce its streams.
    pub announcements: bool,
    /// The clock that gives frames' capture times on this node (the system's).
    pub wall: WallClock,
}

/// A wall clock. When it steps, reported delays are wrong by as much.
#[derive(Clone)]
pub struct WallClock(Arc<dyn Fn() -> WallTime + Send + Sync>);

impl WallClock {
    /// A clock that reads its time from this function.
    pub fn new(now: impl Fn() -> WallTime + Send + Sync + 'static) -> Self {
        Self(Arc::new(now))
    }

    fn now(&self) -> WallTime {
        (self.0)()
    }
}

impl std::fmt::Debug for WallClock {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("WallClock").field(&self.now()).finish()
    }
}

impl HopOptions {
    /// The defaults for a node of that name.
    #[must_use]
    pub fn new(node: impl Into<String>) -> Self {
        Self {
            node: node.into(),
            id: None,
            version: env!("CARGO_PKG_VERSION").to_owned(),
            ping_interval: Duration::from_millis(100),
            silent_after: Duration::from_millis(300),
            max_age: Duration::from_secs(2),
            subscriptions_max: 4_096,
            group_streams_max: 4_096,
            limits: BusLimits::default(),
            announcements: false,
            wall: WallClock::new(system_time),
        }
    }

    /// The terms of a subscription with this priority.
    fn terms(&self, priority: u8) -> Terms {
        Terms { priority, max_age: self.max_age }
    }
}

/// Why a hop ended.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum HopError {
    /// The connection was lost.
    #[error("the connection was lost: {0}")]
    Connection(#[from] quinn::ConnectionError),
    /// The peer sent malformed data.
    #[error("the peer sent malformed data: {0}")]
    Wire(#[from] WireError),
    /// The peer broke the protocol.
    #[error("the peer broke the protocol: {0}")]
    Protocol(#[from] ProtocolError),
    /// The peer does not read its control stream.
    #[error("the peer does not read its control stream")]
    Stuck,
    /// The peer closed the control stream.
    #[error("the peer closed its control stream")]
    Closed,
}

/// What is known of the peer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HopStatus {
    /// Its id or name, once it has sent it.
    pub node: Option<String>,
    /// As a parent it has sent nothing for `silent_after`.
    pub silent: bool,
    /// Its clock minus ours, in microseconds.
    pub clock_offset_micros: Option<i64>,
    /// The shortest recent round trip.
    pub round_trip: Option<Duration>,
    /// Its load.
    pub load: Load,
    /// Since when it has answered without interruption.
    pub steady_since: Option<Instant>,
    /// Its subscriptions as a child.
    pub subscriptions: usize,
    /// Why it is shutting down, if it is: use another node.
    pub goaway: Option<String>,
    /// The hop has ended.
    pub closed: bool,
}

/// A group of the parent's window.
#[derive(Clone, Debug)]
pub struct FetchedGroup {
    /// The group's header.
    pub header: GroupHeader,
    /// The index in the group of the first frame here.
    pub first_frame: u32,
    /// The frames.
    pub frames: Vec<Frame>,
    /// The group's total number of frames; none while it was still open at the parent.
    pub final_len: Option<u32>,
}

/// Why a group could not be fetched.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum FetchError {
    /// The parent refused.
    #[error("the parent refused: {}", .0.code.as_str())]
    Refused(Refusal),
    /// The hop ended, or the stream broke off.
    #[error("the hop or the group's stream ended")]
    Broken,
}

/// A pulled stream, shared between tasks.
pub(crate) struct PulledStream {
    pub(crate) name: StreamName,
    pub(crate) intake: Mutex<Intake>,
    /// The last refusal of a subscription.
    pub(crate) refused: Mutex<Option<(SourceId, Refusal)>>,
    /// Wakes the task that chooses parents.
    pub(crate) changed: Arc<Notify>,
    pub(crate) flow: Flow,
}

/// A node's command to the parent's end of a hop.
#[derive(Debug)]
pub(crate) enum ServeCommand {
    Revoke(StreamName, Refusal),
    Goaway(String),
}

/// A hop. Cheap to clone; clones share it.
#[derive(Clone)]
pub struct Hop {
    shared: Arc<HopShared>,
}

struct HopShared {
    connection: Connection,
    commands: mpsc::Sender<Command>,
    serve: mpsc::Sender<ServeCommand>,
    status: watch::Sender<HopStatus>,
    unsubscribes: Arc<PendingUnsubscribes>,
    fetches: Semaphore,
}

/// Subscriptions that ended while the command queue was full. The hop knows each of them.
type PendingUnsubscribes = Mutex<Vec<SourceId>>;

impl Hop {
    /// A hop over an established connection whose ALPN is [`crate::wire::ALPN`]. Nothing happens
    /// until the returned driver is polled; it ends with the connection.
    pub fn new(
        connection: Connection,
        options: HopOptions,
        source: Arc<dyn Source>,
    ) -> (Self, impl Future<Output = HopError> + Send + 'static) {
        let (commands, command_queue) = mpsc::channel(COMMANDS_MAX);
        let (serve, serve_queue) = mpsc::channel(COMMANDS_MAX);
        let opened = HopStatus { steady_since: Some(now()), ..HopStatus::default() };
        let status = watch::channel(opened).0;
        let shared = HopShared {
            connection: connection.clone(),
            commands,
            serve,
            status: status.clone(),
            unsubscribes: Arc::default(),
            fetches: Semaphore::new(FETCHES_AT_ONCE),
        };
        let (options, gate) = (Arc::new(options), PriorityGate::default());
        let context = Context { connection, options, source, gate, status };
        let driver = drive(context, command_queue, Arc::clone(&shared.unsubscribes), serve_queue);
        (Self { shared: Arc::new(shared) }, driver)
    }

    /// What is known of the peer; changes can be watched.
    #[must_use]
    pub fn status(&self) -> watch::Receiver<HopStatus> {
        self.shared.status.subscribe()
    }

    /// The connection, for its address and statistics.
    #[must_use]
    pub fn connection(&self) -> &Connection {
        &self.shared.connection
    }

    /// Whether streams can be received over this hop now.
    #[must_use]
    pub fn is_usable(&self) -> bool {
        let status = self.shared.status.borrow();
        !status.closed && !status.silent && status.goaway.is_none()
    }

    /// Starts pings, so that the peer's silence is noticed even while nothing is received from it.
    /// Returns `false` if the hop is busy or has ended.
    pub fn watch(&self) -> bool {
        self.command(Command::Watch)
    }

    /// Whether both handles belong to the same hop.
    #[must_use]
    pub fn is(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.shared, &other.shared)
    }

    /// Fetches one group of the parent's window, starting at the frame `from`; of an open group,
    /// the frames so far.
    ///
    /// # Errors
    /// The parent lacks the group, or the hop broke off.
    pub async fn fetch(
        &self,
        stream: StreamName,
        track: TrackName,
        group: GroupSeq,
        from: u32,
    ) -> Result<FetchedGroup, FetchError> {
        Ok(self.request_group(stream, track, (group, from), false).await?.0)
    }

    /// Fetches a group's header and its first frame, if it has one.
    ///
    /// # Errors
    /// As [`Self::fetch`].
    pub async fn peek(
        &self,
        stream: StreamName,
        track: TrackName,
        group: GroupSeq,
    ) -> Result<FetchedGroup, FetchError> {
        Ok(self.request_group(stream, track, (group, 0), true).await?.0)
    }

    pub(crate) async fn request_group(
        &self,
        stream: StreamName,
        track: TrackName,
        (group, from): (GroupSeq, u32),
        first_only: bool,
    ) -> Result<read::Fetched, FetchError> {
        let _permit = self.shared.fetches.acquire().await.map_err(|_| FetchError::Broken)?;
        let (sender, answer) = oneshot::channel();
        let reply = FetchReply { first_only, answer: sender };
        let fetch = Command::Fetch { stream, track, group, from, reply };
        self.shared.commands.send(fetch).await.map_err(|_| FetchError::Broken)?;
        answer.await.map_err(|_| FetchError::Broken)?
    }

    /// Ends the child's subscriptions to a stream that this node gives up, with the reason and a
    /// node that may have it. Returns `false` if the hop is too busy: close it then.
    pub fn revoke(&self, stream: StreamName, refusal: Refusal) -> bool {
        self.shared.serve.try_send(ServeCommand::Revoke(stream, refusal)).is_ok()
    }

    /// Notifies the child that this node is shutting down; the hop continues until it is closed.
    pub fn goaway(&self, reason: &str) -> bool {
        self.shared.serve.try_send(ServeCommand::Goaway(reason.to_owned())).is_ok()
    }

    /// Closes the connection.
    pub fn close(&self, reason: &str) {
        self.shared.connection.close(VarInt::from_u32(close_code::DONE), reason.as_bytes());
    }

    /// Ends a subscription. A hop that is too busy now does it later; a closed one has ended it
    /// already.
    pub(crate) fn leave(&self, source: SourceId) {
        if !self.command(Command::Unsubscribe { source }) {
            self.shared.unsubscribes.lock().push(source);
        }
    }

    /// Returns `false` if the hop has ended or is too busy.
    pub(crate) fn command(&self, command: Command) -> bool {
        let sent = self.shared.commands.try_send(command).is_ok();
        if !sent {
            metrics::counter!("headwater_relay_commands_refused_total").increment(1);
        }
        sent
    }
}

impl std::fmt::Debug for Hop {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Hop")
            .field("peer", &self.shared.connection.remote_address())
            .field("status", &*self.shared.status.borrow())
            .finish_non_exhaustive()
    }
}

/// What all tasks of a hop share.
#[derive(Clone)]
struct Context {
    connection: Connection,
    options: Arc<HopOptions>,
    source: Arc<dyn Source>,
    gate: PriorityGate,
    status: watch::Sender<HopStatus>,
}

impl Context {
    fn wall_now(&self) -> WallTime {
        self.options.wall.now()
    }
}

fn system_time() -> WallTime {
    let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    WallTime(i64::try_from(since.as_micros()).unwrap_or(i64::MAX))
}

async fn drive(
    context: Context,
    commands: mpsc::Receiver<Command>,
    unsubscribes: Arc<PendingUnsubscribes>,
    serve_commands: mpsc::Receiver<ServeCommand>,
) -> HopError {
    let connection = context.connection.clone();
    let _closing = CloseGuard(context.status.clone());
    connection.set_max_concurrent_uni_streams(context.options.group_streams_max.into());
    let _open = Counted::new("headwater_relay_hops");
    let Err(error) = tokio::select! {
        ended = subscribe::run(context.clone(), commands, unsubscribes) => ended,
        ended = serve::run(context, serve_commands) => ended,
        () = limit_send_buffer(&connection) => Err(HopError::Closed),
    };
    let code = match &error {
        HopError::Wire(_) | HopError::Protocol(_) | HopError::Stuck => {
            metrics::counter!("headwater_relay_protocol_errors_total").increment(1);
            tracing::warn!(peer = %connection.remote_address(), %error,
                "hop closed: the peer broke the protocol");
            close_code::PROTOCOL
        }
        HopError::Connection(_) | HopError::Closed => close_code::DONE,
    };
    connection.close(VarInt::from_u32(code), error.to_string().as_bytes());
    error
}

/// Bounds of the bytes handed to QUIC and not yet acknowledged. Less than a quarter of a second at
/// 4 Mb/s would leave a link with a long round trip idle; more than 16 MiB is not live.
const SEND_WINDOW_MIN: u64 = 128 << 10;
const SEND_WINDOW_MAX: u64 = 16 << 20;

/// How often the bound is adjusted: less often while it stays the same.
const ADJUST_INTERVAL_MIN: Duration = Duration::from_millis(50);
const ADJUST_INTERVAL_MAX: Duration = Duration::from_millis(400);

/// Limits QUIC's send buffer to what the link carries in about two round trips, so that a slow link
/// is noticed here, where whole groups can be skipped.
async fn limit_send_buffer(connection: &Connection) {
    let (mut set, mut pause) = (0, ADJUST_INTERVAL_MIN);
    loop {
        let stats = connection.stats();
        let window = stats.path.cwnd.saturating_mul(2).clamp(SEND_WINDOW_MIN, SEND_WINDOW_MAX);
        if window != set {
            connection.set_send_window(window);
            (set, pause) = (window, ADJUST_INTERVAL_MIN);
        } else {
            pause = (pause * 2).min(ADJUST_INTERVAL_MAX);
        }
        tokio::time::sleep(pause).await;
    }
}

/// Counts as one in a gauge while it lives.
struct Counted(metrics::Gauge);

impl Counted {
    fn new(name: &'static str) -> Self {
        let gauge = metrics::gauge!(name);
        gauge.increment(1.0);
        Self(gauge)
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.0.decrement(1.0);
    }
}

/// Marks the hop as closed, however its driver ends.
struct CloseGuard(watch::Sender<HopStatus>);

impl Drop for CloseGuard {
    fn drop(&mut self) {
        self.0.send_modify(|status| status.closed = true);
    }
}

/// The present time, for the parts without I/O.
fn now() -> Instant {
    Instant::now()
}

#[cfg(test)]
mod tests;
