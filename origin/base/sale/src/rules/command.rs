//! What bidders, clerks and the clock ask of a sale.
//!
//! The Raft log stores variants and fields by position. So add variants only at the end, and no field.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{NextSale, Notice, Terms};
use crate::catalogue::{Changes, Listing};

/// Stands for a bidder on the floor whose paddle the clerk has not named.
pub const FLOOR: &str = "floor";

/// Where a bid comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "BidSource")]
#[serde(rename_all = "lowercase")]
pub enum Source {
    Online,
    Floor,
    Phone,
    /// The house bids it for a maximum.
    Max,
}

impl Source {
    pub fn name(self) -> &'static str {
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
pub struct Identity {
    /// The token's `sub`, unless that is the paddle.
    pub subject: Option<String>,
    pub name: Option<String>,
    pub limit: Option<u64>,
    /// The token's `iat`. One without it is older than one with it.
    pub issued: Option<u64>,
}

impl Identity {
    pub fn says_the_same_as(&self, other: &Self) -> bool {
        (&self.subject, &self.name, self.limit) == (&other.subject, &other.name, other.limit)
    }
}

/// A bidder's name and limit.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Particulars {
    pub name: Option<String>,
    /// In minor units.
    pub bid_limit: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bid {
    pub id: String,
    pub lot: String,
    pub paddle: String,
    /// `None` is the lot's minimum.
    pub amount: Option<u64>,
    /// [`Source::Max`] leaves a maximum.
    pub source: Source,
    pub shown: Option<u64>,
    /// The currency that the bidder means.
    pub currency: Option<String>,
    /// `None` keeps what is known of the paddle.
    pub identity: Option<Identity>,
}

/// A bidder takes a maximum back.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cancellation {
    pub id: String,
    pub lot: String,
    pub paddle: String,
    /// What the bidder's token says.
    pub identity: Option<Identity>,
}

/// A maximum that a clerk leaves for a bidder.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Commission {
    pub paddle: String,
    pub lot: String,
    pub amount: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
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
    ListAt(Box<Listing>, usize),
    /// What a clerk says of a bidder.
    Enter {
        paddle: String,
        particulars: Particulars,
    },
    Next(NextSale),
    /// `bid` gets the amount of the leading internet bid, entry `seq`, which is retracted.
    Replace {
        seq: u64,
        bid: Bid,
    },
    Notice(Notice),
    CancelMaximum(Cancellation),
    /// Each row has a paddle.
    EnterAll(Vec<(String, Particulars)>),
    LeaveAll(Vec<Commission>),
    /// The move to the newest rules, as its entry has it.
    AdoptRules,
}

impl Command {
    /// Whether it is newer than the first release with sales, whose nodes cannot read it.
    #[must_use]
    pub fn is_of_newest_rules(&self) -> bool {
        use LotCommand::{Countdown, SellBelowReserve, Step, Wait};
        match self {
            Self::Lot(_, command) => {
                matches!(command, Step { .. } | SellBelowReserve { .. } | Wait | Countdown(_))
            }
            Self::Terms(_)
            | Self::List { .. }
            | Self::Register { .. }
            | Self::Bid(_)
            | Self::ListAt(..)
            | Self::Enter { .. }
            | Self::Next(_) => false,
            _ => true,
        }
    }

    /// The paddle that it names, if a clerk sends it.
    pub(super) fn typed_paddle(&mut self) -> Option<&mut String> {
        match self {
            Self::Bid(Bid { paddle, .. }) | Self::Enter { paddle, .. } => Some(paddle),
            Self::Replace { bid, .. } => Some(&mut bid.paddle),
            Self::Lot(_, LotCommand::Close { buyer, .. }) => buyer.as_mut(),
            Self::Lot(_, LotCommand::SellBelowReserve { buyer, .. }) => buyer.as_mut(),
            Self::Lot(_, LotCommand::Edit(changes)) => changes.buyer.as_mut(),
            _ => None,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LotCommand {
    Edit(Box<Changes>),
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
    /// An outage, a pause or a bid in its group moves its end.
    Extend(u64),
    /// A restored cluster takes its end away.
    Suspend,
    /// `step` replaces the table for the rest of the lot; `None` ends that.
    Step {
        ask: Option<u64>,
        step: Option<u64>,
    },
    /// Like `Close`, whatever the reserve is.
    SellBelowReserve {
        seen: Option<u64>,
        buyer: Option<String>,
    },
    /// It was opened by mistake.
    Wait,
    /// It closes this many milliseconds from now, or after its last bid.
    Countdown(u64),
}

impl LotCommand {
    /// Whether it ends the bidding, which is unfair while nobody can bid.
    pub(super) fn ends_bidding(&self) -> bool {
        use LotCommand::{Close, Countdown, End, SellBelowReserve};
        matches!(self, Close { .. } | SellBelowReserve { .. } | Countdown(_) | End)
    }
}
