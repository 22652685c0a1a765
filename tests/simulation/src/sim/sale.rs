//! A bad day in a saleroom: Raft and the real rooms, on disks that fill, fail, lose unsynced writes and
//! flip bytes, while an operator replaces origins as the manual allows.
//!
//! At the end every origin must hold every receipt's entry in a synced file, the receiver must have
//! every closing, no lot may have closed in an outage, and an earlier cluster's log must still be there.
//!
//! `tests/run long simulation sale` runs many seeds.

mod audit;
mod faults;
mod operator;
mod origin;
mod people;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use self::audit::Books;
use self::faults::Faults;
use self::origin::Origin;
use super::net::Net;
use super::world::World;
use super::{FAILURES_MAX, Outcome, Rng, env, run_days, simulate};
use headwater_cluster::id::NodeId;
use headwater_cluster::raft::PeerAddress;

const STEP: Duration = Duration::from_millis(25);
/// Ten seconds.
const STEPS: u64 = 400;
/// Covers two background checks of the files, and the wait for an origin that does not answer.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(60);

/// A fault that is planted to see that the simulation finds it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Bug {
    /// A snapshot forgets the entries that could not be written.
    SnapshotDropsUnwritten,
    /// The rooms' files are not synced.
    NoSync,
    /// Checks do not see the bytes that have changed.
    DamageUnseen,
    /// A file that does not fit is replaced, and not kept.
    Overwrites,
    /// Origins vote and are removed without regard to the logs.
    UnguardedReplacement,
    /// Only elections extend lots.
    OutageUnnoticed,
    /// Closings are sent once, from memory.
    ClosingsFromMemory,
}

/// Event counts of a day.
#[derive(Clone, Copy, Debug, Default)]
struct Tally {
    bids: usize,
    closings: usize,
    crashes: u64,
    outages: usize,
    disk_faults: u64,
    flips: u64,
    replacements: u64,
    refused_removals: u64,
    snapshots: u64,
}

impl Tally {
    fn add(&mut self, other: &Self) {
        self.bids += other.bids;
        self.closings += other.closings;
        self.crashes += other.crashes;
        self.outages += other.outages;
        self.disk_faults += other.disk_faults;
        self.flips += other.flips;
        self.replacements += other.replacements;
        self.refused_removals += other.refused_removals;
        self.snapshots += other.snapshots;
    }
}

/// The cluster of one seed, and what its people know.
struct Saleroom {
    world: Arc<World>,
    bug: Option<Bug>,
    /// Those whose disks still exist.
    origins: Mutex<BTreeMap<NodeId, Origin>>,
    /// Origins that the operator has stopped, so that they do not restart by themselves.
    stopped: Mutex<BTreeSet<NodeId>>,
    books: Mutex<Books>,
    rng: Mutex<Rng>,
}

impl Saleroom {
    /// Milliseconds since 1970, on every clock.
    fn now(&self) -> u64 {
        1_700_000_000_000 + self.world.ticks() / 1_000
    }

    fn range(&self, from: u64, to: u64) -> u64 {
        self.rng.lock().range(from, to)
    }

    fn permille(&self, permille: u64) -> bool {
        self.rng.lock().permille(permille)
    }

    fn pick<T>(&self, items: impl IntoIterator<Item = T>) -> Option<T> {
        let items: Vec<_> = items.into_iter().collect();
        let at = self.range(0, items.len() as u64);
        items.into_iter().nth(at as usize)
    }

    fn ids(&self) -> Vec<NodeId> {
        self.origins.lock().keys().copied().collect()
    }

    async fn pause(&self, from_ms: u64, to_ms: u64) {
        tokio::time::sleep(Duration::from_millis(self.range(from_ms, to_ms))).await;
    }

    async fn step(&self) -> Result<(), String> {
        tokio::time::sleep(STEP).await;
        self.world.check();
        self.world.ledger.lock().result()
    }

    fn describe_hold_up(&self) -> String {
        let faults: Vec<_> =
            self.ids().into_iter().filter_map(|id| self.hub(id)?.faults().pop()).collect();
        let operator = self.books.lock().operator_waits_for;
        format!("the day does not end. The operator last waited for {operator}; faults: {faults:?}")
    }

