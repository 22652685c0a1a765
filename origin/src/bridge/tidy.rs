//! Periodic work of the cluster bridge: ends orphaned streams and unused grants, prefetches hot
//! streams, and reports load and link grades.
#![allow(clippy::disallowed_methods, reason = "driver: waits a while before it ends something")]

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use headwater_cluster::command::{Answer, Command, Refusal, Role};
use headwater_cluster::id::NodeId;
use headwater_cluster::state::{Publisher, StreamRecord};
use headwater_cluster::view::View;
use headwater_media::{Epoch, StreamName};
use headwater_relay::plan::Options as TreeOptions;
use headwater_relay::pulls::{Pull, Pulls};
use parking_lot::Mutex;

use super::load::Meter;
use super::ways::Ways;
use super::{Bridge, agreed};

const INTERVAL: Duration = Duration::from_secs(1);
/// Grace period for a stream that was granted to this node but has no publisher here: the reply to
/// the claim may still be in flight.
const UNCLAIMED_AFTER: Duration = Duration::from_secs(5);
/// Grace period for the last frames of a stream that has ended on another node.
const LAST_FRAMES: Duration = Duration::from_secs(2);

/// Tracks since when a condition has held for each stream and epoch.
#[derive(Default)]
struct Seen {
    since: HashMap<(StreamName, Epoch), Instant>,
}

impl Seen {
    /// Forgets streams that are no longer in `affected`, and returns those that have been in it for
    /// `grace`.
    fn look(
        &mut self,
        wrong: impl Iterator<Item = (StreamName, Epoch)>,
        now: Instant,
        patience: Duration,
    ) -> Vec<StreamName> {
        let before = std::mem::take(&mut self.since);
        self.since = wrong
            .map(|key| {
                let since = before.get(&key).copied().unwrap_or(now);
                (key, since)
            })
            .collect();
        let due = |since: &Instant| now.saturating_duration_since(*since) >= patience;
        let due = self.since.iter().filter(|(_, since)| due(since));
        due.map(|((name, _), _)| name.clone()).collect()
    }
}

impl Bridge {
    /// Runs once a second until dropped.
    pub(super) async fn tidy(self: Arc<Self>) {
        let (mut unclaimed, mut deserted) = (Seen::default(), Seen::default());
        let (mut over, mut orphaned) = (Seen::default(), Seen::default());
        let (mut ways, mut meter, began) = (Ways::default(), Meter::new(), Instant::now());
        let mut ticks = tokio::time::interval(INTERVAL);
        ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            ticks.tick().await;
            let (now, view) = (Instant::now(), self.cluster.view().borrow().clone());
            self.tidy_hops();
            self.introduce(&mut meter);
            self.plan(&view);
            for (name, record) in self.followed(&view) {
                self.pulls.confirm(&name, record.epoch());
            }
            self.hot.follow(&self.pulls, &view, self.cluster.node());
            self.measure(&mut ways, &view, now - began).await;
            for name in unclaimed.look(self.not_held(&view), now, UNCLAIMED_AFTER) {
                if self.abandon(&view, &name).await {
                    tracing::warn!(stream = %name, "ended: it was granted to nobody who publishes it");
                }
            }
            // One node is enough, and the leader has the best view of which nodes are dead.
            if self.cluster.is_leader() {
                self.begin_trees(&view).await;
                for name in deserted.look(of_the_dead(&view), now, self.reconnect_window) {
                    // The owner may have returned while an earlier proposal was awaited.
                    let view = self.cluster.view().borrow().clone();
                    if view.stream(&name).is_some_and(|record| is_of_the_dead(&view, record))
                        && self.abandon(&view, &name).await
                    {
                        tracing::info!(stream = %name, "ended: its owner died, no publisher came");
                    }
                }
            }
            // A stream may have restarted during the awaits above.
            let view = self.cluster.view().borrow().clone();
            let ended = |(_, record): &Followed| record.publisher == Publisher::None;
            let (left_behind, told): (Vec<_>, Vec<_>) = (self.followed(&view).into_iter())
                .partition(|(_, record)| is_of_the_dead(&view, record));
            let over_now = told.iter().filter(|it| ended(it)).map(key);
            let due = over.look(over_now, now, LAST_FRAMES);
            // A restarted node ends the streams of its previous process, but their publishers may
            // still reconnect.
            let orphans = orphaned.look(left_behind.iter().map(key), now, self.reconnect_window);
            let given_up = left_behind.iter().filter(|it| ended(it) && orphans.contains(&it.0));
            for name in due.iter().chain(given_up.map(|(name, _)| name)) {
                self.pulls.end(name);
            }
        }
    }

    /// Streams that the cluster has granted to this node but that are not published here.
    fn not_held<'a>(
        &'a self,
        view: &'a View,
    ) -> impl Iterator<Item = (StreamName, Epoch)> + use<'a> {
        let (me, incarnation) = (self.cluster.node(), self.cluster.incarnation());
        let mine = view.owned_streams().filter(move |(_, record)| {
            record.claimant.node == me && record.claimant.incarnation == incarnation
        });
        let held = |name: &StreamName, record: &StreamRecord| {
            self.streams.owned(name).is_some_and(|(_, epoch)| epoch >= record.epoch())
        };
        mine.filter(move |(name, record)| !held(name, record))
            .map(|(name, record)| (name.clone(), record.epoch()))
    }

    /// The streams pulled for local viewers or for children, with their records.
    fn followed(&self, view: &View) -> Vec<Followed> {
        let known = |(name, _)| {
            let record = Arc::clone(view.stream(&name)?);
            Some((name, record))
        };
        self.pulls.list().into_iter().filter_map(known).collect()
    }

    /// Proposes this node's tree options if the cluster has none yet.
    async fn begin_trees(&self, view: &View) {
        if agreed::read(view).is_some() {
            return;
        }
        let command = agreed::agree(view, self.wish.over(TreeOptions::default()));
        if let Err(error) = self.cluster.propose(command).await {
            tracing::debug!(%error, "the trees' numbers are not agreed on yet");
        }
    }

    /// On an origin, reports changed link grades to the cluster.
    async fn measure(&self, ways: &mut Ways, view: &View, now: Duration) {
        let me = self.cluster.node();
        if view.node(me).is_none_or(|node| node.info.role != Role::Origin) {
            return;
        }
        let known = agreed::links(view);
        let Some(links) = ways.look(&self.hops(), (view, me), &known, now) else { return };
        tracing::info!("the ways to other regions have changed");
        let answer = self.cluster.propose(agreed::tell_links(view, &links)).await;
        match answer {
            Ok(Answer::Done) => {}
            Ok(Answer::Refused(Refusal::OverLimit { .. })) => {
                tracing::warn!("too many nodes and regions to tell all ways between them");
            }
            _ => tracing::debug!(?answer, "the ways to other regions are not told yet"),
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
            tracing::debug!(stream = %name, ?answer, "not ended");
        }
        matches!(answer, Ok(Answer::Done))
    }
}

