//! Many streams over one long-haul link: 40 ms each way and 1 % loss.

use std::sync::Arc;
use std::time::{Duration, Instant};

use headwater_tests::cluster::fleet::{NodeSpec, origin, relay};
use headwater_tests::cluster::member::Member;
use headwater_tests::cluster::{Clip, Fleet, Publisher, Recorder};
use headwater_tests::namespace::run_isolated;
use headwater_tests::timing::with_slack;
use serde_json::Value;

use crate::regions::{BETWEEN_REGIONS, INSIDE_REGION};

const NODES: [NodeSpec; 2] = [origin("a1", "a"), relay("b1", "b")];
/// Duration of the measurement.
const LENGTH: Duration = Duration::from_secs(15);
/// Maximum latency from encoder to relay: the link's delay, one retransmission, and processing on
/// both nodes.
const DELAY_MAX: Duration = Duration::from_millis(300);
/// The video bitrate is 2.5 Mb/s, but only on average.
const KBPS_MIN: u64 = 2_000;

#[test]
#[ignore = "too heavy for a small machine"]
fn many_streams_cross_a_lossy_long_haul_link_in_time() {
    run_isolated(many_streams());
}

/// A stream's payload bytes received by the node, and its frame latency in milliseconds.
async fn received(member: &Member, stream: &str) -> (u64, f64) {
    let path = format!("/api/v1/cluster/tree/{stream}");
    let response = member.client().get(&path).await.expect("a response");
    let tree: Value = serde_json::from_slice(&response.body).expect("JSON");
    let received = &tree["coming"];
    (received["bytes"].as_u64().unwrap_or(0), received["delay_ms"].as_f64().unwrap_or(f64::MAX))
}

/// The sum of a counter over its labels.
async fn counter(member: &Member, name: &str) -> u64 {
    let response = member.client().get("/metrics").await.expect("metrics");
    let text = response.text().expect("text").to_owned();
    let of = |line: &str| line.strip_prefix(name)?.rsplit_once(' ')?.1.parse::<u64>().ok();
    text.lines().filter_map(of).sum()
}

async fn many_streams() {
    let links = (INSIDE_REGION, BETWEEN_REGIONS);
    let fleet = Fleet::start(&NODES, links, &[]).await.expect("two nodes");
    let (owner, relay) = (&fleet.members[0], &fleet.members[1]);
    let clip = Arc::new(Clip::typical().await.expect("a clip"));
    let names: Vec<_> = (1..=10).map(|number| format!("live/{number}")).collect();
    let publish = |name: &String| Publisher::start(&clip, vec![owner.rtmp_url(name)], 0);
    let publishers: Vec<_> = names.iter().map(publish).collect();
    let recorders: Vec<_> =
        names.iter().map(|name| Recorder::start(&fleet.members[1..], name)).collect();
    for recorder in &recorders {
        recorder.advance(0, 5).await.expect("the stream reaches the relay");
    }
    let mut before = Vec::new();
    for name in &names {
        before.push(received(relay, name).await.0);
    }
    let began = Instant::now();
    tokio::time::sleep(LENGTH).await;
    let mut sum = 0;
    let mut late = Vec::new();
    for (name, before) in names.iter().zip(before) {
        let (bytes, delay) = received(relay, name).await;
        let millis = u64::try_from(began.elapsed().as_millis()).unwrap_or(u64::MAX);
        let kbps = (bytes - before) * 8 / millis;
        println!("{name}: {kbps} kb/s, {delay:.0} ms from camera to relay");
        sum += kbps;
        if kbps < KBPS_MIN || delay > with_slack(DELAY_MAX).as_secs_f64() * 1_000.0 {
            late.push(name.clone());
        }
    }
    let dropped = counter(owner, "headwater_relay_groups_left_out_total").await
        + counter(owner, "headwater_relay_groups_given_up_total").await;
    println!("{sum} kb/s in total, {dropped} groups skipped or abandoned");
    for publisher in publishers {
        publisher.stop().await;
    }
    assert!(late.is_empty(), "low bitrate or high latency: {late:?}");
    assert_eq!(dropped, 0, "groups were dropped");
}
