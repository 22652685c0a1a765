//! Requests about one stream: drives a claim (see `claim`) and queries other nodes.

#![allow(clippy::disallowed_methods, reason = "driver: claims have deadlines")]

use std::sync::Arc;
use std::time::{Duration, Instant};

use headwater_media::id::{Epoch, StreamName};
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;

use super::{Inner, ProposeError};
use crate::claim::{ClaimRequest, Claiming, Progress, QUERY_TIMEOUT, Step};
use crate::command::{Command, Grant, NodeState, Refusal, Role};
use crate::control::holder::Arrival;
use crate::control::messages::{Request, Response};
use crate::detect::Health;
use crate::endpoint::Alpn;
use crate::id::NodeId;
use crate::state::{Publisher, StreamRecord};
use crate::transport::link::{LiveConnection, request_on};
use crate::transport::wire::CONTROL_MAX;

/// Why a claim failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ClaimError {
    /// The cluster refused the claim.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// Relays take no publishers.
    #[error("this node is a relay, and relays take no publishers")]
    Relay,
    /// The claim could not be committed.
    #[error(transparent)]
    Propose(#[from] ProposeError),
}

/// Query timeout for a suspected node. It is still asked because its answer would be exact, but it
/// is probably dead and viewers are waiting.
const SUSPECT_QUERY_TIMEOUT: Duration = Duration::from_millis(25);

/// Upper bound of the query timeout, whatever the round-trip time.
const QUERY_TIMEOUT_MAX: Duration = Duration::from_secs(1);

/// Short, because an API client is waiting.
const ARRIVAL_TIMEOUT: Duration = Duration::from_secs(1);

/// Below all other control requests.
const ARRIVAL_PRIORITY: i32 = 0;

/// Assumed for a node in a region to which this one has no connection.
const UNKNOWN_ROUND_TRIP: Duration = Duration::from_millis(150);

/// What a relay knows of a stream that its origin claims for it.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Testimony {
    /// What it has of the stream. The origins may have none.
    progress: Option<Progress>,
    /// The relay that owns the stream, if that does not answer it.
    silent_owner: Option<NodeId>,
}

/// A node and its answer.
type Reply = (NodeId, Option<Progress>);

impl Inner {
    pub(super) async fn claim(
        self: &Arc<Self>,
        mut request: ClaimRequest,
        testimony: Testimony,
    ) -> Result<Grant, ClaimError> {
        if self.upstream().is_some() {
            return Err(ClaimError::Relay);
        }
        let stream = request.stream.clone();
        let claimant = request.node;
        let lost_owner = self.confirm_loss(&stream, testimony.silent_owner).await;
        if lost_owner.is_some() {
            request.takeover = true;
        } else if self.would_fence_publisher(&request) {
            // Without a quorum nothing can be granted, so no publisher may be fenced.
            self.linearizable().await?;
        }
        let view = self.view();
        let origins = view.nodes().filter(|node| node.info.role == Role::Origin);
        let owner = view.stream(&stream).map(|record| record.claimant.node);
        let asked = origins.map(|node| node.info.id).chain(owner);
        let timeout = asked.map(|node| self.query_timeout(node)).max().unwrap_or(QUERY_TIMEOUT);
        let claiming = Claiming::new(request, &view, Instant::now(), self.now().system);
        let mut claiming = claiming.with_timeout(timeout.max(QUERY_TIMEOUT));
        drop(view);
        let mut answers = mpsc::channel::<Reply>(16);
        loop {
            match claiming.poll(Instant::now()) {
                Step::Ask { nodes, owner, epoch } => {
                    // A new channel discards late answers to an earlier attempt.
                    answers = mpsc::channel(16);
                    // Only a fenced owner's report is exact, and that is asked for below.
                    if let Some(progress) = testimony.progress.clone().filter(|_| claimant != owner)
                    {
                        claiming.on_progress(claimant, progress);
                    }
                    for node in nodes {
                        if Some(node) == lost_owner {
                            claiming.on_silence(node);
                            continue;
                        }
                        self.query_progress(
                            node,
                            &stream,
                            (node == owner).then_some(epoch),
                            &answers.0,
                        );
                    }
                }
                Step::WaitUntil(until) => {
                    let until = tokio::time::Instant::from_std(until);
                    match tokio::time::timeout_at(until, answers.1.recv()).await {
                        Ok(Some((node, Some(progress)))) => claiming.on_progress(node, progress),
                        Ok(Some((node, None))) => claiming.on_silence(node),
                        Ok(None) | Err(_) => {}
                    }
                }
                Step::Propose(claim) => {
                    let answer = self.propose(Command::Claim(*claim)).await?;
                    claiming.on_answer(answer);
                }
                Step::WaitForView(epoch) => {
                    let mut view = self.view.clone();
                    let within = self.options.timings.propose_within;
                    let known = view.wait_for(|view| view.epoch_of(&stream) >= epoch);
                    if !matches!(tokio::time::timeout(within, known).await, Ok(Ok(_))) {
                        return Err(ProposeError::NoQuorum.into());
                    }
                    claiming.on_view(&self.view(), Instant::now(), self.now().system);
                }
                Step::Done(done) => return done.map_err(ClaimError::Refused),
            }
        }
    }

    pub(super) async fn testify(&self, stream: &StreamName) -> Testimony {
        let mut silent_owner = self.publishing_relay(stream);
        if let Some(owner) = silent_owner
            && self.answers(owner).await
        {
            silent_owner = None;
        }
        Testimony { progress: self.options.holder.progress(stream), silent_owner }
    }

