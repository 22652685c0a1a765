//! Measures claim latency with three nodes in this process, on loopback, with data in the temporary
//! folder (`$TMPDIR`): first sequential claims on an idle cluster, then many at once.
//!
//! `cargo run --release -p headwater-cluster --example claims`
#![allow(clippy::expect_used, reason = "a tool for developers")]
#![allow(clippy::print_stdout, reason = "prints its results")]
#![allow(clippy::disallowed_methods, reason = "driver: reads the clock")]

use std::path::PathBuf;
use std::time::{Duration, Instant};

use headwater_cluster::claim::ClaimRequest;
use headwater_cluster::cluster::{Cluster, ClusterOptions, Join};
use headwater_cluster::command::Role;
use headwater_cluster::endpoint::EndpointOptions;
use headwater_cluster::id::{NodeName, Region};
use headwater_media::id::{GroupSeq, SessionId, StreamName};
use tokio::task::JoinSet;

const CLAIMS_EACH: usize = 200;
const CLAIMS_AT_ONCE: usize = 1_000;

#[tokio::main]
async fn main() {
    let folder = std::env::temp_dir().join(format!("headwater-claims-{}", std::process::id()));
    let mut clusters: Vec<Cluster> = Vec::new();
    for index in 0..3 {
        let mut options = options(folder.join(index.to_string()));
        if let Some(first) = clusters.first() {
            let token =
                first.join_token(Role::Origin, Duration::from_secs(60)).await.expect("a token");
            let address = first.local_address().expect("an endpoint").to_string();
            options.join = Some(Join { address, token });
        }
        clusters.push(Cluster::open(options).await.expect("it opens"));
    }
    let all_vote = || {
        let complete = |cluster: &Cluster| {
            let nodes = cluster.status().nodes;
            nodes.len() == 3 && nodes.iter().all(|node| node.voter && node.state == "up")
        };
        clusters.iter().all(complete)
    };
    while !all_vote() {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    for (index, cluster) in clusters.iter().enumerate() {
        let mut times = Vec::new();
        for n in 0..CLAIMS_EACH {
            let began = Instant::now();
            let claim_request = claim_request(cluster, &format!("quiet/{index}-{n}"));
            cluster.claim(claim_request).await.expect("granted");
            times.push(began.elapsed());
        }
        let role = if cluster.is_leader() { "the leader" } else { "a follower" };
        report(&format!("{CLAIMS_EACH} claims of {role}, one at a time"), times);
    }
    let (began, mut claiming) = (Instant::now(), JoinSet::new());
    for n in 0..CLAIMS_AT_ONCE {
        let cluster = clusters[n % clusters.len()].clone();
        claiming.spawn(async move {
            cluster.claim(claim_request(&cluster, &format!("many/{n}"))).await.expect("granted");
            began.elapsed()
        });
    }
    let times = claiming.join_all().await;
    report(&format!("{CLAIMS_AT_ONCE} claims at once, from all three"), times);
    for cluster in &clusters {
        cluster.shutdown().await;
    }
    // A failure only leaves temporary files behind.
    let _ = std::fs::remove_dir_all(folder);
}

fn options(data: PathBuf) -> ClusterOptions {
    let name = NodeName::parse("node").expect("a name");
    let region = Region::parse("here").expect("a region");
    let mut options = ClusterOptions::alone(data, name, region);
    options.endpoint = Some(EndpointOptions::new("127.0.0.1:0".parse().expect("an address")));
    options
}

fn claim_request(cluster: &Cluster, stream: &str) -> ClaimRequest {
    let mut session = [0; 16];
    session[..8].copy_from_slice(&cluster.node().0.to_le_bytes());
    for (byte, source) in session[8..].iter_mut().zip(stream.bytes().rev()) {
        *byte = source;
    }
    ClaimRequest {
        stream: StreamName::parse(stream).expect("a name"),
        node: cluster.node(),
        incarnation: cluster.incarnation(),
        session: SessionId::from_random(session),
        takeover: false,
        first_group: GroupSeq(0),
    }
}

fn report(what: &str, mut times: Vec<Duration>) {
    times.sort_unstable();
    let at = |percent: usize| times[(times.len() * percent).div_ceil(100).saturating_sub(1)];
    println!("{what}: p50 {:?}, p99 {:?}, max {:?}", at(50), at(99), at(100));
}
