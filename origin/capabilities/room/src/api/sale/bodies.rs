//! What clerks send. Numbers and texts are read as any JSON, so that a refusal can name the member
//! and its rule.

use std::ops::RangeInclusive;

use headwater_context::values::Length;
use headwater_http::Problem;
use headwater_sale::{Bid, Command, FLOOR, LotCommand, NextSale, Notice, Particulars, Source};
use schemars::JsonSchema;
use serde::{Deserialize, Deserializer};
use serde_json::Value;

use crate::message::{NAME_MAX, Refused, TEXT_MAX, integer, printable, text};

const COUNTDOWN_MS: RangeInclusive<u64> = 1_000..=3_600_000;
/// As in a token.
const BIDDER_NAME_MAX: usize = 200;

#[derive(Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct NextBody {
    /// The next sale's.
    #[schemars(with = "Option<String>")]
    title: Option<Value>,
    /// If it is given, it must be the number of the sale that ends.
    ends: Option<u32>,
    /// Also if lots are waiting. They are dropped with their maximums.
    force: Option<bool>,
    /// The names and limits that clerks have entered stay with their paddles.
    keep_bidders: Option<bool>,
}

impl NextBody {
    pub(super) fn command(self) -> Result<Command, Refused> {
        let title = self.title.map(|given| text(&given, "title", TEXT_MAX)).transpose()?;
        let drops_waiting = self.force == Some(true);
        let keeps_bidders = self.keep_bidders == Some(true);
        Ok(Command::Next(NextSale { title, ends: self.ends, drops_waiting, keeps_bidders }))
    }
}

/// It replaces what a clerk has entered before. Where it is silent, the bidder's token counts.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct BidderBody {
    #[schemars(with = "Option<String>")]
    name: Option<Value>,
    /// In minor units.
    #[schemars(with = "Option<u64>")]
    bid_limit: Option<Value>,
}

impl BidderBody {
    pub(super) fn particulars(self) -> Result<Particulars, Refused> {
        let name = |given| printable(text(&given, "name", BIDDER_NAME_MAX)?.trim().into(), "name");
        Ok(Particulars {
            name: self.name.map(name).transpose()?,
            bid_limit: self.bid_limit.map(|given| integer(&given, "bid_limit")).transpose()?,
        })
    }
}

