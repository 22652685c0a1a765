//! Passive ICE-TCP (RFC 6544) with RFC 4571 framing. A connection counts against
//! `tcp_half_open_max` until its first frame, which must be a valid STUN check for a session.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, HashMap};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;
use std::time::Duration;

use socket2::SockRef;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, DuplexStream};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use super::{Context, unmapped};
use crate::metrics;
use crate::shared::TcpSlots;
use crate::stats::DropReason;

/// A connection is closed if a write takes longer than this.
pub(crate) const WRITE_TIMEOUT: Duration = Duration::from_secs(10);
/// Grace period before a silent connection may be evicted. A real peer sends its first frame right
/// after connecting.
const FIRST_FRAME_GRACE: Duration = Duration::from_secs(1);
/// Maximum queueing delay. Beyond it new media is dropped, and the viewer resumes at a keyframe
/// once the link has capacity.
const QUEUE_DELAY_MAX: Duration = Duration::from_millis(500);
/// `SO_SNDBUF`: enough for 20 Mb/s at 100 ms round-trip time, as Linux doubles it. Autotuning grows
/// it to megabytes, which take a slow link half a minute to drain.
const SEND_BUFFER_BYTES: usize = 128 << 10;
/// Maximum frames per write.
const WRITE_FRAMES_MAX: usize = 64;
/// Time allowed for flushing the queue when a connection closes.
const LINGER: Duration = Duration::from_secs(1);

/// A connection whose first frame has been read.
pub(crate) struct Connection {
    pub(crate) transport: Transport,
    pub(crate) first: Vec<u8>,
    pub(crate) peer: SocketAddr,
    pub(crate) local: IpAddr,
    pub(crate) slots: TcpSlots,
}

pub(crate) enum Transport {
    Tcp(std::net::TcpStream),
    /// From the TURN server.
    Pipe(DuplexStream),
}

/// A worker's connections, by peer address.
#[derive(Default)]
pub(super) struct Connections {
    writers: RefCell<HashMap<SocketAddr, Writer>>,
    /// Connections not yet matched to a session, oldest first.
    half_open: RefCell<BTreeMap<u64, HalfOpen>>,
    accepted: Cell<u64>,
}

struct Writer {
    queue: mpsc::Sender<Queued>,
    blocked_since: BlockedSince,
}

/// When a frame was queued, and the frame with its length prefix.
type Queued = (Instant, Vec<u8>);

/// When the oldest frame of the write in progress was queued.
type BlockedSince = Rc<Cell<Option<Instant>>>;

struct HalfOpen {
    since: Instant,
    /// Dropped to evict the connection.
    _slot: oneshot::Sender<()>,
}

impl Connections {
    /// Queues a frame. Returns false if it was dropped because the peer is too far behind.
    pub(super) fn send(&self, to: SocketAddr, frame: &[u8]) -> bool {
        let writers = self.writers.borrow();
        let Some(writer) = writers.get(&to) else { return true };
        let now = Instant::now();
        let is_behind =
            writer.blocked_since.get().is_some_and(|since| now >= since + QUEUE_DELAY_MAX);
        let full = (is_behind && is_media(frame))
            || matches!(writer.queue.try_send((now, framed(frame))), Err(TrySendError::Full(_)));
        if full {
            metrics::dropped(DropReason::SocketFull, 1);
        }
        !full
    }

    /// Reserves a half-open slot. Returns its number and a receiver that resolves on eviction. At
    /// the limit, evicts the oldest connection if its grace period is over.
    fn reserve_half_open(&self, limit: usize) -> Option<(u64, oneshot::Receiver<()>)> {
        let (mut half_open, now) = (self.half_open.borrow_mut(), Instant::now());
        if half_open.len() >= limit {
            let oldest = half_open.first_entry()?;
            if now < oldest.get().since + FIRST_FRAME_GRACE {
                return None;
            }
            oldest.remove();
        }
        let number = self.accepted.get();
        self.accepted.set(number + 1);
        let (slot, evicted) = oneshot::channel();
        half_open.insert(number, HalfOpen { since: now, _slot: slot });
        Some((number, evicted))
    }

