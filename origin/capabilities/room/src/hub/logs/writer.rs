//! Writes new entries from memory to an origin's files.

use std::sync::Arc;
use std::time::Duration;

use crate::Replica;

/// The least time between two writes. A busy room's entries share one sync.
const WRITE_INTERVAL: Duration = Duration::from_millis(100);

/// Keeps the files up to date.
pub(crate) async fn run(replica: &Arc<Replica>) {
    let mut changes = replica.changes.subscribe();
    let mut is_failing = false;
    loop {
        changes.mark_unchanged();
        if replica.state().logs.unwritten.is_empty() && !is_failing {
            // The replica outlives this loop.
            drop(changes.changed().await);
            continue;
        }
        let written = replica.with_files(Replica::flush).await;
        match &written {
            Err(error) if !is_failing => {
                tracing::error!(%error, "cannot write the rooms' logs; their entries are kept until it works");
            }
            Ok(()) if is_failing => tracing::info!("the rooms' logs are written again"),
            _ => {}
        }
        is_failing = written.is_err();
        metrics::counter!("headwater_room_write_failures_total").increment(is_failing.into());
        tokio::time::sleep(WRITE_INTERVAL).await;
    }
}
