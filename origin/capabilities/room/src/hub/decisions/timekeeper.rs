//! As the leader, commits the batches by which lots open and close on time, and confirms that bids
//! get through while a lot that can be extended nears its end.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::Instant;

use super::Committer;
use crate::replica::Defect;
use crate::rules::Note;
use crate::rules::timing::{self, Agenda};

/// How often an origin with a timed lot checks whether it has become the leader.
const LEADER_POLL: Duration = Duration::from_millis(100);
/// The time between two confirmations, unless a lot is due sooner.
const INTERVAL: Duration = Duration::from_millis(250);
/// The least time between two batches, or two looks at what is due.
const INTERVAL_MIN: Duration = Duration::from_millis(10);
/// A longer time from one batch to the next is an outage.
const OUTAGE_MIN: Duration = Duration::from_secs(1);
/// After so many batches in a row that took longer and were committed, the cluster is merely slow.
/// Its lots must still close.
const SLOW_BATCHES: u32 = 3;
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
    /// The slow batches right before it.
    slow_batches: u32,
}

/// The ends of the lots as the leader last saw them, by room and lot.
#[derive(Default)]
struct SeenEnds(BTreeMap<(String, String), u64>);

impl SeenEnds {
    /// Returns whether an end has passed before it could be seen. The batch that set it was then held
    /// up, and no bidder knew of it in time.
    fn update(&mut self, ends: BTreeMap<(String, String), u64>, now: u64) -> bool {
        let seen = std::mem::replace(&mut self.0, ends);
        self.0.iter().any(|(lot, end)| *end <= now && seen.get(lot).is_none_or(|seen| seen > end))
    }
}

pub(crate) async fn run(committer: &Committer) {
    let Committer { node, replica, .. } = committer;
    let mut changes = replica.changes.subscribe();
    let mut previous = None::<Previous>;
    let mut seen = SeenEnds::default();
    loop {
        changes.mark_unchanged();
        let now = node.now();
        let (agenda, has_missed_an_end) = {
            let mut rooms = replica.rooms();
            let agenda = timing::agenda(&mut rooms, now);
            (agenda, seen.update(timing::watched_ends(&rooms, now), now))
        };
        let until = |time: u64| Duration::from_millis(time.saturating_sub(now));
        let pause = match agenda {
            Some(Agenda { from, due }) if from <= now && node.is_leader() => {
                let since = previous.map_or(INTERVAL, |previous| previous.began.elapsed());
                match INTERVAL.saturating_sub(since).min(until(due)) {
                    Duration::ZERO => {
                        previous = Some(tick(committer, previous, has_missed_an_end).await);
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

async fn tick(
    committer: &Committer,
    previous: Option<Previous>,
    has_missed_an_end: bool,
) -> Previous {
    let began = Instant::now();
    let mut notes = Vec::new();
    let mut limit = OUTAGE_MIN;
    let mut slow_batches = 0;
    if let Some(previous) = previous {
        let cycle = began - previous.began;
        if cycle > OUTAGE_MIN && previous.time.is_some() {
            slow_batches = previous.slow_batches.saturating_add(1);
        }
        if slow_batches >= SLOW_BATCHES {
            limit = cycle * 2;
        }
        notes.push(match previous.time.filter(|_| cycle <= previous.limit) {
            Some(at) => Note::Confirmed { at, until: at + (cycle + limit * 2).as_millis() as u64 },
            None => Note::Interrupted,
        });
    }
    notes.extend(has_missed_an_end.then_some(Note::Interrupted));
    notes.extend(blocked(committer));
    let committed = committer.commit(Vec::new(), notes).await;
    let time = committed
        .inspect_err(|error| tracing::debug!(%error, "cannot open or close a lot yet"))
        .map_or(None, |committed| committed.time);
    Previous { began, time, limit, slow_batches }
}

/// Names the rooms with timed lots that take no bids, if those are others than before.
fn blocked(committer: &Committer) -> Option<Note> {
    let is_everywhere = committer.health.is_cluster_backlogged();
    let now = committer.node.now();
    let state = committer.replica.state();
    let is_lost = |room: &&String| matches!(state.logs.defects.get(*room), Some(Defect::Lost(..)));
    let blocked = timing::attended(&state.rooms, now).filter(|room| is_everywhere || is_lost(room));
    let blocked: BTreeSet<_> = blocked.take(BLOCKED_ROOMS_MAX + 1).cloned().collect();
    if blocked.len() > BLOCKED_ROOMS_MAX {
        return Some(Note::Interrupted);
    }
    (timing::held_rooms(&state.rooms)? != &blocked).then_some(Note::Blocked(blocked))
}
