//! Encodes and decodes snapshots of the state.

use std::collections::BTreeMap;
use std::sync::Arc;

use headwater_media::id::StreamName;
use serde::{Deserialize, Serialize};
use thiserror::Error;

use super::{Config, Directory, Floor, Joining, NodeRecord, State, StreamRecord};
use crate::id::NodeId;

/// Incremented when the format changes incompatibly.
const SNAPSHOT_VERSION: u16 = 1;

/// Why a snapshot cannot be decoded.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum SnapshotError {
    /// A newer version wrote it.
    #[error("the snapshot has version {0}, this program reads {SNAPSHOT_VERSION}: upgrade it")]
    Version(u16),
    /// It is corrupt.
    #[error("the snapshot is damaged: {0}")]
    Damaged(String),
}

#[derive(Serialize)]
struct StoredRef<'a> {
    version: u16,
    applied: u64,
    nodes: &'a BTreeMap<NodeId, NodeRecord>,
    joining: &'a Joining,
    floor: Floor,
    config: &'a Config,
    streams: Vec<(&'a StreamName, &'a StreamRecord)>,
}

#[derive(Deserialize)]
struct Stored {
    applied: u64,
    nodes: BTreeMap<NodeId, NodeRecord>,
    joining: Joining,
    floor: Floor,
    config: Config,
    streams: Vec<(StreamName, StreamRecord)>,
}

impl Directory {
    /// Encodes the whole state.
    ///
    /// # Errors
    /// None in practice: the encoder writes to memory.
    pub fn encode(&self) -> Result<Vec<u8>, SnapshotError> {
        let stored = StoredRef {
            version: SNAPSHOT_VERSION,
            applied: self.applied,
            nodes: &self.nodes,
            joining: &self.joining,
            floor: self.floor,
            config: &self.config,
            streams: self.streams.iter().map(|(name, record)| (name, &**record)).collect(),
        };
        postcard::to_vec(&stored).map_err(|e| SnapshotError::Damaged(e.to_string()))
    }
}

impl State {
    /// Decodes the output of [`Directory::encode`].
    ///
    /// # Errors
    /// The bytes are corrupt or from a newer version.
    pub fn decode(bytes: &[u8]) -> Result<Self, SnapshotError> {
        let damaged = |e: postcard::DeserializerError<_, _>| SnapshotError::Damaged(e.to_string());
        let (version, rest) = postcard::take_from_bytes::<u16>(bytes).map_err(damaged)?;
        if version != SNAPSHOT_VERSION {
            return Err(SnapshotError::Version(version));
        }
        let (stored, rest) = postcard::take_from_bytes::<Stored>(rest).map_err(damaged)?;
        if !rest.is_empty() {
            return Err(SnapshotError::Damaged(format!("{} trailing bytes", rest.len())));
        }
        let mut state = Self::default();
        for (name, record) in stored.streams {
            match record.ended {
                Some(index) => {
                    state.ended.insert((index, name.clone()));
                }
                None => state.directory.owned += 1,
            }
            state.directory.streams.insert(name, record);
        }
        state.directory.nodes = Arc::new(stored.nodes);
        state.directory.joining = Arc::new(stored.joining);
        state.directory.floor = stored.floor;
        state.directory.config = Arc::new(stored.config);
        state.directory.applied = stored.applied;
        state.check().map_err(SnapshotError::Damaged)?;
        Ok(state)
    }
}
