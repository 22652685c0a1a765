//! Chooses the node from which a stream is received.
//!
//! Candidates come in order of preference. A parent that becomes silent, refuses or is about to
//! shut down is replaced at once; a better one is taken back once it has been stable for a while.
//! The tree that decides the preferred parents is in `plan`.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use crate::intake::STRAIN_GIVEN_UP;
use crate::plan::{Parents, Plan};

#[doc(hidden)]
pub use crate::deprecated::choice::*;

/// Parents whose refusals are remembered; one stream never has more candidates at a time.
const BACKOFFS_MAX: usize = 32;
/// Longest interval between retries of a parent that keeps refusing: the stream may start again at
/// any time.
const RETRY_MAX: Duration = Duration::from_secs(2);

/// A parent that abandons three groups within [`STRAIN_WITHIN`] has a congested or lossy link.
const STRAIN_MAX: u64 = 3 * STRAIN_GIVEN_UP;
const STRAIN_WITHIN: Duration = Duration::from_secs(60);
/// How long such a parent is avoided; doubled each time it proves no better afterwards, or no other
/// parent does.
const AVOID_FOR: Duration = Duration::from_secs(60);
const AVOID_FOR_MAX: Duration = Duration::from_secs(600);

/// A parent that becomes silent twice within this time is not taken back at once.
const SILENCES_WITHIN: Duration = Duration::from_secs(300);

/// First retry interval for a parent that has not yet learned of the stream's new owner.
const OWNER_UNKNOWN_RETRY: Duration = Duration::from_millis(10);

/// When one parent is replaced by another.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ChoiceOptions {
    /// A better parent is taken back once it has been stable for this long (10 s). A shorter time
    /// ends a detour sooner, but follows an unstable parent back and forth.
    pub return_after: Duration,
    /// How long a stream that has no parent yet waits for the connection to a better one (300 ms).
    pub open_within: Duration,
    /// How long all planned parents must fail before the owner is asked directly (1 s). By then the
    /// cluster has planned a new tree if nodes died.
    pub last_resort_after: Duration,
    /// First retry interval for a parent that refused, doubled with each refusal (100 ms).
    pub retry: Duration,
    /// How long a parent may lack the stream itself before another is asked (1 s): it first looks
    /// for another parent of its own.
    pub flow_within: Duration,
}

impl Default for ChoiceOptions {
    fn default() -> Self {
        Self {
            return_after: Duration::from_secs(10),
            open_within: Duration::from_millis(300),
            last_resort_after: Duration::from_secs(1),
            retry: Duration::from_millis(100),
            flow_within: Duration::from_secs(1),
        }
    }
}

/// What decides from which nodes a stream may be received.
#[derive(Clone, Copy, Debug)]
pub struct Prospects {
    /// The node that wants the stream.
    pub node: u64,
    /// The stream's owner, which is another node.
    pub owner: u64,
    /// The node's parents by the plan; none if, as far as it knows, it is not part of the tree.
    pub planned: Option<Parents>,
    /// The node's present parent.
    pub current: Option<u64>,
    /// No parent has delivered the stream for a while: [`Choice::starves`].
    pub starves: bool,
}

impl Prospects {
    /// The candidates for a [`Choice`], the best first, and whether each is a last resort: the
    /// planned first parent; the present one, if it [may stay](may_stay); the planned second
    /// parent; and the owner, if no parent has delivered the stream for a while.
    pub fn parents(self, may_stay: impl FnOnce(u64) -> bool) -> impl Iterator<Item = (u64, bool)> {
        let first = self.planned.map_or(self.owner, |planned| planned.first);
        // Ahead of the second parent, so that only the first replaces it.
        let current = self.current.filter(|node| *node != first && may_stay(*node));
        let second = self.planned.and_then(|planned| planned.second);
        let owner = self.starves.then_some(self.owner);
        let ranked = [Some(first), current, second, owner];
        ranked.into_iter().enumerate().filter_map(move |(rank, node)| {
            let node = node.filter(|node| *node != self.node)?;
            let is_new = !ranked[..rank].contains(&Some(node));
            is_new.then_some((node, rank == 3))
        })
    }
}

