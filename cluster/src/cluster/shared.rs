//! Named values that every node of the cluster sees, and their encryption for origins only.
//!
//! They are stored among the policies, under names that no stream pattern can have.

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use aws_lc_rs::hmac;
use bytes::Bytes;

use super::{Cluster, ProposeError};
use crate::command::{Answer, Command, FIRST_REQUIRED_VERSION, Refusal};
use crate::identity::random;
use crate::state::Edit;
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
            let new = change(view.shared(name));
            if self.replace_shared(&view, vec![(name.to_owned(), new)]).await? {
                return Ok(());
            }
        }
        Err(ProposeError::TooBusy.into())
    }

    /// Replaces shared values, unless one has changed since `view`: then it returns false. They change
    /// at once if the cluster requires current origins, and else one after another.
    ///
    /// # Errors
    /// As [`Self::change_shared`].
    #[doc(hidden)]
    pub async fn replace_shared(
        &self,
        view: &View,
        mut values: Vec<(String, Option<Bytes>)>,
    ) -> Result<bool, SharedError> {
        values.retain(|(name, new)| new.as_ref() != view.shared(name));
        if values.is_empty() {
            return Ok(true);
        }
        for command in commands(view, values) {
            match self.propose(command).await? {
                Answer::Refused(Refusal::OtherVersion { .. }) => return Ok(false),
                Answer::Refused(refusal) => return Err(refusal.into()),
                _ => {}
            }
        }
        self.linearizable().await?;
        Ok(true)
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

/// Older origins know only commands that fail if any shared value has changed.
fn commands(view: &View, values: Vec<(String, Option<Bytes>)>) -> Vec<Command> {
    let config = view.config();
    let values = values.into_iter().map(|(name, new)| (format!("{PREFIX}{name}"), new));
    if view.requires_version(FIRST_REQUIRED_VERSION) {
        let edits = values.map(|(name, new)| {
            let old = config.policies.get(&name);
            Edit::new(name, old, new.as_ref())
        });
        return vec![Edit::command(&edits.collect::<Vec<_>>())];
    }
    let command = |((glob, new), version)| match new {
        Some(policy) => Command::PutPolicy { glob, policy, expects: Some(version) },
        None => Command::DeletePolicy { glob, expects: Some(version) },
    };
    values.zip(config.version..).map(command).collect()
}
