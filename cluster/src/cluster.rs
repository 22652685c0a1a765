//! A node's handle to its cluster, and the tasks that drive it.
//!
//! A single-node cluster uses the same log and state machine. It needs no socket and elects itself
//! when it is opened.

#![allow(clippy::disallowed_methods, reason = "driver: timestamps commands")]

mod backup;
mod calls;
mod clocks;
mod compaction;
mod control_server;
mod faults;
mod feed_server;
mod join_server;
mod liveness;
mod members;
mod open;
mod options;
mod propose;
mod reachable;
mod recall;
mod recover;
mod regions;
mod registration;
mod relay_liveness;
mod renewal;
mod reserve;
mod shared;
mod status;
mod streams;
#[cfg(test)]
mod tests;
mod trust;
mod upstream;
mod versions;

use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant, SystemTime};

use headwater_media::id::StreamName;
use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::{Instant as _, Raft};
use parking_lot::Mutex;
use tokio::sync::{Semaphore, mpsc, watch as tokio_watch};
use tokio_util::sync::CancellationToken;

#[doc(hidden)]
pub use self::backup::{Heritage, RestoreError};
pub use self::calls::CallHandler;
pub use self::faults::Fault;
use self::feed_server::Feeds;
pub use self::open::OpenError;
pub use self::options::{ClusterOptions, Join, Timings};
pub use self::propose::{NO_QUORUM, ProposeError};
pub use self::recover::{RecoverError, Recovered, recover_force};
use self::registration::Voters;
pub use self::shared::SharedError;
pub use self::status::{ClusterStatus, NodeStatus};
pub use self::streams::ClaimError;
#[doc(hidden)]
pub use self::streams::Testimony;
use self::upstream::Upstream;
use crate::application::Application;
use crate::claim::ClaimRequest;
use crate::command::{Answer, Command, Grant, NodeState, Role};
use crate::control::holder::Arrival;
use crate::detect::{Detector, Health};
use crate::endpoint::{Alpn, ConnectError, Endpoint, Inbound, Refused, TRANSCODE_ALPN};
use crate::feed::wire::Leadership;
use crate::id::{Incarnation, NodeId, WallTime};
use crate::identity::{Identity, JoinToken, TokenHash};
use crate::raft::TypeConfig;
use crate::store::{DiskSpace, StateMachine, relay_cache};
use crate::time::Clocks;
use crate::transport::hello::Registry;
use crate::transport::link::Links;
use crate::view::View;

/// State shared by the cluster's tasks.
struct Inner {
    identity: Arc<Identity>,
    options: ClusterOptions,
    /// Advertised `host:port`; empty without an endpoint.
    address: String,
    mode: Mode,
    view: tokio_watch::Receiver<Arc<View>>,
    /// See [`Cluster::changes`].
    changes: tokio_watch::Receiver<Arc<View>>,
    net: Option<(Endpoint, Arc<Registry>)>,
    links: Arc<Links>,
    detector: Mutex<Detector>,
    clocks: Mutex<Clocks>,
    proposals: Semaphore,
    /// Shared with the admission check.
    voters_seen: Voters,
    relay_queue: Mutex<Option<mpsc::Receiver<Inbound>>>,
    application: Option<Arc<dyn Application>>,
    call_handler: Mutex<Option<Arc<dyn CallHandler>>>,
    fault: tokio_watch::Sender<Option<Fault>>,
    /// Space on the log's disk; unused on a relay.
    disk_space: Arc<DiskSpace>,
    is_low_on_space: AtomicBool,
    reachability: reachable::Reachability,
    stop: CancellationToken,
}

crate::prove_thread_safe!(
    Inner: identity, options, address, mode, view, changes, net, links, detector, clocks, proposals, voters_seen,
    relay_queue, application, call_handler, fault, disk_space, is_low_on_space, reachability, stop
);

/// How a node learns the cluster's state.
enum Mode {
    /// An origin takes part in Raft.
    Origin { raft: Raft<TypeConfig, StateMachine>, feeds: Arc<Feeds> },
    /// A relay follows an origin's feed.
    Relay(Arc<Upstream>),
}

