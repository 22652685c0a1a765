//! Takes a batch of ballots to one host, and has those that it counts kept on a second node.

use std::collections::HashMap;
use std::sync::Arc;

use super::ballot_box::BallotBox;
use super::counter::Counter;
use super::{Ballots, Count, PollId};
use crate::host::Ballot;
use crate::hub::calls::{Call, ask};
use crate::hub::node::other_origins;
use crate::hub::{Failure, Node};
use crate::rules::Refusal;

/// A ballot, or without one the question how the poll stands.
pub(super) type Item = (Arc<PollId>, Option<Ballot>);

/// What has become of an [`Item`].
#[derive(Clone)]
pub(super) enum Outcome {
    /// With the sum for each choice, while the poll is open.
    Counted(Arc<[u64]>),
    Refused(Refusal),
    Unknown(Failure),
}

pub(super) struct Courier {
    pub(super) node: Arc<dyn Node>,
    pub(super) host: u64,
    /// If this node is that host.
    pub(super) counter: Option<Arc<Counter>>,
    pub(super) ballots: Arc<BallotBox>,
}

impl Courier {
    /// An outcome for each item.
    pub(super) async fn deliver(
        self: Arc<Self>,
        items: Vec<Item>,
    ) -> Result<Vec<Outcome>, Failure> {
        if !self.node.origins().contains(&self.host) {
            return Err(Failure::OriginDown);
        }
        let (mut all, mut groups) = (Ballots::new(), HashMap::new());
        // For each item: its poll, and its ballot among those of the poll.
        let mut places = Vec::new();
        for (poll, ballot) in &items {
            let group = *groups.entry(poll).or_insert_with(|| {
                all.push((PollId::clone(poll), Vec::new()));
                all.len() - 1
            });
            let ballots = &mut all[group].1;
            places.push((group, ballot.map(|_| ballots.len())));
            ballots.extend(ballot);
        }
        let counts = match &self.counter {
            Some(counter) => counter.count_all(all.clone()).await,
            None => ask(&*self.node, Some(self.host), &Call::Count(all.clone())).await?,
        };
        let mut answers = Vec::new();
        for ((poll, ballots), count) in all.iter().zip(counts) {
            answers.push(self.take(poll, ballots, count).await);
        }
        let outcome = |(group, place): (usize, Option<usize>)| {
            let (of_poll, of_ballots): &(Outcome, Vec<_>) = answers.get(group)?;
            let own = place.and_then(|place| Option::as_ref(of_ballots.get(place)?));
            Some(own.unwrap_or(of_poll).clone())
        };
        places.into_iter().map(outcome).collect::<Option<_>>().ok_or(Failure::NoReceipt)
    }

    /// The outcome for the poll's items, and for each ballot its own, if it has one.
    async fn take(
        &self,
        poll: &PollId,
        ballots: &[Ballot],
        count: Count,
    ) -> (Outcome, Vec<Option<Outcome>>) {
        let (term, outcomes, votes) = match count {
            Count::Taken { term, outcomes, votes } => (term, outcomes, votes),
            Count::Ended(refusal) => return (Outcome::Refused(refusal), Vec::new()),
            Count::Later(why) => return (Outcome::Unknown(Failure::Peer(why)), Vec::new()),
            Count::Closed(repeats) => {
                let accept = |is_repeat: bool| is_repeat.then(|| Outcome::Counted(Arc::default()));
                return (
                    Outcome::Refused(Refusal::Closed),
                    repeats.into_iter().map(accept).collect(),
                );
            }
        };
        let counted = ballots.iter().zip(&outcomes).filter(|(_, outcome)| outcome.is_ok());
        let counted: Vec<_> = counted.map(|(ballot, _)| *ballot).collect();
        let of_poll = match self.keep(poll, term, counted).await {
            Ok(()) => Outcome::Counted(votes.into()),
            Err(failure) => Outcome::Unknown(failure),
        };
        (of_poll, outcomes.into_iter().map(|outcome| outcome.err().map(Outcome::Refused)).collect())
    }

    /// A host also gives its own voters' ballots to another origin, if one is up.
    async fn keep(&self, poll: &PollId, term: u64, ballots: Vec<Ballot>) -> Result<(), Failure> {
        if ballots.is_empty() {
            return Ok(());
        }
        self.ballots.keep(poll, term, &ballots)?;
        let deputy = other_origins(&*self.node).first().copied();
        if self.counter.is_some() && deputy.is_some() {
            let call = Call::KeepBallots { poll: poll.clone(), term, ballots };
            return ask(&*self.node, deputy, &call).await;
        }
        Ok(())
    }
}
