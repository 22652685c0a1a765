//! The section, its files and their encodings, and a fallback on a node without sockets.

use std::path::{Path, PathBuf};
use std::time::Duration;

use headwater_config::json;
use headwater_context::testing::{OPERATOR, TestNode};
use headwater_live::ingest::RawFrame;
use headwater_media::codec::Resolution;
use headwater_media::codec::opus::OpusConfig;
use headwater_media::codec::vp8::Vp8Config;
use headwater_media::{BroadcastState, ClockRate, Codec, Labels, Language, MediaKind, MediaTime};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;
use tokio::time::Instant;

use super::config::FirstAudio;
use super::format::{Basis, StreamFormat};
use super::library::{Prepared, UNUSED_AFTER};
use super::*;
use crate::SCHEMA;

const BEFORE_SHOW: Basis = Basis::File(FirstAudio::Aac);
const END: &str = "DELETE /api/v1/streams/show/-/fallback";

/// 64 × 48 pixels of one grey.
pub(super) fn png(grey: u8) -> Vec<u8> {
    let mut file = Vec::new();
    let encoder = png::Encoder::new(&mut file, 64, 48);
    encoder.write_header().unwrap().write_image_data(&[grey; 64 * 48]).unwrap();
    file
}

pub(super) fn section(from: impl std::fmt::Display, more: &str) -> String {
    format!("[[fallback]]\nstreams = 'show'\nfrom = '{from}'\n{more}")
}

pub(super) async fn until<T>(mut found: impl FnMut() -> Option<T>) -> T {
    let poll = async {
        loop {
            match found() {
                Some(found) => return found,
                None => tokio::time::sleep(Duration::from_millis(10)).await,
            }
        }
    };
    tokio::time::timeout(Duration::from_secs(30), poll).await.unwrap()
}

struct Rig {
    node: TestNode,
    fallbacks: Arc<Fallbacks>,
    stream: StreamName,
}

impl Rig {
    async fn start(toml: &str) -> Self {
        let node = TestNode::start(&[SCHEMA], toml).await;
        Self { fallbacks: Fallbacks::new(&node.context), node, stream: "show".parse().unwrap() }
    }

    fn write(&self, name: &str, content: &[u8]) -> PathBuf {
        let path = self.node.context.startup.general.data.join(name);
        std::fs::write(&path, content).unwrap();
        path
    }

    async fn probe(&self, from: impl std::fmt::Display, more: &str) -> Result<(), String> {
        let config = Tree::parse(&[SCHEMA], &section(from, more)).unwrap();
        self.fallbacks.probe(&config.list::<Fallback>()[0], &self.node.context.startup).await
    }

    /// Waits until it has a reel or a problem.
    async fn prepare(&self, path: &Path, basis: &Basis) -> Prepared {
        let prepare = || self.fallbacks.library.prepare(&Location::Path(path.into()), basis);
        until(|| Some(prepare()).filter(|it| it.reel.is_some() || it.problem.is_some())).await
    }

    async fn until_on_fallback(&self, is_on: bool) {
        until(|| (self.node.context.streams.is_on_fallback(&self.stream) == is_on).then_some(()))
            .await;
    }
}

/// A web server that answers with the status and the body which the returned value has then.
async fn serve() -> (String, Arc<Mutex<(u16, Vec<u8>)>>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/slate.png?key=hidden-word", listener.local_addr().unwrap());
    let answer = Arc::new(Mutex::new((404, Vec::new())));
    let shared = Arc::clone(&answer);
    tokio::spawn(async move {
        while let Ok((mut socket, _)) = listener.accept().await {
            assert!(socket.read(&mut [0; 4_096]).await.unwrap() > 0);
            let (status, body) = shared.lock().clone();
            let head = format!("HTTP/1.1 {status} X\r\ncontent-length: {}\r\n\r\n", body.len());
            // The client hangs up on a file that is too large.
            drop(socket.write_all(&[head.into_bytes(), body].concat()).await);
        }
    });
    (url, answer)
}

