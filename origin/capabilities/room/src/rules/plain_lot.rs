//! A plain lot: an ascending auction outside a sale. A sale's lots are in `headwater-sale`.

use headwater_sale::{LotState, Timer};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{INTEGER_MAX, Refusal, RoomEntry};

/// What the operator sets. Times are in milliseconds since 1970, amounts in minor units.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LotTerms {
    /// Without it, the lot opens at once.
    pub opens_at: Option<u64>,
    /// Without it, the operator closes the lot.
    pub closes_at: Option<u64>,
    /// The lowest first bid.
    pub start: u64,
    /// What each further bid must add at least; 0 counts as 1.
    pub increment: u64,
    /// The lot stays open this long after a bid.
    pub extend_by_ms: u64,
    /// For display.
    pub title: Option<String>,
    /// For display: an ISO 4217 code.
    pub currency: Option<String>,
}

/// A plain lot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lot {
    terms: LotTerms,
    state: LotState,
    /// The highest bid's subject and amount.
    best: Option<(String, u64)>,
    bids: u64,
    last_bid_at: u64,
}

impl Lot {
    pub(super) fn new(terms: &LotTerms, time: u64) -> Result<Self, Refusal> {
        let opens_at = terms.opens_at.unwrap_or(time);
        if terms.closes_at.is_some_and(|closes_at| closes_at <= opens_at.max(time)) {
            return Err(Refusal::InThePast);
        }
        let terms = LotTerms {
            opens_at: Some(opens_at),
            increment: terms.increment.max(1),
            ..terms.clone()
        };
        let mut lot = Self { terms, state: LotState::Waiting, best: None, bids: 0, last_bid_at: 0 };
        lot.advance(time, time);
        Ok(lot)
    }

    /// Once there are bids, the start, the opening time and the last bid's extension stay.
    pub(super) fn with_terms(&self, terms: &LotTerms, time: u64) -> Result<Self, Refusal> {
        match (self.state, &self.best) {
            (LotState::Closed, _) => Err(Refusal::Closed),
            (_, None) => Self::new(terms, time),
            (_, Some(_)) => {
                let terms = LotTerms {
                    opens_at: self.terms.opens_at,
                    start: self.terms.start,
                    ..terms.clone()
                };
                let extended = self.last_bid_at.saturating_add(terms.extend_by_ms).min(INTEGER_MAX);
                let terms =
                    LotTerms { closes_at: terms.closes_at.map(|at| at.max(extended)), ..terms };
                Ok(Self { terms: Self::new(&terms, time)?.terms, ..self.clone() })
            }
        }
    }

    /// When it opens or closes by itself.
    pub(super) fn due(&self) -> Option<u64> {
        match self.state {
            LotState::Waiting => self.terms.opens_at,
            LotState::Open => self.terms.closes_at,
            LotState::Closed => None,
        }
    }

    pub(super) fn timer(&self) -> Option<Timer> {
        let extend_by = self.terms.extend_by_ms;
        let movable_end = self.terms.closes_at.filter(|_| extend_by > 0);
        Some(Timer { is_open: self.is_open(), due: self.due()?, movable_end, extend_by })
    }

    /// Opens or closes the lot if that is due, and returns whether it has. One that can be extended
    /// closes only if its end is no later than `confirmed`.
    pub(super) fn advance(&mut self, time: u64, confirmed: u64) -> bool {
        let before = self.state;
        if self.state == LotState::Waiting && self.due().is_some_and(|due| due <= time) {
            self.state = LotState::Open;
        }
        if self.has_ended(if self.terms.extend_by_ms > 0 { confirmed } else { time }) {
            self.state = LotState::Closed;
        }
        self.state != before
    }

    /// Whether it is open although its end has come.
    pub(super) fn has_ended(&self, time: u64) -> bool {
        self.is_open() && self.terms.closes_at.is_some_and(|at| at <= time)
    }

    /// Keeps an open lot open for `extend_by` from `time`. If that moves its end, `margin_ms` is
    /// added, and the result is true.
    pub(super) fn extend(&mut self, time: u64, margin_ms: u64) -> bool {
        let until = time.saturating_add(self.terms.extend_by_ms).min(INTEGER_MAX);
        let has_opened = !self.is_closed() && self.terms.opens_at <= Some(time);
        let moves = has_opened
            && self.terms.extend_by_ms > 0
            && self.terms.closes_at.is_some_and(|at| at < until);
        if moves {
            self.terms.closes_at = Some(until.saturating_add(margin_ms).min(INTEGER_MAX));
        }
        moves
    }

