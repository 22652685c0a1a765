//! The I/O driver of a shard: one thread with one UDP socket and one TCP listener. Workers share no
//! lock on the packet path.
#![allow(clippy::disallowed_methods, reason = "driver: reads the clocks")]

mod joins;
mod schedstat;
pub(crate) mod tcp;
mod udp;

use std::cell::RefCell;
use std::collections::HashMap;
use std::io::{self, IoSliceMut};
use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::OnceLock;
use std::time::{Instant, SystemTime};

use headwater_media::clock_step;
use headwater_media::frame::FrameSlot;
use headwater_media::{Cursor, Item, SessionId, Track, WallTime};
use quinn_udp::{RecvMeta, UdpSocketState};
use tokio::io::Interest;
use tokio::net::{TcpListener, UdpSocket};
use tokio::sync::{Notify, mpsc, oneshot};
use tokio::task::{AbortHandle, LocalSet};

use self::joins::{Handshake, Joins};
use self::schedstat::SchedStat;
use self::tcp::Connections;
use self::udp::UdpSender;
use crate::capacity::{LoadMeter, Spent};
use crate::config::SfuConfig;
use crate::demux::is_dtls;
use crate::error::{CloseReason, SfuError};
use crate::fanout::{FeedChange, FeedEvent, FeedId};
use crate::frames::{PlayTracks, PublisherSink};
use crate::metrics;
use crate::now::Now;
use crate::shard::{Answer, Shard};

/// Buffers filled by one receive call.
const RECEIVE_BUFFERS: usize = 8;
/// Size of a receive buffer: the kernel may coalesce many datagrams into one (UDP GRO).
const RECEIVE_BYTES: usize = 64 << 10;
/// Maximum consecutive receive calls before other work runs.
const RECEIVE_CALLS_MAX: usize = 8;

/// Viewers served between two flushes of the send queue.
const VIEWERS_PER_FLUSH: usize = 16;

/// A request from the handle to a worker.
pub(crate) enum Command {
    Publish {
        offer: String,
        session: SessionId,
        sink: Box<dyn PublisherSink>,
        reply: oneshot::Sender<Result<Answer, SfuError>>,
    },
    Play {
        offer: String,
        session: SessionId,
        tracks: PlayTracks,
        reply: oneshot::Sender<Result<Answer, SfuError>>,
    },
    SwitchVideo {
        session: SessionId,
        track: Track,
        reply: oneshot::Sender<Result<(), SfuError>>,
    },
    SetKeyframesOnly {
        session: SessionId,
        keyframes_only: bool,
        reply: oneshot::Sender<Result<(), SfuError>>,
    },
    Patch {
        session: SessionId,
        fragment: String,
        etag: Option<String>,
        reply: oneshot::Sender<Result<Option<(String, String)>, SfuError>>,
    },
    Trickle {
        session: SessionId,
        fragment: String,
        reply: oneshot::Sender<Result<(), SfuError>>,
    },
    Close {
        session: SessionId,
        reason: CloseReason,
        reply: oneshot::Sender<bool>,
    },
    /// A connection that another listener has accepted.
    Connection(Box<tcp::Connection>),
}

/// A worker's start-up resources.
pub(crate) struct Setup {
    pub(crate) shard: Shard,
    pub(crate) udp: std::net::UdpSocket,
    pub(crate) tcp: Option<std::net::TcpListener>,
    pub(crate) commands: mpsc::Receiver<Command>,
}

/// State shared by a worker's tasks.
struct Context {
    config: Arc<SfuConfig>,
    shard: RefCell<Shard>,
    connections: Connections,
    udp_sender: UdpSender,
    received: metrics::Received,
    send_delay: metrics::SendDelay,
    readers: RefCell<HashMap<FeedId, AbortHandle>>,
    /// Wakes the main loop to flush the send queue and recheck the timers.
    wake: Notify,
    joins: RefCell<Joins>,
    schedstat: SchedStat,
}

impl Context {
    /// Runs `work`, which belongs to the setup of a session.
    fn setup<R>(&self, work: impl FnOnce() -> R) -> R {
        let began = Instant::now();
        let result = work();
        self.joins.borrow_mut().spend(began.elapsed());
        result
    }

