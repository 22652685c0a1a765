//! The keys, users and rules that the cluster stores. They follow those of all files.

use crate::settings::{Key, Rule, Settings, User};

/// What a node knows of them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoredAccess {
    /// Keys that verify tokens.
    pub keys: Vec<Key>,
    /// Users with passwords.
    pub users: Vec<User>,
    /// In the order in which they apply.
    pub rules: Vec<Rule>,
    /// On a relay: there are users, whom only origins know.
    pub origin_has_users: bool,
    /// The same for HS256 secrets.
    pub origin_has_secrets: bool,
    /// Verifies the tokens that the API signs. It alone does not make a node protected.
    pub cluster_key: Option<Key>,
    /// Something that could forbid a request cannot be read.
    pub is_incomplete: bool,
}

impl StoredAccess {
    /// The number of keys, users and rules.
    #[must_use]
    pub fn count(&self) -> usize {
        self.keys.len() + self.users.len() + self.rules.len()
    }

    /// Whether they make the cluster protected.
    #[must_use]
    pub fn protects(&self) -> bool {
        self.count() > 0 || self.origin_has_users || self.origin_has_secrets
    }

    /// Appends them to the settings of the files.
    pub fn add_to(&self, settings: &mut Settings) {
        settings.keys.extend_from_slice(&self.keys);
        settings.users.extend_from_slice(&self.users);
        settings.rules.extend_from_slice(&self.rules);
        settings.origin_has_users |= self.origin_has_users;
        settings.origin_checks_credentials |= self.origin_has_users || self.origin_has_secrets;
        settings.cluster_key.clone_from(&self.cluster_key);
        if self.is_incomplete {
            settings.mark_incomplete();
        }
    }
}
