//! The memory that is left for new sessions, between two measurements of the node's use.

use std::collections::HashSet;
use std::sync::atomic::{AtomicI64, Ordering};

use headwater_media::StreamName;
use parking_lot::RwLock;

use super::{Role, SessionInfo};

/// A stream of 2.5 Mb/s, once its window is full.
const STREAM_BYTES: i64 = 15 << 20;
const VIEWER_BYTES: i64 = 150 << 10;

pub(super) struct SpareMemory {
    bytes: AtomicI64,
    /// Their memory is in use already, so their publishers may return.
    streams: RwLock<HashSet<StreamName>>,
}

impl Default for SpareMemory {
    fn default() -> Self {
        Self { bytes: AtomicI64::new(i64::MAX), streams: RwLock::default() }
    }
}

impl SpareMemory {
    pub(super) fn set(&self, bytes: i64, streams: HashSet<StreamName>) {
        *self.streams.write() = streams;
        self.bytes.store(bytes, Ordering::Relaxed);
    }

    pub(super) fn is_used_up(&self) -> bool {
        self.bytes.load(Ordering::Relaxed) <= 0
    }

    /// Whether the session fits. It then counts until the next measurement.
    pub(super) fn take(&self, session: &SessionInfo) -> bool {
        let bytes = match session.role {
            Role::Viewer => VIEWER_BYTES,
            Role::Publisher if self.streams.read().contains(&session.stream) => return true,
            // Most cameras are dormant, and those have a budget of their own.
            Role::Publisher if session.protocol == "pull" => VIEWER_BYTES,
            Role::Publisher => STREAM_BYTES,
        };
        let less = |spare: i64| (spare > 0).then(|| spare - bytes);
        self.bytes.try_update(Ordering::Relaxed, Ordering::Relaxed, less).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_burst_gets_only_what_is_spare_and_a_streams_publisher_may_always_return() {
        let name = |text| StreamName::parse(text).unwrap();
        let memory = SpareMemory::default();
        let take = |role, stream| {
            let peer = "127.0.0.1:1".parse().unwrap();
            memory.take(&SessionInfo { role, protocol: "rtmp", stream: name(stream), peer })
        };
        memory.set(3 * STREAM_BYTES, [name("running")].into());
        assert_eq!((0..10).filter(|_| take(Role::Publisher, "new")).count(), 3);
        assert!(memory.is_used_up());
        assert!(!take(Role::Viewer, "running"));
        assert!(take(Role::Publisher, "running"));
        memory.set(1, HashSet::new());
        assert!(take(Role::Viewer, "running"));
    }
}
