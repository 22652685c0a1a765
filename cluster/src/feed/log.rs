//! An origin's buffer for its followers: the latest entries, encoded once, and the state after the
//! last one. The state machine fills it.

use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::watch;

use super::wire::{Position, encode_entry};
use super::{
    BATCH_BYTES, BATCH_ENTRIES, BYTES_MAX, ENTRIES_MAX, QUIET_ENTRIES_MAX, QUIET_INTERVAL,
};
use crate::command::Command;
use crate::view::View;

/// What to send to a follower next.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Next {
    /// The follower is up to date.
    Wait,
    /// The entries after the requested index.
    Entries {
        /// The position of the last entry.
        to: Position,
        entries: Vec<Bytes>,
    },
    /// The missing entries are no longer retained.
    Snapshot,
}

/// How a follower can resume from its position.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Resume {
    /// With the following entries.
    Continue,
    /// With a snapshot: its position is no longer in the ring.
    Snapshot,
    /// Its entry at that index differs from ours: the histories have diverged.
    Diverged,
    /// This origin is behind the follower.
    Behind,
}

struct Entry {
    at: Position,
    bytes: Bytes,
    /// The command version needed to decode it.
    since: u16,
}

#[derive(Default)]
struct Ring {
    /// The position before the first entry, if known.
    base: Option<Position>,
    entries: VecDeque<Entry>,
    bytes: usize,
    /// The latest published state and its position.
    state: Option<(Position, Arc<View>)>,
    /// Only reservations have changed in the directory since the entry of this index.
    changed_at: u64,
}

impl Ring {
    fn push(&mut self, at: Position, bytes: Bytes, since: u16) {
        let newest = self.entries.back().map(|entry| entry.at).or(self.base);
        if newest.is_some_and(|newest| newest.index.checked_add(1) != Some(at.index)) {
            // Cannot happen in a valid log, but a gap must never reach followers.
            self.begin(None);
        }
        self.bytes = self.bytes.saturating_add(bytes.len());
        self.entries.push_back(Entry { at, bytes, since });
        while self.entries.len() > ENTRIES_MAX || self.bytes > BYTES_MAX {
            let Some(oldest) = self.entries.pop_front() else { break };
            self.bytes = self.bytes.saturating_sub(oldest.bytes.len());
            self.base = Some(oldest.at);
        }
    }

    fn begin(&mut self, base: Option<Position>) {
        self.entries.clear();
        self.bytes = 0;
        self.base = base;
        self.changed_at = base.map_or(0, |base| base.index);
    }

    /// The offset in `entries` of a log index.
    fn offset(&self, index: u64) -> Option<usize> {
        let first = self.entries.front()?.at.index;
        let offset = usize::try_from(index.checked_sub(first)?).ok()?;
        (offset < self.entries.len()).then_some(offset)
    }

    fn at(&self, index: u64) -> Option<Position> {
        let known = self.offset(index).and_then(|offset| self.entries.get(offset));
        known.map(|entry| entry.at).or(self.base.filter(|base| base.index == index))
    }

    /// The latest published position.
    fn newest(&self) -> Option<Position> {
        self.state.as_ref().map(|(at, _)| *at)
    }

    fn resume(&self, from: Position) -> Resume {
        match (self.newest(), self.at(from.index)) {
            (None, _) => Resume::Behind,
            (Some(newest), _) if newest.index < from.index => Resume::Behind,
            (Some(_), Some(here)) if here == from => Resume::Continue,
            (Some(_), Some(_)) => Resume::Diverged,
            (Some(_), None) => Resume::Snapshot,
        }
    }

