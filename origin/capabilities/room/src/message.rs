//! The messages that clients send, and the answers that they get.

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::catalogue::is_printable;
use crate::cursor::Cursor;
use crate::rules::{Choice, INTEGER_MAX, Receipt, Refusal};

/// The longest message that is read.
pub const MESSAGE_BYTES_MAX: usize = 8 << 10;
/// The longest text, in characters.
pub const TEXT_MAX: usize = 500;
/// The longest id, and name of a lot, a poll or a reaction, in characters.
pub const NAME_MAX: usize = 64;

/// Why a message had no effect, or may have had none.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{detail}")]
pub struct Refused {
    /// A stable code.
    pub reason: String,
    /// The cause, in words.
    pub detail: String,
}

impl Refused {
    /// The `reason` if the outcome is unknown, so that the message should be repeated.
    pub const UNAVAILABLE: &str = "unavailable";

    /// A refusal.
    pub fn new(reason: &str, detail: impl Into<String>) -> Self {
        Self { reason: reason.to_owned(), detail: detail.into() }
    }

    /// A message or request that makes no sense.
    pub fn invalid(detail: impl Into<String>) -> Self {
        Self::new("invalid", detail)
    }

    pub(crate) fn unavailable(cause: impl std::fmt::Display) -> Self {
        Self::new(
            Self::UNAVAILABLE,
            format!("the outcome is unknown ({cause}): send it again, with the same id"),
        )
    }

    /// The members of its answer.
    pub(crate) fn describe(&self) -> Value {
        let Self { reason, detail } = self;
        match reason == Self::UNAVAILABLE {
            true => json!({ "kind": "error", "reason": reason, "detail": detail }),
            false => {
                json!({ "kind": "receipt", "accepted": false, "reason": reason, "detail": detail })
            }
        }
    }
}

impl From<Refusal> for Refused {
    fn from(refusal: Refusal) -> Self {
        Self::new(refusal.reason(), refusal.to_string())
    }
}

impl Receipt {
    /// The members of its answer.
    #[must_use]
    pub fn describe(&self) -> Value {
        let mut answer = match self.outcome {
            Ok((seq, hash)) => {
                json!({ "kind": "receipt", "accepted": true, "seq": seq, "hash": hash.to_string() })
            }
            Err(refusal) => Refused::from(refusal).describe(),
        };
        merge(&mut answer, json!({ "time": self.time }));
        if let Some((lot, amount)) = &self.bid {
            merge(&mut answer, json!({ "lot": lot, "amount": amount }));
        }
        answer
    }
}

/// Sets the members of `more` in `object`.
pub(crate) fn merge(object: &mut Value, more: Value) {
    if let (Some(object), Value::Object(more)) = (object.as_object_mut(), more) {
        object.extend(more);
    }
}

/// A bid or a maximum.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Offer {
    pub(crate) id: String,
    pub(crate) lot: String,
    pub(crate) amount: u64,
    pub(crate) is_maximum: bool,
    pub(crate) shown: Option<u64>,
    pub(crate) currency: Option<String>,
}

/// What a message asks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Request {
    Bid(Offer),
    Vote { id: String, poll: String, choice: Choice },
    Text { id: String, text: String, is_question: bool },
    Upvote(Cursor),
    Reaction(String),
    Ping,
}

/// A client's message.
#[derive(Debug)]
pub(crate) struct Incoming {
    /// As the client wrote it, for the answer.
    pub(crate) id: Option<Value>,
    pub(crate) request: Result<Request, Refused>,
}

impl Incoming {
    pub(crate) fn parse(text: &str) -> Self {
        let message = serde_json::from_str::<Value>(text.trim_start_matches('\u{feff}'));
        let id =
            message.as_ref().ok().and_then(|it| name(it, "id").ok().and(it.get("id").cloned()));
        let request = match message {
            _ if text.len() > MESSAGE_BYTES_MAX => Err(Refused::new(
                "too-large",
                format!("a message has at most {MESSAGE_BYTES_MAX} bytes"),
            )),
            Ok(message) => request(&message),
            Err(error) => Err(Refused::invalid(format!("a message is one JSON object: {error}"))),
        };
        Self { id, request }
    }
}

/// A `token` message, which the connection handles and not the room.
pub(crate) struct Renewal {
    pub(crate) id: Option<Value>,
    pub(crate) token: Result<String, Refused>,
}

