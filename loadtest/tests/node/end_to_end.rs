//! Runs the load generator against a real node: every ingest protocol, WHEP viewers, no lost frame.

use std::process::Command;

use headwater_loadtest::compare::node::{Node, free_ports};

use crate::program;

fn run(arguments: &[&str]) -> (Option<i32>, String, String) {
    let program = env!("CARGO_BIN_EXE_headwater-loadtest");
    let output = Command::new(program).args(arguments).output().unwrap();
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    (output.status.code(), text(&output.stdout), text(&output.stderr))
}

/// Where to look for free ports: below the other tests' ports, and different for each process.
fn first_port() -> u16 {
    10_000 + u16::try_from(std::process::id() % 600).unwrap() * 20
}

#[test]
fn viewers_of_every_ingest_protocol_lose_no_frame() {
    let begin = first_port();
    let node = Node::start(&program(), free_ports(begin, 20).unwrap(), 200).unwrap();
    let report = std::env::temp_dir().join(format!("headwater-loadtest-{begin}.json"));
    let page = report.with_extension("html");
    let pid = node.pid().to_string();
    let (code, text, progress) = run(&[
        "run",
        "--server",
        &node.url(),
        "--srt",
        &node.srt(),
        "--rtmp",
        &node.rtmp(),
        "--pid",
        &pid,
        "--publish",
        "whip:1",
        "--publish",
        "srt:1",
        "--publish",
        "rtmp:1",
        "--whep",
        "6",
        "--ramp",
        "1s",
        "--hold",
        "4s",
        "--max-loss",
        "0%",
        "--max-failed",
        "0",
        "--json",
        report.to_str().unwrap(),
        "--html",
        page.to_str().unwrap(),
    ]);
    assert_eq!(code, Some(0), "{text}\n{progress}");
    let json: serde_json::Value =
        serde_json::from_str(&std::fs::read_to_string(&report).unwrap()).unwrap();
    let whep = &json["viewers"][0];
    assert_eq!(whep["started"], 6, "{text}");
    assert_eq!(whep["without_frames"], 0, "{text}");
    assert_eq!(whep["counts"]["lost"], 0, "{text}");
    // Six viewers for four seconds at 30 frames per second, less what start and end cut off.
    let frames = whep["counts"]["frames"].as_u64().unwrap();
    assert!(frames >= 6 * 3 * 30, "{text}");
    assert_eq!(whep["startup"]["count"], 6, "from before the measured time: {text}");
    for publishers in json["publishers"].as_array().unwrap() {
        assert!(publishers["frames"].as_u64().unwrap() > 100, "{text}");
    }
    assert!(json["server"]["cpu_us_per_packet"].as_f64().unwrap() > 0.0);
    assert!(std::fs::read_to_string(&page).unwrap().contains("<svg"));
    std::fs::remove_file(&report).unwrap();
    std::fs::remove_file(&page).unwrap();
}

#[test]
fn a_missed_limit_is_reported_and_fails_the_run() {
    let begin = first_port();
    let node = Node::start(&program(), free_ports(begin, 20).unwrap(), 200).unwrap();
    let (code, text, progress) = run(&[
        "run",
        "--server",
        &node.url(),
        "--publish",
        "whip:1",
        "--whep",
        "1",
        "--ramp",
        "0s",
        "--hold",
        "1s",
        "--max-startup-p95",
        "1us",
    ]);
    assert_eq!(code, Some(1), "{text}\n{progress}");
    assert!(text.contains("MISSED      whep: start-up p95"), "{text}");
}

#[test]
fn a_running_server_is_compared_with_a_node() {
    let begin = first_port();
    let other = Node::start(&program(), free_ports(begin, 20).unwrap(), 200).unwrap();
    let (url, pid, port) = (other.url(), other.pid(), begin + 20);
    let line = format!(
        "compare whep --server {url} --pid {pid} --port {port} --whep 2 --rounds 1 --ramp 0s --hold 1s"
    );
    let program = program();
    let arguments: Vec<_> =
        line.split(' ').chain(["--headwater", program.to_str().unwrap()]).collect();
    let (code, text, progress) = run(&arguments);
    assert_eq!(code, Some(0), "{text}\n{progress}");
    assert!(text.contains(&url) && text.contains("cpu_us_per_packet"), "{text}");
}

#[test]
fn a_server_that_does_not_respond_is_named() {
    let server = "http://127.0.0.1:1";
    let (code, _, problem) = run(&["run", "--server", server, "--publish", "whip:1"]);
    assert_eq!(code, Some(1));
    assert!(
        problem.contains("the server does not respond: cannot reach http://127.0.0.1:1"),
        "{problem}"
    );
}

#[test]
fn a_refusal_reports_the_servers_reason() {
    let begin = first_port();
    let node = Node::start(&program(), free_ports(begin, 20).unwrap(), 200).unwrap();
    let (code, _, problem) =
        run(&["publish", "--server", &node.url(), "--publish", "whip:1", "--stream", "no$name"]);
    assert_eq!(code, Some(1));
    assert!(problem.contains("400"), "{problem}");
}
