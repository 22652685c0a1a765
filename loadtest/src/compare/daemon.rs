//! A server process started for a comparison, and its temporary folder.
#![allow(clippy::disallowed_methods, reason = "driver: waits")]

use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};
use std::{fs, io};

use anyhow::Context as _;
use rustix::process::{Pid, Signal, kill_process};

static NUMBER: AtomicU32 = AtomicU32::new(0);

/// A running server. Dropping it blocks: it sends SIGTERM, kills the process if it has not exited
/// within `exit_timeout`, and deletes its folder.
#[derive(Debug)]
pub(super) struct Daemon {
    pub(super) child: Child,
    exit_timeout: Duration,
    _folder: TempDir,
}

impl Daemon {
    /// Runs `command` without input and output.
    pub(super) fn spawn(
        command: &mut Command,
        folder: TempDir,
        exit_timeout: Duration,
    ) -> io::Result<Self> {
        let child =
            command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).spawn()?;
        Ok(Self { child, exit_timeout, _folder: folder })
    }
}

impl Drop for Daemon {
    fn drop(&mut self) {
        let _ = kill_process(Pid::from_child(&self.child), Signal::TERM);
        let until = Instant::now() + self.exit_timeout;
        while Instant::now() < until && matches!(self.child.try_wait(), Ok(None)) {
            std::thread::sleep(Duration::from_millis(20));
        }
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// A temporary folder, deleted on drop.
#[derive(Debug)]
pub(super) struct TempDir(PathBuf);

impl TempDir {
    /// Creates a folder in the system's temporary directory.
    pub(super) fn new(what: &str) -> anyhow::Result<Self> {
        let number = NUMBER.fetch_add(1, Ordering::Relaxed);
        let name = format!("headwater-loadtest-{what}-{}-{number}", std::process::id());
        let path = std::env::temp_dir().join(name);
        fs::create_dir_all(&path).with_context(|| format!("cannot make {}", path.display()))?;
        Ok(Self(path))
    }

    pub(super) fn path(&self) -> &Path {
        &self.0
    }
}

impl Drop for TempDir {
    fn drop(&mut self) {
        // What cannot be deleted stays in the temporary directory.
        let _ = fs::remove_dir_all(&self.0);
    }
}
