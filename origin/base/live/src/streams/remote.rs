//! Pulls the streams that other nodes own while they have viewers here, and hands a stream over
//! when its owner changes.

use dashmap::Entry;
use headwater_media::handover::{Cut, Progress, frames_in_parts};
use headwater_media::{
    Broadcast, BroadcastState, Epoch, GroupSeq, SessionId, StreamName, WallTime,
};

use super::Streams;
use super::published::track_progress;
use super::table::{Pulled, Stream};
use crate::ingest::EndReason;
use crate::ownership::OwnerUpdate;

/// Time without viewers after which a pull is released. It then lingers for `[relay] linger`.
const RELEASE_AFTER_MICROS: i64 = 10_000_000;

/// Time without viewers after which a pull may be evicted for another one. A starting viewer is not
/// counted yet, and may wait three seconds for video and three more for audio.
const EVICTABLE_AFTER_MICROS: i64 = 7_000_000;

/// By then a pull has received the start of every running track, even through several relays.
const NEW_FOR_MICROS: i64 = 10_000_000;

impl Streams {
    /// The broadcast of that name, wherever it is published. If another node owns it, this starts
    /// pulling it, so it may have no tracks yet.
    #[must_use]
    pub fn find(&self, name: &StreamName) -> Option<Broadcast> {
        let now = self.shared.clock.now();
        let is_live = |broadcast: &Broadcast| broadcast.state() != BroadcastState::Ended;
        let known = self.shared.table.streams.get_mut(name).map(|mut stream| {
            if let Stream::Pulled(pulled) = stream.value_mut()
                && is_live(&pulled.broadcast)
            {
                // The caller is not counted as a viewer until it has connected.
                pulled.watch(&*self.shared.upstream, now);
            }
            stream.broadcast().clone()
        });
        known.filter(is_live).or_else(|| self.pull(name, now))
    }

    /// Whether the stream currently has a publisher on another node.
    #[must_use]
    pub fn is_published_elsewhere(&self, name: &StreamName) -> bool {
        self.publisher_elsewhere(name).is_some()
    }

    /// The session that currently publishes the stream on another node.
    #[must_use]
    pub fn publisher_elsewhere(&self, name: &StreamName) -> Option<SessionId> {
        self.shared.ownership.publisher_elsewhere(name)
    }

    /// Whether this node has only just begun to pull the stream, so that some of its tracks may
    /// still be on their way.
    #[doc(hidden)]
    #[must_use]
    pub fn is_newly_pulled(&self, name: &StreamName) -> bool {
        let stream = self.shared.table.streams.get(name);
        let Some(Stream::Pulled(pulled)) = stream.as_deref() else { return false };
        self.shared.clock.now().micros_since(pulled.since) < NEW_FOR_MICROS
    }

    fn pull(&self, name: &StreamName, now: WallTime) -> Option<Broadcast> {
        if !self.shared.ownership.is_elsewhere(name) {
            return None;
        }
        loop {
            let mut entry = self.shared.table.streams.entry(name.clone());
            if let Entry::Occupied(entry) = &mut entry {
                match entry.get_mut() {
                    // Ownership has just moved; `follow_new_owner` is about to be called.
                    Stream::Published(stream) => return Some(stream.broadcast.clone()),
                    Stream::Pulled(pulled) => {
                        if pulled.watch(&*self.shared.upstream, now) {
                            return pulled.live_broadcast();
                        }
                    }
                }
            }
            match self.shared.upstream.pull(name) {
                Ok(pull) => {
                    let pulled = Pulled::new(pull, now);
                    let broadcast = pulled.live_broadcast();
                    entry.insert(Stream::Pulled(pulled));
                    tracing::info!(stream = %name, "pulling the stream from its owner");
                    self.changed();
                    return broadcast;
                }
                Err(error) => {
                    drop(entry);
                    // May take several rounds: a pull that other nodes still use frees no capacity.
                    if !self.evict_unwatched(now) {
                        tracing::warn!(stream = %name, %error, "cannot pull the stream");
                        return None;
                    }
                }
            }
        }
    }

