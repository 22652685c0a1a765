//! Bidders at three origins, while disks fill, files are damaged, and origins are killed and replaced
//! by empty ones.

use std::collections::HashSet;
use std::time::{Duration, Instant};

use headwater_room::file_of;
use headwater_room::verify::verify;
use headwater_tests::cluster::member::TIMEOUT;
use headwater_tests::cluster::{Member, Trio};
use headwater_tests::conformance::client::Client;
use headwater_tests::options::seconds_or;
use headwater_tests::random::Random;
use headwater_tests::skip;
use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;

use super::{GUESTS, call, log_of, operate};
use crate::cluster::guards::support::send;
use crate::cluster::small_disk::Disk;

const ROOMS: [&str; 3] = ["sale/1", "sale/2", "sale/3"];
const BID_INTERVAL: Duration = Duration::from_millis(10);

/// Bids on a lot of its own in each room in turn, until `stop`. Returns each receipt with its room.
pub(super) async fn bid(
    node: Client,
    lot: usize,
    rooms: &[&'static str],
    query: &str,
    stop: CancellationToken,
) -> Vec<(&'static str, Value)> {
    let mut receipts = Vec::new();
    while !stop.is_cancelled() {
        let (amount, room) = (receipts.len() + 1, rooms[receipts.len() % rooms.len()]);
        let bid =
            json!({ "kind": "bid", "id": format!("{lot}-{amount}"), "lot": lot, "amount": amount });
        let (_, answer) =
            send(&node, "POST", &format!("/rooms/{room}?{query}"), &bid.to_string()).await;
        let answer: Value = serde_json::from_str(&answer).unwrap_or_default();
        if answer["kind"] == "receipt" {
            assert_eq!(answer["accepted"], true, "{answer}");
            receipts.push((room, answer));
        }
        tokio::time::sleep(BID_INTERVAL).await;
    }
    receipts
}

fn path_of(node: &Member, room: &str) -> std::path::PathBuf {
    node.data().join("rooms").join(file_of(room))
}

/// Flips a bit, cuts the file short or deletes it, if the other origins have what that destroys.
fn damage(trio: &Trio, victim: usize, random: &mut Random) -> bool {
    let room = ROOMS[random.below(ROOMS.len())];
    let read = |node: &Member| std::fs::read(path_of(node, room)).unwrap_or_default();
    let copies: Vec<_> = trio.members.iter().map(read).collect();
    let common = copies.iter().map(Vec::len).min().unwrap_or(0);
    if common == 0 || copies.iter().any(|copy| copy[..common] != copies[0][..common]) {
        return false;
    }
    let (path, at) = (path_of(&trio.members[victim], room), random.below(common));
    let file = std::fs::File::options().write(true).open(&path).expect("the file");
    match random.below(4) {
        0 => file.set_len(at as u64),
        1 => std::fs::remove_file(&path),
        _ => std::os::unix::fs::FileExt::write_all_at(&file, &[copies[victim][at] ^ 1], at as u64),
    }
    .expect("the file is damaged");
    true
}

/// As the manual says: remove it, and let it join again with an empty folder.
async fn replace(trio: &mut Trio, victim: usize) {
    let (sponsor, end) = ((victim + 1) % 3, Instant::now() + 3 * TIMEOUT);
    trio.members[victim].kill().await.expect("it was running");
    let path = format!("/api/v1/cluster/nodes/node-{}", victim + 1);
    loop {
        match call(&trio.members[sponsor], "DELETE", &path, &Value::Null).await {
            (204 | 404, _) => break,
            refused => assert!(Instant::now() < end, "it cannot be removed: {refused:?}"),
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    for folder in ["cluster", "rooms"] {
        std::fs::remove_dir_all(trio.members[victim].data().join(folder)).expect("its data");
    }
    trio.join(victim, sponsor).await.expect("an empty origin joins");
    trio.wait_healthy().await.expect("it votes");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_receipt_outlasts_full_disks_damage_and_replaced_origins() {
    let seconds = u64::from(seconds_or(15));
    let settings = [GUESTS, ("ROOMS__SUBJECT_RATE", "0"), ("ROOMS__UNWRITTEN", "300")];
    let mut trio = Trio::new("storm", &settings).expect("ports");
    let size = format!("{}m", 32 + seconds / 4);
    let disks: Option<Vec<_>> =
        trio.members.iter().map(|it| Disk::mount_over(&it.data(), &size)).collect();
    let Some(disks) = disks else {
        return skip::or_fail("no file system can be mounted here (root)");
    };
    trio.form().await.expect("three origins");
    let (stop, mut bidders) = (CancellationToken::new(), tokio::task::JoinSet::new());
    for (lot, node) in trio.members.iter().enumerate() {
        for room in ROOMS {
            operate(node, "PUT", &format!("{room}/-/lots/{lot}"), &json!({})).await;
        }
        bidders.spawn(bid(node.client(), lot, &ROOMS, "name=bidder", stop.clone()));
    }

    let (began, mut random, mut damaged) = (Instant::now(), Random(seconds), 0);
    for round in (0..).take_while(|round| *round < 4 || began.elapsed().as_secs() < seconds) {
        let (victim, wait) =
            (random.below(3), Duration::from_millis(500 + random.below(3_000) as u64));
        tokio::time::sleep(Duration::from_millis(500)).await;
        damaged += usize::from(damage(&trio, random.below(3), &mut random));
        match round % 4 {
            0 | 2 => {
                let full: Vec<_> =
                    (0..=random.below(3)).map(|more| &disks[(victim + more) % 3]).collect();
                full.iter().for_each(|disk| disk.fill());
                tokio::time::sleep(wait).await;
                if round % 4 == 2 {
                    let node = &mut trio.members[victim];
                    node.kill().await.expect("it was running");
                    node.launch(None).expect("a process");
                    node.listening().await.expect("it starts on its full disk");
                }
                full.iter().for_each(|disk| disk.empty());
                trio.wait_healthy().await.expect("the cluster recovers");
            }
            1 => tokio::time::sleep(wait).await,
            _ => {
                replace(&mut trio, victim).await;
                let (time, replaced) = (began.elapsed().as_secs(), round / 4 + 1);
                println!("{time} s: {replaced} origins replaced, {damaged} files damaged");
            }
        }
    }
    stop.cancel();
    let receipts: Vec<_> = bidders.join_all().await.into_iter().flatten().collect();

    // Damage that nobody reads waits for the background check, which a large log makes rare.
    let end = Instant::now() + 2 * TIMEOUT + Duration::from_secs(seconds / 4);
    for room in ROOMS {
        let log = log_of(&trio.members[0], room).await;
        verify(&log[..], None).expect("an intact log");
        let entries = log
            .split(|byte| *byte == b'\n')
            .filter_map(|line| serde_json::from_slice::<Value>(line).ok());
        let hashes: HashSet<_> = entries.map(|mut entry| entry["hash"].take()).collect();
        let lost =
            receipts.iter().find(|(of, receipt)| *of == room && !hashes.contains(&receipt["hash"]));
        assert_eq!(lost, None);
        for node in &trio.members {
            let is_whole =
                || std::fs::read(path_of(node, room)).is_ok_and(|file| file.starts_with(&log));
            while !is_whole() {
                assert!(Instant::now() < end, "origin {} lacks the log of {room}", node.index + 1);
                tokio::time::sleep(Duration::from_millis(250)).await;
            }
        }
    }
    println!("all {} receipts are in the files of every origin", receipts.len());
    assert!(receipts.len() > 10 && damaged > 0);
}
