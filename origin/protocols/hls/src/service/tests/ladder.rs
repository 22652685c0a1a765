//! What players ask of the transcoder.

use std::time::Instant;

use headwater_media::codec::Resolution;
use headwater_media::{ConfigVersion, PlannedRendition, TrackName};

use super::*;

/// The backlogs in milliseconds that a request for `path` asks for, of 480p and of 240p.
async fn backlogs_after(path: &str) -> [Option<u128>; 2] {
    let server = Server::new();
    let plan = |height| PlannedRendition {
        name: TrackName::parse(&format!("video-{height}p")).unwrap(),
        resolution: Resolution { width: height * 2, height },
        bitrate: 300_000,
        version: ConfigVersion(0),
        is_listed: true,
        problem: None,
    };
    let ladder = [plan(480), plan(240)];
    server.broadcast.plan_renditions(ladder.to_vec());
    let mut video = server.video();
    for _ in 0..5 {
        video.group_of_seconds(2);
        video.end_group();
    }
    server.settle().await;
    server.begin(path).await.abort();
    let requests = server.broadcast.rendition_requests(Instant::now());
    ladder.map(|plan| {
        requests.iter().find(|request| request.name == plan.name).map(|it| it.backlog.as_millis())
    })
}

#[tokio::test(start_paused = true)]
async fn an_hls_player_starts_the_lowest_rendition_no_earlier_than_it_would_play() {
    for path in ["/hls/a/index.m3u8", "/hls/a/-/video-240p/index.m3u8"] {
        assert_eq!(backlogs_after(path).await, [None, Some(2400)], "{path}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_dash_player_gets_all_that_the_manifest_promises() {
    assert_eq!(backlogs_after("/dash/a/manifest.mpd").await, [None, Some(4500)]);
    assert_eq!(backlogs_after("/hls/a/-/video-240p/3.m4s").await, [None, Some(4500)]);
}

#[tokio::test(start_paused = true)]
async fn a_player_that_switches_gets_what_its_buffer_needs() {
    let playlist = "/hls/a/-/video-480p/index.m3u8";
    assert_eq!(backlogs_after(playlist).await[0], Some(4500));
    assert_eq!(backlogs_after(&format!("{playlist}?_HLS_msn=5&_HLS_part=0")).await[0], Some(300));
}
