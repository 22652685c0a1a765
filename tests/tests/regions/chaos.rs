//! Injects a seeded random fault every twenty seconds.

use std::time::{Duration, Instant};

use headwater_tests::cluster::Member;
use headwater_tests::namespace::run_isolated;
use headwater_tests::random::Random;
use headwater_tests::timing::env_or;
use headwater_tests::wan::link::Fault;

use crate::{BETWEEN_REGIONS, SEATS, Show};

/// Interval between faults; each is over before the next.
const EVERY: Duration = Duration::from_secs(20);
/// How long a node is paused or a link is faulty.
const LASTS: Duration = Duration::from_secs(5);
/// Possible clock offsets, in seconds.
const CLOCKS: [i64; 6] = [0, 1, -1, 30, -30, 3_600];

#[test]
#[ignore = "a load for a small machine"]
fn whatever_befalls_a_cluster_every_node_plays_in_the_end_and_numbers_never_lie() {
    run_isolated(chaos());
}

/// Resident memory of each node in MiB.
fn memory_mib(show: &Show) -> Vec<u64> {
    let resident = |pid: Option<u32>| {
        let status = std::fs::read_to_string(format!("/proc/{}/status", pid?)).ok()?;
        let line = status.lines().find(|line| line.starts_with("VmRSS:"))?;
        line.split_whitespace().nth(1)?.parse::<u64>().ok()
    };
    let members = show.fleet.members.iter();
    members.map(|member| resident(member.pid()).unwrap_or(0) / 1_024).collect()
}

async fn chaos() {
    let mut show = Show::prepared(Member::own_clock).await;
    let seed = env_or("REGIONS_SEED", 1);
    let mut chance = Random(seed.into());
    let began = Instant::now();
    let length = Duration::from_secs(env_or("REGIONS_CHAOS_SECONDS", 60).into());
    let mut number = 0;
    while began.elapsed() < length {
        number += 1;
        let next = Instant::now() + EVERY;
        let victim = chance.below(SEATS.len());
        let name = SEATS[victim].name;
        let kind = chance.below(5);
        let ahead = CLOCKS[chance.below(CLOCKS.len())];
        let jump = format!("has a clock that jumps to {ahead:+} s");
        let what =
            ["is killed", "is stopped", "is cut off", "is on a line that loses 20 %", &jump][kind];
        println!("{:?}: {name} {what} (seed {seed}, fault {number})", began.elapsed());
        match kind {
            0 => {
                show.fleet.members[victim].kill().await.expect("it ran");
                show.restart(victim).await;
            }
            1 => {
                show.fleet.members[victim].signal("STOP").await.expect("it runs");
                tokio::time::sleep(LASTS).await;
                show.fleet.members[victim].signal("CONT").await.expect("it is there");
            }
            2 => {
                show.fleet.network.fault(name, "*", Fault::Cut).expect("a host");
                tokio::time::sleep(LASTS).await;
                show.fleet.network.mend_all();
            }
            // The offset persists until the next jump, even across restarts.
            4 => {
                show.fleet.members[victim].set_clock(ahead).expect("a clock of its own");
                tokio::time::sleep(LASTS).await;
            }
            _ => {
                let lossy = Fault::Like(BETWEEN_REGIONS.losing(200_000));
                show.fleet.network.fault(name, "*", lossy).expect("a host");
                tokio::time::sleep(LASTS).await;
                show.fleet.network.mend_all();
            }
        }
        show.fleet.whole().await.expect("all nodes are up again");
        show.flows().await;
        println!("  memory {:?} MiB", memory_mib(&show));
        tokio::time::sleep(next.saturating_duration_since(Instant::now())).await;
    }
    println!("{number} faults in {:?}", began.elapsed());
    show.flows().await;
    show.end().await;
}