    /// Closes a connection after flushing its queue.
    pub(super) fn hang_up(&self, peer: SocketAddr) {
        self.writers.borrow_mut().remove(&peer);
    }
}

/// A frame with its length, which is far below 64 KiB.
pub(crate) fn framed(frame: &[u8]) -> Vec<u8> {
    [&(frame.len() as u16).to_be_bytes(), frame].concat()
}

/// Whether a frame is RTP or RTCP rather than STUN or DTLS (RFC 7983 §7).
fn is_media(frame: &[u8]) -> bool {
    matches!(frame.first(), Some(128..=191))
}

/// Accepts connections forever.
pub(super) async fn accept(listener: TcpListener, context: Rc<Context>) {
    loop {
        let (stream, peer) = match listener.accept().await {
            Ok(accepted) => accepted,
            Err(error) => {
                // Probably out of file descriptors: back off.
                tracing::warn!(%error, "cannot accept a TCP connection");
                tokio::time::sleep(Duration::from_millis(100)).await;
                continue;
            }
        };
        let Some(held) = context.shard.borrow().shared.admit_tcp(unmapped(peer).ip()) else {
            continue;
        };
        let connections = &context.connections;
        let Some(slot) = connections.reserve_half_open(context.config.tcp_half_open_max) else {
            metrics::refused("tcp_half_open");
            continue;
        };
        tokio::task::spawn_local(identify(stream, held, slot, Rc::clone(&context)));
    }
}

/// Sets a socket up for media. Returns the peer's address and the local one.
pub(crate) fn prepare(stream: &TcpStream) -> io::Result<(SocketAddr, IpAddr)> {
    stream.set_nodelay(true)?;
    let (peer, local) = (unmapped(stream.peer_addr()?), unmapped(stream.local_addr()?));
    if let Err(error) = SockRef::from(stream).set_send_buffer_size(SEND_BUFFER_BYTES) {
        tracing::debug!(%peer, %error, "cannot set the send buffer size");
    }
    Ok((peer, local.ip()))
}

/// Waits for the first frame of a connection to the worker's own port, then serves it.
async fn identify(
    mut stream: TcpStream,
    slots: TcpSlots,
    (number, evicted): (u64, oneshot::Receiver<()>),
    context: Rc<Context>,
) {
    let first = read_frame(&mut stream, context.config.tcp_frame_bytes_max);
    let first = tokio::select! {
        first = tokio::time::timeout(context.config.handshake_timeout, first) => first.ok(),
        _ = evicted => None,
    };
    context.connections.half_open.borrow_mut().remove(&number);
    let (Some(Ok(first)), Ok(addresses)) = (first, prepare(&stream)) else {
        return metrics::stray("tcp_without_session", 1);
    };
    serve(stream.into_split(), &first, addresses, slots, "worker_port", &context).await;
}

/// Serves a connection that another listener has accepted.
pub(super) async fn adopt(connection: Connection, context: Rc<Context>) {
    let Connection { transport, first, peer, local, slots } = connection;
    match transport {
        Transport::Pipe(pipe) => {
            serve(tokio::io::split(pipe), &first, (peer, local), slots, "turn", &context).await;
        }
        Transport::Tcp(stream) => match TcpStream::from_std(stream) {
            Ok(stream) => {
                let halves = stream.into_split();
                serve(halves, &first, (peer, local), slots, "shared_port", &context).await;
            }
            Err(error) => tracing::warn!(%error, "cannot take a TCP connection over"),
        },
    }
}