/// Whether `node` may keep receiving a stream from `parent` for a while, whatever the plan says: a
/// node that has just come back is no reason to leave a parent that serves well. A parent that is
/// draining is left at once, and so is one that may receive the stream from here.
#[must_use]
pub fn may_stay(plan: &Plan, node: u64, parent: u64) -> bool {
    let depths = || plan.depth(parent).zip(plan.depth(node));
    plan.stays(parent) && depths().is_some_and(|(there, here)| there <= here)
}

/// The condition of a candidate.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Fitness {
    /// The connection is being opened.
    Opening,
    /// It answers, and has been stable since then.
    Ready(Instant),
    /// It does not answer, or is about to shut down.
    Unfit,
}

/// A parent that may be chosen.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Offer {
    /// The node.
    pub node: u64,
    /// Its condition.
    pub fitness: Fitness,
    /// Whether to use it only after the others have failed for a while.
    pub last_resort: bool,
}

/// Why a stream's parent changed; a label of metrics.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SwitchReason {
    /// There was no parent before.
    First,
    /// The plan no longer contains the previous parent.
    Planned,
    /// The previous parent became silent, disconnected or is about to shut down.
    Lost,
    /// The previous parent refused, or lacks the stream itself.
    Refused,
    /// A better parent is stable again.
    Better,
    /// The previous parent kept abandoning groups.
    Strained,
}

impl SwitchReason {
    /// A short name for metrics.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::First => "first",
            Self::Planned => "planned",
            Self::Lost => "lost",
            Self::Refused => "refused",
            Self::Better => "better",
            Self::Strained => "strained",
        }
    }
}

/// The outcome of a choice.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Decision {
    /// The new parent, if it changes.
    pub go: Option<(u64, SwitchReason)>,
    /// When to choose again if nothing happens before.
    pub again_at: Instant,
}

/// A parent that is avoided, for its bad link or repeated silence.
#[derive(Clone, Copy, Debug)]
struct Avoided {
    node: u64,
    until: Instant,
    duration: Duration,
}

#[derive(Clone, Copy, Debug)]
struct Backoff {
    until: Instant,
    next: Duration,
}

/// Chooses the parent of one stream; see the module.
#[derive(Clone, Debug)]
pub struct Choice {
    options: ChoiceOptions,
    current: Option<u64>,
    backoffs: HashMap<u64, Backoff>,
    /// Since when no parent delivers the stream.
    starved_since: Option<Instant>,
    /// When the stream last got a new owner: before that the planned parents had no chance.
    owner_changed_at: Option<Instant>,
    /// Since when the present parent does not deliver the stream.
    idle_since: Option<Instant>,
    /// Why the last parent was left.
    last_reason: Option<SwitchReason>,
    /// The weight of all abandoned groups at the last check, and its time.
    strain: Option<(u64, Instant)>,
    avoided: Option<Avoided>,
    /// The last parent that became silent, and when.
    last_silence: Option<(u64, Instant)>,
    /// When a parent last abandoned too many groups.
    strained_at: Option<Instant>,
    /// The avoided parent is still to be replaced.
    must_leave: bool,
}

impl Choice {
    /// For a stream that is wanted from `now` on.
    #[must_use]
    pub fn new(options: ChoiceOptions, now: Instant) -> Self {
        Self {
            options,
            current: None,
            backoffs: HashMap::new(),
            starved_since: Some(now),
            owner_changed_at: None,
            idle_since: None,
            last_reason: None,
            strain: None,
            avoided: None,
            last_silence: None,
            strained_at: None,
            must_leave: false,
        }
    }

    /// The present parent.
    #[must_use]
    pub fn current(&self) -> Option<u64> {
        self.current
    }

    /// Since when no parent delivers the stream.
    #[must_use]
    pub fn starved_since(&self) -> Option<Instant> {
        self.starved_since
    }

    /// Whether no parent has delivered the stream for long enough that a last resort may be used.
    #[must_use]
    pub fn starves(&self, now: Instant) -> bool {
        self.starved_since.is_some_and(|since| now >= self.last_resort_at(since))
    }

    fn last_resort_at(&self, starved_since: Instant) -> Instant {
        let since = self.owner_changed_at.map_or(starved_since, |at| at.max(starved_since));
        since + self.options.last_resort_after
    }

