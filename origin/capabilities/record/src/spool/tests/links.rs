//! Uploads to a bucket, by the speed of the link.
#![allow(clippy::disallowed_methods, reason = "virtual time")]

use std::collections::BTreeSet;

use futures_util::TryStreamExt as _;
use object_store::ObjectStore as _;
use object_store::memory::InMemory;
use object_store::throttle::{ThrottleConfig, ThrottledStore};
use tokio::time::sleep;

use super::*;

/// Each upload takes `seconds`.
fn bucket(seconds: u64) -> (Arc<Rig>, Arc<ThrottledStore<InMemory>>) {
    let link =
        ThrottleConfig { wait_put_per_call: Duration::from_secs(seconds), ..Default::default() };
    let store = Arc::new(ThrottledStore::new(InMemory::new(), link));
    (Rig::with_archive(|_| Archive::in_store(store.clone())), store)
}

/// The number of segments that are listed, and the version of each index file.
async fn listed(store: &ThrottledStore<InMemory>) -> (usize, Vec<String>) {
    let mut files: Vec<_> = store.list(None).try_collect().await.unwrap();
    files.retain(|file| crate::index::is_chunk(&file.location));
    let mut segments = 0;
    for file in &files {
        let json = object_store::ObjectStoreExt::get(store, &file.location).await.unwrap();
        let chunk = Chunk::parse(&json.bytes().await.unwrap()).unwrap();
        segments += chunk.entries(destination("cam").recording).len();
    }
    (segments, files.into_iter().filter_map(|file| file.e_tag).collect())
}

#[tokio::test(start_paused = true)]
async fn an_index_is_written_ten_times_a_minute_and_lists_each_segment_within_ten_seconds() {
    let (rig, store) = bucket(0);
    let writer = rig.open(ROOMY).writer(destination("cam"));
    let mut versions = BTreeSet::new();
    for number in 0..60 {
        write(&writer, number..number + 1).await;
        sleep(Duration::from_secs(2)).await;
        let (segments, now) = listed(&store).await;
        versions.extend(now);
        assert!(segments as u64 + 4 > number, "{segments} of {number}");
    }
    assert!(versions.len() <= 20, "{}", versions.len());
}

#[tokio::test(start_paused = true)]
async fn a_recording_gets_through_however_slow_the_link_and_the_status_says_why_it_waits() {
    let (rig, store) = bucket(100);
    let spool = rig.open(ROOMY);
    let writer = spool.writer(destination("cam"));
    write(&writer, 0..4).await;
    until(|| problem(&writer.queue).contains("the storage answers, but the link")).await;
    until(|| problem(&writer.queue).contains("less than its bitrate")).await;
    sleep(Duration::from_secs(1_000)).await;
    assert_eq!((listed(&store).await.0, writer.queue.bytes()), (4, 0));
    assert_eq!(problem(&writer.queue), "");
}

#[tokio::test(start_paused = true)]
async fn a_folder_that_is_gone_is_not_made_again_and_nothing_is_lost() {
    let rig = Rig::new();
    let spool = rig.open(ROOMY);
    let writer = spool.writer(destination("cam"));
    std::fs::rename(rig.path("store"), rig.path("unmounted")).unwrap();
    write(&writer, 0..2).await;
    until(|| problem(&writer.queue).contains("is gone: mount or create it")).await;
    std::fs::rename(rig.path("unmounted"), rig.path("store")).unwrap();
    writer.finish().await;
    flush(&spool).await;
    assert_eq!(rig.stored("cam"), [0, 1]);
}
