//! What everybody, one bidder and the clerks each see of a sale.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::bidding::StandingBid;
use super::{Band, Channel, LotOutcome, Notice, Rate, Sale, SaleLot, Source, Terms};
use crate::LotState;
use crate::catalogue::{Listing, decimals};

const BOOK_MAXIMUMS_MAX: usize = 50;
const BOOK_BIDS_MAX: usize = 20;

/// A sale's terms. Amounts are in minor units.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Sale")]
pub struct SaleView {
    #[schemars(extend("const" = "sale"))]
    kind: String,
    /// Its number in the room, from 1.
    pub sale: u32,
    title: Option<String>,
    pub currency: String,
    /// The digits of its minor unit.
    decimals: u32,
    increments: Vec<Band>,
    /// Milliseconds that a late bid on a timed lot leaves for an answer.
    extend_by: u64,
    premium: Vec<PremiumView>,
    /// The lot that is being sold, or was last.
    pub current: Option<String>,
    /// The number of lots.
    lots: usize,
    /// Changes when lots are imported or the terms are set.
    catalogue: u64,
    /// When the room got its first terms. Earlier receipts are not a sale's.
    began_at: u64,
    /// Entries before this one are not this sale's.
    first_seq: u64,
    /// The version of the rules by which it runs.
    #[serde(default = "first_rules")]
    rules: u32,
    /// `usual` or `2-5-8`, if `increments` are a ready table.
    table: Option<String>,
    /// Per cent of the premium and the online fee.
    #[schemars(with = "Option<f64>")]
    premium_tax: Option<Value>,
    /// Per cent of the hammer price, if the buyer's own online bid or maximum wins.
    #[schemars(with = "Option<f64>")]
    online_fee: Option<Value>,
    /// Per cent of the low estimate, for lots without a start of their own.
    #[schemars(with = "Option<f64>")]
    start_percent: Option<Value>,
    /// The address of the conditions of sale.
    conditions: Option<String>,
    logo: Option<String>,
    /// Of the times in a catalogue file.
    time_zone: Option<String>,
    /// What the clerk tells everybody.
    notice: Option<Notice>,
}

/// An older origin does not name them.
fn first_rules() -> u32 {
    1
}

/// The buyer's premium on the part of a hammer price from this amount on.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Premium")]
struct PremiumView {
    from: u64,
    #[schemars(with = "f64")]
    percent: Value,
}

/// A lot of a sale. Amounts are in minor units, and times in milliseconds since 1970.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "SaleLot")]
pub struct SaleLotView {
    #[schemars(extend("const" = "lot"))]
    kind: String,
    /// The number of its sale.
    sale: u32,
    pub lot: String,
    pub title: String,
    description: Option<String>,
    image: Option<String>,
    /// All photos. The first is `image`.
    #[serde(default)]
    images: Vec<String>,
    /// The condition report.
    condition: Option<String>,
    /// The number of items. Without `unit` it only describes the lot.
    pub quantity: Option<u32>,
    /// If it is set, bids, estimates and the reserve are for one such unit of `quantity`.
    pub unit: Option<String>,
    /// A late bid extends all timed lots with the same name here.
    extend_group: Option<String>,
    estimate_low: Option<u64>,
    pub estimate_high: Option<u64>,
    pub currency: String,
    pub state: LotState,
    pub outcome: Option<LotOutcome>,
    pub opens_at: Option<u64>,
    pub closes_at: Option<u64>,
    extend_by: u64,
    pub start: u64,
    /// The highest standing bid, or else `start`.
    pub price: u64,
    /// A paddle, or `floor`. Null without bids, and once the lot has closed unsold.
    pub leader: Option<String>,
    /// Of the leader's bid.
    pub source: Option<Source>,
    /// The `seq` of the highest standing bid.
    pub bid: Option<u64>,
    /// The number of standing bids.
    pub bids: u64,
    /// The least next bid.
    pub minimum: u64,
    /// The step above `minimum`.
    increment: u64,
    /// Also true without a reserve.
    pub reserve_met: bool,
    /// The clerk has given fair warning.
    pub warning: bool,
    /// The buyer's premium on a sold lot, by the terms at its hammer.
    pub premium: Option<u64>,
    /// The clerk's step, in place of the table: a bid is `minimum` plus a multiple of it.
    step: Option<u64>,
    /// The duration of a running countdown, in milliseconds. Each bid starts it again.
    countdown: Option<u64>,
    /// On a sold lot: the price of all units.
    pub hammer: Option<u64>,
    /// On a sold lot: the online fee.
    pub fee: Option<u64>,
    /// On a sold lot: the tax on the premium and the fee.
    pub tax: Option<u64>,
    /// On a sold lot: all that its buyer pays.
    pub total: Option<u64>,
    /// Of two versions of a lot, the one with the higher number is newer.
    pub revision: u64,
    #[serde(flatten)]
    pub book: Option<Book>,
}

