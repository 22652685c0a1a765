//! A room's earlier sales, of which the origins keep only the log.

use headwater_media::StreamName;

use super::{Clerk, Hub, LogReader, Query};
use crate::chain;
use crate::message::Refused;
use crate::rules::EndedSale;
use crate::rules::sale::{Replay, Sale};

fn unreadable(cause: impl std::fmt::Display) -> Refused {
    Refused::new(Refused::UNAVAILABLE, format!("that sale's log cannot be read: {cause}"))
}

impl Hub {
    /// Newest first.
    pub(crate) async fn ended_sales(&self, room: &StreamName) -> Result<Vec<EndedSale>, Refused> {
        self.query(room, &Query::Ended, &[]).await
    }
}

impl Clerk {
    /// An earlier sale as it ended, by a replay of its part of the log.
    pub(crate) async fn earlier_sale(&self, number: u32) -> Result<Sale, Refused> {
        let Self { hub, room, proof, .. } = self;
        let ended = hub.ended_sales(room).await?;
        let ended = ended.iter().find(|sale| sale.summary.sale == number).ok_or_else(|| {
            Refused::new(
                "not-found",
                format!("the room has no sale {number}: see GET sale/earlier"),
            )
        })?;
        let replica = hub.committer.as_ref().map(|committer| &committer.replica);
        let mut reader = LogReader::new(&hub.node, replica, room.as_str(), ended.entries);
        let mut replay = Replay::from_any_sale();
        while let Some(entries) = reader.next().await.map_err(unreadable)? {
            let entries = hub.with_private(room, &entries, proof).await?;
            let take = move || {
                let taken = chain::lines(&entries).try_for_each(|line| replay.take_line(line));
                taken.map(|()| replay)
            };
            let taken = tokio::task::spawn_blocking(take).await.map_err(unreadable)?;
            replay = taken.map_err(unreadable)?;
        }
        replay.into_sale().ok_or_else(|| unreadable("it has no terms"))
    }
}
