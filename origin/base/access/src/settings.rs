//! The `[auth]` section as data, and how the settings of several nodes combine.

use std::fmt;
use std::time::Duration;

use ipnet::IpNet;
use serde::{Deserialize, Serialize};

use crate::geo::Geo;
use crate::limits::ClientLimits;
use crate::pattern::StreamGlob;
use crate::policy::Signer;

/// A text that `Debug` does not show.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Secret(pub String);

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret")
    }
}

/// A key that verifies tokens.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Key {
    /// An HS256 secret, which can also sign.
    Secret(Secret),
    /// A public key in PEM, for EdDSA, ES256 or RS256.
    Public(String),
}

/// A user who logs in with a password.
#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct User {
    /// The log-in name.
    pub name: String,
    /// `argon2:HASH`, `sha256:BASE64`, or the password itself.
    pub password: Secret,
    /// The streams that the user may publish.
    pub publish: Vec<StreamGlob>,
    /// The streams that the user may play.
    pub play: Vec<StreamGlob>,
    /// May read the API.
    pub api: bool,
    /// May read the API and change the node.
    pub admin: bool,
    /// Where the user may connect from; empty for anywhere.
    pub networks: Vec<IpNet>,
}

/// Who may publish or play a stream.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Audience {
    /// Every client.
    Anyone,
    /// Clients that a token, a user or the webhook allows.
    Token,
    /// No client.
    Nobody,
}

/// What holds for the streams that match a pattern.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Rule {
    /// The streams.
    pub streams: StreamGlob,
    /// Who may play them.
    pub play: Option<Audience>,
    /// Who may publish them.
    pub publish: Option<Audience>,
    /// Where viewers, and publishers without credentials, may be; empty for anywhere.
    pub networks: Vec<IpNet>,
    /// The same, as ISO 3166 codes.
    pub countries: Vec<String>,
}

impl Rule {
    /// A rule that leaves everything at its default.
    #[must_use]
    pub fn new(streams: StreamGlob) -> Self {
        Self { streams, play: None, publish: None, networks: Vec::new(), countries: Vec::new() }
    }
}

/// A node's access settings. Those that describe the node itself are not serialized.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Settings {
    /// Everybody may publish and play the streams that no rule matches, and read the API.
    pub open: bool,
    /// Every HLS viewer gets a personal pass.
    pub strict: bool,
    /// A grant that ends within this time gets a personal pass.
    pub short_lived: Duration,
    /// Keys that verify tokens.
    pub keys: Vec<Key>,
    /// URLs of JSON Web Key Sets.
    pub jwks: Vec<String>,
    /// The `iss` that tokens must have.
    pub issuer: Option<String>,
    /// The `aud` that tokens must have.
    pub audience: Option<String>,
    /// In place of `issuer`, for the tokens of `jwks`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub jwks_issuer: Option<String>,
    /// In place of `audience`, for the tokens of `jwks`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub jwks_audience: Option<String>,
    /// Users with passwords.
    pub users: Vec<User>,
    /// The first rule that matches a stream applies.
    pub rules: Vec<Rule>,
    /// The URL that is asked where no token or user decides.
    pub webhook: Option<Secret>,
    /// How long its answers are reused.
    pub webhook_cache: Duration,
    /// Origins can check credentials that this node cannot.
    pub(crate) origin_checks_credentials: bool,
    /// Origins have a webhook, which also decides requests without credentials.
    pub(crate) origin_has_webhook: bool,
    /// Origins have users, so clients must be offered to log in.
    pub(crate) origin_has_users: bool,
    /// No file protects the cluster, but stored settings do.
    #[doc(hidden)]
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub relies_on_stored: bool,
    /// Verifies the tokens that the API signs.
    #[serde(skip)]
    pub(crate) cluster_key: Option<Key>,
    /// An origin's settings could not be read.
    #[serde(skip)]
    pub(crate) is_incomplete: bool,
    /// Proxies whose `X-Forwarded-For` is believed.
    #[serde(skip)]
    pub proxies: Vec<IpNet>,
    /// Load balancers whose PROXY header is believed. Each node has its own.
    #[serde(skip)]
    pub proxy_protocol: Vec<IpNet>,
    /// The countries of addresses.
    #[serde(skip)]
    pub geo: Option<Geo>,
    /// Limits per client address.
    #[serde(skip)]
    pub limits: ClientLimits,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            open: false,
            strict: false,
            short_lived: Duration::from_secs(300),
            keys: Vec::new(),
            jwks: Vec::new(),
            issuer: None,
            audience: None,
            jwks_issuer: None,
            jwks_audience: None,
            users: Vec::new(),
            rules: Vec::new(),
            webhook: None,
            webhook_cache: Duration::from_secs(10),
            origin_checks_credentials: false,
            origin_has_webhook: false,
            origin_has_users: false,
            relies_on_stored: false,
            cluster_key: None,
            is_incomplete: false,
            proxies: Vec::new(),
            proxy_protocol: Vec::new(),
            geo: None,
            limits: ClientLimits::default(),
        }
    }
}

