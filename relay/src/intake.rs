//! Puts a stream received from other nodes on this node's bus: each frame once and in order,
//! whichever parent delivers it.
//!
//! It outlives connections: a new parent continues at the exact frame. It keeps the position on
//! every track, rejects epochs below the current one, and orders groups that arrive out of order.

mod removed_tracks;
mod subscription;
mod track;

use std::time::{Duration, Instant};

use headwater_media::event::Events;
use headwater_media::limits::BusLimits;
use headwater_media::{
    Broadcast, BroadcastState, Epoch, Frame, GroupHeader, GroupSeq, Labels, StreamName, TrackName,
    TrackWriter,
};
use tokio::sync::watch;

use self::removed_tracks::OwnerAge;
use self::subscription::{Subscription, Verdict};
use self::track::{ListedTrack, LocalTrack, Turn};
#[doc(hidden)]
pub use crate::deprecated::intake::*;
use crate::route::StreamPath;
use crate::wire::{Position, TrackEntry, Trailer};

/// Maximum number of group streams of one track that wait for their turn; beyond it, the oldest go
/// first. More than a window has: after a long outage all missed groups arrive at once, and one
/// that a lost packet delays is still in flight.
const STREAMS_WAITING_MAX: usize = 64;

/// How long a new owner's first group waits for the rest of the group that was in flight when the
/// previous owner died. A node that has the rest answers within milliseconds; if none has it,
/// viewers of this node wait this long, as they do when this node is the new owner.
const REST_TIMEOUT: Duration = Duration::from_millis(300);

/// A subscription's number on this node; later ones are higher.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct SourceId(pub u64);

/// Whether to read a group's stream.
#[derive(Debug)]
pub enum Admission {
    /// Read it now.
    Go(Ticket),
    /// Not yet: ask again when [`Intake::turns`] changes, and at this time at the latest.
    Wait(Instant),
    /// It is not needed.
    Refuse(RefuseReason),
}

/// Why a group or a frame is rejected.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RefuseReason {
    /// Its subscription has been replaced.
    Replaced,
    /// Its epoch, or its parent's, is below the current one.
    Fenced,
    /// This node has it already, or has continued without it.
    Old,
    /// Frames before it are missing.
    Gap,
    /// It does not start with a keyframe, and the group before it is missing.
    NotIndependent,
    /// The parent's list has no such track, or this node could not add it.
    UnknownTrack,
    /// The bus rejected it: a limit of this node.
    Limit,
}

impl RefuseReason {
    /// A short name for metrics.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Replaced => "replaced",
            Self::Fenced => "fenced",
            Self::Old => "old",
            Self::Gap => "gap",
            Self::NotIndependent => "not-independent",
            Self::UnknownTrack => "unknown-track",
            Self::Limit => "limit",
        }
    }
}

/// Permission to add a group's frames.
#[derive(Debug)]
pub struct Ticket {
    source: SourceId,
    track: u64,
    order: u64,
    seq: GroupSeq,
    /// The index of the next frame on the stream.
    next: u32,
}

/// The result of ending the group in flight at an agreed frame.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CutOutcome {
    /// The group is complete; later frames are ignored.
    Complete,
    /// Frames from this one on are missing; the group ends when they have arrived.
    Missing(u32),
    /// The track has no such open group.
    NotOpen,
}

/// The weight of a group that the parent abandoned because its link is too slow.
pub const STRAIN_GIVEN_UP: u64 = 2;
/// The weight of a group that the parent itself lacked in part: it may well find a better parent,
/// which helps all nodes below it.
pub const STRAIN_INCOMPLETE: u64 = 1;

/// Why a group's stream broke off.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Break {
    /// The parent abandoned the group: the rest will not arrive.
    Reset,
    /// The parent lacks the rest itself.
    Torn,
    /// The connection or subscription ended: another one may deliver the rest.
    Interrupted,
}

