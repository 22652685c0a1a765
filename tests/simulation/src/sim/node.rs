//! A simulated node: its disk and its running process, if any.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use headwater_media::id::{DiscontinuitySeq, Epoch, GroupSeq, StreamName};
use openraft::{Config, SnapshotPolicy};
use tokio::sync::watch;

use super::disk::SimDisk;
use super::net::{Factory, Net, Raft};
use super::{Options, Rng};
use headwater_cluster::application::Application;
use headwater_cluster::claim::Progress;
use headwater_cluster::command::{NodeInfo, Role};
use headwater_cluster::id::{Incarnation, NodeId, NodeName, Region, WallTime};
use headwater_cluster::raft::safe_config;
use headwater_cluster::store::Store;
use headwater_cluster::view::View;

/// A process's state for a stream that it owns; lost in a crash.
#[derive(Clone, Debug)]
pub(super) struct Owned {
    pub(super) epoch: Epoch,
    pub(super) next_group: GroupSeq,
    pub(super) reserved_to: GroupSeq,
    pub(super) discontinuity: DiscontinuitySeq,
    pub(super) fenced: bool,
}

/// A running process.
pub(super) struct Running {
    pub(super) raft: Raft,
    pub(super) view: watch::Receiver<Arc<View>>,
    pub(super) owned: BTreeMap<StreamName, Owned>,
    /// The index that was checked last.
    pub(super) checked: u64,
}

/// A node.
pub(super) struct SimNode {
    pub(super) id: NodeId,
    pub(super) role: Role,
    pub(super) disk: SimDisk,
    /// Survives crashes, and is incremented at each start.
    pub(super) incarnation: Incarnation,
    pub(super) running: Option<Running>,
    /// Its clock's speed, in thousandths.
    rate: u64,
    /// How far its wall clock is ahead, in milliseconds.
    wall_ahead: u64,
    rng: Rng,
    options: Options,
}

impl SimNode {
    pub(super) fn new(id: NodeId, mut rng: Rng, options: Options) -> Self {
        Self {
            id,
            role: Role::Origin,
            disk: SimDisk::new(id, rng.fork(), options),
            incarnation: Incarnation(0),
            running: None,
            rate: rng.range(800, 1_250),
            wall_ahead: rng.range(0, 7_200_000),
            rng,
            options,
        }
    }

    pub(super) fn wall(&self, elapsed_ms: u64) -> WallTime {
        WallTime(1_700_000_000_000 + self.wall_ahead + elapsed_ms)
    }

    pub(super) fn info(&self) -> NodeInfo {
        NodeInfo {
            id: self.id,
            name: NodeName::parse(&format!("sim-{}", self.id)).unwrap(),
            role: self.role,
            region: Region::parse("sim").unwrap(),
            address: String::new(),
            http: vec![],
            capacity_mbps: 1_000,
            incarnation: self.incarnation,
        }
    }

    fn config(&mut self) -> Config {
        let timeout = if self.options.fast_elections { (200, 230) } else { (200, 400) };
        // A single value instead of a range, so that the seed determines it.
        let election = self.rng.range(timeout.0, timeout.1) * self.rate / 1000;
        Config {
            heartbeat_interval: 50 * self.rate / 1000,
            election_timeout_min: election,
            election_timeout_max: election + 1,
            enable_pre_vote: Some(!self.options.fast_elections),
            // Small, so that snapshots are constantly built, sent and installed.
            snapshot_policy: SnapshotPolicy::LogsSinceLast(12),
            max_in_snapshot_log_to_keep: 3,
            replication_lag_threshold: 15,
            install_snapshot_timeout: 500,
            ..safe_config()
        }
    }

    /// Starts a process from the disk's content.
    pub(super) async fn start(
        net: &Net,
        disk: &SimDisk,
        process: (NodeId, u64),
        config: Config,
        application: Option<Arc<dyn Application>>,
    ) -> Result<Running, String> {
        let (journal, recovered) = disk.open();
        let mut store = Store::recover(journal, recovered, Path::new("simulated"))
            .map_err(|error| format!("node {} does not start: {error}", process.0))?;
        if let Some(application) = application {
            store.machine.attach(application).map_err(|e| e.to_string())?;
        }
        let config = Arc::new(config.validate().map_err(|e| e.to_string())?);
        let factory = Factory { net: net.clone(), from: process };
        let raft = Raft::new(process.0, config, factory, store.log, store.machine)
            .await
            .map_err(|error| format!("node {} does not start: {error}", process.0))?;
        net.attach(process, raft.clone());
        Ok(Running { raft, view: store.view, owned: BTreeMap::new(), checked: 0 })
    }

    /// Prepares the node's next incarnation.
    pub(super) fn next_start(&mut self) -> (SimDisk, (NodeId, u64), Config) {
        self.incarnation.0 += 1;
        (self.disk.clone(), (self.id, self.incarnation.0), self.config())
    }

    /// Kills the process, losing its unsynced writes.
    pub(super) fn crash(&mut self, net: &Net) {
        if let Some(running) = self.running.take() {
            net.detach(self.id);
            self.disk.crash();
            // It can no longer write or send, so its tasks can stop in the background.
            tokio::spawn(async move {
                let _ = running.raft.shutdown().await;
            });
        }
    }

    /// Fences a stream that this process owns in `epoch`, and returns its progress.
    pub(super) fn progress(&mut self, stream: &StreamName, epoch: Epoch) -> Option<Progress> {
        let owned = self.running.as_mut()?.owned.get_mut(stream)?;
        if owned.epoch != epoch {
            return None;
        }
        owned.fenced = true;
        Some(Progress {
            epoch,
            fenced: true,
            next_group: owned.next_group,
            discontinuity: owned.discontinuity,
            tracks: vec![],
        })
    }
}
