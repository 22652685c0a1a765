//! A room's state, as the API shows it.

use std::collections::BTreeSet;

use headwater_sale::{SaleLotView, SaleView};
use schemars::JsonSchema;
use serde::Serialize;

use super::plain_lot::LotView;
use super::poll::PollView;
use super::{Product, Room};

#[derive(JsonSchema)]
#[serde(untagged)]
#[expect(dead_code, reason = "it only describes the API")]
enum AnyLot {
    Plain(Box<LotView<'static>>),
    OfSale(Box<SaleLotView>),
}

/// A room's state.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "Room")]
pub(crate) struct RoomView<'a> {
    /// Its stream's name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) room: Option<&'a str>,
    /// The number of entries in its log.
    seq: u64,
    /// Of the last entry.
    hash: String,
    /// Those of a sale come last, in the catalogue's order.
    #[schemars(with = "Vec<AnyLot>")]
    lots: Vec<LotView<'a>>,
    polls: Vec<PollView<'a>>,
    /// Banned subjects. Callers without credentials do not get them.
    #[serde(skip_serializing_if = "Option::is_none")]
    bans: Option<&'a BTreeSet<String>>,
    /// The least milliseconds between a subject's chat messages.
    slow_mode: u64,
    product: Option<&'a Product>,
    /// If it has sale terms.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) sale: Option<SaleView>,
}

impl<'a> RoomView<'a> {
    pub(crate) fn mark_counted(&mut self, is_counted: impl Fn(&str) -> bool) {
        for poll in &mut self.polls {
            poll.counted = is_counted(poll.poll);
        }
    }

    /// Without the room's name and its sale.
    pub(crate) fn of(room: &'a Room) -> Self {
        Self {
            room: None,
            seq: room.head.seq,
            hash: room.head.hash.to_string(),
            lots: room.lots.iter().map(|(name, lot)| lot.view(name)).collect(),
            polls: room.polls.iter().map(|(name, poll)| poll.view(name)).collect(),
            bans: Some(&room.bans),
            slow_mode: room.slow_mode_ms,
            product: room.product.as_ref(),
            sale: None,
        }
    }
}
