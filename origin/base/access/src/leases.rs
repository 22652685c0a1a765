//! Counts sessions across the cluster, for `max_sessions`.
//!
//! The leader keeps a lease for each counted session in memory, and nodes renew them. A new leader
//! learns the leases from the next renewals.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};

pub(crate) const RENEW_INTERVAL: Duration = Duration::from_secs(2);
/// Survives two lost renewals.
pub(crate) const LIFETIME: Duration = Duration::from_secs(7);

/// A session that counts towards its holder's limit.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Lease {
    pub(crate) holder: u64,
    pub(crate) max: u32,
    pub(crate) session: u64,
    /// A hash of the client's address.
    pub(crate) client: u64,
    /// An HLS player, whose leaving nobody reports. A new session from its address replaces it, so
    /// that reloading a page works.
    pub(crate) is_replaceable: bool,
}

/// A node's changes to its leases.
#[derive(Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct LeaseUpdate {
    pub(crate) release: Vec<Lease>,
    pub(crate) renew: Vec<Lease>,
    pub(crate) acquire: Option<Lease>,
    /// Takes nothing. Refused if other addresses have all of its holder's slots.
    pub(crate) probe: Option<Lease>,
    /// Takes nothing. The answer is the session that its address has of its holder, if there is one.
    pub(crate) find: Option<Lease>,
}

struct Held {
    lease: Lease,
    node: u64,
    until: Instant,
}

/// The leader's leases, by holder. Bounded by the nodes' session limits.
#[derive(Default)]
pub(crate) struct Leases {
    held: HashMap<u64, Vec<Held>>,
}

impl Leases {
    /// Applies the update of `node`, and returns the sessions that exceed their limit. Sessions on
    /// nodes that are not serving do not count, so that their viewers can move.
    pub(crate) fn update(
        &mut self,
        node: u64,
        update: &LeaseUpdate,
        is_serving: impl Fn(u64) -> bool,
        now: Instant,
    ) -> Vec<u64> {
        if let Some(wanted) = update.find {
            let mut held = self.held.get(&wanted.holder).into_iter().flatten();
            let own = held.rfind(|held| held.until > now && held.lease.client == wanted.client);
            return own.map(|held| held.lease.session).into_iter().collect();
        }
        for lease in &update.release {
            if let Some(held) = self.held.get_mut(&lease.holder) {
                held.retain(|it| it.lease.session != lease.session);
            }
        }
        let renewals = update.renew.iter().map(|lease| (lease, false));
        let wanted = renewals.chain(update.acquire.iter().map(|lease| (lease, true)));
        let mut refused = Vec::new();
        for (lease, is_new) in wanted {
            let held = self.held.entry(lease.holder).or_default();
            held.retain(|it| it.until > now);
            let own = held.iter().position(|it| it.lease.session == lease.session);
            let counted = held.iter().filter(|it| it.node == node || is_serving(it.node)).count();
            let has_room = counted < lease.max as usize;
            let gives_way = |it: &Held| it.lease.is_replaceable && it.lease.client == lease.client;
            // A second view does not make its player's session replaceable.
            let is_replaceable =
                lease.is_replaceable && own.is_none_or(|index| held[index].lease.is_replaceable);
            match own.or_else(|| held.iter().position(gives_way).filter(|_| is_new && !has_room)) {
                Some(index) => drop(held.remove(index)),
                None if has_room => {}
                None => {
                    refused.push(lease.session);
                    continue;
                }
            }
            held.push(Held {
                lease: Lease { is_replaceable, ..*lease },
                node,
                until: now + LIFETIME,
            });
        }
        if let Some(probe) = update.probe {
            let held = self.held.get(&probe.holder).into_iter().flatten();
            let counted =
                held.filter(|it| it.until > now && (it.node == node || is_serving(it.node)));
            let is_own = counted.clone().any(|it| it.lease.client == probe.client);
            if !is_own && counted.count() >= probe.max as usize {
                refused.push(probe.session);
            }
        }
        refused
    }

    /// Forgets holders without a valid lease.
    pub(crate) fn sweep(&mut self, now: Instant) {
        self.held.retain(|_, held| held.iter().any(|it| it.until > now));
    }
}

#[cfg(test)]
#[allow(clippy::disallowed_methods, reason = "tests read the clock")]
mod tests {
    use super::*;

    fn lease(session: u64, client: u64, is_replaceable: bool) -> Lease {
        Lease { holder: 7, max: 1, session, client, is_replaceable }
    }

    fn acquire(lease: Lease) -> LeaseUpdate {
        LeaseUpdate { acquire: Some(lease), ..LeaseUpdate::default() }
    }

    #[test]
    fn a_slot_is_free_after_release_expiry_or_the_death_of_its_node() {
        let now = Instant::now();
        let (first, second) = (lease(1, 1, false), acquire(lease(2, 1, false)));
        let taken = || {
            let mut leases = Leases::default();
            assert!(leases.update(1, &acquire(first), |_| true, now).is_empty());
            assert_eq!(leases.update(2, &second, |_| true, now), [2]);
            leases
        };
        assert!(taken().update(2, &second, |_| true, now + LIFETIME).is_empty());
        assert!(taken().update(2, &second, |node| node != 1, now).is_empty());
        let mut leases = taken();
        leases.update(
            1,
            &LeaseUpdate { release: vec![first], ..LeaseUpdate::default() },
            |_| true,
            now,
        );
        assert!(leases.update(2, &second, |_| true, now).is_empty());
        leases.sweep(now + LIFETIME);
        assert!(leases.held.is_empty());
    }

    #[test]
    fn a_probe_takes_nothing_and_fails_only_while_others_have_all_slots() {
        let (mut leases, now) = (Leases::default(), Instant::now());
        let probe =
            |client| LeaseUpdate { probe: Some(lease(9, client, true)), ..LeaseUpdate::default() };
        assert!(leases.update(1, &probe(2), |_| true, now).is_empty());
        assert!(leases.update(1, &acquire(lease(1, 1, true)), |_| true, now).is_empty());
        assert!(leases.update(2, &probe(1), |_| true, now).is_empty());
        assert_eq!(leases.update(2, &probe(2), |_| true, now), [9]);
        assert!(leases.update(2, &probe(2), |node| node != 1, now).is_empty());
        assert!(leases.update(2, &probe(2), |_| true, now + LIFETIME).is_empty());
    }

    #[test]
    fn a_reloaded_player_replaces_its_own_session_but_not_a_friends() {
        let (mut leases, now) = (Leases::default(), Instant::now());
        let mut update = |update| leases.update(1, &update, |_| true, now);
        assert!(update(acquire(lease(1, 1, true))).is_empty());
        assert_eq!(update(acquire(lease(2, 2, true))), [2]);
        assert!(update(acquire(lease(3, 1, true))).is_empty());
        let renew = vec![lease(1, 1, true), lease(3, 1, true)];
        assert_eq!(update(LeaseUpdate { renew, ..LeaseUpdate::default() }), [1]);
    }
}
