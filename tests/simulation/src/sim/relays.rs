//! Relays on a bad day: two whose right to own streams comes and goes, and one that never has it.
//!
//! Each is a learner, whose replica lags and is cut off as a relay's feed is.

use std::sync::Arc;

use headwater_cluster::command::Command;
use headwater_cluster::id::NodeId;
use headwater_cluster::raft::PeerAddress;

use super::Rng;
use super::net::Raft;
use super::world::World;

pub(super) const RELAYS: u64 = 3;

/// The relays' ids, which follow the origins'.
pub(super) struct Relays(pub(super) Vec<NodeId>);

impl Relays {
    pub(super) fn never_trusted(&self) -> Option<NodeId> {
        self.0.last().copied()
    }

    /// One at a time, since Raft takes one change of its members at once.
    pub(super) fn feed_from(&self, leader: &Raft) {
        let (relays, leader) = (self.0.clone(), leader.clone());
        tokio::spawn(async move {
            for relay in relays {
                // The next call repeats one that has failed.
                let _ = leader.add_learner(relay, PeerAddress::default(), false).await;
            }
        });
    }

    /// Gives each of the others the right with a probability of `permille` / 1000.
    pub(super) fn trust(&self, world: &Arc<World>, permille: u64, mut rng: Rng) {
        let Some(process) = world.running().first().copied() else { return };
        let others = self.0.iter().filter(|relay| Some(**relay) != self.never_trusted());
        let trusted = others.filter(|_| rng.permille(permille));
        let policy = trusted.flat_map(|relay| relay.0.to_be_bytes()).collect();
        let command = Command::PutPolicy { glob: ":trusted-relays".into(), policy, expects: None };
        let world = Arc::clone(world);
        tokio::spawn(async move { world.propose(process, &command, &mut rng).await });
    }
}
