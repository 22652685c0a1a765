//! Keeps one pulled stream on the parent that `choice` picks.

use std::sync::Arc;
use std::time::{Duration, Instant};

use headwater_media::{Broadcast, BroadcastState, Epoch, TrackWriter};

use super::{Candidate, Holders, HopState, Parents, WATCHED, Wanted};
use crate::choice::{Choice, ChoiceOptions, Fitness, Offer, SwitchReason};
use crate::hop::{Command, Hop, PulledStream};
use crate::intake::SourceId;
use crate::parent::Refusal;
use crate::wire::RefusalCode;

/// A stream pulled from other nodes.
pub(super) struct Entry {
    pub(super) pulled: Arc<PulledStream>,
    pub(super) holders: Holders,
    /// Since when it has no holders.
    pub(super) idle_since: Option<Instant>,
    current: Option<CurrentParent>,
    prepared: Option<PreparedParent>,
    choice: Choice,
    /// When to ask for parents again at the latest.
    choose_at: Instant,
    must_choose: bool,
    /// The stream has got a new owner since it last got a parent.
    owner_changed: bool,
    failed: Option<Refusal>,
}

struct CurrentParent {
    hop: Hop,
    source: SourceId,
    /// As last sent to the hop.
    priority: u8,
}

/// A parent that was asked for the stream while another one still delivers it.
struct PreparedParent {
    parent: CurrentParent,
    node: u64,
    reason: SwitchReason,
    /// Deadline for delivering the stream.
    until: Instant,
}

/// How long an epoch that only a parent reported is kept while no parent delivers the stream. News of
/// an owner takes milliseconds, or some seconds where a leader has to be elected.
const UNCONFIRMED_MAX: Duration = Duration::from_secs(5);

/// Without a parent for this long, which is more than a failover takes, the stream waits.
const CUT_OFF_AFTER: Duration = Duration::from_secs(3);

/// How long a better parent may take to deliver the stream before it is given up (2 s): it may have
/// to ask its own parent first, and that one another.
pub const SWITCH_TIMEOUT: Duration = Duration::from_secs(2);

impl CurrentParent {
    fn leave(self) {
        self.hop.leave(self.source);
    }

    /// Sends a changed priority to the hop; if the hop is busy, the next step retries.
    fn update_priority(&mut self, priority: u8) {
        let is_known = self.priority == priority
            || self.hop.command(Command::Update { source: self.source, priority });
        if is_known {
            self.priority = priority;
        }
    }
}

impl Entry {
    pub(super) fn new(pulled: PulledStream, options: ChoiceOptions, now: Instant) -> Self {
        Self {
            pulled: Arc::new(pulled),
            holders: Holders::default(),
            idle_since: None,
            current: None,
            prepared: None,
            choice: Choice::new(options, now),
            choose_at: now,
            must_choose: true,
            owner_changed: false,
            failed: None,
        }
    }

    /// The present parent.
    pub(super) fn parent(&self) -> Option<u64> {
        self.choice.current()
    }

    /// The possible parents may have changed.
    pub(super) fn reconsider(&mut self) {
        self.must_choose = true;
    }

    /// The stream has an owner with this epoch.
    pub(super) fn fence(&mut self, epoch: Epoch, now: Instant) {
        self.pulled.intake.lock().fence(epoch);
        self.choice.owner_changed(now);
        self.owner_changed = true;
        self.reconsider();
    }

    /// The directory reports this epoch. A higher one that only a parent reported is kept while
    /// a parent delivers the stream, and a while longer.
    pub(super) fn confirm(&mut self, epoch: Epoch, now: Instant) {
        let starved = self.choice.starved_since().is_some_and(|at| now >= at + UNCONFIRMED_MAX);
        let mut intake = self.pulled.intake.lock();
        if !starved || intake.epoch() <= epoch {
            return;
        }
        tracing::warn!(stream = %self.pulled.name, followed = intake.epoch().0, epoch = epoch.0,
            "no node delivers the epoch that a parent reported: returning to the cluster's");
        intake.go_back(epoch);
        drop(intake);
        self.leave();
        self.choice.refused(now);
        self.reconsider();
    }

    pub(super) fn release(&mut self) {
        self.leave();
        self.pulled.intake.lock().end();
        metrics::gauge!("headwater_relay_pulled_streams").decrement(1.0);
        tracing::info!(stream = %self.pulled.name, "stream dropped: it has no viewers");
    }

