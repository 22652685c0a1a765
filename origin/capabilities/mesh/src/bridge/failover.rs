//! Handles changes of a stream's owner: fences the old epoch and completes the group in flight.

use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::future::{join_all, select_all};
use futures_util::stream::FuturesUnordered;
use headwater_cluster::cluster::Fault;
use headwater_cluster::command::{Cut, NodeState, Role};
use headwater_cluster::id::NodeId;
use headwater_cluster::state::{NodeRecord, Publisher, StreamRecord};
use headwater_cluster::view::View;
use headwater_live::ingest::{InheritedTiming, RECONNECT_GROUPS_MAX};
use headwater_media::{Epoch, GroupSeq, StreamName, Track, TrackName};
use headwater_relay::intake::CutOutcome;

use super::Bridge;

/// Maximum time to fetch the rest of a group that was in flight when its owner died.
const FILL_TIMEOUT: Duration = Duration::from_secs(2);
/// Poll interval while waiting for a hop. Also the initial backoff after a fetch that returned
/// nothing new; it doubles up to the maximum.
const FILL_RETRY: Duration = Duration::from_millis(10);
const FILL_RETRY_MAX: Duration = Duration::from_millis(160);

/// Maximum time a new publisher waits for the rest of the previous group. A node that has it
/// answers within milliseconds, and the time of its journey is added.
const TAKEOVER_TIMEOUT: Duration = Duration::from_millis(300);
/// Maximum time to wait for the cluster after a process pause shorter than [`SHORT_PAUSE`]: without
/// a quorum no answer arrives, and publishers' frames are blocked meanwhile. After a longer pause
/// the connections must be reopened first, so this limit does not apply.
const QUORUM_TIMEOUT: Duration = Duration::from_millis(300);
const SHORT_PAUSE: Duration = Duration::from_secs(2);
const NEIGHBOURS_ASKED_MAX: usize = 4;

/// Where the tracks of the previous epoch end.
fn cuts_of(record: &StreamRecord) -> &[Cut] {
    record.starts.last().map(|start| start.cut.as_slice()).unwrap_or_default()
}

/// Where the tracks of `epoch` end, according to the next claim.
fn cuts_after(record: &StreamRecord, epoch: Epoch) -> &[Cut] {
    let next = record.starts.iter().find(|start| start.epoch > epoch);
    next.map(|start| start.cut.as_slice()).unwrap_or_default()
}

/// The cuts of all claims after `epoch`: one track's newest group may be from an older epoch than
/// another's.
fn all_cuts_after(record: &StreamRecord, epoch: Epoch) -> impl Iterator<Item = &Cut> {
    let later = record.starts.iter().filter(move |start| start.epoch > epoch);
    later.flat_map(|start| &start.cut)
}

/// The origins that are not down. A claim asks these for the stream's progress.
fn origins(view: &View) -> Vec<NodeId> {
    let alive = view.nodes().filter(|node| node.state() != NodeState::Down);
    let origins = alive.filter(|node| node.info.role == Role::Origin);
    origins.map(|node| node.info.id).collect()
}

/// The origins, and for a relay some neighbours, since no origin may have a stream of their region.
fn holders(view: &View, this: NodeId) -> Vec<NodeId> {
    let own = view.node(this).filter(|node| node.info.role == Role::Relay);
    let is_neighbour = |node: &&NodeRecord| {
        let is_near = own.is_some_and(|own| own.info.region == node.info.region);
        is_near
            && node.info.role == Role::Relay
            && node.info.id != this
            && node.state() != NodeState::Down
    };
    let neighbours = view.nodes().filter(is_neighbour).take(NEIGHBOURS_ASKED_MAX);
    neighbours.map(|node| node.info.id).chain(origins(view)).collect()
}

impl Bridge {
    /// Drives the streams' heartbeat. After a process pause, first asks the cluster whether they
    /// changed owner; without a quorum they continue.
    pub(super) async fn heartbeat(self: Arc<Self>) {
        let mut ticks = tokio::time::interval(self.streams.pause_detector().interval());
        ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let mut views = self.cluster.changes();
        loop {
            ticks.tick().await;
            let pulse = self.streams.pause_detector();
            while views.borrow_and_update().nodes().count() < 2 {
                pulse.disable();
                if views.changed().await.is_err() {
                    return;
                }
            }
            if pulse.is_late(self.clock.now()) {
                tracing::warn!(
                    "this process was paused: checking whether its streams changed owner"
                );
                let short = pulse.silence(self.clock.now()) < SHORT_PAUSE;
                let timeout =
                    if short { self.allowing_for_distance(QUORUM_TIMEOUT) } else { Duration::MAX };
                match tokio::time::timeout(timeout, self.cluster.linearizable()).await {
                    Ok(Ok(())) => {}
                    Ok(Err(error)) => {
                        tracing::warn!(%error, "continuing without an ownership check")
                    }
                    Err(_) => tracing::warn!("continuing without an ownership check: timed out"),
                }
                let view = self.cluster.view().borrow().clone();
                self.apply_view(&view);
            }
            pulse.beat(self.clock.now());
        }
    }

