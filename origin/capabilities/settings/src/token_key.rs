//! The key with which the cluster signs tokens. Origins derive it from the cluster's secret, so only
//! its public part is stored.

use headwater_access::{Key, signing};
use headwater_cluster::view::View;
use headwater_context::calls::CallKind;
use headwater_context::gather::{self, gather};
use headwater_context::versions::others;
use serde::{Deserialize, Serialize};

use crate::{SettingsError, SettingsService};

pub(crate) const NAME: &str = "token-key";

#[derive(Serialize, Deserialize)]
struct TokenKey {
    salt: String,
    /// In PEM.
    public: String,
}

fn read(view: &View) -> Result<Option<TokenKey>, SettingsError> {
    let key = view.shared(NAME).map(|json| serde_json::from_slice(json)).transpose();
    key.map_err(|_| SettingsError::Unreadable(NAME.into()))
}

/// An unreadable key verifies nothing.
pub(crate) fn public(view: &View) -> Option<Key> {
    let key = read(view).inspect_err(|error| tracing::error!("{error}")).ok()??;
    Some(Key::Public(key.public))
}

pub(crate) fn cannot_sign(why: &str) -> SettingsError {
    SettingsError::Unavailable(format!("cannot sign: {why}"))
}

impl SettingsService {
    /// In PEM. Only the first call in a cluster's life needs a quorum.
    pub(crate) async fn private_key(&self) -> Result<String, SettingsError> {
        let stored = || read(&self.context.cluster.view().borrow());
        if stored()?.is_none() {
            self.make_key(false).await?;
        }
        let key = stored()?.ok_or_else(|| cannot_sign("the cluster has no key"))?;
        Ok(self.derive(&key.salt)?.0)
    }

    fn derive(&self, salt: &str) -> Result<(String, String), SettingsError> {
        let seed = self.context.cluster.origin_secret(&format!("{NAME}/{salt}"));
        signing::key_pair_of(&seed.ok_or(SettingsError::Relay)?).map_err(cannot_sign)
    }

    pub(crate) async fn make_key(&self, replaces: bool) -> Result<(), SettingsError> {
        self.require_current_nodes()?;
        let (cluster, salt) =
            (&self.context.cluster, signing::random_text(12).map_err(cannot_sign)?);
        let new = TokenKey { public: self.derive(&salt)?.1, salt };
        let new = serde_json::to_vec(&new).map_err(|error| cannot_sign(&error.to_string()))?;
        cluster
            .change_shared(NAME, |old| {
                old.filter(|_| !replaces).cloned().or_else(|| Some(new.clone().into()))
            })
            .await?;
        let call = CallKind::NewTokenKey.with_body(&[]);
        // So that the next token works everywhere at once. A node that misses this follows the log.
        tokio::join!(self.apply(), gather::<()>(cluster, others(cluster), &call));
        Ok(())
    }

    pub(crate) async fn take_new_key(&self) -> Vec<u8> {
        self.catch_up().await;
        self.apply().await;
        gather::encode(&())
    }
}
