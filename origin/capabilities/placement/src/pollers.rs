//! Tells a DASH player that polls its manifest from one that starts, since both ask for the same address.
//!
//! Nodes' manifests differ, so a player must stay where it began: here, or at the node that it was sent
//! to. Players with one address and one program count as one.

use std::collections::HashMap;
use std::time::{Duration, Instant};

/// A player is remembered for this long after its last request, or for up to twice as long.
const MEMORY: Duration = Duration::from_secs(15);
/// A few megabytes. Further players count as new.
const PLAYERS_MAX: usize = 200_000;

/// Where a player began.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Began {
    Here,
    At(u64),
}

pub(crate) struct Pollers {
    /// By a hash of the request.
    recent: HashMap<u64, Began>,
    earlier: HashMap<u64, Began>,
    rotated: Instant,
}

impl Pollers {
    pub(crate) fn new(now: Instant) -> Self {
        Self { recent: HashMap::new(), earlier: HashMap::new(), rotated: now }
    }

    /// Where a player began, unless it is new.
    pub(crate) fn find(&mut self, player: u64, now: Instant) -> Option<Began> {
        self.forget(now);
        self.recent.get(&player).or_else(|| self.earlier.get(&player)).copied()
    }

    pub(crate) fn note(&mut self, player: u64, began: Began, now: Instant) {
        self.forget(now);
        if self.recent.len() < PLAYERS_MAX || self.recent.contains_key(&player) {
            self.recent.insert(player, began);
        }
    }

    fn forget(&mut self, now: Instant) {
        let age = now.saturating_duration_since(self.rotated);
        if age < MEMORY {
            return;
        }
        self.earlier = std::mem::take(&mut self.recent);
        if age >= 2 * MEMORY {
            self.earlier = HashMap::new();
        }
        self.rotated = now;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[allow(clippy::disallowed_methods, reason = "only differences count")]
    fn a_player_is_known_while_it_polls_and_the_table_is_bounded() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut pollers = Pollers::new(start);
        pollers.note(1, Began::Here, at(14));
        pollers.note(2, Began::At(7), at(14));
        assert_eq!(pollers.find(1, at(28)), Some(Began::Here));
        pollers.note(2, Began::At(7), at(28));
        assert_eq!([1, 2].map(|it| pollers.find(it, at(43))), [None, Some(Began::At(7))]);
        (0..=PLAYERS_MAX as u64).for_each(|it| pollers.note(it + 10, Began::Here, at(44)));
        assert_eq!(pollers.recent.len(), PLAYERS_MAX);
        assert_eq!(pollers.find(10, at(80)), None);
    }
}
