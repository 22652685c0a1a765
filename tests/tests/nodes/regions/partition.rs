//! Partitions between regions, and how relays recover from them.

use std::time::Duration;

use headwater_tests::namespace::run_isolated;
use headwater_tests::options::count_or;
use headwater_tests::wan::link::Fault;

use crate::regions::{Scenario, gateway};

/// Long enough for the cluster to mark the region's nodes as down.
const CUT: Duration = Duration::from_secs(5);
/// Long enough for the stream to flow again, too short for relays to return to a better parent.
const AFTER: Duration = Duration::from_secs(5);
/// Default of `[relay] gateways`.
const GATEWAYS: usize = 2;

#[test]
#[ignore = "too heavy for a small machine"]
fn after_a_partition_relays_pull_through_their_gateways_again() {
    run_isolated(cuts());
}

#[test]
#[ignore = "too heavy for a small machine"]
fn relays_cut_off_from_the_owners_region_pull_through_another_region() {
    run_isolated(detours());
}

async fn detours() {
    let scenario = Scenario::start().await;
    scenario.fleet.network.fault("b", "a", Fault::Cut).expect("two regions");
    // Parts from before the cut must not count.
    tokio::time::sleep(CUT).await;
    scenario.wait_for_parts().await;
    scenario.fleet.network.heal_all();
    scenario.fleet.wait_healthy().await.expect("all nodes are up again");
    scenario.wait_for_parts().await;
    scenario.finish().await;
}

async fn cuts() {
    let scenario = Scenario::start().await;
    for cut in 1..=count_or(1) {
        for other in ["a", "c"] {
            scenario.fleet.network.fault("b", other, Fault::Cut).expect("two regions");
        }
        tokio::time::sleep(CUT).await;
        scenario.fleet.network.heal_all();
        tokio::time::sleep(AFTER).await;
        let parents = gateway::parents(&scenario).await;
        let in_b = (0..parents.len()).filter(|at| scenario.fleet.specs[*at].region == "b");
        let from_origins = in_b.filter(|at| parents[*at].is_some_and(|parent| parent < 3)).count();
        println!("cut {cut}: {from_origins} relays of b pull from region a: {parents:?}");
        assert!(from_origins <= GATEWAYS, "{from_origins} relays bypass their gateways");
        scenario.fleet.wait_healthy().await.expect("all nodes are up again");
        scenario.wait_for_parts().await;
    }
    scenario.finish().await;
}
