//! What a backup keeps of a cluster, and the new cluster that is made from it.
//!
//! The new one has another id, and node ids above all earlier ones, so no node of the old cluster can
//! take part in it. It keeps the CA's key, from which the keys of recordings and sealed values derive.
//! To keep the relays it keeps the id too, and refuses the old origins by their node ids.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::SystemTime;

use headwater_media::GroupSeq;
use openraft::Membership;
use openraft::storage::{RaftLogStorage as _, RaftStateMachine as _};
use serde::{Deserialize, Serialize};

use super::open::{OpenError, open_store};
use super::{Cluster, ProposeError};
use crate::id::NodeId;
use crate::identity::{ClusterId, Identity, IdentityError};
use crate::raft::{LogId, PeerAddress, SnapshotMeta, StoredMembership, Vote};
use crate::state::{Directory, SnapshotError, State};
use crate::store::attached;
use crate::view::View;

/// More elections than a cluster has between its backup and its end.
const TERM_GAP: u64 = 10_000;

/// The cluster's part of a backup. It holds secrets.
#[derive(Serialize, Deserialize)]
pub struct Heritage {
    authority_key: String,
    /// A directory without nodes and streams.
    directory: Vec<u8>,
    /// It follows the rest, where older programs neither write nor read it.
    #[serde(skip)]
    relays: Option<Relays>,
}

/// What it takes to keep a cluster's relays.
#[derive(Serialize, Deserialize)]
struct Relays {
    cluster: ClusterId,
    term: u64,
    directory: Vec<u8>,
}

/// The first node of a restored cluster, and what it starts with.
struct Beginning {
    cluster: ClusterId,
    term: u64,
    directory: Directory,
}

/// Why a cluster could not be made from a backup.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RestoreError {
    /// The identity cannot be created.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// The store cannot be created.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// The backup's state cannot be read.
    #[error(transparent)]
    State(#[from] SnapshotError),
    /// Writing failed.
    #[error("the cluster's state could not be written: {0}")]
    Write(#[from] std::io::Error),
    /// The backup does not list the relays.
    #[error("an older release has made this backup, without the relays: let them join again")]
    NoRelays,
}

impl Cluster {
    /// On an origin: what a backup keeps of the cluster, as of now.
    ///
    /// # Errors
    /// No quorum in time, or this is a relay.
    #[doc(hidden)]
    pub async fn heritage(&self) -> Result<Heritage, ProposeError> {
        let authority = self.inner.identity.authority().map_err(|_| ProposeError::Relay)?;
        self.linearizable().await?;
        let view = self.inner.view();
        let encode = |directory: Directory| {
            directory.encode().map_err(|error| ProposeError::Stopped(error.to_string()))
        };
        let relays = Relays {
            cluster: self.inner.identity.subject().cluster,
            term: self.inner.term(),
            directory: encode(view.directory().relays())?,
        };
        let directory = encode(view.directory().legacy())?;
        Ok(Heritage { authority_key: authority.key_pem(), directory, relays: Some(relays) })
    }
}

impl Heritage {
    /// Its bytes.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        // Encoding into memory does not fail.
        match &self.relays {
            Some(relays) => postcard::to_vec(&(self, relays)).unwrap_or_default(),
            None => postcard::to_vec(self).unwrap_or_default(),
        }
    }

    /// Reads what [`Self::encode`] wrote.
    ///
    /// # Errors
    /// It is damaged.
    pub fn decode(bytes: &[u8]) -> Result<Self, SnapshotError> {
        fn damaged(error: impl ToString) -> SnapshotError {
            SnapshotError::Damaged(error.to_string())
        }
        let (mut heritage, rest) = postcard::take_from_bytes::<Self>(bytes).map_err(damaged)?;
        if !rest.is_empty() {
            heritage.relays = Some(postcard::from_bytes(rest).map_err(damaged)?);
        }
        Ok(heritage)
    }

    /// Makes `data` the folder of a new cluster's only node, with this state of the application. All
    /// streams start at `first_group` or above, and above the numbers that the backup knows.
    ///
    /// # Errors
    /// The state is damaged, or the folder cannot be written.
    pub async fn restore(
        &self,
        data: &Path,
        application: &[u8],
        first_group: GroupSeq,
        now: SystemTime,
    ) -> Result<NodeId, RestoreError> {
        let directory = State::decode(&self.directory)?.directory();
        let beginning = Beginning { cluster: ClusterId::random()?, term: 1, directory };
        self.write(beginning, data, application, first_group, now).await
    }

    /// Like [`Self::restore`], for a cluster that the old one's relays follow.
    ///
    /// # Errors
    /// The same, or the backup is from an older release.
    pub async fn restore_with_relays(
        &self,
        data: &Path,
        application: &[u8],
        first_group: GroupSeq,
        now: SystemTime,
    ) -> Result<NodeId, RestoreError> {
        let relays = self.relays.as_ref().ok_or(RestoreError::NoRelays)?;
        let legacy = State::decode(&self.directory)?.directory();
        let directory = legacy.with_relays(&State::decode(&relays.directory)?.directory());
        let beginning =
            Beginning { cluster: relays.cluster, term: relays.term + TERM_GAP, directory };
        self.write(beginning, data, application, first_group, now).await
    }

    async fn write(
        &self,
        Beginning { cluster, term, mut directory }: Beginning,
        data: &Path,
        application: &[u8],
        first_group: GroupSeq,
        now: SystemTime,
    ) -> Result<NodeId, RestoreError> {
        directory.floor.group = directory.floor.group.max(first_group);
        let me = NodeId(directory.joining.next_node);
        let identity = Identity::succeed(data, &self.authority_key, (cluster, me), now)?;
        identity.folder().require_version(View::from(directory.clone()).required_version())?;
        let vote = Vote::new(term, me);
        let last = LogId::new(vote.leader_id, directory.applied + 1);
        directory.applied = last.index;
        let members = BTreeMap::from([(me, PeerAddress::default())]);
        let members = Membership::new(vec![BTreeSet::from([me])], members);
        let members = StoredMembership::new(Some(last), members.map_err(std::io::Error::other)?);
        let meta = SnapshotMeta { last_log_id: Some(last), last_membership: members };
        let snapshot = attached::join(&directory.encode()?, application);
        let mut store = open_store(&identity).await?;
        // A full disk is an error here: nobody would free space for this command.
        store.disk_space.set_waiting(false);
        store.machine.install_snapshot(&meta, snapshot.into()).await?;
        store.log.purge(last).await?;
        store.log.save_vote(&vote).await?;
        Ok(me)
    }
}