    fn next(&self, after: u64, commands: u16) -> Next {
        let Some(newest) = self.newest() else { return Next::Wait };
        if after >= newest.index {
            return Next::Wait;
        }
        let Some(first) = after.checked_add(1).and_then(|index| self.offset(index)) else {
            return Next::Snapshot;
        };
        let (mut entries, mut bytes, mut to) = (Vec::new(), 0_usize, None);
        for entry in self.entries.iter().skip(first).take(BATCH_ENTRIES) {
            bytes = bytes.saturating_add(entry.bytes.len());
            let full = !entries.is_empty() && bytes > BATCH_BYTES;
            if full || entry.at.index > newest.index {
                break;
            }
            if entry.since > commands {
                // An older follower gets the resulting state instead of a command it cannot decode.
                return Next::Snapshot;
            }
            entries.push(entry.bytes.clone());
            to = Some(entry.at);
        }
        to.map_or(Next::Wait, |to| Next::Entries { to, entries })
    }
}

/// The ring, shared between the state machine and the followers' tasks.
#[derive(Default)]
pub(crate) struct FeedLog {
    ring: Mutex<Ring>,
    newest: watch::Sender<Option<Position>>,
}

impl FeedLog {
    /// Adds an applied entry. Followers see it after [`FeedLog::publish`].
    pub(crate) fn push(&self, at: Position, command: Option<&Command>) {
        self.push_since(at, command, command.map_or(0, Command::since));
    }

    /// Like [`Self::push`]. Followers with a command version below `since` get a snapshot in its place.
    pub(crate) fn push_since(&self, at: Position, command: Option<&Command>, since: u16) {
        match encode_entry(command) {
            Ok(bytes) => {
                let mut ring = self.ring.lock();
                ring.push(at, bytes, since);
                if command.is_some_and(|command| !matches!(command, Command::Extend { .. })) {
                    ring.changed_at = at.index;
                }
            }
            Err(error) => {
                tracing::error!(index = at.index, %error, "cannot encode an entry for the feed");
                self.ring.lock().begin(Some(at));
            }
        }
    }

    /// Publishes the state at this position. Bids and extended reservations tell a relay nothing that it
    /// waits for, so followers are woken only for many of them.
    pub(crate) fn publish(&self, at: Position, view: Arc<View>) {
        let changed_at = {
            let mut ring = self.ring.lock();
            ring.state = Some((at, view));
            ring.changed_at
        };
        self.newest.send_if_modified(|told| {
            let is_news = told.is_none_or(|told| {
                changed_at > told.index || at.index.abs_diff(told.index) >= QUIET_ENTRIES_MAX
            });
            if is_news {
                *told = Some(at);
            }
            is_news
        });
    }

    /// A follower that has reached this index has the present directory, but for reservations.
    pub(crate) fn changed_at(&self) -> u64 {
        self.ring.lock().changed_at
    }

    /// Clears the ring after a snapshot was installed.
    pub(crate) fn begin(&self, at: Option<Position>) {
        self.ring.lock().begin(at);
    }

    pub(crate) fn resume(&self, from: Position) -> Resume {
        self.ring.lock().resume(from)
    }

    /// What follows index `after`, for a follower that supports command versions up to `commands`.
    pub(crate) fn next(&self, after: u64, commands: u16) -> Next {
        self.ring.lock().next(after, commands)
    }

    /// The latest state and its position.
    pub(crate) fn state(&self) -> Option<(Position, Arc<View>)> {
        self.ring.lock().state.clone()
    }

    /// Changes when followers should be sent the new entries.
    pub(crate) fn newest(&self) -> watch::Receiver<Option<Position>> {
        self.newest.subscribe()
    }
}

/// Waits until a follower is to be sent what is new. `newest` is from [`FeedLog::newest`].
pub(crate) async fn await_news(
    newest: &mut watch::Receiver<Option<Position>>,
) -> Result<(), watch::error::RecvError> {
    tokio::time::timeout(QUIET_INTERVAL, newest.changed()).await.unwrap_or(Ok(()))
}

