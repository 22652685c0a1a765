//! The members of a sale's entries. Old logs are replayed and compared, so these never change.
//!
//! With its private members, an entry says all that is needed to repeat its command.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::{
    Bid, Identity, Increments, LotCommand, LotOutcome, LotState, Particulars, PremiumBand, SaleLot,
    Source, Terms,
};
use crate::catalogue::Listing;

/// The public members of an entry, by its `action`.
#[derive(Debug, Serialize, Deserialize)]
#[serde(tag = "action", rename_all = "kebab-case")]
pub(super) enum Entry {
    Terms(TermsEntry),
    /// It has all the terms, so that a sale can be replayed without those before it.
    Next {
        sale: u32,
        #[serde(flatten)]
        terms: TermsEntry,
    },
    /// Private: a [`Reserve`], if the lot has one.
    List(ListingEntry),
    /// Private: a [`Registration`].
    Register,
    /// Private: an [`EnteredBidder`].
    Enter,
    /// Private: a [`PrivateMaximum`].
    MaxBid,
    Bid(BidEntry),
    /// The house's bid for a maximum. It follows the entry that has caused it.
    Answer(AnswerEntry),
    Retract(Retraction),
    /// Private: a [`Reserve`], if an edit names it.
    #[serde(untagged)]
    Lot(Box<LotEntry>),
}

impl Entry {
    pub(super) fn kind(&self) -> &'static str {
        match self {
            Self::Terms(_) | Self::Next { .. } => "sale",
            Self::List(_) => "listing",
            Self::Register | Self::Enter => "bidder",
            Self::MaxBid => "max-bid",
            Self::Bid(_) | Self::Answer(_) => "bid",
            Self::Retract(_) => "retraction",
            Self::Lot(_) => "lot",
        }
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct TermsEntry {
    title: Option<String>,
    currency: String,
    increments: Increments,
    extend_by: u64,
    premium: Vec<PremiumEntry>,
}

#[derive(Debug, Serialize, Deserialize)]
struct PremiumEntry {
    from: u64,
    percent: Value,
}

impl TermsEntry {
    pub(super) fn of(terms: &Terms) -> Self {
        let band = |band: &PremiumBand| PremiumEntry { from: band.from, percent: band.percent() };
        Self {
            title: terms.title.clone(),
            currency: terms.currency.clone(),
            increments: terms.increments.clone(),
            extend_by: terms.extend_by_ms,
            premium: terms.premium.iter().map(band).collect(),
        }
    }