    pub(super) fn bid(&mut self, subject: &str, amount: u64, time: u64) -> Result<(), Refusal> {
        match self.state {
            LotState::Waiting => return Err(Refusal::NotOpen),
            LotState::Closed => return Err(Refusal::Closed),
            LotState::Open if amount < self.minimum() => {
                return Err(Refusal::TooLow { minimum: self.minimum() });
            }
            LotState::Open => {}
        }
        self.best = Some((subject.to_owned(), amount));
        self.bids += 1;
        self.last_bid_at = time;
        self.extend(time, 0);
        Ok(())
    }

    pub(super) fn close(&mut self, time: u64) -> Result<(), Refusal> {
        if self.is_closed() {
            return Err(Refusal::Closed);
        }
        self.state = LotState::Closed;
        self.terms.closes_at = Some(time);
        Ok(())
    }

    /// The lowest amount that is accepted next.
    #[must_use]
    pub fn minimum(&self) -> u64 {
        self.best
            .as_ref()
            .map_or(self.terms.start, |(_, price)| price.saturating_add(self.terms.increment))
    }

    /// Whether bidding is over.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        self.state == LotState::Closed
    }

    /// Takes its end away, if that has come and it has not closed. Returns whether it did.
    pub(super) fn suspend(&mut self, time: u64) -> bool {
        let is_overdue = !self.is_closed() && self.terms.closes_at.is_some_and(|at| at <= time);
        if is_overdue {
            self.state = LotState::Open;
            self.terms.closes_at = None;
        }
        is_overdue
    }

    pub(super) fn is_open(&self) -> bool {
        self.state == LotState::Open
    }

    pub(super) fn currency(&self) -> Option<&str> {
        self.terms.currency.as_deref()
    }

    /// The currency that its bids are in, if it has bids and a currency.
    pub(super) fn fixed_currency(&self) -> Option<&str> {
        self.currency().filter(|_| self.best.is_some())
    }

    pub(super) fn closes_at(&self) -> Option<u64> {
        self.terms.closes_at
    }

    pub(crate) fn entry<'a>(&'a self, name: &'a str) -> RoomEntry<'a> {
        RoomEntry::Lot(self.view(name))
    }

    pub(super) fn view<'a>(&'a self, name: &'a str) -> LotView<'a> {
        let LotTerms { opens_at, closes_at, start, increment, extend_by_ms, .. } = self.terms;
        LotView {
            kind: "lot",
            lot: name,
            state: self.state,
            bids: self.bids,
            price: self.best.as_ref().map_or(start, |(_, price)| *price),
            leader: self.best.as_ref().map(|(subject, _)| subject.as_str()),
            minimum: self.minimum().clamp(1, INTEGER_MAX),
            opens_at,
            closes_at,
            start,
            increment,
            extend_by: extend_by_ms,
            title: self.terms.title.as_deref(),
            currency: self.terms.currency.as_deref(),
        }
    }
}

/// A lot. Amounts are in minor units, and times in milliseconds since 1970.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "Lot")]
pub(crate) struct LotView<'a> {
    #[schemars(extend("const" = "lot"))]
    kind: &'static str,
    lot: &'a str,
    state: LotState,
    /// The number of accepted bids.
    bids: u64,
    /// The highest bid, or else `start`.
    price: u64,
    leader: Option<&'a str>,
    /// The least next bid.
    minimum: u64,
    opens_at: Option<u64>,
    closes_at: Option<u64>,
    start: u64,
    increment: u64,
    /// Milliseconds that a late bid leaves for an answer.
    extend_by: u64,
    title: Option<&'a str>,
    currency: Option<&'a str>,
}

impl LotView<'_> {
    /// Before batches had notes, a lot without a start and without bids had the minimum 0.
    pub(super) fn allow_minimum_of_zero(&mut self) {
        if self.bids == 0 && self.start == 0 {
            self.minimum = 0;
        }
    }
}
