//! Streams that were just pulled from another node.

use super::*;

#[tokio::test(start_paused = true)]
async fn media_that_a_player_knows_of_from_another_node_is_waited_for() {
    let server = Server::with(HlsOptions::default(), Arc::new(FakeDemand::default()));
    let mut waiting = Vec::new();
    for path in ["1.m4s", "1.0.m4s", "init-0.mp4"] {
        waiting.push(server.begin(&format!("/hls/a/-/video/{path}")).await);
    }
    let mut video = server.video();
    video.group_of_seconds(1);
    server.settle().await;
    let done: Vec<_> = waiting.iter().map(tokio::task::JoinHandle::is_finished).collect();
    assert_eq!(done, [false, false, true]);
    video.group_of_seconds(1);
    video.end_group();
    for answer in waiting {
        assert_eq!(answer.await.unwrap().status, 200);
    }
}

#[tokio::test(start_paused = true)]
async fn media_older_than_the_pulled_backlog_gets_404_immediately() {
    let server = Server::with(HlsOptions::default(), Arc::new(FakeDemand::default()));
    let mut video = server.video();
    video.skip_groups(7);
    video.group_of_seconds(1);
    server.settle().await;
    let asked = server.begin("/hls/a/-/video/3.m4s").await;
    assert!(asked.is_finished(), "a cache asks another node");
    assert_eq!(asked.await.unwrap().status, 404);
}

#[tokio::test(start_paused = true)]
async fn media_that_never_arrives_gets_404() {
    let server = Server::with(HlsOptions::default(), Arc::new(FakeDemand::default()));
    let mut video = server.video();
    video.group_of_seconds(1);
    for path in ["9.m4s", "init-7.mp4"] {
        let answer = server.get(&format!("/hls/a/-/video/{path}")).await;
        assert_eq!((answer.status, &*answer.slug()), (404, "media-not-found"), "{path}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_first_player_of_a_dormant_stream_waits_for_a_whole_segment() {
    let options = HlsOptions { ready_timeout: Duration::from_secs(1), ..HlsOptions::default() };
    let server = Server::with(options, Arc::new(FakeDemand::default()));
    let mut video = server.video();
    video.group_of_seconds(1);
    server.broadcast.set_dormant(true);
    video.group_of_seconds(1);
    tokio::time::sleep(Duration::from_secs(10)).await;

    let asked = server.begin("/hls/a/index.m3u8").await;
    tokio::time::sleep(Duration::from_millis(1_500)).await;
    assert!(!asked.is_finished() && !server.broadcast.is_dormant());
    video.group_of_seconds(1);
    assert_eq!(asked.await.unwrap().status, 200);
    let playlist = server.get("/hls/a/-/video/index.m3u8").await;
    assert_eq!(playlist.text().matches("#EXTINF").count(), 1, "{}", playlist.text());
}

#[tokio::test(start_paused = true)]
async fn a_first_player_keeps_its_source_running_until_the_segments_that_it_needs_are_listed() {
    for (encodings, segments) in [("identity", 1), ("identity;q=1, *;q=0", 3)] {
        let on_demand = Duration::from_secs(6);
        let demand = Arc::new(FakeDemand { on_demand, ..FakeDemand::default() });
        let server = Server::with(HlsOptions::default(), demand.clone());
        let mut video = server.video();
        let play = async {
            let headers = [(http::header::ACCEPT_ENCODING, encodings)];
            assert_eq!(server.get_with("/hls/a/index.m3u8", &headers).await.status, 200);
            server.get("/hls/a/-/video/index.m3u8").await
        };
        let publish = async {
            tokio::time::sleep(Duration::from_secs(10)).await;
            assert!(*demand.starts.lock().unwrap() >= 10);
            for _ in 0..=segments {
                video.begin();
                for _ in 0..120 {
                    video.frame();
                    tokio::time::sleep(Duration::from_millis(33)).await;
                }
            }
        };
        let (playlist, ()) = tokio::join!(play, publish);
        assert_eq!(playlist.text().matches("#EXTINF").count(), segments, "{}", playlist.text());
    }
}
