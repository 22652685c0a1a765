//! A node's side of the leases: what the leader has been told, and what to tell it next.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::time::Instant;

use super::{Batch, BatchAnswer, LIFETIME, Lease, Outcome, Run, Step};

/// Steps in one call: about 150 KB, and a few milliseconds of the leader's CPU.
const BATCH_STEPS: usize = 1_000;
/// Leases in one piece of the backlog. A node has one piece under way, so that the nodes together do
/// not overrun a new leader.
const PIECE: usize = 200;
/// The same for a leader that must hear of each lease within its [`LIFETIME`].
const RENEWAL_PIECE: usize = 2_000;
/// With this many steps in the queue, clients that would wait for one are refused.
const WAITING_MAX: usize = 10_000;

/// A lease that the leader may have of this node.
struct Told {
    lease: Lease,
    /// The run in which it was reported; `None` if the leader has replaced it.
    run: Option<u64>,
    /// A new player counts until then, even if it sends no request.
    grace_until: Instant,
}

/// A batch under way. `W` waits for a step's outcome.
pub(crate) struct Sent<W> {
    pub(super) batch: Batch,
    /// One for each step.
    pub(super) waiters: Vec<Option<W>>,
    has_piece: bool,
}

/// What came back for a batch.
pub(super) enum Reply {
    Answered(BatchAnswer),
    /// By a leader that takes no batches, and wants renewals.
    Renewed(Vec<Outcome>),
    /// The leader may or may not have applied it.
    Lost,
}

/// How much of this node's leases the present run has reported.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Coverage {
    Unreviewed,
    /// The backlog has the rest.
    Reviewed,
    Complete,
}

pub(super) struct Reporter<W> {
    run: Run,
    /// The leader's record of this run, once it has answered.
    record: Option<u64>,
    coverage: Coverage,
    wants_renewals: bool,
    /// By session.
    told: HashMap<u64, Told>,
    /// Ends are bounded by the node's sessions, and the rest by [`WAITING_MAX`].
    queue: Vec<(Step, Lease, Option<W>)>,
    /// Sessions that the leader does not know yet, and that no client waits for.
    backlog: BTreeMap<u64, Lease>,
    /// The sessions that calls under way change.
    under_way: HashSet<u64>,
    is_piece_under_way: bool,
    has_called_since_review: bool,
    is_heartbeat_due: bool,
}

impl<W> Reporter<W> {
    /// `process` is random.
    pub(super) fn new(process: u64) -> Self {
        Self {
            run: Run { process, number: 0 },
            record: None,
            coverage: Coverage::Complete,
            wants_renewals: false,
            told: HashMap::new(),
            queue: Vec::new(),
            backlog: BTreeMap::new(),
            under_way: HashSet::new(),
            is_piece_under_way: false,
            has_called_since_review: false,
            is_heartbeat_due: false,
        }
    }

    /// Queues a step that a client waits for. False if too many do.
    pub(super) fn ask(&mut self, step: Step, lease: Lease, waiter: W) -> bool {
        let has_room = self.queue.len() < WAITING_MAX;
        if has_room {
            self.queue.push((step, lease, Some(waiter)));
        }
        has_room
    }

    pub(super) fn end(&mut self, lease: Lease) {
        self.backlog.remove(&lease.session);
        self.queue.push((Step::End, lease, None));
    }

    /// Compares the node's `sessions` with what it has reported.
    pub(super) fn review(&mut self, mut sessions: BTreeMap<u64, Lease>, now: Instant) {
        if self.wants_renewals && self.backlog.is_empty() {
            self.begin_run();
        }
        let mut ended = Vec::new();
        for (id, told) in &self.told {
            if !sessions.contains_key(id) && now >= told.grace_until {
                ended.push(told.lease);
            } else if told.run == Some(self.run.number) {
                sessions.remove(id);
            }
        }
        self.backlog = sessions;
        for lease in ended {
            self.told.remove(&lease.session);
            self.end(lease);
        }
        if self.coverage == Coverage::Unreviewed {
            self.coverage = Coverage::Reviewed;
        }
        self.is_heartbeat_due = !self.has_called_since_review && !self.told.is_empty();
        self.has_called_since_review = false;
    }

