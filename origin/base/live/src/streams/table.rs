//! The concurrent table of streams. Frames never pass through it.
//!
//! A stream changes state only under its entry guard. A guard locks a whole shard, so it must not
//! be held across an await, or while accessing the table again.

use std::sync::atomic::{AtomicUsize, Ordering};

use dashmap::DashMap;
use headwater_media::upstream::{PullGuard, Upstream};
use headwater_media::{Broadcast, BroadcastState, StreamName, WallTime};

use super::published::Published;

#[derive(Default)]
pub(super) struct Table {
    pub(super) streams: DashMap<StreamName, Stream>,
    /// The number of published streams. Changed only under the guard of the stream concerned.
    used_slots: AtomicUsize,
}

/// A name is published here or pulled, never both.
pub(super) enum Stream {
    Published(Published),
    Pulled(Pulled),
}

impl Stream {
    pub(super) fn broadcast(&self) -> &Broadcast {
        match self {
            Self::Published(stream) => &stream.broadcast,
            Self::Pulled(stream) => &stream.broadcast,
        }
    }

    /// Follows a step of the node's clock.
    pub(super) fn step_clock(&mut self, micros: i64) {
        let times = match self {
            Self::Published(stream) => {
                stream.core.lock().step_clock(micros);
                [Some(&mut stream.since), stream.waiting_since.as_mut()]
            }
            Self::Pulled(stream) => [Some(&mut stream.since), Some(&mut stream.watched)],
        };
        times.into_iter().flatten().for_each(|time| *time = time.plus_micros(micros));
    }
}

impl Table {
    /// Calls `read` under the stream's guard, if it is published here.
    pub(super) fn read<T>(
        &self,
        name: &StreamName,
        read: impl FnOnce(&Published) -> T,
    ) -> Option<T> {
        match self.streams.get(name)?.value() {
            Stream::Published(stream) => Some(read(stream)),
            Stream::Pulled(_) => None,
        }
    }

    /// Calls `update` under the stream's exclusive guard, if it is published here.
    pub(super) fn update<T>(
        &self,
        name: &StreamName,
        update: impl FnOnce(&mut Published) -> T,
    ) -> Option<T> {
        match self.streams.get_mut(name)?.value_mut() {
            Stream::Published(stream) => Some(update(stream)),
            Stream::Pulled(_) => None,
        }
    }

    /// Calls `update` for every published stream, under its exclusive guard.
    pub(super) fn for_each(&self, mut update: impl FnMut(&mut Published)) {
        for mut stream in self.streams.iter_mut() {
            if let Stream::Published(stream) = stream.value_mut() {
                update(stream);
            }
        }
    }

    pub(super) fn used_slots(&self) -> usize {
        self.used_slots.load(Ordering::SeqCst)
    }

    /// Counts one more published stream, or returns their number if it has reached `max`.
    pub(super) fn acquire_slot(&self, max: usize) -> Result<(), usize> {
        let next = |used| (used < max).then(|| used + 1);
        self.used_slots.try_update(Ordering::SeqCst, Ordering::SeqCst, next).map(drop)
    }

    pub(super) fn release_slot(&self) {
        self.used_slots.fetch_sub(1, Ordering::SeqCst);
    }
}

/// A stream that is pulled from another node.
pub(super) struct Pulled {
    /// `None` while the stream lingers without viewers.
    pub(super) pull: Option<Box<dyn PullGuard>>,
    pub(super) broadcast: Broadcast,
    pub(super) since: WallTime,
    /// When it last had a viewer.
    pub(super) watched: WallTime,
}

impl Pulled {
    pub(super) fn new(pull: Box<dyn PullGuard>, now: WallTime) -> Self {
        Self { broadcast: pull.broadcast(), pull: Some(pull), since: now, watched: now }
    }

    /// Records a viewer, and resumes the pull if the stream lingers. Returns false if that fails.
    pub(super) fn watch(&mut self, upstream: &dyn Upstream, now: WallTime) -> bool {
        if self.pull.is_none() {
            match upstream.pull(self.broadcast.name()) {
                Ok(pull) => (self.broadcast, self.pull) = (pull.broadcast(), Some(pull)),
                Err(error) => {
                    tracing::warn!(stream = %self.broadcast.name(), %error, "cannot pull the stream");
                    return false;
                }
            }
        }
        self.watched = now;
        true
    }

    /// The current broadcast, unless it has ended: a viewer that joins just after the publisher
    /// restarted must wait for the new one.
    pub(super) fn live_broadcast(&self) -> Option<Broadcast> {
        let current =
            self.pull.as_ref().map_or_else(|| self.broadcast.clone(), |pull| pull.broadcast());
        Some(current).filter(|broadcast| broadcast.state() != BroadcastState::Ended)
    }
}
