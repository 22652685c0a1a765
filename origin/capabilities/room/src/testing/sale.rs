//! A clerk's first steps, for tests outside this crate.

use std::sync::Arc;

use headwater_media::StreamName;
use headwater_sale::catalogue::Listing;
use headwater_sale::{Command, LotCommand, Terms};

use crate::hub::{Clerk, Hub};
use crate::message::Refused;

/// Begins a sale with lots named from `1`, and opens the first.
///
/// # Errors
/// A step is refused, or its outcome is unknown.
pub async fn begin_sale(hub: &Arc<Hub>, room: &StreamName, lots: u32) -> Result<(), Refused> {
    let (hub, room) = (Arc::clone(hub), room.clone());
    let clerk = Clerk { hub, room, name: "clerk".into(), key: None, proof: Vec::new() };
    let terms = Terms { currency: "EUR".into(), ..Terms::default() };
    clerk.command(Command::Terms(terms)).await?.receipt.outcome?;
    let listing = |lot: u32| Listing {
        lot: lot.to_string(),
        title: format!("Lot {lot}"),
        ..Listing::default()
    };
    let catalogue: Vec<_> = (1..=lots).map(listing).collect();
    clerk.list(&catalogue, false).await?.receipt.outcome?;
    clerk.on_lot("1".into(), LotCommand::Open).await?.receipt.outcome?;
    Ok(())
}
