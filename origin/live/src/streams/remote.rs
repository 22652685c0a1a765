//! Streams that another node owns: taken from there while somebody here watches, and given over in
//! both directions when the owner changes.
//!
//! Not here: which node that is and the hop to it (`bridge`), who may publish (`streams`).

use headwater_media::handover::{Cut, Progress, TrackProgress, frames_in_parts};
use headwater_media::upstream::{PullGuard, Upstream};
use headwater_media::{
    Broadcast, BroadcastState, Epoch, Group, GroupSeq, SessionId, StreamName, TrackName, WallTime,
};

use super::{Entry, MadeTracks, Streams, Table};
use crate::ingest::EndReason;
use crate::ownership::News;

/// How long a stream is kept that nobody here watches, before it is let go (and then lingers
/// where it is taken: `[relay] linger`).
const UNWATCHED_MICROS: i64 = 10_000_000;

/// One that nobody watches now was asked for so long ago at least: a viewer's start may take three
/// seconds until there are pictures, and three until there is sound.
const WATCHED_MICROS: i64 = 7_000_000;

/// A stream that is taken from another node.
pub(super) struct Taken {
    /// None while nobody watches: then it lingers, and is let go unless somebody comes.
    pull: Option<Box<dyn PullGuard>>,
    pub(super) broadcast: Broadcast,
    pub(super) since: WallTime,
    /// When somebody last watched it.
    watched: WallTime,
}

impl Streams {
    /// The broadcast of that name, wherever in the cluster it is published: one that another node
    /// owns is taken from there from now on. It may have no tracks yet.
    #[must_use]
    pub fn find(&self, name: &StreamName) -> Option<Broadcast> {
        let now = self.shared.clock.now();
        if let Some(taken) = self.shared.table.lock().taken.get_mut(name)
            && taken.broadcast.state() != BroadcastState::Ended
            && taken.hold(&*self.shared.pulls)
        {
            // Whoever begins to watch is counted only once he does.
            taken.watched = now;
        }
        let here = self.get(name).filter(|broadcast| broadcast.state() != BroadcastState::Ended);
        here.or_else(|| self.take(name))
    }

    /// Whether somebody publishes that name now, at another node.
    #[must_use]
    pub fn is_published_elsewhere(&self, name: &StreamName) -> bool {
        self.publisher_elsewhere(name).is_some()
    }

    /// The session that publishes that name now, at another node.
    #[must_use]
    pub fn publisher_elsewhere(&self, name: &StreamName) -> Option<SessionId> {
        self.shared.ownership.publisher_elsewhere(name)
    }

    fn take(&self, name: &StreamName) -> Option<Broadcast> {
        if !self.shared.ownership.is_elsewhere(name) {
            return None;
        }
        let now = self.shared.clock.now();
        let mut table = self.shared.table.lock();
        if table.live.contains_key(name) {
            // It was given away a moment ago; the bridge turns it round.
            return table.get(name);
        }
        if let Some(taken) = table.taken.get_mut(name)
            && taken.hold(&*self.shared.pulls)
        {
            taken.watched = now;
            return taken.going_on();
        }
        // Other nodes may take what is given up here: then it makes no room.
        let pull = loop {
            let pull = self.shared.pulls.pull(name);
            if pull.is_ok() || table.give_up_unwatched(now).is_none() {
                break pull;
            }
        };
        let pull = match pull {
            Ok(pull) => pull,
            Err(error) => {
                tracing::warn!(stream = %name, %error, "not taken");
                return None;
            }
        };
        let broadcast = table.insert_taken(pull, now).going_on();
        drop(table);
        tracing::info!(stream = %name, "taking the stream from its owner");
        self.changed();
        broadcast
    }

    /// The tracks that are made of this broadcast's others, if it is published on this node.
    #[must_use]
    pub fn made_of(&self, broadcast: &Broadcast) -> Option<MadeTracks> {
        let table = self.shared.table.lock();
        let entry = table.live.get(broadcast.name())?;
        entry.broadcast.is(broadcast).then(|| entry.made.clone())
    }

    /// Tracks that this node should go on to make, since the owner before it made them.
    #[must_use]
    pub fn left_to_make(&self) -> Vec<(Broadcast, MadeTracks, TrackName)> {
        let table = self.shared.table.lock();
        let left = |entry: &Entry| {
            let (broadcast, made) = (entry.broadcast.clone(), entry.made.clone());
            made.left().into_iter().map(move |name| (broadcast.clone(), made.clone(), name))
        };
        table.live.values().flat_map(left).collect()
    }

    /// Names of the streams that are published here, and of those that are taken from elsewhere.
    #[must_use]
    pub fn names(&self) -> (Vec<StreamName>, Vec<StreamName>) {
        let table = self.shared.table.lock();
        (table.live.keys().cloned().collect(), table.taken.keys().cloned().collect())
    }