/// What only clerks get of a lot.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Book {
    /// For clerks, as are the members below.
    reserve: Option<u64>,
    /// The leader's.
    pub name: Option<String>,
    /// The strongest 50.
    maximums: Vec<MaximumView>,
    /// The newest 20 standing bids.
    history: Vec<BidView>,
    /// The leader is past its limit, which a correction or a lower limit can bring about.
    over_limit: bool,
    /// The recording from its opening to the hammer.
    pub clip: Option<String>,
    /// It has been open.
    pub was_offered: bool,
    /// Of the leader's bid.
    pub channel: Option<Channel>,
    /// The `sub` of the leader's token.
    pub customer: Option<String>,
    /// On a lot that was sold or left unsold: the paddle with the best bid that did not win.
    pub underbidder: Option<String>,
    /// That bid, for all units.
    pub underbid: Option<u64>,
    /// `start` follows from the sale's terms.
    #[serde(default)]
    is_start_derived: bool,
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Maximum")]
struct MaximumView {
    seq: u64,
    subject: String,
    name: Option<String>,
    amount: u64,
    /// The house has bid for it, so it can be retracted only with those bids.
    has_bid: bool,
    /// A retraction of the leading bid removes it too.
    goes_with_bid: bool,
    /// Who has left it.
    channel: Option<Channel>,
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "StandingBid")]
struct BidView {
    seq: u64,
    subject: String,
    amount: u64,
    source: Source,
}

/// What one bidder alone is told about a lot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Standing {
    sale: u32,
    pub lot: String,
    pub leading: bool,
    pub max: Option<u64>,
    pub won: bool,
    /// Neither a bid nor a maximum of the bidder stands any more, so it has not been outbid.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    retracted: bool,
    /// A clerk has left `max`, so no online fee is due for its bids.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    commission: bool,
}

/// Tells the house that another bidder leads. Amounts are for one unit.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outbid {
    sale: u32,
    lot: String,
    paddle: String,
    price: u64,
    minimum: u64,
    currency: String,
}

impl Outbid {
    /// The length of its texts.
    #[must_use]
    pub fn text_bytes(&self) -> usize {
        self.lot.len() + self.paddle.len() + self.currency.len()
    }
}

impl SaleLotView {
    pub fn is_waiting(&self) -> bool {
        self.state == LotState::Waiting
    }

    pub fn has_maximums(&self) -> bool {
        self.book.as_ref().is_some_and(|book| !book.maximums.is_empty())
    }

    /// What a catalogue would have to say for this lot.
    pub fn listing(&self) -> Listing {
        let is_start_derived = self.book.as_ref().is_some_and(|book| book.is_start_derived);
        Listing {
            lot: self.lot.clone(),
            title: self.title.clone(),
            description: self.description.clone(),
            image: self.image.clone(),
            estimate_low: self.estimate_low,
            estimate_high: self.estimate_high,
            start: (!is_start_derived).then_some(self.start),
            reserve: self.book.as_ref().and_then(|book| book.reserve),
            opens_at: self.opens_at,
            closes_at: self.closes_at,
            images: if self.images.len() > 1 { self.images.clone() } else { Vec::new() },
            condition: self.condition.clone(),
            quantity: self.quantity,
            unit: self.unit.clone(),
            extend_group: self.extend_group.clone(),
        }
    }
}

impl SaleLot {
    pub fn view(&self, terms: &Terms) -> SaleLotView {
        let listing = self.listing.clone();
        let prices = self.prices(terms);
        let highest = self.bidding.leading();
        let minimum = self.bidding.minimum(prices);
        let cost = self.cost();
        SaleLotView {
            kind: "lot".to_owned(),
            sale: self.sale,
            lot: listing.lot,
            title: listing.title,
            description: listing.description,
            image: listing.image,
            images: self.listing.photos(),
            condition: listing.condition,
            quantity: listing.quantity,
            unit: listing.unit,
            extend_group: listing.extend_group,
            estimate_low: listing.estimate_low,
            estimate_high: listing.estimate_high,
            currency: terms.currency.clone(),
            state: self.state(),
            outcome: self.outcome,
            opens_at: listing.opens_at,
            closes_at: listing.closes_at,
            extend_by: self.extend_by(terms),
            start: prices.start,
            price: highest.map_or(prices.start, |bid| bid.amount),
            leader: self.leader().map(str::to_owned),
            source: self.winning_bid().map(StandingBid::source_of_buyer),
            bid: highest.map(|bid| bid.seq),
            bids: self.bidding.count,
            minimum,
            increment: prices.step_above(minimum).saturating_sub(minimum),
            reserve_met: self.is_reserve_met(),
            warning: self.warning,
            premium: self.premium,
            step: self.step,
            countdown: self.countdown,
            hammer: cost.map(|cost| cost.hammer),
            fee: cost.map(|cost| cost.fee),
            tax: cost.map(|cost| cost.tax),
            total: cost.map(|cost| cost.total),
            revision: self.revision,
            book: None,
        }
    }

    fn underbid(&self) -> Option<&StandingBid> {
        match self.outcome? {
            LotOutcome::Sold => self.bidding.underbid(),
            LotOutcome::Unsold => self.bidding.leading(),
            LotOutcome::Withdrawn => None,
        }
    }

