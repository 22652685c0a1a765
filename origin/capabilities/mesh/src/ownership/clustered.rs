//! Claims streams from the cluster, and reports their pauses, ends and group reservations to it.
#![allow(clippy::disallowed_methods, reason = "driver: queued updates expire")]

use std::collections::HashSet;
use std::sync::{Arc, OnceLock, Weak};
use std::time::{Duration, Instant};

use async_trait::async_trait;
use headwater_cluster::claim::ClaimRequest;
use headwater_cluster::cluster::{self, Cluster};
use headwater_cluster::command::{
    Answer, Command, Extension, Grant, NodeState, Refusal, Role, StaleStream, Stop,
};
use headwater_cluster::id::NodeId;
use headwater_cluster::state::{NodeRecord, Owner, Publisher, StreamRecord};
use headwater_cluster::view::View;
use headwater_live::fallback::is_fallback;
use headwater_live::ingest::RECONNECT_GROUPS_MAX;
use headwater_live::ownership::{ClaimError, Granted, OwnerUpdate, Ownership, PublishRequest};
use headwater_live::streams::Streams;
use headwater_media::{Epoch, GroupSeq, SessionId, StreamName};
use tokio::sync::mpsc;
use tokio_util::task::TaskTracker;
use tokio_util::task::task_tracker::TaskTrackerToken;

use super::at_relay::AtRelay;
use crate::bridge::Bridge;

/// Maximum queued updates; a stream has one or two at a time.
const UPDATES_MAX: usize = 8_192;
/// Maximum concurrent proposals.
const PROPOSALS_MAX: usize = 64;
/// Maximum streams per `Extend` command.
const EXTENSIONS_MAX: usize = 256;
/// Interval between retries of a failed proposal.
const RETRY: Duration = Duration::from_millis(250);
/// Maximum time a reconnecting publisher waits for the cluster to record that its previous session
/// has left.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(1);
/// How long to watch for a late grant of an unanswered claim. An even later one is released by the
/// cluster bridge, as a grant without a publisher.
const LATE_GRANT_TIMEOUT: Duration = Duration::from_secs(10);
/// Older updates are dropped: by then a publisher's departure is detected by other means, and
/// reservations are requested again as long as they are needed.
const UPDATE_AGE_MAX: Duration = Duration::from_secs(60);

/// Maximum origins suggested to a publisher that connects to a relay.
const ORIGINS_LISTED_MAX: usize = 3;

/// Stream updates waiting to be proposed to the cluster.
pub type NewsQueue = mpsc::Receiver<PendingUpdate>;

/// A queued stream update.
pub struct PendingUpdate {
    since: Instant,
    news: OwnerUpdate,
    /// Dropped when the update is committed or abandoned.
    _done: TaskTrackerToken,
}

/// Ownership as the cluster decides it.
pub struct Clustered {
    cluster: Cluster,
    news: mpsc::Sender<PendingUpdate>,
    /// Set once the cluster bridge exists.
    bridge: OnceLock<Weak<Bridge>>,
    /// Set on a relay that offers to own streams.
    at_relay: OnceLock<Weak<AtRelay>>,
    pending: TaskTracker,
}

impl Clustered {
    /// Returns the ownership and its update queue, which must be passed to [`Self::run`].
    #[must_use]
    pub fn new(cluster: Cluster) -> (Self, NewsQueue) {
        let (news, queue) = mpsc::channel(UPDATES_MAX);
        let (bridge, at_relay, pending) = Default::default();
        (Self { cluster, news, bridge, at_relay, pending }, queue)
    }

    /// Sets the cluster bridge, which completes a stream that this node takes over. Call it once.
    pub fn set_bridge(&self, bridge: &Arc<Bridge>) {
        // A node has only one cluster bridge.
        let _ = self.bridge.set(Arc::downgrade(bridge));
    }

    pub(super) fn set_relay(&self, at_relay: &Arc<AtRelay>) {
        self.at_relay.get_or_init(|| Arc::downgrade(at_relay));
    }

    async fn claim_once(&self, request: ClaimRequest) -> Result<Grant, cluster::ClaimError> {
        match self.at_relay.get().and_then(Weak::upgrade) {
            Some(at_relay) => at_relay.claim(request).await,
            None => self.cluster.claim(request).await,
        }
    }

    /// Waits until the cluster has recorded that the publisher of epoch `left` has left: a claim
    /// that overtakes this update would find the stream busy.
    async fn wait_for_leave(&self, stream: &StreamName, left: Epoch) {
        let mut views = self.cluster.changes();
        let known = views.wait_for(|view| {
            let record = view.stream(stream);
            let gone = |publisher| publisher != Publisher::Live;
            record.is_some_and(|record| {
                record.epoch() > left || (record.epoch() == left && gone(record.publisher))
            })
        });
        // On a timeout the claim itself reports the problem.
        let _ = tokio::time::timeout(LEAVE_TIMEOUT, known).await;
    }

