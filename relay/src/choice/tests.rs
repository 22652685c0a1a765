use super::*;
use crate::plan::{Node, Options, Reason, Role, Topology};
use crate::testing::name;

/// Three parents, the third one a last resort, and a clock.
struct Fixture {
    choice: Choice,
    start: Instant,
    fitness: [Fitness; 3],
}

impl Fixture {
    fn new() -> Self {
        let start = Instant::now();
        let choice = Choice::new(ChoiceOptions::default(), start);
        Self { choice, start, fitness: [Fitness::Ready(start); 3] }
    }

    fn at(&self, ms: u64) -> Instant {
        self.start + Duration::from_millis(ms)
    }

    fn choose(&mut self, ms: u64) -> Option<(u64, SwitchReason)> {
        let offers: Vec<_> = (1..)
            .zip(self.fitness)
            .map(|(node, fitness)| Offer { node, fitness, last_resort: node == 3 })
            .collect();
        let now = self.at(ms);
        let go = self.choice.choose(&offers, now).go;
        if let Some((node, _)) = go {
            self.choice.switched_to(node, now);
        }
        go
    }

    fn delivers(&mut self, ms: u64) {
        self.choice.observe(true, self.at(ms));
    }
}

#[test]
fn the_present_parent_ranks_between_the_planned_ones_and_the_owner_is_the_last_resort() {
    let tree = Some(Parents { first: 2, second: Some(3), reason: Reason::Deeper });
    let offered = |planned, current, starves, stays: bool| {
        let prospects = Prospects { node: 9, owner: 1, planned, current, starves };
        prospects.parents(|_| stays).collect::<Vec<_>>()
    };
    assert_eq!(offered(tree, None, false, true), [(2, false), (3, false)]);
    assert_eq!(offered(tree, Some(7), false, true), [(2, false), (7, false), (3, false)]);
    assert_eq!(offered(tree, Some(7), false, false), [(2, false), (3, false)]);
    assert_eq!(offered(tree, Some(3), true, true), [(2, false), (3, false), (1, true)]);
    // For a node outside the tree the owner is the regular parent, not a last resort.
    assert_eq!(offered(None, Some(7), true, true), [(1, false), (7, false)]);
    assert_eq!(offered(None, Some(9), true, true), [(1, false)], "no node is its own parent");
}

#[test]
fn a_parent_outside_the_plan_may_stay_unless_it_drains_or_is_further_from_the_owner() {
    let node = |id: u64, region: &str| Node {
        id,
        role: Role::Relay,
        region: region.to_owned(),
        weight: 1,
        usable: true,
        draining: false,
    };
    let options = Options { gateways: 1, max_children: 32 };
    let plan = |nodes: &[Node]| Topology::new(nodes, options).plan(&name("cam"), 1);
    let mut nodes = vec![node(1, "a"), node(2, "b"), node(3, "b"), node(4, "b")];
    let before = plan(&nodes);
    let gateway = before.children(1)[0];
    let member = (2..5).find(|id| *id != gateway).unwrap();
    let other = (2..5).find(|id| ![gateway, member].contains(id)).unwrap();
    for (parent, may) in [(1, true), (gateway, true), (other, true), (9, false)] {
        assert_eq!(may_stay(&before, member, parent), may, "{parent}");
    }
    // The gateway must not receive the stream from the nodes below it.
    assert!(!may_stay(&before, gateway, member));
    nodes[0].draining = true;
    assert!(!may_stay(&plan(&nodes), member, 1));
    (nodes[0].draining, nodes[0].usable) = (false, false);
    assert!(!may_stay(&plan(&nodes), member, 1));
}

#[test]
fn a_silent_parent_is_replaced_at_once_and_taken_back_when_stable() {
    let mut fixture = Fixture::new();
    assert_eq!(fixture.choose(0), Some((1, SwitchReason::First)));
    fixture.delivers(10);
    assert_eq!(fixture.choose(20), None);
    fixture.fitness[0] = Fitness::Unfit;
    assert_eq!(fixture.choose(1_000), Some((2, SwitchReason::Lost)));
    fixture.delivers(1_010);
    fixture.fitness[0] = Fitness::Ready(fixture.at(2_000));
    assert_eq!(fixture.choose(11_999), None);
    // It becomes silent again: the ten seconds start again.
    fixture.fitness[0] = Fitness::Ready(fixture.at(11_900));
    assert_eq!(fixture.choose(12_000), None);
    assert_eq!(fixture.choose(21_900), Some((1, SwitchReason::Better)));
}

