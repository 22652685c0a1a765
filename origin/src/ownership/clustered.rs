//! Asks the real cluster. Driver: awaits and reads the clock.
//!
//! Not here: how the cluster comes to its answers (`headwater-cluster`).
#![allow(clippy::disallowed_methods, reason = "driver: news has a time after which it is old")]

use std::collections::HashSet;
use std::sync::{Arc, OnceLock, Weak};
use std::time::{Duration, Instant};

use async_trait::async_trait;
use headwater_cluster::claim::Wish;
use headwater_cluster::cluster::{self, Cluster};
use headwater_cluster::command::{
    Answer, Command, Extension, Grant, NodeState, Refusal, Role, StaleStream, Stop,
};
use headwater_cluster::id::NodeId;
use headwater_cluster::state::{NodeRecord, Owner, Publisher, StreamRecord};
use headwater_cluster::view::View;
use headwater_live::ingest::ABSENCE_GROUPS_MAX;
use headwater_live::ownership::{Ask, ClaimError, Granted, News, Ownership};
use headwater_live::streams::Streams;
use headwater_media::{Epoch, GroupSeq, SessionId, StreamName};
use tokio::sync::mpsc;
use tokio_util::task::TaskTracker;
use tokio_util::task::task_tracker::TaskTrackerToken;

use super::granted;
use crate::bridge::Bridge;

/// News that may wait to be told: a stream has one or two at a time.
const NEWS_MAX: usize = 8_192;
/// Commands that are told at once.
const TOLD_AT_ONCE: usize = 64;
/// Streams in one command.
const EXTENSIONS_MAX: usize = 256;
/// Between two attempts to tell what could not be told.
const RETRY: Duration = Duration::from_millis(250);
/// How long a publisher that comes back at once waits until the cluster knows that the one before
/// has left.
const LEAVING_WITHIN: Duration = Duration::from_secs(1);
/// How long it is watched whether a claim without an answer is granted after all. What comes later
/// is released when nobody is found to publish it.
const DISOWN_WITHIN: Duration = Duration::from_secs(10);
/// News older than this is dropped: a publisher's leaving shows by then in other ways, and numbers
/// are asked for again while they are short.
const OLD: Duration = Duration::from_secs(60);

/// Origins that a publisher is told of who came to a relay.
const ORIGINS_TOLD: usize = 3;

/// What a node has to tell its cluster, and since when.
pub type NewsQueue = mpsc::Receiver<Told>;

/// A piece of news on its way.
pub struct Told {
    since: Instant,
    news: News,
    /// Says that it was told, or given up.
    _done: TaskTrackerToken,
}

/// Ownership as the cluster decides it.
pub struct Clustered {
    cluster: Cluster,
    news: mpsc::Sender<Told>,
    /// Set once the node has its media ties.
    bridge: OnceLock<Weak<Bridge>>,
    untold: TaskTracker,
}

impl Clustered {
    /// A node's way to its cluster, and the queue of what it tells; see [`Self::run`].
    #[must_use]
    pub fn new(cluster: Cluster) -> (Self, NewsQueue) {
        let (news, queue) = mpsc::channel(NEWS_MAX);
        (Self { cluster, news, bridge: OnceLock::new(), untold: TaskTracker::new() }, queue)
    }

    /// The node's media ties, which bring a stream here that this node takes over. To be called once.
    pub fn set_bridge(&self, bridge: &Arc<Bridge>) {
        // There is one bridge in a node.
        let _ = self.bridge.set(Arc::downgrade(bridge));
    }

    /// Waits until the cluster knows that the publisher of epoch `left` has left this node: a claim
    /// that overtakes the news would find the stream busy.
    async fn told_of_leaving(&self, stream: &StreamName, left: Epoch) {
        let mut views = self.cluster.view();
        let known = views.wait_for(|view| {
            let record = view.stream(stream);
            let gone = |publisher| publisher != Publisher::Live;
            record.is_some_and(|it| it.epoch() > left || (it.epoch() == left && gone(it.publisher)))
        });
        // The claim itself says what is wrong if this does not come.
        let _ = tokio::time::timeout(LEAVING_WITHIN, known).await;
    }

    /// The number to begin at, at least, after the publisher of `record`. Another node may have listed gaps since
    /// that left, under numbers that the cluster does not know of.
    fn first_after(&self, record: &StreamRecord) -> GroupSeq {
        let Owner { node, incarnation } = record.claimant;
        let is_own = node == self.cluster.node() && incarnation == self.cluster.incarnation();
        if is_own || record.publisher == Publisher::Live {
            return GroupSeq(0);
        }
        GroupSeq(record.reserved_to.0.saturating_add(ABSENCE_GROUPS_MAX))
    }

