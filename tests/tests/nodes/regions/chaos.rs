//! Injects a seeded random fault every twenty seconds.

use std::time::{Duration, Instant};

use headwater_tests::cluster::Member;
use headwater_tests::namespace::run_isolated;
use headwater_tests::options::{seconds_or, seed_or};
use headwater_tests::random::Random;
use headwater_tests::wan::link::Fault;

use crate::regions::{BETWEEN_REGIONS, NODES, Scenario};

/// Interval between faults; each is over before the next.
const FAULT_INTERVAL: Duration = Duration::from_secs(20);
/// How long a node is paused or a link is faulty.
const FAULT_DURATION: Duration = Duration::from_secs(5);
/// Possible clock offsets, in seconds.
const CLOCKS: [i64; 6] = [0, 1, -1, 30, -30, 3_600];

#[test]
#[ignore = "too heavy for a small machine"]
fn every_node_recovers_from_random_faults_and_stays_consistent() {
    run_isolated(chaos());
}

/// Resident memory of each node in MiB.
fn memory_mib(scenario: &Scenario) -> Vec<u64> {
    let resident = |pid: Option<u32>| {
        let status = std::fs::read_to_string(format!("/proc/{}/status", pid?)).ok()?;
        let line = status.lines().find(|line| line.starts_with("VmRSS:"))?;
        line.split_whitespace().nth(1)?.parse::<u64>().ok()
    };
    let members = scenario.fleet.members.iter();
    members.map(|member| resident(member.pid()).unwrap_or(0) / 1_024).collect()
}

async fn chaos() {
    let mut scenario = Scenario::prepared(Member::use_fake_clock).await;
    let seed = seed_or(1);
    let mut random = Random(seed.into());
    let began = Instant::now();
    let length = Duration::from_secs(seconds_or(60).into());
    let mut number = 0;
    while began.elapsed() < length {
        number += 1;
        let next = Instant::now() + FAULT_INTERVAL;
        let victim = random.below(NODES.len());
        let name = NODES[victim].name;
        let kind = random.below(5);
        let ahead = CLOCKS[random.below(CLOCKS.len())];
        let jump = format!("has a clock that jumps to {ahead:+} s");
        let what = ["is killed", "is paused", "is cut off", "has 20 % packet loss", &jump][kind];
        println!("{:?}: {name} {what} (seed {seed}, fault {number})", began.elapsed());
        match kind {
            0 => {
                scenario.fleet.members[victim].kill().await.expect("the node was running");
                scenario.restart(victim).await;
            }
            1 => {
                scenario.fleet.members[victim]
                    .signal("STOP")
                    .await
                    .expect("the process is running");
                tokio::time::sleep(FAULT_DURATION).await;
                scenario.fleet.members[victim].signal("CONT").await.expect("the node resumes");
            }
            2 => {
                scenario.fleet.network.fault(name, "*", Fault::Cut).expect("a host");
                tokio::time::sleep(FAULT_DURATION).await;
                scenario.fleet.network.heal_all();
            }
            // The offset persists until the next jump, even across restarts.
            4 => {
                scenario.fleet.members[victim].set_clock(ahead).expect("a fake clock");
                tokio::time::sleep(FAULT_DURATION).await;
            }
            _ => {
                let lossy = Fault::Degraded(BETWEEN_REGIONS.with_loss(200_000));
                scenario.fleet.network.fault(name, "*", lossy).expect("a host");
                tokio::time::sleep(FAULT_DURATION).await;
                scenario.fleet.network.heal_all();
            }
        }
        scenario.fleet.wait_healthy().await.expect("all nodes are up again");
        scenario.wait_for_parts().await;
        println!("  memory {:?} MiB", memory_mib(&scenario));
        tokio::time::sleep(next.saturating_duration_since(Instant::now())).await;
    }
    println!("{number} faults in {:?}", began.elapsed());
    scenario.wait_for_parts().await;
    scenario.finish().await;
}
