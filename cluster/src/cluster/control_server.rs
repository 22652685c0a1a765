//! Serves other members' control requests.
//!
//! Origins may send any request. Relays may change only their own entry, drain state and streams. A
//! command that names a node as its author must be sent by that node, or by an origin for a relay.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc;

use super::{Inner, ProposeError, feed_server};
use crate::command::{Command, Role};
use crate::control::messages::{Request, Response};
use crate::endpoint::Inbound;
use crate::id::NodeId;
use crate::identity::{Refusal, Request as CertificateRequest, Subject, VALIDITY};
use crate::transport::wire::{self, CONTROL_MAX, WireError};
use crate::view::View;

/// Serves requests until the endpoint is closed.
pub(super) async fn serve(cluster: Arc<Inner>, mut queue: mpsc::Receiver<Inbound>) {
    while let Some(inbound) = queue.recv().await {
        let cluster = cluster.clone();
        tokio::spawn(async move {
            let Some(registry) = cluster.registry() else { return };
            let answer = |peer, send, receive| answer(cluster.clone(), peer, send, receive);
            registry.serve_requests(inbound, answer).await;
        });
    }
}

/// Serves one request. An error is a violation by the peer and closes the connection.
async fn answer(
    cluster: Arc<Inner>,
    peer: Subject,
    mut send: quinn::SendStream,
    mut receive: quinn::RecvStream,
) -> Result<(), (Refusal, String)> {
    let request = match wire::read::<Request>(&mut receive, CONTROL_MAX).await {
        Ok(request) => request,
        Err(error) if error.is_malformed() => return Err((Refusal::Malformed, error.to_string())),
        Err(_) => return Ok(()),
    };
    check(&request, &peer, &cluster.view())?;
    if let Request::Follow { from } = request {
        if let Some(feeds) = cluster.feeds() {
            feed_server::serve(&cluster, feeds, peer.node, from, send).await;
        }
        return Ok(());
    }
    let response = handle(&cluster, &peer, request).await;
    // It fails only for a stream that is closed, as the write then does.
    let _ = send.set_priority(response.priority());
    let written = match wire::write(&mut send, &response, CONTROL_MAX).await {
        Err(WireError::TooLong { length, .. }) => {
            let failed = Response::Failed(format!("the answer has {length} bytes"));
            wire::write(&mut send, &failed, CONTROL_MAX).await
        }
        written => written,
    };
    if written.is_ok() {
        let _ = send.finish();
    }
    Ok(())
}

/// Authorizes a request.
fn check(request: &Request, peer: &Subject, view: &View) -> Result<(), (Refusal, String)> {
    let Request::Propose(command) = request else {
        return match (request, peer.role) {
            (
                Request::Suspect(_) | Request::Fence { .. } | Request::ActiveRelays(_),
                Role::Relay,
            ) => Err((Refusal::NotAnOrigin, "only origins may send this request".into())),
            _ => Ok(()),
        };
    };
    if let Some(author) = author(command)
        && author != peer.node
        && !may_forward(command, peer, view)
    {
        return Err((Refusal::ForgedNodeId, format!("a command in the name of node {author}")));
    }
    let own_entry = match command {
        Command::PutNode(info) => info.role == peer.role || may_forward(command, peer, view),
        _ => peer.role == Role::Relay && view.lets_relay_propose(peer.node, command),
    };
    match (peer.role, own_entry, command) {
        (Role::Relay, false, _) | (Role::Origin, false, Command::PutNode(_)) => {
            Err((Refusal::NotAnOrigin, format!("may not propose to {command}")))
        }
        _ => Ok(()),
    }
}

/// An origin forwards the commands of the relays that it feeds.
fn may_forward(command: &Command, peer: &Subject, view: &View) -> bool {
    let for_relay = match command {
        Command::PutNode(info) => info.role == Role::Relay,
        _ => author(command).is_some_and(|author| {
            view.is_removed(author)
                || view.node(author).is_some_and(|it| it.info.role == Role::Relay)
        }),
    };
    for_relay && peer.role == Role::Origin
}

/// The node that a command names as its author.
fn author(command: &Command) -> Option<NodeId> {
    match command {
        Command::PutNode(info) => Some(info.id),
        Command::Claim(claim) => Some(claim.node),
        Command::Extend { node, .. } | Command::Abandon { node, .. } => Some(*node),
        _ => None,
    }
}

async fn handle(cluster: &Inner, peer: &Subject, request: Request) -> Response {
    match request {
        // A relay knows only one origin, which forwards to the leader.
        Request::Propose(command) if peer.role == Role::Relay => {
            match cluster.propose_for(peer.node, command).await {
                Ok(answer) => Response::Answer(answer),
                Err(ProposeError::TooBusy) => Response::TooBusy,
                Err(_) => Response::NoQuorum,
            }
        }
        Request::ReadIndex if peer.role == Role::Relay => match cluster.linearizable().await {
            Ok(()) => Response::Index(cluster.feeds().map_or(0, |feeds| feeds.log.changed_at())),
            Err(_) => Response::NoQuorum,
        },
        Request::Propose(command) => cluster.propose_here(command).await,
        Request::ReadIndex => cluster.read_index_here().await,
        Request::Progress { stream } => {
            Response::Progress(cluster.options.holder.progress(&stream))
        }
        Request::Fence { stream, epoch } => {
            Response::Progress(cluster.options.holder.fence(&stream, epoch))
        }
        Request::Silence { stream } => {
            let millis = |silence: Duration| u64::try_from(silence.as_millis()).unwrap_or(u64::MAX);
            Response::Silence(cluster.options.holder.silence(&stream).map(millis))
        }
        Request::Arrival { stream } => Response::Arrival(cluster.options.holder.arrival(&stream)),
        Request::Suspect(suspects) => {
            cluster.suspicion_from(peer.node, &suspects);
            Response::Done
        }
        Request::Renew { request } => renew(cluster, peer, &request),
        Request::ActiveRelays(relays) => {
            cluster.record_relay_report(&relays);
            Response::Done
        }
        Request::Call { from, for_leader, payload } => {
            // Origins forward the calls of their relays.
            let from = if peer.role == Role::Origin { from } else { peer.node };
            let forward = for_leader && peer.role == Role::Relay;
            Box::pin(cluster.route_call(from, forward, payload)).await
        }
        Request::MayVote => match cluster.may_vote() {
            true => Response::Done,
            false => Response::TooBusy,
        },
        Request::Time => Response::Time(cluster.clocks.lock().reading(cluster.now())),
        Request::Follow { .. } => Response::Failed("a feed has no answer".into()),
    }
}

/// Signs a new certificate for the same subject: the peer cannot choose its id or role.
fn renew(cluster: &Inner, peer: &Subject, request: &[u8]) -> Response {
    let signed = CertificateRequest::read(request).and_then(|request| {
        let authority = cluster.identity.authority()?;
        authority.sign(&request, peer, cluster.wall_clock(), VALIDITY)
    });
    match signed {
        Ok(certificate) => {
            tracing::info!(node = peer.node.0, "renewed a node's certificate");
            Response::Certificate(certificate.to_vec())
        }
        Err(error) => Response::Failed(error.to_string()),
    }
}
