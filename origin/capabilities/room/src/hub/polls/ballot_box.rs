//! The ballots that a node keeps for a later host.

use std::collections::{BTreeMap, HashMap};
use std::ops::Bound;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;

use super::PollId;
use crate::host::{Ballot, Mark};
use crate::hub::Failure;

/// Ballots of all polls on one node: about 400 MB.
const KEPT_MAX: usize = 10_000_000;
/// Ballots in one answer: below half of what the cluster's messages hold.
pub(super) const PAGE_MAX: usize = 30_000;

/// A voter's mark, as the host of `term` has counted it. The voter may never have been told.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Counted {
    pub(super) term: u64,
    pub(super) mark: Mark,
}

/// Some voters, in their order.
pub(super) type Page = Vec<(u64, Counted)>;

#[derive(Default)]
struct Kept {
    /// The newest term that this node knows of. Its host would miss a ballot that came later from
    /// an earlier host.
    newest_term: u64,
    ballots: BTreeMap<u64, Counted>,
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
        if term < kept.newest_term {
            return Err(Failure::RoomMoving);
        }
        kept.newest_term = term;
        for Ballot { voter, mark } in ballots {
            let earlier = kept.ballots.insert(*voter, Counted { term, mark: *mark });
            *count += usize::from(earlier.is_none());
        }
        Ok(())
    }

    /// For the host of `term`: a page of the ballots whose voters follow `after`.
    pub(crate) fn page(&self, poll: &PollId, term: u64, after: Option<u64>) -> Page {
        let mut state = self.state.lock();
        let kept = state.polls.entry(poll.clone()).or_default();
        self.has_polls.notify_one();
        kept.newest_term = kept.newest_term.max(term);
        let start = after.map_or(Bound::Unbounded, Bound::Excluded);
        let page = kept.ballots.range((start, Bound::Unbounded)).take(PAGE_MAX);
        page.map(|(voter, counted)| (*voter, *counted)).collect()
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

#[cfg(test)]
mod tests {
    use headwater_media::StreamName;

    use super::*;

    #[test]
    fn a_ballot_of_an_earlier_host_replaces_none_of_a_later_one() {
        let room = StreamName::parse("final").unwrap();
        let poll = PollId { room, poll: "best".into(), opened_at: 1 };
        let [first, second] = [0, 1].map(|choice| Ballot::new("ann", "vote", choice));
        let ballots = BallotBox::default();
        ballots.keep(&poll, 1, &[first]).unwrap();
        ballots.keep(&poll, 2, &[second]).unwrap();
        assert!(ballots.keep(&poll, 1, &[first]).is_err());
        let kept = (second.voter, Counted { term: 2, mark: second.mark });
        assert_eq!(ballots.page(&poll, 3, None), [kept]);
    }
}