#[test]
fn a_stream_without_a_parent_waits_briefly_for_the_better_ones_connection() {
    let mut fixture = Fixture::new();
    fixture.fitness[0] = Fitness::Opening;
    assert_eq!(fixture.choose(0), None);
    assert_eq!(fixture.choose(299), None);
    assert_eq!(fixture.choose(300), Some((2, SwitchReason::First)));
    // Without any other, it keeps waiting.
    let mut fixture = Fixture::new();
    fixture.fitness = [Fitness::Opening, Fitness::Unfit, Fitness::Unfit];
    assert_eq!(fixture.choose(2_000), None);
    fixture.fitness[0] = Fitness::Ready(fixture.at(2_001));
    assert_eq!(fixture.choose(2_001), Some((1, SwitchReason::First)));
}

#[test]
fn refusing_parents_are_retried_with_backoff_and_the_last_resort_comes_after_a_second() {
    let mut fixture = Fixture::new();
    let mut asked = Vec::new();
    for ms in 0..8_000 {
        if let Some((node, _)) = fixture.choose(ms) {
            asked.push((ms, node));
            fixture.choice.refused(fixture.at(ms));
        }
    }
    let of = |node| asked.iter().filter(move |(_, n)| *n == node).map(|(ms, _)| *ms);
    assert_eq!(of(1).take(5).collect::<Vec<_>>(), [0, 100, 300, 700, 1_500]);
    assert!(of(1).count() <= 9, "{asked:?}");
    assert_eq!(of(3).next(), Some(1_000), "{asked:?}");
}

#[test]
fn after_a_pause_the_new_owner_is_asked_only_when_the_planned_parents_have_failed() {
    let mut fixture = Fixture::new();
    fixture.fitness[..2].fill(Fitness::Unfit);
    fixture.choice.owner_changed(fixture.at(5_000));
    assert_eq!(fixture.choose(5_999), None);
    assert!(!fixture.choice.starves(fixture.at(5_999)));
    assert_eq!(fixture.choose(6_000), Some((3, SwitchReason::First)));
}

#[test]
fn a_parent_that_does_not_know_the_new_owner_yet_is_retried_within_milliseconds() {
    let mut fixture = Fixture::new();
    fixture.fitness = [Fitness::Ready(fixture.start), Fitness::Unfit, Fitness::Unfit];
    let mut asked = Vec::new();
    for ms in 0..100 {
        if fixture.choose(ms).is_some() {
            asked.push(ms);
            fixture.choice.owner_unknown(fixture.at(ms));
        }
    }
    assert_eq!(asked, [0, 10, 30, 70]);
}

#[test]
fn a_parent_that_lacks_the_stream_is_replaced_only_by_a_usable_one() {
    let mut fixture = Fixture::new();
    assert_eq!(fixture.choose(0), Some((1, SwitchReason::First)));
    fixture.choice.observe(false, fixture.at(5));
    assert_eq!(fixture.choose(999), None);
    assert_eq!(fixture.choose(1_000), Some((2, SwitchReason::Refused)));
    fixture.delivers(1_100);
    assert_eq!(fixture.choose(2_000), None, "blamed ones are no better");
    let mut fixture = Fixture::new();
    fixture.fitness = [Fitness::Ready(fixture.start), Fitness::Unfit, Fitness::Unfit];
    assert_eq!(fixture.choose(0), Some((1, SwitchReason::First)));
    assert_eq!(fixture.choose(5_000), None, "there is no other");
    assert_eq!(fixture.choice.starved_since(), Some(fixture.start));
}

#[test]
fn a_parent_outside_the_plan_is_replaced_as_soon_as_another_is_ready() {
    let mut fixture = Fixture::new();
    assert_eq!(fixture.choose(0), Some((1, SwitchReason::First)));
    fixture.delivers(10);
    let mut offers = [Offer { node: 7, fitness: Fitness::Opening, last_resort: false }; 1];
    assert_eq!(fixture.choice.choose(&offers, fixture.at(20)).go, None);
    offers[0].fitness = Fitness::Ready(fixture.at(30));
    assert_eq!(fixture.choice.choose(&offers, fixture.at(30)).go, Some((7, SwitchReason::Planned)));
}