    pub fn standing_of(&self, paddle: &str) -> Standing {
        let leading = self.leader() == Some(paddle);
        let maximum = self.bidding.maximum_of(paddle);
        Standing {
            sale: self.sale,
            lot: self.listing.lot.clone(),
            leading,
            max: maximum.map(|maximum| maximum.amount),
            won: leading && self.outcome.is_some(),
            retracted: maximum.is_none() && !self.bidding.may_have_bid_of(paddle),
            commission: maximum.is_some_and(|own| own.channel == Some(Channel::Commission)),
        }
    }
}

impl Sale {
    pub fn view(&self) -> SaleView {
        let terms = self.terms.clone();
        let decimals = decimals(&terms.currency);
        let premium = terms.premium.iter();
        let premium = premium.map(|band| PremiumView { from: band.from, percent: band.percent() });
        SaleView {
            kind: "sale".to_owned(),
            sale: self.number(),
            title: terms.title,
            decimals,
            currency: terms.currency,
            table: terms.increments.name(decimals).map(str::to_owned),
            increments: terms.increments.0,
            extend_by: terms.extend_by_ms,
            premium: premium.collect(),
            current: self.current.clone(),
            lots: self.lots.len(),
            catalogue: self.catalogue,
            began_at: self.began_at.unwrap_or(0),
            first_seq: self.first_seq,
            rules: self.rules(),
            premium_tax: terms.premium_tax.map(Rate::percent),
            online_fee: terms.online_fee.map(Rate::percent),
            start_percent: terms.start_percent.map(Rate::percent),
            conditions: terms.conditions,
            logo: terms.logo,
            time_zone: terms.time_zone,
            notice: Some(self.notice()).filter(|notice| *notice != Notice::default()),
        }
    }

    /// A lot with its secrets.
    pub fn view_for_clerk(&self, lot: &SaleLot) -> SaleLotView {
        let name_of = |paddle: &str| self.bidders.get(paddle)?.name().cloned();
        let maximums = lot.bidding.ranking(self.rules, lot.prices(&self.terms));
        let maximums = maximums.into_iter().map(|(paddle, maximum)| MaximumView {
            seq: maximum.seq,
            subject: paddle.clone(),
            name: name_of(paddle),
            amount: maximum.amount,
            has_bid: maximum.first_bid.is_some(),
            goes_with_bid: lot.bidding.maximum_of_last_round() == Some(maximum.seq),
            channel: maximum.channel,
        });
        let history = lot.bidding.history().map(|bid| BidView {
            seq: bid.seq,
            subject: bid.paddle.clone(),
            amount: bid.amount,
            source: bid.source,
        });
        let book = Book {
            reserve: lot.listing.reserve,
            name: lot.leader().and_then(name_of),
            maximums: maximums.take(BOOK_MAXIMUMS_MAX).collect(),
            history: history.take(BOOK_BIDS_MAX).collect(),
            over_limit: lot.leader().is_some_and(|leader| self.is_over_limit(leader)),
            clip: None,
            was_offered: lot.has_opened,
            channel: lot.winning_bid().and_then(|bid| self.channel_of(bid)),
            customer: lot.leader().and_then(|leader| self.customer_of(leader)),
            underbidder: lot.underbid().map(|bid| bid.paddle.clone()),
            underbid: lot.underbid().map(|bid| lot.for_all_units(bid.amount)),
            is_start_derived: lot.own_start().is_none(),
        };
        SaleLotView { book: Some(book), ..lot.view(&self.terms) }
    }

    /// The first rules do not keep who left a maximum. It was a clerk if its bidder has never bid.
    fn channel_of(&self, bid: &StandingBid) -> Option<Channel> {
        let has_bid = || self.bidders.get(&bid.paddle).is_some_and(|bidder| bidder.has_bid);
        bid.channel().or_else(|| (!has_bid()).then_some(Channel::Commission))
    }

    /// The `sub` of a paddle's token.
    fn customer_of(&self, paddle: &str) -> Option<String> {
        let subject = self.token_of(paddle)?.subject.as_deref();
        Some(subject.unwrap_or(paddle).to_owned())
    }

    /// `None` unless another bidder leads the lot.
    pub fn outbid(&self, name: &str, paddle: &str) -> Option<Outbid> {
        let lot = self.lots.get(name)?;
        let leading = lot.winning_bid().filter(|bid| bid.paddle != paddle)?;
        Some(Outbid {
            sale: self.number(),
            lot: name.to_owned(),
            paddle: paddle.to_owned(),
            price: leading.amount,
            minimum: lot.bidding.minimum(lot.prices(&self.terms)),
            currency: self.terms.currency.clone(),
        })
    }

    pub fn standings_of(&self, paddle: &str) -> Vec<Standing> {
        let names = self.bidders.get(paddle).into_iter().flat_map(|bidder| &bidder.lots);
        names.filter_map(|name| self.lots.get(name)).map(|lot| lot.standing_of(paddle)).collect()
    }
}