/// The intake of one stream; see the module.
pub struct Intake {
    name: StreamName,
    limits: BusLimits,
    patience: Duration,
    broadcast: watch::Sender<Broadcast>,
    fence: Epoch,
    /// The last epoch confirmed by the cluster's directory: groups in flight before it ended as
    /// agreed.
    agreed: Epoch,
    subscription: Option<Subscription>,
    /// Replaces the present subscription as soon as it delivers the stream.
    next: Option<Subscription>,
    /// The newest subscription, started or prepared.
    newest: SourceId,
    local_tracks: Vec<LocalTrack>,
    /// The highest group of any track.
    highest: Option<GroupSeq>,
    /// The highest group of any track of earlier broadcasts: numbering continues above it.
    floor: Option<GroupSeq>,
    /// The highest group of each removed track: one that returns under the same name continues
    /// above it. At most as many as a broadcast may have tracks.
    removed: Vec<(TrackName, GroupSeq)>,
    ended_by: Option<SourceId>,
    /// Whether the stream waits only because no parent delivers it.
    is_cut_off: bool,
    owner_age: OwnerAge,
    turns: watch::Sender<u64>,
    /// The status that is reported to children.
    path: watch::Sender<StreamPath>,
    /// Where to start for a child that resumes there; the frame index is not used.
    from: Vec<Position>,
    /// The total weight of groups that parents abandoned, and the last such group.
    strain: (u64, Option<GroupSeq>),
}

impl Intake {
    /// The intake of a stream of which nothing has arrived yet. A group that a newer one overtook
    /// is waited for during `patience`.
    #[must_use]
    pub fn new(name: StreamName, limits: BusLimits, patience: Duration) -> Self {
        let broadcast = watch::channel(Broadcast::new(name.clone(), limits)).0;
        Self {
            name,
            limits,
            patience,
            broadcast,
            fence: Epoch(0),
            agreed: Epoch(0),
            subscription: None,
            next: None,
            newest: SourceId(0),
            local_tracks: Vec::new(),
            highest: None,
            floor: None,
            removed: Vec::new(),
            ended_by: None,
            is_cut_off: false,
            owner_age: OwnerAge::default(),
            turns: watch::channel(0).0,
            path: watch::channel(StreamPath::default()).0,
            from: Vec::new(),
            strain: (0, None),
        }
    }

    /// The stream on this node; replaced when the stream starts again after its end.
    #[must_use]
    pub fn broadcast(&self) -> watch::Receiver<Broadcast> {
        self.broadcast.subscribe()
    }

    /// Changes when a waiting group may have its turn.
    #[must_use]
    pub fn turns(&self) -> watch::Receiver<u64> {
        self.turns.subscribe()
    }

    /// The current epoch.
    #[must_use]
    pub fn epoch(&self) -> Epoch {
        self.fence
    }

    /// The subscription that reported the stream's end, if it was the last one.
    #[must_use]
    pub fn ended_by(&self) -> Option<SourceId> {
        self.ended_by
    }

    /// The open group of a track and its number of frames so far.
    #[must_use]
    pub fn in_flight(&self, track: &TrackName) -> Option<(GroupSeq, u32)> {
        let local = self.local_tracks.iter().find(|local| local.name == *track)?;
        let open = local.writer.as_ref()?.current()?;
        Some((open.seq(), open.len()))
    }

    /// A stream that is cut off may be dead, so it does not count as live.
    pub(crate) fn set_cut_off(&mut self, is_cut_off: bool) {
        let broadcast = self.broadcast.borrow().clone();
        match (broadcast.state(), self.is_cut_off, is_cut_off) {
            (BroadcastState::Live, _, true) => broadcast.set_state(BroadcastState::Waiting),
            (BroadcastState::Waiting, true, false) => broadcast.set_state(BroadcastState::Live),
            _ => return,
        }
        self.is_cut_off = is_cut_off;
    }

