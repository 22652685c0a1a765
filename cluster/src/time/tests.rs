#![allow(clippy::disallowed_methods, reason = "the fake clock needs an instant to start from")]

use super::*;

const ME: NodeId = NodeId(1);
const TRUE_START: u64 = 1_800_000_000_000;
const HOUR: i64 = 3_600_000;

/// Origin 1 among others. Each clock is given by how far it is ahead of the true time.
struct Origin {
    clocks: Clocks,
    origins: u64,
    leader: NodeId,
    elapsed_ms: u64,
    own: i64,
}

impl Origin {
    fn among(origins: u64, own: i64) -> Self {
        Self { clocks: Clocks::new(ME, Instant::now()), origins, leader: ME, elapsed_ms: 0, own }
    }

    fn shown(&self, ahead: i64) -> WallTime {
        WallTime((TRUE_START + self.elapsed_ms).saturating_add_signed(ahead))
    }

    fn now(&self) -> Now {
        let instant = self.clocks.start + Duration::from_millis(self.elapsed_ms);
        Now { instant, system: self.shown(self.own) }
    }

    fn reading(&self, own: i64, agreed: Option<i64>) -> Reading {
        let cluster = self.shown(agreed.unwrap_or(own));
        Reading { own: self.shown(own), cluster, is_agreed: agreed.is_some() }
    }

    /// Origins 2 and up answer with these clocks, long after the last round.
    fn compare(&mut self, peers: &[i64], agreed: Option<i64>) {
        self.elapsed_ms += 10_000;
        let now = self.now();
        for (node, ahead) in (2..).zip(peers) {
            let reading = self.reading(*ahead, agreed);
            self.clocks.record(NodeId(node), reading, now.instant, now.instant);
        }
        self.conclude(0);
    }

    fn conclude(&mut self, older: usize) {
        let origins = (1..=self.origins).map(NodeId).collect();
        self.clocks.conclude(&Round { origins, leader: Some(self.leader), older }, self.now());
    }

    /// How far the cluster's time is ahead of the true time.
    fn error(&self) -> i64 {
        self.clocks.time(self.now()).0.checked_signed_diff(self.shown(0).0).unwrap()
    }

    fn wrong(&self) -> Vec<(u64, i64, bool)> {
        let wrong = self.clocks.wrong_clocks(self.now()).into_iter();
        wrong.map(|clock| (clock.node.0, clock.offset_ms, clock.outvoted)).collect()
    }
}

#[test]
fn a_fast_or_slow_clock_is_outvoted_and_named() {
    for ahead in [HOUR, -HOUR] {
        let mut origin = Origin::among(3, ahead);
        origin.compare(&[0, 0], None);
        assert_eq!((origin.error(), origin.wrong()), (0, vec![(1, ahead, true)]));
        let mut origin = Origin::among(3, 0);
        origin.compare(&[900, ahead], None);
        assert_eq!(origin.wrong().len(), 1);
        assert_eq!(origin.wrong()[0].0, 3);
    }
}

#[test]
fn a_jump_between_two_rounds_moves_nothing() {
    let mut origin = Origin::among(3, 0);
    origin.compare(&[0, 0], None);
    origin.own = HOUR;
    assert_eq!(origin.error(), 0);
}

#[test]
fn the_agreed_time_carries_on_while_origins_are_down() {
    let mut origin = Origin::among(3, HOUR);
    origin.compare(&[0, 0], None);
    for peers in [&[0][..], &[]] {
        origin.compare(peers, None);
        assert_eq!(origin.error(), 0);
    }
}

#[test]
fn two_of_three_that_are_set_together_move_the_time() {
    let mut origin = Origin::among(3, HOUR);
    origin.compare(&[HOUR, HOUR], None);
    origin.own = 0;
    origin.compare(&[0], None);
    assert_eq!((origin.error(), origin.wrong()), (0, vec![]));
}

#[test]
fn an_origin_that_starts_while_another_is_down_takes_the_agreed_time_from_the_third() {
    let mut origin = Origin::among(3, HOUR);
    origin.compare(&[0], Some(0));
    assert_eq!((origin.error(), origin.wrong()), (0, vec![(1, HOUR, true)]));
}

