//! The members of a sale's entries. Old logs are replayed and compared, so these never change.
//! A member is added only for what no earlier command could say, and is left out otherwise.
//!
//! With its private members, an entry says all that is needed to repeat its command.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::cost::Cost;
use super::{
    Bid, Cancellation, Identity, Increments, LotCommand, LotOutcome, LotState, Notice, Particulars,
    PremiumBand, Rate, Rules, SaleLot, Source, Terms,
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
    /// The sale moves to these rules, with the command whose entries follow.
    Rules {
        rules: u32,
    },
    Notice(Notice),
    /// The bid that takes the retracted one's place follows.
    Replace(Replacement),
    /// Private: a [`PrivateCancellation`].
    CancelMax {
        maximum: u64,
    },
    /// Private: a [`Reserve`], if an edit names it.
    #[serde(untagged)]
    Lot(Box<LotEntry>),
}

impl Entry {
    pub(super) fn kind(&self) -> &'static str {
        match self {
            Self::Terms(_) | Self::Next { .. } | Self::Rules { .. } => "sale",
            Self::Notice(_) => "notice",
            Self::List(_) => "listing",
            Self::Register | Self::Enter => "bidder",
            Self::MaxBid => "max-bid",
            Self::Bid(_) | Self::Answer(_) => "bid",
            Self::Retract(_) | Self::Replace(_) | Self::CancelMax { .. } => "retraction",
            Self::Lot(_) => "lot",
        }
    }

    /// The rules that it names.
    pub(super) fn rules(&self) -> Option<u32> {
        match self {
            Self::Terms(terms) | Self::Next { terms, .. } => terms.rules,
            Self::Rules { rules } => Some(*rules),
            _ => None,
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
    #[serde(skip_serializing_if = "Option::is_none")]
    rules: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    premium_tax: Option<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    online_fee: Option<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    start_percent: Option<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    conditions: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    logo: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    time_zone: Option<String>,
}

#[derive(Debug, Serialize, Deserialize)]
struct PremiumEntry {
    from: u64,
    percent: Value,
}

impl TermsEntry {
    pub(super) fn of(terms: &Terms, rules: Rules) -> Self {
        let band = |band: &PremiumBand| PremiumEntry { from: band.from, percent: band.percent() };
        Self {
            title: terms.title.clone(),
            currency: terms.currency.clone(),
            increments: terms.increments.clone(),
            extend_by: terms.extend_by_ms,
            premium: terms.premium.iter().map(band).collect(),
            rules: rules.in_entry(),
            premium_tax: terms.premium_tax.map(Rate::percent),
            online_fee: terms.online_fee.map(Rate::percent),
            start_percent: terms.start_percent.map(Rate::percent),
            conditions: terms.conditions.clone(),
            logo: terms.logo.clone(),
            time_zone: terms.time_zone.clone(),
        }
    }

    /// `None` if a rate is no percentage.
    pub(super) fn into_terms(self) -> Option<Terms> {
        let band = |band: &PremiumEntry| PremiumBand::new(band.from, band.percent.as_f64()?);
        let rate = |percent: Option<Value>| match percent {
            Some(percent) => Rate::from_percent(percent.as_f64()?).map(Some),
            None => Some(None),
        };
        Some(Terms {
            premium: self.premium.iter().map(band).collect::<Option<_>>()?,
            title: self.title,
            currency: self.currency,
            increments: self.increments,
            extend_by_ms: self.extend_by,
            premium_tax: rate(self.premium_tax)?,
            online_fee: rate(self.online_fee)?,
            start_percent: rate(self.start_percent)?,
            conditions: self.conditions,
            logo: self.logo,
            time_zone: self.time_zone,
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

/// An internet bid is retracted for the room. The last three members are those of the room's bid.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Replacement {
    pub(super) lot: String,
    pub(super) bids: [u64; 1],
    pub(super) id: String,
    pub(super) subject: String,
    pub(super) source: Source,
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
    Step,
    Wait,
    Countdown,
}

impl LotAction {
    fn of(command: &LotCommand) -> Self {
        match command {
            LotCommand::Edit(_) => Self::Edit,
            LotCommand::Open => Self::Open,
            LotCommand::Ask(_) => Self::Ask,
            LotCommand::Warn => Self::Warn,
            LotCommand::Close { .. } | LotCommand::SellBelowReserve { .. } => Self::Close,
            LotCommand::Pass { .. } => Self::Pass,
            LotCommand::Reopen => Self::Reopen,
            LotCommand::Withdraw => Self::Withdraw,
            LotCommand::Retract(_) => Self::Retract,
            LotCommand::Start => Self::Start,
            LotCommand::End => Self::End,
            LotCommand::Extend(_) => Self::Extend,
            LotCommand::Suspend => Self::Suspend,
            LotCommand::Step { .. } => Self::Step,
            LotCommand::Wait => Self::Wait,
            LotCommand::Countdown(_) => Self::Countdown,
        }
    }
}

/// A lot as a command has left it, before the house answers. Its members mean what those of a
/// [`SaleLotView`](super::SaleLotView) do. It does not gain one when that does.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct LotEntry {
    pub(super) action: LotAction,
    sale: u32,
    pub(super) lot: String,
    title: String,
    currency: String,
    state: LotState,
    pub(super) outcome: Option<LotOutcome>,
    opens_at: Option<u64>,
    pub(super) closes_at: Option<u64>,
    start: u64,
    price: u64,
    pub(super) leader: Option<String>,
    source: Option<Source>,
    pub(super) bid: Option<u64>,
    bids: u64,
    pub(super) minimum: u64,
    pub(super) reserve_met: bool,
    warning: bool,
    premium: Option<u64>,
    /// What an edit names, without the reserve.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) changes: Option<Map<String, Value>>,
    /// With the action `step`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) ask: Option<u64>,
    /// With the action `step`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) step: Option<u64>,
    /// Of a countdown.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) duration: Option<u64>,
    /// On a sold lot, as are the members below. A webhook gets them.
    #[serde(skip_serializing_if = "Option::is_none")]
    hammer: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    fee: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    tax: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    total: Option<u64>,
}

impl LotEntry {
    pub(super) fn of(command: &LotCommand, lot: &SaleLot, terms: &Terms, rules: Rules) -> Self {
        let view = lot.view(terms);
        // In entries of the first rules, a buyer pays the price and the premium.
        let is_more = |cost: &Cost| cost.total != view.price.saturating_add(cost.premium);
        let cost = lot.cost().filter(|cost| rules != Rules::First || is_more(cost));
        let (ask, step, duration) = match command {
            LotCommand::Step { ask, step } => (*ask, *step, None),
            LotCommand::Countdown(duration) => (None, None, Some(*duration)),
            _ => (None, None, None),
        };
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
            ask,
            step,
            duration,
            hammer: cost.map(|cost| cost.hammer),
            fee: cost.map(|cost| cost.fee),
            tax: cost.map(|cost| cost.tax),
            total: cost.map(|cost| cost.total),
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
    /// `amount` is the one that counts: the first rules round it.
    #[must_use]
    pub fn of(bid: &Bid, amount: u64) -> Self {
        Self { id: bid.id.clone(), lot: bid.lot.clone(), subject: bid.paddle.clone(), amount }
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct LotOfMaximum {
    pub(super) lot: String,
}

/// The private members of a cancellation's entry, which its bidder also gets in the receipt.
#[derive(Debug, Serialize, Deserialize)]
pub struct PrivateCancellation {
    pub(super) id: String,
    pub(super) lot: String,
    /// The paddle.
    pub(super) subject: String,
}

impl PrivateCancellation {
    #[must_use]
    pub fn of(Cancellation { id, lot, paddle, .. }: &Cancellation) -> Self {
        Self { id: id.clone(), lot: lot.clone(), subject: paddle.clone() }
    }
}
