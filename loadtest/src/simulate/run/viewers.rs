//! Viewers on their way to a node: the first one, redirects, refusals and retries.

use super::super::Route;
use super::super::crowd::Arrival;
use super::super::pulls::{Net, PullId};
use super::{Event, PLAYER_US, Run};

/// A viewer's round trip to a node of its region: minimum and random addition, 10 to 60 ms in all.
/// Start-up takes five of them beside the wait for the stream: TCP and TLS (2), offer and answer (1),
/// ICE (1), DTLS (1).
const ACCESS_US: (u64, u64) = (10_000, 50_000);
const ACCESS_ROUND_TRIPS: u64 = 5;
/// Round trips for a refusal or a redirect: TCP, TLS, and an offer answered with 503 or 307.
const REFUSAL_ROUND_TRIPS: u64 = 3;
/// Delay before a player that was turned away tries another node: initial and maximum value. It
/// doubles each time, and half of it is random (`backOff` of the built-in page).
const BACK_OFF_US: (u64, u64) = (250_000, 5_000_000);
/// A player probes the nodes of its list one after another (`STAGGER_MS` of the library).
const STAGGER_US: u64 = 100_000;

/// A viewer's attempt to join a node.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Attempt {
    pub(super) arrival: Arrival,
    /// The node that it tries; `None` for the one that DNS names.
    node: Option<u32>,
    /// When its previous node died.
    lost_us: Option<u64>,
    /// Number of full nodes tried.
    refusals: u32,
    /// How often this request has been sent on.
    redirects: u8,
}

impl From<Arrival> for Attempt {
    fn from(arrival: Arrival) -> Self {
        Self { arrival, node: None, lost_us: None, refusals: 0, redirects: 0 }
    }
}

impl Run<'_> {
    /// The node to which DNS leads.
    fn entry(&mut self, arrival: &Arrival) -> Option<usize> {
        let region = match self.options.route {
            Route::Any => arrival.region,
            Route::Stream => self.rng.below(self.serving.len() as u64) as usize,
        };
        let nodes = self.serving.get(region)?;
        nodes.get(self.rng.below(nodes.len() as u64) as usize).copied()
    }

    pub(super) fn arrive(&mut self, mut attempt: Attempt, now_us: u64) {
        let named = attempt.node.map(|node| node as usize);
        let Some(node) = named.or_else(|| self.entry(&attempt.arrival)) else { return };
        if !self.world.sites[node].is_alive() {
            // Its death is not known yet.
            attempt = Attempt { node: None, redirects: 0, ..attempt };
            self.schedule(now_us + PLAYER_US.0, Event::Arrive(attempt));
            return;
        }
        let round_trip_us = self.round_trip_us(attempt.arrival.region, node);
        let answered_us = now_us + REFUSAL_ROUND_TRIPS * round_trip_us;
        let traffic = &self.pulls.traffic;
        match self.placement.send_on(traffic, node, &attempt.arrival, attempt.redirects) {
            Some(target) => {
                attempt.node = Some(target as u32);
                attempt.redirects += 1;
                self.schedule(answered_us, Event::Arrive(attempt));
            }
            None if traffic.has_capacity(node) => self.admit(attempt, node, round_trip_us, now_us),
            None => self.reject(attempt, node, answered_us),
        }
    }

    fn round_trip_us(&mut self, region: usize, node: usize) -> u64 {
        let nodes_region = self.world.sites[node].region;
        let one_way_ms = match region == nodes_region {
            true => 0.0,
            false => self.world.region_delay_ms(region, nodes_region),
        };
        ACCESS_US.0 + self.rng.below(ACCESS_US.1) + (2_000.0 * one_way_ms) as u64
    }

    fn admit(&mut self, attempt: Attempt, node: usize, round_trip_us: u64, now_us: u64) {
        self.waiting -= u64::from(attempt.refusals > 0);
        let at = PullId { stream: attempt.arrival.stream, node };
        let net = &mut Net { world: &self.world, rng: &mut self.rng };
        let ready_us = self.pulls.pull(net, at, now_us);
        self.pulls.add_viewer(at);
        let ready_us = ready_us + self.pulls.traffic.delay_us(&self.world, node, node);
        let playing_us = ready_us + ACCESS_ROUND_TRIPS * round_trip_us;
        match attempt.lost_us {
            None => {
                self.wait.record(ready_us - now_us);
                self.startup.record(playing_us - attempt.arrival.at_us);
            }
            Some(lost_us) => self.moved_viewers.record(playing_us - lost_us),
        }
        if let Some(watches_us) = attempt.arrival.watches_us {
            self.schedule(now_us + watches_us, Event::Leave(at));
        }
    }

    /// The node is full, and has sent the viewer nowhere: it tries another after a delay.
    fn reject(&mut self, mut attempt: Attempt, node: usize, now_us: u64) {
        self.waiting += u64::from(attempt.refusals == 0);
        self.overload.turned_away += 1;
        let back_off_us = (BACK_OFF_US.0 << attempt.refusals.min(16)).min(BACK_OFF_US.1);
        attempt.refusals += 1;
        let pause_us = back_off_us / 2 + self.rng.below(back_off_us / 2);
        self.try_another(attempt, node, now_us + pause_us);
    }

    /// A viewer of a node that has just died moves to another one.
    pub(super) fn move_viewer(&mut self, stream: usize, node: usize, now_us: u64) {
        let at_us = now_us + PLAYER_US.0 + self.rng.below(PLAYER_US.1);
        let watches_us = self.crowd.steady_arrival(at_us).watches_us;
        let region = self.world.sites[node].region;
        let arrival = Arrival { at_us, stream, region, watches_us };
        self.try_another(Attempt { lost_us: Some(now_us), ..arrival.into() }, node, at_us);
    }

    /// The player takes the first node that answers, of the list that `left` has given it.
    fn try_another(&mut self, attempt: Attempt, left: usize, now_us: u64) {
        let ranked = self.placement.rank(left, &attempt.arrival);
        let silent = ranked.iter().take_while(|node| !self.world.sites[**node].is_alive()).count();
        let node = ranked.get(silent).map(|node| *node as u32);
        let attempt = Attempt { node, redirects: 0, ..attempt };
        self.schedule(now_us + silent as u64 * STAGGER_US, Event::Arrive(attempt));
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
