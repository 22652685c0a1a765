//! The reading end of a track.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use tokio::sync::watch;

use super::group::{FrameSlot, Group};
use super::track::TrackShared;
use crate::event::Events;
use crate::frame::Frame;
use crate::id::GroupSeq;

/// Where a cursor starts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Start {
    /// At the first frame of the newest independent group: instant start for a viewer.
    Newest,
    /// At the oldest group in the window.
    Oldest,
    /// At the next group to begin.
    Next,
    /// At a frame of a group, or at the oldest group if that one has left the window.
    At(GroupSeq, u32),
}

/// A reference to a frame in a group.
#[derive(Clone, Debug)]
pub struct FrameRef {
    /// The group.
    pub group: Arc<Group>,
    /// The frame's index in the group.
    pub index: u32,
}

impl FrameRef {
    /// The frame with its derived value. Always `Some` for a reference returned by a cursor.
    #[must_use]
    pub fn slot(&self) -> Option<&FrameSlot> {
        self.group.slot(self.index)
    }

    /// The frame.
    #[must_use]
    pub fn frame(&self) -> Option<&Frame> {
        self.group.frame(self.index)
    }

    /// The frame's events.
    #[doc(hidden)]
    #[must_use]
    pub fn events(&self) -> Events {
        self.slot().map(FrameSlot::events).cloned().unwrap_or_default()
    }
}

/// What a cursor yields.
#[derive(Clone, Debug)]
pub enum Item {
    /// A group begins. `skipped` counts groups that left the window before they were read.
    Group {
        /// The group.
        group: Arc<Group>,
        /// Groups missed since the last item.
        skipped: u64,
    },
    /// The next frame.
    Frame(FrameRef),
    /// The group has ended.
    GroupEnd(Arc<Group>),
    /// The track has ended.
    End,
}

/// A reader's position in a track.
pub struct Cursor {
    shared: Arc<TrackShared>,
    changes: watch::Receiver<bool>,
    position: Position,
    /// See [`Self::passive`].
    usage: Option<Arc<()>>,
}

enum Position {
    /// No group has been read yet.
    Before(Start),
    /// In a group, with the index of the next frame.
    In(Arc<Group>, u32),
    /// Past this group.
    After(GroupSeq),
    Ended,
}

impl Cursor {
    pub(crate) fn new(shared: Arc<TrackShared>, start: Start) -> Self {
        let changes = shared.changes.subscribe();
        let position = match start {
            Start::Next => match shared.window.load().last() {
                Some(newest) if !newest.is_hollow() => Position::After(newest.seq()),
                _ => Position::Before(Start::Oldest),
            },
            other => Position::Before(other),
        };
        Self { usage: Some(Arc::clone(&shared.users)), shared, changes, position }
    }

    /// The same cursor, which does not keep its broadcast from becoming dormant.
    #[must_use]
    pub fn passive(mut self) -> Self {
        self.usage.take();
        self
    }

    /// Returns the next item without waiting.
    pub fn try_next(&mut self) -> Option<Item> {
        // Mark the version as seen before reading, so that any later change wakes this cursor.
        let finished = *self.changes.borrow_and_update();
        match &mut self.position {
            Position::In(group, index) => {
                // Read the end before the length: frames may be appended in between.
                let final_len = group.final_len();
                if *index < final_len.unwrap_or_else(|| group.len()) {
                    let item = FrameRef { group: Arc::clone(group), index: *index };
                    *index += 1;
                    return Some(Item::Frame(item));
                }
                if final_len.is_some_and(|len| *index >= len) {
                    let group = Arc::clone(group);
                    self.position = Position::After(group.seq());
                    return Some(Item::GroupEnd(group));
                }
                None
            }
            Position::Ended => Some(Item::End),
            Position::Before(_) | Position::After(_) => match self.find_group() {
                Some((group, index, skipped)) => {
                    self.position = Position::In(Arc::clone(&group), index);
                    if skipped > 0 {
                        self.shared.groups_skipped.fetch_add(skipped, Ordering::Relaxed);
                    }
                    Some(Item::Group { group, skipped })
                }
                None if finished => {
                    self.position = Position::Ended;
                    Some(Item::End)
                }
                None => None,
            },
        }
    }

    fn find_group(&self) -> Option<(Arc<Group>, u32, u64)> {
        let window = self.shared.window.load();
        let window = window.rsplit(|group| group.is_hollow()).next()?;
        match self.position {
            Position::Before(Start::Newest) => {
                let independent = window.iter().rev().find(|group| group.header().independent);
                independent.or(window.last()).map(|group| (Arc::clone(group), 0, 0))
            }
            Position::Before(Start::At(seq, index)) => {
                let at = window.partition_point(|group| group.seq() < seq);
                let group = window.get(at)?;
                Some((Arc::clone(group), if group.seq() == seq { index } else { 0 }, 0))
            }
            Position::Before(_) => window.first().map(|group| (Arc::clone(group), 0, 0)),
            Position::After(seq) => {
                let at = window.partition_point(|group| group.seq() <= seq);
                let group = window.get(at)?;
                // The owner may skip group numbers. A gap counts as skipped only if the window no
                // longer reaches back to the previous group.
                let skipped = if at == 0 { group.seq().0 - seq.0 - 1 } else { 0 };
                Some((Arc::clone(group), 0, skipped))
            }
            Position::In(..) | Position::Ended => None,
        }
    }

    /// Waits for the next item. Cancel-safe. Keeps returning [`Item::End`] after the end.
    pub async fn next(&mut self) -> Item {
        loop {
            if let Some(item) = self.try_next() {
                return item;
            }
            // Cannot fail: `shared` keeps the sender alive.
            let _ = self.changes.changed().await;
        }
    }

    /// Waits until [`Self::try_next`] may have something new.
    pub async fn changed(&mut self) {
        let _ = self.changes.changed().await;
    }

    /// Jumps to the newest independent group if it is newer than the current one, so that a slow
    /// viewer catches up. Returns whether the cursor moved.
    pub fn skip_to_newest(&mut self) -> bool {
        let here = match &self.position {
            Position::In(group, _) => Some(group.seq()),
            Position::After(seq) => Some(*seq),
            Position::Before(_) | Position::Ended => None,
        };
        let window = self.shared.window.load();
        let newest = window.iter().rev().find(|group| group.header().independent);
        match (here, newest) {
            (Some(here), Some(newest)) if newest.seq() > here => {
                self.position = Position::Before(Start::At(newest.seq(), 0));
                true
            }
            _ => false,
        }
    }
}

impl std::fmt::Debug for Cursor {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Cursor").field("track", &self.shared.name).finish_non_exhaustive()
    }
}
