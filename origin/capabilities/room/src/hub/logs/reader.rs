//! Reads a room's log from whichever copy has the next entries intact.

use std::sync::Arc;

use crate::Replica;
use crate::entry::Head;
use crate::hub::calls::{Call, ask_or};
use crate::hub::node::other_origins;
use crate::hub::{Failure, Node};
use crate::replica::{CHUNK_BYTES, supplied_copy_of};

/// A copy of a log.
#[derive(Clone, Copy, PartialEq, Eq)]
enum LogCopy {
    Own,
    /// The one that an operator has put beside it.
    Supplied,
    Origin(u64),
}

/// No copy has the next entry intact.
#[derive(Clone, Debug, thiserror::Error)]
#[error(
    "no origin that answers has entry {seq} of the room {room} intact; see `headwater cluster status`"
)]
pub struct Missing {
    pub(super) room: String,
    pub(super) seq: u64,
    /// Every copy was read, so none is merely out of reach.
    pub(super) is_certain: bool,
    /// Why the operator's copy does not help, if there is one.
    pub(super) supplied: Option<String>,
}

/// Yields only entries that continue the chain, and ends only with the expected head.
pub struct LogReader {
    node: Arc<dyn Node>,
    replica: Option<Arc<Replica>>,
    room: String,
    pub(super) at: Head,
    pub(super) until: Head,
    /// The one that last delivered comes first.
    sources: Vec<LogCopy>,
}

impl LogReader {
    pub(super) fn new(
        node: &Arc<dyn Node>,
        replica: Option<&Arc<Replica>>,
        room: &str,
        at: Head,
        until: Head,
    ) -> Self {
        let mut sources = Vec::new();
        if let Some(replica) = replica {
            // The file may be another log's, which only its end would reveal.
            let logs = &replica.state().logs;
            let is_trusted = !logs.defects.contains_key(room) && !logs.unchecked.contains(room);
            sources.extend(is_trusted.then_some(LogCopy::Own));
        }
        sources.extend(other_origins(&**node).into_iter().map(LogCopy::Origin));
        if replica.is_some() {
            sources.extend((!sources.contains(&LogCopy::Own)).then_some(LogCopy::Own));
            sources.push(LogCopy::Supplied);
        }
        let node = Arc::clone(node);
        let replica = replica.cloned();
        Self { node, replica, room: room.to_owned(), at, until, sources }
    }

    /// Begins with the copy at `index` of its list. Returns false if there is none.
    pub(super) fn prefer(&mut self, index: usize) -> bool {
        let exists = index < self.sources.len();
        self.sources.rotate_left(if exists { index } else { 0 });
        exists
    }

    /// The bytes that are still to come.
    #[must_use]
    pub fn remaining(&self) -> u64 {
        self.until.bytes.saturating_sub(self.at.bytes)
    }

    /// The next whole entries; `None` at the end.
    ///
    /// # Errors
    /// No copy has them.
    pub async fn next(&mut self) -> Result<Option<Vec<u8>>, Missing> {
        if self.at == self.until {
            return Ok(None);
        }
        let mut is_certain = true;
        let mut supplied = None;
        for index in 0..self.sources.len() {
            let source = self.sources[index];
            let read = self.read(source).await.inspect_err(|error| {
                tracing::debug!(room = self.room, %error, "cannot read a copy of a room's log");
            });
            match (source, &read) {
                (LogCopy::Supplied, Err(error)) => supplied = Some(error.to_string()),
                (LogCopy::Supplied, Ok(bytes)) if !bytes.is_empty() => {
                    supplied = Some("it does not have that entry".to_owned());
                }
                _ => is_certain &= read.is_ok(),
            }
            let Ok(mut bytes) = read else { continue };
            let end = self.at.follow(&bytes, self.until);
            if end != self.at {
                bytes.truncate((end.bytes - self.at.bytes) as usize);
                self.at = end;
                self.sources[..=index].rotate_right(1);
                return Ok(Some(bytes));
            }
            if let Some(replica) = self.replica.as_ref().filter(|_| source == LogCopy::Own) {
                replica.suspect(&self.room);
            }
        }
        Err(Missing { room: self.room.clone(), seq: self.at.seq + 1, is_certain, supplied })
    }

    /// After [`Missing`]: the next bytes as this origin has them, unchecked, with zeros for those that
    /// it lacks. The entries after a damaged one may be intact. Empty at the end.
    pub async fn salvage(&mut self) -> Vec<u8> {
        let mut size = self.remaining().min(CHUNK_BYTES);
        if let Some(replica) = &self.replica {
            // The tail is read by itself.
            let stored = replica.state().stored(&self.room).bytes;
            size = stored
                .checked_sub(self.at.bytes)
                .filter(|rest| *rest > 0)
                .map_or(size, |rest| rest.min(size));
        }
        let mut bytes = self.read(LogCopy::Own).await.unwrap_or_else(|error| {
            tracing::warn!(room = self.room, %error, "cannot read the rest of a damaged log");
            Vec::new()
        });
        bytes.resize(size as usize, 0);
        self.at.bytes += size;
        bytes
    }

    async fn read(&self, source: LogCopy) -> Result<Vec<u8>, Failure> {
        let room = self.room.clone();
        let offset = self.at.bytes;
        if let LogCopy::Origin(origin) = source {
            let older = Call::ReadLog { room: room.clone(), offset };
            return ask_or(&*self.node, Some(origin), &Call::ReadCopy { room, offset }, older)
                .await;
        }
        let Some(replica) = &self.replica else { return Ok(Vec::new()) };
        let read = move |replica: &Replica| match source {
            LogCopy::Own => replica.read(&room, offset, CHUNK_BYTES),
            _ => replica.disk.read(&supplied_copy_of(&room), offset, CHUNK_BYTES),
        };
        Ok(replica.with_files(read).await?)
    }
}