#[test]
fn of_two_origins_the_leader_decides_and_the_other_is_named() {
    let mut origin = Origin::among(2, HOUR);
    origin.compare(&[0], None);
    assert_eq!((origin.error(), origin.wrong()), (HOUR, vec![(2, -HOUR, false)]));
    origin.leader = NodeId(2);
    origin.compare(&[0], None);
    assert_eq!((origin.error(), origin.wrong()), (0, vec![(1, HOUR, false)]));
}

#[test]
fn a_single_origin_follows_a_correction_at_once() {
    let mut origin = Origin::among(1, HOUR);
    origin.compare(&[], None);
    origin.own = 0;
    assert!(origin.clocks.is_settled());
    assert_eq!(origin.error(), 0);
}

#[test]
fn a_new_leader_waits_for_a_comparison_but_not_for_good() {
    let mut origin = Origin::among(3, 0);
    origin.leader = NodeId(2);
    origin.compare(&[], None);
    origin.compare(&[], None);
    origin.leader = ME;
    origin.compare(&[], None);
    (0..10).for_each(|_| origin.conclude(0));
    assert!(!origin.clocks.is_settled());
    origin.compare(&[], None);
    assert!(origin.clocks.is_settled());
}

#[test]
fn a_slow_answer_is_no_comparison() {
    let mut origin = Origin::among(3, HOUR);
    let (asked, reading) = (origin.now().instant, origin.reading(0, Some(0)));
    origin.clocks.record(NodeId(2), reading, asked, asked + ROUND_TRIP_MAX * 2);
    origin.conclude(0);
    assert!(!origin.clocks.is_settled());
    origin.compare(&[0], Some(0));
    assert_eq!((origin.clocks.is_settled(), origin.error()), (true, 0));
}

#[test]
fn an_origin_that_does_not_know_the_others_yet_stamps_nothing() {
    let mut origin = Origin::among(0, HOUR);
    origin.compare(&[], None);
    assert!(!origin.clocks.is_settled());
}

#[test]
fn among_older_origins_the_own_clock_counts_at_once() {
    let mut origin = Origin::among(3, HOUR);
    origin.conclude(2);
    assert!(origin.clocks.is_settled());
    assert_eq!((origin.error(), origin.wrong()), (HOUR, vec![]));
}

#[test]
fn after_a_cold_start_the_earlier_of_two_clocks_counts_until_the_third_answers() {
    let mut fast = Origin::among(3, HOUR);
    fast.compare(&[0], None);
    assert_eq!((fast.error(), fast.wrong()), (0, vec![(1, HOUR, false)]));
    let mut slow = Origin::among(3, -HOUR);
    slow.compare(&[0], None);
    assert_eq!((slow.error(), slow.wrong()), (-HOUR, vec![(2, HOUR, false)]));
    slow.compare(&[0, 0], None);
    assert_eq!((slow.error(), slow.wrong()), (0, vec![(1, -HOUR, true)]));
}

#[test]
fn two_wrong_clocks_of_five_are_outvoted_also_while_an_origin_is_down() {
    let mut origin = Origin::among(5, HOUR);
    for peers in [&[HOUR, 0, 0, 0][..], &[HOUR, 0, 0]] {
        origin.compare(peers, None);
        assert_eq!((origin.error(), origin.wrong().len()), (0, 2));
    }
}

#[test]
fn a_fault_begins_above_a_second() {
    for (ahead, faults) in [(1_000, 0), (1_001, 1), (-1_001, 1)] {
        let mut origin = Origin::among(3, 0);
        origin.compare(&[0, ahead], None);
        assert_eq!(origin.wrong().len(), faults, "{ahead}");
    }
}

#[test]
fn a_relay_follows_its_origin_unless_the_answer_was_slow() {
    let mut relay = Origin::among(0, HOUR);
    let (asked, reading) = (relay.now().instant, relay.reading(-HOUR, Some(0)));
    relay.clocks.follow(reading, asked, asked + ROUND_TRIP_MAX * 2);
    assert_eq!(relay.error(), HOUR);
    relay.clocks.follow(reading, asked, asked);
    assert_eq!(relay.error(), 0);
}
