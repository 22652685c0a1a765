//! A peer's UDP socket: receives many datagrams per system call (`recvmmsg`, GRO) and sends runs of
//! equal size with one (GSO).
#![allow(clippy::disallowed_methods, reason = "driver: owns the socket")]

use std::cell::RefCell;
use std::io::{self, IoSliceMut};
use std::net::SocketAddr;

use quinn_udp::{RecvMeta, Transmit, UdpSocketState};
use socket2::{Domain, Protocol, Socket, Type};
use tokio::io::Interest;
use tokio::net::UdpSocket;

/// Messages received per call; with GRO each may hold many datagrams.
const MESSAGES: usize = 4;
/// Maximum size of a GRO batch.
const MESSAGE_BYTES: usize = 65_536;
/// Receive buffer: fits a keyframe of 1 MB that arrives at once.
const RECEIVE_BUFFER_BYTES: usize = 1 << 20;
/// Send buffer: fits a publisher's large keyframe.
const SEND_BUFFER_BYTES: usize = 1 << 20;
/// The kernel's limits for one GSO batch.
const SEGMENTS_MAX: usize = 64;
const BATCH_BYTES_MAX: usize = 65_000;

thread_local! {
    /// Shared by all sockets of a thread, since reading never awaits.
    static BUFFER: RefCell<Vec<u8>> = RefCell::new(vec![0; MESSAGES * MESSAGE_BYTES]);
}

pub(crate) struct BatchSocket {
    socket: UdpSocket,
    state: UdpSocketState,
    local: SocketAddr,
}

/// Datagrams of equal size for one destination; the last may be shorter.
struct Batch {
    destination: SocketAddr,
    segment: usize,
    count: usize,
    bytes: Vec<u8>,
    /// A shorter datagram ended the run.
    closed: bool,
}

impl Batch {
    fn accepts(&self, destination: SocketAddr, size: usize) -> bool {
        self.destination == destination
            && !self.closed
            && size <= self.segment
            && self.count < SEGMENTS_MAX
            && self.bytes.len() + size <= BATCH_BYTES_MAX
    }
}

impl BatchSocket {
    /// Binds a socket to a free port of this address.
    pub(crate) fn bind(local: SocketAddr) -> io::Result<Self> {
        let domain = Domain::for_address(local);
        let socket = Socket::new(domain, Type::DGRAM, Some(Protocol::UDP))?;
        socket.set_nonblocking(true)?;
        // The kernel may grant less; that is fine.
        let _ = socket.set_recv_buffer_size(RECEIVE_BUFFER_BYTES);
        let _ = socket.set_send_buffer_size(SEND_BUFFER_BYTES);
        socket.bind(&SocketAddr::new(local.ip(), 0).into())?;
        let socket = UdpSocket::from_std(socket.into())?;
        let state = UdpSocketState::new((&socket).into())?;
        let local = socket.local_addr()?;
        Ok(Self { socket, state, local })
    }

    pub(crate) fn local(&self) -> SocketAddr {
        self.local
    }

    /// Resolves when there is something to read.
    pub(crate) async fn readable(&self) {
        // Reactor errors show up when the socket is read.
        let _ = self.socket.readable().await;
    }

    /// Reads up to [`MESSAGES`] messages and passes each datagram to `take`. Returns whether there
    /// were any.
    pub(crate) fn read(&self, mut take: impl FnMut(&RecvMeta, &[u8])) -> bool {
        BUFFER.with_borrow_mut(|buffer| {
            let mut metas = [RecvMeta::default(); MESSAGES];
            let (messages, _) = buffer.as_chunks_mut::<MESSAGE_BYTES>();
            let mut slices = messages.iter_mut().map(|message| IoSliceMut::new(message));
            let mut slices: [IoSliceMut<'_>; MESSAGES] =
                std::array::from_fn(|_| slices.next().unwrap_or_else(|| IoSliceMut::new(&mut [])));
            let read = self.socket.try_io(Interest::READABLE, || {
                self.state.recv((&self.socket).into(), &mut slices, &mut metas)
            });
            let Ok(count) = read else { return false };
            for (slice, meta) in slices.iter().zip(&metas).take(count) {
                let bytes = slice.get(..meta.len).unwrap_or_default();
                bytes.chunks(meta.stride.max(1)).for_each(|datagram| take(meta, datagram));
            }
            true
        })
    }

    fn send(&self, batch: &Batch) {
        let transmit = Transmit {
            destination: batch.destination,
            ecn: None,
            contents: &batch.bytes,
            segment_size: (batch.count > 1).then_some(batch.segment),
            src_ip: None,
        };
        // A full send buffer drops the batch, as a network would.
        let _ = self
            .socket
            .try_io(Interest::WRITABLE, || self.state.try_send((&self.socket).into(), &transmit));
    }
}

/// Datagrams queued for [`Outbox::flush`]. The caller limits their number by flushing before it
/// waits.
#[derive(Default)]
pub(crate) struct Outbox {
    batches: Vec<Batch>,
}

impl Outbox {
    /// Queues a datagram, joining the last run if size and destination match.
    pub(crate) fn queue(&mut self, destination: SocketAddr, contents: &[u8]) {
        if !self.batches.last().is_some_and(|batch| batch.accepts(destination, contents.len())) {
            let (segment, bytes) = (contents.len(), Vec::new());
            self.batches.push(Batch { destination, segment, count: 0, bytes, closed: false });
        }
        if let Some(batch) = self.batches.last_mut() {
            batch.closed = contents.len() < batch.segment;
            batch.bytes.extend_from_slice(contents);
            batch.count += 1;
        }
    }

    /// Sends all queued datagrams.
    pub(crate) fn flush(&mut self, socket: &BatchSocket) {
        self.batches.drain(..).for_each(|batch| socket.send(&batch));
    }
}
