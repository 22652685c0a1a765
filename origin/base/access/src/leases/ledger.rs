//! The leader's leases. No step looks at more than a holder's nodes, however many sessions it has.

use std::collections::BTreeMap;
use std::time::Instant;

use super::{Batch, BatchAnswer, LIFETIME, Lease, LeaseAnswer, LeaseUpdate, Outcome, Run, Step};

/// Leases that one sweep removes at most: a few milliseconds.
const SWEEP_MAX: usize = 2_000;

/// A holder, and one of its sessions.
type Key = (u64, u64);
/// A holder, a client, and whether the session is replaceable.
type ClientKey = (u64, u64, bool);

struct Session {
    client: u64,
    is_replaceable: bool,
    /// Rises with each new session.
    order: u64,
    /// The node that reported it last, and at which it counts.
    node: u64,
    /// An HLS player may send its requests to several nodes.
    other_nodes: Vec<u64>,
}

/// How long a node's report of a lease holds.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Term {
    /// While this is the node's record.
    Record(u64),
    /// The node renews it.
    Until(Instant),
}

struct Node {
    /// `None` for a node that renews, or whose leases are being removed.
    run: Option<Run>,
    record: u64,
    is_complete: bool,
    heard: Instant,
    leases: BTreeMap<Key, Term>,
    replaced: Vec<u64>,
}

/// Bounded by the nodes' limits on sessions and players. The maps are trees, which never pause to grow.
pub(super) struct Ledger {
    sessions: BTreeMap<Key, Session>,
    /// Each client's sessions, by their order.
    by_client: BTreeMap<(ClientKey, u64), u64>,
    /// How many sessions a holder has at a node.
    counts: BTreeMap<(u64, u64), u32>,
    nodes: BTreeMap<u64, Node>,
    last_order: u64,
    last_record: u64,
}

/// Who makes a step.
struct Caller<'a> {
    node: u64,
    term: Term,
    /// Sessions at other nodes count only while those serve, so that their viewers can move.
    is_serving: &'a dyn Fn(u64) -> bool,
}

impl Ledger {
    /// `seed` is random, so that no two leaders give their records the same number.
    pub(super) fn new(seed: u64) -> Self {
        let (sessions, by_client, counts, nodes) = Default::default();
        Self { sessions, by_client, counts, nodes, last_order: 0, last_record: seed }
    }

    pub(super) fn apply(
        &mut self,
        node: u64,
        update: &LeaseUpdate,
        is_serving: &dyn Fn(u64) -> bool,
        now: Instant,
    ) -> LeaseAnswer {
        let new = || Node {
            run: None,
            record: 0,
            is_complete: false,
            heard: now,
            leases: BTreeMap::new(),
            replaced: Vec::new(),
        };
        self.nodes.entry(node).or_insert_with(new).heard = now;
        match &update.batch {
            Some(batch) => LeaseAnswer::Batch(self.apply_batch(node, batch, is_serving)),
            None => {
                let caller = Caller { node, term: Term::Until(now + LIFETIME), is_serving };
                LeaseAnswer::Sessions(self.apply_renewals(&caller, update))
            }
        }
    }

    fn apply_batch(
        &mut self,
        node: u64,
        batch: &Batch,
        is_serving: &dyn Fn(u64) -> bool,
    ) -> Option<BatchAnswer> {
        let known = self.nodes.get_mut(&node)?;
        let is_later = |run: Run| run.process == batch.run.process && run.number > batch.run.number;
        if known.run.is_some_and(is_later) {
            return None;
        }
        if known.run != Some(batch.run) {
            self.last_record = self.last_record.wrapping_add(1);
            known.record = self.last_record;
            known.run = Some(batch.run);
            known.is_complete = false;
        }
        let record = known.record;
        let completes = batch.is_complete && !known.is_complete;
        known.is_complete |= completes;
        let caller = Caller { node, term: Term::Record(record), is_serving };
        if completes {
            self.end_where(node, usize::MAX, |term| term != caller.term);
        }
        let steps = batch.steps.iter();
        let outcomes = steps.map(|(step, lease)| self.step(&caller, *step, lease)).collect();
        let replaced = std::mem::take(&mut self.nodes.get_mut(&node)?.replaced);
        Some(BatchAnswer { record, outcomes, replaced })
    }

    /// Applies the update of a node that sends no batches.
    fn apply_renewals(&mut self, caller: &Caller, update: &LeaseUpdate) -> Vec<u64> {
        if let Some(node) = self.nodes.get_mut(&caller.node) {
            node.run = None;
        }
        let lists = [
            (Step::End, &update.release[..]),
            (Step::Keep, &update.renew[..]),
            (Step::Start, update.acquire.as_slice()),
            (Step::Probe, update.probe.as_slice()),
            (Step::Find, update.find.as_slice()),
        ];
        let mut sessions = Vec::new();
        for (step, leases) in lists {
            for lease in leases {
                match self.step(caller, step, lease) {
                    Outcome::Done => {}
                    Outcome::Refused => sessions.push(lease.session),
                    Outcome::Found(session) => sessions.push(session),
                }
            }
        }
        sessions
    }

    fn step(&mut self, caller: &Caller, step: Step, lease: &Lease) -> Outcome {
        let key = (lease.holder, lease.session);
        let is_granted = match step {
            Step::End => {
                self.end(caller.node, key);
                true
            }
            Step::Find => return self.find(lease).map_or(Outcome::Done, Outcome::Found),
            Step::Probe => self.find(lease).is_some() || self.has_room(caller, lease),
            Step::Start | Step::Keep => {
                let fits = self.sessions.contains_key(&key)
                    || self.has_room(caller, lease)
                    || step == Step::Start && self.replace_player(lease);
                if fits {
                    self.hold(caller, lease);
                }
                fits
            }
        };
        if is_granted { Outcome::Done } else { Outcome::Refused }
    }