impl fmt::Debug for FeedLog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ring = self.ring.lock();
        let mut out = f.debug_struct("FeedLog");
        out.field("entries", &ring.entries.len()).field("newest", &ring.newest()).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::NodeId;
    use crate::state::State;

    fn at(term: u64, index: u64) -> Position {
        Position { term, leader: NodeId(1), index }
    }

    fn filled(range: std::ops::RangeInclusive<u64>) -> Ring {
        let mut ring = Ring::default();
        for index in range.clone() {
            ring.push(at(1, index), Bytes::from(vec![0; 10]), 1);
        }
        publish(&mut ring, at(1, *range.end()));
        ring
    }

    fn publish(ring: &mut Ring, newest: Position) {
        ring.state = Some((newest, Arc::new(State::default().directory().into())));
    }

    fn count(next: Next) -> (u64, usize) {
        match next {
            Next::Entries { to, entries } => (to.index, entries.len()),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn a_follower_gets_what_it_lacks_and_waits_when_it_has_all() {
        let ring = filled(5..=20);
        assert_eq!(count(ring.next(10, 1)), (20, 10));
        assert_eq!(ring.next(20, 1), Next::Wait);
        assert_eq!(ring.next(25, 1), Next::Wait);
        assert_eq!(count(ring.next(4, 1)), (20, 16));
        assert_eq!(ring.next(3, 1), Next::Snapshot);
        assert_eq!(Ring::default().next(0, 1), Next::Wait);
    }

    #[test]
    fn entries_that_readers_have_not_seen_are_not_sent() {
        let mut ring = filled(1..=10);
        ring.push(at(1, 11), Bytes::new(), 1);
        assert_eq!(ring.next(10, 1), Next::Wait);
        assert_eq!(count(ring.next(8, 1)), (10, 2));
        publish(&mut ring, at(1, 11));
        assert_eq!(count(ring.next(10, 1)), (11, 1));
    }

    #[test]
    fn the_ring_is_bounded_and_a_follower_behind_it_gets_a_snapshot() {
        let last = ENTRIES_MAX as u64 + 100;
        let ring = filled(1..=last);
        assert_eq!(ring.entries.len(), ENTRIES_MAX);
        assert_eq!(ring.next(99, 1), Next::Snapshot);
        assert_eq!(count(ring.next(100, 1)), (100 + BATCH_ENTRIES as u64, BATCH_ENTRIES));
        let mut ring = Ring::default();
        for index in 1..=100 {
            ring.push(at(1, index), Bytes::from(vec![0; BYTES_MAX / 10]), 1);
        }
        publish(&mut ring, at(1, 100));
        assert!(ring.bytes <= BYTES_MAX && ring.entries.len() <= 10);
        // An entry larger than a batch is sent alone.
        assert_eq!(count(ring.next(95, 1)), (96, 1));
    }

    #[test]
    fn resuming_checks_that_the_logs_match() {
        let mut ring = filled(5..=20);
        assert_eq!(ring.resume(at(1, 12)), Resume::Continue);
        assert_eq!(ring.resume(at(1, 20)), Resume::Continue);
        assert_eq!(ring.resume(at(1, 21)), Resume::Behind);
        assert_eq!(ring.resume(at(2, 12)), Resume::Diverged);
        assert_eq!(ring.resume(at(1, 3)), Resume::Snapshot);
        ring.begin(Some(at(1, 20)));
        assert_eq!(ring.resume(at(1, 20)), Resume::Continue);
        assert_eq!(ring.resume(at(1, 19)), Resume::Snapshot);
        assert_eq!(Ring::default().resume(at(1, 1)), Resume::Behind);
    }

    #[test]
    fn an_older_follower_gets_a_snapshot_instead_of_an_unknown_command() {
        let mut ring = filled(1..=10);
        ring.push(at(1, 11), Bytes::new(), 2);
        ring.push(at(1, 12), Bytes::new(), 1);
        publish(&mut ring, at(1, 12));
        assert_eq!(ring.next(8, 1), Next::Snapshot);
        assert_eq!(count(ring.next(8, 2)), (12, 4));
        assert_eq!(count(ring.next(11, 1)), (12, 1));
    }

    #[test]
    fn a_gap_in_the_log_never_reaches_followers() {
        let mut ring = filled(1..=10);
        ring.push(at(1, 12), Bytes::new(), 1);
        publish(&mut ring, at(1, 12));
        assert_eq!(ring.next(10, 1), Next::Snapshot);
        assert_eq!(count(ring.next(11, 1)), (12, 1));
    }
}
