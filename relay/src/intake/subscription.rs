//! The subscription that an intake follows, and the status of the stream that the node reports to
//! its children.

use headwater_media::{Epoch, PlannedRendition};
use tokio::sync::watch;

use super::track::{ListedTrack, LocalTrack};
use super::{Intake, SourceId};
use crate::route::{Route, StreamPath};
use crate::wire::{Position, StartAt};

/// What is received from one parent.
pub(super) struct Subscription {
    pub(super) source: SourceId,
    /// The highest epoch that this parent is known to know.
    pub(super) epoch: Epoch,
    /// The parent has reported the end of the stream.
    pub(super) ended: bool,
    pub(super) tracks: Vec<ListedTrack>,
    pub(super) renditions: Vec<PlannedRendition>,
    /// As reported by the parent; none before its first list.
    pub(super) route: Option<Route>,
    /// The parent does not answer at present.
    pub(super) is_silent: bool,
    /// Something was ignored because the parent had an older epoch than the current one.
    pub(super) ignored_by_epoch: bool,
    /// Something was rejected because the parent lacked the stream, and therefore a valid list.
    pub(super) rejected_unlisted: bool,
}

/// What to do with a group, given the epochs known to its parent and to this node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Verdict {
    /// Take it and its epoch.
    Take,
    /// Reject it: the parent knows an older epoch than this node, so it could come from the wrong
    /// owner.
    Reject,
    /// The parent has learned of the new owner: subscribe again, to get first what was ignored
    /// before.
    Resubscribe,
}

impl Subscription {
    pub(super) fn new(source: SourceId) -> Self {
        Self {
            source,
            epoch: Epoch(0),
            ended: false,
            tracks: Vec::new(),
            renditions: Vec::new(),
            route: None,
            is_silent: false,
            ignored_by_epoch: false,
            rejected_unlisted: false,
        }
    }

    /// Notes that the parent knows `epoch`, and decides what to do with its group while `fence` is
    /// the current epoch.
    pub(super) fn check_epoch(&mut self, epoch: Epoch, fence: Epoch) -> Verdict {
        self.epoch = self.epoch.max(epoch);
        if self.epoch < fence {
            self.ignored_by_epoch = true;
            return Verdict::Reject;
        }
        if self.ignored_by_epoch { Verdict::Resubscribe } else { Verdict::Take }
    }

    /// Whether the parent has the stream, in the current epoch.
    pub(super) fn delivers(&self, fence: Epoch) -> bool {
        let flows = self.route.as_ref().is_some_and(|route| route.flowing);
        flows && !self.is_silent && self.epoch >= fence
    }

    /// Whether the parent reported the end of the stream in the current epoch: an older one may
    /// have been published again since.
    pub(super) fn has_ended(&self, fence: Epoch) -> bool {
        self.ended && self.epoch >= fence
    }
}

impl Intake {
    /// Receives only from `source` from now on; returns what to request. Hops start subscriptions
    /// in their own time: one that was chosen earlier and starts later has no effect.
    pub fn begin(&mut self, source: SourceId) -> (Epoch, StartAt) {
        if source < self.newest {
            return self.wanted();
        }
        self.newest = source;
        self.accept_end();
        self.subscription = Some(Subscription::new(source));
        self.next = None;
        self.update_path();
        self.turn();
        self.wanted()
    }

    /// What to request from a parent now.
    pub(super) fn wanted(&self) -> (Epoch, StartAt) {
        let mut positions: Vec<_> = self.positions().collect();
        if self.local_tracks.is_empty() {
            positions.clone_from(&self.from);
        }
        let start =
            if positions.is_empty() { StartAt::Newest } else { StartAt::Positions(positions) };
        (self.fence, start)
    }

    /// Stops receiving from `source`. Groups in flight stay open for another subscription.
    pub fn stop(&mut self, source: SourceId) {
        self.next.take_if(|next| next.source == source);
        if self.subscription.as_ref().is_some_and(|sub| sub.source == source) {
            self.replace();
            self.update_path();
            self.turn();
        }
    }

    /// Accepts the end of the stream that the parent reported, even if its last frames did not
    /// arrive.
    fn accept_end(&mut self) {
        if self.subscription.as_ref().is_some_and(|sub| sub.has_ended(self.fence)) {
            self.end();
        }
    }

    /// Whether the parent reported the end of the stream in an outdated epoch. Then nothing more
    /// arrives on this subscription, whatever the parent learns: it is noted as the one that ended.
    pub(super) fn ended_in_old_epoch(&mut self) -> bool {
        let fence = self.fence;
        let over = |sub: &&Subscription| sub.ended && sub.epoch < fence;
        let over = self.subscription.as_ref().filter(over).map(|sub| sub.source);
        self.ended_by = over.or(self.ended_by);
        over.is_some()
    }

    /// The next frame wanted of each track that has started.
    fn positions(&self) -> impl Iterator<Item = Position> {
        self.local_tracks.iter().filter_map(LocalTrack::position)
    }

    /// As [`Self::begin`], but keeps the present subscription until the parent of `source` delivers
    /// the stream.
    pub fn prepare(&mut self, source: SourceId) -> (Epoch, StartAt) {
        let delivers = |sub: &&Subscription| sub.delivers(self.fence);
        if source < self.newest || self.subscription.as_ref().filter(delivers).is_none() {
            return self.begin(source);
        }
        self.newest = source;
        self.next = Some(Subscription::new(source));
        self.wanted()
    }

