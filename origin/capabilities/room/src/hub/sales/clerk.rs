//! What a clerk does in a sale.

use std::sync::Arc;

use headwater_media::StreamName;
use headwater_sale::catalogue::Listing;
use headwater_sale::{Command, LotCommand, Sale, SaleLotView, to_json};
use serde::de::DeserializeOwned;

use super::{Query, earlier};
use crate::entry::Hash;
use crate::hub::{Failure, Hub, random_id};
use crate::message::Refused;
use crate::rules::{Operation, SaleAction, SaleRefusal, SaleRequest};
use crate::signature::Signed;

/// Leaves most of a batch to the bids.
const UPLOAD_BYTES_MAX: usize = 128 << 10;
/// Listings in one question to an origin.
const OBJECTIONS_MAX: usize = 1_000;

/// A clerk's request to one room. Its right is checked.
pub(crate) struct Clerk {
    pub(crate) hub: Arc<Hub>,
    pub(crate) room: StreamName,
    /// As the log shows it.
    pub(crate) name: String,
    /// Makes a repeat of the request act once.
    pub(crate) key: Option<String>,
    /// See [`Visitor::proof`](crate::hub::Visitor::proof).
    pub(crate) proof: Vec<u8>,
}

impl Clerk {
    async fn submit(&self, key: Option<&str>, request: SaleRequest) -> Result<Signed, Refused> {
        // Two clerks may choose the same key.
        let id = key.map_or_else(random_id, |key| Ok(format!("{}\n{key}", self.name)))?;
        let action = SaleAction::action(Some(self.name.clone()), request);
        let operation =
            Operation { room: self.room.to_string(), subject: String::new(), id, action };
        self.hub.decisions.submit(operation).await
    }

    pub(crate) async fn command(&self, command: Command) -> Result<Signed, Refused> {
        let is_large = matches!(
            command,
            Command::Terms(_)
                | Command::Lot(_, LotCommand::Edit(_))
                | Command::EnterAll(_)
                | Command::LeaveAll(_)
        );
        let _turn = if is_large { Some(self.hub.decisions.turn_for_large().await) } else { None };
        self.submit(self.key.as_deref(), SaleRequest::Command(command)).await
    }

    pub(crate) async fn on_lot(&self, lot: String, command: LotCommand) -> Result<Signed, Refused> {
        self.command(Command::Lot(lot, command)).await
    }

    /// Puts all the lots into the catalogue, or none.
    pub(crate) async fn list(&self, lots: &[Listing], updates: bool) -> Result<Signed, Refused> {
        let digest = digest_of(lots).map_err(Refused::unavailable)?;
        let upload = random_id()?;
        let mut offset = 0;
        while offset < lots.len() {
            let part = lots[offset..offset + fitting(&lots[offset..])].to_vec();
            let count = part.len();
            let _turn = self.hub.decisions.turn_for_large().await;
            let request = SaleRequest::Upload { upload: upload.clone(), offset, lots: part };
            self.submit(None, request).await?.receipt.outcome?;
            offset += count;
        }
        let request = SaleRequest::ListUpload { upload, count: lots.len(), digest, updates };
        self.submit(self.key.as_deref(), request).await
    }

    /// For each of the lots, why it cannot go into the catalogue now.
    pub(crate) async fn objections(
        &self,
        lots: &[Listing],
        updates: bool,
    ) -> Result<Vec<Option<SaleRefusal>>, Refused> {
        let name_and_end = |listing: &Listing| Listing {
            lot: listing.lot.clone(),
            closes_at: listing.closes_at,
            ..Listing::default()
        };
        let mut all = Vec::new();
        for part in lots.chunks(OBJECTIONS_MAX) {
            let query =
                Query::Objections { lots: part.iter().map(name_and_end).collect(), updates };
            all.append(&mut self.query(&query).await?);
        }
        Ok(all)
    }

    /// On an origin: the clerk who has last written an entry.
    pub(crate) fn last_clerk(&self) -> Option<String> {
        let rooms = self.hub.origin.as_ref()?.committer.replica.rooms();
        rooms.sale(self.room.as_str())?.last_clerk.clone()
    }

    pub(crate) async fn query<T: DeserializeOwned>(&self, query: &Query) -> Result<T, Refused> {
        self.hub.queries.ask(&self.room, query, &self.proof).await
    }

    /// The present sale's lots, with their secrets.
    pub(crate) async fn lots(&self) -> Result<Vec<SaleLotView>, Refused> {
        self.hub.queries.all_lots(&self.room, Some(&self.proof)).await
    }

    /// An earlier sale as it ended.
    pub(crate) async fn earlier_sale(&self, number: u32) -> Result<Sale, Refused> {
        earlier::replay(&self.hub, &self.room, number, &self.proof).await
    }
}

/// Tells one catalogue from another. For one that a released node can send, it is the same as there.
fn digest_of(lots: &[Listing]) -> Result<u64, Failure> {
    let by_position = postcard::to_vec(lots)?;
    if postcard::from_bytes::<Vec<Listing>>(&by_position)? == lots {
        return Ok(Hash::of(&by_position).short());
    }
    Ok(Hash::of(to_json(&lots).to_string().as_bytes()).short())
}

/// How many of the first lots go into one operation: at least one.
fn fitting(lots: &[Listing]) -> usize {
    // JSON is the longer of the two forms in which they may be sent.
    let size_of = |listing| serde_json::to_vec(listing).map_or(0, |bytes| bytes.len());
    let sums = lots.iter().scan(0, |sum, listing| {
        *sum += size_of(listing);
        Some(*sum)
    });
    sums.take_while(|sum| *sum <= UPLOAD_BYTES_MAX).count().max(1)
}
