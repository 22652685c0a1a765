//! Forced recovery after the permanent loss of a quorum: one survivor becomes a single-node
//! cluster.
//!
//! Entries that the lost majority committed but this node did not receive are lost (the latest
//! claims and releases). If the other origins were still alive, two clusters would grant the same
//! epochs. They are therefore removed from the directory, and this cluster refuses them.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use headwater_media::GroupSeq;
use openraft::entry::RaftEntry as _;
use openraft::storage::{RaftLogReader as _, RaftLogStorage as _, RaftLogStorageExt as _};
use openraft::{EntryPayload, Membership};

use super::open::{OpenError, open_store};
use crate::command::{Command, Role};
use crate::id::NodeId;
use crate::identity::{Identity, IdentityError};
use crate::raft::{Entry, LogId, PeerAddress, Vote};
use crate::store::Store;

/// Why a data folder could not be recovered.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RecoverError {
    /// The identity cannot be read.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// The store cannot be opened.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// A relay has no log.
    #[error("this is a relay's data folder: only an origin has the log to recover from")]
    Relay,
    /// The node has never been a member of a cluster.
    #[error("this node's log is empty: there is nothing to recover")]
    Empty,
    /// Writing failed.
    #[error("the log could not be written: {0}")]
    Write(String),
}

/// The result of a recovery.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Recovered {
    /// The survivor.
    pub node: NodeId,
    /// The removed origins. They must never be started on their old data.
    pub removed: Vec<NodeId>,
    /// Index of the survivor's last entry.
    pub last_index: u64,
}

/// Turns the stopped node in `data` into a single-node cluster, which it leads at its next start.
/// All streams continue at `first_group` or above, because it is unknown which numbers were granted
/// without this node or used while there was no quorum.
///
/// # Errors
/// The folder is in use, damaged, or a relay's.
pub async fn recover_force(data: &Path, first_group: GroupSeq) -> Result<Recovered, RecoverError> {
    let identity = Identity::open(data)?;
    if identity.subject().role != Role::Origin {
        return Err(RecoverError::Relay);
    }
    let me = identity.node();
    // Earlier votes no longer matter, so a snapshot without a log is enough.
    Store::allow_lost_log(identity.folder().path());
    let mut store = open_store(&identity).await?;
    let write = |error: &dyn std::fmt::Display| RecoverError::Write(error.to_string());
    let state = store.log.get_log_state().await.map_err(|error| write(&error))?;
    let last = state.last_log_id.ok_or(RecoverError::Empty)?;
    let mut reader = store.log.get_log_reader().await;
    let vote = reader.read_vote().await.map_err(|error| write(&error))?;
    // Above every term that this node has seen, so that no earlier vote is contradicted.
    let term = vote.map_or(0, |vote| vote.leader_id.term).max(last.leader_id.term);
    let vote = Vote::new(term.saturating_add(1), me);
    let first = state.last_purged_log_id.map_or(0, |purged| purged.index.saturating_add(1));
    let tail = reader.try_get_log_entries(first..).await.map_err(|error| write(&error))?;
    let others = others(&store, &tail, me);
    let address = store.view.borrow().node(me).map(|node| node.info.address.clone());
    let address = PeerAddress { address: address.unwrap_or_default() };
    let members = BTreeMap::from([(me, address)]);
    let members =
        Membership::new(vec![BTreeSet::from([me])], members).map_err(|error| write(&error))?;
    let mut payloads = vec![EntryPayload::Membership(members)];
    payloads.push(EntryPayload::Normal(Command::SkipNumbers { first_group }));
    let removals = others.iter().map(|id| Command::RemoveNode { id: *id });
    payloads.extend(removals.map(EntryPayload::Normal));
    let mut index = last.index;
    let entries: Vec<Entry> = payloads
        .into_iter()
        .map(|payload| {
            index = index.saturating_add(1);
            Entry::new(LogId::new(vote.leader_id, index), payload)
        })
        .collect();
    store.log.save_vote(&vote).await.map_err(|error| write(&error))?;
    store.log.blocking_append(entries).await.map_err(|error| write(&error))?;
    Ok(Recovered { node: me, removed: others, last_index: last.index })
}

/// The origins to remove, from the last snapshot and the log after it, committed or not. Relays
/// have no authoritative state and may return.
fn others(store: &Store, tail: &[Entry], me: NodeId) -> Vec<NodeId> {
    let mut nodes: BTreeMap<NodeId, Role> = {
        let view = store.view.borrow();
        view.nodes().map(|node| (node.info.id, node.info.role)).collect()
    };
    for entry in tail {
        match &entry.payload {
            EntryPayload::Normal(Command::PutNode(info)) => {
                nodes.insert(info.id, info.role);
            }
            EntryPayload::Normal(Command::RemoveNode { id }) => {
                nodes.remove(id);
            }
            EntryPayload::Membership(members) => {
                for (id, _) in members.nodes() {
                    nodes.entry(*id).or_insert(Role::Origin);
                }
            }
            _ => {}
        }
    }
    nodes.remove(&me);
    nodes.into_iter().filter(|(_, role)| *role == Role::Origin).map(|(id, _)| id).collect()
}
