//! Players that come before a stream's second keyframe.

use super::*;

const MULTIVARIANT: &str = "/hls/a/index.m3u8";
const MEDIA_PLAYLIST: &str = "/hls/a/-/video/index.m3u8";
const MANIFEST: &str = "/dash/a/manifest.mpd";

/// Video with its first keyframe, and so without a target duration.
fn young_video(server: &Server) -> Rig {
    let mut video = server.video();
    video.target_duration_s = None;
    video.begin();
    video
}

/// Sends frames at their own pace.
async fn send_frames(video: &mut Rig, count: u32) {
    for _ in 0..count {
        video.frame();
        tokio::time::sleep(Duration::from_secs(1) / 30).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_player_waits_until_the_first_segment_is_listed_whole() {
    for seconds in [2, 4, 10, 25] {
        for path in [MULTIVARIANT, MEDIA_PLAYLIST, MANIFEST] {
            let server = Server::with(HlsOptions::default(), Arc::new(FakeDemand::default()));
            let asked = server.begin(path).await;
            tokio::time::sleep(Duration::from_millis(1_500)).await;
            let mut video = young_video(&server);
            send_frames(&mut video, seconds * 30).await;
            video.target_duration_s = Some(seconds);
            video.begin();
            server.settle().await;
            for _ in 0..30 {
                if asked.is_finished() {
                    break;
                }
                send_frames(&mut video, 1).await;
            }
            assert!(asked.is_finished(), "{path}, {seconds} s");
            assert_eq!(asked.await.unwrap().status, 200, "{path}, {seconds} s");
            let playlist = server.get(MEDIA_PLAYLIST).await;
            assert!(playlist.text().contains("#EXTINF"), "{path}, {seconds} s");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_wait_ends_when_the_media_has_stopped() {
    for (sent_s, waited_s) in [(1, 13), (20, 23)] {
        for path in [MULTIVARIANT, MEDIA_PLAYLIST] {
            let server = Server::new();
            let mut video = young_video(&server);
            let began = tokio::time::Instant::now();
            let asked = server.begin(path).await;
            send_frames(&mut video, sent_s * 30).await;
            let answer = asked.await.unwrap();
            assert_eq!((answer.status, &*answer.slug()), (503, "media-not-ready"), "{path}");
            assert_eq!(began.elapsed().as_secs(), waited_s, "{path}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_wait_ends_although_a_first_segment_never_does() {
    let server = Server::new();
    let mut video = young_video(&server);
    let asked = server.begin(MULTIVARIANT).await;
    send_frames(&mut video, 64 * 30).await;
    assert!(asked.is_finished());
    assert_eq!(asked.await.unwrap().status, 503);
}

#[tokio::test(start_paused = true)]
async fn a_stream_that_ends_before_its_second_keyframe_is_not_found() {
    for path in [MULTIVARIANT, MANIFEST] {
        let server = Server::with(HlsOptions::default(), Arc::new(FakeDemand::default()));
        let mut audio = Rig::on(&server.broadcast, "audio", aac());
        audio.target_duration_s = None;
        audio.begin();
        let mut video = young_video(&server);
        let asked = server.begin(path).await;
        send_frames(&mut video, 120).await;
        audio.finish();
        video.finish();
        server.broadcast.set_state(BroadcastState::Ended);
        let ended = tokio::time::Instant::now();
        let answer = asked.await.unwrap();
        assert_eq!((answer.status, &*answer.slug()), (404, "stream-not-found"), "{path}");
        assert_eq!(ended.elapsed().as_secs(), 0, "{path}");
    }
}