#[test]
fn a_section_is_checked_and_shown_without_secrets() {
    let read = |toml: &str| Tree::parse(&[SCHEMA], toml).map_err(|errors| errors.to_string());
    for (toml, cause) in [
        ("[[fallback]]\nstreams = 'a'".to_owned(), "`from` is missing"),
        (section("rtmp://host/live/a", ""), "a path, or a URL"),
        (section("/a.png", "duration = '0s'"), "above zero"),
        (section("/a.png", "duration = 'forever'"), "\"always\""),
    ] {
        assert!(read(&toml).unwrap_err().contains(cause), "{toml}");
    }
    let shown = |from| json::masked(&read(&section(from, "")).unwrap().list::<Fallback>()[0]);
    for public in ["/srv/a.png", "https://cdn.example/a.png"] {
        assert_eq!(shown(public)["from"], public);
    }
    for secret in ["https://ann:word@cdn.example/a.png", "https://cdn.example/a.png?key=word"] {
        assert_eq!(shown(secret)["from"], "https://cdn.example/<hidden>");
    }
    let hasty = read(&section("/a.png", "[ingest]\nreconnect_window = '1s'")).unwrap();
    assert!(hasty.warnings().iter().any(|it| it.contains("before its fallback starts")));
}

#[test]
fn a_stored_section_names_a_whole_path_outside_the_data_folder() {
    let file = Tree::parse(&[SCHEMA], "data = '/srv/data'").unwrap();
    let fits = |from| {
        Tree::parse(&[SCHEMA], &section(from, "")).unwrap().list::<Fallback>()[0].fits(&file)
    };
    assert!(fits("a.png").unwrap_err().contains("whole path"));
    assert!(fits("/srv/data/spool/a.mp4").unwrap_err().contains("data folder"));
    assert_eq!(fits("/srv/a.png"), Ok(()));
}

#[tokio::test]
async fn a_file_that_cannot_be_read_or_used_is_refused_with_the_cause() {
    let rig = Rig::start("[limits]\nfallback_memory = '2MiB'").await;
    let text = rig.write("text.png", b"hidden-word");
    for (path, cause) in [
        (text.with_extension("jpg"), "No such file"),
        (text.parent().unwrap().to_owned(), "a folder"),
        (rig.write("large.png", &vec![0; 2 << 20]), "more than 1 MiB"),
        (text.clone(), "unknown format"),
    ] {
        let refusal = rig.probe(path.display(), "").await.unwrap_err();
        assert!(refusal.contains(cause) && refusal.contains(path.to_str().unwrap()), "{refusal}");
        assert!(!refusal.contains("hidden-word"), "{refusal}");
    }
    assert_eq!(rig.probe(text.display(), "enabled = false").await, Ok(()));
    let config = Tree::parse(&[SCHEMA], &section(text.display(), "")).unwrap();
    assert!(Fallbacks::check_files(&config).await.unwrap_err().contains("unknown format"));
}

#[tokio::test]
async fn a_download_is_checked_and_its_copy_stands_in_while_the_server_is_down() {
    let (rig, (url, answer)) =
        (Rig::start("[limits]\nfallback_memory = '2MiB'").await, serve().await);
    for (status, body, cause) in [
        (404, Vec::new(), "does not have it"),
        (200, b"<html>".to_vec(), "a web page"),
        (200, vec![0; 2 << 20], "more than 1 MiB"),
    ] {
        *answer.lock() = (status, body);
        let refusal = rig.probe(&url, "").await.unwrap_err();
        assert!(refusal.contains(cause) && !refusal.contains("hidden-word"), "{refusal}");
    }
    *answer.lock() = (200, png(9));
    assert_eq!(rig.probe(&url, "").await, Ok(()));
    *answer.lock() = (503, Vec::new());
    let restarted = Rig { fallbacks: Fallbacks::new(&rig.node.context), ..rig };
    assert_eq!(restarted.probe(&url, "").await, Ok(()));
    restarted.fallbacks.library.delete_old_copies().await;
    assert_eq!(restarted.probe(&url, "").await, Ok(()), "the copy of a file in use stays");
    restarted.fallbacks.library.sweep(Instant::now() + UNUSED_AFTER);
    restarted.fallbacks.library.delete_old_copies().await;
    assert!(restarted.probe(&url, "").await.unwrap_err().contains("503"));
}

