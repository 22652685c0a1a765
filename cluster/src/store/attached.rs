//! The state machine's [`Application`], and its part of a snapshot.
//!
//! A snapshot of version 1 is the directory alone. Version 2, written once the application has a
//! state, is the byte 2, the directory's size in eight bytes, the directory, and that state.

use std::sync::Arc;
use std::{fmt, io};

use bytes::Bytes;

use crate::application::{Application, Frozen};
use crate::id::WallTime;

const VERSION_WITH_APPLICATION: u8 = 2;

#[derive(Clone)]
pub(super) enum Attached {
    Present(Arc<dyn Application>),
    /// Its state is kept for a program that has it.
    Absent(Bytes),
}

impl Attached {
    pub(super) fn apply(&self, now: WallTime, batch: &[u8]) -> io::Result<Bytes> {
        match self {
            Self::Present(application) => application.try_apply(now, batch).map(Bytes::from),
            Self::Absent(_) => {
                Err(io::Error::other("the log has batches: open it with Cluster::open_with"))
            }
        }
    }

    pub(super) fn leader_changed(&self) {
        if let Self::Present(application) = self {
            application.leader_changed();
        }
    }

    pub(super) fn snapshot(&self) -> Bytes {
        match self {
            Self::Present(application) => application.snapshot().into(),
            Self::Absent(state) => state.clone(),
        }
    }

    pub(super) fn freeze(&self) -> Frozen {
        match self.clone() {
            Self::Present(application) => application.freeze(),
            Self::Absent(state) => Box::new(move |bytes| bytes.extend_from_slice(&state)),
        }
    }

    pub(super) async fn restore(&mut self, snapshot: Bytes) -> io::Result<()> {
        let Self::Present(application) = self.clone() else {
            *self = Self::Absent(snapshot);
            return Ok(());
        };
        off_thread(move || application.restore(&snapshot)).await
    }

    pub(super) async fn sync(&self) -> io::Result<()> {
        let Self::Present(application) = self.clone() else { return Ok(()) };
        off_thread(move || application.sync()).await
    }
}

impl fmt::Debug for Attached {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if matches!(self, Self::Present(_)) { "Present" } else { "Absent" })
    }
}

/// Runs work that grows with the state, and would delay heartbeats on this thread.
pub(super) async fn off_thread<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    tokio::task::spawn_blocking(work).await.map_err(io::Error::other)?
}

pub(crate) fn join(directory: &[u8], application: &[u8]) -> Vec<u8> {
    let mut snapshot = Vec::new();
    append(&mut snapshot, directory, |bytes| bytes.extend_from_slice(application));
    snapshot
}

/// Appends a snapshot to `bytes`, without a second copy of the application's state.
pub(super) fn append(
    bytes: &mut Vec<u8>,
    directory: &[u8],
    application: impl FnOnce(&mut Vec<u8>),
) {
    let start = bytes.len();
    bytes.push(VERSION_WITH_APPLICATION);
    bytes.extend((directory.len() as u64).to_be_bytes());
    let header = start..bytes.len();
    bytes.extend_from_slice(directory);
    let directory_end = bytes.len();
    application(bytes);
    if bytes.len() == directory_end {
        bytes.drain(header);
    }
}

/// The directory and the application's state. Anything but version 2 is left to the directory's decoder.
pub(super) fn split(snapshot: &[u8]) -> (&[u8], &[u8]) {
    let parts = || {
        let (size, rest) =
            snapshot.strip_prefix(&[VERSION_WITH_APPLICATION])?.split_first_chunk()?;
        rest.split_at_checked(usize::try_from(u64::from_be_bytes(*size)).ok()?)
    };
    parts().unwrap_or((snapshot, &[]))
}
