//! Gives relays the right to own streams, and checks what they then send.

use std::time::Duration;

use super::{Cluster, Inner, ProposeError, SharedError, TokenError};
use crate::command::{Answer, Command, PLACEMENT_VERSION, Refusal, Stop};
use crate::id::NodeId;
use crate::identity::JoinToken;
use crate::state::trust::{TRUSTED, with_trust};

impl Cluster {
    /// Gives a relay the right to own streams and to transcode, or takes it away.
    ///
    /// # Errors
    /// No quorum in time, this is a relay, or an origin is too old.
    #[doc(hidden)]
    pub async fn set_trust(&self, relay: NodeId, is_trusted: bool) -> Result<(), SharedError> {
        if is_trusted {
            self.require_current_origins().await?;
        }
        let change =
            |stored: Option<&_>| with_trust(stored, &self.inner.view(), (relay, is_trusted));
        Box::pin(self.change_shared(TRUSTED, change)).await
    }

    /// Like [`Self::join_token`], for a relay that has that right from its start.
    ///
    /// # Errors
    /// The same, or an origin is too old.
    #[doc(hidden)]
    pub async fn trusted_join_token(&self, valid_for: Duration) -> Result<JoinToken, TokenError> {
        self.require_current_origins().await?;
        self.store_join_token(JoinToken::trusted_hash, valid_for).await
    }

    /// An older origin would refuse a relay's claim that the others grant.
    async fn require_current_origins(&self) -> Result<(), ProposeError> {
        if self.inner.upstream().is_some() {
            return Err(ProposeError::Relay);
        }
        self.linearizable().await?;
        self.require_version(PLACEMENT_VERSION).await.then_some(()).ok_or(ProposeError::TooOld)
    }
}

impl Inner {
    /// Commits a relay's command. It may end only its own epochs.
    pub(super) async fn propose_for(
        &self,
        relay: NodeId,
        command: Command,
    ) -> Result<Answer, ProposeError> {
        let (Command::Pause(Stop { stream, epoch, .. })
        | Command::Release(Stop { stream, epoch, .. })
        | Command::Abandon { stream, epoch, .. }) = &command
        else {
            return self.propose(command).await;
        };
        if self.view().epoch_of(stream) < *epoch {
            // Another origin may have granted it a moment ago.
            self.linearizable().await?;
        }
        let view = self.view();
        let refusal = match view.stream(stream).filter(|record| record.epoch() == *epoch) {
            Some(record) if record.claimant.node == relay => return self.propose(command).await,
            Some(record) => Refusal::Busy { owner: record.claimant.node },
            None => Refusal::Stale { current: view.epoch_of(stream) },
        };
        Ok(Answer::Refused(refusal))
    }
}
