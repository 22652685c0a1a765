//! The answers to recent operations, so that a repeat gets the same one.

use std::collections::{BTreeMap, VecDeque};

use serde::{Deserialize, Serialize};

use super::SaleRefusal;
use crate::entry::Hash;

/// About 7 MB. A bid that is repeated later than this is too low, so it still counts only once.
const RECEIPTS_MAX: usize = 65_536;

/// Why an operation changed nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the messages say it")]
pub enum Refusal {
    #[error("the lowest bid is now {minimum}")]
    TooLow { minimum: u64 },
    #[error("this lot or poll is closed, and stays closed")]
    Closed,
    #[error("it has not opened, or does not exist")]
    NotOpen,
    #[error("this subject is banned from the room")]
    Banned,
    #[error("this subject has already voted")]
    AlreadyVoted,
    #[error("the poll has no such choice")]
    NoSuchChoice,
    #[error("the room has no lot or poll of this name")]
    NotFound,
    #[error(
        "closes_at must be after opens_at and in the future, in milliseconds since 1970 or RFC 3339"
    )]
    InThePast,
    #[error("the poll already has votes: give the new one another name")]
    Begun,
    #[error("the limit of rooms, unclosed lots, voters or bans is reached")]
    Full,
    #[error("this id was used for another message: give each a new one")]
    IdReused,
    #[error(transparent)]
    Sale(SaleRefusal),
}

impl Refusal {
    /// The `reason` of a receipt.
    #[must_use]
    pub fn reason(self) -> &'static str {
        match self {
            Self::TooLow { .. } => "too-low",
            Self::Closed => "closed",
            Self::NotOpen => "not-open",
            Self::Banned => "not-allowed",
            Self::AlreadyVoted | Self::Begun => "already-voted",
            Self::NoSuchChoice | Self::InThePast | Self::IdReused => "invalid",
            Self::NotFound => "not-found",
            Self::Full => "too-many",
            Self::Sale(refusal) => refusal.reason(),
        }
    }
}

/// The `seq` and the hash of the operation's entry, or why it has none.
pub type Outcome = Result<(u64, Hash), Refusal>;

/// The answer to an operation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Receipt {
    /// When it was decided.
    pub time: u64,
    /// The decision.
    pub outcome: Outcome,
    /// A bid's lot and amount, as first sent under its id.
    pub bid: Option<(String, u64)>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Receipts {
    /// Each with the hash of what was asked.
    by_key: BTreeMap<u128, (u64, Receipt)>,
    /// Oldest first.
    keys: VecDeque<u128>,
}

impl Receipts {
    pub(super) fn get(&self, key: u128) -> Option<&(u64, Receipt)> {
        self.by_key.get(&key)
    }

    pub(super) fn oldest_time(&self) -> Option<u64> {
        self.by_key.get(self.keys.front()?).map(|(_, receipt)| receipt.time)
    }

    pub(super) fn insert(&mut self, key: u128, asked: u64, receipt: Receipt) -> Receipt {
        if self.by_key.contains_key(&key) {
            // A deleted room's receipt gives way.
            self.keys.retain(|known| *known != key);
        }
        if self.keys.len() >= RECEIPTS_MAX
            && let Some(oldest) = self.keys.pop_front()
        {
            self.by_key.remove(&oldest);
        }
        self.keys.push_back(key);
        self.by_key.insert(key, (asked, receipt.clone()));
        receipt
    }
}