async fn serve(
    (mut reader, writer): (impl AsyncRead + Unpin, impl AsyncWrite + Unpin + 'static),
    first: &[u8],
    (peer, local): (SocketAddr, IpAddr),
    held: TcpSlots,
    path: &'static str,
    context: &Context,
) {
    let connections = &context.connections;
    // One address may connect to two of the node's ports, but it names only one connection here.
    if connections.writers.borrow().contains_key(&peer) {
        return;
    }
    let (sender, queue) = mpsc::channel(context.config.tcp_queue_frames.max(1));
    let blocked_since = BlockedSince::default();
    let entry = Writer { queue: sender, blocked_since: Rc::clone(&blocked_since) };
    connections.writers.borrow_mut().insert(peer, entry);
    let mut writing =
        tokio::task::spawn_local(write_frames(writer, queue, blocked_since, WRITE_TIMEOUT));
    drop(held.half_open);
    if context.tcp_frame(peer, local, first) {
        metrics::tcp_connection(path);
        let reading = async {
            while let Ok(frame) = read_frame(&mut reader, context.config.tcp_frame_bytes_max).await
                && context.tcp_frame(peer, local, &frame)
            {}
        };
        // Whichever half finishes first ends the other.
        tokio::select! {
            () = reading => {}
            _ = &mut writing => {}
        }
    } else {
        metrics::stray("tcp_without_session", 1);
    }
    connections.hang_up(peer);
    // A peer that does not read must not keep its socket.
    if !writing.is_finished() && tokio::time::timeout(LINGER, &mut writing).await.is_err() {
        writing.abort();
    }
    drop(held.open);
}

pub(crate) async fn read_frame(
    reader: &mut (impl AsyncRead + Unpin),
    bytes_max: usize,
) -> io::Result<Vec<u8>> {
    let size = usize::from(reader.read_u16().await?);
    if size > bytes_max {
        return Err(io::Error::from(io::ErrorKind::InvalidData));
    }
    let mut frame = vec![0; size];
    reader.read_exact(&mut frame).await?;
    Ok(frame)
}

async fn write_frames(
    mut writer: impl AsyncWrite + Unpin,
    mut queue: mpsc::Receiver<Queued>,
    blocked_since: BlockedSince,
    write_timeout: Duration,
) {
    let (mut linger_until, mut frames, mut bytes) = (None, Vec::new(), Vec::new());
    while queue.recv_many(&mut frames, WRITE_FRAMES_MAX).await > 0 {
        blocked_since.set(frames.first().map(|(queued, _)| *queued));
        bytes.clear();
        frames.drain(..).for_each(|(_, frame)| bytes.extend_from_slice(&frame));
        let now = Instant::now();
        let until = if queue.is_closed() {
            *linger_until.get_or_insert(now + LINGER)
        } else {
            now + write_timeout
        };
        match tokio::time::timeout_at(until, writer.write_all(&bytes)).await {
            Ok(Ok(())) => blocked_since.set(None),
            Ok(Err(_)) | Err(_) => return,
        }
    }
    // Fails harmlessly if the peer has already disconnected.
    let _ = writer.shutdown().await;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_peer_that_does_not_read_is_disconnected() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let peer = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (stream, _) = listener.accept().await.unwrap();
        let (_reader, writer) = stream.into_split();
        let (sender, queue) = mpsc::channel(1);
        let blocked_since = BlockedSince::default();
        let writing =
            write_frames(writer, queue, Rc::clone(&blocked_since), Duration::from_millis(200));
        // Fills both socket buffers until the write times out.
        let filling =
            async { while sender.send((Instant::now(), vec![0; 1 << 20])).await.is_ok() {} };
        tokio::join!(writing, filling);
        assert!(blocked_since.get().is_some());
        drop(peer);
    }

    #[tokio::test]
    async fn a_peer_that_is_far_behind_gets_stun_but_no_media() {
        let connections = Connections::default();
        let (queue, mut queued) = mpsc::channel(9);
        let peer = SocketAddr::from(([127, 0, 0, 1], 9));
        let blocked_since = BlockedSince::default();
        let writer = Writer { queue, blocked_since: Rc::clone(&blocked_since) };
        connections.writers.borrow_mut().insert(peer, writer);
        let (rtp, check) = ([128, 96, 0], [0, 1, 0]);
        assert!(connections.send(peer, &rtp));
        blocked_since.set(Some(Instant::now()));
        assert!(connections.send(peer, &rtp), "a short delay is tolerated");
        blocked_since.set(Instant::now().checked_sub(QUEUE_DELAY_MAX));
        assert!(!connections.send(peer, &rtp) && connections.send(peer, &check));
        blocked_since.set(None);
        assert!(connections.send(peer, &rtp));
        let frames: Vec<_> = std::iter::from_fn(|| queued.try_recv().ok()).collect();
        assert_eq!(frames.len(), 4);
        assert_eq!(frames[2].1, [0, 3, 0, 1, 0]);
    }
}