    /// Releases the pull that has had no viewer for longest. Returns false if none is evictable.
    fn evict_unwatched(&self, now: WallTime) -> bool {
        let streams = &self.shared.table.streams;
        let is_evictable = |pulled: &Pulled| {
            pulled.pull.is_some() && now.micros_since(pulled.watched) >= EVICTABLE_AFTER_MICROS
        };
        let candidates = streams.iter().filter_map(|stream| match stream.value() {
            Stream::Pulled(pulled) if is_evictable(pulled) => {
                Some((pulled.watched, stream.key().clone()))
            }
            _ => None,
        });
        let Some((_, name)) = candidates.min_by_key(|(watched, _)| *watched) else { return false };
        // It may have gained a viewer since the scan; the caller then tries again.
        if let Some(Stream::Pulled(pulled)) = streams.get_mut(&name).as_deref_mut()
            && is_evictable(pulled)
        {
            pulled.pull = None;
        }
        true
    }

    /// Releases pulled streams that have had no viewer for a while, and picks up restarted
    /// broadcasts. `is_watched` returns whether a stream has viewers now.
    pub fn sweep_pulled(&self, is_watched: impl Fn(&StreamName) -> bool) {
        let now = self.shared.clock.now();
        let mut changed = false;
        for name in self.names().1 {
            let is_watched = is_watched(&name);
            let removed = self.shared.table.streams.remove_if_mut(&name, |_, stream| {
                let Stream::Pulled(pulled) = stream else { return false };
                if is_watched {
                    pulled.watch(&*self.shared.upstream, now);
                }
                if now.micros_since(pulled.watched) >= RELEASE_AFTER_MICROS {
                    pulled.pull = None;
                }
                let Some(pull) = &pulled.pull else {
                    // Keep it while it lingers, so that a new viewer gets the same broadcast.
                    return pulled.broadcast.state() == BroadcastState::Ended;
                };
                let current = pull.broadcast();
                if !current.is(&pulled.broadcast) {
                    pulled.broadcast = current;
                    changed = true;
                }
                false
            });
            changed |= removed.is_some();
        }
        if changed {
            self.changed();
        }
    }

    /// The stream's position on this node, if it has any of it.
    #[must_use]
    pub fn progress(&self, name: &StreamName) -> Option<Progress> {
        let published = self.shared.table.read(name, |stream| stream.progress(false));
        // The upstream also knows the streams that are pulled only for other nodes.
        published.or_else(|| pulled_progress(&self.shared.upstream.get(name)?.0))
    }

    /// Prepares another node's takeover of a stream that this node owns in `epoch`: ends the
    /// publisher's session, stops accepting frames, and returns the final position. If this node
    /// does not own that epoch, only returns [`Self::progress`].
    #[must_use]
    pub fn fence(&self, name: &StreamName, epoch: Epoch) -> Option<Progress> {
        let now = self.shared.clock.now();
        let fenced = self.shared.table.update(name, |stream| {
            (stream.epoch() == epoch).then(|| {
                stream.stop_publisher(EndReason::Replaced, now);
                let progress = stream.progress(true);
                // If the takeover fails, the stream waits for any publisher.
                self.shared.ownership.tell(OwnerUpdate::Paused(stream.stop(now)));
                tracing::info!(stream = %name, epoch = epoch.0, "fenced for another publisher");
                progress
            })
        });
        fenced.flatten().or_else(|| self.progress(name))
    }

    /// Ends the publisher's session if the cluster's epoch `current` is later than its own. The
    /// cuts for its open groups follow with the cluster view.
    pub fn ownership_lost(&self, name: &StreamName, current: Epoch) {
        let now = self.shared.clock.now();
        self.shared.table.update(name, |stream| {
            if stream.epoch() < current && stream.publisher.is_some() {
                tracing::warn!(stream = %name, epoch = stream.epoch().0, current = current.0,
                    "the cluster has given the stream to another publisher meanwhile");
                stream.stop_publisher(EndReason::Fenced, now);
            }
        });
    }

