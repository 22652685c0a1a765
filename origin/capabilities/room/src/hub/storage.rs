//! Writes an origin's logs, and tells the operator and the other origins when that fails.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::calls::{Call, ask};
use super::commit::Committer;
use super::{Hub, within};
use crate::Replica;
use crate::replica::{Defect, supplied_copy_of};

/// The least time between two writes. A busy room's entries share one sync.
const WRITE_INTERVAL: Duration = Duration::from_millis(100);
const REPORT_INTERVAL: Duration = Duration::from_millis(500);
/// How long a report counts: six intervals.
const REPORT_LIFETIME: Duration = Duration::from_secs(3);
/// How long an origin is over its limit before it gives entries up. By then it would have heard if
/// the others could not write them either.
const SHED_AFTER: Duration = Duration::from_secs(5);
/// Rooms that are named in an origin's faults.
const NAMED_MAX: usize = 5;

/// What is wrong with an origin's files.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Trouble {
    /// Too many entries wait for its disk.
    is_backlogged: bool,
    /// For the operator, each with its remedy.
    faults: Vec<String>,
}

/// Keeps the files up to date.
pub(super) async fn write(replica: &Arc<Replica>) {
    let (mut changes, mut is_failing) = (replica.changes.subscribe(), false);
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

/// Reports this origin's trouble to the others, and bounds the entries that wait for its disk.
pub(super) async fn report_trouble(committer: &Committer) {
    let (node, replica) = (&*committer.node, &committer.replica);
    let (mut reported, mut backlogged_since) = (Trouble::default(), None);
    loop {
        let (unwritten, defects) = {
            let logs = &replica.state().logs;
            (logs.unwritten_entries(), logs.defects.len())
        };
        metrics::gauge!("headwater_room_unwritten_entries").set(unwritten as f64);
        metrics::gauge!("headwater_room_logs_incomplete").set(defects as f64);
        let mut trouble = committer.trouble();
        trouble.faults.extend(node.fault());
        let is_alone_in_it = trouble.is_backlogged && !committer.is_cluster_backlogged();
        backlogged_since = is_alone_in_it.then(|| backlogged_since.unwrap_or_else(Instant::now));
        let limit = node.limits().unwritten;
        if unwritten > 2 * limit && backlogged_since.is_some_and(|at| at.elapsed() > SHED_AFTER) {
            tracing::warn!(
                unwritten,
                "giving up entries that wait for the disk; they are fetched from the other origins later"
            );
            replica.shed_tails(limit);
        }
        if trouble != Trouble::default() || reported != trouble {
            let call = Call::Trouble(node.id(), trouble.clone());
            let others = node.origins().into_iter().filter(|origin| *origin != node.id());
            let tell = |origin| within(REPORT_INTERVAL, ask::<()>(node, Some(origin), &call));
            // One that misses a report gets the next, and forgets the last by itself.
            join_all(others.map(tell)).await;
        }
        reported = trouble;
        replica.first_use().await;
        tokio::time::sleep(REPORT_INTERVAL).await;
    }
}

impl Committer {
    pub(super) fn is_backlogged(&self) -> bool {
        let limit = self.node.limits().unwritten;
        self.replica.state().logs.unwritten_entries() >= limit
    }

    /// Whether full backlogs leave no majority of origins that keeps new entries.
    pub(super) fn is_cluster_backlogged(&self) -> bool {
        let others = self.reports().into_iter().filter(|(_, trouble)| trouble.is_backlogged);
        let mut backlogged: Vec<_> = others.map(|(origin, _)| origin).collect();
        backlogged.extend(self.is_backlogged().then(|| self.node.id()));
        if backlogged.is_empty() {
            return false;
        }
        let writing = self.node.origins().into_iter().filter(|it| !backlogged.contains(it));
        writing.count() * 2 <= self.node.members().len()
    }

    pub(super) fn hear_of(&self, origin: u64, trouble: Trouble) {
        let mut troubles = self.troubles.lock();
        troubles.retain(|_, (at, _)| at.elapsed() < REPORT_LIFETIME);
        troubles.insert(origin, (Instant::now(), trouble));
    }

    fn reports(&self) -> Vec<(u64, Trouble)> {
        let troubles = self.troubles.lock();
        let current = troubles.iter().filter(|(_, (at, _))| at.elapsed() < REPORT_LIFETIME);
        current.map(|(origin, (_, trouble))| (*origin, trouble.clone())).collect()
    }

    fn trouble(&self) -> Trouble {
        let is_backlogged = self.is_backlogged();
        let logs = &self.replica.state().logs;
        let mut faults = Vec::new();
        if logs.write_error.is_some() || is_backlogged {
            faults.push(format!(
                "it cannot write the rooms' logs ({}). {} entries wait; it takes no bids past \
                 [rooms] unwritten, or while no majority of the origins can write. Free some \
                 space, or mend its disk",
                logs.write_error.as_deref().unwrap_or("the disk is too slow"),
                logs.unwritten_entries(),
            ));
        }
        let mut lasting = logs.defects.iter().filter(|(_, defect)| **defect != Defect::Found);
        faults
            .extend(lasting.by_ref().take(NAMED_MAX).map(|(room, defect)| describe(room, defect)));
        if let more @ 1.. = lasting.count() {
            faults.push(format!("it lacks the logs of {more} more rooms"));
        }
        Trouble { is_backlogged, faults }
    }
}

pub(super) fn describe(room: &str, defect: &Defect) -> String {
    match defect {
        Defect::Found => format!("its copy of the log of the room {room} is being repaired"),
        Defect::Lost(seq, supplied) => format!(
            "no origin that is up has entry {seq} of the room {room} intact, so that room takes no \
             bids. Start an origin that has it; or restart this one, which writes the newest entries \
             again; or save an export of the log as rooms/{} in its data folder{}. If nothing helps, \
             make a backup and delete the room",
            supplied_copy_of(room),
            supplied
                .as_ref()
                .map_or_else(String::new, |why| format!(" (the file there is of no use: {why})")),
        ),
        Defect::Unwritable(error) => format!(
            "it cannot repair its copy of the log of the room {room} ({error}). Free some space, or \
             mend its disk"
        ),
    }
}

impl Hub {
    /// What is wrong with the origins' logs, as far as this origin knows: each origin's id, and a
    /// description with the remedy.
    #[must_use]
    pub fn faults(&self) -> Vec<(u64, String)> {
        let Some(committer) = &self.committer else { return Vec::new() };
        let mut troubles = committer.reports();
        troubles.push((self.node.id(), committer.trouble()));
        troubles.sort_by_key(|(origin, _)| *origin);
        let faults_of = |(origin, trouble): (u64, Trouble)| {
            trouble.faults.into_iter().map(move |fault| (origin, fault))
        };
        troubles.into_iter().flat_map(faults_of).collect()
    }
}
