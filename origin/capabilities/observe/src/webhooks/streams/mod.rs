//! `stream.started` and `stream.ended`. An origin sees a show begin or end, writes that to the stream's
//! outbox in the cluster, and sends from there, so that neither a crash nor an absent receiver loses it.

mod outbox;
mod send;
mod shows;
#[cfg(test)]
mod tests;
mod watch;
mod write;

use std::collections::VecDeque;
use std::sync::Arc;

use headwater_cluster::cluster::Cluster;
use headwater_cluster::command::{NodeState, Role};
use headwater_cluster::id::NodeId;
use headwater_cluster::view::View;
use headwater_media::StreamName;
use parking_lot::Mutex;
use tokio::sync::Notify;

use self::outbox::{Event, Outbox};
use self::write::Change;
use super::Webhooks;
use super::delivery::Receiver;

pub(crate) struct StreamEvents {
    webhooks: Arc<Webhooks>,
    cluster: Cluster,
    /// What the cluster does not have yet, oldest first.
    unwritten: Mutex<VecDeque<Change>>,
    has_changes: Notify,
    has_written: Notify,
}

impl StreamEvents {
    pub(crate) fn new(webhooks: &Arc<Webhooks>, cluster: &Cluster) -> Arc<Self> {
        Arc::new(Self {
            webhooks: Arc::clone(webhooks),
            cluster: cluster.clone(),
            unwritten: Mutex::default(),
            has_changes: Notify::new(),
            has_written: Notify::new(),
        })
    }

    pub(crate) async fn run(self: Arc<Self>) {
        if self.cluster.role() == Role::Origin {
            tokio::join!(self.watch(), self.write(), self.send(), self.forget_unwanted());
        }
    }

    fn has_receivers(&self, stream: &StreamName) -> bool {
        let wants = |receiver: &Arc<Receiver>| {
            receiver.wants("stream.started", stream) || receiver.wants("stream.ended", stream)
        };
        self.webhooks.receivers.load().iter().any(wants)
    }

    /// The leader stands in for an origin that is down, unless it has nobody to tell.
    fn is_in_charge(&self, view: &View, stream: &StreamName, outbox: &Outbox) -> bool {
        match view.node(NodeId(outbox.node)) {
            _ if outbox.node == self.cluster.node().0 => true,
            Some(node) if node.state() != NodeState::Down => false,
            Some(_) => self.cluster.is_leader() && self.has_receivers(stream),
            None => self.cluster.is_leader(),
        }
    }
}

fn lacks(receiver: &Receiver, stream: &StreamName, event: &Event) -> bool {
    receiver.wants(event.name(), stream) && !event.taken_by.contains(&receiver.id())
}
