//! Checks the texts and numbers in a client's message or an operator's request.

use headwater_sale::catalogue::is_printable;
use serde_json::Value;

use super::{Reason, Refused};
use crate::rules::INTEGER_MAX;

/// Refuses a name that would look like another, or disturb the text around it.
pub(crate) fn printable(name: String, what: &str) -> Result<String, Refused> {
    match is_printable(&name) {
        true => Ok(name),
        false => Err(Refused::invalid(format!("`{what}` has a character that cannot be printed"))),
    }
}

/// A text of up to `max` characters that is not blank.
///
/// # Errors
/// It is something else. The message names it `what`.
pub fn text(value: &Value, what: &str, max: usize) -> Result<String, Refused> {
    match value.as_str().filter(|text| !text.trim().is_empty()) {
        Some(text) if text.chars().count() <= max => Ok(text.to_owned()),
        Some(_) => Err(Refused::because(
            Reason::TooLarge,
            format!("`{what}` has at most {max} characters"),
        )),
        None => Err(Refused::invalid(format!("`{what}` must be a text that is not empty"))),
    }
}

/// A whole number from 0 to [`INTEGER_MAX`].
///
/// # Errors
/// It is something else. The message names it `what`.
pub fn integer(value: &Value, what: &str) -> Result<u64, Refused> {
    let whole = || {
        value
            .as_f64()
            .filter(|number| *number >= 0.0 && number.fract() == 0.0)
            .map(|number| number as u64)
    };
    value.as_u64().or_else(whole).filter(|number| *number <= INTEGER_MAX).ok_or_else(|| {
        Refused::invalid(format!(
            "`{what}` must be a whole number from 0 to {INTEGER_MAX}, without quotes"
        ))
    })
}