    /// Lets streams go that nobody here has watched for a while, and notices those that have begun
    /// anew. `is_watched` says whether somebody watches a stream now.
    pub fn sweep_taken(&self, is_watched: impl Fn(&StreamName) -> bool) {
        let now = self.shared.clock.now();
        let mut table = self.shared.table.lock();
        let before = table.taken.len();
        let mut renewed = false;
        table.taken.retain(|name, taken| {
            if is_watched(name) && taken.hold(&*self.shared.pulls) {
                taken.watched = now;
            }
            if now.micros_since(taken.watched) >= UNWATCHED_MICROS {
                taken.pull = None;
            }
            let Some(pull) = &taken.pull else {
                // It stays known while it lingers: who comes meanwhile watches the same one.
                return taken.broadcast.state() != BroadcastState::Ended;
            };
            let current = pull.broadcast();
            if !current.is(&taken.broadcast) {
                taken.broadcast = current;
                renewed = true;
            }
            true
        });
        let changed = renewed || table.taken.len() != before;
        drop(table);
        if changed {
            self.changed();
        }
    }

    /// How far the stream has come here; nothing if nothing of it is here.
    #[must_use]
    pub fn progress(&self, name: &StreamName) -> Option<Progress> {
        let table = self.shared.table.lock();
        if let Some(entry) = table.live.get(name) {
            return Some(entry.progress(false));
        }
        drop(table);
        // Also what is taken for other nodes alone.
        let (broadcast, _) = self.shared.pulls.get(name)?;
        progress_of(&broadcast)
    }

    /// Another node is about to take over the stream that this one owns in `epoch`: its publisher's
    /// session ends, no frame is added any more, and the answer says exactly how far it came. If
    /// this node does not own that epoch, it says how far the stream has come here.
    #[must_use]
    pub fn fence(&self, name: &StreamName, epoch: Epoch) -> Option<Progress> {
        let now = self.shared.clock.now();
        let mut table = self.shared.table.lock();
        let owned = table.live.get_mut(name).filter(|entry| entry.epoch() == epoch);
        let Some(entry) = owned else {
            drop(table);
            return self.progress(name);
        };
        entry.stop_publisher(EndReason::Replaced, now);
        let progress = entry.progress(true);
        // If nothing comes of the claim after all, the stream waits for whoever comes.
        self.shared.ownership.tell(News::Paused(entry.stop(now)));
        drop(table);
        tracing::info!(stream = %name, epoch = epoch.0, "the stream is another publisher's now");
        Some(progress)
    }

    /// The stream's epoch is `current` now, above the one in which this node publishes it: the
    /// publisher's session ends. Where its groups end comes with the cluster's view.
    pub fn lost(&self, name: &StreamName, current: Epoch) {
        let now = self.shared.clock.now();
        let mut table = self.shared.table.lock();
        let Some(entry) = table.live.get_mut(name).filter(|entry| entry.epoch() < current) else {
            return;
        };
        if entry.publisher.is_some() {
            tracing::warn!(stream = %name, epoch = entry.epoch().0, current = current.0,
                "the cluster has given the stream to another publisher meanwhile");
            entry.stop_publisher(EndReason::Fenced, now);
        }
    }

    /// The cluster ended the stream in `epoch`: the very one in which this node publishes it, having
    /// been held for dead for longer than the stream waits, or a later one that came and went
    /// meanwhile. Its numbers are given anew from now on, so the publisher's session ends; coming
    /// back, it gets an epoch of its own. Where there was a later one, groups in flight end as `cut`
    /// says.
    pub fn over(&self, name: &StreamName, epoch: Epoch, cut: &[Cut]) {
        let now = self.shared.clock.now();
        let mut table = self.shared.table.lock();
        let here = table.live.get_mut(name).map(|entry| (entry.epoch(), entry));
        let Some((own, entry)) = here.filter(|(own, _)| *own <= epoch) else { return };
        if entry.publisher.is_some() {
            tracing::warn!(stream = %name, epoch = own.0,
                "the cluster has ended the stream meanwhile: its publisher must begin anew");
            entry.stop_publisher(EndReason::Fenced, now);
        }
        if own < epoch {
            entry.settle(Some(cut));
        }
    }

    /// This node was removed from its cluster, which may give its streams to others from now on: its
    /// publishers' sessions end.
    pub fn expel(&self) {
        let now = self.shared.clock.now();
        let mut table = self.shared.table.lock();
        for (stream, entry) in &mut table.live {
            if entry.publisher.is_some() {
                tracing::warn!(%stream, "this node was removed: its publisher's session ends");
                entry.stop_publisher(EndReason::Removed, now);
            }
        }
    }

