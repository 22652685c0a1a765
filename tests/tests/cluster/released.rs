//! Data directories written by an earlier release still open, and their streams' sequence numbers
//! continue.

use std::process::Command;

use headwater_tests::cluster::member::until;
use headwater_tests::cluster::{Member, claims};
use serde_json::Value;

/// Data directories of three origins and a relay in format 1, after publishing `cam1` and
/// `auction/lot-7`.
const DATA: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/cluster-data-1.tar.gz");
/// The last segment of `auction/lot-7`.
const LAST_SEGMENT: u64 = 61_458_311;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn data_in_format_1_opens_and_sequence_numbers_continue() {
    let folder = std::env::temp_dir().join(format!("headwater-released-{}", std::process::id()));
    std::fs::create_dir_all(&folder).expect("a folder");
    let unpacked = Command::new("tar").args(["xzf", DATA, "-C"]).arg(&folder).status();
    assert!(unpacked.is_ok_and(|status| status.success()), "the data can be unpacked");
    let mut members = Vec::new();
    for index in 0..3 {
        let name = format!("eu-{}", index + 1);
        // The address that the other nodes have stored for it.
        let listen = format!("127.0.0.{}:4443", index + 1);
        let settings = [("CLUSTER__LISTEN", &*listen), ("CLUSTER__NAME", &*name)];
        let home = folder.join(format!("node-{}", index + 1));
        let mut member = Member::new(index, home, &settings).expect("a node");
        std::fs::rename(folder.join(&name), member.data()).expect("its data");
        member.launch(None).expect("the process starts");
        members.push(member);
    }
    for member in &mut members {
        member.ready().await.expect("the node opens its data");
    }
    until("all former nodes are known", || async {
        let status = members[0].status().await;
        let nodes = status["nodes"].as_array().cloned().unwrap_or_default();
        let up = nodes.iter().filter(|node| node["state"] == "up" && node["voter"] == true);
        nodes.len() == 4 && up.count() == 3
    })
    .await
    .expect("three origins and a relay");
    let granted = claims::claim(&members[1].client(), "auction/lot-7").await.expect("a response");
    assert_eq!(granted.status, 201, "{}", String::from_utf8_lossy(&granted.body));
    let has_logged = || async { !members[1].logged("publishing").is_empty() };
    until("the node logs the publisher", has_logged).await.expect("no timeout");
    let published = members[1].logged("publishing");
    let first = published.first().and_then(|line: &Value| line["first_group"].as_u64());
    assert!(first.is_some_and(|first| first > LAST_SEGMENT), "{first:?}");
    drop(members);
    std::fs::remove_dir_all(&folder).expect("the folder is removed");
}
