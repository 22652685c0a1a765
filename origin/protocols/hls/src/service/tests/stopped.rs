//! Renditions that stop, with their stream or before it.

use tokio::time::Instant;

use super::*;

#[tokio::test(start_paused = true)]
async fn a_switch_to_an_unsupported_codec_fails_waiting_requests() {
    let (server, rig) = running().await;
    let waiting = server.begin("/hls/a/-/video/index.m3u8?_HLS_msn=3&_HLS_part=2").await;
    rig.republish(vp8()).group_of_seconds(2);
    let answer = waiting.await.unwrap();
    assert_eq!((answer.status, &*answer.slug()), (404, "codec-not-in-hls"));
    assert_eq!(server.get("/hls/a/-/video/2.m4s").await.status, 200, "still to be played");
}

#[tokio::test(start_paused = true)]
async fn a_pause_right_after_a_segment_changes_the_playlist_only_when_it_lasts() {
    let server = Server::new();
    let mut video = server.video();
    video.group_of_seconds(2);
    video.group_of_seconds(2);
    video.begin();
    server.settle().await;
    let playlist = async || server.get("/hls/a/-/video/index.m3u8").await.text().to_owned();
    let before = playlist().await;
    assert_eq!(before.matches("#EXTINF").count(), 1, "{before}");
    tokio::time::sleep(Duration::from_secs(3)).await;
    assert_eq!(playlist().await, before);
    tokio::time::sleep(Duration::from_secs(2)).await;
    assert_eq!(playlist().await.matches("#EXTINF").count(), 2);
}

#[tokio::test(start_paused = true)]
async fn shutdown_fails_current_and_new_waits_with_503() {
    let (server, mut rig) = running().await;
    let next = "/hls/a/-/video/index.m3u8?_HLS_msn=3&_HLS_part=2";
    let waiting = [server.begin(next).await, server.begin("/hls/a/-/video/3.2.m4s").await];
    server.service.close();
    for one in waiting {
        let answer = one.await.unwrap();
        assert_eq!((answer.status, &*answer.slug()), (503, "shutting-down"));
        assert_eq!(answer.header(RETRY_AFTER), "1");
    }
    assert_eq!(server.get(next).await.status, 503);
    assert_eq!(server.get("/hls/a/-/video/3.1.m4s").await.status, 200, "existing media is served");
    rig.group_of_seconds(2);
    server.settle().await;
    assert_eq!(server.get(next).await.status, 200);
}