    async fn run(self: &Arc<Self>, count: u64) -> Result<(), String> {
        let ids: Vec<_> = (0..count).map(|_| self.add_origin()).collect();
        self.leave_earlier_log(ids[0]);
        for id in &ids {
            self.start(*id).await?;
        }
        let members: BTreeMap<_, _> = ids.iter().map(|id| (*id, PeerAddress::default())).collect();
        let first = self.raft(ids[0]).ok_or("the first origin does not run")?;
        first.initialize(members).await.map_err(|error| error.to_string())?;
        people::open_lots(self).await;
        let until = Instant::now() + STEP * STEPS as u32;
        let mut work = vec![
            tokio::spawn(people::auctioneer(Arc::clone(self), until)),
            tokio::spawn(operator::run(Arc::clone(self), count, until)),
        ];
        let mut faults = Faults::default();
        for step in 0..STEPS {
            faults.inject(self).await?;
            if self.permille(200) {
                work.push(tokio::spawn(people::bid(Arc::clone(self), step + 1)));
            }
            self.step().await?;
        }
        faults.end(self).await?;
        let deadline = Instant::now() + SETTLE_TIMEOUT;
        // An audit verifies every log, and with a planted bug it fails until the deadline.
        let steps_per_audit = if self.bug.is_some() { 200 } else { 10 };
        loop {
            for _ in 0..steps_per_audit {
                self.step().await?;
            }
            let audit = match work.iter().all(|task| task.is_finished()) {
                true => audit::check(self),
                false => Err(self.describe_hold_up()),
            };
            if audit.is_ok() || Instant::now() > deadline {
                return audit;
            }
        }
    }
}

async fn day(seed: u64, bug: Option<Bug>) -> Result<Tally, String> {
    let mut rng = Rng::new(seed);
    let (net, began) = (Net::new(rng.fork()), Instant::now());
    let world = Arc::new(World { ledger: Mutex::default(), net, nodes: Mutex::default(), began });
    let sale = Arc::new(Saleroom {
        world,
        bug,
        origins: Mutex::default(),
        stopped: Mutex::default(),
        books: Mutex::default(),
        rng: Mutex::new(rng),
    });
    let result = sale.run([3, 3, 3, 1, 3, 3, 1, 5][seed as usize % 8]).await;
    // The hubs refer to the saleroom.
    sale.ids().into_iter().for_each(|id| sale.discard(id));
    let books = sale.books.lock();
    let (bids, closings, outages) =
        (books.receipts.len(), books.closings.len(), books.outages.len());
    result.map(|()| Tally {
        bids,
        closings,
        outages,
        snapshots: sale.world.net.snapshots(),
        ..books.tally
    })
}

#[test]
fn a_sale_loses_nothing_to_disks_and_operators() {
    let seeds = (env("SIM_FIRST").unwrap_or(0), env("SIM_SEEDS").unwrap_or(16));
    for _ in 0..env("SIM_REPEAT").unwrap_or(1) {
        let Outcome { passed, total, failures } =
            run_days(seeds, FAILURES_MAX, |seed| simulate(day(seed, None)), Tally::add);
        println!("{passed} of {} seeds from {} passed: {total:?}", seeds.1, seeds.0);
        assert_eq!(failures, [], "replay: tests/run long replay sale --seed=N");
        assert!(total.bids > 0);
    }
}

/// Runs seeds from `first` with a planted bug, until one fails with these words.
fn must_be_caught(bug: Bug, first: u64, words: &str) {
    let catches = |seed| {
        let error = simulate(day(seed, Some(bug))).err()?;
        error.contains(words).then_some((seed, error))
    };
    let caught = (first..first + super::BUG_SEEDS_MAX).find_map(catches);
    let (seed, error) = caught.unwrap_or_else(|| panic!("no seed caught {bug:?}"));
    let healthy = simulate(day(seed, None));
    assert!(healthy.is_ok(), "seed {seed}, with the bug: {error}; without it: {healthy:?}");
}

#[test]
fn a_snapshot_that_forgets_unwritten_entries_is_caught() {
    must_be_caught(Bug::SnapshotDropsUnwritten, 3, "no origin ");
}

#[test]
fn a_file_that_is_not_synced_is_caught() {
    must_be_caught(Bug::NoSync, 0, "no origin ");
}

#[test]
fn damage_that_is_not_noticed_is_caught() {
    must_be_caught(Bug::DamageUnseen, 4, "is damaged");
}

#[test]
fn a_log_that_is_overwritten_is_caught() {
    must_be_caught(Bug::Overwrites, 2, "earlier log");
}

#[test]
fn a_replacement_without_regard_to_the_logs_is_caught() {
    must_be_caught(Bug::UnguardedReplacement, 6, "no origin ");
}

#[test]
fn a_lot_that_closes_in_an_outage_is_caught() {
    must_be_caught(Bug::OutageUnnoticed, 1, "nobody could bid");
}

#[test]
fn a_closing_that_is_sent_only_once_is_caught() {
    must_be_caught(Bug::ClosingsFromMemory, 1, "never reached");
}
