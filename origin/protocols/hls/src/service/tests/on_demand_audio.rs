//! Audio that is transcoded on demand.

use super::*;

#[tokio::test(start_paused = true)]
async fn requests_start_a_transcode_and_wait_for_it() {
    let bridge = Arc::new(FakeDemand::default());
    let options = HlsOptions { audio: AudioChoice::Both, ..HlsOptions::default() };
    let server = Server::with(options, Arc::clone(&bridge) as Arc<dyn Demand>);
    let mut audio = Rig::on(&server.broadcast, "audio", opus());
    for _ in 0..4 {
        audio.group_of_seconds(2);
    }
    server.settle().await;
    let waiting = server.begin("/hls/a/index.m3u8").await;
    let playlist = server.begin("/hls/a/-/audio-aac/index.m3u8").await;
    assert!(!waiting.is_finished() && !playlist.is_finished());
    assert_eq!(bridge.wanted.lock().unwrap().len(), 2);
    let mut bridged = Rig::on(&server.broadcast, "audio-aac", aac());
    bridged.group_of_seconds(1);
    let text = waiting.await.unwrap().text().to_owned();
    assert!(text.contains("-/audio-aac/index.m3u8") && text.contains("-/audio/index.m3u8"));
    assert_eq!(playlist.await.unwrap().status, 200);
    // Playing the source audio keeps the other listed codec's transcode alive.
    server.settle().await;
    let began = tokio::time::Instant::now();
    bridge.wanted.lock().unwrap().clear();
    while !bridge.wanted.lock().unwrap().contains(&AudioCodec::Aac) {
        assert!(began.elapsed().as_secs() < 10, "the transcode was not kept alive");
        assert_eq!(server.get("/hls/a/-/audio/index.m3u8").await.status, 200);
        tokio::time::sleep(std::time::Duration::from_millis(50)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_young_stream_is_listed_once_its_transcoded_audio_has_a_whole_segment() {
    let server = Server::with(HlsOptions::default(), Arc::new(FakeDemand::default()));
    let mut audio = Rig::on(&server.broadcast, "audio", opus());
    let mut bridged = Rig::on(&server.broadcast, "audio-aac", aac());
    audio.group_of_seconds(2);
    audio.group_of_seconds(1);
    bridged.group_of_seconds(2);
    server.settle().await;
    let waiting = server.begin("/hls/a/index.m3u8").await;
    assert!(!waiting.is_finished());
    bridged.group_of_seconds(1);
    assert!(waiting.await.unwrap().text().contains("-/audio-aac/index.m3u8"));
    assert!(server.get("/hls/a/-/audio-aac/index.m3u8").await.text().contains("#EXTINF"));
}

#[tokio::test(start_paused = true)]
async fn only_the_configured_codecs_are_listed() {
    for (choice, listed, left_out) in [
        (AudioChoice::Aac, "-/audio-aac/", "-/audio/"),
        (AudioChoice::Opus, "-/audio/", "-/audio-aac/"),
    ] {
        let options = HlsOptions { audio: choice, ..HlsOptions::default() };
        let server = Server::with(options, Arc::new(NoDemand));
        let mut audio = Rig::on(&server.broadcast, "audio", opus());
        let mut bridged = Rig::on(&server.broadcast, "audio-aac", aac());
        audio.group_of_seconds(2);
        bridged.group_of_seconds(2);
        let text = server.get("/hls/a/index.m3u8").await.text().to_owned();
        assert!(text.contains(listed) && !text.contains(left_out), "{text}");
    }
}

#[tokio::test(start_paused = true)]
async fn audio_that_stands_in_is_listed_under_the_name_that_keeps_its_codec() {
    let demand = FakeDemand { is_audio_provisional: true, ..FakeDemand::default() };
    let server = Server::with(HlsOptions::default(), Arc::new(demand));
    let mut audio = Rig::on(&server.broadcast, "audio", aac());
    audio.group_of_seconds(2);
    audio.group_of_seconds(1);
    server.settle().await;
    let without_copy = server.get("/hls/a/index.m3u8").await;
    assert!(without_copy.text().contains("-/audio/"), "a node that cannot copy lists the source");

    // As at a node that pulls the stream for this request.
    let demand = FakeDemand { is_audio_provisional: true, ..FakeDemand::default() };
    let server = Server::with(HlsOptions::default(), Arc::new(demand));
    let waiting = server.begin("/hls/a/index.m3u8").await;
    let mut audio = Rig::on(&server.broadcast, "audio", aac());
    audio.group_of_seconds(2);
    audio.group_of_seconds(1);
    server.settle().await;
    assert!(!waiting.is_finished());
    let mut copy = Rig::on(&server.broadcast, "audio-aac", aac());
    copy.group_of_seconds(2);
    copy.group_of_seconds(1);
    let text = waiting.await.unwrap().text().to_owned();
    assert!(text.contains("-/audio-aac/") && !text.contains("-/audio/"), "{text}");
}

#[tokio::test(start_paused = true)]
async fn the_player_for_which_a_stream_is_pulled_gets_the_configured_codec() {
    let bridge = Arc::new(FakeDemand::default());
    let server = Server::with(HlsOptions::default(), Arc::clone(&bridge) as Arc<dyn Demand>);
    let waiting = server.begin("/hls/a/index.m3u8").await;
    let mut audio = Rig::on(&server.broadcast, "audio", opus());
    audio.group_of_seconds(2);
    audio.group_of_seconds(1);
    server.settle().await;
    assert!(bridge.wanted.lock().unwrap().contains(&AudioCodec::Aac));
    let mut bridged = Rig::on(&server.broadcast, "audio-aac", aac());
    bridged.group_of_seconds(2);
    bridged.group_of_seconds(1);
    let text = waiting.await.unwrap().text().to_owned();
    assert!(text.contains("-/audio-aac/") && !text.contains("-/audio/"), "{text}");
}
