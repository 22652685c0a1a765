//! What bidders, clerks and the clock ask of a sale. Add variants only at the end.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{NextSale, Terms};
use crate::catalogue::{Changes, Listing};

/// Stands for a bidder on the floor whose paddle the clerk has not named.
pub(crate) const FLOOR: &str = "floor";

/// Where a bid comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "BidSource")]
#[serde(rename_all = "lowercase")]
pub(crate) enum Source {
    Online,
    Floor,
    Phone,
    /// The house bids it for a maximum.
    Max,
}

impl Source {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Online => "online",
            Self::Floor => "floor",
            Self::Phone => "phone",
            Self::Max => "max",
        }
    }
}

/// What a bidder's token says besides the paddle. Only clerks see it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Identity {
    /// The token's `sub`, unless that is the paddle.
    pub(crate) subject: Option<String>,
    pub(crate) name: Option<String>,
    pub(crate) limit: Option<u64>,
    /// The token's `iat`. One without it is older than one with it.
    pub(crate) issued: Option<u64>,
}

impl Identity {
    pub(crate) fn says_the_same_as(&self, other: &Self) -> bool {
        (&self.subject, &self.name, self.limit) == (&other.subject, &other.name, other.limit)
    }
}

/// A bidder's name and limit.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub(crate) struct Particulars {
    pub(crate) name: Option<String>,
    /// In minor units.
    pub(crate) bid_limit: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Bid {
    pub(crate) id: String,
    pub(crate) lot: String,
    pub(crate) paddle: String,
    /// `None` is the lot's minimum.
    pub(crate) amount: Option<u64>,
    /// [`Source::Max`] leaves a maximum.
    pub(crate) source: Source,
    pub(crate) shown: Option<u64>,
    /// The currency that the bidder means.
    pub(crate) currency: Option<String>,
    /// `None` keeps what is known of the paddle.
    pub(crate) identity: Option<Identity>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Command {
    Terms(Terms),
    /// With `updates`, a waiting lot of the same name is replaced.
    List {
        lots: Vec<Listing>,
        updates: bool,
    },
    /// What a token says of its bidder.
    Register {
        paddle: String,
        identity: Identity,
    },
    Bid(Bid),
    Lot(String, LotCommand),
    /// One lot of a `List`, as its entry has it.
    ListAt(Listing, usize),
    /// What a clerk says of a bidder.
    Enter {
        paddle: String,
        particulars: Particulars,
    },
    Next(NextSale),
}

impl Command {
    /// The paddle that it names, if a clerk sends it.
    pub(super) fn typed_paddle(&mut self) -> Option<&mut String> {
        match self {
            Self::Bid(Bid { paddle, .. }) | Self::Enter { paddle, .. } => Some(paddle),
            Self::Lot(
                _,
                LotCommand::Close { buyer, .. } | LotCommand::Edit(Changes { buyer, .. }),
            ) => buyer.as_mut(),
            _ => None,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum LotCommand {
    Edit(Changes),
    Open,
    Ask(u64),
    Warn,
    /// `seen` is the leading bid as the clerk knows it.
    Close {
        seen: Option<u64>,
        buyer: Option<String>,
    },
    /// `seen` is checked if it is given; 0 stands for no bid.
    Pass {
        seen: Option<u64>,
    },
    Reopen,
    Withdraw,
    Retract(u64),
    /// Its `opens_at` has come.
    Start,
    /// Its `closes_at` has come.
    End,
    /// An outage moves its end.
    Extend(u64),
    /// A restored cluster takes its end away.
    Suspend,
}

impl LotCommand {
    /// The `action` of its entry.
    pub(super) fn name(&self) -> &'static str {
        match self {
            Self::Edit(_) => "edit",
            Self::Open => "open",
            Self::Ask(_) => "ask",
            Self::Warn => "warn",
            Self::Close { .. } => "close",
            Self::Pass { .. } => "pass",
            Self::Reopen => "reopen",
            Self::Withdraw => "withdraw",
            Self::Retract(_) => "retract",
            Self::Start => "start",
            Self::End => "end",
            Self::Extend(_) => "extend",
            Self::Suspend => "suspend",
        }
    }
}
