//! An operator who replaces one origin after another, in the ways that the manual allows.

use std::sync::Arc;

use openraft::async_runtime::WatchReceiver as _;
use tokio::time::Instant;

use super::{Bug, Saleroom, audit};
use headwater_cluster::command::{Answer, Command};
use headwater_cluster::id::NodeId;

pub(super) async fn run(sale: Arc<Saleroom>, count: u64, until: Instant) {
    sale.pause(200, 3_000).await;
    while Instant::now() < until {
        let old = sale.pick(sale.ids()).unwrap();
        match sale.range(0, 4) {
            // The new one joins first, and the old one is stopped once it has lost its vote.
            way if way == 0 || count == 1 => {
                join(&sale).await;
                remove(&sale, old).await;
                wait(&sale, "a vote to end", || has_vote(&sale, old) == Some(false)).await;
                sale.discard(old);
            }
            way => {
                if way == 1 && audit::is_all_well(&sale) {
                    // Its disk dies without warning.
                    sale.discard(old);
                } else if way == 2 {
                    sale.stopped.lock().insert(old);
                    sale.crash(old);
                }
                remove(&sale, old).await;
                sale.discard(old);
                join(&sale).await;
                wait(&sale, "a vote to end", || has_vote(&sale, old) == Some(false)).await;
            }
        }
        sale.books.lock().tally.replacements += 1;
        sale.pause(0, 800).await;
    }
}

async fn wait(sale: &Saleroom, what: &'static str, condition: impl Fn() -> bool) {
    sale.books.lock().operator_waits_for = what;
    while !condition() {
        sale.pause(20, 60).await;
    }
}

/// What the running origins other than `id` agree on, in a membership that is committed.
fn has_vote(sale: &Saleroom, id: NodeId) -> Option<bool> {
    let others = sale.ids().into_iter().filter(|other| *other != id);
    let mut opinions = others.filter_map(|other| sale.raft(other)).map(|raft| {
        let metrics = raft.metrics().borrow_watched().clone();
        let membership = metrics.membership_config;
        let is_settled = membership.membership().get_joint_config().len() == 1
            && *membership.log_id() <= metrics.last_applied;
        is_settled.then(|| membership.voter_ids().any(|voter| voter == id))
    });
    let first = opinions.next()??;
    opinions.all(|opinion| opinion == Some(first)).then_some(first)
}

async fn join(sale: &Arc<Saleroom>) {
    let new = sale.add_origin();
    if let Err(error) = sale.start(new).await {
        sale.world.ledger.lock().fail(error);
    }
    let is_in = || sale.is_ready(new) && has_vote(sale, new) == Some(true);
    wait(sale, "a new origin to be ready and vote", is_in).await;
}

/// Asks until the cluster agrees. If it needs an origin that was stopped, that is started again.
async fn remove(sale: &Arc<Saleroom>, old: NodeId) {
    sale.books.lock().operator_waits_for = "a removal";
    loop {
        sale.pause(20, 200).await;
        let others = sale.world.running().into_iter().filter(|(id, _)| *id != old);
        let Some((process, hub)) = sale.pick(others).and_then(|it| Some((it, sale.hub(it.0)?)))
        else {
            continue;
        };
        let lost = match sale.bug {
            Some(Bug::UnguardedReplacement) => Ok(Vec::new()),
            _ => hub.rooms_lost_without(old.0, false).await,
        };
        match lost {
            Ok(lost) if lost.is_empty() => {
                let (command, mut rng) = (Command::RemoveNode { id: old }, sale.rng.lock().fork());
                if let Some((_, Answer::Done)) =
                    sale.world.propose(process, &command, &mut rng).await
                {
                    return;
                }
            }
            Ok(_) => {
                sale.books.lock().tally.refused_removals += 1;
                let was_stopped = sale.stopped.lock().remove(&old);
                if was_stopped && let Err(error) = sale.start(old).await {
                    sale.world.ledger.lock().fail(error);
                }
            }
            Err(_) => {}
        }
    }
}
