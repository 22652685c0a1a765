//! Limits the WebRTC workers' TCP connections, each of which holds a file descriptor.

use std::net::IpAddr;
use std::sync::Arc;

use headwater_live::share::{ClientShare, ClientSlots};
use headwater_sfu::TcpSlots;
use tokio::sync::Semaphore;

/// The slots of all workers.
pub struct TcpLimit {
    free: Arc<Semaphore>,
    open: ClientSlots,
    /// Shares of one worker's limit, so that an address cannot fill any worker.
    half_open: ClientSlots,
    share: ClientShare,
}

impl TcpLimit {
    /// At most `open` connections in all, and `half_open` per worker that have named no session yet.
    pub fn new(open: usize, half_open: usize, share: ClientShare) -> Self {
        Self {
            free: Arc::new(Semaphore::new(open.min(Semaphore::MAX_PERMITS))),
            open: ClientSlots::new("webrtc_tcp", open),
            half_open: ClientSlots::new("webrtc_tcp_half_open", half_open),
            share,
        }
    }

    /// The slots for a new connection, unless all are in use or `peer` has its share.
    pub fn admit(&self, peer: IpAddr) -> Option<TcpSlots> {
        let descriptor = Arc::clone(&self.free).try_acquire_owned().ok()?;
        let open = self.open.take(peer, &self.share)?;
        let half_open = self.half_open.take(peer, &self.share)?;
        Some(TcpSlots { open: Box::new((descriptor, open)), half_open: Box::new(half_open) })
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicU32;

    use headwater_access::Access;

    use super::*;

    #[test]
    fn connections_count_before_and_after_they_identify_their_session() {
        let half = ClientShare::new(Arc::new(AtomicU32::new(50)), Access::new(true));
        let limit = TcpLimit::new(4, 2, half);
        let admit = |host| limit.admit([203, 0, 113, host].into());
        let TcpSlots { open: first, half_open } = admit(1).unwrap();
        assert!(admit(1).is_none(), "its share of the unidentified connections");
        drop(half_open);
        let _second = admit(1).unwrap().open;
        assert!(admit(1).is_none(), "its share of all connections");
        let _others = [admit(2).unwrap(), admit(3).unwrap()];
        assert!(admit(4).is_none(), "all are in use");
        drop(first);
        assert!(admit(4).is_some());
    }
}
