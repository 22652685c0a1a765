//! Has snapshots made when they are due, and drops the entries that they cover.

use std::time::Duration;

use openraft::Raft;
use tokio::sync::watch;

use crate::raft::TypeConfig;
use crate::store::{Growth, StateMachine};

/// A replica that is fewer entries behind catches up without a snapshot.
const ENTRIES_KEPT: u64 = 1_000;
/// Entries that are dropped in one write. The log's next append waits for that write.
const PURGE_STEP: u64 = 200;
const PURGE_PAUSE: Duration = Duration::from_millis(20);
/// Raft ignores a request for a snapshot while it makes one.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// Ends when Raft stops.
pub(super) async fn run(raft: Raft<TypeConfig, StateMachine>, growth: watch::Receiver<Growth>) {
    tokio::join!(make_snapshots(&raft, growth), purge(&raft));
}

async fn make_snapshots(
    raft: &Raft<TypeConfig, StateMachine>,
    mut growth: watch::Receiver<Growth>,
) -> Option<()> {
    loop {
        growth.wait_for(Growth::is_snapshot_due).await.ok()?;
        raft.trigger().snapshot().await.ok()?;
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

async fn purge(raft: &Raft<TypeConfig, StateMachine>) -> Option<()> {
    let last_to_drop = |metrics: &openraft::RaftMetrics<TypeConfig>| {
        let covered = metrics.snapshot?.index.checked_sub(ENTRIES_KEPT)?;
        let first = metrics.purged.map_or(0, |purged| purged.index + 1);
        (first <= covered).then(|| covered.min(first + PURGE_STEP - 1))
    };
    loop {
        let wait = raft.wait(None);
        let metrics = wait.metrics(|metrics| last_to_drop(metrics).is_some(), "a new snapshot");
        raft.trigger().purge_log(last_to_drop(&metrics.await.ok()?)?).await.ok()?;
        tokio::time::sleep(PURGE_PAUSE).await;
    }
}
