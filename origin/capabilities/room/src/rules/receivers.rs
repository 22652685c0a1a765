//! How far each receiver of `lot.closed` has got in each room's log.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::entry::Head;

/// The part of a log that has the closings which a receiver lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Unreported {
    pub(crate) from: Head,
    pub(crate) until: Head,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Receiver {
    /// The origins whose configuration has it.
    pub(crate) origins: BTreeSet<u64>,
    /// By room.
    pub(crate) unreported: BTreeMap<String, Unreported>,
}

/// By id.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Receivers(BTreeMap<String, Receiver>);

impl Receivers {
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&String, &Receiver)> {
        self.0.iter()
    }

    /// The ids that an origin has registered.
    pub(crate) fn of(&self, origin: u64) -> BTreeSet<String> {
        let own = self.0.iter().filter(|(_, receiver)| receiver.origins.contains(&origin));
        own.map(|(id, _)| id.clone()).collect()
    }

    /// Whether a receiver of one of `members` lacks a closing of this room.
    pub(crate) fn await_news_of(&self, room: &str, members: &BTreeSet<u64>) -> bool {
        let mut served = self.0.values().filter(|receiver| !receiver.origins.is_disjoint(members));
        served.any(|receiver| receiver.unreported.contains_key(room))
    }

    /// Replaces an origin's receivers. A new one inherits what waits for those that it replaces, as
    /// when a wrong URL is corrected. One that no origin has any more is forgotten.
    pub(super) fn register(
        &mut self,
        origin: u64,
        ids: &BTreeSet<String>,
        members: &BTreeSet<u64>,
    ) {
        let mut inherited = BTreeMap::new();
        for (id, receiver) in &mut self.0 {
            let was_own = receiver.origins.contains(&origin);
            receiver.origins.retain(|known| *known != origin && members.contains(known));
            if !ids.contains(id) && (was_own || receiver.origins.is_empty()) {
                inherited.extend(receiver.unreported.clone());
            }
        }
        for id in ids {
            let new = || Receiver { origins: BTreeSet::new(), unreported: inherited.clone() };
            self.0.entry(id.clone()).or_insert_with(new).origins.insert(origin);
        }
        self.0.retain(|_, receiver| !receiver.origins.is_empty());
    }

    pub(super) fn add(&mut self, room: &str, closing: Unreported) {
        for receiver in self.0.values_mut() {
            receiver.unreported.entry(room.to_owned()).or_insert(closing).until = closing.until;
        }
    }

    pub(super) fn advance(&mut self, id: &str, room: &str, reported: Head) {
        let Some(Receiver { unreported, .. }) = self.0.get_mut(id) else { return };
        match unreported.get_mut(room) {
            Some(rest) if rest.until == reported => drop(unreported.remove(room)),
            Some(rest) if (rest.from.seq..rest.until.seq).contains(&reported.seq) => {
                rest.from = reported;
            }
            _ => {}
        }
    }

    pub(super) fn forget(&mut self, room: &str) {
        for receiver in self.0.values_mut() {
            receiver.unreported.remove(room);
        }
    }
}
