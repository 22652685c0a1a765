//! Periodic work of the cluster bridge: ends orphaned streams and unused grants, prefetches hot
//! streams, and reports load and link grades.
#![allow(clippy::disallowed_methods, reason = "driver: times grace periods")]

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use headwater_cluster::command::{Answer, Command, Refusal, Role};
use headwater_cluster::state::{Publisher, StreamRecord};
use headwater_cluster::view::View;
use headwater_media::{Epoch, StreamName, tick};
use headwater_relay::plan::Options as TreeOptions;
use headwater_relay::pulls::Pull;

use super::link_quality::LinkMonitor;
use super::load::LoadMeter;
use super::{Bridge, tree_policy};

const INTERVAL: Duration = Duration::from_secs(1);
/// Grace period for a stream that was granted to this node but has no publisher here: the reply to
/// the claim may still be in flight.
const UNCLAIMED_GRACE: Duration = Duration::from_secs(5);
/// Grace period for the last frames of a stream that has ended on another node.
const LAST_FRAMES_GRACE: Duration = Duration::from_secs(2);

/// Tracks since when a condition has held for each stream and epoch.
#[derive(Default)]
struct GraceTimers {
    since: HashMap<(StreamName, Epoch), Instant>,
}

impl GraceTimers {
    /// Forgets streams that are no longer in `affected`, and returns those that have been in it for
    /// `grace`.
    fn expired(
        &mut self,
        affected: impl Iterator<Item = (StreamName, Epoch)>,
        now: Instant,
        grace: Duration,
    ) -> Vec<StreamName> {
        let before = std::mem::take(&mut self.since);
        self.since = affected
            .map(|key| {
                let since = before.get(&key).copied().unwrap_or(now);
                (key, since)
            })
            .collect();
        let due = |since: &Instant| now.saturating_duration_since(*since) >= grace;
        let due = self.since.iter().filter(|(_, since)| due(since));
        due.map(|((name, _), _)| name.clone()).collect()
    }
}

impl Bridge {
    /// Runs once a second until dropped.
    pub(super) async fn maintain(self: Arc<Self>) {
        let (mut unclaimed, mut abandoned) = (GraceTimers::default(), GraceTimers::default());
        let (mut over, mut orphaned) = (GraceTimers::default(), GraceTimers::default());
        let (mut monitor, mut meter, started) =
            (LinkMonitor::default(), LoadMeter::new(), Instant::now());
        let mut hot = HashMap::new();
        loop {
            let (now, view) = (Instant::now(), self.cluster.view().borrow().clone());
            self.close_idle_hops();
            self.update_announcements(&mut meter);
            self.plan(&view);
            for (name, record) in self.pulled_streams(&view) {
                self.pulls.confirm(&name, record.epoch());
            }
            self.pull_hot_streams(&mut hot, &view);
            self.report_links(&mut monitor, &view, now - started).await;
            for name in unclaimed.expired(self.unpublished_grants(&view), now, UNCLAIMED_GRACE) {
                if self.abandon(&view, &name).await {
                    tracing::warn!(stream = %name, "stream ended: granted, but no publisher started");
                }
            }
            // One node is enough, and the leader has the best view of which nodes are dead.
            if self.cluster.is_leader() {
                self.seed_tree_options(&view).await;
                for name in abandoned.expired(orphaned_streams(&view), now, self.reconnect_window) {
                    // The owner may have returned while an earlier proposal was awaited.
                    let view = self.cluster.view().borrow().clone();
                    if view.stream(&name).is_some_and(|record| is_owner_dead(&view, record))
                        && self.abandon(&view, &name).await
                    {
                        tracing::info!(stream = %name, "stream ended: its owner died and no publisher reconnected");
                    }
                }
            }
            // A stream may have restarted during the awaits above.
            let view = self.cluster.view().borrow().clone();
            let ended = |(_, record): &PulledStream| record.publisher == Publisher::None;
            let (owner_dead, owner_alive): (Vec<_>, Vec<_>) =
                (self.pulled_streams(&view).into_iter())
                    .partition(|(_, record)| is_owner_dead(&view, record));
            let over_now = owner_alive.iter().filter(|entry| ended(entry)).map(key);
            let due = over.expired(over_now, now, LAST_FRAMES_GRACE);
            // A restarted node ends the streams of its previous process, but their publishers may
            // still reconnect.
            let orphans = orphaned.expired(owner_dead.iter().map(key), now, self.reconnect_window);
            let expired =
                owner_dead.iter().filter(|entry| ended(entry) && orphans.contains(&entry.0));
            for name in due.iter().chain(expired.map(|(name, _)| name)) {
                self.pulls.end(name);
            }
            tick::next(INTERVAL).await;
        }
    }