/// A short text or a number, without the spaces that typing leaves around it.
pub(super) fn name(value: &Value, what: &str) -> Result<String, Refused> {
    match value {
        Value::Number(number) => Ok(number.to_string()),
        value => printable(text(value, what, NAME_MAX)?.trim().to_owned(), what),
    }
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct BidBody {
    /// New for each bid of a clerk; a repeat with it acts once.
    #[schemars(with = "Option<String>")]
    id: Option<Value>,
    source: ClerksSource,
    /// The paddle. It may be left out for the floor.
    #[schemars(with = "Option<String>")]
    subject: Option<Value>,
    /// In minor units. By default the lot's `minimum`.
    #[schemars(with = "Option<u64>")]
    amount: Option<Value>,
    /// If it is given, it must be the sale's.
    currency: Option<String>,
    /// The lot's `bid`, if that is an internet bid. It is retracted, and this bid gets its amount.
    replaces: Option<u64>,
}

/// `max` leaves a commission bid.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
enum ClerksSource {
    Floor,
    Phone,
    Max,
}

impl BidBody {
    /// The bid, and the entry that it replaces. `key` is the request's `Idempotency-Key`.
    pub(super) fn bid(self, lot: String, key: Option<&str>) -> Result<(Bid, Option<u64>), Refused> {
        let is_for_the_room = self.amount.is_none() && !matches!(self.source, ClerksSource::Max);
        if self.replaces.is_some() && !is_for_the_room {
            let rule = "with `replaces`, `source` is floor or phone, and there is no `amount`";
            return Err(Refused::invalid(rule));
        }
        let (source, unnamed) = match self.source {
            ClerksSource::Floor => (Source::Floor, Some(FLOOR.to_owned())),
            ClerksSource::Phone => (Source::Phone, None),
            ClerksSource::Max => (Source::Max, None),
        };
        let paddle = self.subject.map(|given| name(&given, "subject")).transpose()?.or(unnamed);
        let id = self.id.map(|given| name(&given, "id")).transpose()?.or(key.map(str::to_owned));
        let bid = Bid {
            id: id.map_or_else(crate::hub::random_id, Ok)?,
            lot,
            paddle: paddle
                .ok_or_else(|| Refused::invalid("`subject` must name the bidder's paddle"))?,
            amount: self.amount.map(|given| integer(&given, "amount")).transpose()?,
            source,
            shown: None,
            currency: self.currency,
            identity: None,
        };
        Ok((bid, self.replaces))
    }
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct AskBody {
    /// In minor units, above the price.
    #[schemars(with = "Option<u64>")]
    amount: Option<Value>,
    /// In minor units. It replaces the table for the rest of the lot, and null ends that.
    #[serde(default, deserialize_with = "even_if_null")]
    #[schemars(with = "Option<u64>")]
    step: Option<Value>,
}

fn even_if_null<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Value>, D::Error> {
    Value::deserialize(deserializer).map(Some)
}

impl AskBody {
    pub(super) fn command(self) -> Result<LotCommand, Refused> {
        let ask = self.amount.map(|given| integer(&given, "amount")).transpose()?;
        let step = match self.step {
            None => {
                let is_empty = || Refused::invalid("name an `amount`, a `step`, or both");
                return ask.map(LotCommand::Ask).ok_or_else(is_empty);
            }
            Some(Value::Null) => None,
            Some(given) => Some(integer(&given, "step")?),
        };
        if step == Some(0) {
            return Err(Refused::invalid("`step` must be above 0, or null for the sale's table"));
        }
        Ok(LotCommand::Step { ask, step })
    }
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct CountdownBody {
    /// From 1 second to 1 hour. Each bid starts it again.
    duration: Length,
}

impl CountdownBody {
    pub(super) fn command(self) -> Result<LotCommand, Problem> {
        let duration = self.duration.milliseconds("duration")?;
        if !COUNTDOWN_MS.contains(&duration) {
            let rule = "`duration` must be from 1 second to 1 hour, such as \"10s\"";
            return Err(Refused::invalid(rule).into());
        }
        Ok(LotCommand::Countdown(duration))
    }
}

/// It replaces the notice before it.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct NoticeBody {
    /// For all bidders and the board.
    #[schemars(with = "Option<String>")]
    text: Option<Value>,
    /// Open lots take no bids, and nothing opens or closes by time.
    paused: Option<bool>,
}

impl NoticeBody {
    pub(super) fn command(self) -> Result<Command, Refused> {
        let text = self.text.map(|given| text(&given, "text", TEXT_MAX)).transpose()?;
        Ok(Command::Notice(Notice { text, paused: self.paused == Some(true) }))
    }
}

#[derive(Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct CloseBody {
    /// In a sale: the lot's `bid` as the clerk has seen it.
    seq: Option<u64>,
    /// The paddle of a buyer on the floor.
    #[schemars(with = "Option<String>")]
    subject: Option<Value>,
    /// In a sale: sells to the leading bid also if that is below the reserve.
    below_reserve: Option<bool>,
}

impl CloseBody {
    pub(super) fn command(self) -> Result<LotCommand, Refused> {
        let buyer = self.subject.map(|given| name(&given, "subject")).transpose()?;
        if self.below_reserve == Some(true) {
            return Ok(LotCommand::SellBelowReserve { seen: self.seq, buyer });
        }
        Ok(LotCommand::Close { seen: self.seq, buyer })
    }
}

#[derive(Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct PassBody {
    /// If it is given, it must be the lot's `bid`, or 0 for a lot without one.
    pub(super) seq: Option<u64>,
}

/// What it names is changed, and null clears it.
#[derive(Deserialize, JsonSchema)]
#[serde(transparent)]
pub(super) struct EditBody(#[schemars(with = "EditMembers")] pub(super) Value);

#[derive(JsonSchema)]
#[expect(dead_code, reason = "it only describes the API")]
struct EditMembers {
    title: Option<String>,
    description: Option<String>,
    /// The condition report.
    condition: Option<String>,
    /// Replaces the first photo. Null removes all photos.
    image: Option<String>,
    /// Replaces all photos.
    images: Option<Vec<String>>,
    quantity: Option<u32>,
    /// With it, bids are for one of `quantity`.
    unit: Option<String>,
    extend_group: Option<String>,
    estimate_low: Option<u64>,
    estimate_high: Option<u64>,
    /// Until the lot has a bid.
    start: Option<u64>,
    reserve: Option<u64>,
    opens_at: Option<headwater_context::values::Time>,
    closes_at: Option<headwater_context::values::Time>,
    /// The paddle that has bought a sold lot.
    buyer: Option<String>,
}
