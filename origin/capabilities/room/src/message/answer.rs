//! The answer to a client's message.

use headwater_media::StreamName;
use headwater_sale::to_json;
use serde::Serialize;
use serde_json::Value;

use super::{Declined, Reason};
use crate::cursor::Cursor;
use crate::rules::Receipt;
use crate::signature::Signed;

/// What has become of a message.
#[derive(Debug)]
pub(crate) enum Verdict {
    Pong,
    /// A reaction or an upvote.
    Counted,
    /// A text is in the room's feed.
    Posted {
        message: Cursor,
        time: u64,
    },
    /// A fresh token counts, with these rights.
    Renewed {
        rights: Vec<&'static str>,
    },
    /// The rules have accepted or refused a bid or a vote.
    Decided {
        room: StreamName,
        signed: Signed,
    },
    /// It was turned down before that, or its outcome is unknown.
    Refused(Declined),
}

impl Verdict {
    /// The code of its refusal, unless it was accepted.
    pub(crate) fn reason(&self) -> Option<&str> {
        match self {
            Self::Decided { signed, .. } => signed.receipt.outcome.err().map(|why| why.reason()),
            Self::Refused(declined) => Some(&declined.refused.reason),
            _ => None,
        }
    }
}

#[derive(Debug)]
pub(crate) struct Answer {
    /// As the client wrote it.
    pub(crate) id: Option<Value>,
    /// What the client had received before.
    pub(crate) cursor: Cursor,
    /// When it was answered. A receipt and a text have a time of their own.
    pub(crate) time: u64,
    pub(crate) verdict: Verdict,
}

#[derive(Clone, Copy, Default, Serialize)]
#[serde(rename_all = "lowercase")]
enum Kind {
    #[default]
    Receipt,
    /// The outcome is unknown.
    Error,
    Pong,
}

/// An answer as the client gets it. The members are in the order of their names, as in all messages.
#[derive(Default, Serialize)]
struct Members<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    accepted: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    amount: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    cursor: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    detail: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    hash: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    id: Option<&'a Value>,
    kind: Kind,
    #[serde(skip_serializing_if = "Option::is_none")]
    lot: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    message: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    private: Option<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    retry_after: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    rights: Option<&'a [&'static str]>,
    #[serde(skip_serializing_if = "Option::is_none")]
    room: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    seq: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    signature: Option<&'a str>,
    time: u64,
}

impl<'a> Members<'a> {
    fn of_receipt(receipt: &'a Receipt) -> Self {
        let mut members = Self { time: receipt.time, ..Self::default() };
        members.accepted = Some(receipt.outcome.is_ok());
        match receipt.outcome {
            Ok(Receipt::UNLOGGED) => {}
            Ok((seq, hash)) => {
                members.seq = Some(seq);
                members.hash = Some(hash.to_string());
            }
            Err(refusal) => {
                members.reason = Some(refusal.reason());
                members.detail = Some(refusal.to_string());
            }
        }
        if let Some((lot, amount)) = &receipt.bid {
            members.lot = Some(lot);
            members.amount = Some(*amount);
        }
        members
    }

    fn of_verdict(verdict: &'a Verdict, now: u64) -> Self {
        let accepted = Self { accepted: Some(true), time: now, ..Self::default() };
        match verdict {
            Verdict::Pong => Self { kind: Kind::Pong, accepted: None, ..accepted },
            Verdict::Counted => accepted,
            Verdict::Posted { message, time } => {
                Self { message: Some(message.to_string()), time: *time, ..accepted }
            }
            Verdict::Renewed { rights } => Self { rights: Some(rights), ..accepted },
            Verdict::Decided { room, signed } => Self {
                room: signed.signature.is_some().then(|| room.as_str()),
                signature: signed.signature.as_deref(),
                private: signed.private_members(),
                detail: signed.outcome().err().map(|refused| refused.detail),
                ..Self::of_receipt(&signed.receipt)
            },
            Verdict::Refused(declined) => {
                let refused = &declined.refused;
                let is_unknown = refused.is(Reason::Unavailable);
                Self {
                    kind: if is_unknown { Kind::Error } else { Kind::Receipt },
                    accepted: if is_unknown { None } else { Some(false) },
                    reason: Some(&refused.reason),
                    detail: Some(refused.detail.clone()),
                    retry_after: declined.retry_after(),
                    ..accepted
                }
            }
        }
    }
}

impl Answer {
    fn members(&self) -> Members<'_> {
        Members {
            id: self.id.as_ref(),
            cursor: Some(self.cursor.to_string()),
            ..Members::of_verdict(&self.verdict, self.time)
        }
    }

    pub(crate) fn to_json(&self) -> Value {
        to_json(&self.members())
    }

    pub(crate) fn to_text(&self) -> String {
        // Texts and numbers always serialize.
        serde_json::to_string(&self.members()).unwrap_or_default()
    }
}

impl Receipt {
    /// The members of its answer.
    #[must_use]
    pub fn describe(&self) -> Value {
        to_json(&Members::of_receipt(self))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::message::Refused;
    use crate::rules::{Limit, Refusal};

    fn text_of(verdict: Verdict) -> String {
        let answer = Answer { id: Some(json!(7)), cursor: Cursor::default(), time: 9, verdict };
        assert_eq!(answer.to_text(), answer.to_json().to_string(), "members are sorted");
        answer.to_text()
    }

    #[test]
    fn an_unknown_outcome_is_an_error_and_no_receipt() {
        let text = text_of(Verdict::Refused(Refused::unreadable("why").into()));
        let members = r#""detail":"why","id":7,"kind":"error","reason":"unavailable","time":9"#;
        assert_eq!(text, format!(r#"{{"cursor":"0-0-0",{members}}}"#));
    }

    #[test]
    fn only_a_refusal_at_a_limit_names_the_limit() {
        for (refusal, names_it) in [(Refusal::Full, true), (Refusal::AlreadyVoted, false)] {
            let receipt = Receipt { time: 3, outcome: Err(refusal), bid: None };
            let signed = Signed { limit: Some(Limit::Voters), ..Signed::bare(receipt) };
            let room = StreamName::parse("sale").unwrap();
            let text = text_of(Verdict::Decided { room, signed });
            assert_eq!(text.contains("the limit of voters in a poll"), names_it, "{text}");
        }
    }

    #[test]
    fn a_socket_gets_the_same_bytes_as_a_post() {
        let bid = Some(("1".into(), 5));
        let receipt = Receipt { time: 3, outcome: Ok((4, Default::default())), bid };
        let private = Some(r#"{"amount":5}"#.into());
        let signed = Signed { receipt, signature: Some("s".into()), private, limit: None };
        let room = StreamName::parse("sale").unwrap();
        assert!(text_of(Verdict::Decided { room, signed }).ends_with(r#""time":3}"#));
        assert!(text_of(Verdict::Renewed { rights: vec!["bid"] }).contains(r#""rights":["bid"]"#));
        assert!(text_of(Verdict::Posted { message: Cursor::default(), time: 2 }).contains(":2}"));
    }
}