    /// Ends the stream and finishes all tracks.
    pub fn end(&mut self) {
        for local in &mut self.local_tracks {
            local.finish();
        }
        self.local_tracks.clear();
        self.from.clear();
        self.ended_by = self.subscription.as_ref().map(|sub| sub.source);
        self.broadcast.borrow().set_state(BroadcastState::Ended);
        self.turn();
    }

    /// The intake of a stream that was published on this node until now: its broadcast continues
    /// with data from the new owner. `writers` are those of its tracks.
    #[must_use]
    pub fn attach(broadcast: &Broadcast, writers: Vec<TrackWriter>, patience: Duration) -> Self {
        let mut intake = Self::new(broadcast.name().clone(), *broadcast.limits(), patience);
        intake.broadcast = watch::channel(broadcast.clone()).0;
        intake.local_tracks = writers.into_iter().map(LocalTrack::attach).collect();
        let newest =
            intake.local_tracks.iter().filter_map(|local| local.writer.as_ref()?.track().newest());
        intake.highest = newest.map(|group| group.seq()).max();
        intake
    }

    /// Hands the broadcast and the writers of its tracks over to a publisher of this node. Nothing
    /// is taken from other nodes any more.
    pub fn detach(&mut self) -> (Broadcast, Vec<TrackWriter>) {
        // Children's senders must check at once who has the stream now.
        self.path.send_modify(|_| {});
        (self.subscription, self.next) = (None, None);
        let writers = self.local_tracks.drain(..).filter_map(|local| local.writer).collect();
        // Viewers keep the broadcast, which continues.
        let fresh = watch::channel(Broadcast::new(self.name.clone(), self.limits)).0;
        let old = std::mem::replace(&mut self.broadcast, fresh);
        let broadcast = old.borrow().clone();
        broadcast.set_clock_ahead(0);
        self.turn();
        (broadcast, writers)
    }

    /// Handles the parent's list of tracks and the state and epoch that it knows.
    pub fn tracks(
        &mut self,
        source: SourceId,
        epoch: Epoch,
        state: BroadcastState,
        entries: &[TrackEntry],
    ) {
        self.tracks_with_trailer(source, epoch, state, entries, &Trailer::default());
    }

    /// Like [`Self::tracks`], with the planned renditions and the entries' labels; missing ones are default.
    pub(crate) fn tracks_with_trailer(
        &mut self,
        source: SourceId,
        epoch: Epoch,
        state: BroadcastState,
        entries: &[TrackEntry],
        trailer: &Trailer,
    ) {
        self.switch_if_ready(source, epoch);
        let Some(sub) = self.subscription.as_mut().filter(|sub| sub.source == source) else {
            return;
        };
        sub.epoch = sub.epoch.max(epoch);
        sub.ended = state == BroadcastState::Ended;
        if sub.epoch < self.fence {
            // Its groups could come from the wrong owner.
            sub.ignored_by_epoch = true;
            self.ended_in_old_epoch();
            return;
        }
        self.fence = sub.epoch;
        sub.renditions.clone_from(&trailer.renditions);
        let lacks = sub.route.as_ref().is_some_and(|route| !route.flowing);
        if lacks && state != BroadcastState::Ended {
            // The parent lacks the stream at present, so its list is outdated or empty.
            self.update_path();
            return;
        }
        let ended = self.broadcast.borrow().state() == BroadcastState::Ended;
        if ended && state != BroadcastState::Ended {
            self.local_tracks.clear();
            self.removed.clear();
            self.floor = self.highest;
            self.broadcast.send_replace(Broadcast::new(self.name.clone(), self.limits));
        }
        if let Some(hold_back) = trailer.hold_back {
            self.broadcast.borrow().fix_hold_back(hold_back);
        }
        // First, so that a transcoded track is never taken for a published one.
        self.update_renditions();
        self.take_list(entries, &trailer.labels);
        if state != BroadcastState::Ended {
            self.is_cut_off = false;
            self.broadcast.borrow().set_state(state);
        }
        self.finish_complete();
        // Last, so that a child that learns that the stream flows finds all tracks.
        self.update_path();
        self.turn();
    }