    /// A claim that nobody answered may be granted all the same, to a session that is gone by then:
    /// the stream is given back at once, so that its publisher does not find itself in the way.
    fn disown(&self, ask: &Ask) {
        let (mut views, news, untold) =
            (self.cluster.view(), self.news.clone(), self.untold.clone());
        let (stream, session) = (ask.stream.clone(), ask.session);
        tokio::spawn(async move {
            let is_granted = |record: &StreamRecord| {
                record.session == session && record.publisher == Publisher::Live
            };
            let granted =
                views.wait_for(|view| view.stream(&stream).is_some_and(|r| is_granted(r)));
            let Ok(Ok(view)) = tokio::time::timeout(DISOWN_WITHIN, granted).await else { return };
            let Some(record) = view.stream(&stream) else { return };
            let Grant { epoch, first_group, discontinuity, .. } = record.grant;
            tracing::info!(%stream, "given back: it was granted after its publisher was refused");
            let (next_group, now) = (first_group, record.since);
            let stop = Stop { stream, epoch, next_group, discontinuity, now };
            drop(view);
            push(&news, untold.token(), News::Paused(stop));
        });
    }

    /// Whether the publisher that has the stream at another node has fallen silent.
    async fn is_silent(&self, owner: NodeId, ask: &Ask) -> bool {
        let elsewhere = owner != self.cluster.node();
        let silence =
            if elsewhere { self.cluster.silence_at(owner, &ask.stream).await } else { None };
        silence.is_some_and(|silence| silence >= ask.takeover_after)
    }

    /// Tells the news of `queue` until the node is gone. What a stream's numbers were extended to
    /// is given back to `streams`, and so is that a stream was lost.
    pub async fn run(cluster: Cluster, streams: Streams, mut queue: NewsQueue) {
        let mut telling = tokio::task::JoinSet::new();
        while let Some(told) = queue.recv().await {
            while telling.len() >= TOLD_AT_ONCE {
                telling.join_next().await;
            }
            telling.spawn(tell(cluster.clone(), streams.clone(), told));
        }
    }
}

fn push(queue: &mpsc::Sender<Told>, done: TaskTrackerToken, news: News) {
    if queue.try_send(Told { since: Instant::now(), news, _done: done }).is_err() {
        metrics::counter!("headwater_cluster_news_dropped_total").increment(1);
    }
}

async fn tell(cluster: Cluster, streams: Streams, told: Told) {
    let Told { since, news, _done } = told;
    let commands: Vec<Command> = match news {
        News::Paused(stop) => vec![Command::Pause(stop)],
        News::Released(stop) => vec![Command::Release(stop)],
        News::Extend(wanted) => wanted
            .chunks(EXTENSIONS_MAX)
            .map(|streams| Command::Extend {
                node: cluster.node(),
                incarnation: cluster.incarnation(),
                streams: streams.to_vec(),
            })
            .collect(),
    };
    for command in commands {
        loop {
            match cluster.propose(command.clone()).await {
                Ok(answer) => {
                    if let (Command::Extend { streams: wanted, .. }, answer) = (&command, answer) {
                        extended(&streams, wanted, answer);
                    }
                    break;
                }
                // Asked for again by the next sweep, while it is still short.
                Err(_) if matches!(command, Command::Extend { .. }) => break,
                Err(error) if since.elapsed() > OLD => {
                    tracing::warn!(%error, %command, "the cluster could not be told");
                    metrics::counter!("headwater_cluster_news_dropped_total").increment(1);
                    break;
                }
                Err(_) => tokio::time::sleep(RETRY).await,
            }
        }
    }
}

fn extended(streams: &Streams, wanted: &[Extension], answer: Answer) {
    let Answer::Extended { stale } = answer else {
        tracing::warn!(?answer, "numbers were not reserved");
        return;
    };
    let lost: HashSet<&StreamName> = stale.iter().map(|one| &one.stream).collect();
    for one in wanted.iter().filter(|one| !lost.contains(&one.stream)) {
        streams.extended(one);
    }
    for StaleStream { stream, current } in stale {
        streams.lost(&stream, current);
    }
}

