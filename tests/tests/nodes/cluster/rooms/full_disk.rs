//! A single origin whose disk is full is backed up, and starts again however it was stopped.

use headwater_room::verify::verify;
use headwater_tests::cluster::member::until;
use headwater_tests::cluster::{Member, Trio};
use headwater_tests::skip;
use serde_json::{Value, json};

use super::{GUESTS, call, log_of, operate};
use crate::cluster::small_disk::Disk;

/// The receipt, or the refusal.
async fn bid(node: &Member, amount: usize) -> Value {
    let bid = json!({ "kind": "bid", "id": amount.to_string(), "lot": 1, "amount": amount });
    call(node, "POST", "/rooms/sale/1?name=ann", &bid).await.1
}

/// Checks that the log has the receipts, and that a backup can be made.
async fn assert_readable(node: &Member, receipts: &[Value]) {
    let log = log_of(node, "sale/1").await;
    verify(&log[..], None).expect("an intact log");
    let log = String::from_utf8(log).expect("text");
    assert!(receipts.iter().all(|it| log.contains(it["hash"].as_str().expect("a hash"))));
    let file = node.data().with_file_name("backup");
    let saved = node.command(&format!("cluster backup {}", file.display())).await;
    let saved = saved.expect("the command");
    assert!(saved.status.success(), "{}", saved.err);
}

async fn until_warning_is(node: &Member, is_shown: bool) {
    until("the status tells whether the disk is nearly full", || async {
        let status = node.command("cluster status").await.expect("the command");
        status.status.success() && status.out.contains("nearly full") == is_shown
    })
    .await
    .expect("no timeout");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_origin_with_a_full_disk_is_backed_up_and_starts_again() {
    let settings = [GUESTS, ("ROOMS__SUBJECT_RATE", "0"), ("ROOMS__ADDRESS_RATE", "0")];
    let mut trio = Trio::new("full-start", &settings).expect("ports");
    let node = &mut trio.members[0];
    let Some(disk) = Disk::mount_over(&node.data(), "8m") else {
        return skip::or_fail("no file system can be mounted here (root)");
    };
    node.restart().await.expect("the node starts");
    operate(node, "PUT", "sale/1/-/lots/1", &json!({})).await;
    let last_piece = node.data().join("cluster/reserve.7");
    until("it has its reserve", || async { last_piece.exists() }).await.expect("no timeout");

    let mut receipts = vec![bid(node, 1).await];
    disk.fill();
    loop {
        let answer = bid(node, receipts.len() + 1).await;
        if answer["kind"] != "receipt" {
            assert!(answer.to_string().contains("unavailable"), "{answer}");
            break;
        }
        receipts.push(answer);
        assert!(receipts.len() < 10_000, "the disk never fills");
    }
    assert_readable(node, &receipts).await;

    for signal in ["KILL", "TERM", "KILL"] {
        node.signal(signal).await.expect("it was running");
        node.ended().await.expect("it stops");
        disk.fill();
        node.launch(None).expect("a process");
        node.listening().await.expect("it starts on a full disk");
        assert_readable(node, &receipts).await;
    }
    assert!(node.log().contains("starts with space from its reserve"));
    until_warning_is(node, true).await;

    disk.empty();
    node.ready().await.expect("it recovers");
    until_warning_is(node, false).await;
    assert_eq!(bid(node, 100_000).await["accepted"], true);
}
