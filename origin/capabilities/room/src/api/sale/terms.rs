//! A sale's terms, as a clerk sends them.

use headwater_context::values::Length;
use headwater_http::Problem;
use headwater_sale::catalogue::{decimals, is_address, is_time_zone};
use headwater_sale::{Band, Increments, PremiumBand, Rate, Terms};
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::Value;

use crate::api::bodies::currency;
use crate::message::{Refused, TEXT_MAX, text};
use crate::rules::INTEGER_MAX;

const BANDS_MAX: usize = 100;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct TermsBody {
    #[schemars(with = "Option<String>")]
    title: Option<Value>,
    /// A code such as `EUR`.
    currency: String,
    /// `"2-5-8"`, or bands by rising `from`, the first from 0. By default, steps of 5 to 10 %.
    #[schemars(with = "Option<IncrementsBody>")]
    increments: Option<Value>,
    extend_by: Option<Length>,
    /// By rising `from`, the first from 0. Each applies to the part of the hammer price in its band.
    premium: Option<Vec<PremiumBody>>,
    /// Per cent of the premium and the online fee.
    premium_tax: Option<f64>,
    /// Per cent of the hammer price, if the buyer's own online bid or maximum wins.
    online_fee: Option<f64>,
    /// Per cent of the low estimate, for lots without a `start`.
    start_percent: Option<f64>,
    /// The URL of the conditions of sale.
    conditions: Option<String>,
    /// The URL of an image.
    logo: Option<String>,
    /// Of the times in catalogue files, such as `Europe/London`.
    time_zone: Option<String>,
}

#[derive(JsonSchema)]
#[serde(untagged)]
#[expect(dead_code, reason = "it only describes the API")]
enum IncrementsBody {
    Bands(Vec<Band>),
    Name(String),
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct PremiumBody {
    from: u64,
    percent: f64,
}

impl TermsBody {
    pub(super) fn terms(self) -> Result<Terms, Problem> {
        let currency = currency(self.currency)?;
        Ok(Terms {
            title: self.title.map(|given| text(&given, "title", TEXT_MAX)).transpose()?,
            increments: increments(self.increments, decimals(&currency))?,
            currency,
            extend_by_ms: self.extend_by.map_or(Ok(0), |given| given.milliseconds("extend_by"))?,
            premium: premium(self.premium.unwrap_or_default())?,
            premium_tax: rate(self.premium_tax, "premium_tax")?,
            online_fee: rate(self.online_fee, "online_fee")?,
            start_percent: rate(self.start_percent, "start_percent")?,
            conditions: address(self.conditions, "conditions")?,
            logo: address(self.logo, "logo")?,
            time_zone: time_zone(self.time_zone)?,
        })
    }
}

fn increments(given: Option<Value>, decimals: u32) -> Result<Increments, Refused> {
    let bands = match given {
        None => return Ok(Increments::usual(decimals)),
        Some(Value::String(name)) => {
            let rule = "`increments` is a table of bands, \"2-5-8\" or \"usual\"";
            return Increments::named(&name, decimals).ok_or_else(|| Refused::invalid(rule));
        }
        Some(bands) => Vec::<Band>::deserialize(bands)
            .map_err(|error| Refused::invalid(format!("`increments`: {error}")))?,
    };
    check_bands(&Vec::from_iter(bands.iter().map(|band| band.from)), "increments")?;
    if bands.iter().any(|band| !(1..=INTEGER_MAX).contains(&band.step)) {
        return Err(Refused::invalid("each `step` must be a whole number from 1"));
    }
    Ok(Increments(bands))
}

fn premium(given: Vec<PremiumBody>) -> Result<Vec<PremiumBand>, Refused> {
    let bands: Option<Vec<_>> =
        given.into_iter().map(|band| PremiumBand::new(band.from, band.percent)).collect();
    let bands = bands.ok_or_else(|| no_percentage("each `percent`"))?;
    if !bands.is_empty() {
        check_bands(&Vec::from_iter(bands.iter().map(|band| band.from)), "premium")?;
    }
    Ok(bands)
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

fn rate(percent: Option<f64>, what: &str) -> Result<Option<Rate>, Refused> {
    let read = |given| Rate::from_percent(given).ok_or_else(|| no_percentage(&format!("`{what}`")));
    percent.map(read).transpose()
}

fn no_percentage(what: &str) -> Refused {
    Refused::invalid(format!("{what} must be from 0 to 100, with three decimals at most"))
}

/// Pages link to it, so it must not be a script.
fn address(given: Option<String>, what: &str) -> Result<Option<String>, Refused> {
    if given.as_deref().is_none_or(is_address) {
        return Ok(given);
    }
    Err(Refused::invalid(format!(
        "`{what}` must be an address that begins with https:// or http://"
    )))
}

fn time_zone(given: Option<String>) -> Result<Option<String>, Refused> {
    if given.as_deref().is_none_or(is_time_zone) {
        return Ok(given);
    }
    Err(Refused::invalid("`time_zone` must name a zone, such as Europe/London"))
}
