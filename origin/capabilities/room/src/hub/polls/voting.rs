//! The voters' side: finds out that a poll is counted, and takes ballots to its host.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use headwater_media::StreamName;
use serde::Deserialize;
use serde_json::Value;
use tokio::time::Instant;

use super::ballot_box::BallotBox;
use super::counter::Counter;
use super::courier::{Courier, Item, Outcome};
use super::{PollId, copies};
use crate::host::{Ballot, poll_topic};
use crate::hub::batcher::{Batcher, ByOrigin, Lane};
use crate::hub::calls::{Call, ask};
use crate::hub::decisions::{Committer, Decided};
use crate::hub::feeds::Feeds;
use crate::hub::{Failure, Node, count_refusal};
use crate::message::Refused;
use crate::rules::{Action, Choice, Operation, Receipt, Refusal};
use crate::signature::Signed;

const LANE: Lane = Lane::for_crowds(8_192);
/// What a ballot takes in a call, besides its poll's name.
const BALLOT_BYTES: usize = 16;
/// How long a ballot is sent again: enough for a new host to be chosen and to collect.
const PATIENCE: Duration = Duration::from_secs(8);
const RETRY_PAUSE: Duration = Duration::from_millis(200);
const MOVE_CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// How often a node asks whether the polls whose ballots it keeps have ended.
const REVIEW_INTERVAL: Duration = Duration::from_secs(10);

/// What a voter's node must know of a poll's message.
#[derive(Deserialize)]
struct Shown {
    #[serde(default)]
    counted: bool,
    opened_at: u64,
    choices: Vec<String>,
}

pub(crate) struct Polls {
    node: Arc<dyn Node>,
    feeds: Arc<Feeds>,
    pub(crate) ballots: Arc<BallotBox>,
    /// `None` on a relay.
    counter: Option<Arc<Counter>>,
    by_host: ByOrigin<Item, Outcome>,
}

impl Polls {
    pub(crate) fn new(
        node: &Arc<dyn Node>,
        committer: Option<&Arc<Committer>>,
        feeds: &Arc<Feeds>,
    ) -> Self {
        let ballots = Arc::<BallotBox>::default();
        let counter = committer.map(|committer| {
            Arc::new(Counter {
                node: Arc::clone(node),
                committer: Arc::clone(committer),
                hosting: Arc::clone(&feeds.hosting),
                ballots: Arc::clone(&ballots),
            })
        });
        let (node, feeds) = (Arc::clone(node), Arc::clone(feeds));
        Self { node, feeds, ballots, counter, by_host: ByOrigin::default() }
    }

    pub(crate) fn counter(&self) -> Result<&Arc<Counter>, Failure> {
        self.counter.as_ref().ok_or(Failure::IsRelay)
    }

    pub(crate) async fn run(&self) {
        let as_origin = async {
            if let Some(counter) = &self.counter {
                tokio::join!(counter.take_over_polls(), copies::run(counter));
            }
        };
        tokio::join!(as_origin, self.discard_ended());
    }

    /// Decides a vote in a counted poll, or the closing of one. `None` leaves the operation to the log,
    /// or on a relay to its origin.
    pub(crate) async fn decide(&self, operation: &Operation) -> Option<Decided> {
        match &operation.action {
            Action::Vote { poll, choice } => {
                let (poll, choices) = self.counted_poll(&operation.room, poll)?;
                Some(self.vote(poll, index_of(choice, &choices), operation).await)
            }
            Action::ClosePoll { poll } => {
                let counter = self.counter.as_ref()?;
                if let Err(failure) = counter.committer.catch_up().await {
                    return Some(Err(Refused::unavailable(failure)));
                }
                let (poll, _) = self.counted_poll(&operation.room, poll)?;
                if !counter.is_open(&poll) {
                    return None;
                }
                Some(self.close(counter, poll, operation.clone()).await)
            }
            _ => None,
        }
    }

    /// A counted poll and its choices. A relay knows those of the rooms that it follows.
    fn counted_poll(&self, room: &str, name: &str) -> Option<(PollId, Vec<String>)> {
        let room = StreamName::parse(room).ok()?;
        let (opened_at, choices) = match &self.counter {
            Some(counter) => {
                let rooms = counter.committer.replica.rooms();
                let (poll, _) = rooms.counted_poll(room.as_str(), name)?;
                (poll.opened_at(), poll.choices().map(str::to_owned).collect())
            }
            None => {
                let open = self.feeds.rooms.find(&room)?;
                let state = open.state.lock();
                let shown: Shown =
                    serde_json::from_str(&state.feed.state_of(&poll_topic(name))?.text).ok()?;
                shown.counted.then_some((shown.opened_at, shown.choices))?
            }
        };
        Some((PollId { room, poll: name.to_owned(), opened_at }, choices))
    }