#[tokio::test]
async fn equal_files_share_an_encoding_until_one_is_read_anew_and_unused_ones_are_dropped() {
    let rig = Rig::start("").await;
    let [one, other] = ["one.png", "other.png"].map(|name| rig.write(name, &png(9)));
    let first = rig.prepare(&one, &BEFORE_SHOW).await.reel.unwrap();
    assert!(rig.prepare(&other, &BEFORE_SHOW).await.reel.unwrap().is(&first));
    rig.write("one.png", b"damaged");
    assert!(rig.probe(one.display(), "").await.is_err());
    assert!(
        rig.prepare(&one, &BEFORE_SHOW).await.reel.unwrap().is(&first),
        "the old content stays"
    );
    rig.write("one.png", &png(200));
    assert_eq!(rig.probe(one.display(), "").await, Ok(()));
    assert!(!rig.prepare(&one, &BEFORE_SHOW).await.reel.unwrap().is(&first));
    assert!(rig.fallbacks.library.sweep(Instant::now()) > 0);
    assert_eq!(rig.fallbacks.library.sweep(Instant::now() + UNUSED_AFTER), 0);
}

#[tokio::test]
async fn an_encoding_that_does_not_fit_is_a_problem_until_the_limit_is_raised() {
    let rig = Rig::start("[limits]\nfallback_memory = '1KiB'").await;
    let path = rig.write("slate.png", &png(9));
    assert!(rig.prepare(&path, &BEFORE_SHOW).await.problem.unwrap().contains("fallback_memory"));
    rig.node.reload(&*rig.fallbacks, "");
    let library = &rig.fallbacks.library;
    until(|| {
        library.sweep(Instant::now());
        library.prepare(&Location::Path(path.clone()), &BEFORE_SHOW).reel
    })
    .await;
}

#[tokio::test]
async fn a_fallback_has_all_tracks_of_its_stream_with_their_sizes_and_languages() {
    let rig = Rig::start("").await;
    let (mut publisher, _session) = rig.node.publish("show").await;
    assert_eq!(StreamFormat::of(publisher.broadcast()), None);
    let vp8 = |width, height| Codec::Vp8(Vp8Config { resolution: Resolution { width, height } });
    let opus = Codec::Opus(OpusConfig { channels: 1, pre_skip: 312, input_sample_rate: 16_000 });
    let [audio, german] = [(); 2].map(|()| publisher.add_track(MediaKind::Audio).unwrap());
    let video = publisher.add_track(MediaKind::Video).unwrap();
    let layer = publisher.add_layer(video, Resolution { width: 160, height: 90 }).unwrap();
    publisher.label(german, Labels { language: Language::parse("de"), ..Labels::default() });
    let tracks = [
        (video, vp8(320, 180)),
        (layer, vp8(128, 72)),
        (audio, opus.clone()),
        (german, opus.clone()),
    ];
    let start = rig.node.context.clock.now();
    for (micros, (track, codec)) in (0..30).flat_map(|n| tracks.clone().map(|it| (n * 20_000, it)))
    {
        let (time, payload) = (MediaTime::new(micros, ClockRate::MICROS), vec![0xf8, 0].into());
        let frame =
            RawFrame { pts: time, dts: time, keyframe: micros == 0, capture: None, payload };
        publisher.configure(track, codec).unwrap();
        publisher.push(track, frame, start.plus_micros(micros)).unwrap();
    }
    let stored = serde_json::to_string(&StreamFormat::of(publisher.broadcast())).unwrap();
    let format: StreamFormat = serde_json::from_str(&stored).unwrap();
    let clips = rig
        .prepare(&rig.write("slate.png", &png(9)), &Basis::Stream(format.clone()))
        .await
        .reel
        .unwrap()
        .clips;
    let widths: Vec<_> = clips.iter().map(|it| it.codec.resolution().map(|it| it.width)).collect();
    assert_eq!(widths, [Some(320), None, None, Some(128)]);
    assert_eq!(
        (clips[0].codec.name(), clips[0].frame_ticks, &clips[1].codec),
        ("h264", 1_800, &opus)
    );

    let (mut fallback, _session) = rig.node.publish("other").await;
    format.announce(&mut fallback).unwrap();
    let tracks = fallback.broadcast().tracks();
    let names: Vec<_> = tracks.iter().map(|track| track.name().as_str()).collect();
    assert_eq!(names, ["video", "audio", "audio-2", "video-90p"]);
    assert_eq!(tracks[2].language(), Language::parse("de"));
}

