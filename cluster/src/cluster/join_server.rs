//! Serves join requests: redeems the token through the log, which assigns the joiner's id, and
//! signs its certificate. The client side is in `control::join`.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc;

use super::{Cluster, Inner};
use crate::command::{Answer, Command, Refusal as CommandRefusal, Role};
use crate::control::join::{ANSWER_TIMEOUT, PEERS_MAX};
use crate::control::messages::{JOIN_VERSION, JoinRequest, JoinResponse};
use crate::endpoint::{Inbound, refuse};
use crate::id::WallTime;
use crate::identity::{
    Peer, Refusal, Request, Subject, TokenHash, VALIDITY, hash_of, trusted_hash_of,
};
use crate::transport::hello::program;
use crate::transport::wire::{self, JOIN_MAX, WireError};
use crate::view::View;

/// Maximum time for a joiner to send its request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// Maximum wait for a token that was just created on another node to be replicated here.
const TOKEN_REPLICATION_TIMEOUT: Duration = Duration::from_secs(1);

/// Serves join requests until the endpoint is closed.
pub(super) async fn serve(cluster: Arc<Inner>, mut queue: mpsc::Receiver<Inbound>) {
    while let Some(inbound) = queue.recv().await {
        let cluster = cluster.clone();
        tokio::spawn(async move {
            let answered = tokio::time::timeout(ANSWER_TIMEOUT, answer(&cluster, &inbound)).await;
            if let (Ok(Err((refusal, detail))), Some(registry)) = (answered, cluster.registry()) {
                let address = inbound.connection.remote_address();
                registry.refused().note(refusal, address, None, &detail);
                refuse(&inbound.connection, refusal, refusal.name());
                return;
            }
            // The joiner closes the connection once it has read the response.
            let _ = tokio::time::timeout(REQUEST_TIMEOUT, inbound.connection.closed()).await;
        });
    }
}

async fn answer(cluster: &Arc<Inner>, inbound: &Inbound) -> Result<(), (Refusal, String)> {
    let read_request = async {
        let (send, mut receive) = inbound.connection.accept_bi().await?;
        let request: JoinRequest = wire::read_prefix(&mut receive, JOIN_MAX).await?;
        Ok::<_, WireError>((send, request))
    };
    let (mut send, request) = match tokio::time::timeout(REQUEST_TIMEOUT, read_request).await {
        Ok(Ok(received)) => received,
        Ok(Err(error)) if error.is_malformed() => {
            return Err((Refusal::Malformed, error.to_string()));
        }
        Ok(Err(_)) => return Ok(()),
        Err(_) => return Err((Refusal::Handshake, "no join request in time".into())),
    };
    let response = decide(cluster, &request).await;
    if let JoinResponse::Refused(why) = &response
        && let Some(registry) = cluster.registry()
    {
        let address = inbound.connection.remote_address();
        registry.refused().note(Refusal::JoinToken, address, None, why);
    }
    if wire::write(&mut send, &response, JOIN_MAX).await.is_ok() {
        let _ = send.finish();
    }
    Ok(())
}

/// Redeems the token and signs the certificate.
async fn decide(cluster: &Arc<Inner>, joiner: &JoinRequest) -> JoinResponse {
    if joiner.version != JOIN_VERSION {
        return JoinResponse::Version { program: program(), version: JOIN_VERSION };
    }
    let us = cluster.identity.subject();
    if us.role == Role::Relay {
        return JoinResponse::Refused("this node is a relay: join at one of the origins".into());
    }
    if joiner.cluster != us.cluster {
        return JoinResponse::Refused("the token is another cluster's".into());
    }
    let request = match Request::read(&joiner.request) {
        Ok(request) => request,
        Err(error) => return JoinResponse::Refused(error.to_string()),
    };
    let (any, relays) =
        (hash_of(&joiner.secret, Role::Origin), hash_of(&joiner.secret, Role::Relay));
    let trusted = trusted_hash_of(&joiner.secret);
    // Checked locally first, so that guessed tokens cannot fill the log.
    let Some((token, expires)) = known_join_token(cluster, &[any, relays, trusted]).await else {
        return JoinResponse::Refused("no such join token; it may have expired".into());
    };
    if token != any && joiner.role != Role::Relay {
        return JoinResponse::Refused(
            "the token is for a relay, and this node is an origin".into(),
        );
    }
    // The state machine accepts a retry with the same key at any time, in case the response was
    // lost. Limit that to the token's lifetime.
    if expires <= cluster.wall_time() {
        return JoinResponse::Refused(CommandRefusal::TokenExpired.to_string());
    }
    let redeem =
        Command::RedeemJoinToken { token, joiner: request.key_hash(), now: cluster.wall_time() };
    let node = match cluster.propose(redeem).await {
        Ok(Answer::Redeemed { node }) => node,
        Ok(Answer::Refused(refusal)) => return JoinResponse::Refused(refusal.to_string()),
        Ok(_) => return JoinResponse::Later("unexpected answer from the log".into()),
        Err(error) => return JoinResponse::Later(error.to_string()),
    };
    let view = cluster.view();
    let other_role = view.node(node).is_some_and(|known| known.info.role != joiner.role);
    if other_role || view.is_removed(node) {
        return JoinResponse::Refused("this node had joined before: it needs a new token".into());
    }
    drop(view);
    if token == trusted
        && let Err(error) = (Cluster { inner: Arc::clone(cluster) }).set_trust(node, true).await
    {
        return JoinResponse::Later(error.to_string());
    }
    let subject = Subject { cluster: us.cluster, node, role: joiner.role };
    let authority = match cluster.identity.authority() {
        Ok(authority) => authority,
        Err(error) => return JoinResponse::Refused(error.to_string()),
    };
    match authority.sign(&request, &subject, cluster.wall_clock(), VALIDITY) {
        Err(error) => JoinResponse::Refused(error.to_string()),
        Ok(certificate) => {
            tracing::info!(node = node.0, role = ?joiner.role, "a node joins");
            JoinResponse::Welcome {
                certificate: certificate.to_vec(),
                authority: authority.certificate().to_vec(),
                authority_key: (joiner.role == Role::Origin).then(|| authority.key_pem()),
                peers: peers(cluster),
            }
        }
    }
}

/// Origins that the joiner may contact, this one first.
fn peers(cluster: &Inner) -> Vec<Peer> {
    let us = Peer { node: cluster.identity.node(), address: cluster.address.clone() };
    let view = cluster.view();
    let others = view.nodes().filter(|node| node.info.role == Role::Origin);
    let others = others
        .filter(|node| node.info.id != us.node && !node.info.address.is_empty())
        .map(|node| Peer { node: node.info.id, address: node.info.address.clone() });
    std::iter::once(us.clone()).chain(others).take(PEERS_MAX).collect()
}

/// Waits briefly for one of these tokens to appear in the directory. Returns it with its
/// expiry.
async fn known_join_token(cluster: &Inner, hashes: &[TokenHash]) -> Option<(TokenHash, WallTime)> {
    let mut view = cluster.view.clone();
    let find =
        |view: &View| hashes.iter().find_map(|hash| Some((*hash, view.join_token(hash)?.expires)));
    let known =
        tokio::time::timeout(TOKEN_REPLICATION_TIMEOUT, view.wait_for(|view| find(view).is_some()));
    find(&*known.await.ok()?.ok()?)
}