    /// Handles waiting handshakes for one turn.
    fn continue_handshakes(&self) {
        let next = || self.joins.borrow_mut().next_in_turn();
        while let Some(Handshake { source, local, datagram }) = next() {
            self.setup(|| self.shard.borrow_mut().datagram(now(), false, source, local, &datagram));
        }
    }

    fn sample_load(&self, meter: &mut LoadMeter, now: Instant) {
        let busy = tokio::runtime::Handle::current().metrics().worker_total_busy_duration(0);
        let runnable = self.schedstat.runnable().unwrap_or(busy);
        let [busy, runnable] =
            [busy, runnable].map(|it| it.saturating_sub(self.joins.borrow().spent()));
        let shard = self.shard.borrow();
        shard.report_load(meter.sample(now, Spent { busy, runnable }, shard.connected()));
    }

    /// Handles a TCP frame. Returns false if it belongs to no session.
    fn tcp_frame(&self, peer: SocketAddr, local: IpAddr, frame: &[u8]) -> bool {
        self.received.count(1, frame.len() as u64);
        let known = self.shard.borrow_mut().datagram(now(), true, peer, local, frame);
        self.wake.notify_one();
        known
    }

    /// Carries out the shard's output: sends packets, closes connections, starts and stops readers,
    /// and reports stray packets.
    fn flush(self: &Rc<Self>) {
        let mut shard = self.shard.borrow_mut();
        self.send(&mut shard);
        for peer in shard.hangups.drain(..) {
            self.connections.hang_up(peer);
        }
        for change in shard.feeds.changes.drain(..) {
            self.change_feed(change);
        }
        let strays = std::mem::take(&mut shard.strays);
        for (reason, count) in [
            ("unknown_address", strays.unknown_address),
            ("unknown_session", strays.unknown_session),
            ("too_many_addresses", strays.too_many_addresses),
            ("too_long", strays.too_long),
            ("too_many_handshakes", strays.too_many_handshakes),
        ] {
            if count > 0 {
                metrics::stray(reason, count);
            }
        }
    }

    fn send(&self, shard: &mut Shard) {
        while let Some(batch) = shard.send_queue.tcp.pop_front() {
            let to = batch.path.destination;
            if !batch.datagrams().all(|frame| self.connections.send(to, frame)) {
                shard.congested(to, now());
            }
            shard.send_queue.recycle(batch);
        }
        self.udp_sender.flush(&mut shard.send_queue);
    }

    /// Records the send delay of a frame. Frames that arrived before the feed started (`begun`) are
    /// backlog and do not count.
    fn record_delay(&self, event: &FeedEvent, begun: WallTime, at: Now) {
        if let FeedEvent::Frame(frame, _) = event
            && let Some(arrived) = frame.slot().and_then(FrameSlot::arrived)
            && arrived >= begun
        {
            self.send_delay.record(at.wall.micros_since(arrived));
        }
    }

    fn change_feed(self: &Rc<Self>, change: FeedChange) {
        let mut readers = self.readers.borrow_mut();
        match change {
            FeedChange::Begin(id, cursor) => {
                let reading = tokio::task::spawn_local(read_feed(id, cursor, Rc::clone(self)));
                readers.insert(id, reading.abort_handle());
            }
            FeedChange::End(id) => {
                if let Some(reader) = readers.remove(&id) {
                    reader.abort();
                }
            }
        }
    }
}

/// Delivers a track's frames to its viewers until the track ends or has none left.
async fn read_feed(id: FeedId, mut cursor: Cursor, context: Rc<Context>) {
    let begun = now().wall;
    loop {
        let item = cursor.next().await;
        let ended = matches!(item, Item::End);
        let payload_bytes = context.config.payload_bytes;
        let Some((event, subscribers)) =
            context.shard.borrow_mut().feeds.take(id, item, payload_bytes)
        else {
            return;
        };
        if let Some(event) = event {
            // Flush after every few viewers, so that the first do not wait for the last and the
            // queue stays small.
            let mut at = now();
            for some in subscribers.chunks(VIEWERS_PER_FLUSH) {
                let mut shard = context.shard.borrow_mut();
                shard.deliver(&event, some, at);
                context.send(&mut shard);
                at = now();
                context.record_delay(&event, begun, at);
            }
            context.wake.notify_one();
        }
        if ended {
            return;
        }
    }
}

