//! Reads a room's log from whichever copy has the next entries intact.

use std::sync::Arc;

use super::Node;
use super::calls::{Call, ask_or};
use crate::Replica;
use crate::entry::Head;
use crate::replica::{CHUNK_BYTES, supplied_copy_of};

/// A copy of a log.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Source {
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
    sources: Vec<Source>,
}

impl LogReader {
    pub(super) fn new(
        node: &Arc<dyn Node>,
        replica: Option<&Arc<Replica>>,
        room: &str,
        (at, until): (Head, Head),
    ) -> Self {
        let mut sources = Vec::new();
        if let Some(replica) = replica {
            // The file may be another log's, which only its end would reveal.
            let logs = &replica.state().logs;
            let is_trusted = !logs.defects.contains_key(room) && !logs.unchecked.contains(room);
            sources.extend(is_trusted.then_some(Source::Own));
        }
        let others = node.origins().into_iter().filter(|origin| *origin != node.id());
        sources.extend(others.map(Source::Origin));
        if replica.is_some() {
            sources.extend((!sources.contains(&Source::Own)).then_some(Source::Own));
            sources.push(Source::Supplied);
        }
        let (node, replica) = (Arc::clone(node), replica.cloned());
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
        let (mut is_certain, mut supplied) = (true, None);
        for index in 0..self.sources.len() {
            let source = self.sources[index];
            let read = self.read(source).await.inspect_err(|error| {
                tracing::debug!(room = self.room, error, "cannot read a copy of a room's log");
            });
            match (source, &read) {
                (Source::Supplied, Err(error)) => supplied = Some(error.clone()),
                (Source::Supplied, Ok(bytes)) if !bytes.is_empty() => {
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
            if let Some(replica) = self.replica.as_ref().filter(|_| source == Source::Own) {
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
        let mut bytes = self.read(Source::Own).await.unwrap_or_else(|error| {
            tracing::warn!(room = self.room, error, "cannot read the rest of a damaged log");
            Vec::new()
        });
        bytes.resize(size as usize, 0);
        self.at.bytes += size;
        bytes
    }

    async fn read(&self, source: Source) -> Result<Vec<u8>, String> {
        let (room, offset) = (self.room.clone(), self.at.bytes);
        if let Source::Origin(origin) = source {
            let older = Call::ReadLog { room: room.clone(), offset };
            return ask_or(&*self.node, Some(origin), &Call::ReadCopy { room, offset }, older)
                .await;
        }
        let Some(replica) = &self.replica else { return Ok(Vec::new()) };
        let read = move |replica: &Replica| match source {
            Source::Own => replica.read(&room, offset, CHUNK_BYTES),
            _ => replica.disk.read(&supplied_copy_of(&room), offset, CHUNK_BYTES),
        };
        replica.with_files(read).await.map_err(|error| error.to_string())
    }
}
