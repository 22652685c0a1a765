//! The send queue: equal-sized datagrams to one destination form a batch, sent in one system call
//! (UDP GSO).
//!
//! The system call dominates the cost: a datagram sent alone costs ten times as much as one in a
//! batch of sixteen. Packets are written directly into the batch's buffer, without a later copy.

use std::collections::VecDeque;
use std::net::{IpAddr, SocketAddr};

/// Kernel limits per call: `UDP_MAX_SEGMENTS` and the size of an IP packet.
const SEGMENTS_MAX: usize = 64;
const RUN_BYTES_MAX: usize = 65_000;
/// Buffers kept for reuse, 4 MB at most.
const SPARE_MAX: usize = 64;

/// The network path to a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Path {
    /// Sent over the peer's TCP connection, one frame per datagram.
    pub(crate) tcp: bool,
    pub(crate) destination: SocketAddr,
    /// The local address that the peer knows.
    pub(crate) from: Option<IpAddr>,
}

/// Datagrams of equal size on one path. GSO allows the last one to be shorter.
#[derive(Debug)]
pub(crate) struct Batch {
    pub(crate) path: Path,
    /// Size of each datagram.
    pub(crate) segment: usize,
    pub(crate) count: usize,
    /// Never truncated: zeroing it for each datagram would add 1 % of CPU time.
    bytes: Vec<u8>,
    /// Length of the complete datagrams; bytes beyond it are stale or unfinished.
    filled: usize,
    /// A shorter datagram has ended the batch.
    closed: bool,
}

impl Batch {
    /// The datagrams, concatenated.
    pub(crate) fn bytes(&self) -> &[u8] {
        self.bytes.get(..self.filled).unwrap_or_default()
    }

    pub(crate) fn datagrams(&self) -> impl Iterator<Item = &[u8]> {
        self.bytes().chunks(self.segment.max(1))
    }

    fn accepts(&self, path: &Path, size: usize, segments_max: usize) -> bool {
        !self.closed
            && self.path == *path
            && size <= self.segment
            && self.count < segments_max
            && self.filled + size <= RUN_BYTES_MAX
    }
}

/// Batches in sending order.
#[derive(Debug)]
pub(crate) struct SendQueue {
    pub(crate) udp: VecDeque<Batch>,
    pub(crate) tcp: VecDeque<Batch>,
    /// Bytes in `udp`.
    queued_bytes: usize,
    spare: Vec<Vec<u8>>,
    segments_max: usize,
}

impl Default for SendQueue {
    /// An empty queue, with one datagram per batch until the limit is raised.
    fn default() -> Self {
        let (udp, tcp) = Default::default();
        Self { udp, tcp, queued_bytes: 0, spare: Vec::new(), segments_max: 1 }
    }
}

impl SendQueue {
    /// Sets the maximum datagrams per system call.
    pub(crate) fn set_segments_max(&mut self, segments_max: usize) {
        self.segments_max = segments_max.clamp(1, SEGMENTS_MAX);
    }

    /// Appends a datagram of `size` bytes. `fill` must write all of them, as the buffer may hold an
    /// earlier datagram.
    pub(crate) fn append(&mut self, path: Path, size: usize, fill: impl FnOnce(&mut [u8])) {
        let queue = if path.tcp { &mut self.tcp } else { &mut self.udp };
        if queue.back().is_none_or(|batch| !batch.accepts(&path, size, self.segments_max)) {
            let bytes = self.spare.pop().unwrap_or_default();
            let (filled, closed) = (0, false);
            queue.push_back(Batch { path, segment: size, count: 0, bytes, filled, closed });
        }
        let Some(batch) = queue.back_mut() else { return };
        // Overwrites anything left by a writer that panicked.
        let end = batch.filled + size;
        if batch.bytes.len() < end {
            batch.bytes.resize(end, 0);
        }
        fill(batch.bytes.get_mut(batch.filled..end).unwrap_or_default());
        batch.filled = end;
        batch.count += 1;
        batch.closed = size < batch.segment;
        if !path.tcp {
            self.queued_bytes += size;
        }
    }

