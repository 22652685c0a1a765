//! A busy cluster is backed up, lost, and restored on an empty machine.

use std::path::Path;

use headwater_room::verify::verify;
use headwater_tests::cluster::member::{TIMEOUT, until};
use headwater_tests::cluster::{Clip, Member, Recorder, Trio};
use headwater_tests::node::binary;
use headwater_tests::program::{Output, Program};
use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;

use super::socket::Socket;
use super::storm::bid;
use super::{GUESTS, call, log_of, operate};
use crate::cluster::guards::support::{Scratch, answer_with, recording_of};
use crate::cluster::kept::{SECRET, frames_in, is_revoked, token};
use crate::cluster::small_disk::Disk;

async fn restore(file: &Path, data: &Path, passphrase: Option<&Path>) -> Output {
    let more = passphrase.into_iter().flat_map(|file| ["--passphrase-file".as_ref(), file]);
    restore_with(file, data, more.collect()).await
}

async fn restore_with(file: &Path, data: &Path, more: Vec<&Path>) -> Output {
    let mut words = vec!["cluster".as_ref(), "restore".as_ref(), file, "--data".as_ref(), data];
    words.extend(more);
    let program = Program::start(binary().expect("the node").to_str().expect("a path"), words);
    program.expect("the command").finish(TIMEOUT).await.expect("it ends")
}

