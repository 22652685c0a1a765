//! What any Unix offers in place of Linux's own calls. It costs more CPU, and knows less.

use std::fs::{self, File};
use std::io;
use std::os::fd::AsFd;
use std::time::Duration;

use bytes::Bytes;
use socket2::SockRef;

use crate::memory::MemoryError;

/// Whether a [`SharedBody`] holds a file descriptor.
pub const SENDS_FROM_FILES: bool = false;

/// Bytes that go to many sockets, from one piece of memory.
pub struct SharedBody(Bytes);

impl SharedBody {
    /// Never fails here.
    pub fn new(bytes: Bytes) -> io::Result<Self> {
        Ok(Self(bytes))
    }

    /// Sends as much of the last `left` bytes as the socket takes, and returns how many that were.
    pub fn send_rest(&self, socket: &impl AsFd, left: usize) -> io::Result<usize> {
        let (_, rest) = self.0.split_at(self.0.len().saturating_sub(left));
        SockRef::from(socket).send(rest)
    }
}

/// Sends bytes that others follow.
pub fn send_head(socket: &impl AsFd, head: &[u8]) -> io::Result<usize> {
    SockRef::from(socket).send(head)
}

/// Drops as many received bytes as `scratch` holds, and returns their count.
pub fn discard(socket: &impl AsFd, scratch: &mut [u8]) -> io::Result<usize> {
    Ok(rustix::io::read(socket, scratch)?)
}

/// There is no such option: the caller's own timeout ends the connection, once the buffers are full.
pub fn end_when_stalled(_: &impl AsFd, _: Duration) -> io::Result<()> {
    Ok(())
}

/// The size of a socket's buffer, given what the system reports.
#[must_use]
pub fn granted_buffer_bytes(reported: usize) -> usize {
    reported
}

/// There is no such call: the next read may come from the cache.
pub fn forget_cache(_: &File) -> io::Result<()> {
    Ok(())
}

/// Does nothing, since a nice value would hold for the whole process.
pub fn lower_thread_priority(_: i32) -> io::Result<()> {
    Ok(())
}

/// Other allocators do that by themselves.
pub fn return_free_memory() {}

/// The machine's memory.
pub fn usable_memory_bytes() -> Result<u64, MemoryError> {
    #[allow(unsafe_code, reason = "the function takes no pointer, and any thread may call it")]
    let pages = unsafe { libc::sysconf(libc::_SC_PHYS_PAGES) };
    let pages = u64::try_from(pages).map_err(|_| MemoryError::NotTold)?;
    Ok(pages.saturating_mul(rustix::param::page_size() as u64))
}

/// Unknown.
#[must_use]
pub fn resident_bytes() -> Option<u64> {
    None
}

/// Unknown.
#[must_use]
pub fn thread_count() -> Option<u64> {
    None
}

/// The file descriptors of this process.
#[must_use]
pub fn open_file_count() -> Option<usize> {
    fs::read_dir("/dev/fd").ok().map(Iterator::count)
}
