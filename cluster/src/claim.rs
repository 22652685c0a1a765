//! The claim protocol, without I/O: queries other nodes and builds a claim from their answers.
//!
//! Numbering is exact if the owner reported it (it paused, released, or was fenced). Otherwise the
//! claim starts above everything that the owner may have used, and the open group ends at the last
//! frame that any reachable node has.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

pub use headwater_media::handover::{Progress, TrackProgress};
use headwater_media::id::{DiscontinuitySeq, Epoch, GroupSeq, SessionId, StreamName, TrackName};

use crate::command::{Answer, Claim, Cut, Grant, NodeState, Refusal, Role};
use crate::id::{Incarnation, NodeId, WallTime};
use crate::state::{CUT_TRACKS_MAX, Publisher};
use crate::view::View;

#[doc(hidden)]
pub use crate::deprecated::claim::*;

/// Minimum time for nodes to report their progress; distant ones get longer
/// ([`Claiming::with_timeout`]).
pub const QUERY_TIMEOUT: Duration = Duration::from_millis(100);
/// Maximum attempts when the stream's epoch keeps changing. Each failure means that another claim
/// won; more than a few in a row are a conflict that a policy must resolve.
pub const ATTEMPTS_MAX: u32 = 8;

/// A request to own a stream on behalf of a publisher.
#[derive(Clone, Debug)]
pub struct ClaimRequest {
    /// The stream.
    pub stream: StreamName,
    /// This node.
    pub node: NodeId,
    /// This node's incarnation.
    pub incarnation: Incarnation,
    /// The publisher's session.
    pub session: SessionId,
    /// Whether the policy allows taking the stream from another publisher.
    pub takeover: bool,
    /// Lower bound of the first group number.
    pub first_group: GroupSeq,
}

/// The driver's next action.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Step {
    /// Query these nodes for their progress, fencing `owner` first. Pass each answer to
    /// [`Claiming::on_progress`] and each failure to [`Claiming::on_silence`].
    Ask {
        /// The nodes to query.
        nodes: Vec<NodeId>,
        /// The node that must stop publishing before it answers.
        owner: NodeId,
        /// The epoch to fence.
        epoch: Epoch,
    },
    /// Wait until this time, or until an answer arrives.
    WaitUntil(Instant),
    /// Propose this claim and pass the result to [`Claiming::on_answer`]. If the outcome is
    /// unknown, the same claim may be proposed again.
    Propose(Box<Claim>),
    /// Wait until the local view has the stream at this epoch, then call [`Claiming::on_view`].
    WaitForView(Epoch),
    /// The final result.
    Done(Result<Grant, Refusal>),
}

/// A claim in progress.
#[derive(Debug)]
pub struct Claiming {
    request: ClaimRequest,
    attempts: u32,
    timeout: Duration,
    phase: Phase,
}

#[derive(Debug)]
enum Phase {
    Ask(Query),
    Querying(Query),
    Propose(Box<Claim>),
    Proposed,
    View(Epoch),
    Done(Result<Grant, Refusal>),
}

#[derive(Debug)]
struct Query {
    owner: NodeId,
    epoch: Epoch,
    pending: BTreeSet<NodeId>,
    until: Instant,
    wall: WallTime,
    next_group: GroupSeq,
    discontinuity: Option<DiscontinuitySeq>,
    furthest: BTreeMap<TrackName, (GroupSeq, u32)>,
    /// The fenced owner's report.
    exact: Option<Progress>,
}

impl Claiming {
    /// Starts from the local view. `wall` is the claim's timestamp.
    #[must_use]
    pub fn new(request: ClaimRequest, view: &View, now: Instant, wall: WallTime) -> Self {
        let phase = begin(&request, view, now, wall);
        Self { request, attempts: 1, timeout: QUERY_TIMEOUT, phase }
    }

    /// Sets the query timeout, which should exceed [`QUERY_TIMEOUT`] for distant nodes.
    #[must_use]
    pub fn with_timeout(self, timeout: Duration) -> Self {
        Self { timeout, ..self }
    }

    /// The next action. Each query and proposal is returned only once.
    pub fn poll(&mut self, now: Instant) -> Step {
        if let Phase::Querying(query) = &self.phase
            && (query.exact.is_some() || query.pending.is_empty() || now >= query.until)
        {
            self.phase = Phase::Propose(Box::new(query.claim(&self.request)));
        }
        match std::mem::replace(&mut self.phase, Phase::Proposed) {
            Phase::Ask(mut query) => {
                query.until = now + self.timeout;
                let step = Step::Ask {
                    nodes: query.pending.iter().copied().collect(),
                    owner: query.owner,
                    epoch: query.epoch,
                };
                self.phase = Phase::Querying(query);
                step
            }
            Phase::Querying(query) => {
                let until = query.until;
                self.phase = Phase::Querying(query);
                Step::WaitUntil(until)
            }
            Phase::Propose(claim) => Step::Propose(claim),
            Phase::Proposed => Step::WaitUntil(now + QUERY_TIMEOUT),
            Phase::View(epoch) => {
                self.phase = Phase::View(epoch);
                Step::WaitForView(epoch)
            }
            Phase::Done(result) => {
                self.phase = Phase::Done(result.clone());
                Step::Done(result)
            }
        }
    }

