//! What operators send to a room. Numbers and texts are read as any JSON, so that a refusal can name
//! the member and its rule.

use headwater_context::values::{Length, Time, is_web_url};
use headwater_http::Problem;
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::Value;

use crate::message::{NAME_MAX, Refused, TEXT_MAX, integer, text};
use crate::rules::{Action, LotTerms, Product};

const CHOICES: std::ops::RangeInclusive<usize> = 2..=20;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct LotBody {
    opens_at: Option<Time>,
    closes_at: Option<Time>,
    /// The least first bid, in minor units. By default 0.
    #[schemars(with = "Option<u64>")]
    start: Option<Value>,
    /// The least step from one bid to the next. By default 1, and 0 counts as 1.
    #[schemars(with = "Option<u64>")]
    increment: Option<Value>,
    extend_by: Option<Length>,
    #[schemars(with = "Option<String>")]
    title: Option<Value>,
    /// A code such as `EUR`.
    currency: Option<String>,
}

impl LotBody {
    pub(super) fn terms(self) -> Result<LotTerms, Problem> {
        Ok(LotTerms {
            opens_at: self.opens_at.map(|given| given.milliseconds("opens_at")).transpose()?,
            closes_at: self.closes_at.map(|given| given.milliseconds("closes_at")).transpose()?,
            start: self.start.map_or(Ok(0), |given| integer(&given, "start"))?,
            increment: self.increment.map_or(Ok(1), |given| integer(&given, "increment"))?,
            extend_by_ms: self.extend_by.map_or(Ok(0), |given| given.milliseconds("extend_by"))?,
            title: self.title.map(|given| text(&given, "title", TEXT_MAX)).transpose()?,
            currency: self.currency.map(currency).transpose()?,
        })
    }
}

pub(super) fn currency(code: String) -> Result<String, Refused> {
    let is_code = code.len() == 3 && code.bytes().all(|byte| byte.is_ascii_uppercase());
    is_code
        .then_some(code)
        .ok_or_else(|| Refused::invalid("`currency` must be a code such as \"EUR\""))
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ProductBody {
    #[schemars(with = "String")]
    title: Value,
    /// In minor units.
    #[schemars(with = "Option<u64>")]
    price: Option<Value>,
    /// A code such as `EUR`.
    currency: Option<String>,
    url: Option<String>,
    image: Option<String>,
}

impl ProductBody {
    pub(super) fn action(self) -> Result<Action, Refused> {
        let link = |url: Option<String>, what: &str| match url {
            Some(url) if !is_web_url(&url) => {
                Err(Refused::invalid(format!("`{what}` must be an http:// or https:// URL")))
            }
            url => Ok(url),
        };
        let product = Product {
            title: text(&self.title, "title", TEXT_MAX)?,
            price: self.price.map(|given| integer(&given, "price")).transpose()?,
            currency: self.currency.map(currency).transpose()?,
            url: link(self.url, "url")?,
            image: link(self.image, "image")?,
        };
        Ok(Action::ShowProduct { product: Some(product) })
    }
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct PollBody {
    #[schemars(with = "String")]
    question: Value,
    /// From 2 to 20.
    #[schemars(with = "Vec<String>")]
    choices: Vec<Value>,
    /// For a large audience: the log gets only the result, and votes get no signed receipt.
    counted: Option<bool>,
}

impl PollBody {
    pub(super) fn action(self, poll: String) -> Result<Action, Refused> {
        if !CHOICES.contains(&self.choices.len()) {
            return Err(Refused::invalid(format!(
                "a poll has {} to {} `choices`",
                CHOICES.start(),
                CHOICES.end()
            )));
        }
        let choices = self
            .choices
            .iter()
            .map(|given| text(given, "choices", NAME_MAX * 2))
            .collect::<Result<_, _>>()?;
        let question = text(&self.question, "question", TEXT_MAX)?;
        Ok(match self.counted {
            Some(true) => Action::PutCountedPoll { poll, question, choices },
            _ => Action::PutPoll { poll, question, choices },
        })
    }
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct SlowModeBody {
    pub(super) interval: Length,
}
