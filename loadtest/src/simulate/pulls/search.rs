//! Selects a stream's parent with the relay's own `Choice`, from the candidates that a real node
//! would have.
//!
//! A search is calculated at once for the simulated time that it takes; nodes that fail meanwhile
//! are noticed afterwards.

use std::time::Duration;

use headwater_relay::choice::{Offer, Prospects, SwitchReason, may_stay};
use headwater_relay::pulls::SWITCH_TIMEOUT;

use super::super::hops::NEVER_US;
use super::super::world::{id, site};
use super::{Due, Net, PullId, Pulls};

/// Maximum attempts per search. The owner has long been tried by then.
const ATTEMPTS_MAX: usize = 64;

impl Pulls {
    /// Collects the node's candidate parents in `offers`. Returns when they will change.
    fn collect_offers(&mut self, net: &Net<'_>, at: PullId, now_us: u64) -> u64 {
        let node = id(at.node);
        let planned = self.plan(at.stream).parents(node);
        let stream = &self.streams[at.stream];
        let (Some(pull), Some(plan)) = (stream.pulls.get(&at.node), &stream.plan) else {
            return NEVER_US;
        };
        let prospects = Prospects {
            node,
            owner: id(stream.owner),
            planned,
            current: pull.choice.current(),
            starves: pull.choice.starves(self.clock.at(now_us)),
        };
        let mut changes_us = NEVER_US;
        self.offers.clear();
        for (parent, last_resort) in prospects.parents(|parent| may_stay(plan, node, parent)) {
            let (fitness, until_us) =
                self.hops.parent_state(net.world, at.node, site(parent), now_us);
            changes_us = changes_us.min(until_us);
            self.offers.push(Offer { node: parent, fitness, last_resort });
        }
        changes_us
    }

    /// Repeats the choice of a parent until the stream flows.
    pub(super) fn search_parent(&mut self, net: &mut Net<'_>, at: PullId, now_us: u64) {
        let mut at_us = now_us;
        for _ in 0..ATTEMPTS_MAX {
            let changes_us = self.collect_offers(net, at, at_us);
            // The parent may have to search for its own parent, which overwrites the offers.
            let best = self.offers.first().map(|offer| site(offer.node));
            let (now, clock) = (self.clock.at(at_us), self.clock);
            let Some(pull) = self.streams[at.stream].pulls.get_mut(&at.node) else { return };
            let delivers = pull.flows_us <= at_us && pull.parent.is_some();
            pull.choice.observe(delivers, now);
            let decision = pull.choice.choose(&self.offers, now);
            match decision.go {
                Some(go) if delivers => self.try_parent(net, at, go, at_us),
                Some(go) => self.switch_parent(net, at, go, at_us),
                None => {}
            }
            let again_us = clock.us(decision.again_at).min(changes_us).max(at_us + 1);
            if self.flows_by(at, again_us) {
                self.finish_search(at, best, again_us);
                return;
            }
            at_us = again_us;
        }
    }

    /// Whether the stream reaches the node by `by_us`.
    fn flows_by(&self, at: PullId, by_us: u64) -> bool {
        let pull = self.get(at.stream, at.node);
        pull.is_some_and(|pull| pull.parent.is_some() && pull.flows_us <= by_us)
    }

    /// Ends a search. The node looks again only if there is a better parent than its own: otherwise
    /// the search would find nothing, and with a million pulls take too much time.
    fn finish_search(&mut self, at: PullId, best: Option<usize>, again_us: u64) {
        let clock = self.clock;
        let Some(pull) = self.streams[at.stream].pulls.get_mut(&at.node) else { return };
        pull.choice.observe(true, clock.at(pull.flows_us));
        if pull.parent != best && again_us < pull.recheck_us {
            pull.recheck_us = again_us;
            self.due.push(Due::Recheck { at, at_us: again_us });
        }
    }

    /// Looks again, unless that was postponed meanwhile.
    pub(in super::super) fn recheck(&mut self, net: &mut Net<'_>, at: PullId, now_us: u64) {
        let Some(pull) = self.streams[at.stream].pulls.get_mut(&at.node) else { return };
        if pull.recheck_us != now_us {
            return;
        }
        pull.recheck_us = NEVER_US;
        // A node without a parent searches once it has noticed the loss.
        if pull.parent.is_some() {
            self.search_parent(net, at, now_us);
        }
    }

    /// Switches to another parent and leaves the previous one at once.
    fn switch_parent(
        &mut self,
        net: &mut Net<'_>,
        at: PullId,
        (node, reason): (u64, SwitchReason),
        now_us: u64,
    ) {
        let parent = site(node);
        self.leave_parent(net, at, now_us);
        // A dead node does not answer, until it counts as silent.
        let is_alive = net.world.sites[parent].is_alive();
        let (flows_us, ready_us) =
            if is_alive { self.subscribe(net, at, parent, now_us) } else { (NEVER_US, NEVER_US) };
        let now = self.clock.at(now_us);
        if let Some(pull) = self.streams[at.stream].pulls.get_mut(&at.node) {
            pull.parent = is_alive.then_some(parent);
            (pull.flows_us, pull.ready_us) = (flows_us, ready_us);
            pull.choice.switched_to(node, now);
            self.switches.count(reason);
        }
    }

    /// Subscribes at another parent while the current one still sends, and switches once the stream
    /// arrives.
    fn try_parent(
        &mut self,
        net: &mut Net<'_>,
        at: PullId,
        (node, reason): (u64, SwitchReason),
        now_us: u64,
    ) {
        let parent = site(node);
        let is_alive = net.world.sites[parent].is_alive();
        let arrives = is_alive && {
            let (flows_us, _) = self.subscribe(net, at, parent, now_us);
            Duration::from_micros(flows_us.saturating_sub(now_us)) <= SWITCH_TIMEOUT
        };
        if arrives {
            self.leave_parent(net, at, now_us);
        } else if is_alive {
            self.remove_child(net, at, parent, now_us);
        }
        let now = self.clock.at(now_us);
        let Some(pull) = self.streams[at.stream].pulls.get_mut(&at.node) else { return };
        if arrives {
            pull.parent = Some(parent);
            pull.choice.switched_to(node, now);
            pull.choice.observe(true, now);
            self.switches.count(reason);
        } else {
            pull.choice.failed(node, now);
        }
    }
}
