//! The client side of joining a cluster.
//!
//! The joiner trusts only a node certified by the CA that its token names. It then sends the
//! token's secret and a certificate request, and receives its id and certificate.

use std::net::SocketAddr;
use std::time::Duration;

use super::messages::{JOIN_VERSION, JoinRequest, JoinResponse};
use crate::command::Role;
use crate::endpoint::{ConnectError, connect_to_join, failure};
use crate::identity::{Credentials, IdentityError, JoinToken, PendingKey, sha256};
use crate::transport::hello::program;
use crate::transport::wire::{self, JOIN_MAX};

/// Maximum wait for the response: enough for a proposal and an election.
pub(crate) const ANSWER_TIMEOUT: Duration = Duration::from_secs(15);

/// Maximum peers in a join response.
pub(crate) const PEERS_MAX: usize = 16;

/// Why a node could not join.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum JoinError {
    /// The node does not respond.
    #[error(
        "{0} does not answer: other machines reach that node only if its [cluster] listen is no loopback \
         address, and by UDP"
    )]
    Silent(String),
    /// The connection failed, or the node is not in the token's cluster.
    #[error("{0}")]
    Connect(#[from] ConnectError),
    /// The cluster refuses the token, or the node.
    #[error("the cluster refuses: {0}")]
    Refused(String),
    /// Peers could not connect back to this node.
    #[error(
        "{peer} is another machine, which cannot call this node at {listen}: set [cluster] listen to an \
         address that it can reach"
    )]
    Unreachable {
        /// A node of the cluster.
        peer: SocketAddr,
        /// This node's listen address.
        listen: SocketAddr,
    },
    /// The cluster cannot commit now; the token is still valid.
    #[error("the cluster cannot take a node now, try again: {0}")]
    Later(String),
    /// The cluster uses another version of the join protocol.
    #[error(
        "the cluster runs {program}, whose join protocol is version {version}, not {JOIN_VERSION}"
    )]
    Version {
        /// The cluster's program and version.
        program: String,
        /// Its join protocol version.
        version: u16,
    },
    /// The response is invalid.
    #[error("the cluster's answer cannot be read: {0}")]
    Answer(String),
    /// The identity could not be stored.
    #[error(transparent)]
    Identity(#[from] IdentityError),
}

/// Requests an identity from the node at `address`, for a node that will listen on `listen`.
pub(crate) async fn request_credentials(
    (address, listen): (&str, Option<SocketAddr>),
    token: &JoinToken,
    role: Role,
    pending: &PendingKey,
) -> Result<Credentials, JoinError> {
    let (quic, connection) =
        connect_to_join(address, token).await.map_err(|error| match error {
            ConnectError::Silent(address) => JoinError::Silent(address),
            other => other.into(),
        })?;
    let peer = connection.remote_address();
    // Checked before the token is redeemed.
    if let Some(listen) = listen.filter(|listen| listen.ip().is_loopback())
        && !peer.ip().to_canonical().is_loopback()
    {
        quic.close(0_u32.into(), b"done");
        return Err(JoinError::Unreachable { peer, listen });
    }
    let request = JoinRequest {
        version: JOIN_VERSION,
        program: program(),
        cluster: token.cluster,
        secret: *token.secret(),
        role,
        request: pending.request().to_vec(),
    };
    let exchange = async {
        let (mut send, mut receive) = connection.open_bi().await?;
        wire::write(&mut send, &request, JOIN_MAX).await?;
        let _ = send.finish();
        wire::read::<JoinResponse>(&mut receive, JOIN_MAX).await
    };
    let response = tokio::time::timeout(ANSWER_TIMEOUT, exchange).await;
    let reason = connection.close_reason();
    quic.close(0_u32.into(), b"done");
    let response = match (response, reason) {
        (Err(_), _) => return Err(ConnectError::Silent(address.to_owned()).into()),
        (Ok(Ok(response)), _) => response,
        (Ok(Err(_)), Some(reason)) => return Err(failure(&reason, address).into()),
        (Ok(Err(error)), None) => return Err(JoinError::Answer(error.to_string())),
    };
    match response {
        JoinResponse::Welcome { certificate, authority, authority_key, mut peers } => {
            if sha256(&authority) != token.authority {
                return Err(JoinError::Answer("its CA differs from the token's".into()));
            }
            if peers.is_empty() {
                return Err(JoinError::Answer("names no node of the cluster".into()));
            }
            peers.truncate(PEERS_MAX);
            Ok(Credentials { certificate, authority, authority_key, peers })
        }
        JoinResponse::Refused(why) => Err(JoinError::Refused(why)),
        JoinResponse::Later(why) => Err(JoinError::Later(why)),
        JoinResponse::Version { program, version } => Err(JoinError::Version { program, version }),
    }
}
