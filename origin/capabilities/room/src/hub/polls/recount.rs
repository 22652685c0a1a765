//! A host that takes a poll over collects its ballots from all nodes.
//!
//! A host that was replaced without knowing may have counted another ballot of a voter, and kept it,
//! though no second node took it. So of a voter's ballots, the one of the newest term holds.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::PollId;
use super::ballot_box::{BallotBox, Counted, PAGE_MAX, Page};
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
    mut tally: Tally,
) -> Tally {
    let recount = Recount {
        node,
        own,
        poll,
        term: tally.term,
        deadline: Instant::now() + PATIENCE,
        by_voter: Mutex::default(),
    };
    stream::iter(node.nodes()).for_each_concurrent(NODES_MAX, |from| recount.add_all(from)).await;
    for (number, (voter, Counted { mark, .. })) in (1..).zip(recount.by_voter.into_inner()) {
        // It refuses only a voter beyond the poll's limit.
        let _ = tally.count(Ballot { voter, mark });
        if number % PAGE_MAX == 0 {
            tokio::task::yield_now().await;
        }
    }
    tally
}

struct Recount<'a> {
    node: &'a dyn Node,
    own: &'a BallotBox,
    poll: &'a PollId,
    term: u64,
    deadline: Instant,
    by_voter: Mutex<BTreeMap<u64, Counted>>,
}

impl Recount<'_> {
    async fn add_all(&self, from: u64) {
        let mut after = None;
        loop {
            match self.page(from, after).await {
                Ok(page) => {
                    self.add(&page);
                    after = page.get(PAGE_MAX - 1).map(|(voter, _)| *voter);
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

    async fn page(&self, from: u64, after: Option<u64>) -> Result<Page, Failure> {
        if from == self.node.id() {
            return Ok(self.own.page(self.poll, self.term, after));
        }
        let call = Call::Recount { poll: self.poll.clone(), term: self.term, after };
        ask(self.node, Some(from), &call).await
    }

    fn add(&self, page: &Page) {
        let mut by_voter = self.by_voter.lock();
        for (voter, counted) in page {
            let newest = by_voter.entry(*voter).or_insert(*counted);
            if counted.term > newest.term {
                *newest = *counted;
            }
        }
    }
}