#[test]
fn a_parent_that_keeps_abandoning_groups_is_avoided_for_a_minute() {
    let mut fixture = Fixture::new();
    assert_eq!(fixture.choose(0), Some((1, SwitchReason::First)));
    fixture.delivers(10);
    // An occasional lost group is no reason.
    for (second, strain) in [(1, 0), (2, 2), (61, 4), (62, 8), (69, 9)] {
        assert!(!fixture.choice.observe_strain(Some(strain), fixture.at(second * 1_000)));
    }
    assert!(fixture.choice.observe_strain(Some(10), fixture.at(70_000)));
    assert_eq!(fixture.choose(70_000), Some((2, SwitchReason::Strained)));
    fixture.delivers(70_100);
    assert!(
        !fixture.choice.observe_strain(Some(20), fixture.at(80_000)),
        "the cause is not this parent"
    );
    assert_eq!(fixture.choose(139_999), None);
    assert_eq!(
        fixture.choose(140_000),
        Some((1, SwitchReason::Better)),
        "steady for ten seconds more"
    );
    fixture.delivers(140_100);
    assert!(fixture.choice.observe_strain(Some(26), fixture.at(150_000)), "it is no better");
    assert_eq!(fixture.choose(150_000), Some((2, SwitchReason::Strained)));
    fixture.delivers(150_100);
    assert_eq!(fixture.choose(279_999), None, "for two minutes now");
    assert_eq!(fixture.choose(280_000), Some((1, SwitchReason::Better)));
}

#[test]
fn a_parent_that_starts_losing_groups_is_replaced_though_another_is_avoided() {
    let mut fixture = Fixture::new();
    assert_eq!(fixture.choose(0), Some((1, SwitchReason::First)));
    fixture.delivers(10);
    assert!(!fixture.choice.observe_strain(Some(0), fixture.at(1_000)));
    let mut strained = 0;
    let mut strains = |fixture: &mut Fixture, second: u64| {
        strained += STRAIN_MAX;
        fixture.choice.observe_strain(Some(strained), fixture.at(second * 1_000))
    };
    // Avoided for one minute, for two and for four.
    for (second, back) in [(10, 80), (90, 220), (230, 0)] {
        assert!(strains(&mut fixture, second));
        assert_eq!(fixture.choose(second * 1_000), Some((2, SwitchReason::Strained)));
        fixture.delivers(second * 1_000 + 100);
        if back > 0 {
            assert_eq!(fixture.choose(back * 1_000), Some((1, SwitchReason::Better)));
            fixture.delivers(back * 1_000 + 100);
        }
    }
    assert!(!strains(&mut fixture, 260), "the cause is not this parent");
    assert!(strains(&mut fixture, 400), "its own link has become bad");
    assert_eq!(fixture.choose(400_000), Some((1, SwitchReason::Strained)));
}

#[test]
fn a_parent_that_loses_groups_is_kept_without_an_alternative_and_for_unwatched_streams() {
    let mut fixture = Fixture::new();
    assert_eq!(fixture.choose(0), Some((1, SwitchReason::First)));
    fixture.delivers(10);
    for (second, strain) in [(1, Some(0)), (2, None), (3, Some(9)), (4, Some(10))] {
        assert!(!fixture.choice.observe_strain(strain, fixture.at(second * 1_000)));
    }
    fixture.fitness[1] = Fitness::Unfit;
    assert!(fixture.choice.observe_strain(Some(15), fixture.at(5_000)));
    assert_eq!(fixture.choose(5_000), None);
    assert_eq!(fixture.choice.current(), Some(1));
    fixture.fitness[1] = Fitness::Ready(fixture.at(6_000));
    assert_eq!(fixture.choose(6_000), Some((2, SwitchReason::Strained)));
}

#[test]
fn a_parent_that_is_repeatedly_silent_is_taken_back_later_each_time() {
    let mut fixture = Fixture::new();
    fixture.choose(0);
    let (mut now, mut away) = (1_000, Vec::new());
    for _ in 0..4 {
        fixture.delivers(now);
        fixture.fitness[0] = Fitness::Unfit;
        assert_eq!(fixture.choose(now), Some((2, SwitchReason::Lost)));
        fixture.delivers(now + 10);
        // It answers again after half a second.
        let silent_at = now;
        fixture.fitness[0] = Fitness::Ready(fixture.at(now + 500));
        while fixture.choose(now).is_none() {
            now += 500;
        }
        away.push((now - silent_at) / 1_000);
        now += 1_000;
    }
    assert_eq!(away, [10, 70, 130, 250]);
}