    /// Adds the round trips to connect to the farthest origin, or to pass through it, and to ask.
    fn allowing_for_distance(&self, timeout: Duration) -> Duration {
        timeout + self.cluster.longest_round_trip() * 3
    }

    /// Applies each new view until the cluster shuts down.
    pub(super) async fn watch_views(self: Arc<Self>) {
        let (mut views, mut faults) = (self.cluster.changes(), self.cluster.fault());
        loop {
            let view = views.borrow_and_update().clone();
            // A removed node may never receive the log entry that removed it.
            let removed = *faults.borrow_and_update() == Some(Fault::Removed);
            if removed || view.is_removed(self.cluster.node()) {
                self.streams.node_removed();
            }
            self.apply_view(&view);
            let changed = tokio::select! {
                changed = views.changed() => changed,
                changed = faults.changed() => changed,
            };
            if changed.is_err() {
                return;
            }
        }
    }

    /// Replans the trees if the view requires it.
    pub(super) fn plan(&self, view: &View) {
        if self.tree.lock().update(view, self.clock.now()) {
            self.pulls.reconsider(None);
        }
    }

    fn apply_view(&self, view: &View) {
        let me = self.cluster.node();
        self.close_removed_hops(view);
        self.plan(view);
        let (published, _) = self.streams.names();
        for name in published {
            let Some(record) = view.stream(&name) else { continue };
            let Some((_, epoch)) = self.streams.owned(&name) else { continue };
            let cuts = cuts_after(record, epoch);
            if record.publisher == Publisher::None {
                self.streams.ended_by_cluster(&name, record.epoch(), cuts);
                continue;
            }
            let elsewhere = record.owner().is_some_and(|owner| owner.node != me);
            if elsewhere && self.streams.follow_new_owner(&name, record.epoch(), cuts) {
                self.pulls.fence(&name, record.epoch());
            }
        }
        // Includes streams that are only pulled for other nodes.
        for (name, _) in self.pulls.list() {
            let Some(record) = view.stream(&name) else { continue };
            let Some(known) = self.pulls.settled(&name) else { continue };
            if known < record.epoch() {
                self.switch_owner(&name, (record, known), view);
            }
        }
        // Viewers may be waiting for a new stream.
        self.streams.changed();
    }

    /// Switches a pulled stream to its new owner: the group in flight ends at the claim's cut, and
    /// further frames of the old owner are dropped.
    fn switch_owner(
        &self,
        name: &StreamName,
        (record, before): (&StreamRecord, Epoch),
        view: &View,
    ) {
        for cut in all_cuts_after(record, before) {
            if let CutOutcome::Missing(from) = self.cut(name, cut) {
                tracing::info!(stream = %name, track = %cut.track, group = cut.group.0, from,
                    frames = cut.frames, "fetching the rest of a group");
                if let Some(bridge) = self.me.upgrade() {
                    let nodes = self.fill_sources(name, record, view);
                    tokio::spawn(bridge.fill(name.clone(), cut.clone(), nodes));
                }
            }
        }
        self.pulls.fence(name, record.epoch());
    }

    /// The nodes that may have the rest of a group. An origin asks all origins. A relay asks only
    /// its parent and the new owner, because relays are numerous.
    fn fill_sources(&self, name: &StreamName, record: &StreamRecord, view: &View) -> Vec<NodeId> {
        let me = self.cluster.node();
        let is_origin = view.node(me).is_none_or(|node| node.info.role == Role::Origin);
        let mut nodes = if is_origin { origins(view) } else { vec![record.claimant.node] };
        nodes.extend(self.pulls.parent_of(name).map(NodeId));
        nodes.sort_unstable();
        nodes.dedup();
        nodes
    }

    fn cut(&self, name: &StreamName, cut: &Cut) -> CutOutcome {
        self.pulls.cut(name, &cut.track, cut.group, cut.frames)
    }

    /// Prepares a stream that was granted to this node, before its publisher starts. If the stream
    /// was pulled here, completes the group in flight up to its cut. If this node has none of it,
    /// fetches its timeline from the other origins.
    pub(crate) async fn take_over(
        &self,
        name: &StreamName,
        epoch: Epoch,
    ) -> Option<InheritedTiming> {
        // A pull may have just started and have no media yet.
        let has_media = |track: &Track| track.newest().is_some();
        let pulled = self.pulls.get(name);
        let was_pulled = pulled.is_some_and(|(pulled, _)| pulled.tracks().iter().any(has_media));
        let mut views = self.cluster.changes();
        let known = views.wait_for(|view| view.epoch_of(name) >= epoch);
        let view = match tokio::time::timeout(FILL_TIMEOUT, known).await {
            Ok(Ok(view)) => View::clone(&view),
            Ok(Err(_)) | Err(_) => return None,
        };
        let record = view.stream(name)?;
        if !was_pulled && self.streams.owned(name).is_some() {
            self.streams.finish_previous_publisher(name, cuts_of(record));
            return None;
        }
        if !was_pulled {
            return self.fetch_timeline(name, record, &view).await;
        }
        let missing = cuts_of(record)
            .iter()
            .filter(|cut| matches!(self.cut(name, cut), CutOutcome::Missing(_)));
        let others = holders(&view, self.cluster.node());
        let filling = join_all(missing.map(|cut| self.fill_from_any(name, cut, &others)));
        if tokio::time::timeout(self.allowing_for_distance(TAKEOVER_TIMEOUT), filling)
            .await
            .is_err()
        {
            metrics::counter!("headwater_cluster_groups_unfilled_total").increment(1);
            tracing::warn!(stream = %name, "no node delivered the rest of the group in flight");
        }
        None
    }