/// Reads both clocks. Wall time is read once and then advanced monotonically, and steps with the
/// clock that stamps arriving frames, so a system clock step does not appear as delay.
fn now() -> Now {
    static START: OnceLock<Now> = OnceLock::new();
    let instant = Instant::now();
    let start = START.get_or_init(|| {
        let wall = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        let wall = WallTime(i64::try_from(wall.as_micros()).unwrap_or(i64::MAX));
        Now { instant, wall: wall.plus_micros(-clock_step::micros()) }
    });
    Now { instant, wall: start.wall_at(instant).plus_micros(clock_step::micros()) }
}

/// Runs a worker until its command channel closes, then closes its sessions.
///
/// # Errors
/// The runtime or a socket fails.
pub(crate) fn run(setup: Setup) -> io::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let local = LocalSet::new();
    runtime.block_on(local.run_until(serve(setup)))
}

async fn serve(setup: Setup) -> io::Result<()> {
    let Setup { mut shard, udp, tcp, mut commands } = setup;
    let config = Arc::clone(&shard.config);
    let socket = Rc::new(UdpSocket::from_std(udp)?);
    let udp_sender = UdpSender::new(Rc::clone(&socket), config.socket_buffer_bytes)?;
    shard.send_queue.set_segments_max(udp_sender.segments_max());
    let context = Rc::new(Context {
        config,
        shard: RefCell::new(shard),
        connections: Connections::default(),
        udp_sender,
        received: metrics::Received::new(),
        send_delay: metrics::SendDelay::new(),
        readers: RefCell::default(),
        wake: Notify::new(),
        joins: RefCell::default(),
        schedstat: SchedStat::open(),
    });
    if let Some(listener) = tcp {
        let listener = TcpListener::from_std(listener)?;
        tokio::task::spawn_local(tcp::accept(listener, Rc::clone(&context)));
    }
    let mut receiver = Receiver::new(Rc::clone(&socket))?;
    let mut meter = LoadMeter::new(Instant::now());
    // Kept between passes, most of which leave the deadline as it is.
    let mut timer = std::pin::pin!(tokio::time::sleep_until(Instant::now().into()));
    loop {
        // One instant for the whole pass, so that no peer is due twice.
        let due = now();
        if meter.is_due(due.instant) {
            context.sample_load(&mut meter, due.instant);
        }
        while context.shard.borrow_mut().run_timers(due, VIEWERS_PER_FLUSH) {
            context.flush();
        }
        context.flush();
        if context.joins.borrow().is_turn_over() {
            // Lets the feeds send their frames. Publishers' packets must not wait either.
            tokio::task::yield_now().await;
            receiver.receive(&context);
            context.flush();
            context.joins.borrow_mut().begin_turn();
        }
        let has_handshakes = context.joins.borrow().has_waiting();
        let deadline = context.shard.borrow().deadline();
        if let Some(at) = deadline.filter(|at| *at != timer.deadline().into_std()) {
            timer.as_mut().reset(at.into());
        }
        let waiting = !context.shard.borrow().send_queue.udp.is_empty();
        tokio::select! {
            ready = socket.readable() => {
                ready?;
                receiver.receive(&context);
            }
            ready = socket.writable(), if waiting => {
                ready?;
                context.udp_sender.flush(&mut context.shard.borrow_mut().send_queue);
            }
            command = commands.recv() => match command {
                Some(command) => context.setup(|| execute(command, &context)),
                None => break,
            },
            () = std::future::ready(()), if has_handshakes => context.continue_handshakes(),
            () = &mut timer, if deadline.is_some() => {}
            () = context.wake.notified() => {}
        }
    }
    context.shard.borrow_mut().close_all(&CloseReason::Shutdown, now());
    context.flush();
    Ok(())
}

