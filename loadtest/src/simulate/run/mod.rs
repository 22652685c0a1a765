//! The event loop of a simulation.

mod placement;
mod viewers;

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use headwater_relay::plan::Options as TreeOptions;

use self::placement::{Placement, STEP_US};
use self::viewers::Attempt;
use super::Options;
use super::crowd::{Crowd, Curve, REGION_LOST_US};
use super::hops::SILENT_US;
use super::links::LinkTotals;
use super::overload::Overload;
use super::pulls::{Due, Moved, Net, PullId, Pulls};
use super::report::{Churn, Deaths, Load, Report};
use super::rng::{Rng, Weighted};
use super::sample::Sample;
use super::traffic::OVERLOAD;
use super::world::{Site, World};
use crate::histogram::Histogram;

const SECOND_US: u64 = 1_000_000;
/// Simulated time.
const END_US: u64 = 150 * SECOND_US;
/// When relays begin to fail, and the interval between failures.
const KILLS_FROM_US: u64 = 110 * SECOND_US;
const KILL_EVERY_US: u64 = 1_500_000;
/// How long an unused stream is still pulled (`[relay] linger`).
const LINGER_US: u64 = 30 * SECOND_US;
/// A silent parent is noticed within one ping interval (`HopOptions::ping_interval`).
const PING_US: u64 = 100_000;
/// Time from a relay's death to the new plan at all nodes. Only relays fail here. The cluster
/// considers one down when no origin has reported it for 1.1 s (`AttendanceOptions::gone_after`),
/// and the last origin that heard it reports it for another 300 ms (`suspect_after`).
const REPLAN_US: u64 = 1_400_000;
/// Time until a dead node's viewer tries another one: minimum and random addition.
const PLAYER_US: (u64, u64) = (SECOND_US, 1_500_000);

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Event {
    Arrive(Attempt),
    Leave(PullId),
    StopPulling { at: PullId, since_us: u64 },
    Recheck(PullId),
    Kill,
    LoseRegion,
    Switch { at: PullId, since_us: u64 },
    Replan,
    ReportLoads,
    Sample,
}

struct Run<'a> {
    options: &'a Options,
    world: World,
    pulls: Pulls,
    placement: Placement,
    crowd: Crowd,
    rng: Rng,
    /// The nodes that serve each region's viewers.
    serving: Vec<Vec<usize>>,
    /// By time, then in the order of scheduling; the event itself never decides.
    events: BinaryHeap<Reverse<(u64, u64, Event)>>,
    count: u64,
    startup: Histogram,
    wait: Histogram,
    deaths: Deaths,
    freeze: Histogram,
    moved_viewers: Histogram,
    churn: Vec<Churn>,
    links: LinkTotals,
    overload: Overload,
    /// Viewers turned away by every node tried so far.
    waiting: u64,
    series: Vec<Sample>,
}

/// Runs a simulation.
///
/// # Errors
/// The options are invalid.
pub fn run(options: &Options) -> anyhow::Result<Report> {
    anyhow::ensure!(options.streams > 0 && options.relays > 0, "no streams or no relays");
    anyhow::ensure!(options.origins > 0, "no origins");
    let tree = TreeOptions { gateways: options.gateways, max_children: options.max_children };
    let mut rng = Rng::new(options.seed);
    anyhow::ensure!(
        [options.distance, options.loss].iter().all(|times| (0.0..=100.0).contains(times)),
        "--distance and --loss must be 0 to 100"
    );
    let mut world = World::new(options.origins, options.relays, options.regions, tree, &mut rng);
    (world.distance_factor, world.loss_factor) = (options.distance, options.loss);
    let popularity = Weighted::zipf(options.streams, options.zipf);
    let seed = Rng::new(rng.next());
    let crowd = Crowd::new(options.curve, options.viewers, popularity, world.regions(), seed);
    let pulls = Pulls::new(&world, options)?;
    let serving = (0..world.regions()).map(|region| world.serving(region)).collect();
    let links = LinkTotals::new(world.regions());
    let placement = Placement::new(&world, &pulls, options, &mut rng);
    let mut run = Run {
        options,
        world,
        pulls,
        placement,
        crowd,
        rng,
        serving,
        events: BinaryHeap::new(),
        count: 0,
        startup: Histogram::default(),
        wait: Histogram::default(),
        deaths: Deaths::default(),
        freeze: Histogram::default(),
        moved_viewers: Histogram::default(),
        churn: Vec::new(),
        links,
        overload: Overload::default(),
        waiting: 0,
        series: Vec::new(),
    };
    run.begin();
    while let Some(Reverse((now_us, _, event))) = run.events.pop() {
        if now_us > END_US {
            break;
        }
        run.handle(event, now_us);
        run.schedule_follow_ups();
    }
    Ok(run.report())
}

