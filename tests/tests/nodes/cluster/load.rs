//! The load generator's viewers fail over to another node when theirs dies.

use std::process::Stdio;

use headwater_tests::cluster::Trio;
use headwater_tests::node::binary;
use serde_json::Value;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::Command;

/// Viewers per protocol, two on each node.
const VIEWERS: usize = 6;
/// Seconds in which all viewers are connected after the kill. The first may pass before they notice it.
const PLAYS_ON_FOR: usize = 8;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_load_generators_viewers_fail_over_when_their_node_dies() {
    let mut trio = Trio::start("load", &[]).await.expect("three origins");
    let report = trio.folder().join("report.json");
    let mut load = Command::new(binary().expect("built").with_file_name("headwater-loadtest"));
    load.arg("run");
    for member in &trio.members {
        load.args(["--server", &format!("http://{}", member.http)]);
    }
    let counts = [("--publish", "whip:1".to_owned()), ("--hold", "90s".to_owned())];
    for (option, value) in counts {
        load.args([option, &value]);
    }
    for kind in ["--whep", "--hls"] {
        load.args([kind, &VIEWERS.to_string()]);
    }
    load.args(["--ramp", "1s", "--sample", "1", "--json"]).arg(&report);
    let mut load =
        load.stderr(Stdio::piped()).kill_on_drop(true).spawn().expect("the process starts");
    let mut progress = BufReader::new(load.stderr.take().expect("piped")).lines();
    let all = [format!("whep {VIEWERS} "), format!("hls {VIEWERS} ")];
    let (mut log, mut played_on) = (String::new(), 0);
    while let Some(line) = progress.next_line().await.expect("text") {
        log += &(line.clone() + "\n");
        if !all.iter().all(|all| line.contains(all)) {
            continue;
        }
        if trio.members[1].is_running() {
            // The first node has the publisher, so kill the second.
            trio.members[1].kill().await.expect("the node was running");
            continue;
        }
        played_on += 1;
        if played_on == PLAYS_ON_FOR {
            let interrupt = format!("kill -INT {}", load.id().expect("it runs"));
            let sent = Command::new("sh").args(["-c", &interrupt]).status().await;
            assert!(sent.expect("a shell").success());
        }
    }
    load.wait().await.expect("the program exits");
    assert!(!trio.members[1].is_running(), "the viewers never all connected: {log}");
    let report = std::fs::read_to_string(&report).expect("a report");
    let report: Value = serde_json::from_str(&report).expect("JSON");
    for viewers in report["viewers"].as_array().expect("two kinds") {
        let count = |name: &str| viewers[name].as_u64().expect("a count");
        assert!(count("moved") >= 2, "{viewers:#}\n{log}");
        assert_eq!((count("failed"), count("without_frames")), (0, 0), "{viewers:#}\n{log}");
    }
}
