//! Players that wait for a segment without naming a part.

use super::*;

#[tokio::test(start_paused = true)]
async fn a_reload_without_a_part_waits_for_the_complete_segment() {
    let (server, mut video) = running().await;
    let path = "/hls/a/-/video/index.m3u8?_HLS_msn=3";
    let waiting = server.begin(path).await;
    (0..6).for_each(|_| drop(video.frame()));
    video.begin();
    server.settle().await;
    assert!(!waiting.is_finished(), "its duration is not listed yet");
    (0..6).for_each(|_| drop(video.frame()));
    let answer = waiting.await.unwrap();
    assert!(answer.text().contains("\n3.m4s\n"), "{}", answer.text());
    assert_eq!(answer.header(CACHE_CONTROL), "public, s-maxage=12");
    let whole = server.get("/hls/a/-/video/index.m3u8?_HLS_msn=2").await;
    assert_eq!(whole.status, 200, "a complete segment needs no wait");
}
