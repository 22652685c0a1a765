//! What the leader's notes have said about when bids got through.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::Note;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Clock {
    /// The latest time at which bids are known to have got through.
    pub(super) confirmed: u64,
    /// A batch after this time follows an outage.
    trusted_until: u64,
    /// Rooms that take no bids. Their lots that can be extended stay open.
    pub(super) held: BTreeSet<String>,
}

/// The outages that a batch ends.
#[derive(Default)]
pub(super) struct Outages {
    is_everywhere: bool,
    /// Rooms that were held until now.
    released: BTreeSet<String>,
}

impl Outages {
    pub(super) fn concern(&self, room: &str) -> bool {
        self.is_everywhere || self.released.contains(room)
    }
}

impl Clock {
    pub(super) fn holds(&self, room: &str) -> bool {
        self.held.contains(room)
    }

    pub(super) fn trust_until(&mut self, time: u64) {
        self.trusted_until = self.trusted_until.max(time);
    }

    /// Forgets what was said of later times. The next batch counts as the end of an outage.
    pub(super) fn set_back(&mut self, time: u64) {
        self.confirmed = self.confirmed.min(time);
        self.trusted_until = 0;
    }

    /// Takes the notes of a batch with this `time`. `was_set_back` says that earlier batches may have
    /// had later times.
    pub(super) fn take(&mut self, notes: &[Note], time: u64, was_set_back: bool) -> Outages {
        let mut outages = Outages::default();
        for note in notes {
            match note {
                Note::Confirmed { at, .. } if was_set_back && *at > time => {}
                Note::Confirmed { at, until } => {
                    self.confirmed = self.confirmed.max(time.min(*at));
                    self.trust_until(*until);
                }
                Note::Interrupted => outages.is_everywhere = true,
                Note::Blocked(rooms) => {
                    outages.released.extend(self.held.difference(rooms).cloned());
                    self.held.clone_from(rooms);
                }
                _ => {}
            }
        }
        outages.is_everywhere |= time > self.trusted_until;
        outages
    }
}
