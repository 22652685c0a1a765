//! The nodes' own balancers, and the load reports by which they decide.

use std::collections::VecDeque;
use std::sync::Arc;

use headwater_balancer::{
    BUSY_REPORT_INTERVAL, Balancer, Client, ClientKind, Condition, Decision, Distances, FULL_SHARE,
    LoadTable, Member, ORIGIN_OFFER_SHARE, REPORT_INTERVAL, StreamKey, Vacancy, full_share,
    reported_streams_max,
};

use super::super::crowd::Arrival;
use super::super::pulls::Pulls;
use super::super::rng::Rng;
use super::super::traffic::Traffic;
use super::super::world::{Site, World, id, region_name, site};
use super::super::{Options, Route};

/// Time between two tables.
pub(super) const STEP_US: u64 = BUSY_REPORT_INTERVAL.as_micros() as u64;
const STEPS_PER_REPORT: u64 = REPORT_INTERVAL.as_micros() as u64 / STEP_US;
/// A report's age when it arrives: it waits at its node and at two origins, and crosses regions.
const AGE_STEPS: usize = 3;

struct Node {
    balancer: Balancer,
    /// The step in which it last got a table.
    updated: u64,
    /// Whether it has sent a viewer on since.
    is_busy: bool,
    streams: Vec<StreamKey>,
}

pub(super) struct Placement {
    nodes: Vec<Node>,
    /// Tables on their way, the oldest first.
    tables: VecDeque<Arc<LoadTable>>,
    step: u64,
    distances: Distances,
    regions: Vec<String>,
    streams: Vec<StreamKey>,
    bitrate: u64,
    /// `[cluster] redirect = "nearest"`.
    is_by_place: bool,
}

impl Placement {
    pub(super) fn new(world: &World, pulls: &Pulls, options: &Options, rng: &mut Rng) -> Self {
        let regions: Vec<String> = (0..world.regions()).map(region_name).collect();
        let mut distances = Distances::default();
        for (from, one) in regions.iter().enumerate() {
            for (to, other) in regions.iter().enumerate().skip(from + 1) {
                distances.set(one, other, (2.0 * world.region_delay_ms(from, to)) as u32);
            }
        }
        let node = |site| Node {
            balancer: Balancer::new(id(site), rng.next()),
            updated: 0,
            is_busy: true,
            streams: Vec::new(),
        };
        let mut placement = Self {
            nodes: (0..world.sites.len()).map(node).collect(),
            tables: VecDeque::new(),
            step: 0,
            distances,
            regions,
            streams: pulls.names().map(|name| StreamKey::of(name.as_str())).collect(),
            bitrate: options.bitrate,
            is_by_place: options.route == Route::Stream,
        };
        placement.report(world, pulls);
        placement
    }

    /// Takes all nodes' reports, and gives earlier ones to the nodes that ask now.
    pub(super) fn report(&mut self, world: &World, pulls: &Pulls) {
        self.step += 1;
        if self.step.is_multiple_of(STEPS_PER_REPORT) {
            let most_watched = pulls.most_watched(world, reported_streams_max(self.nodes.len()));
            for (node, streams) in self.nodes.iter_mut().zip(most_watched) {
                node.streams = streams.into_iter().map(|stream| self.streams[stream]).collect();
            }
        }
        let member = |(node, site): (usize, &Site)| Member {
            id: id(node),
            region: self.regions[site.region].clone(),
            is_origin: site.origin,
            is_up: site.usable,
            vacancy: Some(self.vacancy(&pulls.traffic, node, offered_share(site))),
            streams: self.nodes[node].streams.clone(),
        };
        let members = world.sites.iter().enumerate().map(member).collect();
        self.tables.push_back(Arc::new(LoadTable::new(members, &self.distances)));
        if self.tables.len() > AGE_STEPS + 1 {
            self.tables.pop_front();
        }
        for (node, site) in self.nodes.iter_mut().zip(&world.sites) {
            let is_due = node.is_busy || self.step - node.updated >= STEPS_PER_REPORT;
            if is_due && site.is_alive() {
                node.balancer.note_new_reports();
                node.balancer.update(Arc::clone(&self.tables[0]));
                (node.updated, node.is_busy) = (self.step, false);
            }
        }
    }

    /// A node's `[limits]` refuse viewers when its uplink is used up.
    fn vacancy(&self, traffic: &Traffic, node: usize, share: f64) -> Vacancy {
        let kilobits = traffic.spare(node, share) * self.bitrate as f64 / 1_000.0;
        // The casts saturate.
        Vacancy {
            kilobits: kilobits as u32,
            sessions: traffic.spare(node, 1.0) as u32,
            ..Vacancy::default()
        }
    }

    /// The node to which `node` sends a viewer on, if any.
    pub(super) fn send_on(
        &mut self,
        traffic: &Traffic,
        node: usize,
        arrival: &Arrival,
        redirects: u8,
    ) -> Option<usize> {
        let condition = match self.vacancy(traffic, node, full_share(redirects)) {
            Vacancy { sessions: 0, .. } => Condition::Refusing,
            Vacancy { kilobits: 0, .. } => Condition::Full,
            _ if self.is_by_place => Condition::PrefersNearer,
            _ => Condition::HasRoom,
        };
        let (client, at) = self.client_at(node, arrival);
        let decision = at.balancer.place(&Client { redirects, ..client }, condition, |_| true);
        let Decision::SendOn { node: target, .. } = decision else { return None };
        at.is_busy = true;
        Some(site(target))
    }

    /// The short list that `node` gives a viewer's player.
    pub(super) fn rank(&mut self, node: usize, arrival: &Arrival) -> Vec<usize> {
        let (client, at) = self.client_at(node, arrival);
        at.balancer.rank(&client, |_| true).into_iter().map(site).collect()
    }

    fn client_at(&mut self, node: usize, arrival: &Arrival) -> (Client<'_>, &mut Node) {
        let client = Client {
            kind: ClientKind::WebRtcViewer,
            stream: self.streams[arrival.stream],
            bitrate: self.bitrate,
            region: self.is_by_place.then(|| self.regions[arrival.region].as_str()),
            redirects: 0,
        };
        (client, &mut self.nodes[node])
    }
}

fn offered_share(site: &Site) -> f64 {
    if site.origin { ORIGIN_OFFER_SHARE } else { FULL_SHARE }
}
