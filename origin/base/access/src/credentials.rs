//! What a client presents: a token, or a user and a password.

use std::fmt;

use serde::{Deserialize, Serialize};

/// A client's credentials. `Debug` shows only the user.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Credentials {
    pub(crate) token: Option<String>,
    pub(crate) user: Option<String>,
    pub(crate) password: Option<String>,
    /// RTMP's proof of the password.
    pub(crate) proof: Option<Proof>,
    /// The client sent different tokens.
    pub(crate) conflicting: bool,
    /// They came in `Authorization`, which the client repeats on later requests.
    pub(crate) in_header: bool,
    /// The query that they came with, for the webhook.
    pub(crate) query: String,
}

/// The response to the challenge of `authmod=adobe`.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Proof {
    /// The nonce that the node sent.
    pub(crate) opaque: String,
    /// The client's nonce.
    pub(crate) challenge: String,
    pub(crate) response: String,
}

impl Credentials {
    /// Credentials from separate fields, as in an SRT stream id.
    #[must_use]
    pub fn new(token: Option<&str>, user: Option<&str>, password: Option<&str>) -> Self {
        let given = |text: Option<&str>| text.filter(|text| !text.is_empty()).map(str::to_owned);
        // A name alone is a label, not a log-in.
        let user = given(user).filter(|_| password.is_some());
        Self { token: given(token), user, password: given(password), ..Self::default() }
    }

    /// Reads `token`, `jwt`, `user` and `pass`, and the parameters of RTMP's `authmod=adobe`.
    #[must_use]
    pub fn from_query(query: &str) -> Self {
        let pairs = || query.split('&').filter_map(|pair| pair.split_once('='));
        // `+` stays: it is part of Base64, and encoders do not escape passwords.
        let decoded = |value| percent_encoding::percent_decode_str(value).decode_utf8_lossy();
        let get = |name| pairs().find(|(key, _)| *key == name).map(|(_, value)| decoded(value));
        let mut credentials = Self::new(None, get("user").as_deref(), get("pass").as_deref());
        for (_, token) in pairs().filter(|(key, _)| matches!(*key, "token" | "jwt")) {
            credentials.add_token(&decoded(token));
        }
        if let (Some(user), Some(opaque), Some(challenge), Some(response)) =
            (get("user"), get("opaque"), get("challenge"), get("response"))
        {
            let [opaque, challenge, response] = [opaque, challenge, response].map(String::from);
            credentials.user = Some(user.into_owned());
            credentials.proof = Some(Proof { opaque, challenge, response });
        }
        // These change with every playlist request, and would defeat the webhook's cache.
        let kept: Vec<_> = query.split('&').filter(|pair| !pair.starts_with("_HLS_")).collect();
        credentials.query = kept.join("&");
        credentials
    }

    /// Adds the user and password of `login`, if it has them.
    #[must_use]
    pub fn or_login(self, login: Self) -> Self {
        Self { user: self.user.or(login.user), password: self.password.or(login.password), ..self }
    }

    pub(crate) fn add_token(&mut self, token: &str) {
        match &self.token {
            _ if token.is_empty() => {}
            Some(first) => self.conflicting |= first != token,
            None => self.token = Some(token.to_owned()),
        }
    }

    /// Whether the client presented nothing.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.token.is_none() && self.user.is_none()
    }

    /// Whether it has a token that says `admin`, which is not verified.
    #[doc(hidden)]
    #[must_use]
    pub fn claims_admin(&self) -> bool {
        let inspected = self.jwt().and_then(|token| crate::signing::inspect(token).ok());
        inspected.is_some_and(|(_, claims)| claims["admin"] == true)
    }

    /// The token. MediaMTX's clients may send one as the password of any user.
    pub(crate) fn jwt(&self) -> Option<&str> {
        let is_jwt = |text: &&str| text.starts_with("eyJ") && text.matches('.').count() == 2;
        self.token.as_deref().or(self.password.as_deref().filter(is_jwt))
    }

    /// The token, the user and the password; empty where absent.
    pub(crate) fn fields(&self) -> [&str; 3] {
        [&self.token, &self.user, &self.password].map(|it| it.as_deref().unwrap_or_default())
    }
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credentials").field("user", &self.user).finish_non_exhaustive()
    }
}