    /// Fetches the timeline of the last group before the grant from another origin.
    async fn fetch_timeline(
        &self,
        name: &StreamName,
        record: &StreamRecord,
        view: &View,
    ) -> Option<InheritedTiming> {
        if record.starts.len() < 2 {
            return None;
        }
        let last = GroupSeq(record.grant.first_group.0.checked_sub(1)?);
        let cut = cuts_of(record).iter().map(|cut| (cut.track.clone(), cut.group));
        let mut wanted: Vec<_> = cut.collect();
        if wanted.is_empty() {
            // The publisher had left, so all groups are complete. The last one precedes the numbers
            // reserved for gaps.
            let before = GroupSeq(last.0.saturating_sub(RECONNECT_GROUPS_MAX));
            let tracks = [TrackName::video(), TrackName::audio()];
            wanted = tracks
                .into_iter()
                .flat_map(|track| [(track.clone(), before), (track, last)])
                .collect();
        }
        // The first video frame is the best time reference.
        wanted.sort_by_key(|(track, _)| *track != TrackName::video());
        let me = self.cluster.node();
        let others = holders(view, me).into_iter().filter(|node| *node != me);
        let requests: FuturesUnordered<_> =
            others.map(|node| self.fetch_timeline_from(node, name, &wanted)).collect();
        let mut timelines = requests.filter_map(std::future::ready);
        tokio::time::timeout(self.allowing_for_distance(TAKEOVER_TIMEOUT), timelines.next())
            .await
            .ok()
            .flatten()
    }

    async fn fetch_timeline_from(
        &self,
        node: NodeId,
        name: &StreamName,
        wanted: &[(TrackName, GroupSeq)],
    ) -> Option<InheritedTiming> {
        let hop = loop {
            match self.hop_to(node) {
                Some(hop) => break hop,
                None => tokio::time::sleep(FILL_RETRY).await,
            }
        };
        let requests =
            wanted.iter().map(|(track, group)| hop.peek(name.clone(), track.clone(), *group));
        let known = join_all(requests).await.into_iter().flatten();
        // A group that was cut before its first part has no video timestamps.
        let heritage = known
            .map(|known| InheritedTiming::of(&known.header, known.frames.first()))
            .reduce(InheritedTiming::and)
            .filter(InheritedTiming::has_zero)?;
        tracing::info!(stream = %name, node = node.0, "fetched the stream's timeline from another node");
        Some(heritage)
    }

    /// Fetches the rest of a group from the first node that delivers it. All are asked at once,
    /// because a dead node may not fail for a long time.
    async fn fill_from_any(&self, name: &StreamName, cut: &Cut, nodes: &[NodeId]) {
        let me = self.cluster.node();
        let others = nodes.iter().filter(|node| **node != me);
        let requests: Vec<_> =
            others.map(|node| Box::pin(self.fill_from(name, cut, *node))).collect();
        if !requests.is_empty() {
            select_all(requests).await;
        }
    }

    /// Fetches until the group is complete or can no longer be completed.
    async fn fill_from(&self, name: &StreamName, cut: &Cut, node: NodeId) {
        let (mut pause, mut requested_from) = (FILL_RETRY, None);
        while let CutOutcome::Missing(from) = self.cut(name, cut) {
            if requested_from == Some(from) {
                tokio::time::sleep(pause).await;
                pause = (pause * 2).min(FILL_RETRY_MAX);
            }
            let Some(hop) = self.hop_to(node) else {
                tokio::time::sleep(FILL_RETRY).await;
                continue;
            };
            requested_from = Some(from);
            // The next cut shows whether frames are still missing.
            let _ = self.pulls.fill(&hop, name, &cut.track, cut.group).await;
        }
    }

    /// Fetches the rest of a group, giving up after [`FILL_TIMEOUT`].
    async fn fill(self: Arc<Self>, name: StreamName, cut: Cut, nodes: Vec<NodeId>) {
        let filling = self.fill_from_any(&name, &cut, &nodes);
        if tokio::time::timeout(FILL_TIMEOUT, filling).await.is_err() {
            tracing::warn!(stream = %name, track = %cut.track, group = cut.group.0,
                "no node delivered the rest of a group");
            metrics::counter!("headwater_cluster_groups_unfilled_total").increment(1);
        }
    }
}