/// A handle to the node's cluster; clones share it. It runs until [`Cluster::shutdown`], even if
/// all handles are dropped.
#[derive(Clone)]
pub struct Cluster {
    inner: Arc<Inner>,
}

impl fmt::Debug for Cluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Cluster").field(&self.inner.identity).finish()
    }
}

impl Cluster {
    /// Resumes from the data folder, joins a cluster, or creates a single-node cluster. Returns
    /// once the node runs, with or without a quorum.
    ///
    /// # Errors
    /// Each error names its remedy.
    pub async fn open(options: ClusterOptions) -> Result<Cluster, OpenError> {
        open::open(options, None).await
    }

    /// Like [`Self::open`]. On an origin, `application` gets the batches of [`Self::commit`].
    ///
    /// # Errors
    /// Each error names its remedy.
    pub async fn open_with(
        options: ClusterOptions,
        application: Arc<dyn Application>,
    ) -> Result<Cluster, OpenError> {
        open::open(options, Some(application)).await
    }

    /// On an origin: commits a batch for the application, and returns its answer.
    ///
    /// # Errors
    /// As [`Self::propose`]. The batch may still be committed later.
    pub async fn commit(&self, batch: Vec<u8>) -> Result<Vec<u8>, ProposeError> {
        match self.propose(Command::Batch { now: WallTime(0), batch: batch.into() }).await? {
            Answer::Applied(answer) => Ok(answer.into()),
            other => Err(ProposeError::Stopped(format!("unexpected answer {other:?}"))),
        }
    }

    /// This node's id.
    #[must_use]
    pub fn node(&self) -> NodeId {
        self.inner.identity.node()
    }

    /// This node's role.
    #[must_use]
    pub fn role(&self) -> Role {
        self.inner.identity.subject().role
    }

    /// This process's incarnation.
    #[must_use]
    pub fn incarnation(&self) -> Incarnation {
        self.inner.identity.incarnation()
    }

    /// The local replica's state, updated as entries are applied.
    #[must_use]
    pub fn view(&self) -> tokio_watch::Receiver<Arc<View>> {
        self.inner.view.clone()
    }

    /// Like [`Self::view`], but it signals only news of the directory: no bid, and no extended reservation.
    #[must_use]
    pub fn changes(&self) -> tokio_watch::Receiver<Arc<View>> {
        self.inner.changes.clone()
    }

    /// Commits a command and returns its result. Safe to retry.
    ///
    /// # Errors
    /// No quorum in time, too many pending proposals, or this node has stopped.
    pub async fn propose(&self, command: Command) -> Result<Answer, ProposeError> {
        self.inner.propose(command).await
    }

    /// Claims a stream for a publisher's session on this node.
    ///
    /// # Errors
    /// The claim is refused or cannot be committed.
    pub async fn claim(&self, request: ClaimRequest) -> Result<Grant, ClaimError> {
        Box::pin(self.inner.claim(request, Testimony::default())).await
    }

    /// On an origin: claims a stream for the relay that `request` names.
    ///
    /// # Errors
    /// As [`Self::claim`].
    #[doc(hidden)]
    pub async fn claim_for(
        &self,
        request: ClaimRequest,
        testimony: Testimony,
    ) -> Result<Grant, ClaimError> {
        Box::pin(self.inner.claim(request, testimony)).await
    }

    /// On a relay: what it knows of a stream that its origin is to claim for it.
    #[doc(hidden)]
    pub async fn testify(&self, stream: &StreamName) -> Testimony {
        Box::pin(self.inner.testify(stream)).await
    }

    /// How long a stream's publisher at another node has been idle; `None` if it has no publisher
    /// there or the node does not respond.
    pub async fn silence_at(&self, node: NodeId, stream: &StreamName) -> Option<Duration> {
        self.inner.silence_at(node, stream).await
    }

