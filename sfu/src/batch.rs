//! Sends batches of UDP datagrams, one system call per batch (GSO).
#![allow(clippy::disallowed_methods, reason = "driver: owns the socket")]

use std::cell::Cell;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;
use std::time::{Duration, Instant};

use quinn_udp::{Transmit, UdpSocketState};
use tokio::io::Interest;
use tokio::net::UdpSocket;

use crate::egress::{Run, Runs};
use crate::metrics;
use crate::stats::DropReason;

/// Maximum bytes queued while the socket buffer is full: 0.5 s at 1 Gb/s. Beyond it the oldest
/// media is dropped as stale.
const WAITING_BYTES_MAX: usize = 64 << 20;

/// Delay before GSO is retried: the failure may have been limited to one viewer's path or to a
/// brief memory shortage.
const GSO_AGAIN: Duration = Duration::from_secs(30);

/// The sending side of a worker's UDP socket.
pub(crate) struct Batch {
    socket: Rc<UdpSocket>,
    state: UdpSocketState,
    /// The kernel's initial GSO limit; `state` lowers its own for good after one failure.
    segments_max: usize,
    dual_stack: bool,
    /// When GSO last failed. While set, datagrams are sent one by one.
    gso_fails: Cell<Option<Instant>>,
    sent: metrics::Sent,
}

impl Batch {
    pub(crate) fn new(socket: Rc<UdpSocket>, buffer_bytes: usize) -> io::Result<Self> {
        let state = UdpSocketState::new((&*socket).into())?;
        // The kernel caps these at its own limit, which is not an error.
        for result in [
            state.set_recv_buffer_size((&*socket).into(), buffer_bytes),
            state.set_send_buffer_size((&*socket).into(), buffer_bytes),
        ] {
            if let Err(error) = result {
                tracing::debug!(%error, "the socket's buffer cannot be set");
            }
        }
        let dual_stack = socket.local_addr()?.is_ipv6();
        told_of_buffer(&socket, &state, buffer_bytes);
        let (gso_fails, sent) = (Cell::new(None), metrics::Sent::new());
        let segments_max = state.max_gso_segments();
        Ok(Self { socket, state, segments_max, dual_stack, gso_fails, sent })
    }

    /// Maximum datagrams per system call.
    pub(crate) fn segments_max(&self) -> usize {
        self.segments_max
    }

    /// Sends queued batches until the socket would block, then drops the oldest ones beyond
    /// [`WAITING_BYTES_MAX`].
    pub(crate) fn flush(&self, runs: &mut Runs) {
        let (mut packets, mut bytes, mut calls) = (0, 0, 0);
        while let Some(run) = runs.udp.front() {
            calls += 1;
            match self.send_run(run) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                Err(error) => {
                    // An unreachable address affects only that peer, which will time out.
                    tracing::debug!(%error, to = %run.path.destination, "cannot send");
                    metrics::dropped(DropReason::SocketFull, run.count as u64);
                }
                Ok(()) => {
                    packets += run.count as u64;
                    bytes += run.bytes().len() as u64;
                }
            }
            if let Some(done) = runs.pop_udp() {
                runs.recycle(done);
            }
        }
        if let Some(since) = self.gso_fails.get() {
            let rests = since.elapsed() < GSO_AGAIN;
            runs.set_segments_max(if rests { 1 } else { self.segments_max() });
            self.gso_fails.set(Some(since).filter(|_| rests));
        }
        while runs.waiting_bytes() > WAITING_BYTES_MAX
            && let Some(oldest) = runs.pop_udp()
        {
            metrics::dropped(DropReason::SocketFull, oldest.count as u64);
            runs.recycle(oldest);
        }
        if calls > 0 {
            self.sent.count(packets, bytes, calls);
        }
    }

    fn send_run(&self, run: &Run) -> io::Result<()> {
        // A dual-stack socket needs IPv4 source and destination in IPv4-mapped form.
        let mapped = |ip: IpAddr| match ip {
            IpAddr::V4(ip) if self.dual_stack => ip.to_ipv6_mapped().into(),
            other => other,
        };
        let to = run.path.destination;
        let destination = SocketAddr::new(mapped(to.ip()), to.port());
        let src_ip = run.path.from.map(mapped);
        let transmit = |contents| Transmit {
            destination,
            ecn: None,
            contents,
            segment_size: (run.count > 1).then_some(run.segment),
            src_ip,
        };
        let send = |transmit: &Transmit<'_>| {
            self.socket.try_io(Interest::WRITABLE, || {
                self.state.try_send((&*self.socket).into(), transmit)
            })
        };
        match send(&transmit(run.bytes())) {
            Err(error) if run.count > 1 && error.kind() != io::ErrorKind::WouldBlock => {
                // GSO failed on this path: send one by one.
                for contents in run.datagrams() {
                    send(&Transmit { segment_size: None, ..transmit(contents) })?;
                }
                tracing::info!(%error, to = %run.path.destination,
                    "UDP segmentation failed: for a while sending costs more");
                self.gso_fails.set(Some(Instant::now()));
                Ok(())
            }
            result => result,
        }
    }
}

/// Warns once if the kernel grants a smaller send buffer than requested.
fn told_of_buffer(socket: &UdpSocket, state: &UdpSocketState, asked: usize) {
    static TOLD: std::sync::Once = std::sync::Once::new();
    match state.send_buffer_size(socket.into()) {
        Ok(granted) if granted < asked => TOLD.call_once(|| {
            tracing::warn!(
                granted,
                asked,
                "the system limits UDP send buffers: with many viewers raise net.core.wmem_max \
                 and net.core.rmem_max"
            );
        }),
        _ => {}
    }
}
