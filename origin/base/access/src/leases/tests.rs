//! The ledger and the reporter, with a fake clock and no tasks.
#![allow(clippy::disallowed_methods, reason = "tests read the clock")]

use std::collections::BTreeMap;
use std::time::Instant;

use super::ledger::Ledger;
use super::reporter::{Reply, Reporter, Sent};
use super::*;

fn lease(session: u64, client: u64, is_replaceable: bool) -> Lease {
    Lease { holder: 7, max: 1, session, client, is_replaceable }
}

struct Leader {
    ledger: Ledger,
    now: Instant,
    down: Option<u64>,
}

impl Leader {
    fn new(seed: u64) -> Self {
        Self { ledger: Ledger::new(seed), now: Instant::now(), down: None }
    }

    fn apply(&mut self, node: u64, update: &LeaseUpdate) -> LeaseAnswer {
        let down = self.down;
        self.ledger.apply(node, update, &|node| Some(node) != down, self.now)
    }

    fn batch(&mut self, node: u64, batch: Batch) -> Option<BatchAnswer> {
        match self.apply(node, &LeaseUpdate { batch: Some(batch), ..LeaseUpdate::default() }) {
            LeaseAnswer::Batch(answer) => answer,
            other => panic!("{other:?}"),
        }
    }

    fn answer(&mut self, node: u64, steps: &[(Step, Lease)]) -> BatchAnswer {
        let run = Run { process: node, number: 0 };
        self.batch(node, Batch { run, steps: steps.to_vec(), is_complete: true }).unwrap()
    }

    fn step(&mut self, node: u64, step: Step, lease: Lease) -> Outcome {
        self.answer(node, &[(step, lease)]).outcomes[0]
    }

    fn pass(&mut self, time: Duration) {
        self.now += time;
        while self.ledger.sweep(self.now) {}
    }
}

#[test]
fn a_slot_is_free_after_its_end_or_when_its_node_is_silent_or_down() {
    let (first, second) = (lease(1, 1, false), lease(2, 1, false));
    let frees: [fn(&mut Leader); 3] = [
        |leader| assert_eq!(leader.step(1, Step::End, lease(1, 1, false)), Outcome::Done),
        |leader| leader.pass(LIFETIME),
        |leader| leader.down = Some(1),
    ];
    for free in frees {
        let mut leader = Leader::new(0);
        assert_eq!(leader.step(1, Step::Start, first), Outcome::Done);
        assert_eq!(leader.step(2, Step::Start, second), Outcome::Refused);
        free(&mut leader);
        assert_eq!(leader.step(2, Step::Start, second), Outcome::Done);
    }
}

#[test]
fn a_lease_lives_as_long_as_its_node_is_heard() {
    let mut leader = Leader::new(0);
    let record = leader.answer(1, &[(Step::Start, lease(1, 1, false))]).record;
    for _ in 0..10 {
        leader.pass(LIFETIME / 2);
        assert_eq!(leader.answer(1, &[]).record, record);
    }
    assert_eq!(leader.ledger.sessions(), [1]);
    leader.pass(LIFETIME);
    assert_eq!(leader.ledger.sessions(), [0; 0]);
    assert_ne!(leader.answer(1, &[]).record, record, "the node must learn that it was forgotten");
}

#[test]
fn a_player_counts_once_until_its_last_node_has_ended_it() {
    let (mut leader, player) = (Leader::new(0), lease(1, 1, true));
    for node in [1, 2, 3] {
        assert_eq!(leader.step(node, Step::Keep, player), Outcome::Done);
    }
    for node in [3, 4, 1] {
        leader.step(node, Step::End, player);
        assert_eq!(leader.ledger.sessions(), [1]);
    }
    leader.step(2, Step::End, player);
    assert_eq!(leader.ledger.sessions(), [0; 0]);
}

#[test]
fn a_probe_takes_nothing_and_fails_only_while_others_have_all_slots() {
    let mut leader = Leader::new(0);
    assert_eq!(leader.step(1, Step::Probe, lease(9, 2, true)), Outcome::Done);
    assert_eq!(leader.step(1, Step::Start, lease(1, 1, true)), Outcome::Done);
    assert_eq!(leader.step(2, Step::Probe, lease(9, 1, true)), Outcome::Done);
    assert_eq!(leader.step(2, Step::Find, lease(9, 1, true)), Outcome::Found(1));
    assert_eq!(leader.step(2, Step::Probe, lease(9, 2, true)), Outcome::Refused);
    leader.down = Some(1);
    assert_eq!(leader.step(2, Step::Probe, lease(9, 2, true)), Outcome::Done);
}

#[test]
fn a_reloaded_player_replaces_the_newest_at_its_address_but_not_a_friends() {
    let mut leader = Leader::new(0);
    let player = |session, client| Lease { max: 2, ..lease(session, client, true) };
    leader.answer(1, &[(Step::Start, player(1, 1)), (Step::Start, player(2, 1))]);
    assert_eq!(leader.step(2, Step::Start, player(3, 2)), Outcome::Refused);
    assert_eq!(leader.step(2, Step::Start, player(4, 1)), Outcome::Done);
    let answer = leader.answer(1, &[(Step::Keep, player(2, 1))]);
    assert_eq!((answer.replaced, answer.outcomes), (vec![2], vec![Outcome::Refused]));
    assert_eq!(leader.ledger.sessions(), [1, 4]);
}

