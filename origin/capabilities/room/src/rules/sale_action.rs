//! What an operation asks of a room's sale.

use std::borrow::Cow;

use headwater_sale::catalogue::Listing;
use headwater_sale::{Bid, Cancellation, Command, LotCommand, Source};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de, ser};

use super::{Action, EncodeError};
use crate::entry::Hash;
use crate::secret::Secret;

/// What [`Action::Sale`] asks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SaleAction {
    /// `None` for a bidder's own.
    pub(crate) clerk: Option<String>,
    #[serde(serialize_with = "write_request", deserialize_with = "read_request")]
    pub(crate) request: SaleRequest,
    /// For a room that gets its first terms. The origin that commits it chooses it.
    pub(crate) secret: Option<Secret>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum SaleRequest {
    Command(Command),
    /// A part of a catalogue, which may be too large for one batch. It writes no entry.
    Upload {
        upload: String,
        offset: usize,
        lots: Vec<Listing>,
    },
    /// Lists all `count` lots of an upload. `digest` tells a repeat from another catalogue.
    ListUpload {
        upload: String,
        count: usize,
        digest: u64,
        updates: bool,
    },
    /// Only between nodes and in the Raft log: the JSON of a request with members that are stored by name.
    Named(String),
}

impl SaleRequest {
    /// Whether it brings a catalogue, or a part of one.
    pub(crate) fn lists_lots(&self) -> bool {
        matches!(self, Self::Upload { .. } | Self::Command(Command::List { .. }))
    }

    /// Whether postcard would leave a part of it out.
    fn has_named_members(&self) -> bool {
        if matches!(self, Self::Command(Command::Bid(_) | Command::Register { .. })) {
            return false;
        }
        let by_position = postcard::to_vec(self).ok();
        let read = by_position.and_then(|bytes| postcard::from_bytes::<Self>(&bytes).ok());
        read.as_ref() != Some(self)
    }

    /// In the form that released nodes read, if that holds all of it.
    fn to_stored(&self) -> serde_json::Result<Cow<'_, Self>> {
        if !self.has_named_members() {
            return Ok(Cow::Borrowed(self));
        }
        serde_json::to_string(self).map(|json| Cow::Owned(Self::Named(json)))
    }

    /// As a batch has it.
    pub(crate) fn encode(&self) -> Result<Vec<u8>, EncodeError> {
        postcard::to_vec(&self.to_stored().map_err(<EncodeError as ser::Error>::custom)?)
    }
}

fn write_request<S: Serializer>(request: &SaleRequest, serializer: S) -> Result<S::Ok, S::Error> {
    request.to_stored().map_err(ser::Error::custom)?.serialize(serializer)
}

fn read_request<'de, D: Deserializer<'de>>(deserializer: D) -> Result<SaleRequest, D::Error> {
    match SaleRequest::deserialize(deserializer)? {
        SaleRequest::Named(json) => serde_json::from_str(&json).map_err(de::Error::custom),
        request => Ok(request),
    }
}

impl SaleAction {
    pub(crate) fn action(clerk: Option<String>, request: SaleRequest) -> Action {
        Action::Sale(Box::new(Self { clerk, request, secret: None }))
    }

    pub(crate) fn command(&self) -> Option<&Command> {
        match &self.request {
            SaleRequest::Command(command) => Some(command),
            _ => None,
        }
    }

    pub(crate) fn bid(&self) -> Option<&Bid> {
        match self.command()? {
            Command::Bid(bid) | Command::Replace { bid, .. } => Some(bid),
            _ => None,
        }
    }

    /// Whether origins of the first release with sales cannot read it.
    pub(crate) fn needs_newest_rules(&self) -> bool {
        self.command().is_some_and(Command::is_of_newest_rules) || self.request.has_named_members()
    }

    /// The same as a room without a sale knows it, if it does.
    pub(crate) fn plain(&self) -> Option<Action> {
        match &self.request {
            SaleRequest::Command(Command::Bid(bid)) if bid.source == Source::Online => {
                Some(Action::Bid { lot: bid.lot.clone(), amount: bid.amount?, shown: bid.shown })
            }
            SaleRequest::Command(Command::Lot(lot, LotCommand::Close { .. })) => {
                Some(Action::CloseLot { lot: lot.clone() })
            }
            _ => None,
        }
    }

    pub(super) fn closes_a_lot(&self) -> bool {
        use LotCommand::{Close, Pass, SellBelowReserve, Withdraw};
        matches!(
            self.request,
            SaleRequest::Command(Command::Lot(
                _,
                Close { .. } | SellBelowReserve { .. } | Pass { .. } | Withdraw
            ))
        )
    }

    /// The same for a repeat, also with a renewed token or at a node that sends a plain bid.
    pub(super) fn fingerprint(&self) -> u64 {
        let encoded = match &self.request {
            SaleRequest::Command(Command::Bid(Bid { lot, paddle, amount, source, .. })) => {
                match self.plain() {
                    Some(plain) => return plain.fingerprint(),
                    None => postcard::to_vec(&(lot, paddle, amount, source)),
                }
            }
            SaleRequest::ListUpload { digest, updates, .. } => postcard::to_vec(&(digest, updates)),
            SaleRequest::Command(Command::CancelMaximum(Cancellation { lot, paddle, .. })) => {
                postcard::to_vec(&(lot, paddle))
            }
            request => request.encode(),
        };
        Hash::of(&encoded.unwrap_or_default()).short()
    }
}