    /// Records a node's progress.
    pub fn on_progress(&mut self, from: NodeId, progress: Progress) {
        if let Phase::Querying(query) = &mut self.phase {
            query.pending.remove(&from);
            query.take(from, progress);
        }
    }

    /// Records that a node has none of the stream, or did not answer.
    pub fn on_silence(&mut self, from: NodeId) {
        if let Phase::Querying(query) = &mut self.phase {
            query.pending.remove(&from);
        }
    }

    /// Handles the proposal's result.
    pub fn on_answer(&mut self, answer: Answer) {
        self.phase = match answer {
            Answer::Granted(grant) => Phase::Done(Ok(grant)),
            Answer::Refused(Refusal::Stale { current }) if self.attempts < ATTEMPTS_MAX => {
                Phase::View(current)
            }
            Answer::Refused(refusal) => Phase::Done(Err(refusal)),
            // This version's state machine never answers a claim with these.
            Answer::Nothing
            | Answer::Done
            | Answer::Extended { .. }
            | Answer::Redeemed { .. }
            | Answer::Applied(_) => Phase::Done(Err(Refusal::Stale { current: Epoch(0) })),
        };
    }

    /// Retries after the local replica has caught up.
    pub fn on_view(&mut self, view: &View, now: Instant, wall: WallTime) {
        if matches!(self.phase, Phase::View(_)) {
            self.attempts += 1;
            self.phase = begin(&self.request, view, now, wall);
        }
    }
}

fn begin(request: &ClaimRequest, view: &View, now: Instant, wall: WallTime) -> Phase {
    let record = view.stream(&request.stream);
    let ineligible = view.node(request.node).is_some_and(|node| {
        node.state() != NodeState::Up || node.info.incarnation != request.incarnation
    });
    let query = record.filter(|record| {
        let alive = view.is_alive(record.claimant.node, record.claimant.incarnation);
        // A claim that would be refused queries no node, since the owner would be fenced for
        // nothing. Neither does a retry after a lost answer. An owner that has restarted or was
        // removed still left its last group open.
        let open = match record.publisher {
            Publisher::Live => true,
            Publisher::Waiting => false,
            Publisher::None => !alive,
        };
        open && (request.takeover || !alive) && record.session != request.session && !ineligible
    });
    let Some(record) = query else {
        // Either there is no publisher and the numbers are exact, or there is one and the leader
        // will refuse the claim.
        let claim = Claim {
            stream: request.stream.clone(),
            node: request.node,
            incarnation: request.incarnation,
            session: request.session,
            expects: view.epoch_of(&request.stream),
            takeover: request.takeover,
            owner_answered: false,
            first_group: request.first_group,
            discontinuity: DiscontinuitySeq(0),
            cut: Vec::new(),
            now: wall,
        };
        return Phase::Propose(Box::new(claim));
    };
    let owner = record.claimant.node;
    // Relays are not queried: there may be hundreds, at unreachable addresses. They mark frames of
    // the last group that only they have as truncated.
    let mut pending: BTreeSet<NodeId> = (view.nodes())
        .filter(|node| node.info.role == Role::Origin && node.state() != NodeState::Down)
        .map(|node| node.info.id)
        .collect();
    // The owner may be alive after all, and then its report is exact.
    pending.insert(owner);
    Phase::Ask(Query {
        owner,
        epoch: record.epoch(),
        pending,
        until: now + QUERY_TIMEOUT,
        wall,
        next_group: request.first_group,
        discontinuity: None,
        furthest: BTreeMap::new(),
        exact: None,
    })
}

impl Query {
    fn take(&mut self, from: NodeId, progress: Progress) {
        // Progress in an older epoch is irrelevant; a newer epoch makes the claim stale.
        if progress.epoch != self.epoch {
            return;
        }
        self.next_group = self.next_group.max(progress.next_group);
        self.discontinuity = self.discontinuity.max(Some(progress.discontinuity));
        for TrackProgress { track, group, frames } in &progress.tracks {
            let full = self.furthest.len() >= CUT_TRACKS_MAX;
            if full && !self.furthest.contains_key(track) {
                continue;
            }
            let furthest = self.furthest.entry(track.clone()).or_insert((*group, *frames));
            *furthest = (*furthest).max((*group, *frames));
        }
        if from == self.owner && progress.fenced {
            self.exact = Some(progress);
        }
    }

    fn claim(&self, request: &ClaimRequest) -> Claim {
        let next_group = self.exact.as_ref().map_or(self.next_group, |exact| exact.next_group);
        let cut = match &self.exact {
            Some(exact) => (exact.tracks.iter().take(CUT_TRACKS_MAX))
                .map(|t| Cut { track: t.track.clone(), group: t.group, frames: t.frames })
                .collect(),
            None => (self.furthest.iter())
                .map(|(track, (group, frames))| Cut {
                    track: track.clone(),
                    group: *group,
                    frames: *frames,
                })
                .collect(),
        };
        Claim {
            stream: request.stream.clone(),
            node: request.node,
            incarnation: request.incarnation,
            session: request.session,
            expects: self.epoch,
            takeover: request.takeover,
            owner_answered: self.exact.is_some(),
            first_group: next_group.max(request.first_group),
            discontinuity: self.discontinuity.map_or(DiscontinuitySeq(0), DiscontinuitySeq::next),
            cut,
            now: self.wall,
        }
    }
}

#[cfg(test)]
mod tests;
