//! The DASH manifest, and segments that are sent while they grow.

use futures_util::FutureExt as _;

use super::*;

impl Server {
    async fn manifest(&self) -> String {
        self.settle().await;
        let received = self.get("/dash/a/manifest.mpd").await;
        assert_eq!(received.header(CONTENT_TYPE), "application/dash+xml", "{}", received.text());
        received.text().to_owned()
    }

    async fn growing(&self, path: &str) -> Option<GrowingBody> {
        self.settle().await;
        let response =
            self.service.handle_growing(&Request::get(path).body(()).unwrap(), LOOPBACK)?;
        assert!(!response.headers().contains_key(CONTENT_LENGTH));
        Some(response.into_body())
    }
}

/// The lines that start with one of `tags`.
fn elements<'a>(manifest: &'a str, tags: &[&str]) -> Vec<&'a str> {
    manifest
        .lines()
        .map(str::trim)
        .filter(|line| tags.iter().any(|tag| line.starts_with(tag)))
        .collect()
}

#[tokio::test(start_paused = true)]
async fn the_manifest_lists_the_segments_of_hls_and_the_growing_one() {
    let server = Server::new();
    let (mut video, mut audio) = (server.video(), Rig::on(&server.broadcast, "audio", aac()));
    for rig in [&mut video, &mut audio] {
        rig.skip_groups(5);
        rig.group_of_seconds(2);
        rig.end_group();
        rig.group_of_seconds(1);
    }
    let manifest = server.manifest().await;
    let expected = [
        "<Period id=\"0\" start=\"PT0S\">",
        "<S t=\"900000\" d=\"180000\"/>",
        "<S d=\"180000\"/>",
        "<S t=\"480000\" d=\"96000\"/>",
        "<S d=\"96000\"/>",
    ];
    assert_eq!(elements(&manifest, &["<Period", "<S "]), expected, "{manifest}");
    for text in [
        "<BaseURL>/hls/a/-/</BaseURL>",
        "startNumber=\"5\"",
        "media=\"video/$Number$.m4s\"",
        "minimumUpdatePeriod",
    ] {
        assert!(manifest.contains(text), "{text}: {manifest}");
    }
    assert!(!manifest.contains("<Location"), "only with a pass");
    assert_eq!(server.get("/dash/a/video/5.m4s").await.slug(), "not-found");

    server.broadcast.set_state(BroadcastState::Ended);
    video.finish();
    audio.finish();
    tokio::time::sleep(Duration::from_millis(500)).await;
    let manifest = server.manifest().await;
    assert!(
        manifest.contains("mediaPresentationDuration") && !manifest.contains("minimumUpdatePeriod"),
        "{manifest}"
    );
}

#[tokio::test(start_paused = true)]
async fn a_new_publisher_or_a_gap_begins_a_period_that_keeps_its_start() {
    let server = Server::new();
    let mut video = server.video();
    video.dated_group(0);
    video = video.republish(vp9());
    video.dated_group(0);
    video.end_group();
    video.skip_groups(1);
    video.dated_group(0);
    let periods = [
        "<Period id=\"0\" start=\"PT0S\">",
        "<Period id=\"1\" start=\"PT2S\">",
        "<Period id=\"3\" start=\"PT6S\">",
    ];
    assert_eq!(elements(&server.manifest().await, &["<Period"]), periods);
    for _ in 0..30 {
        video.end_group();
        video.dated_group(0);
        server.settle().await;
    }
    let manifest = server.manifest().await;
    assert_eq!(elements(&manifest, &["<Period"]), periods[2..]);
    assert!(manifest.contains("presentationTimeOffset=\"540000\""), "{manifest}");
}

#[tokio::test(start_paused = true)]
async fn a_growing_segment_arrives_part_by_part_with_the_bytes_of_the_finished_one() {
    let server = Server::new();
    let (mut video, path) = (server.video(), "/hls/a/-/video/0.m4s");
    video.group_of_seconds(1);
    let (mut body, mut bytes) = (server.growing(path).await.unwrap(), Vec::new());
    assert!(server.growing("/hls/a/-/video/0.0.m4s").await.is_none());
    while let Some(frame) = body.frame().now_or_never() {
        bytes.extend(frame.unwrap().unwrap().into_data().unwrap());
    }
    assert!(bytes.starts_with(&server.get("/hls/a/-/video/0.0.m4s").await.body));
    for _ in 0..8 {
        video.frame();
    }
    video.end_group();
    bytes.extend(body.collect().await.unwrap().to_bytes());
    assert_eq!(bytes, server.get(path).await.body);
    assert!(server.growing(path).await.is_none());
}

#[tokio::test(start_paused = true)]
async fn a_growing_segment_that_is_not_completed_is_aborted() {
    let server = Server::new();
    let mut video = server.video();
    video.group_of_seconds(1);
    let stalled = server.growing("/hls/a/-/video/0.m4s").await.unwrap();
    assert!(stalled.collect().await.is_err());
    let withdrawn = server.growing("/hls/a/-/video/0.m4s").await.unwrap();
    video.end_group_at(3);
    assert!(withdrawn.collect().await.is_err());
}

#[tokio::test(start_paused = true)]
async fn the_start_time_stays_and_one_period_takes_up_a_backlog_or_a_drift() {
    let catching_up = [0, 0, -1_000, -2_000, -3_000, -3_000, -3_000];
    let slow = [0, 400, 460, 520, 580, 640, 720];
    for (lags_ms, start, date, segments) in
        [(catching_up, "7", "07.016", 6), (slow, "10.6", "10.736", 7)]
    {
        let server = Server::new();
        let (mut video, mut manifest) = (server.video(), String::new());
        for lag_ms in lags_ms {
            video.dated_group(lag_ms);
            video.end_group();
            manifest = server.manifest().await;
            assert!(
                manifest.contains("availabilityStartTime=\"2027-01-15T08:00:00.000Z\""),
                "{manifest}"
            );
        }
        let periods = elements(&manifest, &["<Period"]);
        assert_eq!(periods[1..], [format!("<Period id=\"5\" start=\"PT{start}S\">")], "{manifest}");
        assert_eq!(elements(&manifest, &["<S "]).len(), segments, "{manifest}");
        assert!(manifest.contains("presentationTimeOffset=\"900000\""), "{manifest}");
        let reference = format!(
            "wallClockTime=\"2027-01-15T08:00:{date}Z\" presentationTime=\"900000\"><UTCTiming"
        );
        assert!(manifest.contains(&reference), "{manifest}");
    }
}
