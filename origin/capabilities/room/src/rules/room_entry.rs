//! The members of the entries that are not a sale's. Old logs are replayed, so these never change.

use headwater_sale::to_json;
use serde::Serialize;
use serde_json::Value;

use super::Product;
use super::plain_lot::LotView;
use super::poll::PollView;

/// An entry, by its `kind`. The last four are also the messages that give a new listener the state.
#[derive(Serialize)]
#[serde(tag = "kind", rename_all = "kebab-case")]
pub(crate) enum RoomEntry<'a> {
    /// On a plain lot.
    Bid {
        id: &'a str,
        subject: &'a str,
        lot: &'a str,
        amount: u64,
        shown: Option<u64>,
        /// The lot's end after this bid.
        closes_at: Option<u64>,
    },
    Vote {
        poll: &'a str,
        #[serde(flatten)]
        ballot: Option<Ballot<'a>>,
    },
    Ban {
        #[serde(flatten)]
        ban: Option<Ban<'a>>,
    },
    SlowMode {
        interval: u64,
    },
    Product {
        product: Option<&'a Product>,
    },
    #[serde(untagged)]
    Lot(LotView<'a>),
    #[serde(untagged)]
    Poll(PollView<'a>),
}

#[derive(Serialize)]
pub(crate) struct Ballot<'a> {
    pub(super) id: &'a str,
    pub(super) subject: &'a str,
    pub(super) choice: usize,
}

#[derive(Serialize)]
pub(crate) struct Ban<'a> {
    pub(super) subject: &'a str,
    pub(super) banned: bool,
}

impl RoomEntry<'_> {
    /// Takes out who has voted or is banned. Bidders can read a sale's log, so it seals that.
    pub(super) fn take_personal(&mut self) -> Option<Value> {
        match self {
            Self::Vote { ballot, .. } => ballot.take().map(|ballot| to_json(&ballot)),
            Self::Ban { ban } => ban.take().map(|ban| to_json(&ban)),
            _ => None,
        }
    }
}
