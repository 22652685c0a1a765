//! What listeners get besides the log's entries and the states of lots and polls.

use std::collections::BTreeMap;

use headwater_sale::{Purchase, Standing, to_json};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::cursor::Cursor;

/// A message, by its `kind`.
#[derive(Serialize)]
#[serde(tag = "kind", rename_all = "kebab-case")]
pub(crate) enum Notice<'a> {
    /// The first on each connection.
    Welcome {
        subject: Option<&'a str>,
        rights: Vec<&'static str>,
        guests: bool,
        cluster: &'a str,
    },
    /// Messages are missing, and the whole state follows.
    Gap,
    /// The whole state has been sent.
    Synced,
    Chat {
        id: &'a str,
        subject: Option<&'a str>,
        text: &'a str,
    },
    /// `question` is the cursor of its first message.
    Question {
        id: &'a str,
        subject: Option<&'a str>,
        text: &'a str,
        question: String,
        votes: u64,
    },
    Reactions {
        counts: BTreeMap<String, u64>,
    },
    Replay(InstantReplay),
    /// `message` is the cursor of a chat message or a question.
    Deleted {
        message: String,
    },
    /// What a sale's clerk tells everybody.
    #[serde(rename = "notice")]
    FromClerk(&'a headwater_sale::Notice),
    /// For one bidder: a lot that it has won in an earlier sale.
    Purchase(&'a Purchase),
    /// Carries one of the following to the holders of the key with the tag `to`.
    Sealed {
        encrypted: String,
        to: String,
    },
    /// For one bidder.
    Standing(&'a Standing),
    /// For a bidder whose paddle is another account's.
    PaddleTaken,
    /// For clerks: what only they see of this lot has changed.
    Book {
        lot: &'a str,
    },
}

impl Notice<'_> {
    /// Its text for one listener.
    pub(crate) fn at(&self, cursor: Cursor, now: u64) -> String {
        stamped(to_json(self), cursor, now)
    }
}

/// A replay that a director starts for all listeners.
#[derive(Clone, Debug, Serialize, Deserialize, schemars::JsonSchema)]
#[schemars(rename = "Replay")]
pub(crate) struct InstantReplay {
    /// A capture time, in milliseconds since 1970.
    pub(crate) from: u64,
    pub(crate) to: u64,
    /// Null for the one that each viewer watches.
    pub(crate) angle: Option<String>,
    pub(crate) rate: f64,
}

/// A message's text: its members, its `cursor`, and a `time` unless it has one.
pub(crate) fn stamped(mut message: Value, cursor: Cursor, now: u64) -> String {
    if let Some(members) = message.as_object_mut() {
        members.insert("cursor".into(), cursor.to_string().into());
        members.entry("time").or_insert(now.into());
    }
    message.to_string()
}