    fn has_room(&self, caller: &Caller, lease: &Lease) -> bool {
        let counts = self.counts.range((lease.holder, 0)..=(lease.holder, u64::MAX));
        let total: u32 = counts.clone().map(|(_, count)| count).sum();
        let is_counted = |node| node == caller.node || (caller.is_serving)(node);
        let counted = counts.filter(|((_, node), _)| is_counted(*node));
        total < lease.max || counted.map(|(_, count)| count).sum::<u32>() < lease.max
    }

    /// The order and id of the newest such session at the lease's address.
    fn newest(&self, lease: &Lease, is_replaceable: bool) -> Option<(u64, u64)> {
        let client = (lease.holder, lease.client, is_replaceable);
        let ((_, order), session) =
            self.by_client.range((client, 0)..=(client, u64::MAX)).next_back()?;
        Some((*order, *session))
    }

    fn find(&self, lease: &Lease) -> Option<u64> {
        let newest = self.newest(lease, true).max(self.newest(lease, false));
        newest.map(|(_, session)| session)
    }

    /// Frees the slot of the address's newest player, which most likely is the page that was reloaded.
    fn replace_player(&mut self, lease: &Lease) -> bool {
        let Some((_, id)) = self.newest(lease, true) else { return false };
        let key = (lease.holder, id);
        let Some(session) = self.remove(key) else { return false };
        for holder in session.other_nodes.into_iter().chain([session.node]) {
            let Some(node) = self.nodes.get_mut(&holder) else { continue };
            node.leases.remove(&key);
            // The others learn it from their next renewal.
            if node.run.is_some() {
                node.replaced.push(id);
            }
        }
        true
    }

    fn hold(&mut self, caller: &Caller, lease: &Lease) {
        let key = (lease.holder, lease.session);
        let mut session = self.remove(key).unwrap_or_else(|| {
            self.last_order += 1;
            Session {
                client: lease.client,
                is_replaceable: true,
                order: self.last_order,
                node: caller.node,
                other_nodes: Vec::new(),
            }
        });
        // A second view does not make its player's session replaceable.
        session.is_replaceable &= lease.is_replaceable;
        if session.node != caller.node {
            session.other_nodes.retain(|node| *node != caller.node);
            session.other_nodes.push(session.node);
            session.node = caller.node;
        }
        self.insert(key, session);
        if let Some(node) = self.nodes.get_mut(&caller.node) {
            node.leases.insert(key, caller.term);
        }
    }

    /// The session goes on while another node has it.
    fn end(&mut self, node: u64, key: Key) {
        let ended = self.nodes.get_mut(&node).and_then(|node| node.leases.remove(&key));
        let Some(mut session) = ended.and_then(|_| self.remove(key)) else { return };
        session.other_nodes.retain(|other| *other != node);
        if session.node == node {
            let Some(other) = session.other_nodes.pop() else { return };
            session.node = other;
        }
        self.insert(key, session);
    }

    /// Ends up to `limit` of a node's leases, and returns how many.
    fn end_where(&mut self, node: u64, limit: usize, is_void: impl Fn(Term) -> bool) -> usize {
        let leases = self.nodes.get(&node).into_iter().flat_map(|node| &node.leases);
        let void = leases.filter(|(_, term)| is_void(**term)).take(limit);
        let keys: Vec<Key> = void.map(|(key, _)| *key).collect();
        for key in &keys {
            self.end(node, *key);
        }
        keys.len()
    }

    fn insert(&mut self, key: Key, session: Session) {
        let (holder, id) = key;
        let client = (holder, session.client, session.is_replaceable);
        self.by_client.insert((client, session.order), id);
        *self.counts.entry((holder, session.node)).or_default() += 1;
        self.sessions.insert(key, session);
    }

    fn remove(&mut self, key: Key) -> Option<Session> {
        let (holder, session) = (key.0, self.sessions.remove(&key)?);
        let client = (holder, session.client, session.is_replaceable);
        self.by_client.remove(&(client, session.order));
        let count = self.counts.remove(&(holder, session.node)).unwrap_or(0);
        if count > 1 {
            self.counts.insert((holder, session.node), count - 1);
        }
        Some(session)
    }

    /// Removes some of the leases that have run out. Returns whether more may have.
    pub(super) fn sweep(&mut self, now: Instant) -> bool {
        let mut lapsing = Vec::new();
        for (id, node) in &mut self.nodes {
            if now >= node.heard + LIFETIME {
                node.run = None;
            }
            if node.run.is_none() {
                lapsing.push(*id);
            }
        }
        let has_run_out = |term| !matches!(term, Term::Until(until) if until > now);
        let mut left = SWEEP_MAX;
        for node in lapsing {
            left -= self.end_where(node, left, has_run_out);
        }
        self.nodes.retain(|_, node| node.run.is_some() || !node.leases.is_empty());
        left == 0
    }

    #[cfg(test)]
    pub(super) fn sessions(&self) -> Vec<u64> {
        let counted: u32 = self.counts.values().sum();
        assert_eq!(
            (counted as usize, self.by_client.len()),
            (self.sessions.len(), counted as usize)
        );
        self.sessions.keys().map(|(_, session)| *session).collect()
    }
}