    pub(super) fn next_batch(&mut self, now: Instant) -> Option<Sent<W>> {
        let has_reported_all = self.backlog.is_empty() && !self.is_piece_under_way;
        if self.coverage == Coverage::Reviewed && has_reported_all {
            self.coverage = Coverage::Complete;
        }
        let is_free = |lease: &Lease| !self.under_way.contains(&lease.session);
        let ready = self.queue.extract_if(.., |(_, lease, _)| is_free(lease));
        let mut taken: Vec<_> = ready.take(BATCH_STEPS).collect();
        let piece = match (self.is_piece_under_way, self.wants_renewals) {
            (true, _) => 0,
            (false, true) => RENEWAL_PIECE,
            (false, false) => PIECE,
        };
        let queued = taken.len();
        let backlog = self.backlog.extract_if(.., |_, lease| is_free(lease));
        taken.extend(backlog.take(piece).map(|(_, lease)| (Step::Keep, lease, None)));
        if taken.is_empty() && !self.is_heartbeat_due {
            return None;
        }
        let has_piece = taken.len() > queued;
        self.is_piece_under_way |= has_piece;
        self.is_heartbeat_due = false;
        self.has_called_since_review = true;
        let (mut steps, mut waiters) = (Vec::new(), Vec::new());
        for (step, lease, waiter) in taken {
            self.note_sent(step, lease, now);
            steps.push((step, lease));
            waiters.push(waiter);
        }
        let is_complete = self.coverage == Coverage::Complete;
        Some(Sent { batch: Batch { run: self.run, steps, is_complete }, waiters, has_piece })
    }

    fn note_sent(&mut self, step: Step, lease: Lease, now: Instant) {
        let run = Some(self.run.number);
        match step {
            Step::Probe | Step::Find => return,
            Step::End => drop(self.told.remove(&lease.session)),
            Step::Start | Step::Keep => {
                let grace_until = if step == Step::Start { now + LIFETIME } else { now };
                let new = Told { lease, run, grace_until };
                self.told.entry(lease.session).or_insert(new).run = run;
            }
        }
        self.under_way.insert(lease.session);
    }

    /// Ends a call, and returns its steps' outcomes if the leader gave them.
    pub(super) fn finish(&mut self, sent: &Sent<W>, reply: Reply) -> Option<Vec<Outcome>> {
        self.is_piece_under_way &= !sent.has_piece;
        for (_, lease) in &sent.batch.steps {
            self.under_way.remove(&lease.session);
        }
        let (outcomes, is_record_whole) = match reply {
            Reply::Lost => (None, false),
            Reply::Renewed(outcomes) => {
                self.wants_renewals = true;
                (Some(outcomes), true)
            }
            Reply::Answered(answer) => {
                for session in &answer.replaced {
                    self.told.entry(*session).and_modify(|told| told.run = None);
                }
                let is_new_leader = std::mem::take(&mut self.wants_renewals);
                let is_same = self.record.is_none_or(|record| record == answer.record);
                if sent.batch.run == self.run {
                    self.record = Some(answer.record);
                }
                (Some(answer.outcomes), is_same && !is_new_leader)
            }
        };
        for ((step, lease), outcome) in sent.batch.steps.iter().zip(outcomes.iter().flatten()) {
            if *outcome == Outcome::Refused && *step != Step::Probe {
                self.told.remove(&lease.session);
            }
        }
        if !is_record_whole && sent.batch.run == self.run {
            self.begin_run();
        }
        outcomes
    }

    /// The next review reports all sessions again.
    fn begin_run(&mut self) {
        self.run.number += 1;
        self.record = None;
        self.coverage = Coverage::Unreviewed;
        self.backlog.clear();
    }
}
