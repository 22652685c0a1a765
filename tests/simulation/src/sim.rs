//! Fault simulation in virtual time: openraft, our state machine and the claim protocol on several
//! nodes, over a seeded network and disks. QUIC, redb and real clocks are not simulated.
//!
//! Phase one injects delay, loss, reordering, duplicates, partitions, crashes that lose unsynced
//! writes, clock offset and drift, leadership transfers and membership changes. After each step
//! (`check`): one owner per epoch, no acknowledged claim lost, no group number reused, and all
//! replicas equal at the same index. In phase two the faults stop; the cluster must converge, and
//! every stream must be claimable. Finally the history of claims must be linearizable (`linear`),
//! and the log of an auction must agree with its receipts (`bidders`). `sale` has days of its own, with
//! the rooms' files and an operator. `crowd` has large clusters.
//!
//! `tests/run long simulation day` runs many seeds, and lists all that fail. `tests/run long replay
//! day --seed=N` repeats one: a seed fixes faults, network, disks, workload and election timeouts,
//! but not the polling order of tokio's `select!`.

mod bidders;
mod chaos;
mod check;
mod crowd;
mod disk;
mod linear;
mod net;
mod node;
mod publisher;
mod relays;
mod sale;
mod world;

use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

use self::chaos::Report;

/// A run stops after this many failed seeds: enough to see what they have in common.
const FAILURES_MAX: usize = 20;
/// A planted bug must show within this many seeds.
const BUG_SEEDS_MAX: u64 = 400;

/// The scenario and planted bugs of a run.
#[derive(Clone, Copy, Debug, Default)]
struct Options {
    /// A planted bug: votes are given before they are durable.
    vote_unsynced: bool,
    /// A planted bug: entries are acknowledged before they are durable.
    entries_unsynced: bool,
    /// A planted bug: a dead owner's stream is released with possibly stale numbers.
    guessed_numbers: bool,
    /// Inject only faults that cause elections: isolate one node and crash others.
    elections: bool,
    /// Inject only restarts that are too brief for an election, while disks are slow.
    restarts: bool,
    /// Also mark owners down frequently, and end their streams.
    deaths: bool,
    /// Also run an auction.
    bids: bool,
    /// Also have relays own streams.
    relays: bool,
    /// Frequent, colliding elections.
    fast_elections: bool,
}

/// A seeded random number generator (SplitMix64).
#[derive(Debug, Clone)]
pub(crate) struct Rng(u64);

impl Rng {
    pub(crate) fn new(seed: u64) -> Self {
        Self(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) ^ 0x5851_f42d_4c95_7f2d)
    }

    pub(crate) fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    /// A number in `from..to`.
    pub(crate) fn range(&mut self, from: u64, to: u64) -> u64 {
        from + self.next() % (to - from).max(1)
    }

    /// True with a probability of `permille` / 1000.
    pub(crate) fn permille(&mut self, permille: u64) -> bool {
        self.next() % 1000 < permille
    }

    /// An independent generator, so that one user's draws do not shift another's.
    pub(crate) fn fork(&mut self) -> Self {
        Self::new(self.next())
    }
}

/// Prints an event if `SIM_TRACE` is set; meant for a single seed.
fn trace(what: impl FnOnce() -> String) {
    if std::env::var_os("SIM_TRACE").is_some() {
        println!("{:>6} ms  {}", TRACE_START.with(|start| start.elapsed().as_millis()), what());
    }
}

thread_local! {
    static TRACE_START: tokio::time::Instant = tokio::time::Instant::now();
}

/// Runs one day in a runtime of its own.
fn simulate<T>(day: impl Future<Output = Result<T, String>>) -> Result<T, String> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .build()
        .map_err(|e| e.to_string())?;
    let result = runtime.block_on(Box::pin(day));
    runtime.shutdown_background();
    result
}

fn run(seed: u64, options: Options) -> Result<Report, String> {
    simulate(chaos::run(seed, options))
}

fn env(name: &str) -> Option<u64> {
    std::env::var(name).ok().and_then(|text| text.parse().ok())
}

/// The results of a range of seeds.
#[derive(Default)]
struct Outcome<R> {
    passed: u64,
    total: R,
    /// In the order in which they ended.
    failures: Vec<(u64, String)>,
}