impl Renewal {
    /// `None` for any other message.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        // Spares bids a second parse.
        let message: Value = text.contains(r#""token""#).then(|| text.parse().ok())??;
        let token = message["token"].as_str().filter(|token| !token.is_empty());
        let token = token.ok_or_else(|| Refused::invalid("`token` must be the fresh token"));
        let id = name(&message, "id").ok().and(message.get("id").cloned());
        (message["kind"] == "token").then(|| Self { id, token: token.map(str::to_owned) })
    }
}

fn request(message: &Value) -> Result<Request, Refused> {
    Ok(match message["kind"].as_str() {
        Some(kind @ ("bid" | "max-bid")) => Request::Bid(Offer {
            is_maximum: kind == "max-bid",
            currency: message["currency"]
                .as_str()
                .map(|code| code.chars().take(NAME_MAX).collect()),
            id: name(message, "id")?,
            lot: name(message, "lot")?,
            amount: integer(&message["amount"], "amount")?,
            // Evidence only: a player that has no time yet must still be able to bid.
            shown: message["shown"].as_f64().filter(|it| *it >= 0.0).map(|it| it as u64),
        }),
        Some("vote") => Request::Vote {
            id: name(message, "id")?,
            poll: name(message, "poll")?,
            choice: match &message["choice"] {
                Value::String(_) => Choice::Text(text(&message["choice"], "choice", TEXT_MAX)?),
                index => Choice::Index(integer(index, "choice")?),
            },
        },
        Some(kind @ ("chat" | "question")) => Request::Text {
            id: name(message, "id")?,
            text: text(&message["text"], "text", TEXT_MAX)?,
            is_question: kind == "question",
        },
        Some("upvote") => {
            let cursor = message["question"].as_str().and_then(|it| it.parse().ok());
            Request::Upvote(cursor.ok_or_else(|| {
                Refused::invalid("`question` must be that of a question's message")
            })?)
        }
        Some("reaction") => Request::Reaction(printable(name(message, "name")?, "name")?),
        Some("ping") => Request::Ping,
        Some("token") => {
            return Err(Refused::invalid("a fresh token renews a WebSocket, so send it there"));
        }
        _ => {
            return Err(Refused::invalid(
                "`kind` must be bid, max-bid, vote, chat, question, upvote, reaction or ping",
            ));
        }
    })
}

/// A short text, or a number as its text.
fn name(message: &Value, member: &str) -> Result<String, Refused> {
    match &message[member] {
        Value::Number(number) => Ok(number.to_string()),
        value => text(value, member, NAME_MAX),
    }
}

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
        Some(_) => Err(Refused::new("too-large", format!("`{what}` has at most {max} characters"))),
        None => Err(Refused::invalid(format!("`{what}` must be a text that is not empty"))),
    }
}

/// A whole number from 0 to [`INTEGER_MAX`].
///
/// # Errors
/// It is something else. The message names it `what`.
pub fn integer(value: &Value, what: &str) -> Result<u64, Refused> {
    let whole = || value.as_f64().filter(|it| *it >= 0.0 && it.fract() == 0.0).map(|it| it as u64);
    value.as_u64().or_else(whole).filter(|it| *it <= INTEGER_MAX).ok_or_else(|| {
        Refused::invalid(format!(
            "`{what}` must be a whole number from 0 to {INTEGER_MAX}, without quotes"
        ))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bad_amount_is_named_and_its_id_repeated() {
        for amount in ["-1", "10.5", "9007199254740992", "1e30", "\"100\"", "null", "[1]"] {
            let Incoming { id, request } =
                Incoming::parse(&format!(r#"{{"kind":"bid","id":7,"lot":"a","amount":{amount}}}"#));
            assert_eq!(id, Some(json!(7)));
            assert!(request.unwrap_err().detail.starts_with("`amount`"), "{amount}");
        }
    }

    #[test]
    fn numbers_are_read_as_clients_write_them() {
        let request = Incoming::parse(
            r#"{"kind":"bid","id":"a","lot":7,"amount":100.0,"shown":12.7,"more":1}"#,
        )
        .request;
        let Ok(Request::Bid(Offer { lot, amount, shown, .. })) = request else { panic!() };
        assert_eq!((&*lot, amount, shown), ("7", 100, Some(12)));
    }

    #[test]
    fn what_is_no_message_is_refused() {
        let long =
            json!({ "kind": "chat", "id": "a", "text": "é".repeat(TEXT_MAX + 1) }).to_string();
        for (text, reason) in [
            ("", "invalid"),
            ("[]", "invalid"),
            (r#"{"kind":"x"}"#, "invalid"),
            (&long, "too-large"),
        ] {
            assert_eq!(Incoming::parse(text).request.unwrap_err().reason, reason, "{text}");
        }
    }
}