    /// Streams that the cluster has granted to this node but that are not published here.
    fn unpublished_grants<'a>(
        &'a self,
        view: &'a View,
    ) -> impl Iterator<Item = (StreamName, Epoch)> + use<'a> {
        let (me, incarnation) = (self.cluster.node(), self.cluster.incarnation());
        let mine = view.owned_streams().filter(move |(_, record)| {
            record.claimant.node == me && record.claimant.incarnation == incarnation
        });
        let published = |name: &StreamName, record: &StreamRecord| {
            self.streams.owned(name).is_some_and(|(_, epoch)| epoch >= record.epoch())
        };
        mine.filter(move |(name, record)| !published(name, record))
            .map(|(name, record)| (name.clone(), record.epoch()))
    }

    /// The streams pulled for local viewers or for children, with their records.
    fn pulled_streams(&self, view: &View) -> Vec<PulledStream> {
        let known = |(name, _)| {
            let record = Arc::clone(view.stream(&name)?);
            Some((name, record))
        };
        self.pulls.list().into_iter().filter_map(known).collect()
    }

    /// Pulls the hot streams that other nodes own, and releases the rest of `hot`.
    fn pull_hot_streams(&self, hot: &mut HashMap<StreamName, Pull>, view: &View) {
        let mut before = std::mem::take(hot);
        for (name, record) in view.owned_streams() {
            let is_remote = record.owner().is_some_and(|owner| owner.node != self.cluster.node());
            if !is_remote || !(self.is_hot)(name) {
                continue;
            }
            let pull = before.remove(name).filter(Pull::is_held);
            if let Some(pull) = pull.or_else(|| self.pulls.pull_ahead(name).ok()) {
                hot.insert(name.clone(), pull);
            }
        }
    }

    /// Proposes this node's tree options if the cluster has none yet.
    async fn seed_tree_options(&self, view: &View) {
        if tree_policy::read(view).is_some() || tree_policy::is_unreadable(view) {
            return;
        }
        let command = tree_policy::set_options(view, self.overrides.over(TreeOptions::default()));
        if let Err(error) = self.cluster.propose(command).await {
            tracing::debug!(%error, "cannot set the tree options yet");
        }
    }

    /// On an origin, reports changed link grades to the cluster.
    async fn report_links(&self, monitor: &mut LinkMonitor, view: &View, now: Duration) {
        let me = self.cluster.node();
        if view.node(me).is_none_or(|node| node.info.role != Role::Origin) {
            return;
        }
        let known = tree_policy::links(view);
        let Some(links) = monitor.sample(&self.hops(), (view, me), &known, now) else { return };
        if tree_policy::is_unreadable(view) {
            return;
        }
        tracing::info!("the link grades to other regions have changed");
        let answer = self.cluster.propose(tree_policy::set_links(view, &links)).await;
        match answer {
            Ok(Answer::Done) => {}
            Ok(Answer::Refused(Refusal::OverLimit { .. })) => {
                tracing::warn!("too many nodes and regions to store all link grades");
            }
            _ => tracing::debug!(?answer, "cannot store the link grades yet"),
        }
    }

    /// Ends a stream cluster-wide unless its epoch has changed since `view`. Its last group is
    /// unknown, because only the owner could report it.
    async fn abandon(&self, view: &View, name: &StreamName) -> bool {
        let Some(record) = view.stream(name) else { return false };
        let command = Command::Abandon {
            stream: name.clone(),
            epoch: record.epoch(),
            node: self.cluster.node(),
            incarnation: self.cluster.incarnation(),
        };
        let answer = self.cluster.propose(command).await;
        if !matches!(answer, Ok(Answer::Done)) {
            tracing::debug!(stream = %name, ?answer, "cannot end the stream");
        }
        matches!(answer, Ok(Answer::Done))
    }
}

type PulledStream = (StreamName, Arc<StreamRecord>);

fn key((name, record): &PulledStream) -> (StreamName, Epoch) {
    (name.clone(), record.epoch())
}

/// Whether the stream's last owner is down or has restarted.
fn is_owner_dead(view: &View, record: &StreamRecord) -> bool {
    !view.is_alive(record.claimant.node, record.claimant.incarnation)
}

fn orphaned_streams(view: &View) -> impl Iterator<Item = (StreamName, Epoch)> {
    view.owned_streams()
        .filter(|(_, record)| is_owner_dead(view, record))
        .map(|(name, record)| (name.clone(), record.epoch()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timer_expires_after_the_grace_period_and_resets_when_the_condition_ends() {
        let (mut timers, start) = (GraceTimers::default(), Instant::now());
        let name = StreamName::parse("cam").unwrap();
        let grace = Duration::from_secs(5);
        let at = |seconds| start + Duration::from_secs(seconds);
        let one = |epoch| std::iter::once((name.clone(), Epoch(epoch)));
        assert!(timers.expired(one(1), at(0), grace).is_empty());
        assert!(timers.expired(one(1), at(4), grace).is_empty());
        assert_eq!(timers.expired(one(1), at(5), grace).len(), 1);
        assert!(timers.expired(one(2), at(6), grace).is_empty(), "a new epoch has its own timer");
        assert!(timers.expired(std::iter::empty(), at(7), grace).is_empty());
        assert!(timers.expired(one(2), at(20), grace).is_empty(), "the timer was reset");
    }
}
