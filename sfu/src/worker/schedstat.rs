//! Reads from Linux how long a thread has run or waited for a core.

use std::fs::File;
use std::io::{Read, Seek};
use std::time::Duration;

/// The scheduler's statistics of one thread.
pub(super) struct SchedStat(Option<File>);

impl SchedStat {
    /// Those of the calling thread.
    pub(super) fn open() -> Self {
        Self(File::open("/proc/thread-self/schedstat").ok())
    }

    /// The time so far in which the thread was not asleep. `None` if the system does not tell.
    pub(super) fn runnable(&self) -> Option<Duration> {
        let (mut file, mut line) = (self.0.as_ref()?, [0; 64]);
        let length = file.rewind().and_then(|()| file.read(&mut line)).ok()?;
        let mut fields = str::from_utf8(line.get(..length)?).ok()?.split(' ');
        let mut next = || fields.next()?.parse().ok().map(Duration::from_nanos);
        let (running, waiting) = (next()?, next()?);
        Some(running + waiting)
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[test]
    fn the_time_grows_while_the_thread_works() {
        let stat = SchedStat::open();
        // Kernels without `CONFIG_SCHED_INFO` have no such file.
        if stat.0.is_none() {
            return;
        }
        let before = stat.runnable().expect("two times");
        assert!((0..10_000_000).any(|_| stat.runnable().expect("two times") > before));
    }
}
