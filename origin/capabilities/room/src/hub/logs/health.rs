//! What is wrong with the origins' files. Each origin tells the others, and any tells the operator.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::Replica;
use crate::hub::Node;
use crate::hub::calls::{Call, ask};
use crate::hub::failure::within;
use crate::hub::node::other_origins;
use crate::replica::{Defect, supplied_copy_of};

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

pub(crate) struct Health {
    node: Arc<dyn Node>,
    replica: Arc<Replica>,
    /// What the other origins last reported, and when.
    troubles: Mutex<HashMap<u64, (Instant, Trouble)>>,
}

impl Health {
    pub(crate) fn new(node: &Arc<dyn Node>, replica: &Arc<Replica>) -> Self {
        Self { node: Arc::clone(node), replica: Arc::clone(replica), troubles: Mutex::default() }
    }

    /// Reports this origin's trouble to the others, and bounds the entries that wait for its disk.
    pub(crate) async fn run(&self) {
        let mut reported = Trouble::default();
        let mut backlogged_since = None;
        loop {
            let unwritten = self.measure();
            let mut trouble = self.trouble();
            trouble.faults.extend(self.node.fault());
            let is_alone_in_it = trouble.is_backlogged && !self.is_cluster_backlogged();
            backlogged_since =
                is_alone_in_it.then(|| backlogged_since.unwrap_or_else(Instant::now));
            let limit = self.node.limits().unwritten;
            if unwritten > 2 * limit && backlogged_since.is_some_and(|at| at.elapsed() > SHED_AFTER)
            {
                tracing::warn!(
                    unwritten,
                    "giving up entries that wait for the disk; they are fetched from the other origins later"
                );
                self.replica.shed_tails(limit);
            }
            if trouble != Trouble::default() || reported != trouble {
                self.tell_others(&trouble).await;
            }
            reported = trouble;
            self.replica.first_use().await;
            tokio::time::sleep(REPORT_INTERVAL).await;
        }
    }

    /// Sets the gauges, and returns the number of entries that wait for the disk.
    fn measure(&self) -> u64 {
        let logs = &self.replica.state().logs;
        metrics::gauge!("headwater_room_unwritten_entries").set(logs.unwritten_entries() as f64);
        metrics::gauge!("headwater_room_logs_incomplete").set(logs.defects.len() as f64);
        logs.unwritten_entries()
    }

    /// An origin that misses a report gets the next, and forgets the last by itself.
    async fn tell_others(&self, trouble: &Trouble) {
        let node = &*self.node;
        let call = Call::Trouble(node.id(), trouble.clone());
        let tell = |origin| within(REPORT_INTERVAL, ask::<()>(node, Some(origin), &call));
        join_all(other_origins(node).into_iter().map(tell)).await;
    }

    /// Each origin's id with each of its faults, as far as this origin knows.
    pub(crate) fn faults(&self) -> Vec<(u64, String)> {
        let mut troubles = self.reports();
        troubles.push((self.node.id(), self.trouble()));
        troubles.sort_by_key(|(origin, _)| *origin);
        let faults_of = |(origin, trouble): (u64, Trouble)| {
            trouble.faults.into_iter().map(move |fault| (origin, fault))
        };
        troubles.into_iter().flat_map(faults_of).collect()
    }

    pub(crate) fn is_backlogged(&self) -> bool {
        let limit = self.node.limits().unwritten;
        self.replica.state().logs.unwritten_entries() >= limit
    }

    /// Whether full backlogs leave no majority of origins that keeps new entries.
    pub(crate) fn is_cluster_backlogged(&self) -> bool {
        let others = self.reports().into_iter().filter(|(_, trouble)| trouble.is_backlogged);
        let mut backlogged: Vec<_> = others.map(|(origin, _)| origin).collect();
        backlogged.extend(self.is_backlogged().then(|| self.node.id()));
        if backlogged.is_empty() {
            return false;
        }
        let writing = self.node.origins().into_iter().filter(|origin| !backlogged.contains(origin));
        writing.count() * 2 <= self.node.members().len()
    }

    pub(crate) fn hear_of(&self, origin: u64, trouble: Trouble) {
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

/// A defect of one room's log, which shows as a description with its remedy.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{}", describe(room, defect))]
pub struct LogFault {
    room: String,
    defect: Defect,
}

impl LogFault {
    pub(super) fn new(room: &str, defect: &Defect) -> Self {
        Self { room: room.to_owned(), defect: defect.clone() }
    }
}

fn describe(room: &str, defect: &Defect) -> String {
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