    async fn vote(&self, poll: PollId, choice: Option<u8>, vote: &Operation) -> Decided {
        if self.ballots.is_full() {
            count_refusal("ballots");
            return Err(Refused::unavailable(Failure::BallotBoxFull));
        }
        let outcome = match choice {
            Some(choice) => {
                self.persist((poll.into(), Some(Ballot::new(&vote.subject, &vote.id, choice))))
                    .await
            }
            None => Outcome::Refused(Refusal::NoSuchChoice),
        };
        let outcome = match outcome {
            Outcome::Counted(_) => Ok(Receipt::UNLOGGED),
            Outcome::Refused(refusal) => Err(refusal),
            Outcome::Unknown(failure) => return Err(Refused::unavailable(failure)),
        };
        Ok(Signed::bare(Receipt { time: self.node.now(), outcome, bid: None }))
    }

    async fn close(&self, counter: &Arc<Counter>, poll: PollId, closing: Operation) -> Decided {
        match self.feeds.hosting.host_of(&poll.room) {
            Some(host) if host == self.node.id() => counter.close(poll, closing).await,
            Some(host) => {
                let call = Call::CloseCounted(poll, closing);
                ask(&*self.node, Some(host), &call).await.map_err(Refused::unavailable)?
            }
            None => Err(Refused::unavailable(Failure::NoOrigin)),
        }
    }

    /// Puts the present sums into the open, counted polls of a room's description.
    pub(crate) async fn add_sums(
        &self,
        room: &StreamName,
        state: &mut Value,
    ) -> Result<(), Failure> {
        let polls = state["polls"].as_array_mut().into_iter().flatten();
        let open = polls.filter(|poll| poll["counted"] == true && poll["state"] == "open");
        let mut all = Vec::new();
        for view in open {
            all.push(self.add_sum(room, view));
        }
        join_all(all).await.into_iter().collect()
    }

    async fn add_sum(&self, room: &StreamName, view: &mut Value) -> Result<(), Failure> {
        let poll = PollId {
            room: room.clone(),
            poll: view["poll"].as_str().unwrap_or_default().to_owned(),
            opened_at: view["opened_at"].as_u64().unwrap_or_default(),
        };
        match self.persist((poll.into(), None)).await {
            Outcome::Counted(votes) => view["votes"] = votes.to_vec().into(),
            Outcome::Refused(_) => return Err(Failure::PollEnded),
            Outcome::Unknown(failure) => return Err(failure),
        }
        Ok(())
    }

    /// Sends an item until some host has answered it.
    async fn persist(&self, item: Item) -> Outcome {
        let deadline = Instant::now() + PATIENCE;
        loop {
            match self.send(item.clone()).await {
                Outcome::Unknown(failure)
                    if !matches!(failure, Failure::QueueFull) && Instant::now() < deadline =>
                {
                    tokio::time::sleep(RETRY_PAUSE).await;
                }
                outcome => return outcome,
            }
        }
    }

    async fn send(&self, item: Item) -> Outcome {
        let poll = Arc::clone(&item.0);
        let Some(host) = self.feeds.hosting.host_of(&poll.room) else {
            return Outcome::Unknown(Failure::NoOrigin);
        };
        let start = || {
            let courier = Arc::new(Courier {
                node: Arc::clone(&self.node),
                host,
                counter: self.counter.clone().filter(|_| host == self.node.id()),
                ballots: Arc::clone(&self.ballots),
            });
            Batcher::start(LANE, move |items| Arc::clone(&courier).deliver(items))
        };
        let bytes = BALLOT_BYTES + poll.room.as_str().len() + poll.poll.len();
        let sent = self.by_host.to(host, start).push(poll.room.as_str(), item, bytes);
        tokio::select! {
            outcome = sent => outcome.unwrap_or_else(Outcome::Unknown),
            () = self.until_moved(&poll.room, host) => Outcome::Unknown(Failure::RoomMoving),
        }
    }

    /// A call to a dead host takes longer to fail than the room takes to move.
    async fn until_moved(&self, room: &StreamName, host: u64) {
        loop {
            tokio::time::sleep(MOVE_CHECK_INTERVAL).await;
            if self.feeds.hosting.host_of(room) != Some(host) {
                return;
            }
        }
    }

    async fn discard_ended(&self) {
        loop {
            self.ballots.until_used().await;
            tokio::time::sleep(REVIEW_INTERVAL).await;
            let review = |poll: PollId| async move {
                if let Outcome::Refused(_) = self.send((poll.clone().into(), None)).await {
                    self.ballots.discard(&poll);
                }
            };
            join_all(self.ballots.polls().into_iter().map(review)).await;
        }
    }
}

fn index_of(choice: &Choice, choices: &[String]) -> Option<u8> {
    let index = (0..choices.len()).find(|index| choice.is(*index, &choices[*index]))?;
    u8::try_from(index).ok()
}
