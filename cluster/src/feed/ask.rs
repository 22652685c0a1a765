//! A relay's requests, which the origin that feeds it forwards to the leader.

#![allow(clippy::disallowed_methods, reason = "driver: questions have a deadline")]

use std::time::{Duration, Instant};

use super::follow::Following;
use crate::cluster::{Inner, ProposeError};
use crate::command::{Answer, Command, NodeState};
use crate::control::messages::{Request, Response};
use crate::id::NodeId;
use crate::transport::link::ask_on;
use crate::transport::wire::CONTROL_MAX;

/// Interval between a relay's attempts.
const RETRY_EVERY: Duration = Duration::from_millis(50);
/// Control requests rank above media.
const PRIORITY: i32 = 5;
/// How long a relay's read waits for a feed: the time needed to find another origin.
const FEEDER_WITHIN: Duration = Duration::from_millis(500);
/// Maximum time that a stopping relay spends announcing its shutdown.
const GOODBYE_MAX: Duration = Duration::from_millis(300);

/// Whether this is a command that `relay` may propose: its own registration or drain.
pub(crate) fn is_of_relay(command: &Command, relay: NodeId) -> bool {
    match command {
        Command::PutNode(info) => info.id == relay,
        Command::SetNodeState { id, state, .. } => *id == relay && *state == NodeState::Draining,
        _ => false,
    }
}

impl Following {
    /// Sends a request to the origin that feeds this relay; `None` if there is none or it does not
    /// respond.
    pub(crate) async fn ask(&self, request: &Request, within: Duration) -> Option<Response> {
        let started = Instant::now();
        let live = match self.feeder() {
            Some(live) => live,
            None => self.wait(within).await?,
        };
        let left = within.saturating_sub(started.elapsed());
        ask_on(&live.connection, request, PRIORITY, CONTROL_MAX, left).await.ok()
    }
}

impl Inner {
    /// On a relay: proposes through its origin.
    pub(crate) async fn propose_as_relay(
        &self,
        following: &Following,
        command: Command,
    ) -> Result<Answer, ProposeError> {
        if !is_of_relay(&command, self.identity().node()) {
            return Err(ProposeError::Relay);
        }
        let deadline = Instant::now() + self.propose_within();
        let request = Request::Propose(command);
        loop {
            let left = deadline.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return Err(ProposeError::NoQuorum);
            }
            match following.ask(&request, left).await {
                Some(Response::Answer(answer)) => return Ok(answer),
                Some(Response::TooBusy) => return Err(ProposeError::TooBusy),
                Some(Response::Failed(why)) => return Err(ProposeError::Stopped(why)),
                _ => tokio::time::sleep(RETRY_EVERY.min(left)).await,
            }
        }
    }

    /// On a relay: waits until the view contains everything that was committed before this call.
    pub(crate) async fn linearizable_as_relay(
        &self,
        following: &Following,
    ) -> Result<(), ProposeError> {
        let deadline = Instant::now() + self.propose_within();
        let left = || deadline.saturating_duration_since(Instant::now());
        // Without a feed, fail early.
        if following.wait(FEEDER_WITHIN.min(left())).await.is_none() {
            return Err(ProposeError::NoQuorum);
        }
        let Some(Response::Index(index)) = following.ask(&Request::ReadIndex, left()).await else {
            return Err(ProposeError::NoQuorum);
        };
        let mut view = self.watch_view();
        let applied = view.wait_for(|view| view.index() >= index);
        match tokio::time::timeout(left(), applied).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(_)) => Err(ProposeError::Stopped("the relay's feed has stopped".into())),
            Err(_) => Err(ProposeError::NoQuorum),
        }
    }

    /// On a stopping relay: marks it as draining, so that no new subscriptions use it. A restart
    /// clears that.
    pub(crate) async fn say_goodbye(&self, following: &Following) {
        let id = self.identity().node();
        let incarnation = self.identity().incarnation();
        let command = Command::SetNodeState { id, incarnation, state: NodeState::Draining };
        if following.feeder().is_some() {
            let told = self.propose_as_relay(following, command);
            if tokio::time::timeout(GOODBYE_MAX, told).await.is_err() {
                tracing::debug!("no origin confirmed this relay's shutdown");
            }
        }
    }
}
