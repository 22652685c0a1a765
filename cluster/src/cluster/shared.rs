//! Named values that every node of the cluster sees, and their encryption for origins only.
//!
//! They are stored among the policies, under names that no stream pattern can have.

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use aws_lc_rs::hmac;
use bytes::Bytes;

use super::{Cluster, ProposeError};
use crate::command::{Answer, Command, Refusal};
use crate::identity::random;
use crate::view::View;

/// Precedes the name in the table of policies.
const PREFIX: char = ':';
/// Attempts of a change that races with others.
const ATTEMPTS_MAX: usize = 20;

/// Why a shared value was not changed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SharedError {
    /// The change could not be committed.
    #[error(transparent)]
    Propose(#[from] ProposeError),
    /// The value is too large, or there are too many.
    #[error(transparent)]
    Refused(#[from] Refusal),
}

impl View {
    /// A shared value.
    #[must_use]
    pub fn shared(&self, name: &str) -> Option<&Bytes> {
        self.config().policies.get(&format!("{PREFIX}{name}"))
    }

    /// The shared values whose names start with `start`, each with the rest of its name.
    pub fn shared_below(&self, start: &str) -> impl Iterator<Item = (&str, &Bytes)> {
        let policies = self.config().policies.iter();
        policies.filter_map(move |(name, value)| {
            Some((name.strip_prefix(PREFIX)?.strip_prefix(start)?, value))
        })
    }
}

impl Cluster {
    /// Replaces a shared value by what `change` makes of it; `None` is no value. `change` runs again
    /// after a conflict. On success, this node's view has the new value.
    ///
    /// # Errors
    /// No quorum in time, this is a relay, or the value exceeds 64 KiB.
    pub async fn change_shared(
        &self,
        name: &str,
        mut change: impl FnMut(Option<&Bytes>) -> Option<Bytes>,
    ) -> Result<(), SharedError> {
        for _ in 0..ATTEMPTS_MAX {
            self.linearizable().await?;
            let view = self.inner.view();
            let (glob, expects) = (format!("{PREFIX}{name}"), Some(view.config().version));
            let command = match change(view.shared(name)) {
                new if new.as_ref() == view.shared(name) => return Ok(()),
                Some(policy) => Command::PutPolicy { glob, policy, expects },
                None => Command::DeletePolicy { glob, expects },
            };
            match self.propose(command).await? {
                Answer::Refused(Refusal::OtherVersion { .. }) => {}
                Answer::Refused(refusal) => return Err(refusal.into()),
                _ => return Ok(self.linearizable().await?),
            }
        }
        Err(ProposeError::TooBusy.into())
    }

    /// A secret for `purpose` that is the same on all origins; `None` on a relay. It reveals nothing
    /// about the secrets for other purposes.
    #[must_use]
    pub fn origin_secret(&self, purpose: &str) -> Option<Vec<u8>> {
        let authority = self.inner.identity.authority().ok()?;
        let key = hmac::Key::new(hmac::HMAC_SHA256, authority.key_pem().as_bytes());
        Some(hmac::sign(&key, purpose.as_bytes()).as_ref().to_vec())
    }

    /// Encrypts a value so that only origins can read it; `None` on a relay.
    #[must_use]
    pub fn seal(&self, plain: &[u8]) -> Option<Bytes> {
        let (nonce, mut sealed) = (random::<NONCE_LEN>().ok()?, plain.to_vec());
        let key = self.sealing_key()?;
        key.seal_in_place_append_tag(
            Nonce::assume_unique_for_key(nonce),
            Aad::empty(),
            &mut sealed,
        )
        .ok()?;
        Some([&nonce[..], &sealed].concat().into())
    }

    /// Reverses [`Self::seal`]; `None` on a relay.
    #[must_use]
    pub fn unseal(&self, sealed: &[u8]) -> Option<Vec<u8>> {
        let (nonce, sealed) = sealed.split_first_chunk::<NONCE_LEN>()?;
        let (nonce, mut sealed) = (Nonce::assume_unique_for_key(*nonce), sealed.to_vec());
        Some(self.sealing_key()?.open_in_place(nonce, Aad::empty(), &mut sealed).ok()?.to_vec())
    }

    fn sealing_key(&self) -> Option<LessSafeKey> {
        UnboundKey::new(&AES_256_GCM, &self.origin_secret("seal")?).ok().map(LessSafeKey::new)
    }
}
