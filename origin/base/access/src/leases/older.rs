//! Makes a batch's steps at a leader that takes no batches.

use futures_util::future::join_all;

use super::exchange::{Failure, call_leader};
use super::{Lease, LeaseAnswer, LeaseUpdate, Outcome, Step};
use crate::backend::Backend;

/// An outcome for each step.
pub(super) async fn make_steps(
    backend: &dyn Backend,
    steps: &[(Step, Lease)],
) -> Result<Vec<Outcome>, Failure> {
    let mut together = LeaseUpdate::default();
    for (step, lease) in steps {
        match step {
            Step::Keep => together.renew.push(*lease),
            // A player may go on at another node, and its lease runs out if it does not.
            Step::End if !lease.is_replaceable => together.release.push(*lease),
            _ => {}
        }
    }
    let mut refused = Vec::new();
    if !together.renew.is_empty() || !together.release.is_empty() {
        refused = send(backend, together).await?;
    }
    let outcomes = steps.iter().map(|(step, lease)| make_step(backend, *step, *lease, &refused));
    join_all(outcomes).await.into_iter().collect()
}

/// `refused` has the renewals that were.
async fn make_step(
    backend: &dyn Backend,
    step: Step,
    lease: Lease,
    refused: &[u64],
) -> Result<Outcome, Failure> {
    let mut update = LeaseUpdate::default();
    match step {
        Step::Keep if refused.contains(&lease.session) => return Ok(Outcome::Refused),
        Step::Keep | Step::End => return Ok(Outcome::Done),
        Step::Start => update.acquire = Some(lease),
        Step::Probe => update.probe = Some(lease),
        Step::Find => update.find = Some(lease),
    }
    Ok(match send(backend, update).await?.pop() {
        None => Outcome::Done,
        Some(session) if step == Step::Find => Outcome::Found(session),
        Some(_) => Outcome::Refused,
    })
}

async fn send(backend: &dyn Backend, update: LeaseUpdate) -> Result<Vec<u64>, Failure> {
    match call_leader(backend, update).await? {
        LeaseAnswer::Sessions(sessions) => Ok(sessions),
        LeaseAnswer::Batch(_) => Err(Failure::Unreadable),
    }
}
