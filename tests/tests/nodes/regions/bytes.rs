//! All nodes serve the same bytes while one relay is killed and another is drained.

use std::time::{Duration, Instant};

use headwater_tests::namespace::run_isolated;
use headwater_tests::options::seconds_or;

use crate::regions::Scenario;

#[test]
#[ignore = "too heavy for a small machine"]
fn nine_nodes_in_three_regions_serve_the_same_bytes_while_relays_die_and_drain() {
    run_isolated(same_bytes());
}

async fn same_bytes() {
    let mut scenario = Scenario::start().await;
    let length = Duration::from_secs(seconds_or(12).into());
    let began = Instant::now();
    let (killed, drained) =
        (scenario.fleet.index_of("b1").expect("b1"), scenario.fleet.index_of("b2").expect("b2"));
    tokio::time::sleep(length / 4).await;
    scenario.fleet.members[killed].kill().await.expect("the node was running");
    println!("b1 is killed after {:?}", began.elapsed());
    tokio::time::sleep(length / 4).await;
    scenario.restart(killed).await;
    let output = scenario.fleet.members[0]
        .command("cluster drain b2")
        .await
        .expect("the process is running");
    assert!(output.status.success(), "{}", output.err);
    tokio::time::sleep(length / 8).await;
    scenario.fleet.members[drained].signal("TERM").await.expect("the process is running");
    scenario.fleet.members[drained].ended().await.expect("the node exits");
    println!("b2 was drained after {:?}", began.elapsed());
    scenario.restart(drained).await;
    tokio::time::sleep(length.saturating_sub(began.elapsed())).await;
    scenario.fleet.wait_healthy().await.expect("all nodes are up");
    scenario.wait_for_parts().await;
    scenario.finish().await;
}