    /// How another node receives a stream; `None` if it does not, or does not respond within a
    /// second.
    pub async fn arrival_at(&self, node: NodeId, stream: &StreamName) -> Option<Arrival> {
        Box::pin(self.inner.arrival_at(node, stream)).await
    }

    /// Whether this node is the leader.
    #[must_use]
    pub fn is_leader(&self) -> bool {
        self.inner.leader() == Some(self.node())
    }

    /// The leader, as far as this node knows.
    #[must_use]
    pub fn leader(&self) -> Option<NodeId> {
        self.inner.leader()
    }

    /// Waits until the view contains everything that was committed before this call.
    ///
    /// # Errors
    /// No quorum in time, or this node has stopped.
    pub async fn linearizable(&self) -> Result<(), ProposeError> {
        self.inner.linearizable().await
    }

    /// The cluster as this node sees it.
    #[must_use]
    pub fn status(&self) -> ClusterStatus {
        self.inner.status()
    }

    /// The fault that needs an operator's attention, if any.
    #[must_use]
    pub fn fault(&self) -> tokio_watch::Receiver<Option<Fault>> {
        self.inner.fault.subscribe()
    }

    /// Whether the data folder's disk lacks the space to refill what a start took from its reserve.
    #[must_use]
    pub fn is_low_on_space(&self) -> bool {
        self.inner.is_low_on_space.load(Ordering::Relaxed)
    }

    /// Counts of refusals on the cluster port; `None` without an endpoint.
    #[must_use]
    pub fn refused(&self) -> Option<Refused> {
        self.inner.net.as_ref().map(|(endpoint, _)| endpoint.refused().clone())
    }

    /// The endpoint's address; `None` without an endpoint.
    #[must_use]
    pub fn local_address(&self) -> Option<SocketAddr> {
        self.inner.net.as_ref().and_then(|(endpoint, _)| endpoint.local_address().ok())
    }

    /// Creates a single-use join token. A relay token does not admit origins, which receive the CA
    /// key.
    ///
    /// # Errors
    /// No quorum in time, too many tokens, or `valid_for` is too long.
    pub async fn join_token(
        &self,
        role: Role,
        valid_for: Duration,
    ) -> Result<JoinToken, TokenError> {
        self.store_join_token(|token| token.hash_for(role), valid_for).await
    }

    async fn store_join_token(
        &self,
        hash: impl FnOnce(&JoinToken) -> TokenHash,
        valid_for: Duration,
    ) -> Result<JoinToken, TokenError> {
        let identity = &self.inner.identity;
        let token =
            JoinToken::create(identity.subject().cluster, identity.authority_certificate())?;
        let now = self.inner.wall_time();
        let life = u64::try_from(valid_for.as_millis()).unwrap_or(u64::MAX);
        let command =
            Command::PutJoinToken { token: hash(&token), expires: now.plus_ms(life), now };
        match self.propose(command).await? {
            Answer::Refused(refusal) => Err(TokenError::Refused(refusal)),
            _ => Ok(token),
        }
    }

    /// Drains a node: it takes no new streams and transfers leadership. A restart or
    /// [`Self::end_drain`] ends the drain.
    ///
    /// # Errors
    /// No quorum in time, or no such node.
    pub async fn drain(&self, id: NodeId) -> Result<Answer, ProposeError> {
        let (incarnation, state) = (self.incarnation_of(id), NodeState::Draining);
        self.propose(Command::SetNodeState { id, incarnation, state }).await
    }

    /// Returns a draining node to service.
    ///
    /// # Errors
    /// No quorum in time, no such node, or a member is too old for this command.
    pub async fn end_drain(&self, id: NodeId) -> Result<Answer, ProposeError> {
        let incarnation = self.incarnation_of(id);
        self.propose(Command::EndDrain { id, incarnation }).await
    }

    fn incarnation_of(&self, node: NodeId) -> Incarnation {
        self.inner.view().node(node).map(|node| node.info.incarnation).unwrap_or_default()
    }