    /// Notes the epoch that the parent of `source` knows, and switches to that parent if it was
    /// prepared and delivers the stream now.
    pub(super) fn switch_if_ready(&mut self, source: SourceId, epoch: Epoch) {
        let Some(next) = self.next.as_mut().filter(|next| next.source == source) else { return };
        next.epoch = next.epoch.max(epoch);
        if next.delivers(self.fence) {
            self.replace();
        }
    }

    /// Ends the present subscription; the prepared one, if any, replaces it.
    pub(super) fn replace(&mut self) {
        self.accept_end();
        self.subscription = self.next.take();
    }

    /// Whether `source` is the present subscription.
    #[must_use]
    pub fn follows(&self, source: SourceId) -> bool {
        self.subscription.as_ref().is_some_and(|sub| sub.source == source)
    }

    /// Starts with the groups of these positions if nothing has arrived yet: a child of this node
    /// received the stream up to there from another parent, and would miss everything before the
    /// newest group.
    pub fn begin_at(&mut self, from: &StartAt) {
        if let StartAt::Positions(positions) = from
            && self.local_tracks.is_empty()
            && self.subscription.is_none()
        {
            let from_first_frame = |at: &Position| Position { frame: 0, ..at.clone() };
            self.from = positions.iter().take(self.limits.tracks).map(from_first_frame).collect();
        }
    }

    /// The stream's status as reported to this node's children; changes can be watched.
    #[must_use]
    pub fn path(&self) -> watch::Receiver<StreamPath> {
        self.path.subscribe()
    }

    /// Raises the current epoch to `epoch`: data from a parent that knows only a lower one is
    /// dropped. Groups in flight must have been [cut](Self::cut) as agreed.
    pub fn fence(&mut self, epoch: Epoch) {
        self.fence = self.fence.max(epoch);
        self.agreed = self.agreed.max(epoch);
        self.ended_in_old_epoch();
        self.update_path();
        // Its first groups may have waited for this.
        self.turn();
    }

    /// The epoch up to which groups in flight ended as agreed, whatever parents have reported
    /// since.
    #[must_use]
    pub fn settled(&self) -> Epoch {
        let oldest = self.local_tracks.iter().filter_map(LocalTrack::epoch).min();
        self.agreed.max(oldest.unwrap_or(self.fence))
    }

    /// Lowers the current epoch to `epoch`: a parent reported a higher one, which proved wrong.
    pub fn go_back(&mut self, epoch: Epoch) {
        (self.fence, self.agreed) = (epoch, epoch);
        self.local_tracks.iter_mut().for_each(|local| local.go_back(epoch));
        self.update_path();
    }

    /// Updates the status that is reported to children.
    pub(super) fn update_path(&self) {
        let delivers = |sub: &&Subscription| sub.delivers(self.fence);
        let reported = self.subscription.as_ref().and_then(|sub| sub.route.clone());
        let mut route = reported.unwrap_or_default();
        route.flowing = self.subscription.as_ref().filter(delivers).is_some();
        if let Some(ahead) = route.clock_micros {
            self.broadcast.borrow().set_clock_ahead(ahead);
        }
        let now = StreamPath { epoch: self.fence, route };
        self.path.send_if_modified(|path| {
            let changed = *path != now;
            *path = now;
            changed
        });
    }

    /// Notes the stream's route by `source`, as reported by its parent. Children receive it with
    /// the next list of tracks.
    pub fn route(&mut self, source: SourceId, route: Route) {
        if let Some(sub) = self.subscription_mut(source) {
            sub.route = Some(route);
        }
    }

    /// Updates the offset of the owner's clock.
    pub fn clock(&mut self, source: SourceId, route: &Route) {
        if let Some(known) = self.subscription_mut(source).and_then(|sub| sub.route.as_mut()) {
            known.clock_micros = route.clock_micros;
            self.update_path();
        }
    }

    /// The parent of `source` has stopped answering, or answers again.
    pub fn silent(&mut self, source: SourceId, is_silent: bool) {
        if let Some(sub) = self.subscription_mut(source).filter(|sub| sub.is_silent != is_silent) {
            sub.is_silent = is_silent;
            self.update_path();
        }
    }

    /// Whether the parent of `source` has the stream itself.
    #[must_use]
    pub fn delivers(&self, source: SourceId) -> bool {
        let sub = self.subscription.as_ref().filter(|sub| sub.source == source);
        sub.is_some_and(|sub| sub.delivers(self.fence))
    }

    /// Whether to subscribe again with the same parent: frames were ignored while it had an old
    /// epoch or lacked the stream, and it no longer does.
    #[must_use]
    pub fn wants_resume(&self, source: SourceId) -> bool {
        let sub = self.subscription.as_ref().filter(|sub| sub.source == source);
        sub.is_some_and(|sub| {
            (sub.ignored_by_epoch && sub.epoch >= self.fence)
                || (sub.rejected_unlisted && sub.delivers(self.fence))
        })
    }

    /// Whether the stream has, or had, tracks here.
    #[must_use]
    pub fn has_begun(&self) -> bool {
        self.highest.is_some()
    }

    /// The owner's wall clock minus this node's, in microseconds.
    #[must_use]
    pub fn clock_micros(&self) -> Option<i64> {
        self.subscription.as_ref()?.route.as_ref()?.clock_micros
    }

    fn subscription_mut(&mut self, source: SourceId) -> Option<&mut Subscription> {
        let mut both = self.subscription.iter_mut().chain(&mut self.next);
        both.find(|sub| sub.source == source)
    }
}
