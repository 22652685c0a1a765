//! The host's side: counts ballots, and logs the result.

use std::hash::{BuildHasher as _, RandomState};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;

use super::ballot_box::BallotBox;
use super::{Ballots, Count, PollId, recount};
use crate::host::{Ballot, Tally};
use crate::hub::decisions::{Committer, Decided};
use crate::hub::failure::within;
use crate::hub::feeds::{Hosting, OpenRoom};
use crate::hub::{Failure, Node};
use crate::message::Refused;
use crate::rules::{Action, Counting, Note, Operation, Refusal};

/// How long ballots wait for a host that is still collecting. Their nodes then send them again.
const READY_TIMEOUT: Duration = Duration::from_secs(2);

/// Why no ballot can be counted.
pub(super) enum Obstacle {
    Ended(Refusal),
    Failed(Failure),
}

impl From<Failure> for Obstacle {
    fn from(failure: Failure) -> Self {
        Self::Failed(failure)
    }
}

/// What the replicated state says of an open poll.
struct Standing {
    counting: Counting,
    choices: usize,
}

pub(crate) struct Counter {
    pub(super) node: Arc<dyn Node>,
    pub(super) committer: Arc<Committer>,
    pub(super) hosting: Arc<Hosting>,
    pub(super) ballots: Arc<BallotBox>,
}

impl Counter {
    pub(crate) async fn count_all(self: &Arc<Self>, all: Ballots) -> Vec<Count> {
        let count = async |(poll, ballots): &(PollId, Vec<Ballot>)| {
            let count = match self.count(poll, ballots).await {
                Err(Obstacle::Ended(Refusal::Closed)) if !ballots.is_empty() => {
                    self.look_up_in_result(poll, ballots).await
                }
                count => count,
            };
            count.unwrap_or_else(|obstacle| match obstacle {
                Obstacle::Ended(refusal) => Count::Ended(refusal),
                Obstacle::Failed(failure) => Count::Later(failure.to_string()),
            })
        };
        let mut counts = Vec::new();
        for one in &all {
            counts.push(count(one));
        }
        join_all(counts).await
    }

    async fn count(self: &Arc<Self>, poll: &PollId, ballots: &[Ballot]) -> Result<Count, Obstacle> {
        let Standing { counting, choices } = self.standing_or_catch_up(poll).await?;
        if ballots.is_empty() && counting.term == 0 {
            return Ok(Count::Taken { term: 0, outcomes: Vec::new(), votes: vec![0; choices] });
        }
        let room = self.ready(poll).await?;
        let count = |tally: &mut Tally| {
            if let Some(known) = self.committer.replica.rooms().room(poll.room.as_str()) {
                tally.follow_bans(known.head.seq, &known.bans);
            }
            let outcomes = ballots.iter().map(|ballot| tally.count(*ballot)).collect();
            Count::Taken { term: tally.term, outcomes, votes: tally.votes.clone() }
        };
        Ok(self.hosting.with_tally(&room, &poll.poll, count).ok_or(Failure::RoomMoving)?)
    }

    /// Finds the repeats among ballots for a closed poll, while this node has the result's tally.
    async fn look_up_in_result(&self, id: &PollId, ballots: &[Ballot]) -> Result<Count, Obstacle> {
        let room = self.hosting.hosted(&id.room).await.map_err(Failure::Refused)?;
        let last_term = {
            let rooms = self.committer.replica.rooms();
            rooms.counted_poll(id.room.as_str(), &id.poll).map(|(_, counting)| counting.term)
        };
        let look_up = |tally: &mut Tally| {
            let is_logged = tally.opened_at == id.opened_at && Some(tally.term) == last_term;
            Count::Closed(ballots.iter().map(|ballot| is_logged && tally.has(ballot)).collect())
        };
        let count = self.hosting.with_tally(&room, &id.poll, look_up);
        count.ok_or(Obstacle::Ended(Refusal::Closed))
    }

    /// Logs the result of `poll`, for the operation that closes it.
    pub(crate) async fn close(self: &Arc<Self>, poll: PollId, closing: Operation) -> Decided {
        let freeze = |tally: &mut Tally| {
            tally.is_closing = true;
            Action::PollResult {
                poll: poll.poll.clone(),
                term: tally.term,
                votes: tally.votes.clone(),
            }
        };
        let ready = async {
            self.standing_or_catch_up(&poll).await?;
            self.ready(&poll).await
        };
        let action = match ready.await {
            Ok(room) => self.hosting.with_tally(&room, &poll.poll, freeze),
            // The log has the receipt for a repeat, or else the refusal.
            Err(Obstacle::Ended(_)) => Some(closing.action.clone()),
            Err(Obstacle::Failed(failure)) => return Err(Refused::unavailable(failure)),
        };
        let action = action.ok_or_else(|| Refused::unavailable(Failure::RoomMoving))?;
        let decided = self.committer.decide(vec![Operation { action, ..closing }]).await;
        match decided.and_then(|mut all| all.pop().ok_or(Failure::NoReceipt)) {
            // Another host has begun to count meanwhile.
            Ok(Ok(signed)) if signed.receipt.outcome == Err(Refusal::NotOpen) => {
                Err(Refused::unavailable(Failure::RoomMoving))
            }
            Ok(decided) => decided,
            Err(failure) => Err(Refused::unavailable(failure)),
        }
    }