/// Whether a stream's next publisher goes on with its numbers. Not so where the stream was ended: its owner may
/// have been cut off, and have gone on by itself beyond all that was reserved. Those who have had its numbers
/// could not follow to lower ones, and caches hold what was under them. But where its node has started anew,
/// viewers elsewhere may still wait for its publisher, and go on without a jump; what the process before it
/// used without a majority is not known then.
fn counts_on(record: &StreamRecord, view: &View) -> bool {
    let Owner { node, incarnation } = record.claimant;
    let started_anew =
        |node: &NodeRecord| node.state() != NodeState::Down && node.info.incarnation != incarnation;
    record.publisher != Publisher::None || view.node(node).is_some_and(started_anew)
}

/// The origins that take publishers, as a sentence lists them: `a at http://10.0.0.1:8080`.
fn origins(view: &View) -> String {
    let fit = |node: &&NodeRecord| node.info.role == Role::Origin && node.state() == NodeState::Up;
    let told = view.nodes().filter(fit).take(ORIGINS_TOLD).map(|node| {
        let (name, url) = (&node.info.name, node.info.http.first());
        url.map_or_else(|| name.to_string(), |url| format!("{name} at {url}"))
    });
    let told: Vec<_> = told.collect();
    if told.is_empty() { "none is known to be up now".to_owned() } else { told.join(", ") }
}

#[async_trait]
impl Ownership for Clustered {
    async fn claim(&self, ask: Ask) -> Result<Granted, ClaimError> {
        if let Some(nobody) = self.takes_nobody() {
            return Err(nobody);
        }
        if let Some(left) = ask.left.filter(|_| !ask.takeover) {
            self.told_of_leaving(&ask.stream, left).await;
        }
        let view = self.cluster.view().borrow().clone();
        let record = view.stream(&ask.stream).filter(|record| counts_on(record, &view));
        let first_group = record.map_or(ask.floor, |record| self.first_after(record));
        drop(view);
        let mut wish = Wish {
            stream: ask.stream.clone(),
            node: self.cluster.node(),
            incarnation: self.cluster.incarnation(),
            session: ask.session,
            takeover: ask.takeover,
            first_group,
        };
        let mut claimed = self.cluster.claim(wish.clone()).await;
        if let Err(cluster::ClaimError::Refused(Refusal::Busy { owner })) = claimed
            && self.is_silent(owner, &ask).await
        {
            wish.takeover = true;
            claimed = self.cluster.claim(wish).await;
        }
        let mut heritage = None;
        let answer = match claimed {
            Ok(grant) => {
                if let Some(bridge) = self.bridge.get().and_then(Weak::upgrade) {
                    heritage = bridge.take_over(&ask.stream, grant.epoch).await;
                }
                Answer::Granted(grant)
            }
            Err(cluster::ClaimError::Refused(refusal)) => Answer::Refused(refusal),
            Err(cluster::ClaimError::Propose(cluster::ProposeError::Stopped(why))) => {
                self.disown(&ask);
                return Err(ClaimError::NotHere(why));
            }
            Err(_) => {
                self.disown(&ask);
                return Err(ClaimError::NoQuorum);
            }
        };
        let grant = granted(answer, &ask, |node| {
            let view = self.cluster.view().borrow().clone();
            view.node(node).map_or_else(|| node.to_string(), |known| known.info.name.to_string())
        })?;
        Ok(Granted { grant, heritage })
    }

    fn takes_nobody(&self) -> Option<ClaimError> {
        (self.cluster.role() == Role::Relay).then(|| {
            let view = self.cluster.view().borrow().clone();
            ClaimError::Relay(origins(&view))
        })
    }

    fn is_elsewhere(&self, stream: &StreamName) -> bool {
        let view = self.cluster.view();
        let view = view.borrow();
        let owner = view.stream(stream).and_then(|record| record.owner());
        owner.is_some_and(|owner| owner.node != self.cluster.node())
    }

    fn publisher_elsewhere(&self, stream: &StreamName) -> Option<SessionId> {
        let view = self.cluster.view();
        let view = view.borrow();
        let record = view.stream(stream)?;
        let Owner { node, incarnation } = record.claimant;
        let live = record.publisher == Publisher::Live;
        let elsewhere = live && node != self.cluster.node() && view.is_alive(node, incarnation);
        elsewhere.then_some(record.session)
    }

    fn is_over(&self, stream: &StreamName, epoch: Epoch) -> bool {
        self.cluster.view().borrow().epoch_of(stream) > epoch
    }

    fn tell(&self, news: News) {
        push(&self.news, self.untold.token(), news);
    }

    async fn told(&self) {
        self.untold.close();
        self.untold.wait().await;
        self.untold.reopen();
    }
}
