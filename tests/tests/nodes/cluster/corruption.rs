//! A node with a corrupt or lost Raft log reports it, refuses to start, and can rejoin.

use std::os::unix::fs::FileExt as _;
use std::path::Path;

use headwater_tests::cluster::member::{TIMEOUT, tail};
use headwater_tests::cluster::{Trio, claims};

/// A stream name to search for in the log file.
const MARK: &str = "damage/look-for-me-in-the-log";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_reports_a_corrupt_log_and_rejoins_after_losing_its_data() {
    let mut trio = Trio::start("damage", &[]).await.expect("three origins");
    let granted = claims::claim(&trio.members[0].client(), MARK).await.expect("a response");
    assert_eq!(granted.status, 201);
    let after = claims::until_granted(&trio.members[2].client(), "later", TIMEOUT).await;
    after.expect("a claim");
    let log = trio.members[2].data().join("cluster/raft.redb");

    trio.members[2].kill().await.expect("the node was running");
    let intact = std::fs::read(&log).expect("its log");
    flip(&log, &intact);
    refuses(&mut trio, 2).await;

    let half = intact.len() as u64 / 2;
    std::fs::write(&log, &intact).expect("its log");
    let file = std::fs::OpenOptions::new().write(true).open(&log).expect("its log");
    file.set_len(half).expect("a shorter log");
    drop(file);
    refuses(&mut trio, 2).await;
    rejoin(&mut trio, 2).await;

    // The node that bootstrapped the cluster loses all its data.
    trio.members[0].kill().await.expect("the node was running");
    rejoin(&mut trio, 0).await;
}

/// Flips one bit in every occurrence of [`MARK`].
fn flip(log: &Path, bytes: &[u8]) {
    let file = std::fs::OpenOptions::new().write(true).open(log).expect("its log");
    let mark = MARK.as_bytes();
    let mut found = 0;
    for (at, _) in bytes.windows(mark.len()).enumerate().filter(|(_, window)| *window == mark) {
        file.write_all_at(&[mark[0] ^ 1], at as u64).expect("written");
        found += 1;
    }
    assert!(found > 0, "the log has the claim");
}

/// Asserts that the node exits at startup, naming the cause and the remedy.
async fn refuses(trio: &mut Trio, index: usize) {
    let member = &mut trio.members[index];
    let before = member.log().len();
    member.launch(None).expect("the process starts");
    let status = member.ended().await.expect("the node exits");
    assert_eq!(status.code(), Some(1));
    let log = member.log();
    let output = tail(&log[before..]);
    println!("{output}");
    for word in ["raft.redb", "damaged", "join-token"] {
        assert!(output.contains(word), "no {word:?} in: {output}");
    }
}

/// Removes the node and joins a new one with the same name and addresses.
async fn rejoin(trio: &mut Trio, index: usize) {
    let via = (index + 1) % 3;
    std::fs::remove_dir_all(trio.members[index].data()).expect("its data is gone");
    let name = format!("node-{}", index + 1);
    let output = trio.members[via]
        .command(&format!("cluster remove {name}"))
        .await
        .expect("the program exits");
    assert!(output.status.success(), "{}", output.err);
    trio.join(index, via).await.expect("the node rejoins");
    trio.wait_healthy().await.expect("the node votes");
    let client = trio.members[index].client();
    let took = claims::until_granted(&client, &format!("rejoined/{index}"), TIMEOUT).await;
    println!(
        "{name} rejoined; its first claim took {:?}",
        took.expect("the node takes publishers")
    );
}