    /// The lowest group number for the next publisher. Since the last one left, another node may
    /// have listed gaps under numbers that the cluster does not know of.
    fn first_after(&self, record: &StreamRecord) -> GroupSeq {
        let Owner { node, incarnation } = record.claimant;
        let is_own = node == self.cluster.node() && incarnation == self.cluster.incarnation();
        if is_own || record.publisher == Publisher::Live {
            return GroupSeq(0);
        }
        GroupSeq(record.reserved_to.0.saturating_add(RECONNECT_GROUPS_MAX))
    }

    /// An unanswered claim may still be granted after its session is gone. Pauses the stream as
    /// soon as that happens, so that the publisher's retry does not find it busy.
    fn undo_late_grant(&self, ask: &PublishRequest) {
        let (mut views, news, pending) =
            (self.cluster.changes(), self.news.clone(), self.pending.clone());
        let (stream, session) = (ask.stream.clone(), ask.session);
        tokio::spawn(async move {
            let is_granted = |record: &StreamRecord| {
                record.session == session && record.publisher == Publisher::Live
            };
            let granted =
                views.wait_for(|view| view.stream(&stream).is_some_and(|r| is_granted(r)));
            let Ok(Ok(view)) = tokio::time::timeout(LATE_GRANT_TIMEOUT, granted).await else {
                return;
            };
            let Some(record) = view.stream(&stream) else { return };
            let Grant { epoch, first_group, discontinuity, .. } = record.grant;
            tracing::info!(%stream, "undoing a grant that arrived after its publisher was refused");
            let (next_group, now) = (first_group, record.since);
            let stop = Stop { stream, epoch, next_group, discontinuity, now };
            drop(view);
            push(&news, pending.token(), OwnerUpdate::Paused(stop));
        });
    }

    /// Whether the stream's publisher on another node has stopped sending.
    async fn is_silent(&self, owner: NodeId, ask: &PublishRequest) -> bool {
        let elsewhere = owner != self.cluster.node();
        let silence =
            if elsewhere { self.cluster.silence_at(owner, &ask.stream).await } else { None };
        silence.is_some_and(|silence| silence >= ask.takeover_after)
    }

    /// Whether the stream is busy with a fallback that has claimed it just before this publisher.
    async fn has_lost_to_fallback(&self, ask: &PublishRequest) -> bool {
        // The refusal may have overtaken this node's view.
        let is_current = self.cluster.linearizable().await.is_ok();
        is_current && replaces_fallback(&self.cluster.view().borrow(), ask)
    }

    /// Proposes the updates of `queue` until it closes, and reports extended reservations and lost
    /// streams to `streams`.
    pub async fn run(cluster: Cluster, streams: Streams, mut queue: NewsQueue) {
        let mut proposals = tokio::task::JoinSet::new();
        while let Some(update) = queue.recv().await {
            while proposals.len() >= PROPOSALS_MAX {
                proposals.join_next().await;
            }
            proposals.spawn(propose(cluster.clone(), streams.clone(), update));
        }
    }
}

fn push(queue: &mpsc::Sender<PendingUpdate>, done: TaskTrackerToken, news: OwnerUpdate) {
    if queue.try_send(PendingUpdate { since: Instant::now(), news, _done: done }).is_err() {
        metrics::counter!("headwater_cluster_news_dropped_total").increment(1);
    }
}

