//! Why a request is refused, and how each protocol says so.

use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::question::Offer;

/// The cause of a refusal.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Reason {
    /// The request needs credentials and has none.
    NoCredentials,
    /// The token is oversized, doubled or no JWT.
    TokenMalformed,
    /// No key of the cluster signed the token.
    TokenWrongKey,
    /// The token has expired.
    TokenExpired,
    /// The token's `nbf` is in the future.
    TokenNotYetValid,
    /// The token was revoked.
    TokenRevoked,
    /// The user is unknown or the password is wrong.
    WrongPassword,
    /// The credentials do not cover this action or stream.
    NoRight,
    /// The client's network or country is not allowed.
    Location,
    /// The webhook refused.
    Webhook,
    /// The webhook gave no usable answer.
    WebhookFailed,
    /// The pass in an HLS address is invalid or has expired.
    Pass,
    /// The token's `max_sessions` is reached.
    MaxSessions,
    /// A limit per client is reached.
    Limit,
    /// The node cannot decide at the moment.
    Unavailable,
    /// The stream is encrypted, and this protocol would carry it in the clear.
    Protected,
}

impl Reason {
    /// The `reason` label of `headwater_access_refused_total`.
    pub(crate) fn label(self) -> &'static str {
        match self {
            Self::NoCredentials => "no_credentials",
            Self::TokenMalformed => "token_malformed",
            Self::TokenWrongKey => "token_wrong_key",
            Self::TokenExpired => "token_expired",
            Self::TokenNotYetValid => "token_not_yet_valid",
            Self::TokenRevoked => "token_revoked",
            Self::WrongPassword => "wrong_password",
            Self::NoRight => "no_right",
            Self::Location => "location",
            Self::Webhook => "webhook",
            Self::WebhookFailed => "webhook_failed",
            Self::Pass => "pass",
            Self::MaxSessions => "max_sessions",
            Self::Limit => "limit",
            Self::Unavailable => "unavailable",
            Self::Protected => "protected",
        }
    }

    pub(crate) fn is_about_token(self) -> bool {
        matches!(
            self,
            Self::TokenMalformed
                | Self::TokenWrongKey
                | Self::TokenExpired
                | Self::TokenNotYetValid
                | Self::TokenRevoked
        )
    }

    pub(crate) fn because(self, detail: impl Into<String>) -> Refusal {
        Refusal { reason: self, detail: detail.into(), anonymous: false, offer: None }
    }
}

/// A refused request. Its text names the cause, and never contains a credential.
#[derive(Clone, PartialEq, Eq, Debug, Error, Serialize, Deserialize)]
#[error("{detail}")]
pub struct Refusal {
    pub(crate) reason: Reason,
    pub(crate) detail: String,
    /// The request had no credentials.
    pub(crate) anonymous: bool,
    #[serde(default)]
    pub(crate) offer: Option<Box<Offer>>,
}

impl Refusal {
    /// The cause.
    #[must_use]
    pub fn reason(&self) -> Reason {
        self.reason
    }

    /// How the viewer can get access, if the operator's service says so.
    #[must_use]
    pub fn offer(&self) -> Option<&Offer> {
        self.offer.as_deref()
    }

    /// The HTTP status.
    #[must_use]
    pub fn status(&self) -> u16 {
        match self.reason {
            Reason::Limit => 429,
            Reason::Unavailable => 503,
            Reason::Protected => 403,
            reason if self.anonymous || reason.is_about_token() => 401,
            Reason::WrongPassword => 401,
            _ => 403,
        }
    }

    /// The problem's `type` and `title`.
    #[must_use]
    pub fn problem(&self) -> (&'static str, &'static str) {
        match self.reason {
            Reason::Limit => ("too-many-requests", "Too many requests"),
            Reason::Unavailable => ("access-unavailable", "Cannot check access"),
            Reason::Protected => ("stream-protected", "Stream protected"),
            reason if reason.is_about_token() => ("token-invalid", "Invalid token"),
            _ => ("not-allowed", "Not allowed"),
        }
    }

    /// `Retry-After` in seconds, if the same request may succeed later.
    #[must_use]
    pub fn retry_after(&self) -> Option<u32> {
        matches!(self.reason, Reason::Limit | Reason::Unavailable).then_some(2)
    }
}
