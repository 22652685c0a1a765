//! Linux's own calls.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::fd::{AsFd, OwnedFd};
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use rustix::fs::{Advice, MemfdFlags, Mode, OFlags};
use rustix::net::{RecvFlags, SendFlags};
use socket2::SockRef;

use crate::memory::{self, MemoryError};

/// Whether a [`SharedBody`] holds a file descriptor.
pub const SENDS_FROM_FILES: bool = true;

/// Bytes that go to many sockets. They lie in an unnamed file, from which `sendfile` sends them
/// without a copy for each socket.
pub struct SharedBody {
    file: File,
    length: usize,
}

impl SharedBody {
    /// May wait for a disk. Prefers the temporary folder to a file in memory: ext4 and XFS cache
    /// large pages, which are a third cheaper to send. They make these only for a large write.
    pub fn new(bytes: Bytes) -> io::Result<Self> {
        Self::in_folder(&std::env::temp_dir(), &bytes)
    }

    pub(crate) fn in_folder(folder: &Path, bytes: &[u8]) -> io::Result<Self> {
        let fill = |opened: rustix::io::Result<OwnedFd>| {
            let mut file = File::from(opened?);
            file.write_all(bytes).map(|()| file)
        };
        let flags = OFlags::TMPFILE | OFlags::RDWR | OFlags::EXCL | OFlags::CLOEXEC;
        let file = fill(rustix::fs::open(folder, flags, Mode::RUSR))
            .or_else(|_| fill(rustix::fs::memfd_create("segment", MemfdFlags::CLOEXEC)))?;
        Ok(Self { file, length: bytes.len() })
    }

    /// Sends as much of the last `left` bytes as the socket takes, and returns how many that were.
    pub fn send_rest(&self, socket: &impl AsFd, left: usize) -> io::Result<usize> {
        let mut offset = self.length.saturating_sub(left) as u64;
        Ok(rustix::fs::sendfile(socket, &self.file, Some(&mut offset), left)?)
    }
}

/// Sends bytes that share a packet with those that follow.
pub fn send_head(socket: &impl AsFd, head: &[u8]) -> io::Result<usize> {
    Ok(rustix::net::send(socket, head, SendFlags::MORE | SendFlags::NOSIGNAL)?)
}

/// Drops as many received bytes as `scratch` could hold, and returns their count. The kernel does
/// not copy them.
pub fn discard(socket: &impl AsFd, scratch: &mut [u8]) -> io::Result<usize> {
    let (_, count) = rustix::net::recv(socket, scratch, RecvFlags::TRUNC)?;
    Ok(count)
}

/// Ends a TCP connection whose peer has taken nothing of the sent bytes for `timeout`.
pub fn end_when_stalled(socket: &impl AsFd, timeout: Duration) -> io::Result<()> {
    SockRef::from(socket).set_tcp_user_timeout(Some(timeout))
}

/// The size of a socket's buffer, given what the system reports. Linux reports twice what it grants.
#[must_use]
pub fn granted_buffer_bytes(reported: usize) -> usize {
    reported / 2
}

/// Makes the next read of `file` come from the disk.
pub fn forget_cache(file: &File) -> io::Result<()> {
    Ok(rustix::fs::fadvise(file, 0, None, Advice::DontNeed)?)
}

/// Adds to the nice value of the calling thread. Its child processes inherit that.
pub fn lower_thread_priority(steps: i32) -> io::Result<()> {
    rustix::process::nice(steps)?;
    Ok(())
}

/// glibc keeps freed memory, which would count as used long after a crowd has left.
pub fn return_free_memory() {
    #[cfg(target_env = "gnu")]
    {
        #[allow(unsafe_code, reason = "the function takes no pointer, and any thread may call it")]
        unsafe extern "C" {
            safe fn malloc_trim(pad: usize) -> std::ffi::c_int;
        }
        malloc_trim(0);
    }
}

/// The machine's memory, or the lowest limit of the process's control group and of those above it.
pub fn usable_memory_bytes() -> Result<u64, MemoryError> {
    memory::usable_bytes_under(Path::new("/"))
}

/// The memory that this process occupies.
#[must_use]
pub fn resident_bytes() -> Option<u64> {
    status_field("VmRSS:").map(|kibibytes| kibibytes * 1_024)
}

/// The threads of this process.
#[must_use]
pub fn thread_count() -> Option<u64> {
    status_field("Threads:")
}

/// The file descriptors of this process.
#[must_use]
pub fn open_file_count() -> Option<usize> {
    fs::read_dir("/proc/self/fd").ok().map(Iterator::count)
}

fn status_field(name: &str) -> Option<u64> {
    let status = fs::read_to_string("/proc/self/status").ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix(name))?;
    line.split_ascii_whitespace().next()?.parse().ok()
}