    /// Another publisher of this node has been granted a stream that is published here: what the one
    /// before has left ends as `cut` says, if that was agreed on.
    pub fn succeed(&self, name: &StreamName, cut: &[Cut]) {
        if let Some(entry) = self.shared.table.lock().live.get_mut(name) {
            entry.settle(Some(cut).filter(|cut| !cut.is_empty()));
        }
    }

    /// The cluster says that another node has owned the stream since `epoch`: who watches here goes
    /// on watching what comes from there. Groups in flight end as `cut` says. False when it is not published here, or in that epoch
    /// or a later one.
    pub fn turn_round(&self, name: &StreamName, epoch: Epoch, cut: &[Cut]) -> bool {
        self.lost(name, epoch);
        let now = self.shared.clock.now();
        let mut table = self.shared.table.lock();
        if table.live.get(name).is_none_or(|entry| entry.epoch() >= epoch) {
            return false;
        }
        let Some(mut entry) = table.live.remove(name) else { return false };
        entry.settle(Some(cut));
        let mut writers = entry.core.lock().hand_over();
        writers.extend(entry.made.hand_over());
        match self.shared.pulls.attach(&entry.broadcast, writers) {
            Ok(pull) => {
                table.insert_taken(pull, now);
            }
            Err(error) => tracing::warn!(stream = %name, %error, "not taken from its new owner"),
        }
        drop(table);
        tracing::info!(stream = %name, epoch = epoch.0, "following the stream's new owner");
        self.changed();
        true
    }
}

impl Table {
    /// Lets the stream linger that nobody here has watched for the longest time, if there is one.
    fn give_up_unwatched(&mut self, now: WallTime) -> Option<()> {
        let held = self.taken.values_mut().filter(|taken| taken.pull.is_some());
        let longest = held.min_by_key(|taken| taken.watched)?;
        if now.micros_since(longest.watched) < WATCHED_MICROS {
            return None;
        }
        longest.pull = None;
        Some(())
    }
}

impl Taken {
    /// Sees to it that the stream is not let go; false if it cannot be had.
    fn hold(&mut self, pulls: &dyn Upstream) -> bool {
        if self.pull.is_none() {
            let held = pulls.pull(self.broadcast.name());
            self.pull = held.inspect_err(|error| tracing::warn!(%error, "not taken")).ok();
            if let Some(pull) = &self.pull {
                self.broadcast = pull.broadcast();
            }
        }
        self.pull.is_some()
    }

    /// The stream as it is, unless it is over: who comes when its publisher has just begun anew waits
    /// for what is on its way here, and is not given the old one.
    fn going_on(&self) -> Option<Broadcast> {
        let current =
            self.pull.as_ref().map_or_else(|| self.broadcast.clone(), |pull| pull.broadcast());
        Some(current).filter(|broadcast| broadcast.state() != BroadcastState::Ended)
    }
}

impl Table {
    fn insert_taken(&mut self, pull: Box<dyn PullGuard>, now: WallTime) -> &Taken {
        let broadcast = pull.broadcast();
        let name = broadcast.name().clone();
        let taken = Taken { pull: Some(pull), broadcast, since: now, watched: now };
        self.taken.entry(name).insert_entry(taken).into_mut()
    }
}

/// How far the tracks have come, each by its newest group.
pub(super) fn tracks_of(
    broadcast: &Broadcast,
    frames_of: impl Fn(&Group) -> u32,
) -> Vec<TrackProgress> {
    let tracks = broadcast.tracks();
    let newest = tracks.iter().filter_map(|track| Some((track.name(), track.newest()?)));
    newest
        .filter(|(_, group)| !group.is_incomplete())
        .map(|(name, group)| TrackProgress {
            track: name.clone(),
            group: group.seq(),
            frames: frames_of(&group),
        })
        .collect()
}

/// How far a broadcast has come that is taken from elsewhere: in whole parts. An owner that is dead may
/// have served its last part whole, of which no other node has all frames; left out everywhere, no name
/// gets a second version.
fn progress_of(broadcast: &Broadcast) -> Option<Progress> {
    let tracks = broadcast.tracks();
    let newest: Vec<_> = tracks.iter().filter_map(|track| track.newest()).collect();
    let highest = newest.iter().max_by_key(|group| group.seq())?;
    Some(Progress {
        epoch: newest.iter().map(|group| group.header().epoch).max().unwrap_or(Epoch(0)),
        fenced: false,
        next_group: newest.iter().map(|group| group.seq().next()).max().unwrap_or(GroupSeq(0)),
        discontinuity: highest.header().discontinuity,
        tracks: tracks_of(broadcast, frames_in_parts),
    })
}

#[cfg(test)]
mod tests;
