//! Viewers at nodes: node selection, full nodes and retries.

use super::super::Route;
use super::super::crowd::Arrival;
use super::super::pulls::{Net, PullId};
use super::super::rng::Rng;
use super::{Event, PLAYER_US, Run};

/// A viewer's round trip to its node: minimum and random addition, 10 to 60 ms in all. Start-up
/// takes five of them beside the wait for the stream: TCP and TLS (2), offer and answer (1), ICE
/// (1), DTLS (1).
const ACCESS_US: (u64, u64) = (10_000, 50_000);
const ACCESS_ROUND_TRIPS: u64 = 5;
/// Round trips for a refusal: TCP, TLS, and an offer answered with 503.
const REFUSAL_ROUND_TRIPS: u64 = 3;
/// Delay before a player that was turned away tries another node: initial and maximum value. It
/// doubles each time, and half of it is random (`backOff` of the built-in page).
const BACK_OFF_US: (u64, u64) = (250_000, 5_000_000);
/// With `--route stream`, viewers of a stream sent to one node before the next one gets any.
const VIEWERS_PER_NODE: u32 = 500;

/// A viewer's attempt to join a node.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Attempt {
    pub(super) arrival: Arrival,
    /// When its previous node died.
    pub(super) lost_us: Option<u64>,
    /// Number of full nodes tried.
    pub(super) refusals: u32,
}

impl From<Arrival> for Attempt {
    fn from(arrival: Arrival) -> Self {
        Self { arrival, lost_us: None, refusals: 0 }
    }
}

impl Run<'_> {
    fn route(&mut self, arrival: &Arrival) -> Option<usize> {
        let nodes = self.serving.get(arrival.region)?;
        let any = nodes.get(self.rng.below(nodes.len() as u64) as usize).copied();
        if self.options.route == Route::Any {
            return any;
        }
        let from = Rng::new(arrival.stream as u64).below(nodes.len() as u64) as usize;
        let mut near = nodes.iter().copied().cycle().skip(from).take(nodes.len());
        // The balancer passes a 503 on to the next node and not to the viewer.
        let has_capacity = |node: &usize| {
            self.world.sites[*node].is_alive() && self.pulls.traffic.has_capacity(*node)
        };
        let has_few = |node: &usize| {
            self.pulls.get(arrival.stream, *node).is_none_or(|pull| pull.viewers < VIEWERS_PER_NODE)
        };
        let best = near.clone().find(|node| has_capacity(node) && has_few(node));
        best.or_else(|| near.find(has_capacity)).or(any)
    }

    pub(super) fn arrive(&mut self, mut attempt: Attempt, now_us: u64) {
        let Some(node) = self.route(&attempt.arrival) else { return };
        if !self.world.sites[node].is_alive() {
            // The balancer has not noticed the death yet.
            attempt.lost_us = Some(attempt.lost_us.unwrap_or(now_us));
            self.schedule(now_us + PLAYER_US.0, Event::Arrive(attempt));
            return;
        }
        let round_trip_us = ACCESS_US.0 + self.rng.below(ACCESS_US.1);
        if !self.pulls.traffic.has_capacity(node) {
            self.reject(attempt, now_us + REFUSAL_ROUND_TRIPS * round_trip_us);
            return;
        }
        self.waiting -= u64::from(attempt.refusals > 0);
        let at = PullId { stream: attempt.arrival.stream, node };
        let net = &mut Net { world: &self.world, rng: &mut self.rng };
        let ready_us = self.pulls.pull(net, at, now_us);
        self.pulls.add_viewer(at);
        let ready_us = ready_us + self.pulls.traffic.delay_us(&self.world, node, node);
        let access_us = ACCESS_ROUND_TRIPS * round_trip_us;
        match attempt.lost_us {
            None => {
                self.wait.record(ready_us - attempt.arrival.at_us);
                self.startup.record(ready_us - attempt.arrival.at_us + access_us);
            }
            Some(lost_us) => self.moved_viewers.record(ready_us + access_us - lost_us),
        }
        if let Some(watches_us) = attempt.arrival.watches_us {
            self.schedule(now_us + watches_us, Event::Leave(at));
        }
    }

    /// The node is full: the viewer tries a random one of its region after a delay.
    fn reject(&mut self, mut attempt: Attempt, now_us: u64) {
        self.waiting += u64::from(attempt.refusals == 0);
        self.overload.turned_away += 1;
        let back_off_us = (BACK_OFF_US.0 << attempt.refusals.min(16)).min(BACK_OFF_US.1);
        attempt.refusals += 1;
        let pause_us = back_off_us / 2 + self.rng.below(back_off_us / 2);
        self.schedule(now_us + pause_us, Event::Arrive(attempt));
    }

    pub(super) fn leave(&mut self, at: PullId, now_us: u64) {
        if !self.world.sites[at.node].is_alive() {
            // The viewer moved when the node died, and has a new time to leave.
            return;
        }
        self.pulls.leave(at, now_us);
        let arrival = self.crowd.steady_arrival(now_us);
        self.schedule(now_us, Event::Arrive(arrival.into()));
    }
}
