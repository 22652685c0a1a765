//! Runs ffmpeg and ffprobe for the SRT tests.

use headwater_tests::program::{Output, Program};

use crate::protocols::support::{TIMEOUT, encode_test_source};

/// Codec of the test pattern: 30 fps, one keyframe per second.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Video {
    H264,
    H265,
}

pub(crate) fn spawn(name: &str, arguments: &[&str]) -> Program {
    Program::start(name, arguments).expect("the program starts")
}

/// Publishes `frames` frames of the test source with Debian's ffmpeg.
pub(crate) fn publish(video: Video, frames: u32, url: &str) -> Program {
    publish_with("ffmpeg", video, frames, url)
}

/// Like [`publish`], with another ffmpeg.
pub(crate) fn publish_with(ffmpeg: &str, video: Video, frames: u32, url: &str) -> Program {
    let encoder = match video {
        Video::H264 => "libx264 -preset veryfast -bf 2",
        Video::H265 => "libx265 -preset ultrafast -x265-params log-level=error",
    };
    let output = format!(
        "-v warning -frames:v {frames} -shortest -pix_fmt yuv420p -g 30 -b:v 600k \
         -c:v {encoder} -c:a aac -ac 2 -f mpegts {url}"
    );
    encode_test_source(ffmpeg, &output)
}

/// Waits for a program to exit.
pub(crate) async fn finish(program: Program) -> Output {
    program.finish(2 * TIMEOUT).await.expect("the program exits")
}

/// Waits for a program to exit successfully.
pub(crate) async fn succeeds(program: Program) -> Output {
    let output = finish(program).await;
    assert!(output.status.success(), "{}", output.err);
    output
}

/// Waits for a program to fail; returns its standard error.
pub(crate) async fn fails(program: Program) -> String {
    let output = finish(program).await;
    assert!(!output.status.success(), "expected a failure: {}", output.err);
    output.err
}

/// Decodes a file, failing on any error; returns the numbers of video frames and audio packets.
pub(crate) async fn decode(path: &str) -> (u64, u64) {
    let arguments = ["-hide_banner", "-nostdin", "-v", "error", "-i", path, "-f", "null", "-"];
    let errors = succeeds(spawn("ffmpeg", &arguments)).await.err;
    assert!(errors.is_empty(), "{path} does not decode: {errors}");
    (count_packets(path, "v:0").await, count_packets(path, "a:0").await)
}

async fn count_packets(path: &str, stream: &str) -> u64 {
    let options = "-v error -count_packets -show_entries stream=nb_read_packets -of csv=p=0";
    let arguments: Vec<_> = options.split(' ').chain(["-select_streams", stream, path]).collect();
    let text = finish(spawn("ffprobe", &arguments)).await.out;
    let count = text.lines().find_map(|line| line.trim_end_matches(',').parse().ok());
    count.unwrap_or_else(|| panic!("no packet count in ffprobe's output: {text:?}"))
}
