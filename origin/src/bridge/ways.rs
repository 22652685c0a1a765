//! Grades the links to children in other regions by round-trip time and loss, as input for the tree
//! planner. The hysteresis is in `headwater_relay::plan::links`.

use std::collections::HashMap;
use std::time::Duration;

use headwater_cluster::id::NodeId;
use headwater_cluster::view::View;
use headwater_relay::plan::links::{Gauge, Grade, Links, Measured};

use super::hops::HopReport;

/// Minimum packets per loss sample: about ten are lost at 1 %.
const PACKETS_MIN: u64 = 1_000;

/// Measurements of the link to one node.
#[derive(Default)]
struct Way {
    gauge: Gauge,
    /// Packets sent and lost at the start of the current sample.
    before: (u64, u64),
    /// Loss of the last complete sample, in thousandths.
    lost: Option<u32>,
}

impl Way {
    /// Takes a hop's cumulative packet counts and round-trip time. Returns the grade if it differs
    /// from the previous one, which is initially `known`.
    fn take(
        &mut self,
        packets: (u64, u64),
        round_trip: Duration,
        known: Option<Grade>,
        now: Duration,
    ) -> Option<Grade> {
        let (sent, lost) =
            (packets.0.checked_sub(self.before.0), packets.1.checked_sub(self.before.1));
        let (Some(sent), Some(lost)) = (sent, lost) else {
            // The counts restarted: this is a new hop.
            self.before = packets;
            return None;
        };
        if sent >= PACKETS_MIN {
            self.before = packets;
            self.lost = u32::try_from(lost.saturating_mul(1_000) / sent).ok();
        }
        let measured = Measured { round_trip, lost_thousandths: self.lost? };
        if self.gauge.grade().is_none() {
            self.gauge = known.map(Gauge::from).unwrap_or_default();
        }
        self.gauge.take(measured, now)
    }
}

/// Measures the links to children in other regions.
#[derive(Default)]
pub(super) struct Ways {
    ways: HashMap<NodeId, Way>,
    /// Grades not yet stored in the cluster, each with the stored grade that it replaces.
    untold: HashMap<NodeId, (Grade, Option<Grade>)>,
}

impl Ways {
    /// Samples the hops at `now`, which counts from any fixed instant. Returns the links to
    /// propose, if they differ from `known`.
    pub(super) fn look(
        &mut self,
        hops: &[HopReport],
        (view, me): (&View, NodeId),
        known: &Links,
        now: Duration,
    ) -> Option<Links> {
        let region = |id| view.node(id).map(|node| node.info.region.as_str());
        let here = region(me)?;
        let is_away = |id| region(id).is_some_and(|there| there != here);
        self.ways.retain(|id, _| is_away(*id));
        // Drop a pending grade once the stored one has changed, whichever node changed it: two
        // nodes that measure the same link must not overwrite each other forever.
        let known_of = |id: NodeId| known.grade(id.0, here);
        self.untold.retain(|id, (_, before)| is_away(*id) && known_of(*id) == *before);
        for hop in hops.iter().filter(|hop| !hop.outward && is_away(hop.node)) {
            let (way, before) = (self.ways.entry(hop.node).or_default(), known_of(hop.node));
            if let Some(grade) = way.take(hop.packets, hop.path, before, now) {
                self.untold.insert(hop.node, (grade, before));
            }
        }
        let mut links = known.clone();
        for (id, (grade, _)) in &self.untold {
            links.set(id.0, here, *grade);
        }
        (links != *known).then_some(links)
    }
}

#[cfg(test)]
mod tests {
    use headwater_cluster::command::{Answer, Command, NodeInfo, Role};
    use headwater_cluster::id::{Incarnation, NodeName, Region};
    use headwater_cluster::state::State as Directory;

    use super::*;

    #[test]
    fn a_way_has_a_grade_once_enough_packets_were_counted_and_another_hop_begins_anew() {
        let (mut way, long) = (Way::default(), Duration::from_millis(80));
        let at = Duration::from_secs;
        assert_eq!(way.take((500, 0), long, None, at(1)), None);
        // 1 % loss weighs as much as 50 ms.
        assert_eq!(way.take((1_000, 10), long, None, at(2)), Some(Grade::new(2)));
        assert_eq!(way.take((20, 0), long, None, at(3)), None);
        assert_eq!(way.before, (20, 0));
        for second in 4..13 {
            assert_eq!(way.take((second * 1_000, 0), long / 10, None, at(second)), None);
        }
        assert_eq!(way.take((20_000, 0), long / 10, None, at(20)), Some(Grade::default()));
    }

    const AWAY: NodeId = NodeId(3);

    /// Nodes 1 and 2 in one region, their child 3 in another, and the cluster's link grades.
    struct World {
        view: View,
        known: Links,
        seconds: u64,
    }

