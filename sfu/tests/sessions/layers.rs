//! Layer switching and keyframe-only mode within one session.

use std::time::Duration;

use crate::client::viewer::{FRAME, RECEIVE, broadcast, join, media, run_for};
use crate::client::{session, sfu};
use crate::source::{Source, h264, vp8};
use str0m::RtcConfig;
use str0m::media::{KeyframeRequestKind, MediaData};

#[tokio::test]
async fn a_viewer_switches_layers_without_a_gap() {
    let server = sfu(|_| {});
    let broadcast = broadcast();
    let mut layers = [("video", 3_000), ("video-180p", 300)].map(|(name, size)| {
        let mut layer = Source::new(&broadcast, name, h264(0));
        layer.size = size;
        layer
    });
    let video = Some(layers[0].track());
    let (mut client, ..) = join(&server, 1, &RECEIVE[..1], video, None, RtcConfig::new()).await;
    // The other layer already has a viewer.
    let video = Some(layers[1].track());
    let (mut other, ..) = join(&server, 2, &RECEIVE[..1], video, None, RtcConfig::new()).await;
    let requests = layers.each_ref().map(|layer| layer.track().keyframe_requests());
    let mut got = Vec::new();
    for n in 0..120 {
        if n % 40 == 20 {
            let layer = layers[(n / 40 + 1) % 2].track();
            server.switch_video(session(1), layer).await.unwrap();
        }
        for layer in &mut layers {
            layer.write(n % 30 == 0);
        }
        run_for(&mut client, FRAME).await;
        run_for(&mut other, Duration::from_millis(1)).await;
        got.extend(media(&mut client));
    }
    assert!(got.iter().all(|frame| frame.contiguous), "no frame is lost");
    let times: Vec<_> = got.iter().map(|frame| frame.time.numer()).collect();
    assert!(times.is_sorted_by(|one, next| one < next), "{times:?}");
    // Each run of frames from one layer starts with a keyframe.
    let is_large = |frame: &MediaData| frame.data.len() > 1_000;
    let runs: Vec<_> = got.chunk_by(|one, next| is_large(one) == is_large(next)).collect();
    assert_eq!(runs.len(), 4, "large, small, large, small");
    for run in runs {
        assert!(run[0].is_keyframe() && run.len() >= 20, "{} frames", run.len());
    }
    assert!(
        requests.iter().all(|request| !request.has_changed().unwrap()),
        "no keyframe was needed"
    );
    assert!(server.switch_video(session(3), layers[0].track()).await.is_err());
}

#[tokio::test]
#[allow(deprecated, reason = "released programs call it")]
async fn keyframe_only_mode_sends_only_keyframes_until_it_is_turned_off() {
    let server = sfu(|_| {});
    let broadcast = broadcast();
    let mut video = Source::new(&broadcast, "video", vp8());
    video.write(true);
    let (mut client, mids, _) =
        join(&server, 1, &RECEIVE[..1], Some(video.track()), None, RtcConfig::new()).await;
    client.run_until("a frame", |c| !media(c).is_empty()).await;
    let mut requests = video.track().keyframe_requests();
    requests.mark_unchanged();
    let mut got = Vec::new();
    for n in 1..=150 {
        match n {
            40 => server.thin(session(1), true).await.unwrap(),
            // This request must not reach the publisher.
            65 => {
                let mut writer = client.rtc.writer(mids[0]).unwrap();
                writer.request_keyframe(None, KeyframeRequestKind::Pli).unwrap();
            }
            100 => server.thin(session(1), false).await.unwrap(),
            _ => {}
        }
        video.write(n % 30 == 0);
        run_for(&mut client, FRAME).await;
        got.extend(media(&mut client).into_iter().map(|frame| (n, frame)));
    }
    assert!(got.iter().all(|(_, frame)| frame.contiguous), "no frame is lost");
    let within = |from, to| got.iter().filter(move |(n, _)| (from..to).contains(n));
    assert!(within(1, 40).count() >= 35);
    let keyframes: Vec<_> = within(45, 100).collect();
    assert_eq!(keyframes.len(), 1, "about 1 fps at most, whatever the keyframe interval");
    assert!(keyframes[0].1.is_keyframe());
    assert!(within(100, 151).count() >= 58, "full video resumes from the last keyframe");
    assert!(!requests.has_changed().unwrap());
    assert!(server.thin(session(3), true).await.is_err());
}