#[tokio::test]
async fn keyframes_are_as_far_apart_as_the_streams_own_or_as_its_first_publisher_should_have_them()
{
    for (configured, own, target_duration_s, frames) in
        [("1s", None, 2, 60), ("3s", None, 3, 90), ("3s", Some(1), 1, 30), ("2s", Some(8), 8, 120)]
    {
        let rig = Rig::start(&format!("[ingest]\nkeyframe_interval = '{configured}'")).await;
        let path = rig.write("slate.png", &png(9));
        let format = rig.prepare(&path, &BEFORE_SHOW).await.reel.unwrap().format;
        let basis = Basis::Stream(StreamFormat { target_duration_s: own, ..format });
        let reel = rig.prepare(&path, &basis).await.reel.unwrap();
        assert_eq!(
            (reel.target_duration_s, reel.clips[0].frames.len()),
            (target_duration_s, frames)
        );
    }
}

#[tokio::test]
async fn a_standing_fallback_starts_without_a_session_and_ends_when_it_is_turned_off() {
    let mut rig = Rig::start("").await;
    rig.node.serve(rig.fallbacks.clone());
    assert_eq!(rig.node.send(OPERATOR, END, "").await.1["type"], "no-fallback");
    let path = rig.write("slate.png", &png(9));
    rig.node.reload(&*rig.fallbacks, &section(path.display(), "duration = 'always'"));
    rig.until_on_fallback(true).await;
    let broadcast = rig.node.context.streams.get(&rig.stream).unwrap();
    let format = until(|| StreamFormat::of(&broadcast).filter(|it| it.tracks.len() == 2)).await;
    let size = broadcast.tracks()[0].config().unwrap().codec.resolution();
    assert_eq!(
        (size, format.target_duration_s),
        (Some(Resolution { width: 64, height: 48 }), Some(2))
    );
    let first_group = Arc::clone(&broadcast.tracks()[0].window()[0]);
    assert_eq!(first_group.header().expected_frames, Some(60));
    assert_eq!(rig.node.context.sessions.count(), 0);
    assert_eq!(rig.node.send(OPERATOR, END, "").await.1["type"], "fallback-always");
    rig.node
        .reload(&*rig.fallbacks, &section(path.display(), "duration = 'always'\nenabled = false"));
    rig.until_on_fallback(false).await;
    assert_eq!(broadcast.state(), BroadcastState::Ended);
}

#[tokio::test]
async fn an_origin_that_lacks_the_file_says_so_in_the_streams_warnings() {
    let mut rig = Rig::start(&section("/missing/slate.png", "duration = 'always'")).await;
    rig.node.serve(rig.fallbacks.clone());
    let warning = until(|| rig.fallbacks.warnings(&rig.stream).pop()).await;
    assert!(warning.starts_with("the fallback: the file cannot be read"), "{warning}");
    let (context, config) = (&rig.node.context, rig.node.context.config());
    let location = Fallback::of(&config, &rig.stream).unwrap().1;
    let shared = until(|| lacking::cause(context, context.cluster.node(), location)).await;
    assert!(warning.ends_with(&shared), "the other origins are told {shared}");
}

#[tokio::test]
async fn a_standing_fallback_begins_anew_with_other_audio() {
    let mut rig = Rig::start("").await;
    rig.node.serve(rig.fallbacks.clone());
    let path = rig.write("slate.png", &png(9));
    let set_audio = |audio: &str| {
        let keys = format!("duration = 'always'\naudio = '{audio}'");
        rig.node.reload(&*rig.fallbacks, &section(path.display(), &keys));
    };
    let codecs = || {
        let tracks = rig.node.context.streams.get(&rig.stream)?.tracks();
        tracks.iter().map(|track| Some(track.config()?.codec.name())).collect::<Option<Vec<_>>>()
    };
    for (audio, wanted) in [("opus", &["h264", "opus"][..]), ("none", &["h264"])] {
        set_audio(audio);
        until(|| codecs().filter(|codecs| codecs == wanted)).await;
    }
    assert_eq!(rig.fallbacks.warnings(&rig.stream), [""; 0]);
    assert!(rig.node.context.streams.may_change_codec(&rig.stream));
}
