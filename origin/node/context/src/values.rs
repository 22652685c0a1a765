//! Times, durations and URLs in the bodies of requests.

use std::time::Duration;

use headwater_config::{Input, Value as _};
use headwater_http::{Problem, errors};
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::Value;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

/// A smaller time or duration was meant as seconds.
const TIME_MIN: u64 = 100_000_000_000;
const DURATION_MIN_MS: u64 = 100;
const DURATION_MAX: Duration = Duration::from_secs(86_400);
/// JavaScript represents all whole numbers up to this.
const INTEGER_MAX: u64 = (1 << 53) - 1;
const URL_BYTES_MAX: usize = 4_000;

/// Milliseconds since 1970, or RFC 3339.
#[derive(Deserialize, JsonSchema)]
#[schemars(extend("type" = ["integer", "string"]))]
pub struct Time(Value);

/// A time with a unit such as "10s", or milliseconds: 0, or 100 and more. A day at most.
#[derive(Deserialize, JsonSchema)]
#[schemars(extend("type" = ["integer", "string"]))]
pub struct Length(Value);

/// Zero, or a whole number from `least` on.
fn integer(value: &Value, least: u64) -> Option<u64> {
    let whole = value.as_f64().filter(|number| *number >= 0.0 && number.fract() == 0.0);
    let number = value.as_u64().or(whole.map(|number| number as u64))?;
    (number == 0 || (least..=INTEGER_MAX).contains(&number)).then_some(number)
}

impl Time {
    /// Like [`Self::milliseconds`], for a capture time, which players give with a fraction.
    pub fn rounded_milliseconds(&self, what: &str) -> Result<u64, Problem> {
        Self(self.0.as_f64().map_or_else(|| self.0.clone(), |time| time.round().into()))
            .milliseconds(what)
    }

    /// A refusal names the member as `what`.
    pub fn milliseconds(&self, what: &str) -> Result<u64, Problem> {
        let date = self.0.as_str().and_then(|text| OffsetDateTime::parse(text, &Rfc3339).ok());
        let parsed =
            date.and_then(|date| u64::try_from(date.unix_timestamp_nanos() / 1_000_000).ok());
        parsed.or_else(|| integer(&self.0, TIME_MIN)).ok_or_else(|| {
            errors::invalid(format!(
                "`{what}` must be milliseconds (not seconds) since 1970, or a time such as \
                 \"2027-01-31T20:00:00Z\""
            ))
        })
    }
}

impl Length {
    /// A refusal names the member as `what`.
    pub fn milliseconds(&self, what: &str) -> Result<u64, Problem> {
        self.at_most(what, (DURATION_MAX, "a day")).map(|length| length.as_millis() as u64)
    }

    /// With a limit of the caller's, and its name.
    pub fn at_most(&self, what: &str, (max, named): (Duration, &str)) -> Result<Duration, Problem> {
        let with_unit = self.0.as_str().and_then(|text| Duration::read(Input::Text(text)));
        let length =
            with_unit.or_else(|| integer(&self.0, DURATION_MIN_MS).map(Duration::from_millis));
        length.filter(|length| *length <= max).ok_or_else(|| {
            errors::invalid(format!(
                "`{what}` must be a time such as \"10s\", or milliseconds from {DURATION_MIN_MS}, \
                 of {named} at most"
            ))
        })
    }
}

/// Whether `url` is safe as a link or a source in a page.
pub fn is_web_url(url: &str) -> bool {
    let has_scheme = url.starts_with("https://") || url.starts_with("http://");
    has_scheme && url.len() <= URL_BYTES_MAX && !url.contains(char::is_control)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn seconds_are_not_taken_for_milliseconds() {
        let time = |value| Time(value).milliseconds("at").ok();
        assert_eq!(time(json!("2027-01-31T21:00:00+01:00")), Some(1_801_425_600_000));
        assert_eq!(time(json!(1_801_425_600_000.0)), Some(1_801_425_600_000));
        for wrong in
            [json!(1_801_425_600), json!(-1), json!("1801425600000"), json!(1e30), json!([])]
        {
            assert_eq!(time(wrong.clone()), None, "{wrong}");
        }
        let length = |value| Length(value).milliseconds("for").ok();
        assert_eq!([json!("1m30s"), json!(100), json!(0)].map(length), [90_000, 100, 0].map(Some));
        assert_eq!([json!(30), json!("25h"), json!("30"), json!(100.5)].map(length), [None; 4]);
    }
}