async fn back_up(node: &Member, file: &Path, more: &str) -> Output {
    node.command(&format!("cluster backup {} {more}", file.display())).await.expect("the command")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restored_cluster_has_its_logs_its_keys_and_its_revocations() {
    let scratch = Scratch::new("backup-files");
    let config = format!(
        "[[auth.keys]]\nsecret = {SECRET:?}\n[[drm]]\nstreams = \"film\"\n[rooms]\nsubject_rate = 0\n\
         [ingest]\nreconnect_window = \"1s\"\n{}",
        scratch.record()
    );
    let mut old = Trio::new("backup-old", &[]).expect("ports");
    old.members.iter().for_each(|node| node.configure(&config).expect("a file"));
    old.form().await.expect("three origins");
    let (node, clip) = (&old.members[1], Clip::create().await.expect("a clip"));
    let url = format!("{}?token={}", node.rtmp_url("film"), token(json!({})));
    let encoder = clip.publish(&url).expect("an encoder");
    let recording = recording_of(&node.client(), "film").await;
    encoder.kill().await.expect("it was running");
    answer_with(&node.client(), "/api/v1/recordings?stream=film", "finished").await;
    assert_eq!(call(node, "DELETE", "/api/v1/tokens/refund", &Value::Null).await.0, 204);
    operate(node, "PUT", "spring/-/sale", &json!({ "currency": "EUR" })).await;
    let lots = json!([{ "lot": "1", "title": "Clock", "reserve": 4_500 }]);
    operate(node, "POST", "spring/-/lots", &lots).await;
    let receipt_keys = call(node, "GET", "/rooms/-/keys", &Value::Null).await;
    let (stop, mut bidders) = (CancellationToken::new(), tokio::task::JoinSet::new());
    for (lot, node) in old.members.iter().enumerate() {
        operate(node, "PUT", &format!("sale/-/lots/{lot}"), &json!({})).await;
        let (client, stop) = (node.client(), stop.clone());
        let query = format!("token={}", token(json!({ "sub": "ann" })));
        bidders.spawn(async move { bid(client, lot, &["sale"], &query, stop).await });
    }
    let entries = async || operate(node, "GET", "sale", &Value::Null).await["seq"].as_u64();
    until("there are bids", || async { entries().await > Some(50) }).await.expect("no timeout");
    let (before, file, passphrase) =
        (log_of(node, "sale").await, scratch.0.join("backup"), scratch.0.join("key"));
    std::fs::write(&passphrase, "correct horse\r\n").expect("a file");
    let saved = back_up(node, &file, &format!("--passphrase-file {}", passphrase.display())).await;
    assert!(saved.status.success() && saved.err.is_empty(), "{}", saved.err);
    stop.cancel();
    bidders.join_all().await;
    let after = log_of(node, "sale").await;
    drop(old);

    let mut new = Trio::new("backup-new", &[]).expect("ports");
    new.members.iter().for_each(|node| node.configure(&config).expect("a file"));
    let data = new.members[0].data();
    assert!(restore(&file, &data, None).await.err.contains("--passphrase-file"));
    std::fs::write(&passphrase, "correct horse").expect("a file");
    let restored = restore(&file, &data, Some(&passphrase)).await;
    assert!(restored.status.success(), "{}", restored.err);
    new.form().await.expect("others join the restored origin");
    new.members[0].kill().await.expect("it was running");
    let node = &new.members[2];
    operate(node, "POST", "sale/-/lots/0/close", &Value::Null).await;
    let log = log_of(node, "sale").await;
    let kept =
        &log[..log[..log.len() - 1].iter().rposition(|byte| *byte == b'\n').expect("entries")];
    assert!(log.starts_with(&before) && after.starts_with(kept));
    verify(&log[..], None).expect("an intact log");
    assert_eq!(call(node, "GET", "/rooms/-/keys", &Value::Null).await, receipt_keys);
    assert_eq!(operate(node, "GET", "spring/-/lots/1", &Value::Null).await["reserve"], 4_500);
    assert!(is_revoked(node, "refund").await);
    assert!(frames_in(node, "film", recording.as_str().expect("an id"), "video").await >= 30);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_kept_relay_serves_the_restored_sale_and_stream_to_the_clients_that_it_has() {
    let mut trio = Trio::new("backup-relays", &[GUESTS]).expect("ports");
    trio.members[0].restart().await.expect("the node starts");
    trio.add(3, &[GUESTS, ("CLUSTER__ROLE", "relay")]).await.expect("a relay");
    let (file, clip) = (trio.folder().join("backup"), Clip::create().await.expect("a clip"));
    let [old, new, _, relay] = &mut trio.members[..] else { panic!("four nodes") };
    operate(old, "PUT", "sale/main/-/lots/1", &json!({ "start": 1, "increment": 1 })).await;
    assert!(back_up(old, &file, "").await.status.success());
    let mut socket = Socket::join(vec![relay.http], "/rooms/sale/main?name=ann".into()).await;
    let bid = |amount: u64| json!({ "kind": "bid", "id": amount.to_string(), "lot": "1", "amount": amount });
    for amount in [100, 200] {
        assert_eq!(socket.ask(bid(amount)).await["accepted"], true);
    }
    socket.wait_for(|it| it["price"] == 200).await;
    let recorder = Recorder::start(std::slice::from_ref(relay), "cam");
    let encoder = clip.publish(&old.rtmp_url("cam")).expect("an encoder");
    recorder.advance(0, 3).await.expect("the relay serves the stream");
    old.kill().await.expect("it was running");
    drop(encoder);

    let restored = restore_with(&file, &new.data(), vec!["--keep-relays".as_ref()]).await;
    assert!(restored.status.success(), "{}", restored.err);
    new.restart().await.expect("it starts, at another address");
    socket.wait_for(|it| it["kind"] == "gap").await;
    let mut other = Socket::join(vec![relay.http], "/rooms/sale/main?name=bob".into()).await;
    assert_eq!(other.of_kind("bid").count(), 0, "the lost bids are not shown");
    assert_eq!(other.ask(bid(5)).await["accepted"], true);
    socket.wait_for(|it| it["kind"] == "bid" && it["amount"] == 5).await;

    let _encoder = clip.publish(&new.rtmp_url("cam")).expect("an encoder");
    recorder.advance(0, 20).await.expect("the relay serves the stream again");
    assert_eq!(recorder.check(), [""; 0]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_damaged_backup_or_a_full_disk_is_named_and_leaves_nothing_behind() {
    let mut trio = Trio::new("backup-faults", &[]).expect("ports");
    trio.members[0].restart().await.expect("the node starts");
    let (node, folder) = (&trio.members[0], trio.folder());
    operate(node, "PUT", "sale/-/lots/1", &json!({ "title": "Ship’s clock" })).await;
    let (file, changed, data) = (folder.join("backup"), folder.join("changed"), folder.join("new"));
    assert!(back_up(node, &file, "").await.err.contains("holds secrets"));
    let whole = std::fs::read(&file).expect("the backup");
    let flipped = |at: usize| [&whole[..at], &[whole[at] ^ 1], &whole[at + 1..]].concat();
    let last =
        |text: &[u8]| whole.windows(text.len()).rposition(|it| it == text).expect("the text");
    for (content, words) in [
        (flipped(last(b"clock")), "damaged in the log of the room sale"),
        (flipped(last(b"PRIVATE KEY")), "checksum"),
        (whole[..last(b"clock")].to_vec(), "cut short"),
        (whole[..last(b"end.json")].to_vec(), "cut short"),
        (b"data = \"./data\"\n".to_vec(), "no backup"),
    ] {
        std::fs::write(&changed, content).expect("a file");
        let refused = restore(&changed, &data, None).await;
        assert!(
            !refused.status.success() && refused.err.contains(words),
            "{words}: {}",
            refused.err
        );
        assert_eq!(std::fs::read_dir(&data).expect("the folder").count(), 0);
    }
    for wrong in [changed.as_path(), "-".as_ref()] {
        assert!(back_up(node, wrong, "").await.err.contains("name "), "{}", wrong.display());
    }
    assert!(restore(&file, &node.data(), None).await.err.contains("empty folder"));

    let Some(disk) = Disk::mount_over(&data, "2m") else {
        return headwater_tests::skip::or_fail("no file system can be mounted here (root)");
    };
    std::fs::copy(&file, data.join("backup")).expect("an earlier backup");
    disk.fill();
    assert!(back_up(node, &data.join("backup"), "").await.err.contains("No space"));
    assert!(restore(&file, &data, None).await.err.contains("No space"));
    assert_eq!(std::fs::read(data.join("backup")).expect("the earlier backup"), whole);
    assert_eq!(std::fs::read_dir(&data).expect("the folder").count(), 2);
    disk.empty();
    assert!(restore(&file, &data, None).await.status.success());
}