/// Streams that are pulled before they have a viewer here.
pub(super) struct Hot {
    is_hot: Box<dyn Fn(&StreamName) -> bool + Send + Sync>,
    held: Mutex<HashMap<StreamName, Pull>>,
}

impl Hot {
    pub(super) fn new(is_hot: Box<dyn Fn(&StreamName) -> bool + Send + Sync>) -> Self {
        Self { is_hot, held: Mutex::default() }
    }

    /// Pulls the hot streams that other nodes own, and releases all others.
    fn follow(&self, pulls: &Pulls, view: &View, me: NodeId) {
        let mut held = self.held.lock();
        let mut before = std::mem::take(&mut *held);
        for (name, record) in view.owned_streams() {
            let elsewhere = record.owner().is_some_and(|owner| owner.node != me);
            if !elsewhere || !(self.is_hot)(name) {
                continue;
            }
            let pull = before.remove(name).filter(Pull::is_held);
            if let Some(pull) = pull.or_else(|| pulls.pull_ahead(name).ok()) {
                held.insert(name.clone(), pull);
            }
        }
    }
}

type Followed = (StreamName, Arc<StreamRecord>);

fn key((name, record): &Followed) -> (StreamName, Epoch) {
    (name.clone(), record.epoch())
}

/// Whether the stream's last owner is down or has restarted.
fn is_of_the_dead(view: &View, record: &StreamRecord) -> bool {
    !view.is_alive(record.claimant.node, record.claimant.incarnation)
}

fn of_the_dead(view: &View) -> impl Iterator<Item = (StreamName, Epoch)> {
    view.owned_streams()
        .filter(|(_, record)| is_of_the_dead(view, record))
        .map(|(name, record)| (name.clone(), record.epoch()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_wrong_for_long_enough_is_told_and_what_was_mended_begins_anew() {
        let (mut seen, start) = (Seen::default(), Instant::now());
        let name = StreamName::parse("cam").unwrap();
        let patience = Duration::from_secs(5);
        let at = |seconds| start + Duration::from_secs(seconds);
        let one = |epoch| std::iter::once((name.clone(), Epoch(epoch)));
        assert!(seen.look(one(1), at(0), patience).is_empty());
        assert!(seen.look(one(1), at(4), patience).is_empty());
        assert_eq!(seen.look(one(1), at(5), patience).len(), 1);
        assert!(seen.look(one(2), at(6), patience).is_empty(), "another epoch is another case");
        assert!(seen.look(std::iter::empty(), at(7), patience).is_empty());
        assert!(seen.look(one(2), at(20), patience).is_empty(), "it was mended in between");
    }
}
