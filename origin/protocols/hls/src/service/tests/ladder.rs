//! What players ask of the transcoder.

use std::time::Instant;

use headwater_media::codec::Resolution;
use headwater_media::{ConfigVersion, HoldBack, PlannedRendition, TrackName};

use super::*;

fn plan(height: u32) -> PlannedRendition {
    PlannedRendition {
        name: TrackName::parse(&format!("video-{height}p")).unwrap(),
        resolution: Resolution { width: height * 2, height },
        bitrate: 300_000,
        version: ConfigVersion(0),
        is_listed: true,
        problem: None,
    }
}

/// The backlogs in milliseconds that a request for `path` asks for, of 480p and of 240p.
async fn backlogs_after(path: &str) -> [Option<u128>; 2] {
    let server = Server::new();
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

#[tokio::test(start_paused = true)]
async fn a_later_ladder_keeps_the_hold_back_of_the_owner_or_of_the_first_playlist() {
    for (fixed, expected) in [(Some(HoldBack::new(200_000, true)), "2.600001"), (None, "0.600001")]
    {
        let server = Server::new();
        fixed.inspect(|fixed| server.broadcast.fix_hold_back(*fixed));
        let mut video = server.video();
        for ladder in [Vec::new(), vec![plan(240)]] {
            server.broadcast.plan_renditions(ladder);
            for _ in 0..3 {
                video.group_of_seconds(2);
                video.end_group();
            }
            server.settle().await;
            let text = server.get("/hls/a/-/video/index.m3u8").await.text().to_owned();
            assert!(text.contains(&format!("PART-HOLD-BACK={expected}\n")), "{text}");
        }
    }
}