fn run_seeds(first: u64, count: u64, options: Options, failures_max: usize) -> Outcome<Report> {
    run_days((first, count), failures_max, |seed| run(seed, options), Report::add)
}

/// Runs seeds on all cores until `failures_max` have failed.
fn run_days<R: Default + Send>(
    (first, count): (u64, u64),
    failures_max: usize,
    day: impl Fn(u64) -> Result<R, String> + Sync,
    add: fn(&mut R, &R),
) -> Outcome<R> {
    let next = AtomicU64::new(first);
    let outcome = Mutex::new(Outcome::<R>::default());
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    std::thread::scope(|scope| {
        for _ in 0..cores {
            scope.spawn(|| {
                loop {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    let enough = outcome.lock().unwrap().failures.len() >= failures_max;
                    if seed >= first + count || enough {
                        break;
                    }
                    let result = day(seed);
                    let mut outcome = outcome.lock().unwrap();
                    match result {
                        Ok(report) => {
                            outcome.passed += 1;
                            add(&mut outcome.total, &report);
                            if outcome.passed % 500 == 0 {
                                println!("{} of {count} seeds have passed", outcome.passed);
                            }
                        }
                        Err(error) => {
                            println!("seed {seed}: {error}");
                            outcome.failures.push((seed, error));
                        }
                    }
                }
            });
        }
    });
    outcome.into_inner().unwrap()
}

#[test]
fn a_bad_day_breaks_no_rule_and_all_settles() {
    let (first, count) = (env("SIM_FIRST").unwrap_or(0), env("SIM_SEEDS").unwrap_or(16));
    for _ in 0..env("SIM_REPEAT").unwrap_or(1) {
        let Outcome { passed, total, failures } =
            run_seeds(first, count, Options::default(), FAILURES_MAX);
        println!("{passed} of {count} seeds from {first} passed: {total:?}");
        if let Some((seed, error)) = failures.first() {
            let seeds: Vec<u64> = failures.iter().map(|(seed, _)| *seed).collect();
            panic!(
                "seeds {seeds:?} failed; {seed}: {error}\nreplay: tests/run long replay day --seed={seed}"
            );
        }
    }
}

/// Runs seeds with a planted bug until one detects it; `first` is a seed known to do so. That seed
/// must pass without the bug, or it has detected something else.
fn must_be_caught(first: u64, options: Options) {
    let catches = |seed| Some((seed, run(seed, options).err()?));
    let caught = (first..first + BUG_SEEDS_MAX).find_map(catches);
    let (seed, error) = caught.expect("a seed detects the bug");
    let healthy = Options {
        vote_unsynced: false,
        entries_unsynced: false,
        guessed_numbers: false,
        ..options
    };
    let passed = run(seed, healthy);
    assert!(passed.is_ok(), "seed {seed}, with the bug: {error}; without it: {passed:?}");
}

#[test]
fn a_bad_day_loses_doubles_and_reorders_no_bid() {
    let options = Options { bids: true, ..Options::default() };
    let Outcome { total, failures, .. } =
        run_seeds(env("SIM_FIRST").unwrap_or(0), env("SIM_SEEDS").unwrap_or(8), options, 1);
    println!("{total:?}");
    assert_eq!(failures, []);
    assert!(total.bids > 0);
}

#[test]
fn a_bad_day_breaks_no_rule_with_relays_that_own_streams() {
    let options = Options { relays: true, ..Options::default() };
    let Outcome { total, failures, .. } =
        run_seeds(env("SIM_FIRST").unwrap_or(0), env("SIM_SEEDS").unwrap_or(8), options, 1);
    println!("{total:?}");
    assert_eq!(failures, []);
    assert!(total.claims_of_relays > 0);
}

#[test]
fn a_vote_that_is_not_synced_is_caught() {
    let options = Options { elections: true, fast_elections: true, ..Options::default() };
    must_be_caught(0, Options { vote_unsynced: true, ..options });
}

#[test]
fn entries_that_are_not_synced_are_caught() {
    must_be_caught(0, Options { entries_unsynced: true, restarts: true, ..Options::default() });
}

#[test]
fn numbers_that_are_guessed_for_a_dead_owner_are_caught() {
    must_be_caught(3, Options { guessed_numbers: true, deaths: true, ..Options::default() });
}