    fn take_list(&mut self, entries: &[TrackEntry], labels: &[Labels]) {
        let broadcast = self.broadcast.borrow().clone();
        let Some(sub) = &mut self.subscription else { return };
        // Missing from the list, or replaced by a new track of the same name.
        let gone = |track: &ListedTrack| !entries.iter().any(|entry| entry.id == track.id);
        for track in sub.tracks.extract_if(.., |track| gone(track)) {
            if let Some(local) = self.local_tracks.iter_mut().find(|local| local.name == track.name)
            {
                local.finish();
            }
        }
        let epoch = sub.epoch;
        let gone: Vec<_> = (self.local_tracks.iter())
            .filter(|local| match entries.iter().find(|entry| entry.name == local.name) {
                // A track that is finished on both ends stays in the list, as at the parent.
                Some(entry) => local.writer.is_none() && entry.finished.is_none(),
                None => !self.may_return(local, epoch),
            })
            .map(|local| local.name.clone())
            .collect();
        self.retain_tracks(|local| !gone.contains(&local.name));
        let Some(sub) = &mut self.subscription else { return };
        for (index, entry) in entries.iter().enumerate() {
            if !self.local_tracks.iter().any(|local| local.name == entry.name) {
                match broadcast.add_track(entry.name.clone(), entry.kind) {
                    Ok(writer) => {
                        let removed = self.removed.iter().find(|(name, _)| *name == entry.name);
                        let floor = removed.map(|(_, last)| *last).max(self.floor);
                        self.local_tracks.push(LocalTrack::new(entry.name.clone(), writer, floor));
                    }
                    // Its groups are rejected one by one.
                    Err(error) if sub.tracks.iter().any(|track| track.id == entry.id) => {
                        tracing::debug!(track = %entry.name, %error, "track still missing");
                    }
                    Err(error) => {
                        metrics::counter!("headwater_relay_tracks_refused_total").increment(1);
                        tracing::warn!(stream = %self.name, track = %entry.name, %error,
                            "cannot add a parent's track");
                    }
                }
            }
            broadcast.label_track(&entry.name, labels.get(index).cloned().unwrap_or_default());
            match sub.tracks.iter_mut().find(|track| track.id == entry.id) {
                Some(known) => known.finished = entry.finished.or(known.finished),
                None => sub.tracks.push(ListedTrack::new(entry)),
            }
        }
    }

    /// Finishes complete tracks, and the broadcast with the last one.
    fn finish_complete(&mut self) {
        if self.ended_in_old_epoch() {
            return;
        }
        let Some(sub) = &mut self.subscription else { return };
        for track in &mut sub.tracks {
            track.pass_dropped();
            if track.is_complete()
                && let Some(local) =
                    self.local_tracks.iter_mut().find(|local| local.name == track.name)
            {
                local.finish();
            }
        }
        let all = sub.tracks.iter().all(ListedTrack::is_complete);
        if all && sub.has_ended(self.fence) {
            self.end();
        }
    }

    /// The parent abandoned a group's stream, which may never arrive.
    pub fn dropped(&mut self, source: SourceId, track: u64, order: u64) {
        if let Some(sub) = self.subscription.as_mut().filter(|sub| sub.source == source)
            && let Some(track) = sub.tracks.iter_mut().find(|known| known.id == track)
        {
            track.drop_order(order, STREAMS_WAITING_MAX);
            self.finish_complete();
            self.turn();
        }
    }

