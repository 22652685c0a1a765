//! What an operation asks of a room's sale.

use headwater_sale::catalogue::Listing;
use headwater_sale::{Bid, Command, LotCommand, Source};
use serde::{Deserialize, Serialize};

use super::Action;
use crate::entry::Hash;
use crate::secret::Secret;

/// What [`Action::Sale`] asks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SaleAction {
    /// `None` for a bidder's own.
    pub(crate) clerk: Option<String>,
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
}

impl SaleAction {
    pub(crate) fn action(clerk: Option<String>, request: SaleRequest) -> Action {
        Action::Sale(Box::new(Self { clerk, request, secret: None }))
    }

    pub(crate) fn bid(&self) -> Option<&Bid> {
        match &self.request {
            SaleRequest::Command(Command::Bid(bid)) => Some(bid),
            _ => None,
        }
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
        use LotCommand::{Close, Pass, Withdraw};
        matches!(
            self.request,
            SaleRequest::Command(Command::Lot(_, Close { .. } | Pass { .. } | Withdraw))
        )
    }

    /// The same for a repeat, also with a renewed token or at a node that sends a plain bid.
    pub(super) fn fingerprint(&self) -> u64 {
        let encoded = match &self.request {
            SaleRequest::Command(Command::Bid(Bid { lot, paddle, amount, source, .. })) => {
                match self.plain() {
                    Some(plain) => return plain.fingerprint(),
                    None => postcard::to_stdvec(&(lot, paddle, amount, source)),
                }
            }
            SaleRequest::ListUpload { digest, updates, .. } => {
                postcard::to_stdvec(&(digest, updates))
            }
            request => postcard::to_stdvec(request),
        };
        Hash::of(&encoded.unwrap_or_default()).short()
    }
}