    /// Notes whether the present parent says that it delivers the stream. Returns `true` if it has
    /// just stopped: then [choose](Self::choose) again.
    pub fn observe(&mut self, delivers: bool, now: Instant) -> bool {
        if delivers {
            (self.starved_since, self.idle_since) = (None, None);
            if let Some(node) = self.current {
                self.backoffs.remove(&node);
            }
            return false;
        }
        self.starved_since.get_or_insert(now);
        let stopped = self.current.is_some() && self.idle_since.is_none();
        if stopped {
            self.idle_since = Some(now);
        }
        stopped
    }

    /// Takes the total weight of abandoned groups
    /// ([`Intake::strain`](crate::intake::Intake::strain)), or `None` for a stream that no viewer
    /// watches. Returns `true` if the present parent answers but keeps abandoning groups: then
    /// [choose](Self::choose) again.
    pub fn observe_strain(&mut self, strain: Option<u64>, now: Instant) -> bool {
        let Some(strain) = strain else {
            self.strain = None;
            return false;
        };
        let (before, since) = *self.strain.get_or_insert((strain, now));
        let strains = strain >= before + STRAIN_MAX;
        if strains || now >= since + STRAIN_WITHIN {
            self.strain = Some((strain, now));
        }
        // After a long time without losses, this parent's own link is to blame.
        let is_long_ago = |at: Instant| now >= at + STRAIN_WITHIN * 2;
        let is_new = strains && self.strained_at.replace(now).is_none_or(is_long_ago);
        // Avoid one parent at a time: if the next one also abandons groups, the cause is not the
        // parent. A node that returned to the avoided parent because there was no other tries again
        // after a while.
        let last = self.avoided;
        let may_leave = last.is_none_or(|avoided| {
            let is_back = self.current == Some(avoided.node);
            let tries_at =
                if is_back { avoided.until - avoided.duration + AVOID_FOR } else { avoided.until };
            is_new || now >= tries_at
        });
        let Some(node) = self.current.filter(|_| strains && may_leave) else { return false };
        let again = last.filter(|avoided| now < avoided.until + avoided.duration * 2);
        let duration = again.map_or(AVOID_FOR, |avoided| (avoided.duration * 2).min(AVOID_FOR_MAX));
        (self.avoided, self.must_leave) =
            (Some(Avoided { node, until: now + duration, duration }), true);
        true
    }

    /// The present parent refuses: prefer others for a while.
    pub fn refused(&mut self, now: Instant) {
        self.leave_refusing(self.options.retry, now);
    }

    /// The present parent does not know the new owner yet, which takes it some milliseconds.
    pub fn owner_unknown(&mut self, now: Instant) {
        self.leave_refusing(OWNER_UNKNOWN_RETRY, now);
    }

    /// Another node than the present parent should deliver the stream, and does not.
    pub fn failed(&mut self, node: u64, now: Instant) {
        self.back_off(node, self.options.retry, now);
    }

    fn leave_refusing(&mut self, first: Duration, now: Instant) {
        if let Some(node) = self.leave(SwitchReason::Refused, now) {
            self.back_off(node, first, now);
        }
    }

    fn back_off(&mut self, node: u64, first: Duration, now: Instant) {
        self.backoffs.retain(|_, backoff| now < backoff.until + RETRY_MAX * 2);
        if self.backoffs.len() >= BACKOFFS_MAX {
            self.backoffs.clear();
        }
        let wait = self.backoffs.get(&node).map_or(first, |backoff| backoff.next);
        let backoff = Backoff { until: now + wait, next: (wait * 2).min(RETRY_MAX) };
        self.backoffs.insert(node, backoff);
    }

    /// The hop to the present parent has ended.
    pub fn lost(&mut self, now: Instant) {
        if let Some(node) = self.leave(SwitchReason::Lost, now) {
            self.note_silence(node, now);
        }
    }

    /// A parent has become silent. If that happens repeatedly, it is not taken back as soon as it
    /// answers: each time, all nodes below see a pause.
    fn note_silence(&mut self, node: u64, now: Instant) {
        let before = self.last_silence.replace((node, now));
        // It had been taken back in between.
        let again = before.is_some_and(|(silent, at)| {
            silent == node && (at + self.options.return_after..at + SILENCES_WITHIN).contains(&now)
        });
        if again {
            let last =
                self.avoided.filter(|it| it.node == node && now < it.until + it.duration * 2);
            let duration =
                last.map_or(AVOID_FOR, |avoided| (avoided.duration * 2).min(AVOID_FOR_MAX));
            self.avoided = Some(Avoided { node, until: now + duration, duration });
        }
    }

