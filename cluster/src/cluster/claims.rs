//! Requests about one stream: drives a claim (see `claim`) and queries other nodes.

#![allow(clippy::disallowed_methods, reason = "driver: claims have deadlines")]

use std::sync::Arc;
use std::time::{Duration, Instant};

use headwater_media::id::{Epoch, StreamName};
use tokio::sync::mpsc;

use super::{Inner, ProposeError};
use crate::claim::{ASK_MAX, Claiming, Progress, Step, Wish};
use crate::command::{Command, Grant, Refusal, Role};
use crate::control::messages::{Request, Response};
use crate::detect::Health;
use crate::endpoint::Alpn;
use crate::id::NodeId;
use crate::state::Publisher;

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
const ASK_SILENT_MAX: Duration = Duration::from_millis(25);

/// Upper bound of the query timeout, whatever the round-trip time.
const ASK_FAR_MAX: Duration = Duration::from_secs(1);

/// A node and its answer.
type Told = (NodeId, Option<Progress>);

impl Inner {
    pub(crate) async fn claim(self: &Arc<Self>, wish: Wish) -> Result<Grant, ClaimError> {
        if self.following().is_some() {
            return Err(ClaimError::Relay);
        }
        let stream = wish.stream.clone();
        if self.would_stop_somebody(&wish) {
            // Without a quorum nothing can be granted, so no publisher may be fenced.
            self.linearizable().await?;
        }
        let view = self.view();
        let origins = view.nodes().filter(|node| node.info.role == Role::Origin);
        let patience = origins.map(|node| self.ask_within(node.info.id)).max().unwrap_or(ASK_MAX);
        let claiming = Claiming::new(wish, &view, Instant::now(), self.wall_time());
        let mut claiming = claiming.patience(patience.max(ASK_MAX));
        drop(view);
        let mut answers = mpsc::channel::<Told>(16);
        loop {
            match claiming.poll(Instant::now()) {
                Step::Ask { nodes, owner, epoch } => {
                    // A new channel discards late answers to an earlier attempt.
                    answers = mpsc::channel(16);
                    for node in nodes {
                        self.ask_progress(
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
                    claiming.on_view(&self.view(), Instant::now(), self.wall_time());
                }
                Step::Done(done) => return done.map_err(ClaimError::Refused),
            }
        }
    }

    /// Whether the claim would end a live session at a reachable node.
    fn would_stop_somebody(&self, wish: &Wish) -> bool {
        let view = self.view();
        let Some(record) = view.stream(&wish.stream) else { return false };
        let health = self.detector.lock().health(record.claimant.node, Instant::now());
        let silent = matches!(health, Some(Health::Suspect | Health::Confirmed));
        wish.takeover && record.publisher == Publisher::Live && !silent
    }

    /// The query timeout for a node: two round trips, at least [`ASK_MAX`].
    fn ask_within(&self, node: NodeId) -> Duration {
        let health = self.detector.lock().health(node, Instant::now());
        if matches!(health, Some(Health::Suspect | Health::Confirmed)) {
            return ASK_SILENT_MAX;
        }
        let live = self.links.get(Alpn::Control, node).and_then(|link| link.live());
        let round_trip = live.map(|live| live.connection.rtt()).unwrap_or_default();
        (round_trip * 2).clamp(ASK_MAX, ASK_FAR_MAX)
    }

    /// Asks a node how long its publisher of a stream has been idle.
    pub(crate) async fn silence_at(&self, node: NodeId, stream: &StreamName) -> Option<Duration> {
        let request = Request::Silence { stream: stream.clone() };
        match self.ask(node, &request, self.ask_within(node)).await {
            Response::Silence(millis) => millis.map(Duration::from_millis),
            _ => None,
        }
    }

    /// Queries one node in a new task. With `fence`, the node owns that epoch and must stop first.
    fn ask_progress(
        self: &Arc<Self>,
        node: NodeId,
        stream: &StreamName,
        fence: Option<Epoch>,
        tell: &mpsc::Sender<Told>,
    ) {
        let (cluster, stream, tell) = (self.clone(), stream.clone(), tell.clone());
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
                match cluster.ask(node, &request, cluster.ask_within(node)).await {
                    Response::Progress(progress) => progress,
                    _ => None,
                }
            };
            let _ = tell.send((node, progress)).await;
        });
    }
}
