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
struct Link {
    gauge: Gauge,
    /// Packets sent and lost at the start of the current sample.
    before: (u64, u64),
    /// Loss of the last complete sample, in thousandths.
    lost: Option<u32>,
}

impl Link {
    /// Takes a hop's cumulative packet counts and round-trip time. Returns the grade if it differs
    /// from the previous one, which is initially `known`.
    fn update(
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
pub(super) struct LinkMonitor {
    links: HashMap<NodeId, Link>,
    /// Grades not yet stored in the cluster, each with the stored grade that it replaces.
    pending: HashMap<NodeId, (Grade, Option<Grade>)>,
}

impl LinkMonitor {
    /// Samples the hops at `now`, which counts from any fixed instant. Returns the links to
    /// propose, if they differ from `known`.
    pub(super) fn sample(
        &mut self,
        hops: &[HopReport],
        (view, me): (&View, NodeId),
        known: &Links,
        now: Duration,
    ) -> Option<Links> {
        let region = |id| view.node(id).map(|node| node.info.region.as_str());
        let here = region(me)?;
        let is_remote = |id| region(id).is_some_and(|there| there != here);
        self.links.retain(|id, _| is_remote(*id));
        // Drop a pending grade once the stored one has changed, whichever node changed it: two
        // nodes that measure the same link must not overwrite each other forever.
        let known_of = |id: NodeId| known.grade(id.0, here);
        self.pending.retain(|id, (_, before)| is_remote(*id) && known_of(*id) == *before);
        for hop in hops.iter().filter(|hop| !hop.outward && is_remote(hop.node)) {
            let (link, before) = (self.links.entry(hop.node).or_default(), known_of(hop.node));
            if let Some(grade) = link.update(hop.packets, hop.path, before, now) {
                self.pending.insert(hop.node, (grade, before));
            }
        }
        let mut links = known.clone();
        for (id, (grade, _)) in &self.pending {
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
    fn a_link_is_graded_after_enough_packets_and_a_new_hop_restarts_the_sample() {
        let (mut link, long) = (Link::default(), Duration::from_millis(80));
        let at = Duration::from_secs;
        assert_eq!(link.update((500, 0), long, None, at(1)), None);
        // 1 % loss weighs as much as 50 ms.
        assert_eq!(link.update((1_000, 10), long, None, at(2)), Some(Grade::new(2)));
        assert_eq!(link.update((20, 0), long, None, at(3)), None);
        assert_eq!(link.before, (20, 0));
        for second in 4..13 {
            assert_eq!(link.update((second * 1_000, 0), long / 10, None, at(second)), None);
        }
        assert_eq!(link.update((20_000, 0), long / 10, None, at(20)), Some(Grade::default()));
    }

    const REMOTE: NodeId = NodeId(3);

    /// Nodes 1 and 2 in one region, their child 3 in another, and the cluster's link grades.
    struct World {
        view: View,
        known: Links,
        seconds: u64,
    }

    impl World {
        fn new() -> Self {
            let mut directory = Directory::default();
            for (id, region) in [(1, "eu"), (2, "eu"), (REMOTE.0, "us")] {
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
        fn sample(&self, monitor: &mut LinkMonitor, me: u64, round_trip: u64) -> Option<Links> {
            let hop = HopReport {
                node: REMOTE,
                outward: false,
                status: Default::default(),
                path: Duration::from_millis(round_trip),
                packets: (self.seconds * PACKETS_MIN, 0),
                bytes: (0, 0),
            };
            let now = Duration::from_secs(self.seconds);
            monitor.sample(&[hop], (&self.view, NodeId(me)), &self.known, now)
        }

        /// Lets each node sample and report once a second; returns the number of reports.
        fn run(&mut self, seconds: u64, nodes: &mut [(&mut LinkMonitor, u64)]) -> usize {
            let mut reports = 0;
            for _ in 0..seconds {
                self.seconds += 1;
                for (me, (monitor, round_trip)) in (1..).zip(nodes.iter_mut()) {
                    if let Some(links) = self.sample(monitor, me, *round_trip) {
                        (self.known, reports) = (links, reports + 1);
                    }
                }
            }
            reports
        }

        fn grade(&self) -> Option<u8> {
            self.known.grade(REMOTE.0, "eu").map(Grade::number)
        }
    }

    #[test]
    fn two_nodes_that_grade_a_link_differently_do_not_overwrite_each_other_forever() {
        let (mut world, mut one, mut two) =
            (World::new(), LinkMonitor::default(), LinkMonitor::default());
        world.seconds = 1;
        // Without a quorum neither report is stored.
        assert!(
            world.sample(&mut one, 1, 50).is_some() && world.sample(&mut two, 2, 200).is_some()
        );
        let reports = world.run(600, &mut [(&mut one, 50), (&mut two, 200)]);
        assert_eq!((reports, world.grade()), (1, Some(1)), "the first report wins");
    }

    #[test]
    fn a_clearly_different_grade_is_reported_once() {
        let (mut world, mut one, mut two) =
            (World::new(), LinkMonitor::default(), LinkMonitor::default());
        let reports = world.run(60, &mut [(&mut one, 50), (&mut two, 200)]);
        assert_eq!((reports, world.grade()), (2, Some(3)), "one report each");
        assert_eq!(world.run(600, &mut [(&mut one, 50), (&mut two, 200)]), 0);
        // A real change is still reported.
        let reports = world.run(60, &mut [(&mut one, 10), (&mut two, 200)]);
        assert_eq!((reports, world.grade()), (1, Some(0)));
    }

    #[test]
    fn of_two_concurrent_reports_one_wins_and_the_other_is_not_retried() {
        let (mut world, mut one, mut two) =
            (World::new(), LinkMonitor::default(), LinkMonitor::default());
        world.seconds = 1;
        let first = world.sample(&mut one, 1, 50);
        assert!(world.sample(&mut two, 2, 200).is_some(), "the first report is not visible yet");
        // The second report was refused, because the configuration version had changed.
        world.known = first.expect("it was measured");
        assert_eq!(world.run(600, &mut [(&mut one, 50), (&mut two, 200)]), 0);
        assert_eq!(world.grade(), Some(1));
    }

    #[test]
    fn a_failed_report_is_retried() {
        let (mut world, mut one) = (World::new(), LinkMonitor::default());
        for second in 1..5 {
            world.seconds = second;
            assert!(world.sample(&mut one, 1, 50).is_some(), "{second}");
        }
        assert_eq!(world.run(60, &mut [(&mut one, 50)]), 1);
        assert_eq!(world.grade(), Some(1));
    }

    #[test]
    fn a_restarted_node_only_corrects_grades_that_are_clearly_wrong() {
        let mut world = World::new();
        world.run(1, &mut [(&mut LinkMonitor::default(), 70)]);
        assert_eq!(world.grade(), Some(1));
        // Above the threshold of 75 ms, but within the margin.
        assert_eq!(world.run(60, &mut [(&mut LinkMonitor::default(), 80)]), 0);
        // The link changed while it was not measured.
        assert_eq!(world.run(60, &mut [(&mut LinkMonitor::default(), 200)]), 1);
        assert_eq!(world.grade(), Some(3));
    }
}