    fn leave(&mut self, reason: SwitchReason, now: Instant) -> Option<u64> {
        let node = self.current.take()?;
        self.starved_since.get_or_insert(now);
        self.idle_since = None;
        self.last_reason = Some(reason);
        Some(node)
    }

    /// The stream has a new owner, so earlier refusals no longer count. Without this, all relays
    /// would turn to the new owner at once after a publisher's pause.
    pub fn owner_changed(&mut self, now: Instant) {
        self.backoffs.clear();
        self.owner_changed_at = Some(now);
    }

    /// Chooses among `offers`, the best first.
    pub fn choose(&mut self, offers: &[Offer], now: Instant) -> Decision {
        let Some(current) = self.current else {
            return self.find(offers, self.last_reason.unwrap_or(SwitchReason::First), now);
        };
        let Some((at, offer)) = offers.iter().enumerate().find(|(_, o)| o.node == current) else {
            return self.find(offers, SwitchReason::Planned, now);
        };
        if offer.fitness == Fitness::Unfit {
            self.starved_since.get_or_insert(now);
            let decision = self.find(offers, SwitchReason::Lost, now);
            if decision.go.is_some() {
                self.note_silence(current, now);
            }
            return decision;
        }
        let mut again_at = now + self.options.return_after;
        if let Some(since) = self.idle_since {
            let idle_at = since + self.options.flow_within;
            if idle_at <= now {
                return self.find(offers, SwitchReason::Refused, now);
            }
            again_at = idle_at;
        }
        if self.must_leave
            && self.avoided.is_some_and(|avoided| avoided.node == current && now < avoided.until)
        {
            // Only once: a stream that returns to this parent has found no better one.
            let decision = self.find(offers, SwitchReason::Strained, now);
            self.must_leave = decision.go.is_none();
            return decision;
        }
        for offer in offers.iter().take(at).filter(|offer| !offer.last_resort) {
            let Fitness::Ready(since) = offer.fitness else { continue };
            let stable_since =
                self.backoffs.get(&offer.node).map_or(since, |backoff| since.max(backoff.until));
            let avoided = self.avoided.filter(|avoided| avoided.node == offer.node);
            let stable_since =
                avoided.map_or(stable_since, |avoided| stable_since.max(avoided.until));
            let steady_at = stable_since + self.options.return_after;
            if steady_at <= now {
                return Self::go(offer.node, SwitchReason::Better, again_at);
            }
            again_at = again_at.min(steady_at);
        }
        Decision { go: None, again_at }
    }

    /// The best parent that can serve now, while the present one cannot.
    fn find(&mut self, offers: &[Offer], reason: SwitchReason, now: Instant) -> Decision {
        let mut again_at = now + self.options.open_within;
        let starved_since = self.starved_since.unwrap_or(now);
        let wait_until = starved_since + self.options.open_within;
        let last_resort_at = self.last_resort_at(starved_since);
        let only_last_resorts = offers.iter().all(|offer| offer.last_resort);
        for offer in offers.iter().filter(|offer| Some(offer.node) != self.current) {
            if let Some(backoff) =
                self.backoffs.get(&offer.node).filter(|backoff| now < backoff.until)
            {
                again_at = again_at.min(backoff.until);
                continue;
            }
            if offer.last_resort && !only_last_resorts && now < last_resort_at {
                again_at = again_at.min(last_resort_at);
                continue;
            }
            match offer.fitness {
                Fitness::Ready(_) => {
                    if reason == SwitchReason::Refused {
                        self.refused(now);
                    }
                    return Self::go(offer.node, reason, again_at);
                }
                Fitness::Opening if reason == SwitchReason::First && now < wait_until => {
                    return Decision { go: None, again_at: again_at.min(wait_until) };
                }
                Fitness::Opening | Fitness::Unfit => {}
            }
        }
        Decision { go: None, again_at }
    }

    fn go(node: u64, reason: SwitchReason, again_at: Instant) -> Decision {
        Decision { go: Some((node, reason)), again_at }
    }

    /// The stream is received from `node` from now on.
    pub fn switched_to(&mut self, node: u64, now: Instant) {
        self.current = Some(node);
        self.idle_since = Some(now);
    }
}

#[cfg(test)]
#[allow(clippy::disallowed_methods, reason = "tests begin at some time")]
mod tests;
