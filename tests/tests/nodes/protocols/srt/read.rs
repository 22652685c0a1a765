//! Playing a stream over SRT.

use super::listener::Listener;
use super::programs::{Video, decode, finish, publish, spawn, succeeds};
use crate::protocols::support::{TIMEOUT, frames, in_pairs, track, until};

const SECRET: &str = "correct-horse-battery";

fn scratch(name: &str) -> String {
    let name = format!("headwater-srt-{}-{name}", std::process::id());
    std::env::temp_dir().join(name).display().to_string()
}

#[tokio::test(flavor = "multi_thread")]
async fn ffmpeg_reads_what_ffmpeg_publishes_plain_and_encrypted() {
    let cases = [(Video::H264, ""), (Video::H264, "24"), (Video::H265, "32")];
    in_pairs(cases, |(video, secret)| async move {
        let listener = Listener::start((!secret.is_empty()).then_some(SECRET));
        let options = if secret.is_empty() {
            String::new()
        } else {
            format!("&passphrase={SECRET}&pbkeylen={secret}")
        };
        let url = Listener::url(listener.address, "publish:cam", &options);
        let publisher = publish(video, 600, &url);
        let broadcast = listener.broadcast("cam").await;
        frames(&track(&broadcast, "video").await, 10).await;
        let path = scratch(&format!("read-{video:?}-{secret}.ts"));
        let url = Listener::url(listener.address, "read:cam", &options);
        let arguments =
            ["-nostdin", "-y", "-v", "warning", "-i", &url, "-t", "4", "-c", "copy", &path];
        // libsrt says here which packets it has dropped.
        eprintln!("{path}: {}", succeeds(spawn("ffmpeg", &arguments)).await.err);
        let (video_frames, audio_frames) = decode(&path).await;
        assert!((100..=130).contains(&video_frames), "{video:?}: {video_frames} frames in 4 s");
        assert!(
            (160..=200).contains(&audio_frames),
            "{video:?}: {audio_frames} audio frames in 4 s"
        );
        std::fs::remove_file(&path).unwrap();
        until("the reader's disconnect", || listener.sessions.list().len() == 1).await;
        drop(publisher);
        listener.stop().await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reader_sees_the_streams_end_and_a_missing_stream_is_refused() {
    let listener = Listener::start(None);
    let from = Listener::url(listener.address, "read:cam", "");
    let path = scratch("transmit.ts");
    let to = "file://con";
    let refused = spawn("srt-live-transmit", &["-a:no", "-q", &from, to]);
    let output = finish(refused).await;
    assert!(output.err.contains("rejection") && output.out.is_empty(), "{}", output.err);
    let url = Listener::url(listener.address, "publish:cam", "");
    let publisher = publish(Video::H264, 150, &url);
    let broadcast = listener.broadcast("cam").await;
    frames(&track(&broadcast, "video").await, 10).await;
    // Drain its output concurrently: a full pipe would block the player, and the server would skip
    // ahead.
    let reader = spawn("srt-live-transmit", &["-a:no", "-q", &from, to]);
    let reader = tokio::spawn(reader.finish_binary(2 * TIMEOUT));
    until("the reader", || listener.sessions.list().len() == 2).await;
    succeeds(publisher).await;
    listener.streams.end_all();
    let output = reader.await.unwrap().unwrap();
    std::fs::write(&path, &output.stdout).unwrap();
    let (video_frames, audio_frames) = decode(&path).await;
    assert!((100..=150).contains(&video_frames), "{video_frames} of 150 frames");
    assert!((160..=260).contains(&audio_frames), "{audio_frames} audio frames");
    std::fs::remove_file(&path).unwrap();
    listener.stop().await;
}