async fn propose(cluster: Cluster, streams: Streams, update: PendingUpdate) {
    let PendingUpdate { since, news, _done } = update;
    let commands: Vec<Command> = match news {
        OwnerUpdate::Paused(stop) => vec![Command::Pause(stop)],
        OwnerUpdate::Released(stop) => vec![Command::Release(stop)],
        OwnerUpdate::Extend(wanted) => wanted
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
                // The next sweep requests it again if it is still needed.
                Err(_) if matches!(command, Command::Extend { .. }) => break,
                Err(error) if since.elapsed() > UPDATE_AGE_MAX => {
                    tracing::warn!(%error, %command, "cannot report a stream update to the cluster");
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
        tracing::warn!(?answer, "group numbers were not reserved");
        return;
    };
    let lost: HashSet<&StreamName> = stale.iter().map(|one| &one.stream).collect();
    for one in wanted.iter().filter(|one| !lost.contains(&one.stream)) {
        streams.confirm_extension(one);
    }
    for StaleStream { stream, current } in stale {
        streams.ownership_lost(&stream, current);
    }
}

/// A fallback gives way to any publisher, whatever the policy.
fn replaces_fallback(view: &View, ask: &PublishRequest) -> bool {
    let is_on_fallback = |record: &Arc<StreamRecord>| {
        record.publisher == Publisher::Live && is_fallback(record.session)
    };
    !is_fallback(ask.session) && view.stream(&ask.stream).is_some_and(is_on_fallback)
}

/// Whether the next publisher continues the stream's group numbers.
///
/// Not after the stream was ended: its owner may have been partitioned and have published beyond
/// its reservation. Receivers could not go back to lower numbers, and caches hold the old content.
/// The exception is an owner that has restarted: viewers elsewhere may still be waiting for the
/// publisher and should continue without a jump. Numbers that the previous process used without a
/// quorum are then unknown.
fn continues_numbering(record: &StreamRecord, view: &View) -> bool {
    let Owner { node, incarnation } = record.claimant;
    let restarted =
        |node: &NodeRecord| node.state() != NodeState::Down && node.info.incarnation != incarnation;
    record.publisher != Publisher::None || view.node(node).is_some_and(restarted)
}

/// Converts the cluster's answer to a claim into its result; `name_of` gives a node's name.
pub fn granted(
    answer: Answer,
    ask: &PublishRequest,
    name_of: impl FnOnce(NodeId) -> String,
) -> Result<Grant, ClaimError> {
    match answer {
        Answer::Granted(grant) => Ok(grant),
        Answer::Refused(Refusal::Busy { owner }) => {
            Err(ClaimError::Busy { stream: ask.stream.clone(), node: name_of(owner) })
        }
        Answer::Refused(Refusal::TooManyStreams { max }) => Err(ClaimError::TooManyStreams(max)),
        Answer::Refused(refusal) => Err(ClaimError::NotHere(refusal.to_string())),
        _ => Err(ClaimError::NotHere("unexpected answer from the cluster".to_owned())),
    }
}

/// Lists origins that accept publishers, such as `a at http://10.0.0.1:8080`.
fn origins(view: &View) -> String {
    let is_up =
        |node: &&NodeRecord| node.info.role == Role::Origin && node.state() == NodeState::Up;
    let listed = view.nodes().filter(is_up).take(ORIGINS_LISTED_MAX).map(|node| {
        let (name, url) = (&node.info.name, node.info.http.first());
        url.map_or_else(|| name.to_string(), |url| format!("{name} at {url}"))
    });
    let listed: Vec<_> = listed.collect();
    if listed.is_empty() { "none is known to be up now".to_owned() } else { listed.join(", ") }
}

#[async_trait]
impl Ownership for Clustered {
    async fn claim(&self, ask: PublishRequest) -> Result<Granted, ClaimError> {
        if let Some(error) = self.takes_nobody() {
            return Err(error);
        }
        if let Some(left) = ask.left.filter(|_| !ask.takeover) {
            self.wait_for_leave(&ask.stream, left).await;
        }
        let view = self.cluster.view().borrow().clone();
        let record = view.stream(&ask.stream).filter(|record| continues_numbering(record, &view));
        let first_group = record.map_or(ask.floor, |record| self.first_after(record));
        let takeover = ask.takeover || replaces_fallback(&view, &ask);
        drop(view);
        let mut request = ClaimRequest {
            stream: ask.stream.clone(),
            node: self.cluster.node(),
            incarnation: self.cluster.incarnation(),
            session: ask.session,
            takeover,
            first_group,
        };
        let mut claimed = self.claim_once(request.clone()).await;
        if let Err(cluster::ClaimError::Refused(Refusal::Busy { owner })) = claimed
            && !is_fallback(ask.session)
            && (self.has_lost_to_fallback(&ask).await || self.is_silent(owner, &ask).await)
        {
            request.takeover = true;
            claimed = self.claim_once(request).await;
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
                self.undo_late_grant(&ask);
                return Err(ClaimError::NotHere(why));
            }
            Err(_) => {
                self.undo_late_grant(&ask);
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
        if self.cluster.role() == Role::Origin {
            return None;
        }
        let view = self.cluster.view().borrow().clone();
        let lacks = match (self.at_relay.get().is_some(), view.is_trusted(self.cluster.node())) {
            (true, true) => return None,
            (true, false) => "; or let this one, by `headwater cluster trust` there",
            (false, true) => "; or set [cluster] accept_publishers on this one",
            (false, false) => "",
        };
        Some(ClaimError::Relay(origins(&view) + lacks))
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

    fn tell(&self, news: OwnerUpdate) {
        push(&self.news, self.pending.token(), news);
    }

    async fn told(&self) {
        self.pending.close();
        self.pending.wait().await;
        self.pending.reopen();
    }
}