    impl World {
        fn new() -> Self {
            let mut directory = Directory::default();
            for (id, region) in [(1, "eu"), (2, "eu"), (AWAY.0, "us")] {
                let node = NodeInfo {
                    id: NodeId(id),
                    name: NodeName::parse("n").unwrap(),
                    role: Role::Origin,
                    region: Region::parse(region).unwrap(),
                    address: String::new(),
                    http: Vec::new(),
                    capacity_mbps: 1,
                    incarnation: Incarnation(1),
                };
                assert_eq!(directory.apply(id, &Command::PutNode(node)), Answer::Done);
            }
            Self { view: directory.directory().into(), known: Links::default(), seconds: 0 }
        }

        /// What node `me` would report now, given a round-trip time in milliseconds.
        fn look(&self, ways: &mut Ways, me: u64, round_trip: u64) -> Option<Links> {
            let hop = HopReport {
                node: AWAY,
                outward: false,
                status: Default::default(),
                path: Duration::from_millis(round_trip),
                packets: (self.seconds * PACKETS_MIN, 0),
                bytes: (0, 0),
            };
            let now = Duration::from_secs(self.seconds);
            ways.look(&[hop], (&self.view, NodeId(me)), &self.known, now)
        }

        /// Lets each node sample and report once a second; returns the number of reports.
        fn run(&mut self, seconds: u64, nodes: &mut [(&mut Ways, u64)]) -> usize {
            let mut told = 0;
            for _ in 0..seconds {
                self.seconds += 1;
                for (me, (ways, round_trip)) in (1..).zip(nodes.iter_mut()) {
                    if let Some(links) = self.look(ways, me, *round_trip) {
                        (self.known, told) = (links, told + 1);
                    }
                }
            }
            told
        }

        fn grade(&self) -> Option<u8> {
            self.known.grade(AWAY.0, "eu").map(Grade::number)
        }
    }

    #[test]
    fn two_nodes_that_grade_a_way_differently_do_not_contradict_each_other_for_ever() {
        let (mut world, mut one, mut two) = (World::new(), Ways::default(), Ways::default());
        world.seconds = 1;
        // Without a quorum neither report is stored.
        assert!(world.look(&mut one, 1, 50).is_some() && world.look(&mut two, 2, 200).is_some());
        let told = world.run(600, &mut [(&mut one, 50), (&mut two, 200)]);
        assert_eq!((told, world.grade()), (1, Some(1)), "the first that is heard stands");
    }

    #[test]
    fn a_node_that_finds_a_way_clearly_otherwise_says_so_once() {
        let (mut world, mut one, mut two) = (World::new(), Ways::default(), Ways::default());
        let told = world.run(60, &mut [(&mut one, 50), (&mut two, 200)]);
        assert_eq!((told, world.grade()), (2, Some(3)), "each has said it once");
        assert_eq!(world.run(600, &mut [(&mut one, 50), (&mut two, 200)]), 0);
        // A real change is still reported.
        let told = world.run(60, &mut [(&mut one, 10), (&mut two, 200)]);
        assert_eq!((told, world.grade()), (1, Some(0)));
    }

    #[test]
    fn of_two_nodes_that_speak_at_once_one_is_heard_and_the_other_lets_it_stand() {
        let (mut world, mut one, mut two) = (World::new(), Ways::default(), Ways::default());
        world.seconds = 1;
        let first = world.look(&mut one, 1, 50);
        assert!(world.look(&mut two, 2, 200).is_some(), "it had not heard the first");
        // The second report was refused, because the configuration version had changed.
        world.known = first.expect("it was measured");
        assert_eq!(world.run(600, &mut [(&mut one, 50), (&mut two, 200)]), 0);
        assert_eq!(world.grade(), Some(1));
    }

    #[test]
    fn what_could_not_be_told_is_said_again() {
        let (mut world, mut one) = (World::new(), Ways::default());
        for second in 1..5 {
            world.seconds = second;
            assert!(world.look(&mut one, 1, 50).is_some(), "{second}");
        }
        assert_eq!(world.run(60, &mut [(&mut one, 50)]), 1);
        assert_eq!(world.grade(), Some(1));
    }

    #[test]
    fn a_node_that_has_just_started_corrects_what_is_known_only_where_it_is_clearly_wrong() {
        let mut world = World::new();
        world.run(1, &mut [(&mut Ways::default(), 70)]);
        assert_eq!(world.grade(), Some(1));
        // Above the threshold of 75 ms, but within the margin.
        assert_eq!(world.run(60, &mut [(&mut Ways::default(), 80)]), 0);
        // The link changed while it was not measured.
        assert_eq!(world.run(60, &mut [(&mut Ways::default(), 200)]), 1);
        assert_eq!(world.grade(), Some(3));
    }
}
