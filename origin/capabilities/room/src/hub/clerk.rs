//! What a clerk does in a sale.

use std::sync::Arc;

use headwater_media::StreamName;
use serde::de::DeserializeOwned;

use super::commit::Signed;
use super::{Hub, Query};
use crate::catalogue::Listing;
use crate::entry::Hash;
use crate::message::Refused;
use crate::rules::sale::{Command, LotCommand};
use crate::rules::{Operation, Request, SaleAction, SaleRefusal};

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
    /// See [`Visitor::proof`](super::Visitor::proof).
    pub(crate) proof: Vec<u8>,
}

pub(crate) fn random_id() -> Result<String, Refused> {
    headwater_access::signing::random_text(12).map_err(Refused::unavailable)
}

impl Clerk {
    async fn submit(&self, key: Option<&str>, request: Request) -> Result<Signed, Refused> {
        // Two clerks may choose the same key.
        let id = key.map_or_else(random_id, |key| Ok(format!("{}\n{key}", self.name)))?;
        let action = SaleAction::action(Some(self.name.clone()), request);
        let operation =
            Operation { room: self.room.to_string(), subject: String::new(), id, action };
        self.hub.submit(operation).await
    }

    pub(crate) async fn command(&self, command: Command) -> Result<Signed, Refused> {
        let is_large = matches!(command, Command::Terms(_) | Command::Lot(_, LotCommand::Edit(_)));
        let _turn = if is_large { Some(self.hub.large_operations.lock().await) } else { None };
        self.submit(self.key.as_deref(), Request::Command(command)).await
    }

    pub(crate) async fn on_lot(&self, lot: String, command: LotCommand) -> Result<Signed, Refused> {
        self.command(Command::Lot(lot, command)).await
    }

    /// Puts all the lots into the catalogue, or none.
    pub(crate) async fn list(&self, lots: &[Listing], updates: bool) -> Result<Signed, Refused> {
        let encoded = postcard::to_stdvec(lots).map_err(Refused::unavailable)?;
        let (upload, mut offset) = (random_id()?, 0);
        while offset < lots.len() {
            let part = lots[offset..offset + fitting(&lots[offset..])].to_vec();
            let (count, _turn) = (part.len(), self.hub.large_operations.lock().await);
            let request = Request::Upload { upload: upload.clone(), offset, lots: part };
            self.submit(None, request).await?.receipt.outcome?;
            offset += count;
        }
        let digest = Hash::of(&encoded).short();
        let request = Request::ListUpload { upload, count: lots.len(), digest, updates };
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
        self.hub.committer.as_ref()?.replica.rooms().sale(self.room.as_str())?.last_clerk.clone()
    }

    pub(crate) async fn query<T: DeserializeOwned>(&self, query: &Query) -> Result<T, Refused> {
        self.hub.query(&self.room, query, &self.proof).await
    }
}

/// How many of the first lots go into one operation: at least one.
fn fitting(lots: &[Listing]) -> usize {
    let size_of = |listing| postcard::to_stdvec(listing).map_or(0, |bytes| bytes.len());
    let sums = lots.iter().scan(0, |sum, listing| {
        *sum += size_of(listing);
        Some(*sum)
    });
    sums.take_while(|sum| *sum <= UPLOAD_BYTES_MAX).count().max(1)
}
