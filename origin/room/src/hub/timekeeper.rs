//! As the leader, commits the batches by which lots open and close on time, and confirms that bids
//! get through while a lot that can be extended nears its end.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::Instant;

use super::commit::Committer;
use crate::replica::Defect;
use crate::rules::{Agenda, Note};

/// How often an origin with a timed lot checks whether it has become the leader.
const LEADER_POLL: Duration = Duration::from_millis(100);
/// The time between two confirmations, unless a lot is due sooner.
const INTERVAL: Duration = Duration::from_millis(250);
/// The least time between two batches, or two looks at what is due.
const INTERVAL_MIN: Duration = Duration::from_millis(10);
/// A longer time from one batch to the next is an outage, unless the batches before were slow too.
const OUTAGE_MIN: Duration = Duration::from_secs(1);
/// Keeps the note well below the cluster's message limit.
const BLOCKED_ROOMS_MAX: usize = 1_000;

/// What the leader remembers of its last batch.
#[derive(Clone, Copy)]
struct Previous {
    began: Instant,
    /// The time that it got, if it was committed.
    time: Option<u64>,
    /// How soon the next must begin.
    limit: Duration,
}

pub(super) async fn run(committer: &Committer) {
    let (node, replica) = (&committer.node, &committer.replica);
    let (mut changes, mut previous) = (replica.changes.subscribe(), None::<Previous>);
    loop {
        changes.mark_unchanged();
        let now = node.now();
        let agenda = replica.rooms().agenda(now);
        let until = |time: u64| Duration::from_millis(time.saturating_sub(now));
        let pause = match agenda {
            Some(Agenda { from, due }) if from <= now && node.is_leader() => {
                let since = previous.map_or(INTERVAL, |previous| previous.began.elapsed());
                match INTERVAL.saturating_sub(since).min(until(due)) {
                    Duration::ZERO => {
                        previous = tick(committer, previous).await;
                        Duration::ZERO
                    }
                    pause => pause,
                }
            }
            Some(Agenda { from, .. }) => {
                previous = None;
                if from > now { until(from).min(LEADER_POLL) } else { LEADER_POLL }
            }
            None => {
                previous = None;
                // The replica outlives this loop.
                drop(changes.changed().await);
                Duration::ZERO
            }
        };
        tokio::time::sleep(pause.max(INTERVAL_MIN)).await;
    }
}

async fn tick(committer: &Committer, previous: Option<Previous>) -> Option<Previous> {
    let began = Instant::now();
    let mut notes = Vec::new();
    let mut limit = OUTAGE_MIN;
    if let Some(previous) = previous {
        let cycle = began - previous.began;
        // On a slow disk or a long link, lots must still close.
        limit = limit.max(cycle.min(previous.limit) * 2);
        notes.push(match previous.time.filter(|_| cycle <= previous.limit) {
            Some(at) => Note::Confirmed { at, until: at + (cycle + limit * 2).as_millis() as u64 },
            None => Note::Interrupted,
        });
    }
    notes.extend(blocked(committer));
    let committed = committer.commit(Vec::new(), notes).await;
    let time = committed
        .inspect_err(|error| tracing::debug!(error, "cannot open or close a lot yet"))
        .map_or(None, |committed| committed.time);
    Some(Previous { began, time, limit })
}

/// Names the rooms with timed lots that take no bids, if those are others than before.
fn blocked(committer: &Committer) -> Option<Note> {
    let (is_everywhere, now) = (committer.is_cluster_backlogged(), committer.node.now());
    let state = committer.replica.state();
    let is_lost = |room: &&String| matches!(state.logs.defects.get(*room), Some(Defect::Lost(_)));
    let blocked = state.rooms.attended(now).filter(|room| is_everywhere || is_lost(room));
    let blocked: BTreeSet<_> = blocked.take(BLOCKED_ROOMS_MAX + 1).cloned().collect();
    if blocked.len() > BLOCKED_ROOMS_MAX {
        return Some(Note::Interrupted);
    }
    (state.rooms.held_rooms()? != &blocked).then_some(Note::Blocked(blocked))
}