    /// Handles a stream that the cluster ended in `epoch`: either this node's own epoch, after the
    /// node was considered dead for longer than the reconnect window, or a later one.
    ///
    /// Its group numbers may be granted again, so the publisher's session ends; it gets a new epoch
    /// when it reconnects. After a later epoch, open groups end at `cuts`.
    pub fn ended_by_cluster(&self, name: &StreamName, epoch: Epoch, cuts: &[Cut]) {
        let now = self.shared.clock.now();
        self.shared.table.update(name, |stream| {
            let own = stream.epoch();
            if own <= epoch && stream.publisher.is_some() {
                tracing::warn!(stream = %name, epoch = own.0,
                    "the cluster has ended the stream: its publisher must reconnect");
                stream.stop_publisher(EndReason::Fenced, now);
            }
            if own < epoch {
                stream.settle(Some(cuts));
            }
        });
    }

    /// Ends all publishers' sessions because this node was removed from its cluster, which may now
    /// give their streams to other nodes.
    pub fn node_removed(&self) {
        let now = self.shared.clock.now();
        self.shared.table.for_each(|stream| {
            if stream.publisher.is_some() {
                tracing::warn!(stream = %stream.broadcast.name(),
                    "this node was removed: ending the publisher's session");
                stream.stop_publisher(EndReason::Removed, now);
            }
        });
    }

    /// Ends the previous publisher's open groups, at `cuts` if there are any, after the stream was
    /// granted to another publisher on this node.
    pub fn finish_previous_publisher(&self, name: &StreamName, cuts: &[Cut]) {
        let agreed = Some(cuts).filter(|cuts| !cuts.is_empty());
        self.shared.table.update(name, |stream| stream.settle(agreed));
    }

    /// Turns a published stream into a pulled one, because another node has owned it since `epoch`.
    /// Open groups end at `cuts`, and local viewers continue with the new owner's frames.
    ///
    /// Returns false unless the stream is published here in an earlier epoch.
    pub fn follow_new_owner(&self, name: &StreamName, epoch: Epoch, cuts: &[Cut]) -> bool {
        self.ownership_lost(name, epoch);
        let now = self.shared.clock.now();
        let Entry::Occupied(mut entry) = self.shared.table.streams.entry(name.clone()) else {
            return false;
        };
        let Stream::Published(stream) = entry.get_mut() else { return false };
        if stream.epoch() >= epoch {
            return false;
        }
        stream.settle(Some(cuts));
        let mut writers = stream.core.lock().hand_over();
        writers.extend(stream.transcoded.hand_over());
        self.shared.table.release_slot();
        match self.shared.upstream.attach(&stream.broadcast, writers) {
            Ok(pull) => {
                entry.replace_entry(Stream::Pulled(Pulled::new(pull, now)));
            }
            Err(error) => {
                entry.remove();
                tracing::warn!(stream = %name, %error, "cannot pull the stream from its new owner");
            }
        }
        tracing::info!(stream = %name, epoch = epoch.0, "following the stream's new owner");
        self.changed();
        true
    }
}

/// The position of a pulled broadcast, counting only complete parts. A dead owner may have served a
/// last part that no other node has in full; dropping it everywhere keeps its URL from getting a
/// second version.
fn pulled_progress(broadcast: &Broadcast) -> Option<Progress> {
    let tracks = broadcast.tracks();
    let newest: Vec<_> = tracks.iter().filter_map(|track| track.newest()).collect();
    let highest = newest.iter().max_by_key(|group| group.seq())?;
    Some(Progress {
        epoch: newest.iter().map(|group| group.header().epoch).max().unwrap_or(Epoch(0)),
        fenced: false,
        next_group: newest.iter().map(|group| group.seq().next()).max().unwrap_or(GroupSeq(0)),
        discontinuity: highest.header().discontinuity,
        tracks: track_progress(broadcast, frames_in_parts),
    })
}

#[cfg(test)]
mod tests;
