//! Size limits of the bus. Each has a key in the node's configuration.

use std::time::Duration;

/// Limits on what a broadcast and its tracks retain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BusLimits {
    /// Duration of ended groups retained before the newest one (`[media] window`, 30 s). A longer
    /// window lets late readers and HTTP clients go further back, at a proportional cost in memory.
    pub window: Duration,
    /// Maximum payload bytes retained per track (`[limits] track_bytes`, 64 MiB). The oldest groups
    /// are dropped first; the newest always stays.
    pub track_bytes: usize,
    /// Maximum frames per group (`[limits] group_frames`, 8192): the group is cut if a publisher
    /// sends thousands of tiny frames.
    pub group_frames: u32,
    /// Maximum payload bytes per frame (`[limits] frame_bytes`, 16 MiB).
    pub frame_bytes: usize,
    /// Maximum tracks per broadcast (`[limits] tracks`, 16).
    pub tracks: usize,
}

impl Default for BusLimits {
    fn default() -> Self {
        Self {
            window: Duration::from_secs(30),
            track_bytes: 64 << 20,
            group_frames: 8_192,
            frame_bytes: 16 << 20,
            tracks: 16,
        }
    }
}
