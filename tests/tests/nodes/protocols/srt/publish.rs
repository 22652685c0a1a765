//! Publishing over SRT: what reaches the bus, and which callers are rejected.

use headwater_media::codec::Resolution;
use headwater_media::{BroadcastState, Frame, StreamName, Track};
use headwater_srt::SrtOptions;
use headwater_tests::program::static_ffmpeg;

use super::listener::Listener;
use super::programs::{Video, fails, publish, publish_with, spawn, succeeds};
use super::proxy::Proxy;
use crate::protocols::support::{frames, in_pairs, track, until};

const SECRET: &str = "correct-horse-battery";

/// Asserts that frames have no gaps or overlaps, and that none is presented before it is decoded.
fn assert_contiguous(track: &Track, frames: &[Frame]) {
    for pair in frames.windows(2) {
        assert_eq!(pair[0].dts.plus(pair[0].duration), pair[1].dts, "{}", track.name());
        assert!(pair[0].pts.since(pair[0].dts).ticks() >= 0, "{:?}", pair[0]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn ffmpeg_publishes_each_codec_plain_and_encrypted() {
    let cases = [
        (Video::H264, None),
        (Video::H265, None),
        (Video::H264, Some(16)),
        (Video::H264, Some(24)),
        (Video::H264, Some(32)),
        (Video::H265, Some(32)),
    ];
    in_pairs(cases, |(video, secret)| async move {
        let listener = Listener::start(secret.map(|_| SECRET));
        let encryption = secret
            .map_or(String::new(), |length| format!("&passphrase={SECRET}&pbkeylen={length}"));
        let url = Listener::url(listener.address, "publish:cam", &encryption);
        let publisher = publish(video, 120, &url);
        let broadcast = listener.broadcast("cam").await;
        let (video_track, audio_track) =
            (track(&broadcast, "video").await, track(&broadcast, "audio").await);
        let video_frames = frames(&video_track, 100).await;
        let audio_frames = frames(&audio_track, 120).await;
        let codec = &video_track.config().unwrap().codec;
        let expected = if video == Video::H264 { "h264" } else { "h265" };
        assert_eq!((codec.name(), codec.resolution()), (expected, Some(SIZE)));
        let codec = &audio_track.config().unwrap().codec;
        assert_eq!((codec.name(), codec.audio()), ("aac", Some((48_000, 2))));
        assert_contiguous(&video_track, &video_frames);
        assert_contiguous(&audio_track, &audio_frames);
        assert!(video_frames.iter().all(|frame| frame.duration.ticks() == 3_000));
        assert!(audio_frames.iter().all(|frame| frame.duration.ticks() == 1_024));
        let keyframes = video_frames.iter().filter(|frame| frame.keyframe).count();
        assert!(video_frames[0].keyframe && (3..=4).contains(&keyframes), "{keyframes} keyframes");
        let reordered = video_frames.iter().any(|frame| frame.pts != frame.dts);
        assert!(reordered || video == Video::H265, "B-frames keep their times");
        succeeds(publisher).await;
        until("the publisher's disconnect", || broadcast.state() == BroadcastState::Waiting).await;
        until("the session's end", || listener.sessions.list().is_empty()).await;
        listener.stop().await;
    })
    .await;
}

const SIZE: Resolution = Resolution { width: 320, height: 180 };

#[tokio::test(flavor = "multi_thread")]
async fn encoders_with_the_wrong_passphrase_are_rejected() {
    for (ours, theirs) in [
        (Some(SECRET), "&passphrase=another-passphrase&pbkeylen=32"),
        (Some(SECRET), ""),
        (None, "&passphrase=another-passphrase&pbkeylen=16"),
    ] {
        let listener = Listener::start(ours);
        let url = Listener::url(listener.address, "publish:cam", theirs);
        fails(publish(Video::H264, 120, &url)).await;
        assert!(listener.streams.list().is_empty());
        assert!(listener.sessions.list().is_empty());
        listener.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_second_publisher_and_invalid_stream_ids_are_rejected() {
    let listener = Listener::start(None);
    let url = Listener::url(listener.address, "publish:cam", "");
    let mut first = publish(Video::H264, 18_000, &url);
    let broadcast = listener.broadcast("cam").await;
    // Debian's ffmpeg does not print the rejection code.
    let ffmpeg = static_ffmpeg().unwrap();
    for (stream_id, status) in [
        ("publish:cam", 409),
        ("publish:a%20b", 400),
        ("nonsense", 400),
        ("%23!::m=publish", 400),
        ("", 400),
    ] {
        let url = Listener::url(listener.address, stream_id, "");
        let output = fails(publish_with(&ffmpeg, Video::H264, 120, &url)).await;
        // libsrt's notation for 1409 and 1400.
        assert!(output.contains(&format!("PREDEFINED:{status}")), "{stream_id}: {output}");
    }
    assert!(first.is_running());
    assert_eq!(broadcast.state(), BroadcastState::Live);
    assert_eq!(listener.sessions.list().len(), 1);
    listener.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_access_control_form_publishes_and_a_kick_ends_the_session() {
    let listener = Listener::start(None);
    let stream_id = "%23!::r=auction/lot-7,m=publish,u=ann,token=a.b.c";
    let publisher = publish(Video::H264, 900, &Listener::url(listener.address, stream_id, ""));
    let broadcast = listener.broadcast("auction/lot-7").await;
    let video_track = track(&broadcast, "video").await;
    frames(&video_track, 30).await;
    let session = listener.sessions.list()[0].clone();
    assert!(session.bytes_in > 10_000 && session.frames_in > 30, "{session:?}");
    assert!(listener.sessions.kick(session.id));
    until("the session's end", || listener.sessions.list().is_empty()).await;
    fails(publisher).await;
    until("the publisher's disconnect", || broadcast.state() == BroadcastState::Waiting).await;
    listener.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_encoder_that_has_no_field_for_a_stream_id_publishes_the_default_stream() {
    let default_stream = Some(StreamName::parse("hall/left").unwrap());
    let listener = Listener::start_with(SrtOptions { default_stream, ..SrtOptions::default() });
    let url = format!("srt://{}?pkt_size=1316&latency=3000000", listener.address);
    // A player connects the same way, and must not be given the stream to publish.
    let mut reader = spawn("ffmpeg", &["-nostdin", "-i", url.as_str(), "-f", "null", "-"]);
    until("the player's connection", || listener.sessions.list().len() == 1).await;
    let _publisher = publish(Video::H264, 900, &url);
    let broadcast = listener.broadcast("hall/left").await;
    assert!(reader.is_running(), "the player is still connected");
    // Viewers would not wait ten seconds plus the latency.
    let received = listener.sessions.list().iter().map(|session| session.bytes_in).sum::<u64>();
    assert_eq!(received, 0, "the stream exists before the latency has passed");
    frames(&track(&broadcast, "video").await, 1).await;
    listener.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn encoders_of_libsrt_1_2_publish_the_default_stream() {
    in_pairs([None, Some("another-passphrase"), Some(SECRET)], |secret| async move {
        let default_stream = Some(StreamName::parse("hall/left").unwrap());
        let passphrase = secret.map(|_| SECRET.to_owned());
        let options = SrtOptions { default_stream, passphrase, ..SrtOptions::default() };
        let listener = Listener::start_with(options);
        let proxy = Proxy::start_old(listener.address).await;
        let encryption =
            secret.map_or(String::new(), |text| format!("&passphrase={text}&pbkeylen=24"));
        let url = format!("srt://{}?pkt_size=1316&latency=500000{encryption}", proxy.address);
        let publisher = publish(Video::H264, 150, &url);
        if secret.is_some_and(|text| text != SECRET) {
            fails(publisher).await;
            assert!(listener.streams.list().is_empty());
        } else {
            let broadcast = listener.broadcast("hall/left").await;
            let video = track(&broadcast, "video").await;
            assert_contiguous(&video, &frames(&video, 100).await);
        }
        listener.stop().await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stream_continues_across_key_rotations() {
    let listener = Listener::start(Some(SECRET));
    // A new key every 200 packets: every second or two.
    let encryption = format!("&passphrase={SECRET}&pbkeylen=32&kmrefreshrate=200&kmpreannounce=50");
    let url = Listener::url(listener.address, "publish:cam", &encryption);
    let publisher = publish(Video::H264, 300, &url);
    let broadcast = listener.broadcast("cam").await;
    let video = track(&broadcast, "video").await;
    assert_contiguous(&video, &frames(&video, 270).await);
    succeeds(publisher).await;
    listener.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_shutdown_disconnects_publishers() {
    let listener = Listener::start(None);
    let url = Listener::url(listener.address, "publish:cam", "");
    let publisher = publish(Video::H264, 900, &url);
    let broadcast = listener.broadcast("cam").await;
    frames(&track(&broadcast, "video").await, 1).await;
    let sessions = listener.sessions.clone();
    listener.stop().await;
    assert!(sessions.list().is_empty());
    fails(publisher).await;
}