    /// `None` if a premium is no percentage.
    pub(super) fn into_terms(self) -> Option<Terms> {
        let band = |band: &PremiumEntry| PremiumBand::new(band.from, band.percent.as_f64()?);
        Some(Terms {
            premium: self.premium.iter().map(band).collect::<Option<_>>()?,
            title: self.title,
            currency: self.currency,
            increments: self.increments,
            extend_by_ms: self.extend_by,
        })
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct ListingEntry {
    pub(super) position: usize,
    lot: String,
    title: String,
    description: Option<String>,
    image: Option<String>,
    estimate_low: Option<u64>,
    estimate_high: Option<u64>,
    start: Option<u64>,
    opens_at: Option<u64>,
    closes_at: Option<u64>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    images: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    condition: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    quantity: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    unit: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    extend_group: Option<String>,
}

impl ListingEntry {
    pub(super) fn of(listing: Listing, position: usize) -> Self {
        Self {
            position,
            lot: listing.lot,
            title: listing.title,
            description: listing.description,
            image: listing.image,
            estimate_low: listing.estimate_low,
            estimate_high: listing.estimate_high,
            start: listing.start,
            opens_at: listing.opens_at,
            closes_at: listing.closes_at,
            images: listing.images,
            condition: listing.condition,
            quantity: listing.quantity,
            unit: listing.unit,
            extend_group: listing.extend_group,
        }
    }

    pub(super) fn into_listing(self, reserve: Option<u64>) -> Listing {
        Listing {
            lot: self.lot,
            title: self.title,
            description: self.description,
            image: self.image,
            estimate_low: self.estimate_low,
            estimate_high: self.estimate_high,
            start: self.start,
            reserve,
            opens_at: self.opens_at,
            closes_at: self.closes_at,
            images: self.images,
            condition: self.condition,
            quantity: self.quantity,
            unit: self.unit,
            extend_group: self.extend_group,
        }
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct BidEntry {
    pub(super) id: String,
    /// The paddle.
    pub(super) subject: String,
    pub(super) lot: String,
    pub(super) amount: u64,
    pub(super) source: Source,
    pub(super) shown: Option<u64>,
    /// The lot's end after this bid.
    pub(super) closes_at: Option<u64>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct AnswerEntry {
    pub(super) subject: String,
    pub(super) lot: String,
    pub(super) amount: u64,
    pub(super) source: Source,
    pub(super) closes_at: Option<u64>,
}

/// Bids and maximums are named by the `seq` of their entries.
#[derive(Debug, Serialize, Deserialize)]
#[serde(untagged)]
pub(super) enum Retraction {
    /// Standing bids, and a maximum that goes with them.
    Round { lot: String, bids: Vec<u64>, maximum: Option<u64> },
    /// A maximum that has not bid. Private: a [`LotOfMaximum`].
    Maximum { maximum: u64 },
}

/// The `action` of a [`LotEntry`].
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum LotAction {
    Edit,
    Open,
    Ask,
    Warn,
    Close,
    Pass,
    Reopen,
    Withdraw,
    Retract,
    Start,
    End,
    Extend,
    Suspend,
}

impl LotAction {
    fn of(command: &LotCommand) -> Self {
        match command {
            LotCommand::Edit(_) => Self::Edit,
            LotCommand::Open => Self::Open,
            LotCommand::Ask(_) => Self::Ask,
            LotCommand::Warn => Self::Warn,
            LotCommand::Close { .. } => Self::Close,
            LotCommand::Pass { .. } => Self::Pass,
            LotCommand::Reopen => Self::Reopen,
            LotCommand::Withdraw => Self::Withdraw,
            LotCommand::Retract(_) => Self::Retract,
            LotCommand::Start => Self::Start,
            LotCommand::End => Self::End,
            LotCommand::Extend(_) => Self::Extend,
            LotCommand::Suspend => Self::Suspend,
        }
    }
}

/// A lot as a command has left it, before the house answers. Its members mean what those of a
/// [`SaleLotView`](super::SaleLotView) do. It never gains one when that does.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct LotEntry {
    pub(super) action: LotAction,
    sale: u32,
    pub(super) lot: String,
    title: String,
    currency: String,
    state: LotState,
    outcome: Option<LotOutcome>,
    opens_at: Option<u64>,
    pub(super) closes_at: Option<u64>,
    start: u64,
    price: u64,
    pub(super) leader: Option<String>,
    source: Option<Source>,
    pub(super) bid: Option<u64>,
    bids: u64,
    pub(super) minimum: u64,
    reserve_met: bool,
    warning: bool,
    premium: Option<u64>,
    /// What an edit names, without the reserve.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) changes: Option<Map<String, Value>>,
}

impl LotEntry {
    pub(super) fn of(command: &LotCommand, lot: &SaleLot, terms: &Terms) -> Self {
        let view = lot.view(terms);
        Self {
            action: LotAction::of(command),
            sale: lot.sale,
            lot: view.lot,
            title: view.title,
            currency: view.currency,
            state: view.state,
            outcome: view.outcome,
            opens_at: view.opens_at,
            closes_at: view.closes_at,
            start: view.start,
            price: view.price,
            leader: view.leader,
            source: view.source,
            bid: view.bid,
            bids: view.bids,
            minimum: view.minimum,
            reserve_met: view.reserve_met,
            warning: view.warning,
            premium: view.premium,
            changes: None,
        }
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Reserve {
    /// Null if an edit clears it.
    pub(super) reserve: Option<u64>,
}

/// What a token says of its bidder.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Registration {
    pub(super) paddle: String,
    #[serde(flatten)]
    pub(super) identity: Identity,
}

/// What a clerk says of a bidder.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct EnteredBidder {
    pub(super) paddle: String,
    #[serde(flatten)]
    pub(super) particulars: Particulars,
}

/// The private members of a maximum's entry, which its bidder also gets in the receipt.
#[derive(Debug, Serialize, Deserialize)]
pub struct PrivateMaximum {
    pub(super) id: String,
    pub(super) lot: String,
    /// The paddle.
    pub(super) subject: String,
    pub(super) amount: u64,
}

impl PrivateMaximum {
    /// `amount` is the one that counts, after rounding.
    #[must_use]
    pub fn of(bid: &Bid, amount: u64) -> Self {
        Self { id: bid.id.clone(), lot: bid.lot.clone(), subject: bid.paddle.clone(), amount }
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct LotOfMaximum {
    pub(super) lot: String,
}
