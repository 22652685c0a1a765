//! Which rooms need attention when, so that a batch does not visit the quiet ones.

use std::collections::{BTreeMap, BTreeSet};

/// An index of the replicated state, and no part of it.
#[derive(Clone, Debug, Default)]
pub(super) struct Schedule {
    pub(super) is_built: bool,
    by_room: BTreeMap<String, u64>,
    by_time: BTreeSet<(u64, String)>,
}

impl PartialEq for Schedule {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for Schedule {}

impl Schedule {
    pub(super) fn set(&mut self, room: &str, time: Option<u64>) {
        if let Some((room, earlier)) = self.by_room.remove_entry(room) {
            self.by_time.remove(&(earlier, room));
        }
        if let Some(time) = time {
            self.by_room.insert(room.to_owned(), time);
            self.by_time.insert((time, room.to_owned()));
        }
    }

    /// The rooms with their times, earliest first.
    pub(super) fn iter(&self) -> impl Iterator<Item = (u64, &String)> {
        self.by_time.iter().map(|(time, room)| (*time, room))
    }
}
