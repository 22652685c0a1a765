//! The state machine's [`Application`], and its part of a snapshot.
//!
//! A snapshot of version 1 is the directory alone. Version 2, written once the application has a
//! state, is the byte 2, the directory's size in eight bytes, the directory, and that state.

use std::sync::Arc;
use std::{fmt, io};

use bytes::Bytes;

use crate::application::Application;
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

    pub(super) fn restore(&mut self, snapshot: Bytes) -> io::Result<()> {
        match self {
            Self::Present(application) => return application.restore(&snapshot),
            Self::Absent(state) => *state = snapshot,
        }
        Ok(())
    }

    pub(super) async fn sync(&self) -> io::Result<()> {
        let Self::Present(application) = self.clone() else { return Ok(()) };
        tokio::task::spawn_blocking(move || application.sync()).await.map_err(io::Error::other)?
    }
}

impl fmt::Debug for Attached {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if matches!(self, Self::Present(_)) { "Present" } else { "Absent" })
    }
}

pub(crate) fn join(directory: Vec<u8>, application: &[u8]) -> Vec<u8> {
    if application.is_empty() {
        return directory;
    }
    [
        &[VERSION_WITH_APPLICATION][..],
        &(directory.len() as u64).to_be_bytes(),
        &directory,
        application,
    ]
    .concat()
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
