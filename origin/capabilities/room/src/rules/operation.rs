//! What clients and operators ask of a room.

use headwater_sale::{Bid, Command};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{LotTerms, SaleAction};
use crate::entry::Hash;

/// A request to change a room.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Operation {
    /// The stream's name.
    pub room: String,
    /// Who asks; empty for the operator.
    pub subject: String,
    /// With room and subject, identifies a repeat.
    pub id: String,
    /// What is asked.
    pub action: Action,
}

impl Operation {
    pub(crate) fn needs_newest_rules(&self) -> bool {
        matches!(self.action, Action::PutCountedPoll { .. } | Action::PollResult { .. })
            || self.action.of_sale().is_some_and(SaleAction::needs_newest_rules)
    }

    /// Whether bids go before it: it is a vote, or tells a sale of a listener's token.
    pub(crate) fn can_wait(&self) -> bool {
        let command = self.action.of_sale().and_then(SaleAction::command);
        matches!(self.action, Action::Vote { .. })
            || !self.subject.is_empty() && matches!(command, Some(Command::Register { .. }))
    }

    /// A sale's operation as rooms without a sale, and older origins, know it.
    pub(crate) fn as_plain(&self) -> Option<Self> {
        let action = self.action.of_sale()?.plain()?;
        Some(Self {
            room: self.room.clone(),
            subject: self.subject.clone(),
            id: self.id.clone(),
            action,
        })
    }
}

/// What an [`Operation`] asks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the fields are those of the API")]
pub enum Action {
    Bid {
        lot: String,
        amount: u64,
        shown: Option<u64>,
    },
    Vote {
        poll: String,
        choice: Choice,
    },
    PutLot {
        lot: String,
        terms: LotTerms,
    },
    CloseLot {
        lot: String,
    },
    PutPoll {
        poll: String,
        question: String,
        choices: Vec<String>,
    },
    ClosePoll {
        poll: String,
    },
    Ban {
        subject: String,
        banned: bool,
    },
    SlowMode {
        interval_ms: u64,
    },
    ShowProduct {
        product: Option<Product>,
    },
    #[doc(hidden)]
    Sale(Box<SaleAction>),
    /// Like [`Self::PutPoll`], for a poll whose votes are not logged.
    PutCountedPoll {
        poll: String,
        question: String,
        choices: Vec<String>,
    },
    /// Closes a counted poll. Its host makes it of a [`Self::ClosePoll`].
    #[doc(hidden)]
    PollResult {
        poll: String,
        term: u64,
        votes: Vec<u64>,
    },
}

impl Action {
    pub(crate) fn of_sale(&self) -> Option<&SaleAction> {
        match self {
            Self::Sale(action) => Some(action),
            _ => None,
        }
    }

    /// A bid or a maximum in the form that sales added.
    pub(super) fn sale_bid(&self) -> Option<&Bid> {
        self.of_sale()?.bid()
    }

    /// The lot of a bid, of new terms or of a closing, in the form that plain lots have.
    pub(crate) fn plain_lot(&self) -> Option<&str> {
        match self {
            Self::Bid { lot, .. } | Self::PutLot { lot, .. } | Self::CloseLot { lot } => Some(lot),
            _ => None,
        }
    }

    /// Whether it closes a lot or a poll.
    pub(crate) fn is_closing(&self) -> bool {
        match self {
            Self::CloseLot { .. } | Self::ClosePoll { .. } | Self::PollResult { .. } => true,
            Self::Sale(action) => action.closes_a_lot(),
            _ => false,
        }
    }

    /// The same for a repeat. A bid's `shown` may differ, since each node caps it.
    pub(super) fn fingerprint(&self) -> u64 {
        let hash = match self {
            Self::Bid { lot, amount, .. } => Hash::key(&["bid", lot, &amount.to_string()]),
            Self::Vote { poll, choice: Choice::Index(index) } => {
                Hash::key(&["vote", poll, &index.to_string()])
            }
            Self::Vote { poll, choice: Choice::Text(text) } => Hash::key(&["vote", poll, text]),
            Self::Sale(action) => return action.fingerprint(),
            // The node makes the operator's ids.
            _ => 0,
        };
        hash as u64
    }
}

/// One of a poll's choices.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Choice {
    /// From 0.
    Index(u64),
    /// Its text.
    Text(String),
}

impl Choice {
    /// Whether it means the choice with this index and text.
    pub(crate) fn is(&self, index: usize, text: &str) -> bool {
        match self {
            Self::Index(chosen) => *chosen == index as u64,
            Self::Text(chosen) => chosen == text,
        }
    }
}

/// Something for sale, which pages show beside the video.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Product {
    /// Its name.
    pub title: String,
    /// In minor units.
    pub price: Option<u64>,
    /// A code such as `EUR`.
    pub currency: Option<String>,
    /// Where to buy it.
    pub url: Option<String>,
    /// The URL of its image.
    pub image: Option<String>,
}
