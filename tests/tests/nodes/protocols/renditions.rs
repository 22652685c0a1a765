//! Transcoded renditions of real encoders' streams, judged by ffmpeg against their source.

use std::path::PathBuf;
use std::time::Duration;

use headwater_tests::cluster::member::until;
use headwater_tests::conformance::playlist::Playlist;
use headwater_tests::node::Node;
use headwater_tests::program::{Program, static_ffmpeg};
use serde_json::Value;

use crate::protocols::support::{TIMEOUT, encode_test_source, in_pairs};

const LADDER: (&str, &str) =
    ("RENDITIONS", r#"[{streams="**",ladder=["720p","144p@400k","96p@200k"]}]"#);
const X264: &str = "-c:v libx264 -preset veryfast -g 30 -sc_threshold 0 -threads 1";
const X265: &str =
    "-c:v libx265 -preset ultrafast -x265-params keyint=30:scenecut=0:log-level=error";
/// The test pattern moves so fast that a neighbouring frame scores below 25 dB.
const PSNR_MIN: f64 = 27.0;

fn publish(node: &Node, stream: &str, video: &str) -> Program {
    let target = match stream.starts_with("srt/") {
        true => format!("-f mpegts {}", node.srt_url(stream)),
        false => format!("-f flv rtmp://{}/{stream}", node.rtmp),
    };
    encode_test_source(
        &static_ffmpeg().unwrap(),
        &format!("-loglevel error {video} -c:a aac {target}"),
    )
}

async fn text(node: &Node, path: &str) -> Option<String> {
    Some(node.client().get(path).await.ok()?.text().ok()?.to_owned())
}

async fn playlist(node: &Node, stream: &str, rendition: &str) -> Playlist {
    let text = text(node, &format!("/hls/{stream}/-/{rendition}/index.m3u8")).await;
    text.map(|text| Playlist::parse(&text).unwrap()).unwrap_or_default()
}

/// The API's `name state` for each rendition.
async fn states(node: &Node, stream: &str) -> Vec<String> {
    let view = text(node, &format!("/api/v1/streams/{stream}")).await.unwrap_or("{}".into());
    let view: Value = serde_json::from_str(&view).unwrap();
    let state =
        |it: &Value| format!("{} {}", it["name"].as_str().unwrap(), it["state"].as_str().unwrap());
    view["renditions"].as_array().into_iter().flatten().map(state).collect()
}

/// Plays the rendition until it has `count` more segments. Returns the last playlist.
async fn advance(node: &Node, stream: &str, rendition: &str, count: u64) -> Playlist {
    let last =
        async || playlist(node, stream, rendition).await.complete().next_back().map(|it| it.msn);
    until(&format!("{stream} has {rendition}"), || async { last().await.is_some() }).await.unwrap();
    let goal = last().await.unwrap() + count;
    until(&format!("{rendition} of {stream} advances"), || async { last().await >= Some(goal) })
        .await
        .unwrap();
    playlist(node, stream, rendition).await
}

/// Saves the segments from `first` to `last` with their init section.
async fn save(node: &Node, stream: &str, rendition: &str, (first, last): (u64, u64)) -> PathBuf {
    let list = playlist(node, stream, rendition).await;
    let map = list.segments.iter().find(|it| it.msn == first).and_then(|it| it.map.clone());
    let mut data = Vec::new();
    for name in map.into_iter().chain((first..=last).map(|msn| format!("{msn}.m4s"))) {
        let response =
            node.client().get(&format!("/hls/{stream}/-/{rendition}/{name}")).await.unwrap();
        assert_eq!(response.status, 200, "{stream} {rendition} {name}");
        data.extend_from_slice(&response.body);
    }
    let name =
        format!("headwater-{}-{}-{rendition}.mp4", node.http.port(), stream.replace('/', "-"));
    let file = std::env::temp_dir().join(name);
    std::fs::write(&file, data).unwrap();
    file
}

/// Checks that the rendition's last `count` segments have the source's numbers, dates and parts, and
/// show the source's picture at every timestamp.
async fn assert_matches_source(node: &Node, stream: &str, rendition: &str, count: u64) {
    let (own, source) =
        (playlist(node, stream, rendition).await, playlist(node, stream, "video").await);
    let last = own.complete().next_back().unwrap().msn;
    for msn in last + 1 - count..=last {
        let [own, source] =
            [&own, &source].map(|list| list.segments.iter().find(|it| it.msn == msn).unwrap());
        assert!(!own.gap, "{stream} {rendition} {msn}");
        assert_eq!(
            (own.duration, own.date_time_micros),
            (source.duration, source.date_time_micros),
            "{stream} {msn}"
        );
        let parts = |it: &headwater_tests::conformance::playlist::Segment| {
            it.parts.iter().map(|part| part.duration).collect::<Vec<_>>()
        };
        assert!(source.parts.is_empty() || parts(own) == parts(source), "{stream} {msn}");
    }
    let range = (last + 1 - count, last);
    let files =
        [save(node, stream, rendition, range).await, save(node, stream, "video", range).await];
    let graph = "[0]scale=160:90,format=yuv420p[a];[1]yadif=deint=interlaced,scale=160:90,format=yuv420p[b];\
                 [a][b]psnr=stats_file=-:shortest=1";
    let line = format!(
        "-loglevel fatal -copyts -i {} -i {} -lavfi {graph} -f null -",
        files[0].display(),
        files[1].display()
    );
    let output = Program::start(&static_ffmpeg().unwrap(), line.split(' '))
        .unwrap()
        .finish(TIMEOUT)
        .await
        .unwrap();
    files.iter().for_each(|file| std::fs::remove_file(file).unwrap());
    let score = |line: &str| line.split("psnr_y:").nth(1)?.split(' ').next()?.parse::<f64>().ok();
    // The first frames of an open GOP need the segment before.
    let scores: Vec<_> = output.out.lines().filter_map(score).skip(5).collect();
    assert!(
        scores.len() as u64 >= count * 30 - 10,
        "{stream}: {} frames; {}",
        scores.len(),
        output.err
    );
    assert!(scores.iter().all(|score| *score >= PSNR_MIN), "{stream} {rendition}: {scores:?}");
}

/// The process ids of the node's children.
fn children(node: &Node) -> Vec<String> {
    let threads =
        std::fs::read_dir(format!("/proc/{}/task", node.pid().unwrap())).unwrap().flatten();
    let lists =
        threads.filter_map(|thread| std::fs::read_to_string(thread.path().join("children")).ok());
    lists.flat_map(|list| list.split_whitespace().map(str::to_owned).collect::<Vec<_>>()).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_kind_of_source_gets_an_aligned_rendition_and_a_thumbnail() {
    let node = &Node::start(&[LADDER]).await.unwrap();
    let sources = [
        ("srt/b-frames", format!("{X264} -pix_fmt yuv420p")),
        ("rtmp/open-gop", format!("{X264} -pix_fmt yuv420p -x264-params open-gop=1")),
        (
            "srt/interlaced",
            format!("{X264} -pix_fmt yuv422p10le -vf setfield=tff -flags +ildct+ilme"),
        ),
        ("rtmp/odd", format!("{X264} -pix_fmt yuv444p -vf scale=321:179,setsar=1 -bf 0")),
        ("rtmp/full-range", format!("{X264} -pix_fmt yuvj420p -bf 0")),
        ("srt/h265", format!("{X265} -pix_fmt yuv420p10le")),
        (
            "rtmp/av1",
            "-c:v libsvtav1 -preset 12 -g 30 -svtav1-params lp=1:pred-struct=1".to_owned(),
        ),
    ];
    in_pairs(sources, async |(stream, video)| {
        let _encoder = publish(node, stream, &video);
        advance(node, stream, "video-96p", 2).await;
        assert_matches_source(node, stream, "video-96p", 2).await;
        let thumbnail =
            node.client().get(&format!("/api/v1/streams/{stream}/-/thumbnail.jpg")).await.unwrap();
        assert_eq!(thumbnail.status, 200, "{stream}: {:?}", thumbnail.body);
        assert!(
            thumbnail.body.starts_with(&[0xff, 0xd8]) && thumbnail.body.len() > 3_000,
            "{stream}"
        );
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn renditions_are_listed_from_the_start_and_run_only_while_they_are_played() {
    let (node, stream) = (&Node::start(&[LADDER]).await.unwrap(), "rtmp/demand");
    let video = format!("{X264} -pix_fmt yuv420p -bf 0");
    let encoder = publish(node, stream, &video);
    advance_unplayed(node, stream).await;
    assert_eq!(
        states(node, stream).await,
        ["video-144p idle", "video-96p idle"],
        "none above the source"
    );

    let multivariant = text(node, &format!("/hls/{stream}/index.m3u8")).await.unwrap();
    let variants: Vec<_> = multivariant.lines().filter(|line| !line.starts_with('#')).collect();
    assert_eq!(
        variants,
        ["-/video-96p/index.m3u8", "-/video/index.m3u8", "-/video-144p/index.m3u8"],
        "players start with the first"
    );
    assert_eq!(multivariant.matches("AUDIO=\"aac\"").count(), 3, "{multivariant}");
    assert_eq!(
        multivariant.matches("CLOSED-CAPTIONS=NONE").count(),
        3,
        "or Shaka fails on short playlists"
    );
    let source = text(node, &format!("/hls/{stream}/-/video/index.m3u8")).await.unwrap();
    assert!(source.contains("RENDITION-REPORT:URI=\"../video-144p/"), "{source}");
    let source = Playlist::parse(&source).unwrap();
    assert!(source.part_hold_back > Some(source.target_duration), "or players freeze at a switch");
    advance(node, stream, "video", 1).await;
    assert_eq!(states(node, stream).await, ["video-144p idle", "video-96p running"]);

    advance(node, stream, "video", 4).await;
    let manifest = text(node, &format!("/dash/{stream}/manifest.mpd")).await.unwrap();
    let idle = manifest.split("id=\"video-144p\"").nth(1).unwrap();
    let value = |key: &str| idle.split(key).nth(1).unwrap().split('"').nth(1).unwrap();
    for name in
        [value("initialization=").to_owned(), format!("video-144p/{}.m4s", value("startNumber="))]
    {
        let response = node.client().get(&format!("/hls/{stream}/-/{name}")).await.unwrap();
        assert_eq!(response.status, 200, "{name}: {:?}, of {manifest}", response.body);
    }
    advance(node, stream, "video-144p", 2).await;
    assert_matches_source(node, stream, "video-144p", 2).await;
    let decoders = || {
        let threads =
            std::fs::read_dir(format!("/proc/{}/task", node.pid().unwrap())).unwrap().flatten();
        let names =
            threads.filter_map(|thread| std::fs::read_to_string(thread.path().join("comm")).ok());
        names.filter(|name| name == "decode\n").count()
    };
    until("both share a decoder", || async { decoders() == 1 }).await.unwrap();

    encoder.kill().await.unwrap();
    let _encoder = publish(node, stream, &format!("{video} -vf scale=240:120,setsar=1"));
    until("the rendition follows a smaller source", || async {
        let multivariant =
            text(node, &format!("/hls/{stream}/index.m3u8")).await.unwrap_or_default();
        multivariant.matches("RESOLUTION=240x120").count() == 2
    })
    .await
    .unwrap();
    // Past the gap that the first publisher has left.
    advance(node, stream, "video-144p", 2).await;
    advance(node, stream, "video-144p", 2).await;
    assert_matches_source(node, stream, "video-144p", 2).await;

    tokio::time::sleep(Duration::from_secs(15)).await;
    until("the renditions stop", || async { states(node, stream).await == ["video-96p idle"] })
        .await
        .unwrap();
    advance(node, stream, "video-96p", 1).await;
}

/// Waits for the stream's renditions to be planned, without playing it.
async fn advance_unplayed(node: &Node, stream: &str) {
    until("renditions are planned", || async { !states(node, stream).await.is_empty() })
        .await
        .unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn children_that_crash_or_hang_are_replaced_without_a_lost_frame() {
    let ladder = ("RENDITIONS", r#"[{streams="**",ladder="96p@200k"}]"#);
    for program in ["ffmpeg".to_owned(), static_ffmpeg().unwrap()] {
        let settings = [ladder, ("TRANSCODE__ENCODER", "libx264"), ("TRANSCODE__FFMPEG", &program)];
        let (node, stream) = (&Node::start(&settings).await.unwrap(), "rtmp/children");
        let _encoder = publish(node, stream, &format!("{X265} -pix_fmt yuv420p"));
        advance(node, stream, "video-96p", 1).await;
        for signal in ["-KILL", "-STOP"] {
            let before = children(node);
            assert_eq!(before.len(), 2, "a decoder and an encoder");
            let arguments = [signal].into_iter().chain(before.iter().map(String::as_str));
            Program::start("kill", arguments).unwrap().finish(TIMEOUT).await.unwrap();
            advance(node, stream, "video-96p", 2).await;
            until("the old ones are gone", || async {
                children(node).iter().all(|id| !before.contains(id))
            })
            .await
            .unwrap();
        }
        assert_matches_source(node, stream, "video-96p", 4).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rendition_that_cannot_be_made_is_not_offered_and_the_api_says_why() {
    let cases = [
        (("TRANSCODE__FFMPEG", "/nowhere/ffmpeg"), "video-96p needs-ffmpeg", "install that"),
        (("TRANSCODE__ENCODER", "h264_none"), "video-96p failed", "has the cause"),
        (("LIMITS__RENDITIONS", "1"), "video-144p overloaded", "short of CPU"),
    ];
    in_pairs(cases, async |(setting, state, advice)| {
        let (node, stream) = (&Node::start(&[LADDER, setting]).await.unwrap(), "rtmp/problem");
        let _encoder = publish(node, stream, &format!("{X265} -pix_fmt yuv420p"));
        advance(node, stream, "video", 1).await;
        until(state, || async {
            playlist(node, stream, "video-144p").await;
            states(node, stream).await.iter().any(|known| known == state)
        })
        .await
        .unwrap();
        assert!(text(node, &format!("/api/v1/streams/{stream}")).await.unwrap().contains(advice));
        let multivariant = text(node, &format!("/hls/{stream}/index.m3u8")).await.unwrap();
        assert!(!multivariant.contains(state.split(' ').next().unwrap()), "{multivariant}");
        advance(node, stream, "video", 1).await;
    })
    .await;
}
