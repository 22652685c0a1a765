//! A refusal as clients and other nodes get it: a code and a sentence.

use std::fmt::Display;

use serde::{Deserialize, Serialize};

use crate::rules::Refusal;

/// The codes that a node gives or acts on. The rules have further ones: see [`Refusal::reason`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reason {
    Invalid,
    TooLarge,
    TooLow,
    NotAllowed,
    NotFound,
    TooMany,
    /// Some origin runs a release that cannot do it.
    TooOld,
    InUse,
    Filtered,
    FilterFailed,
    /// The outcome is unknown.
    Unavailable,
}

impl Reason {
    pub(crate) const fn code(self) -> &'static str {
        match self {
            Self::Invalid => "invalid",
            Self::TooLarge => "too-large",
            Self::TooLow => "too-low",
            Self::NotAllowed => "not-allowed",
            Self::NotFound => "not-found",
            Self::TooMany => "too-many",
            Self::TooOld => "too-old",
            Self::InUse => "in-use",
            Self::Filtered => "filtered",
            Self::FilterFailed => "filter-failed",
            Self::Unavailable => "unavailable",
        }
    }
}

/// Why a message had no effect, or may have had none.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{detail}")]
pub struct Refused {
    /// A stable code.
    pub reason: String,
    /// The cause, in words.
    pub detail: String,
}

impl Refused {
    /// The `reason` if the outcome is unknown, so that the message should be repeated.
    pub const UNAVAILABLE: &str = Reason::Unavailable.code();

    /// A refusal.
    pub fn new(reason: &str, detail: impl Into<String>) -> Self {
        Self { reason: reason.to_owned(), detail: detail.into() }
    }

    pub(crate) fn because(reason: Reason, detail: impl Into<String>) -> Self {
        Self::new(reason.code(), detail)
    }

    /// A message or request that makes no sense.
    pub fn invalid(detail: impl Into<String>) -> Self {
        Self::because(Reason::Invalid, detail)
    }

    /// A change that may or may not have been made.
    pub(crate) fn unavailable(cause: impl Display) -> Self {
        let detail = format!("the outcome is unknown ({cause}): send it again, with the same id");
        Self::because(Reason::Unavailable, detail)
    }

    /// A read that has failed.
    pub(crate) fn unreadable(cause: impl Display) -> Self {
        Self::because(Reason::Unavailable, cause.to_string())
    }

    pub(crate) fn is(&self, reason: Reason) -> bool {
        self.reason == reason.code()
    }
}

impl From<Refusal> for Refused {
    fn from(refusal: Refusal) -> Self {
        Self::new(refusal.reason(), refusal.to_string())
    }
}

/// A refusal that may name a time to wait.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Declined {
    pub(crate) refused: Refused,
    pub(crate) wait: Option<Wait>,
}

/// Why a writer has to wait, and for how many milliseconds.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) enum Wait {
    SlowMode(u64),
    ChatRate(u64),
}

impl Declined {
    pub(crate) fn retry_after(&self) -> Option<u64> {
        self.wait.map(|(Wait::SlowMode(wait_ms) | Wait::ChatRate(wait_ms))| wait_ms)
    }
}

impl From<Refused> for Declined {
    fn from(refused: Refused) -> Self {
        Self { refused, wait: None }
    }
}

impl From<Declined> for Refused {
    fn from(declined: Declined) -> Self {
        declined.refused
    }
}
