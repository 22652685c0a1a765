//! Deletes what is older than `keep`, in the storage that a stream's section names now. Every origin does,
//! since a folder may be its own.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use headwater_cluster::command::Role;
use headwater_media::WallTime;

use super::{Recordings, State};
use crate::StorageError;
use crate::config::Record;

/// Retention runs ten times within the shortest `keep`, within these bounds.
const INTERVALS: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(3_600));
/// In this time a new origin has compared its clock with the others'.
const CLOCK_CHECK: Duration = Duration::from_secs(5);

pub(super) async fn run(recordings: &Recordings) {
    let (cluster, mut config) = (&recordings.context.cluster, recordings.archives.config.clone());
    if cluster.role() != Role::Origin {
        return;
    }
    let has_other_nodes = cluster.view().borrow().nodes().nth(1).is_some();
    if has_other_nodes {
        while cluster.linearizable().await.is_err() {
            tokio::time::sleep(CLOCK_CHECK).await;
        }
        tokio::time::sleep(CLOCK_CHECK).await;
    }
    loop {
        let known = Arc::clone(&config.borrow_and_update());
        let mut rules: Vec<&Record> = known.list().iter().collect();
        rules.retain(|rule| !rule.keep.is_zero());
        let locations: BTreeSet<_> = rules.iter().filter_map(|rule| rule.to.as_deref()).collect();
        for to in locations {
            if let Err(error) = expire_in(to, recordings).await {
                tracing::warn!(to, %error, "cannot delete old recordings now");
            }
        }
        let interval = rules.iter().map(|rule| rule.keep / 10).min().unwrap_or(Duration::MAX);
        let (shortest, longest) = INTERVALS;
        tokio::time::sleep(shortest).await;
        tokio::select! {
            () = tokio::time::sleep(interval.clamp(shortest, longest) - shortest) => {}
            _ = config.wait_for(|new| new.list::<Record>() != known.list::<Record>()) => {}
        }
    }
}

/// The earliest time of the origins, so that a clock that is ahead deletes nothing.
fn cautious_time(recordings: &Recordings) -> WallTime {
    let cluster = &recordings.context.cluster;
    let behind_ms = cluster
        .wrong_clocks()
        .iter()
        .filter(|clock| !clock.outvoted)
        .map(|clock| clock.offset_ms)
        .min();
    let millis = i64::try_from(cluster.time().0).unwrap_or(i64::MAX);
    let micros = millis.saturating_add(behind_ms.unwrap_or(0).min(0)).saturating_mul(1_000);
    recordings.context.clock.now().min(WallTime(micros))
}

async fn expire_in(to: &str, recordings: &Recordings) -> Result<(), StorageError> {
    let (archive, now) = (recordings.archives.open(to)?, cautious_time(recordings));
    for stream in archive.streams().await? {
        let expires_here = |rule: &Record| rule.to.as_deref() == Some(to) && !rule.keep.is_zero();
        let Some(rule) = recordings.archives.rule(&stream).filter(expires_here) else { continue };
        let before = now.plus_micros(-i64::try_from(rule.keep.as_micros()).unwrap_or(i64::MAX));
        // Any of its recordings may be the one that runs.
        let Ok(state) = recordings.state(&stream) else { continue };
        if archive.expire(&stream, before, state.and_then(State::running)).await? > 0 {
            tracing::info!(%stream, before = before.to_rfc3339_millis(), "deleted old recordings");
        }
    }
    Ok(())
}
