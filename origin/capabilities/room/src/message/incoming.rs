//! Parses the messages that clients send.

use serde_json::Value;

use super::{MESSAGE_BYTES_MAX, NAME_MAX, Reason, Refused, TEXT_MAX, integer, printable, text};
use crate::cursor::Cursor;
use crate::rules::Choice;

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
    CancelMaximum { id: String, lot: String },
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
        let id = message.as_ref().ok().and_then(id_in);
        let request = match message {
            _ if text.len() > MESSAGE_BYTES_MAX => Err(Refused::because(
                Reason::TooLarge,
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
        if !text.contains(r#""token""#) {
            return None;
        }
        let message: Value = text.parse().ok()?;
        let token = message["token"].as_str().filter(|token| !token.is_empty());
        let token = token.ok_or_else(|| Refused::invalid("`token` must be the fresh token"));
        let id = id_in(&message);
        (message["kind"] == "token").then(|| Self { id, token: token.map(str::to_owned) })
    }
}

/// A message's `id`, if it is a valid one.
fn id_in(message: &Value) -> Option<Value> {
    name(message, "id").is_ok().then(|| message["id"].clone())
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
            shown: message["shown"].as_f64().filter(|time| *time >= 0.0).map(|time| time as u64),
        }),
        Some("cancel-max") => {
            Request::CancelMaximum { id: name(message, "id")?, lot: name(message, "lot")? }
        }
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
            let cursor = message["question"].as_str().and_then(|cursor| cursor.parse().ok());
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

#[cfg(test)]
mod tests {
    use serde_json::json;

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
