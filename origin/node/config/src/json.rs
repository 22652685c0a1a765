//! A section as JSON, for the API.

use serde_json::{Map, Value as Json};
use toml::Spanned;
use toml::de::DeValue;

use crate::secrets::{NAMED_LISTS, Secrets};
use crate::value::OR_NONE;
use crate::{Input, Section, key};

/// A section's keys with their values.
pub type Values = Map<String, Json>;

const NO_REFERENCES: &str = "expected the value itself, since the API reads no variable (`env`) \
                             and no `file` of a node";

/// Sets a section's keys as the file would, and returns the warnings about their texts.
///
/// # Errors
/// What is wrong with each key. No message quotes a secret.
pub fn read(section: &mut dyn Section, values: &Values) -> Result<Vec<String>, String> {
    let (mut errors, mut warnings) = (Vec::new(), Vec::new());
    for (key, value) in values {
        match set(section, key, value) {
            Ok(warning) => warnings.extend(warning.map(|warning| format!("{key}: {warning}"))),
            Err(error) => errors.push(format!("{key}: {error}")),
        }
    }
    if errors.is_empty() { Ok(warnings) } else { Err(errors.join("; ")) }
}

/// It never makes a TOML table, so nothing can refer to a variable or a file.
fn set(section: &mut dyn Section, key: &str, json: &Json) -> Result<Option<&'static str>, String> {
    let list = |items: Vec<String>| {
        let items = items.into_iter().map(|item| Spanned::new(0..0, DeValue::String(item.into())));
        DeValue::Array(items.collect())
    };
    let literal;
    let value = match json {
        Json::String(text) => DeValue::String(text.into()),
        Json::Array(items) => list(items.iter().map(text).collect::<Result<_, _>>()?),
        Json::Object(table) if NAMED_LISTS.contains(&key) => {
            let pair = |(name, value): (&String, &Json)| match name.as_str() {
                "env" | "file" => Err(NO_REFERENCES),
                _ => Ok(format!("{name}={}", text(value)?)),
            };
            list(table.iter().map(pair).collect::<Result<_, _>>()?)
        }
        other => {
            literal = text(other)?;
            DeValue::parse(&literal).map_err(|_| "the number is out of range")?.into_inner()
        }
    };
    key::set(vec![section], &[], (key, Input::Toml(&value)), &mut Secrets::default())
        .map_err(|error| error.to_string().replacen(OR_NONE, "", 1))
}

fn text(value: &Json) -> Result<String, &'static str> {
    match value {
        Json::String(text) => Ok(text.clone()),
        Json::Bool(_) | Json::Number(_) => Ok(value.to_string()),
        Json::Object(_) => Err(NO_REFERENCES),
        Json::Null | Json::Array(_) => Err("expected a text"),
    }
}

/// A rendered value. The empty text, which means none, is `null`.
pub fn of_toml(rendered: &str) -> Json {
    // Most TOML values are JSON too, which is read faster.
    let by_toml = || serde_json::to_value(rendered.parse::<toml::Value>().ok()?).ok();
    let json = serde_json::from_str::<Json>(rendered).ok().or_else(by_toml);
    json.filter(|json| *json != "").unwrap_or_default()
}

/// All keys, with their secrets.
pub fn whole(section: &dyn Section) -> Values {
    section.keys().into_iter().map(|key| (key.name.to_owned(), of_toml(&key.value))).collect()
}

/// All keys, without their secrets.
pub fn masked(section: &dyn Section) -> Values {
    section.masked().into_iter().map(|(key, value)| (key.to_owned(), of_toml(&value))).collect()
}