    /// Removes a node permanently: its streams can be claimed at once, its certificate is refused,
    /// and the leader removes its vote as soon as possible.
    ///
    /// # Errors
    /// No quorum in time, or no such node.
    pub async fn remove(&self, node: NodeId) -> Result<Answer, ProposeError> {
        self.propose(Command::RemoveNode { id: node }).await
    }

    /// Opens a media connection to another node. The caller owns it.
    ///
    /// # Errors
    /// The node is unknown or unreachable, or another node answers.
    pub async fn connect_relay(&self, node: NodeId) -> Result<quinn::Connection, ConnectError> {
        self.connect_for_media(node, Alpn::Relay.name().as_bytes()).await
    }

    /// Like [`Self::connect_relay`], to a node that is to transcode for this one.
    ///
    /// # Errors
    /// The same, or the node runs an older release.
    #[doc(hidden)]
    pub async fn connect_transcode(&self, node: NodeId) -> Result<quinn::Connection, ConnectError> {
        self.connect_for_media(node, TRANSCODE_ALPN).await
    }

    async fn connect_for_media(
        &self,
        node: NodeId,
        alpn: &[u8],
    ) -> Result<quinn::Connection, ConnectError> {
        let Some((endpoint, _)) = &self.inner.net else { return Err(ConnectError::Closed) };
        let found = self.inner.links.found_at(node);
        let address = found.unwrap_or_else(|| self.inner.address_of(node));
        endpoint.connect_by_name(&address, alpn, Some(node), false).await
    }

    /// The queue of connections from nodes that want this one to transcode. Can be taken once.
    #[doc(hidden)]
    #[must_use]
    pub fn take_transcode_connections(&self) -> Option<mpsc::Receiver<Inbound>> {
        self.inner.net.as_ref()?.0.take_transcode_queue()
    }

    /// The queue of inbound media connections. Can be taken once.
    #[must_use]
    pub fn take_relay_connections(&self) -> Option<mpsc::Receiver<Inbound>> {
        self.inner.relay_queue.lock().take()
    }

    /// Transfers leadership if necessary, stops, and closes the endpoint and the store.
    pub async fn shutdown(&self) {
        self.inner.transfer_leadership().await;
        if let Some(upstream) = self.inner.upstream() {
            self.inner.announce_shutdown(upstream).await;
        }
        self.inner.stop.cancel();
        // It holds a handle to this cluster.
        self.inner.call_handler.lock().take();
        self.inner.disk_space.set_waiting(false);
        match &self.inner.mode {
            Mode::Origin { raft, .. } => {
                if let Err(error) = raft.try_shutdown().await {
                    tracing::warn!(%error, "raft did not shut down cleanly");
                }
            }
            Mode::Relay(upstream) => self.inner.save_cache(upstream).await,
        }
        self.inner.links.stop();
        if let Some((endpoint, _)) = &self.inner.net {
            endpoint.close().await;
        }
    }
}

