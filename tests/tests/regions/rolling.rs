//! A rolling restart of a region's relays, as for an upgrade, must not affect viewers on the other
//! relays.

use std::time::{Duration, Instant};

use headwater_tests::namespace::run_isolated;
use headwater_tests::timing::{env_or, with_slack};

use crate::Show;

/// Maximum interval between parts, normally 200 ms. A relay keeps pulling from its old parent until
/// the new one delivers.
const SILENCE_MAX: Duration = Duration::from_millis(400);
/// Time for a restart to take effect on the tree.
const AFTER: Duration = Duration::from_secs(3);

#[test]
#[ignore = "a load for a small machine"]
fn a_region_is_restarted_node_by_node_and_viewers_at_the_others_see_no_pause() {
    run_isolated(restarts());
}

async fn restarts() {
    let mut show = Show::begin().await;
    let relays: Vec<_> =
        (0..show.fleet.seats.len()).filter(|at| show.fleet.seats[*at].region == "b").collect();
    let mut longest = Duration::ZERO;
    for round in 1..=env_or("REGIONS_RESTARTS", 1) {
        for place in relays.clone() {
            let (name, began) = (show.fleet.seats[place].name, Instant::now());
            let said = show.fleet.members[0].command(&format!("cluster drain {name}")).await;
            let said = said.expect("it runs");
            assert!(said.status.success(), "{}", said.err);
            show.fleet.members[place].signal("TERM").await.expect("it runs");
            show.fleet.members[place].ended().await.expect("it ends by itself");
            show.restart(place).await;
            show.fleet.whole().await.expect("it is up again");
            tokio::time::sleep(AFTER).await;
            let now = Instant::now();
            for other in relays.iter().filter(|other| **other != place) {
                let silence = show.recorder.silence(*other, began, now);
                let at = show.fleet.seats[*other].name;
                println!("round {round}: {name} restarted, at {at} at most {silence:?}");
                longest = longest.max(silence);
            }
            show.flows().await;
        }
    }
    assert!(longest <= with_slack(SILENCE_MAX), "viewers saw nothing new for {longest:?}");
    assert_eq!(show.recorder.ledger.lock().totals().gaps, 0, "a frame was lost");
    show.end().await;
}
