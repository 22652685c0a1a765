//! What clerks send. Numbers and texts are read as any JSON, so that a refusal can name the member
//! and its rule.

use headwater_context::values::Length;
use headwater_http::Problem;
use headwater_sale::catalogue::decimals;
use headwater_sale::{
    Band, Bid, Command, FLOOR, Increments, LotCommand, NextSale, Particulars, PremiumBand, Source,
    Terms,
};
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::Value;

use crate::api::bodies::currency;
use crate::message::{NAME_MAX, Refused, TEXT_MAX, integer, printable, text};
use crate::rules::INTEGER_MAX;

const BANDS_MAX: usize = 100;
/// As in a token.
const BIDDER_NAME_MAX: usize = 200;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct TermsBody {
    #[schemars(with = "Option<String>")]
    title: Option<Value>,
    /// A code such as `EUR`.
    currency: String,
    /// By rising `from`, the first from 0. By default, steps of 5 to 10 %.
    increments: Option<Vec<Band>>,
    extend_by: Option<Length>,
    /// By rising `from`, the first from 0. Each applies to the part of the hammer price in its band.
    premium: Option<Vec<PremiumBody>>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct PremiumBody {
    from: u64,
    percent: f64,
}

fn check_bands(starts: &[u64], what: &str) -> Result<(), Refused> {
    let is_table = starts.first() == Some(&0) && starts.is_sorted_by(|one, next| one < next);
    if is_table && starts.len() <= BANDS_MAX && starts.last() <= Some(&INTEGER_MAX) {
        return Ok(());
    }
    Err(Refused::invalid(format!(
        "`{what}` is a table of 1 to {BANDS_MAX} rows, the first with \"from\": 0 and each further \
         one with a higher `from`"
    )))
}

impl TermsBody {
    pub(super) fn terms(self) -> Result<Terms, Problem> {
        let currency = currency(self.currency)?;
        let increments =
            self.increments.map_or_else(|| Increments::usual(decimals(&currency)), Increments);
        check_bands(&Vec::from_iter(increments.0.iter().map(|band| band.from)), "increments")?;
        if increments.0.iter().any(|band| !(1..=INTEGER_MAX).contains(&band.step)) {
            return Err(Refused::invalid("each `step` must be a whole number from 1").into());
        }
        let premium = self.premium.unwrap_or_default().into_iter();
        let premium: Option<Vec<_>> =
            premium.map(|band| PremiumBand::new(band.from, band.percent)).collect();
        let premium = premium.ok_or_else(|| {
            Refused::invalid("each `percent` must be from 0 to 100, with three decimals at most")
        })?;
        if !premium.is_empty() {
            check_bands(&Vec::from_iter(premium.iter().map(|band| band.from)), "premium")?;
        }
        Ok(Terms {
            title: self.title.map(|given| text(&given, "title", TEXT_MAX)).transpose()?,
            currency,
            increments,
            extend_by_ms: self.extend_by.map_or(Ok(0), |given| given.milliseconds("extend_by"))?,
            premium,
        })
    }
}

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
    /// `key` is the request's `Idempotency-Key`.
    pub(super) fn bid(self, lot: String, key: Option<&str>) -> Result<Bid, Refused> {
        let (source, unnamed) = match self.source {
            ClerksSource::Floor => (Source::Floor, Some(FLOOR.to_owned())),
            ClerksSource::Phone => (Source::Phone, None),
            ClerksSource::Max => (Source::Max, None),
        };
        let paddle = self.subject.map(|given| name(&given, "subject")).transpose()?.or(unnamed);
        let id = self.id.map(|given| name(&given, "id")).transpose()?.or(key.map(str::to_owned));
        Ok(Bid {
            id: id.map_or_else(crate::hub::random_id, Ok)?,
            lot,
            paddle: paddle
                .ok_or_else(|| Refused::invalid("`subject` must name the bidder's paddle"))?,
            amount: self.amount.map(|given| integer(&given, "amount")).transpose()?,
            source,
            shown: None,
            currency: self.currency,
            identity: None,
        })
    }
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct AskBody {
    /// In minor units, above the price.
    #[schemars(with = "u64")]
    pub(super) amount: Value,
}

#[derive(Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct CloseBody {
    /// In a sale: the lot's `bid` as the clerk has seen it.
    seq: Option<u64>,
    /// The paddle of a buyer on the floor.
    #[schemars(with = "Option<String>")]
    subject: Option<Value>,
}

impl CloseBody {
    pub(super) fn command(self) -> Result<LotCommand, Refused> {
        let buyer = self.subject.map(|given| name(&given, "subject")).transpose()?;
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