impl Run<'_> {
    fn schedule(&mut self, at_us: u64, event: Event) {
        self.count += 1;
        self.events.push(Reverse((at_us, self.count, event)));
    }

    fn begin(&mut self) {
        for arrival in self.crowd.arrivals() {
            self.schedule(arrival.at_us, Event::Arrive(arrival.into()));
        }
        for kill in 0..self.options.kills as u64 {
            self.schedule(KILLS_FROM_US + kill * KILL_EVERY_US, Event::Kill);
        }
        if self.options.curve == Curve::RegionLost {
            self.schedule(REGION_LOST_US, Event::LoseRegion);
        }
        self.schedule(STEP_US, Event::ReportLoads);
        for second in 1..=END_US / SECOND_US {
            self.schedule(second * SECOND_US, Event::Sample);
        }
    }

    fn handle(&mut self, event: Event, now_us: u64) {
        match event {
            Event::Arrive(attempt) => self.arrive(attempt, now_us),
            Event::Leave(at) => self.leave(at, now_us),
            Event::StopPulling { at, since_us } => {
                let net = Net { world: &self.world, rng: &mut self.rng };
                self.pulls.stop_pulling(&net, at, since_us, now_us);
            }
            Event::Recheck(at) => {
                let net = &mut Net { world: &self.world, rng: &mut self.rng };
                self.pulls.recheck(net, at, now_us);
            }
            Event::Kill => {
                let is_relay = |node: &usize| {
                    let site = &self.world.sites[*node];
                    site.is_alive() && !site.origin
                };
                let relays: Vec<usize> = (0..self.world.sites.len()).filter(is_relay).collect();
                // Prefer one that feeds other nodes: its death has the most effect.
                let feeds = |node: &usize| self.pulls.traffic.copies[*node] > 0;
                let feeders: Vec<usize> = relays.iter().copied().filter(feeds).collect();
                let candidates = if feeders.is_empty() { relays } else { feeders };
                let one = self.rng.below(candidates.len() as u64) as usize;
                if let Some(node) = candidates.get(one) {
                    self.die(&[*node], now_us);
                }
            }
            Event::LoseRegion => {
                let region = self.world.regions() - 1;
                let sites = self.world.sites.iter().enumerate();
                let there = |(node, site): (usize, &Site)| {
                    (site.region == region && !site.origin).then_some(node)
                };
                let lost: Vec<usize> = sites.filter_map(there).collect();
                self.die(&lost, now_us);
            }
            Event::Switch { at, since_us } => self.switch(at, since_us, now_us),
            Event::Replan => self.replan(now_us),
            Event::ReportLoads => {
                self.placement.report(&self.world, &self.pulls);
                self.schedule(now_us + STEP_US, Event::ReportLoads);
            }
            Event::Sample => self.sample(now_us),
        }
    }

    /// Schedules the follow-up work of the pulls.
    fn schedule_follow_ups(&mut self) {
        while let Some(due) = self.pulls.due.pop() {
            match due {
                Due::Idle { at, since_us } => {
                    self.schedule(since_us + LINGER_US, Event::StopPulling { at, since_us });
                }
                Due::Recheck { at, at_us } => self.schedule(at_us, Event::Recheck(at)),
            }
        }
    }

    fn die(&mut self, nodes: &[usize], now_us: u64) {
        nodes.iter().for_each(|node| self.world.sites[*node].died_us = Some(now_us));
        for node in nodes {
            self.deaths.nodes += 1;
            let net = Net { world: &self.world, rng: &mut self.rng };
            for lost in self.pulls.die(&net, *node, now_us) {
                self.deaths.viewers += u64::from(lost.viewers);
                (0..lost.viewers).for_each(|_| self.move_viewer(lost.stream, *node, now_us));
                for orphan in lost.orphans {
                    if !self.world.sites[orphan].is_alive() {
                        continue;
                    }
                    self.deaths.orphans += 1;
                    let at = PullId { stream: lost.stream, node: orphan };
                    let noticed_us = now_us + SILENT_US + self.rng.below(PING_US);
                    self.schedule(noticed_us, Event::Switch { at, since_us: now_us });
                }
            }
        }
        self.schedule(now_us + REPLAN_US, Event::Replan);
    }

    fn switch(&mut self, at: PullId, since_us: u64, now_us: u64) {
        let net = &mut Net { world: &self.world, rng: &mut self.rng };
        let Some(resumes_us) = self.pulls.switch(net, at, now_us) else { return };
        for _ in 0..self.pulls.viewers_below(at) {
            self.freeze.record(resumes_us - since_us);
        }
    }

    fn replan(&mut self, now_us: u64) {
        let usable = |world: &World| world.sites.iter().filter(|site| site.usable).count();
        let before = usable(&self.world);
        self.world.sites.iter_mut().for_each(|site| site.usable &= site.is_alive());
        let left = before - usable(&self.world);
        if left == 0 {
            return;
        }
        let net = &mut Net { world: &self.world, rng: &mut self.rng };
        let Moved { edges, of } = self.pulls.replan(net, now_us);
        self.churn.push(Churn { nodes: before, left, edges: of, moved: edges });
        let regions = 0..self.world.regions();
        self.serving = regions.map(|region| self.world.serving(region)).collect();
    }

    /// Demand on each node, in Mb/s.
    fn egress_mbps(&self) -> Vec<f64> {
        let traffic = &self.pulls.traffic;
        let streams = traffic.copies.iter().zip(&traffic.viewers);
        let each = self.options.bitrate as f64 / 1e6;
        streams.map(|(copies, viewers)| (copies + viewers) as f64 * each).collect()
    }

    fn sample(&mut self, now_us: u64) {
        let copies = self.pulls.count(&self.world);
        self.links.add(&self.pulls.traffic.links, &copies);
        let egress = self.egress_mbps();
        let overloaded = |origin: bool| {
            let sites = self.world.sites.iter().enumerate();
            let those = sites.filter(|(_, site)| site.origin == origin);
            those.filter(|(node, _)| self.pulls.traffic.demand(*node) > OVERLOAD).count() as u64
        };
        let sample = Sample {
            at_s: now_us as f64 / 1e6,
            viewers: self.pulls.traffic.viewers.iter().sum(),
            waiting: self.waiting,
            hop_copies: copies.hops,
            far_copies: copies.far,
            far_copies_least: copies.far_least,
            node_mbps_max: egress.iter().copied().fold(0.0, f64::max),
            node_mbps_mean: egress.iter().sum::<f64>() / egress.len().max(1) as f64,
            overloaded_relays: overloaded(false),
            overloaded_origins: overloaded(true),
        };
        self.overload.note(&sample, self.world.sites.iter().filter(|site| site.is_alive()).count());
        self.series.push(sample);
    }

    fn report(mut self) -> Report {
        let alive = |origin: bool| {
            let nodes = self.egress_mbps().into_iter().zip(&self.world.sites);
            let those = nodes.filter(|(_, site)| site.is_alive() && site.origin == origin);
            let mut egress: Vec<f64> = those.map(|(egress, _)| egress).collect();
            egress.sort_by(f64::total_cmp);
            egress
        };
        let (relays, origins) = (Load::of(&alive(false)), Load::of(&alive(true)));
        let paths = self.pulls.paths(&self.world);
        self.overload.with_gaps = paths.with_gaps;
        Report {
            options: self.options.clone(),
            events: self.count,
            depths: paths.depths,
            relays,
            origins,
            overload: self.overload,
            links: self.links.links(&self.world, self.options.bitrate),
            startup: self.startup.percentiles(),
            startup_distribution: self.startup.distribution(),
            wait: self.wait.percentiles(),
            deaths: self.deaths,
            freeze: self.freeze.percentiles(),
            freeze_distribution: self.freeze.distribution(),
            moved_viewers: self.moved_viewers.percentiles(),
            churn: self.churn,
            switches: self.pulls.switches,
            series: self.series,
        }
    }
}
