//! Deletes what is older than `keep`, in the storage that a stream's section names now. Every origin does,
//! since a folder may be its own.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use headwater_cluster::command::Role;
use headwater_cluster::time::WrongClock;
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

fn cautious_time(recordings: &Recordings) -> WallTime {
    let cluster = &recordings.context.cluster;
    let millis = i64::try_from(cluster.time().0).unwrap_or(i64::MAX);
    earliest_time(recordings.context.clock.now(), millis, &cluster.wrong_clocks())
}

/// The earliest time that may be right, so that a clock that is ahead deletes nothing.
fn earliest_time(own: WallTime, cluster_millis: i64, wrong_clocks: &[WrongClock]) -> WallTime {
    let disputed = wrong_clocks.iter().filter(|clock| !clock.outvoted);
    let behind_millis = disputed.map(|clock| clock.offset_ms).fold(0, i64::min);
    own.min(WallTime(cluster_millis.saturating_add(behind_millis).saturating_mul(1_000)))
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

#[cfg(test)]
mod tests {
    use headwater_cluster::id::NodeId;

    use super::*;

    /// All times are in milliseconds.
    fn earliest(own: i64, cluster: i64, other: Option<(i64, bool)>) -> i64 {
        let clock = |(offset_ms, outvoted)| WrongClock { node: NodeId(2), offset_ms, outvoted };
        earliest_time(WallTime(own * 1_000), cluster, other.map(clock).as_slice()).0 / 1_000
    }

    #[test]
    fn a_clock_that_is_ahead_deletes_nothing() {
        assert_eq!(earliest(90_000, 10_000, Some((80_000, true))), 10_000);
        // Of two origins, the one that sets the cluster's time may be the wrong one.
        assert_eq!(earliest(90_000, 90_000, Some((-80_000, false))), 10_000);
        assert_eq!(earliest(10_000, 90_000, None), 10_000);
        assert_eq!(earliest(10_000, 10_000, Some((80_000, false))), 10_000);
    }

    #[test]
    fn a_clock_that_is_behind_and_outvoted_holds_up_no_other_origin() {
        assert_eq!(earliest(90_000, 90_000, Some((-80_000, true))), 90_000);
    }
}