    fn leave(&mut self) {
        let prepared = self.prepared.take().map(|prepared| prepared.parent);
        self.current.take().into_iter().chain(prepared).for_each(CurrentParent::leave);
    }

    /// Hands over the broadcast and the writers of its tracks.
    pub(super) fn detach(mut self) -> (Broadcast, Vec<TrackWriter>) {
        let detached = self.pulled.intake.lock().detach();
        self.leave();
        detached
    }

    /// Does what is due; returns the time of the next step.
    pub(super) fn step(
        &mut self,
        parents: &dyn Parents,
        last_source: &mut u64,
        orphaned_after: Duration,
        now: Instant,
    ) -> Instant {
        self.check_prepared(now);
        self.check(last_source, now);
        if self.must_choose || self.choose_at <= now {
            self.choose_parent(parents, last_source, now);
        }
        self.note_cut_off(now);
        self.end_orphan(orphaned_after, now);
        let priority = self.holders.priority();
        let prepared = self.prepared.as_mut().map(|prepared| &mut prepared.parent);
        self.current.iter_mut().chain(prepared).for_each(|parent| parent.update_priority(priority));
        self.choose_at
    }

    /// Switches to the prepared parent once it delivers the stream.
    fn check_prepared(&mut self, now: Instant) {
        let Some(prepared) = self.prepared.take() else { return };
        let source = prepared.parent.source;
        let refused = self.pulled.refused.lock().take_if(|(of, _)| *of == source);
        if self.pulled.intake.lock().follows(source) {
            self.choice.switched_to(prepared.node, now);
            self.owner_changed = false;
            self.log_switch(prepared.node, prepared.reason);
            if let Some(old) = self.current.replace(prepared.parent) {
                old.leave();
            }
        } else if refused.is_some() || now >= prepared.until || !prepared.parent.hop.is_usable() {
            self.failed = refused.map(|(_, refusal)| refusal).or(self.failed.take());
            self.choice.failed(prepared.node, now);
            prepared.parent.leave();
            self.must_choose = true;
        } else {
            self.prepared = Some(prepared);
        }
    }

    /// Checks whether the parent has refused, ended, become silent, or lacks the stream.
    fn check(&mut self, last_source: &mut u64, now: Instant) {
        let Some(current) = &self.current else { return };
        let source = current.source;
        let refused = self.pulled.refused.lock().take();
        if let Some((_, refusal)) = refused.filter(|(of, _)| *of == source) {
            match refusal.code {
                RefusalCode::EpochTooOld => self.choice.owner_unknown(now),
                _ => self.choice.refused(now),
            }
            self.failed = Some(refusal);
            self.current = None;
            self.must_choose = true;
            return;
        }
        let (closed, silent) = {
            let status = current.hop.status();
            let status = status.borrow();
            (status.closed, status.silent)
        };
        let mut intake = self.pulled.intake.lock();
        if closed || intake.ended_by() == Some(source) {
            drop(intake);
            if let Some(current) = self.current.take() {
                current.leave();
            }
            if closed {
                self.choice.lost(now);
            } else {
                self.choice.refused(now);
            }
            self.must_choose = true;
            return;
        }
        intake.silent(source, silent);
        let (delivers, resumes) = (intake.delivers(source), intake.wants_resume(source));
        let strain = intake.strain();
        drop(intake);
        // Streams without viewers are expected to lose groups first.
        let strain = (self.holders.priority() >= WATCHED).then_some(strain);
        self.must_choose |=
            self.choice.observe(delivers, now) | self.choice.observe_strain(strain, now);
        if !current.hop.is_usable() {
            // It may come back, so it stays until there is another one.
            self.must_choose = true;
        }
        if resumes {
            let hop = current.hop.clone();
            tracing::debug!(stream = %self.pulled.name,
                "subscribing again: the parent has what it lacked before");
            self.subscribe(hop, last_source);
        }
    }

