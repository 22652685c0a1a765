//! The simulated cluster of one seed, and the operations that sessions perform on it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use headwater_media::id::{Epoch, GroupSeq, StreamName};
use openraft::async_runtime::WatchReceiver as _;
use openraft::errors::{ClientWriteError, RaftError};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::Rng;
use super::check::Ledger;
use super::net::{CallError, Net, Process, Raft};
use super::node::{Owned, SimNode};
use headwater_cluster::claim::Progress;
use headwater_cluster::command::{Answer, Command};
use headwater_cluster::id::{NodeId, WallTime};
use headwater_cluster::raft::failure;
use headwater_cluster::view::View;

pub(super) struct World {
    pub(super) ledger: Mutex<Ledger>,
    pub(super) net: Net,
    pub(super) nodes: Mutex<BTreeMap<NodeId, SimNode>>,
    pub(super) began: Instant,
}

impl World {
    /// Microseconds since the beginning.
    pub(super) fn ticks(&self) -> u64 {
        u64::try_from(self.began.elapsed().as_micros()).unwrap()
    }

    pub(super) fn wall(&self, process: Process) -> WallTime {
        self.nodes.lock()[&process.0].wall(self.ticks() / 1000)
    }

    /// Runs `act` on a node, if this process is still running.
    pub(super) fn with<T>(
        &self,
        process: Process,
        act: impl FnOnce(&mut SimNode) -> T,
    ) -> Option<T> {
        let mut nodes = self.nodes.lock();
        let node = nodes.get_mut(&process.0)?;
        (node.incarnation.0 == process.1 && node.running.is_some()).then(|| act(node))
    }

    pub(super) fn view(&self, process: Process) -> Option<Arc<View>> {
        self.with(process, |node| node.running.as_ref().map(|r| r.view.borrow().clone()))?
    }

    /// Queries a node's progress in a stream; an owner is fenced before it answers.
    pub(super) async fn ask_progress(
        self: &Arc<Self>,
        from: Process,
        node: NodeId,
        stream: StreamName,
        epoch: Epoch,
    ) -> Option<Progress> {
        let world = self.clone();
        let ask = move |_| {
            let (world, stream) = (world.clone(), stream.clone());
            async move { world.nodes.lock().get_mut(&node).and_then(|n| n.progress(&stream, epoch)) }
        };
        self.net.call(from, node, false, ask).await.ok().flatten()
    }

    /// Proposes once, forwarding to the leader; `None` if the outcome is unknown.
    pub(super) async fn propose(
        &self,
        from: Process,
        command: &Command,
        rng: &mut Rng,
    ) -> Option<(u64, Answer)> {
        let mut target = self.with(from, |node| {
            let raft = &node.running.as_ref()?.raft;
            raft.metrics().borrow_watched().current_leader
        })?;
        for _ in 0..6 {
            let to = target.take().unwrap_or_else(|| {
                let count = self.nodes.lock().len() as u64;
                NodeId(rng.range(1, count + 1))
            });
            let ask = |raft: Raft| {
                let command = command.clone();
                async move { raft.client_write(command).await }
            };
            let call = self.net.call(from, to, false, ask);
            match tokio::time::timeout(Duration::from_millis(400), call).await {
                Ok(Ok(Ok(response))) => return Some((response.log_id.index, response.data)),
                Ok(Ok(Err(RaftError::APIError(ClientWriteError::ForwardToLeader(forward))))) => {
                    target = forward.leader_id.filter(|leader| *leader != to);
                }
                Ok(Err(CallError::Refused)) => {}
                Ok(Ok(Err(_)) | Err(CallError::Lost)) | Err(_) => return None,
            }
            tokio::time::sleep(Duration::from_millis(rng.range(5, 60))).await;
        }
        None
    }

    /// Repeats the process's registration until it is committed.
    pub(super) async fn register(self: Arc<Self>, process: Process, mut rng: Rng) {
        while let Some(info) = self.with(process, |node| node.info()) {
            let put = Command::PutNode(info);
            if let Some((_, Answer::Done)) = self.propose(process, &put, &mut rng).await {
                return;
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    /// Makes the process the owner of a stream; false if it has crashed.
    pub(super) fn own(&self, process: Process, stream: &StreamName, owned: Owned) -> bool {
        self.with(process, |node| {
            if let Some(running) = &mut node.running {
                running.owned.insert(stream.clone(), owned);
            }
        })
        .is_some()
    }

    /// Publishes the next group, if the process still considers itself the owner. Once its reserved
    /// numbers are used up, the session continues without recording groups.
    pub(super) fn publish_group(
        &self,
        process: Process,
        stream: &StreamName,
        epoch: Epoch,
    ) -> Option<Owned> {
        let (group, owned) = self.with(process, |node| {
            let running = node.running.as_mut()?;
            let replaced = running.view.borrow().epoch_of(stream) > epoch;
            let owned = running.owned.get_mut(stream)?;
            if replaced || owned.fenced || owned.epoch != epoch {
                return None;
            }
            let group = (owned.next_group < owned.reserved_to).then_some(owned.next_group);
            if let Some(group) = group {
                owned.next_group = group.next();
            }
            Some((group, owned.clone()))
        })??;
        if let Some(group) = group {
            self.ledger.lock().publish(stream, group, epoch);
        }
        Some(owned)
    }

    pub(super) fn reserve(
        &self,
        process: Process,
        stream: &StreamName,
        epoch: Epoch,
        reserved_to: GroupSeq,
    ) {
        self.with(process, |node| {
            let owned = node.running.as_mut().and_then(|r| r.owned.get_mut(stream));
            if let Some(owned) = owned.filter(|owned| owned.epoch == epoch) {
                owned.reserved_to = owned.reserved_to.max(reserved_to);
            }
        });
    }

    /// Ends ownership voluntarily; `None` if it was already lost.
    pub(super) fn disown(
        &self,
        process: Process,
        stream: &StreamName,
        epoch: Epoch,
    ) -> Option<Owned> {
        self.with(process, |node| {
            let owned = &mut node.running.as_mut()?.owned;
            let mine = owned.get(stream).is_some_and(|o| o.epoch == epoch && !o.fenced);
            if mine { owned.remove(stream) } else { None }
        })?
    }

    pub(super) fn running(&self) -> Vec<Process> {
        (self.nodes.lock().values())
            .filter(|node| node.running.is_some())
            .map(|node| (node.id, node.incarnation.0))
            .collect()
    }

    /// Checks the invariants on every replica.
    pub(super) fn check(&self) {
        let mut nodes = self.nodes.lock();
        let mut ledger = self.ledger.lock();
        for node in nodes.values_mut() {
            let Some(running) = &mut node.running else { continue };
            if let Some(fatal) = failure(&running.raft) {
                ledger.fail(format!("node {} stopped by itself: {fatal}", node.id));
            }
            let view = running.view.borrow().clone();
            if view.index() < running.checked {
                ledger.fail(format!("the index of node {} decreased", node.id));
            }
            if view.index() != running.checked {
                running.checked = view.index();
                let encoded = view.directory().encode().unwrap();
                ledger.check(&format!("node {}", node.id), &view, &encoded);
            }
        }
    }
}
