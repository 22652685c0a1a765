//! A room's earlier sales, of which the origins keep only the log.

use headwater_media::StreamName;
use headwater_sale::{Replay, ReplayError, Sale};

use crate::chain;
use crate::hub::Hub;
use crate::message::{Denial, Refused};

fn unreadable(cause: impl std::fmt::Display) -> Refused {
    Refused::unreadable(format_args!("that sale's log cannot be read: {cause}"))
}

/// Makes a sale anew from its part of the log, for the clerk with this `proof`.
pub(super) async fn replay(
    hub: &Hub,
    room: &StreamName,
    number: u32,
    proof: &[u8],
) -> Result<Sale, Refused> {
    let ended = hub.queries.ended_sales(room).await?;
    let ended = ended.iter().find(|sale| sale.summary.sale == number);
    let (from, until) = ended.ok_or(Denial::NoSuchSale(number))?.entries;
    let mut reader = hub.copies.reader(room.as_str(), from, until);
    let mut replay = Replay::from_any_sale();
    while let Some(entries) = reader.next().await.map_err(unreadable)? {
        let entries = hub.queries.with_private(room, &entries, proof).await?;
        let take = move || {
            let taken = chain::lines(&entries).try_for_each(|line| replay.take_line(line));
            taken.map(|()| replay)
        };
        let taken = tokio::task::spawn_blocking(take).await.map_err(unreadable)?;
        replay = taken.map_err(unreadable)?;
    }
    replay.into_sale().ok_or_else(|| unreadable(ReplayError::LacksTerms))
}