    /// The owner, if it answers neither a relay nor this origin. Its publisher then need not wait
    /// until the leader has missed it for long enough.
    async fn confirm_loss(&self, stream: &StreamName, silent: Option<NodeId>) -> Option<NodeId> {
        let owner = self.publishing_relay(stream).filter(|owner| Some(*owner) == silent)?;
        (!self.answers(owner).await).then_some(owner)
    }

    /// Another relay that has the stream's publisher, and does not count as down.
    fn publishing_relay(&self, stream: &StreamName) -> Option<NodeId> {
        let view = self.view();
        let is_live = |record: &&Arc<StreamRecord>| record.publisher == Publisher::Live;
        let owner = view.stream(stream).filter(is_live)?.claimant;
        let is_relay = view.node(owner.node)?.info.role == Role::Relay;
        let is_other = owner.node != self.identity.node();
        (is_relay && is_other && view.is_alive(owner.node, owner.incarnation)).then_some(owner.node)
    }

    async fn answers(&self, node: NodeId) -> bool {
        let response = self.request(node, &Request::Time, self.query_timeout(node)).await;
        matches!(response, Response::Time(_))
    }

    /// The round trip of some connection with a node of the same region as `node`.
    fn round_trip_near(&self, node: NodeId) -> Duration {
        let view = self.view();
        let region_of = |node| view.node(node).map(|record| &record.info.region);
        if region_of(node) == Some(&self.options.region) {
            return Duration::ZERO;
        }
        let inbound = self.registry().map(|registry| registry.inbound()).unwrap_or_default();
        let near = inbound.iter().find(|(other, ..)| region_of(*other) == region_of(node));
        near.map_or(UNKNOWN_ROUND_TRIP, |(.., connection)| connection.rtt())
    }

    /// Whether the claim would end a live session at a reachable node.
    fn would_fence_publisher(&self, request: &ClaimRequest) -> bool {
        let view = self.view();
        let Some(record) = view.stream(&request.stream) else { return false };
        let health = self.detector.lock().health(record.claimant.node, Instant::now());
        let silent = matches!(health, Some(Health::Suspect | Health::Confirmed));
        request.takeover && record.publisher == Publisher::Live && !silent
    }

    /// The query timeout for a node: two round trips, at least [`QUERY_TIMEOUT`].
    fn query_timeout(&self, node: NodeId) -> Duration {
        let health = self.detector.lock().health(node, Instant::now());
        if matches!(health, Some(Health::Suspect | Health::Confirmed)) {
            return SUSPECT_QUERY_TIMEOUT;
        }
        let live = self.links.get(Alpn::Control, node).and_then(|link| link.live());
        let view = self.view();
        match view.node(node).filter(|record| record.info.role == Role::Relay) {
            Some(relay) if relay.state() == NodeState::Down => return SUSPECT_QUERY_TIMEOUT,
            // A handshake and a hello come first.
            Some(_) if live.is_none() => {
                return (QUERY_TIMEOUT + self.round_trip_near(node) * 3).min(QUERY_TIMEOUT_MAX);
            }
            _ => {}
        }
        let round_trip = live.map(|live| live.connection.rtt()).unwrap_or_default();
        (round_trip * 2).clamp(QUERY_TIMEOUT, QUERY_TIMEOUT_MAX)
    }

    /// Asks a node how long its publisher of a stream has been idle.
    pub(super) async fn silence_at(&self, node: NodeId, stream: &StreamName) -> Option<Duration> {
        let request = Request::Silence { stream: stream.clone() };
        match self.request(node, &request, self.query_timeout(node)).await {
            Response::Silence(millis) => millis.map(Duration::from_millis),
            _ => None,
        }
    }

    /// Queries one node in a new task. With `fence`, the node owns that epoch and must stop first.
    fn query_progress(
        self: &Arc<Self>,
        node: NodeId,
        stream: &StreamName,
        fence: Option<Epoch>,
        replies: &mpsc::Sender<Reply>,
    ) {
        let (cluster, stream, replies) = (self.clone(), stream.clone(), replies.clone());
        tokio::spawn(async move {
            let progress = if node == cluster.identity.node() {
                match fence {
                    Some(epoch) => cluster.options.holder.fence(&stream, epoch),
                    None => cluster.options.holder.progress(&stream),
                }
            } else {
                let request = match fence {
                    Some(epoch) => Request::Fence { stream, epoch },
                    None => Request::Progress { stream },
                };
                match cluster.request(node, &request, cluster.query_timeout(node)).await {
                    Response::Progress(progress) => progress,
                    _ => None,
                }
            };
            let _ = replies.send((node, progress)).await;
        });
    }

    pub(super) async fn arrival_at(&self, node: NodeId, stream: &StreamName) -> Option<Arrival> {
        let request = Request::Arrival { stream: stream.clone() };
        let query = async {
            let linked = self.links.get(Alpn::Control, node).and_then(|link| link.live());
            let live = match linked {
                Some(live) => live,
                None => self.connect_once(node).await?,
            };
            if live.hello.protocol.1 < request.since() {
                return None;
            }
            let answer = request_on(
                &live.connection,
                &request,
                ARRIVAL_PRIORITY,
                CONTROL_MAX,
                ARRIVAL_TIMEOUT,
            )
            .await;
            match answer {
                Ok(Response::Arrival(arrival)) => arrival,
                _ => None,
            }
        };
        tokio::time::timeout(ARRIVAL_TIMEOUT, query).await.ok()?
    }

    /// Opens a connection for one request, since there are no persistent links to relays.
    async fn connect_once(&self, node: NodeId) -> Option<LiveConnection> {
        let (endpoint, registry) = self.net.as_ref()?;
        let address = self.address_of(node);
        let connection = endpoint.connect(&address, Alpn::Control, Some(node)).await.ok()?;
        let hello = registry.send_hello(&connection, &address).await.ok()?;
        Some(LiveConnection { connection, hello })
    }
}
