//! Why a command is refused. No refusal depends on another bidder's secret.
//!
//! All receipts of a room share one encoding, so its polls and plain lots use [`Refusal`] too.

use serde::{Deserialize, Serialize};

/// Why an operation changed nothing. Receipts store it, so add variants only at the end.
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
    #[error("the limit of rooms, unclosed lots, bidders, voters or bans is reached")]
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

/// Why an operation changed nothing in a sale.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the messages say it")]
pub enum SaleRefusal {
    #[error("the amount is not on the table of increments: bid {below} or {above}")]
    OffStep { below: u64, above: u64 },
    #[error("this bidder is already leading")]
    AlreadyLeading,
    #[error("won lots, leading bids and maximums would add up to more than the bidder's limit")]
    OverLimit,
    #[error("the lot is sold in another currency")]
    OtherCurrency,
    #[error("the currency cannot change once there are bids")]
    CurrencyInUse,
    #[error("the room has no sale terms: set them with PUT sale")]
    NoSale,
    #[error("the room has sale terms: add lots with POST lots, and change them with PATCH")]
    HasSale,
    #[error("the room already has a lot of this name")]
    LotExists { index: u32 },
    #[error("the lot's closes_at has passed")]
    LotEnded { index: u32 },
    #[error("a sale has 5,000 lots at most: put the rest into the next sale")]
    TooManyLots,
    #[error("a part of the catalogue was lost on its way: send it again")]
    UploadLost,
    #[error("`seq` does not name the leading bid: look at the lot again")]
    UnseenBid,
    #[error("only the newest standing bid, or a maximum that has not bid, can be retracted")]
    NotRetractable,
    #[error("the lot is closed; a clerk can reopen it")]
    LotClosed,
    #[error("the lot is not closed")]
    NotClosed,
    #[error("only a sold lot has a `buyer`")]
    NotSold,
    #[error("`subject` names a buyer on the floor, and the leading bid is not from there")]
    NotFromFloor,
    #[error(
        "`start` stays once a lot has bids, `opens_at` once it is open, and `closes_at` once it is closed"
    )]
    Fixed,
    #[error("estimate_low must not be above estimate_high")]
    Estimates,
    #[error("the paddle \"floor\" stands for unnamed bidders in the saleroom: use another")]
    ReservedPaddle,
    #[error("the lot's time has not come")]
    NotDue,
    #[error("that sale has ended already: look at the room's sale again")]
    OtherSale,
    #[error("this sale has no lots yet: import the catalogue into it")]
    NoLots,
    #[error("a lot is still open: close it before the next sale")]
    LotsOpen,
    #[error("lots are still waiting: sell or withdraw them, or drop them with \"force\": true")]
    LotsWaiting,
    #[error(
        "this paddle belongs to another bidder in this sale: ask the auction house for a new link"
    )]
    PaddleTaken,
    #[error("the sale is paused: wait until the clerk resumes it")]
    Paused,
    #[error("only a leading internet bid can be given to a bidder on the floor or the telephone")]
    NotReplaceable,
    #[error("the lot has bids besides the house's: retract them before it can wait again")]
    HasOwnBids,
    #[error("the lot has opened, so only a clerk can remove a maximum: ask the auction house")]
    NotWaiting,
    #[error("this bidder has no maximum on the lot")]
    NoMaximum,
    #[error(
        "the number of units that a bid pays for stays once a lot has a bid or a maximum: retract those first"
    )]
    UnitsFixed,
    #[error("a lot with a `unit` needs a `quantity`")]
    UnitWithoutQuantity,
    #[error("the amount is too high for the lot's number of units")]
    TooHigh,
}

impl SaleRefusal {
    /// Whether it is newer than the first release with sales, whose nodes cannot read it.
    #[must_use]
    pub fn is_of_newest_rules(self) -> bool {
        matches!(
            self,
            Self::Paused
                | Self::NotReplaceable
                | Self::HasOwnBids
                | Self::NotWaiting
                | Self::NoMaximum
                | Self::UnitsFixed
                | Self::UnitWithoutQuantity
                | Self::TooHigh
        )
    }

    fn reason(self) -> &'static str {
        match self {
            Self::OffStep { .. } => "off-step",
            Self::AlreadyLeading => "already-leading",
            Self::OverLimit => "over-limit",
            Self::OtherCurrency | Self::LotEnded { .. } | Self::Estimates => "invalid",
            Self::UnitWithoutQuantity | Self::TooHigh => "invalid",
            Self::ReservedPaddle | Self::PaddleTaken => "not-allowed",
            Self::NoSale | Self::NoMaximum => "not-found",
            Self::Paused => "paused",
            Self::UnseenBid => "unseen-bid",
            Self::LotClosed => "closed",
            Self::LotExists { .. } => "exists",
            _ => "conflict",
        }
    }
}

impl From<SaleRefusal> for Refusal {
    fn from(refusal: SaleRefusal) -> Self {
        Self::Sale(refusal)
    }
}