    /// Decides whether to read the group that a stream of `source` announced at `since`.
    pub fn admit(
        &mut self,
        source: SourceId,
        (id, order): (u64, u64),
        (header, first): (&GroupHeader, u32),
        since: Instant,
        now: Instant,
    ) -> Admission {
        let deadline = since + self.patience;
        if now < deadline && self.next.as_ref().is_some_and(|next| next.source == source) {
            return Admission::Wait(deadline);
        }
        let Some(sub) = self.subscription.as_mut().filter(|sub| sub.source == source) else {
            return Admission::Refuse(RefuseReason::Replaced);
        };
        let Some(track) = sub.tracks.iter_mut().find(|track| track.id == id) else {
            // Its list may still be in flight.
            if now < deadline {
                return Admission::Wait(deadline);
            }
            // Lists are ignored until the parent has the stream itself. Waiting for that would
            // block the whole hop.
            sub.rejected_unlisted |= sub.route.as_ref().is_some_and(|route| !route.flowing);
            return Admission::Refuse(RefuseReason::UnknownTrack);
        };
        match track.turn(order, now < deadline) {
            Turn::Now => {}
            Turn::Later => return Admission::Wait(deadline),
            Turn::Over => return Admission::Refuse(RefuseReason::Old),
            Turn::Advanced => {
                self.turn();
                return Admission::Wait(now + self.patience);
            }
        }
        let local = self.local_tracks.iter().find(|local| local.name == track.name);
        let rest_until = since + REST_TIMEOUT.min(self.patience);
        if now < rest_until
            && local.is_some_and(|local| local.must_wait_for_rest(header, self.agreed))
        {
            track.waiting.insert(order);
            return Admission::Wait(rest_until);
        }
        track.waiting.remove(&order);
        track.next = order.saturating_add(1);
        let name = track.name.clone();
        let before = self.fence;
        let verdict = sub.check_epoch(header.epoch, before);
        self.fence = before.max(sub.epoch);
        let taken = match verdict {
            Verdict::Resubscribe => {
                self.update_path();
                return Admission::Refuse(RefuseReason::Replaced);
            }
            Verdict::Reject => Err(RefuseReason::Fenced),
            Verdict::Take => {
                let local = self.local_tracks.iter_mut().find(|local| local.name == name);
                local.ok_or(RefuseReason::UnknownTrack).and_then(|local| local.begin(header, first))
            }
        };
        if self.fence > before {
            self.update_path();
        }
        match taken {
            Ok(()) => {
                self.reading(id, order);
                self.highest = self.highest.max(Some(header.seq));
                self.note_group(header);
                Admission::Go(Ticket { source, track: id, order, seq: header.seq, next: first })
            }
            Err(reason) => {
                count_refused(reason);
                self.finish_complete();
                self.turn();
                Admission::Refuse(reason)
            }
        }
    }

    fn reading(&mut self, track: u64, order: u64) {
        let tracks = self.subscription.as_mut().map(|sub| &mut sub.tracks);
        if let Some(track) = tracks.and_then(|list| list.iter_mut().find(|one| one.id == track)) {
            track.reading = Some(order);
        }
    }

    /// The track to which the ticket's frames belong.
    fn local(&mut self, ticket: &Ticket) -> Result<&mut LocalTrack, RefuseReason> {
        let sub = self.subscription.as_mut().filter(|sub| sub.source == ticket.source);
        let sub = sub.ok_or(RefuseReason::Replaced)?;
        if sub.epoch < self.fence {
            sub.ignored_by_epoch = true;
            return Err(RefuseReason::Fenced);
        }
        let reads = |track: &&ListedTrack| track.id == ticket.track;
        let track = sub.tracks.iter().find(reads).ok_or(RefuseReason::UnknownTrack)?;
        if track.reading != Some(ticket.order) {
            return Err(RefuseReason::Old);
        }
        let local = self.local_tracks.iter_mut().find(|local| local.name == track.name);
        local.ok_or(RefuseReason::UnknownTrack)
    }

    /// Adds the next frame of the ticket's group; a duplicate is ignored.
    ///
    /// # Errors
    /// The stream is no longer needed.
    pub fn frame(&mut self, ticket: &mut Ticket, frame: Frame) -> Result<(), RefuseReason> {
        self.frame_with(ticket, (frame, Events::default()))
    }

