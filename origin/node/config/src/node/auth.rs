//! `[auth]`, with its keys, users and rules.

use std::path::PathBuf;
use std::time::Duration;

use headwater_access::{Audience, Key, Secret, Settings, StreamGlob, password};
use ipnet::IpNet;

use crate::{Country, HttpUrl, List, Selection, Traits, require_streams, secs, section};

/// RFC 7518 §3.2 asks for as many bytes as the hash has.
const SECRET_BYTES_MIN: usize = 32;

section! {
    /// Who may publish, play and administer. `headwater check` says it in words.
    AuthSection ["auth"]
    as Auth {
        /// true: any client from any address, except for streams that a rule matches. false: only
        /// this machine, until there is a key, user, rule or webhook; then whom those allow.
        open: bool = false;
    }
    as #[non_exhaustive] ExtendedAuth {
        /// true: every HLS viewer gets a personal pass, which ends with the token. false: viewers
        /// share a pass, which any cache can serve and which lasts 12 to 24 hours.
        strict: bool = false;
        /// A token that expires within this time gets a personal pass even without `strict`.
        short_lived: Duration = Settings::default().short_lived, in (secs(0), secs(86_400));
        /// URLs of JSON Web Key Sets whose keys verify tokens.
        jwks: Vec<HttpUrl> = Vec::new();
        /// The `iss` that tokens must have. Empty: any.
        issuer: Option<String> = None;
        /// The `aud` that tokens must have. Empty: any, but a token from `jwks` needs "headwater" to use
        /// the API.
        audience: Option<String> = None;
        /// In place of `issuer`, for the tokens from `jwks` alone.
        jwks_issuer: Option<String> = None;
        /// In place of `audience`, for the tokens from `jwks` alone.
        jwks_audience: Option<String> = None;
        /// URL of your service, which is asked where no token or user decides.
        webhook: Option<HttpUrl> = None;
        /// How long its answers are reused.
        webhook_cache: Duration = Settings::default().webhook_cache, in (secs(0), secs(3_600));
        /// MaxMind DB file with the countries of addresses, for `countries` in rules and tokens.
        geo: Option<PathBuf> = None;
        /// Networks of your proxies and CDN. Their X-Forwarded-For gives the client's address for
        /// rules, tokens and limits.
        proxies: Vec<IpNet> = Vec::new();
        /// Networks of your TCP load balancers, which begin each connection to the HTTP and RTMP ports
        /// with the client's address, by version 1 or 2 of the PROXY protocol.
        proxy_protocol: Vec<IpNet> = Vec::new();
    }
}

section! {
    /// A key that verifies tokens; repeat the section for more. `headwater token new-key` makes one.
    AuthKey ["auth.keys"] {
        /// A name for your own use.
        id: Option<String> = None;
        /// A public key in PEM, for EdDSA, ES256 or RS256.
        public: Option<String> = None;
        /// Instead of `public`: an HS256 secret. Relays never get it.
        secret: Option<Secret> = None;
    }
}

section! {
    /// A user with a password; repeat the section for more.
    AuthUser ["auth.users"] {
        /// The log-in name.
        name: Option<String> = None;
        /// What `headwater token hash-password` prints, or the password itself.
        password: Option<Secret> = None;
        /// Patterns of the streams that the user may publish (`*` does not match `/`, `**` does).
        publish: Vec<StreamGlob> = Vec::new();
        /// Patterns of the streams that the user may play.
        play: Vec<StreamGlob> = Vec::new();
        /// Whether the user may read the API.
        api: bool = false;
        /// Whether the user may also change the node and its cluster.
        admin: bool = false;
        /// Networks from which the user may connect. Empty: anywhere.
        networks: Vec<IpNet> = Vec::new();
    }
}

section! {
    /// A rule; repeat the section for more. The first whose pattern matches a stream applies.
    AuthRule ["auth.rules"] {
        /// One or more patterns of stream names.
        streams: Vec<StreamGlob> = Vec::new();
        /// Who may play: "anyone", "token" (whom a token, user or the webhook allows) or "nobody".
        /// Empty: "token".
        play: Option<Audience> = None;
        /// Who may publish, in the same words.
        publish: Option<Audience> = None;
        /// Networks in which viewers must be. Empty: anywhere.
        networks: Vec<IpNet> = Vec::new();
        /// Countries in which viewers must be, such as "DE"; needs `auth.geo`. Empty: anywhere.
        countries: Vec<Country> = Vec::new();
    }
}

impl AuthKey {
    /// `None` unless exactly one of `public` and `secret` is set.
    pub(crate) fn key(&self) -> Option<Key> {
        self.public.clone().map(Key::Public).xor(self.secret.clone().map(Key::Secret))
    }
}

impl List for AuthKey {
    const TRAITS: Traits = Traits { protects: true, ..Traits::FEW };

    fn validate(&self, warnings: &mut Vec<String>) -> Result<(), String> {
        self.key().ok_or("give either `public` or `secret`")?.validate()?;
        if self.secret.as_ref().is_some_and(|secret| !secret.0.contains(char::is_alphanumeric)) {
            return Err("the secret is a placeholder: `headwater token new-key` makes a key".into());
        }
        if self.secret.as_ref().is_some_and(|secret| secret.0.len() < SECRET_BYTES_MIN) {
            warnings.push(format!(
                "auth.keys: a secret is shorter than {SECRET_BYTES_MIN} bytes, so it can be guessed \
                 from a token; `headwater token new-key` makes a good key"
            ));
        }
        Ok(())
    }

    fn for_relays(&self) -> Option<Self> {
        Some(Self { secret: None, ..self.clone() })
    }
}

impl List for AuthUser {
    const TRAITS: Traits = Traits { protects: true, ..Traits::PLAIN };

    fn validate(&self, _: &mut Vec<String>) -> Result<(), String> {
        let name = self.name.as_ref().ok_or("`name` is missing")?;
        if name.contains(':') {
            return Err("a name cannot contain a colon".into());
        }
        Ok(password::validate(&self.password.as_ref().ok_or("`password` is missing")?.0)?)
    }

    fn conflict(&self, other: &Self) -> Option<String> {
        let name = self.name.as_ref().filter(|_| self.name == other.name)?;
        Some(format!("there is already a user {name:?}"))
    }

    fn for_relays(&self) -> Option<Self> {
        Some(Self::default())
    }
}

impl List for AuthRule {
    const TRAITS: Traits = Traits { protects: true, ..Traits::ORDERED };

    fn validate(&self, _: &mut Vec<String>) -> Result<(), String> {
        require_streams(&self.streams)
    }

    fn streams(&self) -> Selection<'_> {
        Selection::matching(&self.streams)
    }

    fn for_relays(&self) -> Option<Self> {
        Some(self.clone())
    }
}
