//! Measures the stalls of viewers downstream of a killed gateway.

use std::time::{Duration, Instant};

use headwater_tests::cluster::Viewers;
use headwater_tests::cluster::member::{POLL_INTERVAL, TIMEOUT};
use headwater_tests::namespace::run_isolated;
use headwater_tests::options::count_or;
use headwater_tests::timing::{percentile, with_slack};
use serde_json::Value;

use crate::regions::{STREAM, Scenario};

/// Frame interval of the clip.
const FRAME: Duration = Duration::from_micros(33_333);
/// `[hls] part_target`.
const PART: Duration = Duration::from_millis(135);
/// Maximum stall downstream of a killed gateway, beyond the part duration.
const STALL_MAX: Duration = Duration::from_millis(500);
/// Extra observation time, so that a stall is recorded in full.
const AFTER: Duration = Duration::from_millis(500);

#[test]
#[ignore = "too heavy for a small machine"]
fn a_killed_gateways_children_switch_to_their_second_parent() {
    run_isolated(killed_gateways());
}

/// The stream's tree as the node at `index` sees it.
async fn tree(scenario: &Scenario, index: usize) -> Value {
    let path = format!("/api/v1/cluster/tree/{STREAM}");
    let response = scenario.fleet.members[index].client().get(&path).await.expect("a response");
    assert_eq!(response.status, 200, "{:?}", response.text());
    serde_json::from_slice(&response.body).expect("JSON")
}

/// The index of each node's actual parent.
pub(crate) async fn parents(scenario: &Scenario) -> Vec<Option<usize>> {
    let mut parents = Vec::new();
    for index in 0..scenario.fleet.members.len() {
        let parent = tree(scenario, index).await["coming"]["parent"].as_u64();
        parents.push(parent.and_then(|id| usize::try_from(id).ok()?.checked_sub(1)));
    }
    parents
}

/// The relay in region b with the most children, and those children.
async fn gateway(scenario: &Scenario) -> (usize, Vec<usize>) {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let parents = parents(scenario).await;
        let children =
            |index| (0..parents.len()).filter(|at| parents[*at] == Some(index)).collect::<Vec<_>>();
        let in_b =
            (0..scenario.fleet.specs.len()).filter(|at| scenario.fleet.specs[*at].region == "b");
        let found = in_b.map(|index| (index, children(index)));
        if let Some(found) = found.max_by_key(|(_, children)| children.len())
            && !found.1.is_empty()
        {
            return found;
        }
        assert!(Instant::now() < deadline, "no relay of region b feeds another one");
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

async fn killed_gateways() {
    let mut scenario = Scenario::start().await;
    // One WHEP viewer on each relay, in addition to the LL-HLS recorder.
    let relays = 3..scenario.fleet.members.len();
    let mut viewers =
        Viewers::join(&scenario.fleet.members, STREAM, relays).await.expect("viewers");
    let (mut freezes, mut whep) = (Vec::new(), Vec::new());
    for kill in 1..=count_or(1) {
        let (victim, children) = gateway(&scenario).await;
        viewers.stalls().await.expect("all viewers receive media");
        let killed = Instant::now();
        scenario.fleet.members[victim].kill().await.expect("the node was running");
        viewers.abandon(victim).await;
        for index in (3..scenario.fleet.members.len()).filter(|at| *at != victim) {
            scenario.recorder.advance(index, 5).await.expect("the stream continues");
        }
        tokio::time::sleep(AFTER).await;
        let now = Instant::now();
        let name = |index: usize| scenario.fleet.specs[index].name;
        for index in children.iter().copied() {
            // Only what exceeds the normal interval between parts is a stall.
            let stall = scenario.recorder.stall(index, killed, now);
            let freeze = stall.saturating_sub(PART);
            println!(
                "kill {kill}: {}, below it {}: frozen for {freeze:?}",
                name(victim),
                name(index)
            );
            freezes.push(freeze);
        }
        let stalls = viewers
            .stalls_at(|index| children.contains(&index))
            .await
            .expect("all viewers receive media");
        println!("  WHEP stalls {stalls:?}");
        whep.extend(stalls);
        scenario.restart(victim).await;
        scenario.fleet.wait_healthy().await.expect("the node is up again");
        // Wait for two groups, so that the next kill is an independent failure.
        scenario.recorder.advance(victim, 10).await.expect("the node serves again");
        viewers.play(&scenario.fleet.members, victim).await.expect("playback restarts");
    }
    for (how, times) in [("LL-HLS", &freezes), ("WHEP", &whep)] {
        assert!(!times.is_empty(), "no {how} viewer was downstream of a gateway");
        let at = |percent| percentile(times, percent);
        let count = times.len();
        println!("{how}, {count} times: p50 {:?}, p99 {:?}, max {:?}", at(50), at(99), at(100));
        assert!(at(99) <= with_slack(STALL_MAX), "by {how} viewers saw a freeze of {:?}", at(99));
    }
    assert_eq!(viewers.frame_errors(FRAME), Vec::<String>::new());
    assert_eq!(scenario.recorder.ledger.lock().totals().gaps, 0, "a frame was lost");
    scenario.finish().await;
}