    fn choose_parent(&mut self, parents: &dyn Parents, last_source: &mut u64, now: Instant) {
        let candidates = parents.parents(Wanted {
            stream: &self.pulled.name,
            current: self.choice.current().filter(|_| !self.owner_changed),
            refusal: self.failed.as_ref(),
            starves: self.choice.starves(now),
        });
        let offers: Vec<_> = candidates.iter().map(|one| offer(one, now)).collect();
        let decision = self.choice.choose(&offers, now);
        self.choose_at = decision.again_at;
        self.must_choose = false;
        let Some((node, reason)) = decision.go else {
            // The present parent may be the new owner's, too.
            let stays = |one: &Candidate| Some(one.node) == self.choice.current();
            self.owner_changed &= !candidates.iter().any(stays);
            return;
        };
        let chosen = candidates.into_iter().find(|one| one.node == node);
        let Some(Candidate { way: HopState::Hop(hop), .. }) = chosen else { return };
        let delivers = |now: &CurrentParent| self.pulled.intake.lock().delivers(now.source);
        if self.current.as_ref().is_some_and(delivers) {
            self.prepare(hop, (node, reason), last_source, now);
        } else if self.subscribe(hop, last_source) {
            self.choice.switched_to(node, now);
            self.owner_changed = false;
            self.log_switch(node, reason);
        }
    }

    fn log_switch(&self, node: u64, reason: SwitchReason) {
        let reason = reason.as_str();
        metrics::counter!("headwater_relay_switches_total", "reason" => reason).increment(1);
        tracing::info!(stream = %self.pulled.name, node, reason, "parent selected");
    }

    /// Asks another parent for the stream while the present one still delivers it.
    fn prepare(
        &mut self,
        hop: Hop,
        (node, reason): (u64, SwitchReason),
        last_source: &mut u64,
        now: Instant,
    ) {
        if self.prepared.as_ref().is_some_and(|prepared| prepared.node == node) {
            return;
        }
        if let Some(parent) = self.ask(hop, true, last_source) {
            let prepared = PreparedParent { parent, node, reason, until: now + SWITCH_TIMEOUT };
            if let Some(other) = self.prepared.replace(prepared) {
                other.parent.leave();
            }
        }
    }

    /// Subscribes at `hop` and leaves the present parent. Returns `false` if the hop is too busy or
    /// has ended.
    fn subscribe(&mut self, hop: Hop, last_source: &mut u64) -> bool {
        let Some(parent) = self.ask(hop, false, last_source) else { return false };
        self.leave();
        self.current = Some(parent);
        true
    }

    fn ask(&self, hop: Hop, keep_current: bool, last_source: &mut u64) -> Option<CurrentParent> {
        *last_source += 1;
        let source = SourceId(*last_source);
        let pulled = Arc::clone(&self.pulled);
        let priority = self.holders.priority();
        let asked = hop.command(Command::Subscribe { pulled, source, priority, keep_current });
        asked.then(|| {
            metrics::counter!("headwater_relay_subscribes_total").increment(1);
            CurrentParent { hop, source, priority }
        })
    }

    fn note_cut_off(&mut self, now: Instant) {
        let due = self.choice.starved_since().map(|since| since + CUT_OFF_AFTER);
        self.choose_at =
            due.filter(|due| now < *due).map_or(self.choose_at, |due| due.min(self.choose_at));
        self.pulled.intake.lock().set_cut_off(due.is_some_and(|due| due <= now));
    }

    /// Ends the stream here when no parent has delivered it for as long as its window.
    fn end_orphan(&mut self, orphaned_after: Duration, now: Instant) {
        let Some(since) = self.choice.starved_since() else { return };
        if now < since + orphaned_after {
            self.choose_at = self.choose_at.min(since + orphaned_after);
            return;
        }
        let mut intake = self.pulled.intake.lock();
        let has_begun = intake.has_begun();
        if has_begun && intake.broadcast().borrow().state() != BroadcastState::Ended {
            intake.end();
            drop(intake);
            metrics::counter!("headwater_relay_orphans_total").increment(1);
            tracing::warn!(stream = %self.pulled.name,
                "stream ended here: no parent delivers it; it starts again when one does");
        }
    }
}

fn offer(candidate: &Candidate, now: Instant) -> Offer {
    let fitness = match &candidate.way {
        HopState::Opening => Fitness::Opening,
        HopState::None => Fitness::Unfit,
        HopState::Hop(hop) if !hop.is_usable() => Fitness::Unfit,
        HopState::Hop(hop) => Fitness::Ready(hop.status().borrow().steady_since.unwrap_or(now)),
    };
    Offer { node: candidate.node, fitness, last_resort: candidate.last_resort }
}
