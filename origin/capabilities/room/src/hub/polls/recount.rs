//! A host that takes a poll over collects its ballots from all nodes.

use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::PollId;
use super::ballot_box::{BallotBox, PAGE_MAX};
use crate::host::{Ballot, Tally};
use crate::hub::calls::{Call, ask};
use crate::hub::{Failure, Node};

/// Nodes that are asked at once.
const NODES_MAX: usize = 256;
/// By then the cluster has marked a silent node as down, unless only this host cannot reach it.
const PATIENCE: Duration = Duration::from_secs(15);
const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// Adds the ballots that the running nodes have kept.
pub(super) async fn collect(
    node: &dyn Node,
    own: &BallotBox,
    poll: &PollId,
    tally: Tally,
) -> Tally {
    let recount = Recount {
        node,
        own,
        poll,
        term: tally.term,
        deadline: Instant::now() + PATIENCE,
        tally: Mutex::new(tally),
    };
    stream::iter(node.nodes()).for_each_concurrent(NODES_MAX, |from| recount.add_all(from)).await;
    recount.tally.into_inner()
}

struct Recount<'a> {
    node: &'a dyn Node,
    own: &'a BallotBox,
    poll: &'a PollId,
    term: u64,
    deadline: Instant,
    tally: Mutex<Tally>,
}

impl Recount<'_> {
    async fn add_all(&self, from: u64) {
        let mut after = None;
        loop {
            match self.page(from, after).await {
                Ok(page) => {
                    self.add(&page);
                    after = page.get(PAGE_MAX - 1).map(|last| last.voter);
                    if after.is_none() {
                        return;
                    }
                    tokio::task::yield_now().await;
                }
                // Its origin keeps the ballots of an older relay.
                Err(Failure::NotUnderstood) => return,
                Err(error) if Instant::now() >= self.deadline || !self.is_running(from) => {
                    let PollId { room, poll, .. } = self.poll;
                    tracing::warn!(%room, poll, node = from, %error, "a poll's new host cannot get a node's votes");
                    return;
                }
                Err(_) => tokio::time::sleep(RETRY_PAUSE).await,
            }
        }
    }

    fn is_running(&self, node: u64) -> bool {
        self.node.nodes().contains(&node)
    }

    async fn page(&self, from: u64, after: Option<u64>) -> Result<Vec<Ballot>, Failure> {
        if from == self.node.id() {
            return Ok(self.own.page(self.poll, self.term, after));
        }
        let call = Call::Recount { poll: self.poll.clone(), term: self.term, after };
        ask(self.node, Some(from), &call).await
    }

    fn add(&self, page: &[Ballot]) {
        let mut tally = self.tally.lock();
        for ballot in page {
            // Two nodes may have the same voter, who then counts once.
            let _ = tally.count(*ballot);
        }
    }
}
