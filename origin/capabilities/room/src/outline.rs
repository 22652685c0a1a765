//! What those who pass an entry on must know of it: the host of its room, and its webhooks.

use serde::Deserialize;
use serde_json::Value;

pub(crate) const BIDDER_OUTBID: &str = "bidder.outbid";
pub(crate) const LOT_CLOSED: &str = "lot.closed";
pub(crate) const LOT_REOPENED: &str = "lot.reopened";

/// An entry's `kind`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Kind {
    Bid,
    Retraction,
    Lot,
    Vote,
    Poll,
    Ban,
    SlowMode,
    Product,
    /// The other entries of a sale, which no listener gets as they are.
    #[default]
    #[serde(other)]
    Other,
}

/// Some members of an entry of any kind.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Outline<'a> {
    pub(crate) kind: Kind,
    pub(crate) v: u64,
    pub(crate) seq: u64,
    pub(crate) time: u64,
    pub(crate) hash: &'a str,
    pub(crate) previous: &'a str,
    /// Only a sale's entries have it.
    pub(crate) action: Option<&'a str>,
    pub(crate) lot: Option<&'a str>,
    pub(crate) poll: Option<&'a str>,
    /// Its private members.
    pub(crate) encrypted: Option<&'a str>,
    state: Option<&'a str>,
    #[serde(borrow)]
    changes: Changes<'a>,
}

/// What a clerk has edited.
#[derive(Debug, Default, Deserialize)]
struct Changes<'a> {
    buyer: Option<&'a str>,
}

impl<'a> Outline<'a> {
    /// JSON that is no entry has the kind [`Kind::Other`].
    pub(crate) fn of(entry: &'a Value) -> Self {
        Self::deserialize(entry).unwrap_or_default()
    }

    /// The webhook that reports it. A result is reported again when its buyer is corrected.
    pub(crate) fn event(&self) -> Option<&'static str> {
        match self.action {
            _ if self.kind != Kind::Lot => None,
            Some("reopen") => Some(LOT_REOPENED),
            Some("edit") if self.changes.buyer.is_none() => None,
            _ => (self.state == Some("closed")).then_some(LOT_CLOSED),
        }
    }
}

pub(crate) fn event_of(entry: &Value) -> Option<&'static str> {
    Outline::of(entry).event()
}