    /// Takes over the polls of rooms that this node has begun to host, so that their sums go on.
    pub(super) async fn take_over_polls(self: &Arc<Self>) {
        loop {
            for (room, poll, opened_at) in self.hosting.next_orphaned_polls().await {
                let (counter, poll) = (Arc::clone(self), PollId { room, poll, opened_at });
                // If it fails, the next ballot or question about the poll tries again.
                tokio::spawn(async move { drop(counter.ready(&poll).await) });
            }
        }
    }

    pub(super) fn is_open(&self, poll: &PollId) -> bool {
        self.standing(poll).is_ok()
    }

    fn standing(&self, id: &PollId) -> Result<Standing, Refusal> {
        let rooms = self.committer.replica.rooms();
        let counted = rooms.counted_poll(id.room.as_str(), &id.poll);
        let counted = counted.filter(|(poll, _)| poll.opened_at() == id.opened_at);
        let (poll, counting) = counted.ok_or(Refusal::NotOpen)?;
        let standing = Standing { counting, choices: poll.choices().len() };
        poll.is_open().then_some(standing).ok_or(Refusal::Closed)
    }

    /// The caller may have heard of the poll before this origin.
    async fn standing_or_catch_up(&self, poll: &PollId) -> Result<Standing, Obstacle> {
        if self.standing(poll).is_err_and(|refusal| refusal == Refusal::NotOpen) {
            self.committer.catch_up().await?;
        }
        self.standing(poll).map_err(Obstacle::Ended)
    }

    fn has_tally(&self, room: &OpenRoom, poll: &PollId) -> Result<bool, Obstacle> {
        let term = self.standing(poll).map_err(Obstacle::Ended)?.counting.term;
        let is_current =
            |tally: &mut Tally| (tally.opened_at, tally.term) == (poll.opened_at, term);
        Ok(self.hosting.with_tally(room, &poll.poll, is_current) == Some(true))
    }

    /// The poll's room, once this node hosts it and has all ballots.
    pub(super) async fn ready(self: &Arc<Self>, poll: &PollId) -> Result<Arc<OpenRoom>, Obstacle> {
        let room = self.hosting.hosted(&poll.room).await.map_err(Failure::Refused)?;
        if self.has_tally(&room, poll)? {
            return Ok(room);
        }
        let begun = async {
            let turn = Arc::clone(&room.counting).lock_owned().await;
            let (counter, room, poll) = (Arc::clone(self), Arc::clone(&room), poll.clone());
            // A task, so that it goes on when its caller has stopped waiting.
            let task = tokio::spawn(async move {
                let _turn = turn;
                counter.begin(&room, &poll).await
            });
            task.await.map_err(|_| Failure::Stopping)
        };
        within(READY_TIMEOUT, begun).await??;
        Ok(room)
    }

    /// Has the cluster make this node the poll's counter, and collects what earlier ones have counted.
    async fn begin(&self, room: &OpenRoom, poll: &PollId) -> Result<(), Obstacle> {
        if self.has_tally(room, poll)? {
            return Ok(());
        }
        if self.hosting.host_of(&poll.room) != Some(self.node.id()) {
            return Err(Failure::RoomMoving.into());
        }
        let Standing { counting, choices } = self.standing(poll).map_err(Obstacle::Ended)?;
        let next = Counting { term: counting.term + 1, counter: RandomState::new().hash_one(()) };
        let note = Note::Counting { room: poll.room.to_string(), poll: poll.poll.clone(), next };
        self.committer.commit(Vec::new(), vec![note]).await?;
        self.committer.catch_up().await?;
        if self.standing(poll).map_err(Obstacle::Ended)?.counting != next {
            return Err(Failure::RoomMoving.into());
        }
        let mut tally = Tally::new(poll.opened_at, next.term, choices);
        if next.term > 1 {
            tally = recount::collect(&*self.node, &self.ballots, poll, tally).await;
            if tally.votes.iter().all(|votes| *votes == 0) {
                let PollId { room, poll, .. } = poll;
                tracing::warn!(%room, poll, "no node has earlier votes of an open poll: it starts from 0");
            }
        }
        self.hosting.set_tally(room, &poll.poll, tally);
        Ok(())
    }
}
