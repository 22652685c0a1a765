//! Sees shows begin and end as the cluster records them, so a failover is neither an end nor a start.

use std::sync::Arc;
use std::time::Duration;

use headwater_cluster::command::Role;
use headwater_cluster::state::StreamRecord;
use headwater_cluster::view::View;
use headwater_context::restarts::{Waits, is_left_by_restart};
use headwater_live::fallback::is_fallback;
use headwater_media::{StreamName, WallTime};

use super::outbox::OUTBOXES;
use super::write::Change;
use super::{StreamEvents, shows};

/// How often an origin looks for shows whose end nobody has seen.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// A view of the cluster, and when this node looked at it.
type Moment = (Arc<View>, WallTime);

impl StreamEvents {
    /// Ends with the cluster.
    pub(super) async fn watch(&self) {
        let (mut views, clock) = (self.cluster.changes(), self.webhooks.clock);
        let mut before = (views.borrow_and_update().clone(), clock.now());
        self.note_starts(None, &before);
        let (mut waits, mut was_leader) = (Waits::default(), self.cluster.is_leader());
        let mut checks = tokio::time::interval(CHECK_INTERVAL);
        checks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            let (view, at) = &before;
            let ends = view.owned_streams().filter_map(|(_, record)| self.end_of_show(record));
            let next_end = ends.filter(|end| end > at).min();
            let micros = next_end.map_or(0, |end| end.micros_since(clock.now()).max(0));
            let wait = Duration::from_micros(micros.unsigned_abs());
            let is_check_due = tokio::select! {
                changed = views.changed() => if changed.is_err() { return } else { false },
                () = tokio::time::sleep(wait), if next_end.is_some() => false,
                _ = checks.tick() => true,
            };
            let now = (views.borrow_and_update().clone(), clock.now());
            if !self.webhooks.receivers.load().is_empty() {
                self.note_ends(&before, &now);
                // The last leader may have died before it noted the start of a relay's stream.
                let is_leader = self.cluster.is_leader();
                let is_new_leader = !std::mem::replace(&mut was_leader, is_leader) && is_leader;
                self.note_starts((!is_new_leader).then_some(&before), &now);
            }
            if is_check_due && self.unwritten.lock().is_empty() {
                self.note_unseen_ends(&now, &mut waits);
            }
            before = now;
        }
    }

    fn end_of_show(&self, record: &StreamRecord) -> Option<WallTime> {
        shows::end_of_show(record.session, self.is_own(record), self.webhooks.reconnect_window)
    }

    /// The leader speaks for relays, which do not have the receivers.
    pub(super) fn is_own(&self, record: &StreamRecord) -> bool {
        let claimant = (record.claimant.node, record.claimant.incarnation);
        let role = self.cluster.view().borrow().node(claimant.0).map(|node| node.info.role);
        claimant == (self.cluster.node(), self.cluster.incarnation())
            || role == Some(Role::Relay) && self.cluster.is_leader()
    }

    fn is_on(&self, (view, at): &Moment, name: &StreamName) -> bool {
        let record = view.stream(name).filter(|record| record.owner().is_some());
        record.is_some_and(|record| self.end_of_show(record).is_none_or(|end| *at < end))
    }

    /// A stream's owner notes its end; if that has died, the leader does.
    fn note_ends(&self, before: &Moment, now: &Moment) {
        for (name, record) in before.0.owned_streams() {
            let record = now.0.stream(name).filter(|it| it.owner().is_some()).unwrap_or(record);
            let is_orphan = !now.0.is_alive(record.claimant.node, record.claimant.incarnation);
            let reports = self.is_own(record) || is_orphan && self.cluster.is_leader();
            let has_ended = reports && self.is_on(before, name) && !self.is_on(now, name);
            if has_ended && self.has_receivers(name) {
                let had_outbox = matches!(OUTBOXES.get(&before.0, name), Ok(Some(_)));
                let may_return =
                    now.0.stream(name).is_some_and(|it| is_left_by_restart(&now.0, it));
                if !had_outbox {
                    self.note(name, Change::end);
                } else if !may_return {
                    self.note(name, Change::end_if_on);
                }
            }
        }
    }

    /// Also for a stream that comes from another origin, which may have died before it noted the start.
    fn note_starts(&self, before: Option<&Moment>, now: &Moment) {
        for (name, record) in now.0.owned_streams() {
            if !self.is_own(record) || is_fallback(record.session) {
                continue;
            }
            let was_on_here = |before: &Moment| {
                before.0.stream(name).is_some_and(|it| self.is_own(it)) && self.is_on(before, name)
            };
            if !before.is_some_and(was_on_here) && self.has_receivers(name) {
                self.note(name, Change::start);
            }
        }
    }

    fn note_unseen_ends(&self, now: &Moment, waits: &mut Waits) {
        let mut outboxes = OUTBOXES.readable(&now.0);
        outboxes.retain(|name, outbox| {
            outbox.is_on && !self.is_on(now, name) && self.is_in_charge(&now.0, name, outbox)
        });
        let mut ended = outboxes.into_keys().collect();
        waits.keep_due(&mut ended, &now.0, now.1, self.webhooks.reconnect_window);
        for name in ended {
            self.note(&name, Change::end_if_on);
        }
    }
}
