//! Partitions between regions, and how relays recover from them.

use std::time::Duration;

use headwater_tests::namespace::run_isolated;
use headwater_tests::timing::env_or;
use headwater_tests::wan::link::Fault;

use crate::{Show, gateway};

/// Long enough for the cluster to mark the region's nodes as down.
const CUT: Duration = Duration::from_secs(5);
/// Long enough for the stream to flow again, too short for relays to return to a better parent.
const AFTER: Duration = Duration::from_secs(5);
/// Default of `[relay] gateways`.
const GATEWAYS: usize = 2;

#[test]
#[ignore = "a load for a small machine"]
fn relays_of_a_region_that_was_cut_off_take_the_stream_by_their_gateways_again() {
    run_isolated(cuts());
}

#[test]
#[ignore = "a load for a small machine"]
fn relays_that_no_longer_reach_the_owners_region_take_the_stream_by_another_one() {
    run_isolated(detours());
}

async fn detours() {
    let show = Show::begin().await;
    show.fleet.network.fault("b", "a", Fault::Cut).expect("two regions");
    // Parts from before the cut must not count.
    tokio::time::sleep(CUT).await;
    show.flows().await;
    show.fleet.network.mend_all();
    show.fleet.whole().await.expect("all nodes are up again");
    show.flows().await;
    show.end().await;
}

async fn cuts() {
    let show = Show::begin().await;
    for cut in 1..=env_or("REGIONS_CUTS", 1) {
        for other in ["a", "c"] {
            show.fleet.network.fault("b", other, Fault::Cut).expect("two regions");
        }
        tokio::time::sleep(CUT).await;
        show.fleet.network.mend_all();
        tokio::time::sleep(AFTER).await;
        let parents = gateway::parents(&show).await;
        let in_b = (0..parents.len()).filter(|at| show.fleet.seats[*at].region == "b");
        let from_origins = in_b.filter(|at| parents[*at].is_some_and(|parent| parent < 3)).count();
        println!("cut {cut}: {from_origins} relays of b take it from region a: {parents:?}");
        assert!(from_origins <= GATEWAYS, "{from_origins} relays went past their gateways");
        show.fleet.whole().await.expect("all nodes are up again");
        show.flows().await;
    }
    show.end().await;
}
