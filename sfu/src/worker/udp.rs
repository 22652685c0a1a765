//! Sends batches of UDP datagrams, one system call per batch (GSO).
#![allow(clippy::disallowed_methods, reason = "driver: owns the socket")]

use std::cell::Cell;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;
use std::time::{Duration, Instant};

use headwater_system::buffers;
use quinn_udp::{Transmit, UdpSocketState};
use tokio::io::Interest;
use tokio::net::UdpSocket;

use crate::egress::{Batch, SendQueue};
use crate::metrics;
use crate::stats::DropReason;

/// Maximum bytes queued while the socket buffer is full: 0.5 s at 1 Gb/s. Beyond it the oldest
/// media is dropped as stale.
const QUEUED_BYTES_MAX: usize = 64 << 20;

/// Delay before GSO is retried: the failure may have been limited to one viewer's path or to a
/// brief memory shortage.
const GSO_RETRY_AFTER: Duration = Duration::from_secs(30);

/// The sending side of a worker's UDP socket.
pub(super) struct UdpSender {
    socket: Rc<UdpSocket>,
    state: UdpSocketState,
    /// The kernel's initial GSO limit; `state` lowers its own for good after one failure.
    segments_max: usize,
    dual_stack: bool,
    /// When GSO last failed. While set, datagrams are sent one by one.
    gso_failed_at: Cell<Option<Instant>>,
    sent: metrics::Sent,
}

impl UdpSender {
    pub(super) fn new(socket: Rc<UdpSocket>, buffer_bytes: usize) -> io::Result<Self> {
        let state = UdpSocketState::new((&*socket).into())?;
        // The kernel caps these at its own limit, which is not an error.
        for result in [
            buffers::grow_receive(&*socket, buffer_bytes).map(drop),
            buffers::grow_send(&*socket, buffer_bytes),
        ] {
            if let Err(error) = result {
                tracing::debug!(%error, "cannot set the socket buffer size");
            }
        }
        let dual_stack = socket.local_addr()?.is_ipv6();
        warn_if_buffer_capped(&socket, &state, buffer_bytes);
        let (gso_failed_at, sent) = (Cell::new(None), metrics::Sent::new());
        let segments_max = state.max_gso_segments();
        Ok(Self { socket, state, segments_max, dual_stack, gso_failed_at, sent })
    }

    /// Maximum datagrams per system call.
    pub(super) fn segments_max(&self) -> usize {
        self.segments_max
    }

    /// Sends queued batches until the socket would block, then drops the oldest ones beyond
    /// [`QUEUED_BYTES_MAX`].
    pub(super) fn flush(&self, send_queue: &mut SendQueue) {
        let (mut packets, mut bytes, mut calls) = (0, 0, 0);
        while let Some(batch) = send_queue.udp.front() {
            calls += 1;
            match self.send_batch(batch) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                Err(error) => {
                    // An unreachable address affects only that peer, which will time out.
                    tracing::debug!(%error, to = %batch.path.destination, "cannot send");
                    metrics::dropped(DropReason::SocketFull, batch.count as u64);
                }
                Ok(()) => {
                    packets += batch.count as u64;
                    bytes += batch.bytes().len() as u64;
                }
            }
            if let Some(done) = send_queue.pop_udp() {
                send_queue.recycle(done);
            }
        }
        if let Some(since) = self.gso_failed_at.get() {
            let backing_off = since.elapsed() < GSO_RETRY_AFTER;
            send_queue.set_segments_max(if backing_off { 1 } else { self.segments_max() });
            self.gso_failed_at.set(backing_off.then_some(since));
        }
        while send_queue.queued_bytes() > QUEUED_BYTES_MAX
            && let Some(oldest) = send_queue.pop_udp()
        {
            metrics::dropped(DropReason::SocketFull, oldest.count as u64);
            send_queue.recycle(oldest);
        }
        if calls > 0 {
            self.sent.count(packets, bytes, calls);
        }
    }

    fn send_batch(&self, batch: &Batch) -> io::Result<()> {
        // A dual-stack socket needs IPv4 source and destination in IPv4-mapped form.
        let mapped = |ip: IpAddr| match ip {
            IpAddr::V4(ip) if self.dual_stack => ip.to_ipv6_mapped().into(),
            other => other,
        };
        let to = batch.path.destination;
        let destination = SocketAddr::new(mapped(to.ip()), to.port());
        let src_ip = batch.path.from.map(mapped);
        let transmit = |contents| Transmit {
            destination,
            ecn: None,
            contents,
            segment_size: (batch.count > 1).then_some(batch.segment),
            src_ip,
        };
        let send = |transmit: &Transmit<'_>| {
            self.socket.try_io(Interest::WRITABLE, || {
                self.state.try_send((&*self.socket).into(), transmit)
            })
        };
        match send(&transmit(batch.bytes())) {
            Err(error) if batch.count > 1 && error.kind() != io::ErrorKind::WouldBlock => {
                // GSO failed on this path: send one by one.
                for contents in batch.datagrams() {
                    send(&Transmit { segment_size: None, ..transmit(contents) })?;
                }
                tracing::info!(%error, to = %batch.path.destination,
                    "UDP GSO failed: sending datagrams one by one for a while, at a higher CPU cost");
                self.gso_failed_at.set(Some(Instant::now()));
                Ok(())
            }
            result => result,
        }
    }
}

/// Warns once if the kernel grants a smaller send buffer than requested.
fn warn_if_buffer_capped(socket: &UdpSocket, state: &UdpSocketState, requested: usize) {
    static WARNED: std::sync::Once = std::sync::Once::new();
    match state.send_buffer_size(socket.into()) {
        Ok(granted) if granted < requested => WARNED.call_once(|| {
            tracing::warn!(
                granted,
                asked = requested,
                "the system limits UDP send buffers: with many viewers raise net.core.wmem_max \
                 and net.core.rmem_max"
            );
        }),
        _ => {}
    }
}