impl Settings {
    /// Whether there is a key, a user, a rule or a webhook. The node's own machine then needs
    /// credentials to publish and play, like everybody.
    #[must_use]
    pub fn is_protected(&self) -> bool {
        self.takes_credentials()
            || !self.rules.is_empty()
            || self.is_incomplete
            || self.relies_on_stored
    }

    /// Notes that an origin's settings cannot be read. Only the node's own machine is then
    /// allowed, and only to use the API.
    #[doc(hidden)]
    pub fn mark_incomplete(&mut self) {
        (self.is_incomplete, self.open) = (true, false);
    }

    pub(crate) fn takes_credentials(&self) -> bool {
        self.takes_tokens() || !self.users.is_empty()
    }

    /// Whether anything but users decides.
    pub(crate) fn takes_tokens(&self) -> bool {
        let elsewhere = self.origin_checks_credentials || self.origin_has_webhook;
        !self.keys.is_empty() || !self.jwks.is_empty() || self.webhook.is_some() || elsewhere
    }

    /// The `iss` and the `aud` that a signer's tokens must have. The cluster's key signs for no other service.
    pub(crate) fn issuer_and_audience_for(&self, signer: Signer) -> (Option<&str>, Option<&str>) {
        let (issuer, audience) = (self.issuer.as_deref(), self.audience.as_deref());
        match signer {
            Signer::ClusterKey => (None, None),
            Signer::OwnKey => (issuer, audience),
            Signer::KeySet => {
                (self.jwks_issuer.as_deref().or(issuer), self.jwks_audience.as_deref().or(audience))
            }
        }
    }

    /// Who may play and who may publish where `rule` applies.
    pub(crate) fn audiences(&self, rule: Option<&Rule>) -> (Audience, Audience) {
        let is_open = self.open && (rule.is_none() || !self.takes_credentials());
        let default = if is_open { Audience::Anyone } else { Audience::Token };
        let (play, publish) = rule.map_or((None, None), |rule| (rule.play, rule.publish));
        (play.unwrap_or(default), publish.unwrap_or(default))
    }

    /// Removes the HS256 secrets, which a relay must not hold; true if there were any. Tokens that
    /// need them go to an origin.
    pub fn remove_signing_secrets(&mut self) -> bool {
        let removed = self.keys.extract_if(.., |key| matches!(key, Key::Secret(_))).count() > 0;
        self.origin_checks_credentials |= removed;
        removed
    }

    /// What relays may know: no secret, password or webhook URL.
    #[must_use]
    pub fn for_relays(&self) -> Self {
        let mut public = Self { users: Vec::new(), webhook: None, ..self.clone() };
        public.remove_signing_secrets();
        // A relay may be unable to reach a key set.
        public.origin_checks_credentials |= !self.users.is_empty() || !self.jwks.is_empty();
        public.origin_has_users = !self.users.is_empty();
        public.origin_has_webhook = self.webhook.is_some();
        public
    }

    /// Adds the settings of an origin. Keys, users and rules add up, and `open` needs both; for the
    /// rest, what is set here wins.
    pub fn inherit(&mut self, other: Self) {
        if !self.is_protected() {
            (self.open, self.short_lived) = (other.open, other.short_lived);
        }
        self.open &= other.open;
        self.relies_on_stored |= other.relies_on_stored;
        self.strict |= other.strict;
        add_new(&mut self.keys, other.keys, |one, other| one == other);
        add_new(&mut self.jwks, other.jwks, |one, other| one == other);
        add_new(&mut self.users, other.users, |one, other| one.name == other.name);
        self.issuer = self.issuer.take().or(other.issuer);
        self.audience = self.audience.take().or(other.audience);
        self.jwks_issuer = self.jwks_issuer.take().or(other.jwks_issuer);
        self.jwks_audience = self.jwks_audience.take().or(other.jwks_audience);
        add_new(&mut self.rules, other.rules, |one, other| one.streams == other.streams);
        if self.webhook.is_none() {
            (self.webhook, self.webhook_cache) = (other.webhook, other.webhook_cache);
        }
        self.origin_checks_credentials |= other.origin_checks_credentials;
        self.origin_has_users |= other.origin_has_users;
        self.origin_has_webhook |= other.origin_has_webhook;
    }
}

fn add_new<T>(list: &mut Vec<T>, more: Vec<T>, is_same: impl Fn(&T, &T) -> bool) {
    for item in more {
        if !list.iter().any(|known| is_same(known, &item)) {
            list.push(item);
        }
    }
}