/// Why a join token was not created.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TokenError {
    /// The command could not be committed.
    #[error(transparent)]
    Propose(#[from] ProposeError),
    /// The cluster refused the token.
    #[error(transparent)]
    Refused(crate::command::Refusal),
    /// The token could not be generated.
    #[error(transparent)]
    Identity(#[from] crate::identity::IdentityError),
}

impl Inner {
    fn registry(&self) -> Option<&Arc<Registry>> {
        self.net.as_ref().map(|(_, registry)| registry)
    }

    fn view(&self) -> Arc<View> {
        self.view.borrow().clone()
    }

    /// Raft; `None` on a relay.
    fn raft(&self) -> Option<&Raft<TypeConfig, StateMachine>> {
        match &self.mode {
            Mode::Origin { raft, .. } => Some(raft),
            Mode::Relay(_) => None,
        }
    }

    /// The feeds that this origin serves; `None` on a relay.
    fn feeds(&self) -> Option<&Arc<Feeds>> {
        match &self.mode {
            Mode::Origin { feeds, .. } => Some(feeds),
            Mode::Relay(_) => None,
        }
    }

    /// The feed that this relay follows; `None` on an origin.
    fn upstream(&self) -> Option<&Arc<Upstream>> {
        match &self.mode {
            Mode::Origin { .. } => None,
            Mode::Relay(upstream) => Some(upstream),
        }
    }

    /// Records which relays another origin is connected to.
    fn record_relay_report(&self, relays: &[(NodeId, Incarnation)]) {
        if let Some(feeds) = self.feeds() {
            feeds.presence.lock().record_report(relays, Instant::now());
        }
    }

    /// How long a leader's lease lasts after the last acknowledgement by a quorum.
    fn lease(&self) -> Duration {
        self.options.timings.election.1
    }

    /// Saves a relay's directory for its next start.
    async fn save_cache(&self, upstream: &Upstream) {
        let Some((at, view)) = upstream.newest() else { return };
        let path = self.identity.folder().path().join(relay_cache::FILE);
        let saved = tokio::task::spawn_blocking(move || relay_cache::save(&path, at, &view)).await;
        if saved.is_err() {
            tracing::warn!("cannot save the directory for the next start");
        }
    }

    fn leader(&self) -> Option<NodeId> {
        match &self.mode {
            Mode::Origin { raft, .. } => raft.metrics().borrow_watched().current_leader,
            Mode::Relay(upstream) => upstream.leadership().leader,
        }
    }

    /// The leadership as this node knows it.
    fn leadership(&self, now: Instant) -> Leadership {
        let raft = match &self.mode {
            Mode::Origin { raft, .. } => raft,
            Mode::Relay(upstream) => return upstream.leadership(),
        };
        let me = self.identity.node();
        let has_stopped = crate::raft::failure(raft).is_some();
        let metrics = raft.metrics();
        let metrics = metrics.borrow_watched();
        let voters: Vec<NodeId> = metrics.membership_config.voter_ids().collect();
        let leader = metrics.current_leader;
        let quorum = match leader {
            None => false,
            // A stopped Raft keeps reporting its last leader.
            Some(_) if has_stopped => false,
            Some(leader) if leader == me => {
                let acked = metrics.last_quorum_acked;
                let lease = self.lease();
                voters == [me] || acked.is_some_and(|acked| acked.elapsed() <= lease)
            }
            Some(leader) => self.detector.lock().health(leader, now) == Some(Health::Alive),
        };
        Leadership { leader, term: metrics.current_term, quorum, voters }
    }

    fn term(&self) -> u64 {
        match &self.mode {
            Mode::Origin { raft, .. } => raft.metrics().borrow_watched().current_term,
            Mode::Relay(upstream) => upstream.leadership().term,
        }
    }

    /// Why Raft has stopped, if it has.
    fn raft_failure(&self) -> Option<String> {
        crate::raft::failure(self.raft()?).map(|fatal| fatal.to_string())
    }

    fn set_fault(&self, fault: Option<Fault>) {
        self.fault.send_if_modified(|current| {
            let changed = *current != fault;
            if changed {
                match &fault {
                    Some(fault) => tracing::error!(%fault, "this node does not take part"),
                    None => tracing::info!("this node takes part again"),
                }
                *current = fault;
            }
            changed
        });
    }

    fn is_expired(&self) -> bool {
        self.identity.certificate().remaining(self.wall_clock()).is_zero()
    }

    fn wall_clock(&self) -> SystemTime {
        SystemTime::now()
    }

    /// A node's address; empty if unknown.
    fn address_of(&self, node: NodeId) -> String {
        if let Some(known) = self.view.borrow().node(node) {
            return known.info.address.clone();
        }
        if let Some(raft) = self.raft() {
            let metrics = raft.metrics();
            let metrics = metrics.borrow_watched();
            if let Some(known) = metrics.membership_config.get_node(&node) {
                return known.address.clone();
            }
        }
        let peer = self.identity.peers().iter().find(|peer| peer.node == node);
        peer.map(|peer| peer.address.clone()).unwrap_or_default()
    }
}
