//! Decides which unused sources stay dormant within a limit on their memory, and which sleep.

#[cfg(test)]
mod tests;

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use headwater_media::StreamName;
use tokio::time::Instant;

use super::footprint::Footprint;

/// How often all sources are compared.
const PLAN_INTERVAL: Duration = Duration::from_secs(1);
/// An evicted source is dormant again once it has fitted into this percentage of the limit for this
/// long. So neither a varying bitrate nor a short visit to another source makes it alternate.
const RETURN_PERCENT: u64 = 90;
const RETURN_AFTER: Duration = Duration::from_secs(300);

/// What an unused source needs to be dormant.
#[derive(Clone, Copy)]
pub(super) struct Demand {
    pub(super) footprint: Footprint,
    /// `None` if nobody has used it since the node started.
    pub(super) last_use: Option<Instant>,
}

/// Why a source cannot be dormant. Sizes are in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Shortage {
    needed: Footprint,
    held: u64,
    limit: u64,
}

impl fmt::Display for Shortage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mebibytes = |bytes: u64| bytes as f64 / f64::from(1 << 20);
        let [needed, held, limit] = [self.needed.bytes, self.held, self.limit].map(mebibytes);
        if !self.needed.is_measured {
            return write!(
                f,
                "its size is not known before its second keyframe, and the {needed:.1} MiB that it \
                 counts as until then do not fit into [limits] dormant_memory_share"
            );
        }
        write!(
            f,
            "it needs {needed:.1} MiB to be dormant, and other sources hold {held:.1} of the \
             {limit:.1} MiB that [limits] dormant_memory_share allows"
        )?;
        if self.held + self.needed.bytes > self.limit {
            return f.write_str(": raise that");
        }
        let minutes = RETURN_AFTER.as_secs() / 60;
        write!(f, "; it sleeps until it has fitted into {RETURN_PERCENT} % for {minutes} minutes")
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Dormant,
    /// Asleep until there is room.
    Waiting,
    /// Asleep since it had to make room.
    Evicted {
        fits_since: Option<Instant>,
    },
}

struct Account {
    demand: Demand,
    state: State,
}

impl Account {
    /// What it counts against the limit.
    fn held(&self) -> u64 {
        if self.state == State::Dormant { self.demand.footprint.bytes } else { 0 }
    }
}

/// A node's unused sources. Those used most recently stay dormant, and among equals the smallest.
#[derive(Default)]
pub(super) struct Budget {
    accounts: BTreeMap<StreamName, Account>,
    /// In bytes, like `held`.
    limit: u64,
    /// The sum of [`Account::held`].
    held: u64,
    /// What all would hold if none slept.
    wanted: u64,
    planned_at: Option<Instant>,
}

impl Budget {
    pub(super) fn held(&self) -> u64 {
        self.held
    }

    pub(super) fn wanted(&self) -> u64 {
        self.wanted
    }

    /// Asks whether a source may be dormant. Each repeats that for as long as it is unused.
    ///
    /// # Errors
    /// It must sleep.
    pub(super) fn request(
        &mut self,
        stream: &StreamName,
        demand: Demand,
        limit: u64,
        now: Instant,
    ) -> Result<(), Shortage> {
        self.set_limit(limit);
        match self.accounts.get_mut(stream) {
            Some(account) => {
                self.held -= account.held();
                self.wanted -= account.demand.footprint.bytes;
                account.demand = demand;
                self.held += account.held();
            }
            None => self.open(stream, demand),
        }
        self.wanted += demand.footprint.bytes;
        if self.planned_at.is_none_or(|at| now >= at + PLAN_INTERVAL) {
            self.planned_at = Some(now);
            self.plan(now);
        }
        if self.accounts.get(stream).is_some_and(|account| account.state == State::Dormant) {
            return Ok(());
        }
        Err(Shortage { needed: demand.footprint, held: self.held, limit })
    }

    /// Forgets a source that is in use or disconnected. Returns whether it was known.
    pub(super) fn release(&mut self, stream: &StreamName) -> bool {
        let Some(account) = self.accounts.remove(stream) else { return false };
        self.held -= account.held();
        self.wanted -= account.demand.footprint.bytes;
        true
    }

    /// A higher limit applies without [`RETURN_AFTER`].
    fn set_limit(&mut self, limit: u64) {
        if limit > self.limit {
            let asleep =
                self.accounts.values_mut().filter(|account| account.state != State::Dormant);
            for account in asleep {
                account.state = State::Waiting;
            }
        }
        self.limit = limit;
    }

    fn open(&mut self, stream: &StreamName, demand: Demand) {
        let fits = self.held + demand.footprint.bytes <= self.limit;
        // The next plan makes room for it. A guessed size evicts nobody.
        let has_priority = demand.last_use.is_some() && demand.footprint.is_measured;
        let state = if fits || has_priority { State::Dormant } else { State::Waiting };
        let account = Account { demand, state };
        self.held += account.held();
        self.accounts.insert(stream.clone(), account);
    }

    fn plan(&mut self, now: Instant) {
        let mut ranked: Vec<_> = self.accounts.values_mut().collect();
        ranked.sort_by_key(|account| {
            (Reverse(account.demand.last_use), account.demand.footprint.bytes)
        });
        let kept = evict(&mut ranked, self.limit);
        self.held = admit(&mut ranked, kept, self.limit, now);
    }
}

/// Evicts the dormant sources that do not fit after those ranked higher. Returns what the rest hold.
fn evict(ranked: &mut [&mut Account], limit: u64) -> u64 {
    let mut held = 0;
    for account in ranked {
        if held + account.held() > limit {
            account.state = State::Evicted { fits_since: None };
        }
        held += account.held();
    }
    held
}

/// Makes sleeping sources dormant where there is room beside `held`. Returns what all then hold.
fn admit(ranked: &mut [&mut Account], mut held: u64, limit: u64, now: Instant) -> u64 {
    // What the evicted sources will hold whose time to return is running.
    let mut promised = 0;
    for account in ranked {
        let bytes = account.demand.footprint.bytes;
        let is_admitted = match &mut account.state {
            State::Dormant => false,
            State::Waiting => held + bytes <= limit,
            State::Evicted { fits_since } => {
                let fits = held + promised + bytes <= limit / 100 * RETURN_PERCENT;
                *fits_since = fits.then(|| fits_since.unwrap_or(now));
                let is_due = fits_since.is_some_and(|since| now >= since + RETURN_AFTER);
                if fits && !is_due {
                    promised += bytes;
                }
                is_due
            }
        };
        if is_admitted {
            account.state = State::Dormant;
            held += bytes;
        }
    }
    held
}
