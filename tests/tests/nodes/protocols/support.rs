//! The ffmpeg test source, and helpers that wait for conditions and frames.

use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use headwater_media::{Broadcast, Frame, Item, Start, Track, TrackName};
use headwater_tests::program::Program;

/// Maximum time for any wait; longer than an encoder takes to start on a busy two-core machine.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);

/// Starts `ffmpeg` on a real-time 320x180 test pattern at 30 fps and a 48 kHz tone. `output` holds
/// the remaining arguments, separated by spaces.
pub(crate) fn encode_test_source(ffmpeg: &str, output: &str) -> Program {
    let input = "-hide_banner -nostdin \
        -re -f lavfi -i testsrc2=size=320x180:rate=30 \
        -re -f lavfi -i sine=frequency=440:sample_rate=48000";
    let arguments = input.split_whitespace().chain(output.split_whitespace());
    Program::start(ffmpeg, arguments).expect("ffmpeg starts")
}

/// Runs `test` for every case, two at a time. Cases mostly wait for real-time media, but more
/// encoders than that could starve each other on a small machine.
pub(crate) async fn in_pairs<T, F>(cases: impl IntoIterator<Item = T>, test: impl FnMut(T) -> F)
where
    F: Future<Output = ()>,
{
    stream::iter(cases).for_each_concurrent(2, test).await;
}

/// Polls until `condition` holds; `what` names the awaited event.
pub(crate) async fn until(what: &str, condition: impl Fn() -> bool) {
    let waited = async {
        while !condition() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    assert!(tokio::time::timeout(TIMEOUT, waited).await.is_ok(), "timed out waiting for {what}");
}

/// Waits until the named track has frames.
pub(crate) async fn track(broadcast: &Broadcast, name: &str) -> Track {
    let name = TrackName::parse(name).unwrap();
    until(&format!("track {name}"), || broadcast.track(&name).is_some()).await;
    let track = broadcast.track(&name).unwrap();
    assert!(tokio::time::timeout(TIMEOUT, track.ready()).await.unwrap());
    track
}

/// The first `count` frames of a track, starting at its oldest group.
pub(crate) async fn frames(track: &Track, count: usize) -> Vec<Frame> {
    let mut cursor = track.read(Start::Oldest);
    let mut frames = Vec::new();
    while frames.len() < count {
        let item = tokio::time::timeout(TIMEOUT, cursor.next()).await;
        match item.unwrap_or_else(|_| panic!("only {} of {count} frames", frames.len())) {
            Item::Frame(at) => frames.push(at.frame().unwrap().clone()),
            Item::Group { skipped, .. } => assert_eq!(skipped, 0),
            Item::GroupEnd(_) => {}
            Item::End => panic!("the track ended after {} of {count} frames", frames.len()),
        }
    }
    frames
}