/// Executes a command. If the caller is gone, the reply is dropped and a session created for it
/// times out.
fn execute(command: Command, context: &Rc<Context>) {
    let mut shard = context.shard.borrow_mut();
    match command {
        Command::Publish { offer, session, sink, reply } => {
            let _ = reply.send(shard.publish(&offer, session, sink, now()));
        }
        Command::Play { offer, session, tracks, reply } => {
            let _ = reply.send(shard.play(&offer, session, &tracks, now()));
        }
        Command::SwitchVideo { session, track, reply } => {
            let _ = reply.send(shard.switch_video(session, &track, now()));
        }
        Command::SetKeyframesOnly { session, keyframes_only, reply } => {
            let _ = reply.send(shard.set_keyframes_only(session, keyframes_only, now()));
        }
        Command::Patch { session, fragment, etag, reply } => {
            let _ = reply.send(shard.patch(session, &fragment, etag.as_deref(), now()));
        }
        Command::Trickle { session, fragment, reply } => {
            let _ = reply.send(shard.trickle(session, &fragment));
        }
        Command::Close { session, reason, reply } => {
            let _ = reply.send(shard.close(session, reason, now()));
        }
        Command::Connection(connection) => {
            tokio::task::spawn_local(tcp::adopt(*connection, Rc::clone(context)));
        }
    }
}

/// Receives datagrams in batches.
struct Receiver {
    socket: Rc<UdpSocket>,
    state: UdpSocketState,
    buffers: [Vec<u8>; RECEIVE_BUFFERS],
    metas: Vec<RecvMeta>,
    local: SocketAddr,
}

impl Receiver {
    fn new(socket: Rc<UdpSocket>) -> io::Result<Self> {
        Ok(Self {
            state: UdpSocketState::new((&*socket).into())?,
            buffers: std::array::from_fn(|_| vec![0; RECEIVE_BYTES]),
            metas: vec![RecvMeta::default(); RECEIVE_BUFFERS],
            local: socket.local_addr()?,
            socket,
        })
    }

    fn receive(&mut self, context: &Context) {
        for _ in 0..RECEIVE_CALLS_MAX {
            let mut slices = self.buffers.each_mut().map(|buffer| IoSliceMut::new(buffer));
            let mut count = 0;
            let more = self.socket.try_io(Interest::READABLE, || {
                count = self.state.recv((&*self.socket).into(), &mut slices, &mut self.metas)?;
                // The queue is empty. Saying so saves the call that would find it out.
                let is_drained = count < RECEIVE_BUFFERS.min(quinn_udp::BATCH_SIZE);
                if is_drained { Err(io::ErrorKind::WouldBlock.into()) } else { Ok(()) }
            });
            self.dispatch(count, context);
            // Includes ICMP errors for earlier sends, which affect only one peer.
            if more.is_err() {
                return;
            }
        }
    }

    fn dispatch(&self, count: usize, context: &Context) {
        let now = now();
        let (mut packets, mut bytes) = (0, 0);
        let mut shard = context.shard.borrow_mut();
        for (buffer, meta) in self.buffers.iter().zip(&self.metas).take(count) {
            let local = meta.dst_ip.unwrap_or_else(|| self.local.ip());
            let data = buffer.get(..meta.len).unwrap_or_default();
            for datagram in data.chunks(meta.stride.max(1)) {
                packets += 1;
                // The TCP frame size limit applies to UDP too. Port 0 cannot be replied to.
                if datagram.len() > context.config.tcp_frame_bytes_max {
                    shard.strays.too_long += 1;
                    continue;
                }
                if meta.addr.port() == 0 {
                    shard.strays.unknown_address += 1;
                    continue;
                }
                let (source, local) = (unmapped(meta.addr), local.to_canonical());
                let mut handle = || shard.datagram(now, false, source, local, datagram);
                if !is_dtls(datagram) {
                    handle();
                } else if !context.joins.borrow().must_wait() {
                    context.setup(handle);
                } else {
                    let handshake = Handshake { source, local, datagram: datagram.to_vec() };
                    let is_queued = context.joins.borrow_mut().queue(handshake);
                    shard.strays.too_many_handshakes += u64::from(!is_queued);
                }
            }
            bytes += data.len() as u64;
        }
        context.received.count(packets, bytes);
    }
}

/// Converts an IPv4-mapped address from a dual-stack socket to IPv4.
fn unmapped(address: SocketAddr) -> SocketAddr {
    SocketAddr::new(address.ip().to_canonical(), address.port())
}
