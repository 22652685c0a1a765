//! The memory that the node may use, which can change while it runs.

use std::time::Duration;

use headwater_system::memory::MemoryError;
use tokio::time::Instant;

const READ_INTERVAL: Duration = Duration::from_secs(60);
/// Stands in until the memory can be read: the least that a node is advised to have.
const ASSUMED_BYTES: u64 = 256 << 20;

#[derive(Default)]
pub(super) struct MachineMemory {
    known_bytes: Option<u64>,
    read_at: Option<Instant>,
    is_failing: bool,
}

impl MachineMemory {
    /// The last value that `read` gave, which is called once a minute.
    pub(super) fn bytes(
        &mut self,
        read: impl FnOnce() -> Result<u64, MemoryError>,
        now: Instant,
    ) -> u64 {
        if self.read_at.is_none_or(|at| now >= at + READ_INTERVAL) {
            self.read_at = Some(now);
            self.take(read());
        }
        self.last_bytes()
    }

    fn last_bytes(&self) -> u64 {
        self.known_bytes.unwrap_or(ASSUMED_BYTES)
    }

    fn take(&mut self, reading: Result<u64, MemoryError>) {
        let was_failing = std::mem::replace(&mut self.is_failing, reading.is_err());
        match reading {
            Ok(bytes) => self.known_bytes = Some(bytes),
            Err(error) if !was_failing => tracing::warn!(
                %error,
                assumed_mib = self.last_bytes() >> 20,
                "the machine's memory is unknown, so sources may sleep needlessly: let the node read \
                 this file, or set [limits] ready_sources to a number"
            ),
            Err(_) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn unreadable() -> Result<u64, MemoryError> {
        Err(MemoryError::NoSize { file: "/proc/meminfo".into() })
    }

    #[test]
    fn a_changed_limit_counts_within_a_minute() {
        let mut memory = MachineMemory::default();
        let start = Instant::now();
        assert_eq!(memory.bytes(|| Ok(800), start), 800);
        assert_eq!(memory.bytes(|| Ok(400), start + READ_INTERVAL / 2), 800);
        assert_eq!(memory.bytes(|| Ok(400), start + READ_INTERVAL), 400);
    }

    #[test]
    fn memory_that_cannot_be_read_is_taken_to_be_small_or_as_it_last_was() {
        let mut memory = MachineMemory::default();
        let start = Instant::now();
        assert_eq!(memory.bytes(unreadable, start), ASSUMED_BYTES);
        assert_eq!(memory.bytes(|| Ok(8 << 30), start + READ_INTERVAL), 8 << 30);
        assert_eq!(memory.bytes(unreadable, start + 2 * READ_INTERVAL), 8 << 30);
    }
}