    /// Like [`Self::frame`], with the frame's events.
    pub(crate) fn frame_with(
        &mut self,
        ticket: &mut Ticket,
        frame: (Frame, Events),
    ) -> Result<(), RefuseReason> {
        let index = ticket.next;
        ticket.next = index.saturating_add(1);
        let taken = self.local(ticket).and_then(|local| local.frame(ticket.seq, index, frame));
        if let Err(reason) = taken {
            count_refused(reason);
            self.release(ticket);
        }
        taken
    }

    /// The ticket's group is over, with `frames` frames in all.
    pub fn group_end(&mut self, ticket: &Ticket, frames: u32) {
        if let Ok(local) = self.local(ticket) {
            local.end(ticket.seq, frames);
        }
        self.release(ticket);
    }

    /// The ticket's stream broke off.
    pub fn broken(&mut self, ticket: &Ticket, how: Break) {
        if how != Break::Interrupted
            && let Ok(local) = self.local(ticket)
        {
            local.abort_group(ticket.seq);
            let (strain, last) = self.strain;
            // Count groups of two tracks that are lost together only once.
            if last < Some(ticket.seq) {
                let more = if how == Break::Torn { STRAIN_INCOMPLETE } else { STRAIN_GIVEN_UP };
                self.strain = (strain + more, Some(ticket.seq));
            }
        }
        self.release(ticket);
    }

    /// The total weight of groups that parents abandoned: each adds [`STRAIN_GIVEN_UP`] or
    /// [`STRAIN_INCOMPLETE`].
    #[must_use]
    pub fn strain(&self) -> u64 {
        self.strain.0
    }

    fn release(&mut self, ticket: &Ticket) {
        if let Some(sub) = self.subscription.as_mut().filter(|sub| sub.source == ticket.source)
            && let Some(track) = sub.tracks.iter_mut().find(|track| track.id == ticket.track)
            && track.reading == Some(ticket.order)
        {
            track.reading = None;
            self.finish_complete();
        }
        self.turn();
    }

    /// Ends the group that was in flight when its owner died after `frames` frames, as agreed by
    /// the cluster.
    pub fn cut(&mut self, track: &TrackName, seq: GroupSeq, frames: u32) -> CutOutcome {
        match self.local_tracks.iter_mut().find(|local| local.name == *track) {
            Some(local) => local.cut(seq, frames),
            None => CutOutcome::NotOpen,
        }
    }

    /// Adds fetched frames to the open group, where `first` is the index of the first; duplicates
    /// are ignored.
    ///
    /// # Errors
    /// The group is not open, earlier frames are missing, or the bus rejects a frame.
    pub fn fetched(
        &mut self,
        track: &TrackName,
        seq: GroupSeq,
        first: u32,
        frames: Vec<Frame>,
    ) -> Result<(), RefuseReason> {
        self.fetched_with(
            track,
            seq,
            first,
            frames.into_iter().map(|frame| (frame, Events::default())),
        )
    }

    /// Like [`Self::fetched`], with the frames' events.
    pub(crate) fn fetched_with(
        &mut self,
        track: &TrackName,
        seq: GroupSeq,
        first: u32,
        frames: impl Iterator<Item = (Frame, Events)>,
    ) -> Result<(), RefuseReason> {
        let local = self.local_tracks.iter_mut().find(|local| local.name == *track);
        let local = local.ok_or(RefuseReason::UnknownTrack)?;
        let taken =
            (first..).zip(frames).try_for_each(|(index, frame)| local.frame(seq, index, frame));
        // The next group may have waited for these.
        self.turn();
        taken
    }

    fn turn(&self) {
        self.turns.send_modify(|turn| *turn = turn.wrapping_add(1));
    }
}

fn count_refused(reason: RefuseReason) {
    metrics::counter!("headwater_relay_refused_total", "reason" => reason.as_str()).increment(1);
}

#[cfg(test)]
mod chaos;
#[cfg(test)]
mod tests;