    /// Takes the oldest UDP batch.
    pub(crate) fn pop_udp(&mut self) -> Option<Batch> {
        let batch = self.udp.pop_front()?;
        self.queued_bytes = self.queued_bytes.saturating_sub(batch.filled);
        Some(batch)
    }

    /// Bytes queued for UDP.
    pub(crate) fn queued_bytes(&self) -> usize {
        self.queued_bytes
    }

    /// Appends a finished datagram.
    pub(crate) fn push(&mut self, path: Path, contents: &[u8]) {
        self.append(path, contents.len(), |bytes| bytes.copy_from_slice(contents));
    }

    /// Keeps a sent batch's buffer for reuse.
    pub(crate) fn recycle(&mut self, batch: Batch) {
        if self.spare.len() < SPARE_MAX {
            self.spare.push(batch.bytes);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn path(port: u16) -> Path {
        Path { tcp: false, destination: SocketAddr::from(([127, 0, 0, 1], port)), from: None }
    }

    fn limited(segments_max: usize) -> SendQueue {
        let mut send_queue = SendQueue::default();
        send_queue.set_segments_max(segments_max);
        send_queue
    }

    fn shape(send_queue: &SendQueue) -> Vec<(u16, usize, usize)> {
        let shape =
            |batch: &Batch| (batch.path.destination.port(), batch.count, batch.bytes().len());
        send_queue.udp.iter().map(shape).collect()
    }

    #[test]
    fn equal_datagrams_to_one_destination_share_a_batch_that_a_shorter_one_ends() {
        let mut send_queue = limited(64);
        for (port, size) in [(1, 100), (1, 100), (1, 40), (1, 40), (2, 100), (2, 120), (1, 100)] {
            send_queue.push(path(port), &vec![7; size]);
        }
        assert_eq!(
            shape(&send_queue),
            [(1, 3, 240), (1, 1, 40), (2, 1, 100), (2, 1, 120), (1, 1, 100)]
        );
    }

    #[test]
    fn batches_respect_the_kernel_limits() {
        let mut send_queue = limited(3);
        (0..4).for_each(|_| send_queue.push(path(1), &[1; 10]));
        assert_eq!(shape(&send_queue), [(1, 3, 30), (1, 1, 10)]);
        let mut send_queue = limited(1_000);
        (0..65).for_each(|_| send_queue.push(path(1), &[1; 10]));
        (0..66).for_each(|_| send_queue.push(path(2), &[1; 1_300]));
        assert_eq!(
            shape(&send_queue),
            [(1, 64, 640), (1, 1, 10), (2, 50, 65_000), (2, 16, 20_800)]
        );
    }

    #[test]
    fn a_datagram_whose_writer_panics_is_not_sent() {
        let mut send_queue = limited(64);
        send_queue.push(path(1), &[1; 10]);
        let panics =
            std::panic::AssertUnwindSafe(|| send_queue.append(path(1), 10, |_| panic!("planted")));
        assert!(std::panic::catch_unwind(panics).is_err());
        send_queue.push(path(1), &[2; 10]);
        assert_eq!(send_queue.udp[0].bytes(), [[1; 10], [2; 10]].concat());
    }

    #[test]
    fn queued_udp_bytes_are_counted() {
        let mut send_queue = limited(2);
        (0..3).for_each(|_| send_queue.push(path(1), &[1; 10]));
        send_queue.push(Path { tcp: true, ..path(2) }, &[1; 10]);
        assert_eq!(send_queue.queued_bytes(), 30);
        assert_eq!(send_queue.pop_udp().map(|batch| batch.count), Some(2));
        assert_eq!(send_queue.queued_bytes(), 10);
        send_queue.pop_udp();
        assert_eq!((send_queue.pop_udp().is_none(), send_queue.queued_bytes()), (true, 0));
    }

    #[test]
    fn buffers_are_reused() {
        let mut send_queue = limited(64);
        send_queue.push(path(1), &[1; 1_000]);
        let batch = send_queue.udp.pop_front().unwrap();
        let buffer = batch.bytes.as_ptr();
        send_queue.recycle(batch);
        send_queue.push(path(2), &[2; 10]);
        assert_eq!(send_queue.udp[0].bytes().as_ptr(), buffer);
        assert_eq!(send_queue.udp[0].bytes(), [2; 10]);
    }
}
