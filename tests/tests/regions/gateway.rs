//! Measures the stalls of viewers downstream of a killed gateway.

use std::time::{Duration, Instant};

use headwater_tests::cluster::Viewers;
use headwater_tests::cluster::member::{LOOK, PATIENCE};
use headwater_tests::namespace::run_isolated;
use headwater_tests::timing::{env_or, percentile, with_slack};
use serde_json::Value;

use crate::{STREAM, Show};

/// Frame interval of the clip.
const FRAME: Duration = Duration::from_micros(33_333);
/// `[hls] part_target`.
const PART: Duration = Duration::from_millis(200);
/// Maximum stall downstream of a killed gateway, beyond the part duration.
const FREEZE_MAX: Duration = Duration::from_millis(500);
/// Extra observation time, so that a stall is recorded in full.
const AFTER: Duration = Duration::from_millis(500);

#[test]
#[ignore = "a load for a small machine"]
fn a_killed_gateways_children_go_on_from_their_second_parent() {
    run_isolated(killed_gateways());
}

/// The stream's tree as the node at `place` sees it.
async fn tree(show: &Show, place: usize) -> Value {
    let path = format!("/api/v1/cluster/tree/{STREAM}");
    let answer = show.fleet.members[place].client().get(&path).await.expect("an answer");
    assert_eq!(answer.status, 200, "{:?}", answer.text());
    serde_json::from_slice(&answer.body).expect("JSON")
}

/// The index of each node's actual parent.
pub(crate) async fn parents(show: &Show) -> Vec<Option<usize>> {
    let mut parents = Vec::new();
    for place in 0..show.fleet.members.len() {
        let parent = tree(show, place).await["coming"]["parent"].as_u64();
        parents.push(parent.and_then(|id| usize::try_from(id).ok()?.checked_sub(1)));
    }
    parents
}

/// The relay in region b with the most children, and those children.
async fn gateway(show: &Show) -> (usize, Vec<usize>) {
    let end = Instant::now() + PATIENCE;
    loop {
        let parents = parents(show).await;
        let below =
            |place| (0..parents.len()).filter(|at| parents[*at] == Some(place)).collect::<Vec<_>>();
        let in_b = (0..show.fleet.seats.len()).filter(|at| show.fleet.seats[*at].region == "b");
        let found = in_b.map(|place| (place, below(place)));
        if let Some(found) = found.max_by_key(|(_, below)| below.len())
            && !found.1.is_empty()
        {
            return found;
        }
        assert!(Instant::now() < end, "no relay of region b feeds another one");
        tokio::time::sleep(LOOK).await;
    }
}

async fn killed_gateways() {
    let mut show = Show::begin().await;
    // One WHEP viewer on each relay, in addition to the LL-HLS recorder.
    let relays = 3..show.fleet.members.len();
    let mut viewers = Viewers::join(&show.fleet.members, STREAM, relays).await.expect("viewers");
    let (mut freezes, mut whep) = (Vec::new(), Vec::new());
    for kill in 1..=env_or("REGIONS_KILLS", 1) {
        let (victim, below) = gateway(&show).await;
        viewers.silences().await.expect("all play");
        let killed = Instant::now();
        show.fleet.members[victim].kill().await.expect("it ran");
        viewers.abandon(victim).await;
        for place in (3..show.fleet.members.len()).filter(|at| *at != victim) {
            show.recorder.advance(place, 5).await.expect("the stream goes on");
        }
        tokio::time::sleep(AFTER).await;
        let now = Instant::now();
        let name = |place: usize| show.fleet.seats[place].name;
        for place in below.iter().copied() {
            // Parts normally arrive every 200 ms; only the excess is a stall.
            let silence = show.recorder.silence(place, killed, now);
            let freeze = silence.saturating_sub(PART);
            println!(
                "kill {kill}: {}, below it {}: frozen for {freeze:?}",
                name(victim),
                name(place)
            );
            freezes.push(freeze);
        }
        let silences = viewers.silences_at(|place| below.contains(&place)).await.expect("all play");
        println!("  by WHEP no picture and no sound for {silences:?}");
        whep.extend(silences);
        show.restart(victim).await;
        show.fleet.whole().await.expect("it is up again");
        // Wait for two groups, so that the next kill is an independent failure.
        show.recorder.advance(victim, 10).await.expect("it serves again");
        viewers.play(&show.fleet.members, victim).await.expect("it plays again");
    }
    for (how, times) in [("LL-HLS", &freezes), ("WHEP", &whep)] {
        assert!(!times.is_empty(), "no {how} viewer was downstream of a gateway");
        let at = |percent| percentile(times, percent);
        let count = times.len();
        println!("{how}, {count} times: p50 {:?}, p99 {:?}, max {:?}", at(50), at(99), at(100));
        assert!(at(99) <= with_slack(FREEZE_MAX), "by {how} viewers saw a freeze of {:?}", at(99));
    }
    assert_eq!(viewers.wronged(FRAME), Vec::<String>::new());
    assert_eq!(show.recorder.ledger.lock().totals().gaps, 0, "a frame was lost");
    show.end().await;
}
