//! Rebuilds the logs that an origin's files lack, or hold damaged.
//!
//! A repair collects the log in a draft, from all copies that it can reach. The draft takes the
//! file's place only once its chain has arrived at the head in the replicated state.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use tokio::time::Instant;

use super::{LogFault, LogReader, Missing};
use crate::Replica;
use crate::entry::Head;
use crate::hub::Node;
use crate::replica::{Defect, draft_of};

/// Repairs at once.
const REPAIRS_MAX: usize = 8;
/// Files that one turn of a blocking thread looks at.
const CHECKS_MAX: usize = 256;
const RETRY_PAUSE_MIN: Duration = Duration::from_millis(250);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(4);
/// How long an origin that is up and does not answer is waited for, before a log counts as lost.
const PATIENCE: Duration = Duration::from_secs(20);

/// Why a repair has failed.
enum RepairError {
    Missing(Missing),
    Disk(io::Error),
    /// The room has changed under it.
    Outdated,
}

pub(crate) async fn run(node: &Arc<dyn Node>, replica: &Arc<Replica>) {
    let mut pause = RETRY_PAUSE_MIN;
    let mut retry_at = Instant::now();
    let mut stuck_since = None;
    loop {
        let began = Instant::now();
        let are_checked = check_ends(replica).await;
        let is_retry = began >= retry_at;
        let is_due = |(_, defect): &(&String, &Defect)| is_retry || **defect == Defect::Found;
        let rooms: Vec<_> = replica
            .state()
            .logs
            .defects
            .iter()
            .filter(is_due)
            .map(|(room, _)| room.clone())
            .collect();
        let is_patient = stuck_since.is_none_or(|since: Instant| since.elapsed() < PATIENCE);
        let repair = |room: String| async move { repair(node, replica, &room, is_patient).await };
        stream::iter(rooms).for_each_concurrent(REPAIRS_MAX, repair).await;
        let (has_defects, is_undecided) = {
            let defects = &replica.state().logs.defects;
            (!defects.is_empty(), defects.values().any(|defect| *defect == Defect::Found))
        };
        stuck_since = is_undecided.then(|| stuck_since.unwrap_or(began));
        if is_undecided || !are_checked {
            tokio::time::sleep(RETRY_PAUSE_MIN).await;
        } else if has_defects {
            if is_retry {
                // However many logs are lost, the retries take a tenth of the time.
                retry_at = Instant::now() + pause.max(began.elapsed() * 10);
                pause = (pause * 2).min(RETRY_PAUSE_MAX);
            }
            drop(tokio::time::timeout_at(retry_at, replica.defects_found.notified()).await);
        } else {
            pause = RETRY_PAUSE_MIN;
            replica.defects_found.notified().await;
        }
    }
}

/// Looks at the end of each file that a snapshot has left in doubt. Returns whether that is done.
async fn check_ends(replica: &Arc<Replica>) -> bool {
    let rooms: Vec<_> = replica.state().logs.unchecked.iter().cloned().collect();
    for rooms in rooms.chunks(CHECKS_MAX).map(<[String]>::to_vec) {
        let check = move |replica: &Replica| {
            rooms.iter().map(|room| replica.check_end(room)).fold(Ok(()), Result::and)
        };
        if let Err(error) = replica.with_files(check).await {
            tracing::debug!(%error, "cannot check a room's log yet");
        }
    }
    replica.state().logs.unchecked.is_empty()
}

async fn repair(node: &Arc<dyn Node>, replica: &Arc<Replica>, room: &str, is_patient: bool) {
    let rebuilt = rebuild(node, replica, room).await;
    let defect = match rebuilt {
        Ok(()) => {
            metrics::counter!("headwater_room_logs_repaired_total").increment(1);
            return tracing::info!(room, "a room's log is complete again");
        }
        Err(RepairError::Missing(missing)) if missing.is_certain || !is_patient => {
            Some(Defect::Lost(missing.seq, missing.supplied))
        }
        Err(RepairError::Missing(_) | RepairError::Outdated) => None,
        Err(RepairError::Disk(error)) => Some(Defect::Unwritable(error.to_string())),
    };
    if let Err(error) = remove_draft(replica, room).await {
        tracing::debug!(room, %error, "cannot remove the draft of a repair");
    }
    let logs = &mut replica.state().logs;
    if let Some((known, defect)) = logs.defects.get_mut(room).zip(defect) {
        if *known != defect {
            tracing::error!(room, "a fault of this node: {}", LogFault::new(room, &defect));
        }
        // Only that room waits for a log that nobody has.
        if matches!(defect, Defect::Lost(..)) {
            logs.awaited.remove(room);
        }
        *known = defect;
    }
}

/// Tries each copy as the first: one of another log is found out only at its end.
async fn rebuild(
    node: &Arc<dyn Node>,
    replica: &Arc<Replica>,
    room: &str,
) -> Result<(), RepairError> {
    let mut failure: Option<Missing> = None;
    for first in 0.. {
        let stored = stored_head(replica, room)?;
        let mut reader = LogReader::new(node, Some(replica), room, Head::default(), stored);
        if !reader.prefer(first) {
            break;
        }
        let mut missing = match collect(replica, room, &mut reader).await {
            Err(RepairError::Missing(missing)) => missing,
            done => return done,
        };
        if let Some(earlier) = failure {
            // The operator's copy, which is tried last, may be any log.
            missing = Missing { is_certain: missing.is_certain && earlier.is_certain, ..earlier };
        }
        let has_no_start = missing.seq == 1;
        failure = Some(missing);
        if has_no_start {
            break;
        }
    }
    Err(failure.map_or(RepairError::Outdated, RepairError::Missing))
}

/// How far the file must hold the log, unless the room or its defect is gone, or its removal pending.
fn stored_head(replica: &Replica, room: &str) -> Result<Head, RepairError> {
    let state = replica.state();
    let is_due = state.logs.defects.contains_key(room);
    let is_deleted = state.logs.unwritten.removals.contains_key(room);
    (is_due && !is_deleted).then(|| state.stored(room)).ok_or(RepairError::Outdated)
}

async fn collect(
    replica: &Arc<Replica>,
    room: &str,
    reader: &mut LogReader,
) -> Result<(), RepairError> {
    remove_draft(replica, room).await.map_err(RepairError::Disk)?;
    loop {
        let offset = reader.at.bytes;
        let name = room.to_owned();
        if let Some(entries) = reader.next().await.map_err(RepairError::Missing)? {
            let write =
                move |replica: &Replica| replica.disk.write(&draft_of(&name), offset, &entries);
            replica.with_files(write).await.map_err(RepairError::Disk)?;
            continue;
        }
        let head = reader.at;
        let adopt = move |replica: &Replica| replica.adopt_draft(&name, head);
        if replica.with_files(adopt).await.map_err(RepairError::Disk)? {
            return Ok(());
        }
        // The tail was given up meanwhile, so the file must hold more.
        reader.until = stored_head(replica, room)?;
        if reader.until.bytes <= head.bytes {
            return Err(RepairError::Outdated);
        }
    }
}

async fn remove_draft(replica: &Arc<Replica>, room: &str) -> io::Result<()> {
    let draft = draft_of(room);
    replica.with_files(move |replica| replica.disk.remove(&draft)).await
}
