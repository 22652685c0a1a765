//! Ends a session on whichever node has it.
//!
//! A node takes the order only from an origin. A relay passes its caller's credentials on to one, because
//! a relay's machine is no admin of the cluster.

use futures_util::future::join_all;
use headwater_access::{AccessRequest, Action, Protocol};
use headwater_cluster::command::{NodeState, Role};
use headwater_cluster::id::NodeId;
use headwater_context::Context;
use headwater_context::calls::CallKind;
use headwater_context::relay_owners::other_owners;
use headwater_http::api::Call;
use headwater_http::{Problem, errors, params};
use headwater_media::SessionId;
use http::StatusCode;
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
struct Order {
    session: String,
    /// What a relay's caller has shown.
    proof: Option<AccessRequest>,
}

#[derive(Serialize, Deserialize, PartialEq, Debug)]
enum Outcome {
    Ended,
    Unknown,
    NotAllowed,
    Failed(String),
}

pub(super) async fn end(context: &Context, call: &Call, session: SessionId) -> Result<(), Problem> {
    let cluster = &context.cluster;
    if context.sessions.kick(session) {
        return Ok(());
    }
    let outcome = if session.is_of_node(cluster.node().0) {
        Outcome::Unknown
    } else if cluster.role() == Role::Origin {
        end_elsewhere(context, session).await
    } else {
        let http = params::for_access(call.peer, &call.parts);
        let proof = http.question(&context.access, Action::Admin, None, Protocol::Api);
        read(cluster.call_origin(order(session, Some(proof))).await, "the origin")
    };
    match outcome {
        Outcome::Ended => Ok(()),
        Outcome::Unknown => Err(errors::no_such_session()),
        Outcome::NotAllowed => {
            let detail = "this relay does not have the session. To end one elsewhere, ask an origin, or \
                          send an admin's token or password to this relay's API";
            Err(Problem::new(StatusCode::FORBIDDEN, "not-allowed", "Not allowed", detail))
        }
        Outcome::Failed(why) => {
            let status = StatusCode::SERVICE_UNAVAILABLE;
            Err(Problem::new(status, "node-unreachable", "Node unreachable", why).retry_after(1))
        }
    }
}

pub(super) async fn answer(context: &Context, from: NodeId, call: &[u8]) -> Vec<u8> {
    let order = serde_json::from_slice::<Order>(call).ok();
    let outcome = match order.and_then(|it| Some((params::session(&it.session).ok()?, it.proof))) {
        Some((session, proof)) => obey(context, from, session, proof).await,
        None => Outcome::Failed("a node cannot read the request; upgrade it".into()),
    };
    // Encoding into memory does not fail.
    serde_json::to_vec(&outcome).unwrap_or_default()
}

async fn obey(
    context: &Context,
    from: NodeId,
    session: SessionId,
    proof: Option<AccessRequest>,
) -> Outcome {
    let role = context.cluster.view().borrow().node(from).map(|node| node.info.role);
    if role == Some(Role::Origin) {
        return if context.sessions.kick(session) { Outcome::Ended } else { Outcome::Unknown };
    }
    let is_origin = context.cluster.role() == Role::Origin;
    let Some(proof) = proof.filter(|proof| is_origin && proof.action == Action::Admin) else {
        return Outcome::NotAllowed;
    };
    match context.access.confirm(&proof).await {
        Ok(Some(_)) if context.sessions.kick(session) => Outcome::Ended,
        Ok(Some(_)) => end_elsewhere(context, session).await,
        Ok(None) => Outcome::NotAllowed,
        Err(refusal) => Outcome::Failed(refusal.to_string()),
    }
}

/// A client's session names its node. One that does not, such as a source's, is at an owner.
async fn end_elsewhere(context: &Context, session: SessionId) -> Outcome {
    let (cluster, view) = (&context.cluster, context.cluster.view().borrow().clone());
    let named = view.nodes().find(|node| session.is_of_node(node.info.id.0));
    // It may only be cut off, and still serve the session.
    if let Some(down) = named.filter(|node| node.state() == NodeState::Down) {
        return Outcome::Failed(format!("the node {} is down or cut off", down.info.name));
    }
    let (is_named, owners) = (named.is_some(), other_owners(cluster));
    let running = view.nodes().filter(|node| node.state() != NodeState::Down);
    let others = running.map(|node| &node.info).filter(|node| node.id != cluster.node());
    let candidates = others.filter(|node| match is_named {
        true => session.is_of_node(node.id.0),
        false => owners.contains(node),
    });
    let mut calls = Vec::new();
    for node in candidates {
        let answer = cluster.call_node(node.id, order(session, None));
        calls.push(async move { read(answer.await, &format!("the node {}", node.name)) });
    }
    let rank = |outcome: &Outcome| (*outcome != Outcome::Ended, *outcome == Outcome::Unknown);
    join_all(calls).await.into_iter().min_by_key(rank).unwrap_or(Outcome::Unknown)
}

fn order(session: SessionId, proof: Option<AccessRequest>) -> Vec<u8> {
    let order = Order { session: session.to_string(), proof };
    CallKind::EndSession.with_body(&serde_json::to_vec(&order).unwrap_or_default())
}

fn read(answer: Result<Vec<u8>, String>, who: &str) -> Outcome {
    match answer.map(|json| serde_json::from_slice(&json)) {
        Ok(Ok(outcome)) => outcome,
        Ok(Err(_)) => {
            Outcome::Failed(format!("{who} runs an older release; ask the session's own node"))
        }
        Err(why) => Outcome::Failed(format!("{who} has not answered: {why}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_that_is_silent_or_older_is_never_taken_to_lack_the_session() {
        let failed = |why: &str| Outcome::Failed(why.into());
        assert_eq!(read(Ok(br#""Unknown""#.into()), "b"), Outcome::Unknown);
        assert_eq!(read(Err("timeout".into()), "b"), failed("b has not answered: timeout"));
        assert!(matches!(read(Ok(Vec::new()), "b"), Outcome::Failed(why) if why.contains("older")));
    }
}
