//! Relays that own streams, as a capability, and what they and their origins say to each other.

use std::sync::Arc;

use async_trait::async_trait;
use headwater_access::Permit;
use headwater_cluster::cluster::Testimony;
use headwater_cluster::command::{Grant, Refusal};
use headwater_cluster::id::{Incarnation, NodeId};
use headwater_context::calls::CallKind;
use headwater_context::meeting::{Borrower, Loan};
use headwater_context::{Capability, Context, relay_values};
use headwater_media::{GroupSeq, SessionId, StreamName};
use serde::{Deserialize, Serialize};

use super::at_relay::AtRelay;
use super::{Clustered, for_relays};

#[derive(Serialize, Deserialize)]
pub(super) struct Call {
    pub(super) incarnation: Incarnation,
    /// The streams whose settings it needs, besides the one that it claims.
    pub(super) streams: Vec<StreamName>,
    pub(super) claim: Option<Claim>,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Claim {
    pub(super) stream: StreamName,
    pub(super) session: SessionId,
    pub(super) takeover: bool,
    pub(super) first_group: GroupSeq,
    pub(super) permit: Option<Permit>,
    pub(super) testimony: Testimony,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Answer {
    /// If the call had a claim.
    pub(super) grant: Option<Grant>,
    pub(super) loans: Vec<Loan>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Failure {
    /// By the origin, with the cause.
    NotAllowed(String),
    /// By the cluster.
    Refused(Refusal),
    NoQuorum,
}

/// Both sides of it: an origin answers, and a relay with `[cluster] accept_publishers` asks.
pub struct RelayOwners {
    context: Arc<Context>,
    at_relay: Option<Arc<AtRelay>>,
}

impl RelayOwners {
    pub fn new(
        context: &Arc<Context>,
        ownership: &Clustered,
        borrower: Arc<dyn Borrower>,
    ) -> Arc<Self> {
        let at_relay = context.offers_to_own().then(|| AtRelay::new(context, borrower));
        if let Some(at_relay) = &at_relay {
            ownership.set_relay(at_relay);
        }
        Arc::new(Self { context: Arc::clone(context), at_relay })
    }
}

#[async_trait]
impl Capability for RelayOwners {
    async fn run(self: Arc<Self>) {
        if let Some(at_relay) = &self.at_relay {
            at_relay.keep_loans_current().await;
        }
    }

    fn calls(&self) -> &'static [CallKind] {
        &[CallKind::RelayOwner, CallKind::StreamValue]
    }

    async fn answer_node(&self, from: NodeId, kind: CallKind, call: &[u8]) -> Vec<u8> {
        if kind == CallKind::StreamValue {
            return relay_values::answer(&self.context.cluster, from, call).await;
        }
        let answer = match serde_json::from_slice(call) {
            Ok(call) => for_relays::answer(&self.context, from, call).await,
            Err(_) => Err(Failure::NotAllowed("its origin cannot read the request".into())),
        };
        // The relay takes an empty answer for none.
        serde_json::to_vec(&answer).unwrap_or_default()
    }
}