#[tokio::test(start_paused = true)]
async fn an_ended_broadcast_answers_waiting_requests_and_lingers() {
    let (server, mut rig) = running().await;
    let waiting = server.begin("/hls/a/-/video/index.m3u8?_HLS_msn=4&_HLS_part=0").await;
    let part = server.begin("/hls/a/-/video/3.2.m4s").await;
    server.broadcast.set_state(BroadcastState::Ended);
    rig.finish();
    let ended = waiting.await.unwrap();
    assert!(ended.text().ends_with("#EXT-X-ENDLIST\n"));
    let kept = ended.header(CACHE_CONTROL);
    assert!(kept.ends_with("s-maxage=1"), "{kept}: the next broadcast has these numbers");
    assert_eq!(part.await.unwrap().status, 404);
    assert_eq!(server.get("/hls/a/-/video/3.m4s").await.status, 200);
    let gone = async {
        while server.get("/hls/a/-/video/3.m4s").await.status == 200 {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    // A player at the start of the playlist must be able to play to its end.
    let ended = Instant::now();
    tokio::time::timeout(Duration::from_secs(60), gone)
        .await
        .expect("removed after the linger time");
    assert!(ended.elapsed() >= Duration::from_secs(4), "{:?}", ended.elapsed());
    assert_eq!(server.get("/hls/a/-/video/3.m4s").await.slug(), "stream-not-found");
}

/// Multi-threaded, so that the timeout fires even if a task never yields.
#[tokio::test(flavor = "multi_thread", worker_threads = 3)]
async fn a_player_that_starts_when_the_stream_has_ended_or_is_about_to_gets_its_playlist() {
    let (server, mut rig) = running().await;
    let video = "/hls/a/-/video/index.m3u8";
    for _ in 0..12 {
        rig.frame();
    }
    server.get("/hls/a/index.m3u8").await;
    let waiting = server.begin(video).await;
    server.broadcast.set_state(BroadcastState::Ended);
    rig.finish();
    let soon = |task| tokio::time::timeout(Duration::from_secs(10), task);
    assert!(soon(waiting).await.expect("in time").unwrap().text().starts_with("#EXTM3U\n#EXT-X-V"));
    while !server.get(video).await.text().ends_with("#EXT-X-ENDLIST\n") {
        tokio::task::yield_now().await;
    }
    // Immediately, and after the last 200 ms part has elapsed.
    for passes_ms in [0, 250] {
        tokio::time::sleep(Duration::from_millis(passes_ms)).await;
        server.get("/hls/a/index.m3u8").await;
        let answer = soon(server.begin(video).await).await.expect("in time").unwrap();
        assert!(answer.text().ends_with("#EXT-X-ENDLIST\n"));
    }
}

#[tokio::test(start_paused = true)]
async fn a_returning_track_continues_its_rendition() {
    let server = Server::new();
    let mut audio = Rig::on(&server.broadcast, "audio-aac", aac());
    audio.group_of_seconds(2);
    audio.finish();
    server.settle().await;
    let text = server.get("/hls/a/-/audio-aac/index.m3u8").await.text().to_owned();
    assert!(!text.contains("ENDLIST"), "the broadcast continues: {text}");
    server.broadcast.remove_track(&headwater_media::TrackName::parse("audio-aac").unwrap());
    let mut again = Rig::on(&server.broadcast, "audio-aac", aac());
    again.skip_groups(3);
    again.group_of_seconds(2);
    again.group_of_seconds(1);
    server.settle().await;
    let text = server.get("/hls/a/-/audio-aac/index.m3u8").await.text().to_owned();
    assert!(text.contains("\n0.m4s\n") && text.contains("\n3.m4s\n"), "{text}");
    assert_eq!(text.matches("#EXT-X-GAP").count(), 2, "{text}");
}

#[tokio::test(start_paused = true)]
async fn a_player_that_loads_a_gap_gets_an_empty_segment_that_no_cache_keeps() {
    let server = Server::new();
    let mut video = server.video();
    video.group_of_seconds(2);
    video.skip_groups(1);
    video.group_of_seconds(2);
    video.group_of_seconds(1);
    server.settle().await;
    let playlist = server.get("/hls/a/-/video/index.m3u8").await;
    let uri = playlist.text().lines().skip_while(|line| *line != "#EXT-X-GAP").nth(2).unwrap();
    let path = format!("/hls/a/-/video/{uri}");
    let gap = server.get(&path).await;
    assert_eq!((gap.status, gap.text()), (200, ""));
    assert_eq!(gap.header(CACHE_CONTROL), "no-store");
    let vlc = [(http::header::USER_AGENT, "VLC/3.0.21 LibVLC/3.0.21")];
    assert_eq!(server.get_with(&path, &vlc).await.body, headwater_media::fmp4::empty_fragment());
    let (segment, _) = uri.split_once('?').unwrap();
    assert_eq!(server.get(&format!("/hls/a/-/video/{segment}")).await.status, 404);
}

#[tokio::test(start_paused = true)]
async fn a_browser_gets_the_next_part_for_a_gap_that_begins_a_discontinuity() {
    let browser = [(http::header::USER_AGENT, "Mozilla/5.0 (X11; Linux x86_64)")];
    let server = Server::new();
    let mut video = server.video();
    video.group_of_seconds(2);
    video.skip_groups(1);
    video.group_of_seconds(2);
    let mut video = video.republish(vp9());
    video.skip_groups(1);
    video.group_of_seconds(1);
    server.settle().await;
    let path = "/hls/a/-/video/3.m4s?gap=1";
    let gap = server.get_with(path, &browser).await;
    assert_eq!((gap.status, gap.header(CACHE_CONTROL)), (200, "no-store"));
    let playlist = server.get("/hls/a/-/video/index.m3u8").await;
    let (_, map) = playlist.text().rsplit_once("#EXT-X-MAP:URI=\"").unwrap();
    let (init_name, _) = map.split_once('"').unwrap();
    let init = server.get(&format!("/hls/a/-/video/{init_name}")).await;
    let part = server.get("/hls/a/-/video/4.0.m4s").await;
    assert_eq!(gap.body, [init.body, part.body].concat());
    assert_eq!(server.get(path).await.text(), "", "other players would show the part twice");
    for other in ["0", "1", "99"] {
        let path = format!("/hls/a/-/video/{other}.m4s?gap=1");
        assert_eq!(server.get_with(&path, &browser).await.text(), "", "segment {other}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_browser_gets_the_next_part_for_each_of_two_brief_gaps_that_begin_a_discontinuity() {
    let browser = [(http::header::USER_AGENT, "Mozilla/5.0 (X11; Linux x86_64)")];
    let server = Server::new();
    let mut video = server.video();
    video.group_of_seconds(2);
    let mut video = video.republish(vp9());
    video.skip_groups(2);
    video.skip_ticks(-4 * 90_000);
    video.group_of_seconds(1);
    server.settle().await;
    let part = server.get("/hls/a/-/video/3.0.m4s").await;
    assert_eq!(part.status, 200);
    for msn in [1, 2] {
        let gap = server.get_with(&format!("/hls/a/-/video/{msn}.m4s?gap=1"), &browser).await;
        assert!(gap.body.ends_with(&part.body), "segment {msn}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_rendition_of_a_removed_track_is_unlisted() {
    let (server, mut video) = running().await;
    let mut audio = Rig::on(&server.broadcast, "audio", aac());
    for _ in 0..3 {
        audio.group_of_seconds(2);
    }
    server.settle().await;
    let path = "/hls/a/-/audio/index.m3u8?_HLS_msn=3&_HLS_part=0";
    assert!(server.get("/hls/a/index.m3u8").await.text().contains("-/audio/index.m3u8"));
    let waiting = server.begin(path).await;
    audio.finish();
    server.broadcast.remove_track(&headwater_media::TrackName::parse("audio").unwrap());
    video.group_of_seconds(2);
    server.settle().await;
    let text = server.get("/hls/a/index.m3u8").await.text().to_owned();
    assert!(!text.contains("audio") && !text.contains("mp4a"), "{text}");
    let answer = server.get(path).await;
    assert_eq!((answer.status, &*answer.slug()), (404, "rendition-not-found"));
    assert_eq!(server.get("/hls/a/-/audio/2.0.m4s").await.status, 200, "still to be played");
    waiting.abort();
    let gone = async {
        while server.get("/hls/a/-/audio/2.0.m4s").await.status == 200 {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(10), gone)
        .await
        .expect("removed after the linger time");
    // The next publisher sends the track again.
    let mut again = Rig::on(&server.broadcast, "audio", aac());
    again.skip_groups(4);
    again.group_of_seconds(2);
    server.settle().await;
    assert!(server.get("/hls/a/index.m3u8").await.text().contains("-/audio/index.m3u8"));
    assert_eq!(server.get("/hls/a/-/audio/index.m3u8").await.status, 200);
}

#[tokio::test(start_paused = true)]
async fn stalled_audio_is_unlisted_until_it_resumes() {
    let (server, mut video) = running().await;
    let mut audio = Rig::on(&server.broadcast, "audio", aac());
    for _ in 0..3 {
        audio.group_of_seconds(2);
    }
    let playlist = "/hls/a/-/audio/index.m3u8";
    for is_offered in [true, true, false] {
        video.group_of_seconds(2);
        server.settle().await;
        let text = server.get("/hls/a/index.m3u8").await.text().to_owned();
        assert_eq!(text.contains("-/audio/") && text.contains("mp4a"), is_offered, "{text}");
    }
    let answer = server.get(&format!("{playlist}?_HLS_msn=3&_HLS_part=0")).await;
    assert_eq!((answer.status, &*answer.slug()), (404, "rendition-not-found"), "at once");
    // The same track resumes.
    audio.skip_groups(3);
    audio.group_of_seconds(2);
    server.settle().await;
    assert!(server.get("/hls/a/index.m3u8").await.text().contains("-/audio/index.m3u8"));
    assert!(server.get(playlist).await.text().contains("6.0.m4s"));
}

#[tokio::test(start_paused = true)]
async fn requests_waiting_for_stalled_audio_get_404() {
    let (server, mut video) = running().await;
    let mut audio = Rig::on(&server.broadcast, "audio", aac());
    (0..3).for_each(|_| audio.group_of_seconds(2));
    server.settle().await;
    let playlist = "/hls/a/-/audio/index.m3u8?_HLS_msn=3";
    let waiting =
        [server.begin(&format!("{playlist}&_HLS_part=0")).await, server.begin(playlist).await];
    (0..3).for_each(|_| video.group_of_seconds(2));
    for one in waiting {
        let answer = one.await.unwrap();
        assert_eq!((answer.status, &*answer.slug()), (404, "rendition-not-found"));
    }
}

#[tokio::test(start_paused = true)]
async fn stalled_video_is_unlisted_until_it_resumes() {
    let (server, mut video) = running().await;
    let mut audio = Rig::on(&server.broadcast, "audio", aac());
    for _ in 0..7 {
        audio.group_of_seconds(2);
    }
    server.settle().await;
    assert!(server.get("/hls/a/index.m3u8").await.text().contains("RESOLUTION="));
    for _ in 0..3 {
        audio.group_of_seconds(2);
    }
    server.settle().await;
    let text = server.get("/hls/a/index.m3u8").await.text().to_owned();
    assert!(text.contains("mp4a") && !text.contains("-/video/"), "{text}");
    let answer = server.get("/hls/a/-/video/index.m3u8?_HLS_msn=3&_HLS_part=0").await;
    assert_eq!((answer.status, &*answer.slug()), (404, "rendition-not-found"), "at once");
    video.skip_groups(5);
    video.group_of_seconds(2);
    server.settle().await;
    assert!(server.get("/hls/a/index.m3u8").await.text().contains("-/video/index.m3u8"));
}

#[tokio::test(start_paused = true)]
async fn audio_stays_listed_when_video_resumes_first_after_a_reconnect() {
    let (server, mut video) = running().await;
    let mut audio = Rig::on(&server.broadcast, "audio", aac());
    for _ in 0..3 {
        audio.group_of_seconds(2);
    }
    video.skip_groups(4);
    video.group_of_seconds(2);
    server.settle().await;
    assert!(server.get("/hls/a/index.m3u8").await.text().contains("-/audio/index.m3u8"));
}

#[tokio::test(start_paused = true)]
async fn audio_that_stalled_before_the_stream_was_pulled_is_unlisted() {
    let server = Server::new();
    let mut audio = Rig::on(&server.broadcast, "audio", aac());
    audio.group_of_seconds(2);
    let mut video = server.video();
    video.skip_groups(4);
    video.group_of_seconds(2);
    server.settle().await;
    let text = server.get("/hls/a/index.m3u8").await.text().to_owned();
    assert!(text.contains("-/video/") && !text.contains("-/audio/"), "{text}");
}

/// A server whose stream has ended.
async fn ended_server(options: HlsOptions, demand: Arc<dyn Demand>) -> Server {
    let server = Server::with(options, demand);
    let mut rig = server.video();
    rig.group_of_seconds(2);
    rig.end_group();
    server.broadcast.set_state(BroadcastState::Ended);
    server.settle().await;
    server
}

#[tokio::test(start_paused = true)]
async fn media_of_the_previous_broadcast_lingers_after_the_next_starts() {
    let server = ended_server(HlsOptions::default(), Arc::new(NoDemand)).await;
    let media = ["0.m4s", "0.1.m4s", "init-0.mp4"].map(|file| format!("/hls/a/-/video/{file}"));
    let mut last = None;
    // A broadcast without media does not displace the previous one.
    for next_group in [1, 1, 2] {
        let next = broadcast();
        server.service.packager().attach(&next);
        if last.replace(next_group).is_some() {
            let mut rig = Rig::on(&next, "video", vp9());
            rig.config_version = next_group;
            rig.skip_groups(u64::from(next_group));
            rig.group_of_seconds(2);
            rig.end_group();
        }
        server.settle().await;
        for path in &media {
            let is_there = next_group == 1;
            assert_eq!(server.get(path).await.status == 200, is_there, "{path} {next_group}");
        }
        next.set_state(BroadcastState::Ended);
    }
    let segment = |n: u32| format!("/hls/a/-/video/{n}.m4s");
    assert_eq!(server.get(&segment(2)).await.status, 200);
    assert_eq!(server.get(&segment(1)).await.status, 200, "from the previous broadcast");
    let gone = async {
        while server.get(&segment(1)).await.status == 200 {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(10), gone)
        .await
        .expect("removed after the linger time");
}

#[tokio::test(start_paused = true)]
async fn a_truncated_segment_is_served_complete_from_the_next_broadcast() {
    let server = Server::with(HlsOptions::default(), Arc::new(NoDemand));
    let mut truncated = server.video();
    truncated.group_of_seconds(2);
    truncated.group_of_seconds(2);
    truncated.abort_group();
    server.broadcast.set_state(BroadcastState::Ended);
    server.settle().await;
    let next = broadcast();
    server.service.packager().attach(&next);
    let mut whole = Rig::on(&next, "video", vp9());
    whole.skip_groups(1);
    let segment = async || server.get("/hls/a/-/video/1.m4s").await.status;
    whole.group_of_seconds(2);
    whole.end_group();
    server.settle().await;
    assert_eq!(segment().await, 200);
    assert_eq!(server.get("/hls/a/-/video/0.m4s").await.status, 200, "from the previous broadcast");
}

#[tokio::test(start_paused = true)]
async fn new_players_wait_for_a_pending_broadcast_instead_of_an_ended_one() {
    let bridge = Arc::new(FakeDemand::default());
    let short = HlsOptions { ready_timeout: Duration::from_millis(50), ..HlsOptions::default() };
    let demand = || Arc::clone(&bridge) as Arc<dyn Demand>;
    for (demand, status) in [(demand(), 503), (Arc::new(NoDemand), 200)] {
        let server = ended_server(short, demand).await;
        assert_eq!(server.get("/hls/a/index.m3u8").await.status, status);
        let playlist = server.get("/hls/a/-/video/index.m3u8").await;
        assert_eq!(playlist.status, 200, "existing viewers see the end");
    }
    let options = HlsOptions { audio: AudioChoice::Aac, ..HlsOptions::default() };
    let server = ended_server(options, demand()).await;
    let waiting = server.begin("/hls/a/index.m3u8").await;
    assert!(!waiting.is_finished());
    let next = broadcast();
    let mut audio = Rig::on(&next, "audio", aac());
    *bridge.next.lock().unwrap() = Some(next);
    audio.group_of_seconds(2);
    audio.group_of_seconds(2);
    let text = waiting.await.unwrap().text().to_owned();
    assert!(text.contains("-/audio/") && !text.contains("-/video/"), "{text}");
}
