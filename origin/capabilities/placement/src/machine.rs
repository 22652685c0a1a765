//! Reads what the node has of its machine's memory and disk.

use std::path::Path;

/// In bytes; `None` where the system does not tell.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Machine {
    pub(crate) memory: Option<u64>,
    pub(crate) memory_total: Option<u64>,
    pub(crate) disk_free: Option<u64>,
    pub(crate) disk_total: Option<u64>,
}

impl Machine {
    /// Blocks for as long as the disk of the `data` folder hangs.
    pub(crate) fn read(data: &Path) -> Self {
        let disk = rustix::fs::statvfs(data).ok();
        Self {
            memory: headwater_system::resident_bytes(),
            memory_total: headwater_system::usable_memory_bytes().ok(),
            disk_free: disk.as_ref().map(|disk| disk.f_bavail.saturating_mul(disk.f_frsize)),
            disk_total: disk.as_ref().map(|disk| disk.f_blocks.saturating_mul(disk.f_frsize)),
        }
    }
}
