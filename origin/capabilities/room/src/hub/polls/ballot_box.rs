//! The ballots that a node keeps for a later host.

use std::collections::{BTreeMap, HashMap};
use std::ops::Bound;

use parking_lot::Mutex;
use tokio::sync::Notify;

use super::PollId;
use crate::host::{Ballot, Mark};
use crate::hub::Failure;

/// Ballots of all polls on one node: about 200 MB.
const KEPT_MAX: usize = 10_000_000;
/// Ballots in one answer: below half of what the cluster's messages hold.
pub(super) const PAGE_MAX: usize = 30_000;

#[derive(Default)]
struct Kept {
    /// The newest term whose host has collected these ballots. It would miss one that came later
    /// from an earlier host.
    collected_in: u64,
    ballots: BTreeMap<u64, Mark>,
}

#[derive(Default)]
struct State {
    polls: HashMap<PollId, Kept>,
    count: usize,
}

#[derive(Default)]
pub(crate) struct BallotBox {
    state: Mutex<State>,
    has_polls: Notify,
}

impl BallotBox {
    pub(super) fn is_full(&self) -> bool {
        self.state.lock().count >= KEPT_MAX
    }

    /// Keeps ballots that the host of `term` has counted.
    pub(crate) fn keep(&self, poll: &PollId, term: u64, ballots: &[Ballot]) -> Result<(), Failure> {
        let State { polls, count } = &mut *self.state.lock();
        let kept = polls.entry(poll.clone()).or_default();
        self.has_polls.notify_one();
        if term < kept.collected_in {
            return Err(Failure::RoomMoving);
        }
        for Ballot { voter, mark } in ballots {
            *count += usize::from(kept.ballots.insert(*voter, *mark).is_none());
        }
        Ok(())
    }

    /// For the host of `term`: a page of the ballots whose voters follow `after`.
    pub(crate) fn page(&self, poll: &PollId, term: u64, after: Option<u64>) -> Vec<Ballot> {
        let mut state = self.state.lock();
        let kept = state.polls.entry(poll.clone()).or_default();
        self.has_polls.notify_one();
        kept.collected_in = kept.collected_in.max(term);
        let start = after.map_or(Bound::Unbounded, Bound::Excluded);
        let page = kept.ballots.range((start, Bound::Unbounded)).take(PAGE_MAX);
        page.map(|(voter, mark)| Ballot { voter: *voter, mark: *mark }).collect()
    }

    /// Waits until it has a poll.
    pub(super) async fn until_used(&self) {
        while self.state.lock().polls.is_empty() {
            self.has_polls.notified().await;
        }
    }

    pub(crate) fn polls(&self) -> Vec<PollId> {
        self.state.lock().polls.keys().cloned().collect()
    }

    pub(super) fn discard(&self, poll: &PollId) {
        let State { polls, count } = &mut *self.state.lock();
        *count -= polls.remove(poll).map_or(0, |kept| kept.ballots.len());
    }
}
