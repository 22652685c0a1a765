//! Reads this origin's copy of a log for others, and opens readers over all copies.

use std::sync::Arc;

use super::{LogFault, LogReader};
use crate::Replica;
use crate::entry::Head;
use crate::hub::calls::{Call, ask};
use crate::hub::node::other_origins;
use crate::hub::{Failure, Node};
use crate::replica::{CHUNK_BYTES, Defect};

pub(crate) struct Copies {
    node: Arc<dyn Node>,
    /// `None` on a relay.
    replica: Option<Arc<Replica>>,
}

impl Copies {
    pub(crate) fn new(node: &Arc<dyn Node>, replica: Option<&Arc<Replica>>) -> Self {
        Self { node: Arc::clone(node), replica: replica.cloned() }
    }

    fn replica(&self) -> Result<&Arc<Replica>, Failure> {
        self.replica.as_ref().ok_or(Failure::IsRelay)
    }

    /// Reads the entries after `from` up to `until`, checked against their chain.
    pub(crate) fn reader(&self, room: &str, from: Head, until: Head) -> LogReader {
        LogReader::new(&self.node, self.replica.as_ref(), room, from, until)
    }

    /// Fails if this origin has found that no copy is whole.
    pub(crate) fn check_not_lost(&self, room: &str) -> Result<(), Failure> {
        let Some(replica) = &self.replica else { return Ok(()) };
        match replica.state().logs.defects.get(room) {
            Some(lost @ Defect::Lost(..)) => Err(Failure::LogFault(LogFault::new(room, lost))),
            _ => Ok(()),
        }
    }

    /// A part of this origin's copy, however damaged; empty if it has none.
    pub(crate) async fn read_own(&self, room: String, offset: u64) -> Result<Vec<u8>, Failure> {
        let read = move |replica: &Replica| replica.read(&room, offset, CHUNK_BYTES);
        Ok(self.replica()?.with_files(read).await?)
    }

    /// At least a byte of this origin's copy, if that has no known defect.
    pub(crate) async fn read_own_if_whole(
        &self,
        room: String,
        offset: u64,
    ) -> Result<Vec<u8>, Failure> {
        if self.replica()?.state().logs.defects.contains_key(&room) {
            return Err(Failure::NoCopy { room, offset });
        }
        let bytes = self.read_own(room.clone(), offset).await?;
        if bytes.is_empty() { Err(Failure::NoCopy { room, offset }) } else { Ok(bytes) }
    }

    /// At least a byte from the first origin that has it, unchecked.
    pub(crate) async fn read_any(&self, room: &str, offset: u64) -> Result<Vec<u8>, Failure> {
        let mut read = self.read_own_if_whole(room.to_owned(), offset).await;
        let call = Call::ReadLog { room: room.to_owned(), offset };
        for origin in other_origins(&*self.node) {
            if read.is_err() {
                read = ask(&*self.node, Some(origin), &call).await;
            }
        }
        read
    }
}
