//! A rolling restart of a region's relays, as for an upgrade, must not affect viewers on the other
//! relays.

use std::time::{Duration, Instant};

use headwater_tests::namespace::run_isolated;
use headwater_tests::options::count_or;
use headwater_tests::timing::with_slack;

use crate::regions::Scenario;

/// Maximum interval between parts, normally 133 ms. A relay keeps pulling from its old parent until
/// the new one delivers.
const SILENCE_MAX: Duration = Duration::from_millis(400);
/// Time for a restart to take effect on the tree.
const AFTER: Duration = Duration::from_secs(3);

#[test]
#[ignore = "too heavy for a small machine"]
fn a_region_is_restarted_node_by_node_and_viewers_at_the_others_see_no_pause() {
    run_isolated(restarts());
}

async fn restarts() {
    let mut scenario = Scenario::start().await;
    let relays: Vec<_> = (0..scenario.fleet.specs.len())
        .filter(|at| scenario.fleet.specs[*at].region == "b")
        .collect();
    let mut longest = Duration::ZERO;
    for round in 1..=count_or(1) {
        for index in relays.clone() {
            let (name, began) = (scenario.fleet.specs[index].name, Instant::now());
            let output = scenario.fleet.members[0].command(&format!("cluster drain {name}")).await;
            let output = output.expect("the process is running");
            assert!(output.status.success(), "{}", output.err);
            scenario.fleet.members[index].signal("TERM").await.expect("the process is running");
            scenario.fleet.members[index].ended().await.expect("the node exits");
            scenario.restart(index).await;
            scenario.fleet.wait_healthy().await.expect("the node is up again");
            tokio::time::sleep(AFTER).await;
            let now = Instant::now();
            for other in relays.iter().filter(|other| **other != index) {
                let stall = scenario.recorder.stall(*other, began, now);
                let at = scenario.fleet.specs[*other].name;
                println!("round {round}: {name} restarted, at {at} at most {stall:?}");
                longest = longest.max(stall);
            }
            scenario.wait_for_parts().await;
        }
    }
    assert!(longest <= with_slack(SILENCE_MAX), "viewers saw nothing new for {longest:?}");
    assert_eq!(scenario.recorder.ledger.lock().totals().gaps, 0, "a frame was lost");
    scenario.finish().await;
}