#[test]
fn a_node_without_batches_keeps_its_leases_by_renewing_them() {
    let mut leader = Leader::new(0);
    let update = |leader: &mut Leader, json: String| {
        let answer = leader.apply(1, &serde_json::from_str(&json).unwrap());
        serde_json::to_string(&answer).unwrap()
    };
    let lease = |session| {
        format!(r#"{{"holder":7,"max":1,"session":{session},"client":1,"is_replaceable":false}}"#)
    };
    let (first, second) = (lease(1), lease(2));
    assert_eq!(update(&mut leader, format!(r#"{{"acquire":{first}}}"#)), "[]");
    leader.pass(LIFETIME / 2);
    assert_eq!(update(&mut leader, format!(r#"{{"renew":[{first},{second}]}}"#)), "[2]");
    leader.pass(LIFETIME / 2);
    assert_eq!(update(&mut leader, format!(r#"{{"find":{second}}}"#)), "[1]");
    leader.pass(LIFETIME / 2);
    assert_eq!(update(&mut leader, format!(r#"{{"acquire":{second}}}"#)), "[]");
    assert_eq!(update(&mut leader, format!(r#"{{"release":[{second}]}}"#)), "[]");
    assert_eq!(leader.ledger.sessions(), [0; 0]);
}

#[test]
fn a_full_queue_takes_ends_but_no_more_clients() {
    let mut reporter = Reporter::new(1);
    let accepted = (0..20_000).filter(|id| reporter.ask(Step::Start, lease(*id, 1, false), ()));
    assert_eq!(accepted.count(), 10_000);
    reporter.end(lease(20_000, 1, false));
    let now = Instant::now();
    let batches = std::iter::from_fn(|| reporter.next_batch(now));
    assert_eq!(batches.map(|sent| sent.batch.steps.len()).sum::<usize>(), 10_001);
}

/// One node whose calls are reordered, lost and late, at leaders that change.
struct Day {
    chance: u64,
    leader: Leader,
    reporter: Reporter<()>,
    open: BTreeMap<u64, Lease>,
    calls: Vec<Sent<()>>,
    answers: Vec<(Sent<()>, Reply)>,
    /// Calls that the node has given up, and that may still arrive.
    late: Vec<Batch>,
}

impl Day {
    fn below(&mut self, bound: usize) -> usize {
        self.chance = self.chance.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (self.chance >> 33) as usize % bound
    }

    fn deliver(&mut self, index: usize) {
        let sent = self.calls.remove(index);
        let reply = self.leader.batch(1, sent.batch.clone()).map_or(Reply::Lost, Reply::Answered);
        self.answers.push((sent, reply));
    }

    fn review(&mut self) {
        self.leader.pass(REVIEW_INTERVAL);
        self.reporter.review(self.open.clone(), self.leader.now);
    }

    fn act(&mut self, session: u64) {
        let (index, kind) = (self.below(4), self.below(100));
        match kind {
            0..20 => {
                let lease = Lease { max: u32::MAX, ..lease(session, 1, false) };
                self.reporter.ask(Step::Start, lease, ());
                self.open.insert(session, lease);
            }
            20..35 => self.open.pop_last().into_iter().for_each(|(_, it)| self.reporter.end(it)),
            35..55 => self.calls.extend(self.reporter.next_batch(self.leader.now)),
            55..72 if index < self.calls.len() => self.deliver(index),
            72..90 if index < self.answers.len() => {
                let (sent, reply) = self.answers.remove(index);
                self.reporter.finish(&sent, reply);
            }
            90..92 if index < self.calls.len() => {
                let sent = self.calls.remove(index);
                self.reporter.finish(&sent, Reply::Lost);
                self.late.push(sent.batch);
            }
            92..94 if index < self.late.len() => {
                drop(self.leader.batch(1, self.late.remove(index)))
            }
            94..99 => self.review(),
            99 => self.leader.ledger = Ledger::new(self.chance),
            _ => {}
        }
    }

    /// A second without faults. Returns how many steps were sent.
    fn settle(&mut self) -> usize {
        self.review();
        let mut steps = 0;
        loop {
            self.calls.extend(self.reporter.next_batch(self.leader.now));
            if self.calls.is_empty() && self.answers.is_empty() {
                return steps;
            }
            while let Some(sent) = self.calls.first() {
                steps += sent.batch.steps.len();
                self.deliver(0);
            }
            for (sent, reply) in self.answers.drain(..) {
                self.reporter.finish(&sent, reply);
            }
        }
    }
}

#[test]
fn after_any_faults_the_leader_has_exactly_the_nodes_sessions_and_hears_no_more_of_them() {
    for seed in 0..300 {
        let mut day = Day {
            chance: seed,
            leader: Leader::new(seed),
            reporter: Reporter::new(1),
            open: BTreeMap::new(),
            calls: Vec::new(),
            answers: Vec::new(),
            late: Vec::new(),
        };
        (0..300).for_each(|session| day.act(session));
        let steps: Vec<_> = (0..2 * LIFETIME.as_secs() + 2).map(|_| day.settle()).collect();
        assert!(day.open.keys().eq(&day.leader.ledger.sessions()), "seed {seed}");
        assert_eq!(steps.last(), Some(&0), "seed {seed}");
    }
}
