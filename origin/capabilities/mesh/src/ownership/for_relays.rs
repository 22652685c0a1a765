//! An origin's side of a relay that owns streams: it claims them for the relay, and lends it their settings.

use headwater_cluster::claim::ClaimRequest;
use headwater_cluster::cluster::ClaimError;
use headwater_cluster::command::{Grant, Role};
use headwater_cluster::id::{Incarnation, NodeId};
use headwater_cluster::view::View;
use headwater_config::{Tree, json};
use headwater_context::Context;
use headwater_context::meeting::Loan;
use headwater_context::relay_owners::{offering, record_offer, source_relays};
use headwater_media::StreamName;

use super::relay_owners::{Answer, Call, Claim, Failure};

pub(super) async fn answer(
    context: &Context,
    relay: NodeId,
    call: Call,
) -> Result<Answer, Failure> {
    let Call { incarnation, mut streams, claim } = call;
    let cluster = &context.cluster;
    if cluster.role() != Role::Origin {
        return Err(Failure::NotAllowed("it has asked another relay".into()));
    }
    let is_known = |view: &View| streams.iter().all(|stream| is_entitled(view, relay, stream));
    if !is_known(&cluster.view().borrow()) {
        // The relay may have learnt of them from another origin.
        cluster.linearizable().await.map_err(|_| Failure::NoQuorum)?;
    }
    let view = cluster.view().borrow().clone();
    streams.retain(|stream| is_entitled(&view, relay, stream));
    let mut grant = None;
    if let Some(claim) = claim {
        let stream = claim.stream.clone();
        grant = Some(claim_for(context, (relay, incarnation), claim).await?);
        streams.push(stream);
    } else if view.is_trusted(relay) && !offering(&view).contains(&relay) {
        record_offer(cluster, relay, incarnation).await.map_err(|_| Failure::NoQuorum)?;
    }
    Ok(Answer { grant, loans: loans(&context.config(), &view, relay, &streams) })
}

fn is_entitled(view: &View, relay: NodeId, stream: &StreamName) -> bool {
    let owner = view.stream(stream).and_then(|record| record.owner());
    owner.is_some_and(|owner| owner.node == relay) || source_relays(view, stream).contains(&relay)
}

async fn claim_for(
    context: &Context,
    (relay, incarnation): (NodeId, Incarnation),
    claim: Claim,
) -> Result<Grant, Failure> {
    let Claim { stream, session, takeover, first_group, permit, testimony } = claim;
    let view = context.cluster.view().borrow().clone();
    // Before the claim, which fences the stream's owner.
    if !view.is_trusted(relay) {
        return Err(Failure::NotAllowed("it is not trusted".into()));
    }
    let is_source = permit.is_none() && source_relays(&view, &stream).contains(&relay);
    if !is_source {
        let checked = context.access.check_permit((relay.0, &stream, session), permit.as_ref());
        checked.map_err(|refusal| {
            tracing::warn!(%stream, %relay, %refusal, "refused a relay's claim");
            Failure::NotAllowed(refusal.to_string())
        })?;
    }
    let request = ClaimRequest { stream, node: relay, incarnation, session, takeover, first_group };
    context.cluster.claim_for(request, testimony).await.map_err(|error| match error {
        ClaimError::Refused(refusal) => Failure::Refused(refusal),
        _ => Failure::NoQuorum,
    })
}

/// A source's address goes only to the relays that are to pull it, and not to one with a publisher.
fn loans(config: &Tree, view: &View, relay: NodeId, streams: &[StreamName]) -> Vec<Loan> {
    let pulled: Vec<_> =
        streams.iter().filter(|stream| source_relays(view, stream).contains(&relay)).collect();
    let mut loans = Vec::new();
    for (id, entry) in config.for_owner_of(streams) {
        let is_pulled_there = pulled.iter().any(|stream| entry.selection().includes(stream));
        if entry.name() == "pull" && !is_pulled_there {
            continue;
        }
        let mut values = json::whole(&*entry);
        values.retain(|_, value| !value.is_null());
        loans.push(Loan { section: entry.name().to_owned(), id, values });
    }
    loans
}
