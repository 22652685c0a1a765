//! For every codec that HLS carries, ffprobe reads each part with only its init section, and ffmpeg
//! decodes a complete segment without errors.

use headwater_tests::conformance::client::Client;
use headwater_tests::conformance::playlist::Playlist;
use headwater_tests::node::Node;
use headwater_tests::program::{Output, Program, static_ffmpeg};

use crate::protocols::support::{TIMEOUT, encode_test_source};

/// Parts checked per rendition.
const PARTS: usize = 8;

/// Publishes a test pattern and a tone with these codecs.
fn publish(codecs: &str, format: &str, url: &str) -> Program {
    let output =
        format!("-v error -pix_fmt yuv420p -g 30 -b:v 500k -ac 2 {codecs} -f {format} {url}");
    encode_test_source(&static_ffmpeg().expect("the static ffmpeg"), &output)
}

async fn run(name: &str, arguments: &str, file: &std::path::Path) -> Output {
    let file = file.to_string_lossy();
    let words = arguments.split_whitespace().map(|word| if word == "FILE" { &*file } else { word });
    let program = Program::start(name, words).expect("the process starts");
    program.finish(TIMEOUT).await.expect("the program exits")
}

/// Fetches a resource of the rendition.
async fn get(client: &Client, folder: &str, name: &str) -> Vec<u8> {
    let response = client.get(&format!("{folder}/{name}")).await.expect("a response");
    assert_eq!(response.status, 200, "{name}");
    response.body.to_vec()
}

/// Waits for a playlist with a complete segment and enough parts.
async fn playlist(client: &Client, folder: &str) -> Playlist {
    let mut query = String::new();
    loop {
        let response =
            client.get(&format!("{folder}/index.m3u8{query}")).await.expect("a response");
        if response.status == 200 {
            let list = Playlist::parse(response.text().expect("text")).expect("a playlist");
            if list.complete().any(|segment| !segment.gap) && list.parts().count() >= PARTS {
                return list;
            }
            let (msn, part) = list.next_part();
            query = format!("?_HLS_msn={msn}&_HLS_part={part}");
        }
    }
}

async fn check(node: &Node, stream: &str, rendition: &str, codec: &str) {
    let client = node.client();
    let folder = format!("/hls/{stream}/-/{rendition}");
    let reading = tokio::time::timeout(TIMEOUT, playlist(&client, &folder));
    let list = reading.await.expect("a segment in time");
    let complete = list.complete().find(|segment| !segment.gap).expect("a complete segment");
    let init = get(&client, &folder, complete.map.as_deref().expect("EXT-X-MAP")).await;
    let name = format!("headwater-parts-{}-{rendition}.mp4", node.http.port());
    let file = std::env::temp_dir().join(name);

    // All is fetched first: the window moves on while ffprobe runs.
    let uri = complete.uri.as_deref().expect("a complete segment has a URI");
    let segment = get(&client, &folder, uri).await;
    let mut parts = Vec::new();
    for part in list.parts().take(PARTS) {
        parts.push((part, get(&client, &folder, &part.uri).await));
    }

    for (part, media) in parts {
        std::fs::write(&file, [&init[..], &media].concat()).expect("a file");
        let arguments = "-v error -count_packets -show_entries stream=codec_name,nb_read_packets \
            -of csv=p=0 FILE";
        let output = run("ffprobe", arguments, &file).await;
        assert!(output.status.success(), "{}: {}", part.uri, output.err);
        let mut words = output.out.trim().split(',');
        assert_eq!(words.next(), Some(codec), "{}: {}", part.uri, output.out);
        let packets: u32 = words.next().and_then(|word| word.parse().ok()).expect("a number");
        assert!(packets > 0, "{} has no packets", part.uri);
    }

    std::fs::write(&file, [&init[..], &segment].concat()).expect("a file");
    let decode = "-hide_banner -nostdin -v error -xerror -i FILE -fps_mode passthrough \
        -enc_time_base:v demux -f null -";
    let output = run(&static_ffmpeg().expect("the static ffmpeg"), decode, &file).await;
    assert!(output.status.success() && output.err.is_empty(), "{uri}: {}", output.err);
    // A leftover temporary file is harmless.
    let _ = std::fs::remove_file(&file);
}

#[tokio::test]
async fn ffprobe_reads_every_part_of_h264_with_b_frames_and_aac_by_srt() {
    let node = Node::start(&[]).await.expect("a node");
    let codecs = "-c:v libx264 -preset veryfast -bf 2 -c:a aac";
    let _encoder = publish(codecs, "mpegts", &node.srt_url("parts"));
    node.live("parts").await.expect("live");
    check(&node, "parts", "video", "h264").await;
    check(&node, "parts", "audio", "aac").await;
    // Transcoded on demand from AAC.
    check(&node, "parts", "audio-opus", "opus").await;
}

#[tokio::test]
async fn ffprobe_reads_every_part_of_h265_and_aac_by_srt() {
    let node = Node::start(&[]).await.expect("a node");
    let codecs = "-c:v libx265 -preset ultrafast -x265-params log-level=error -c:a aac";
    let _encoder = publish(codecs, "mpegts", &node.srt_url("parts"));
    node.live("parts").await.expect("live");
    check(&node, "parts", "video", "hevc").await;
    check(&node, "parts", "audio", "aac").await;
}

#[tokio::test]
async fn ffprobe_reads_every_part_of_av1_and_opus_by_enhanced_rtmp() {
    let node = Node::start(&[]).await.expect("a node");
    let url = format!("rtmp://{}/live/parts", node.rtmp);
    let _encoder = publish("-c:v libsvtav1 -preset 12 -c:a libopus", "flv", &url);
    node.live("live/parts").await.expect("live");
    check(&node, "live/parts", "video", "av1").await;
    check(&node, "live/parts", "audio", "opus").await;
    // Transcoded on demand from Opus.
    check(&node, "live/parts", "audio-aac", "aac").await;
}

#[tokio::test]
async fn ffprobe_reads_every_part_of_h264_and_opus_by_whip() {
    let node = Node::start(&[]).await.expect("a node");
    let url = format!("http://{}/whip/parts", node.http);
    let codecs = "-c:v libx264 -preset veryfast -profile:v baseline -bf 0 -c:a libopus";
    let _encoder = publish(codecs, "whip", &url);
    node.live("parts").await.expect("live");
    check(&node, "parts", "video", "h264").await;
    check(&node, "parts", "audio", "opus").await;
}
