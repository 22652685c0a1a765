//! Runs LL-HLS viewers against a real node with a real publisher.

use std::sync::Arc;
use std::time::Duration;

use headwater_loadtest::compare::node::{Node, free_ports};
use headwater_loadtest::counters::{Counters, get};
use headwater_loadtest::publish::{Protocol, Publishers, Stream};
use headwater_loadtest::source::Settings;
use headwater_loadtest::view::hls::crowd::{HlsCrowd, HlsOptions, Http};
use headwater_loadtest::view::hls::findings::Summary;
use headwater_loadtest::view::hls::poller_thread;
use headwater_loadtest::view::hls::probe;
use headwater_loadtest::view::hls::target::Server;
use headwater_loadtest::view::{Crowd, Signalling, Target};

/// Maximum time for each step, on a busy machine.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(60);
const VIEWERS: u64 = 12;

use crate::program;

async fn until(what: &str, mut done: impl FnMut() -> bool) {
    let wait = async {
        while !done() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(ANSWER_TIMEOUT, wait).await.unwrap_or_else(|_| panic!("never: {what}"));
}

async fn ten_parts(counters: &Counters) {
    let from = get(&counters.playlist_requests);
    until("playlists of video and audio for ten parts", || {
        get(&counters.playlist_requests) >= from + VIEWERS * 2 * 10
    })
    .await;
}

struct Show {
    node: Node,
    publishers: Publishers,
    target: Target,
}

/// A node with one live stream of video and audio.
async fn show() -> Show {
    // Below the other tests' ports.
    let begin = 10_000 + u16::try_from(std::process::id() % 600).unwrap() * 20;
    let start = move || Node::start(&program(), free_ports(begin, 20)?, 200);
    let node = tokio::task::spawn_blocking(start).await.unwrap().unwrap();
    let settings = Settings {
        width: 320,
        height: 180,
        fps: (30, 1),
        bitrate: 200_000,
        gop_s: 1.0,
        b_frames: false,
        audio: true,
        ..Settings::default()
    };
    let stream = Stream {
        protocol: Protocol::Whip,
        address: format!("{}/whip/show", node.url()),
        name: "show".to_owned(),
        number: 0,
        settings,
        token: None,
        srt_latency: Duration::ZERO,
    };
    let counters = |protocol: Protocol| Arc::new(Counters::new(protocol.name()));
    let publishers = Publishers::start(vec![stream], counters).unwrap();
    let url = format!("{}/hls/show/index.m3u8", node.url());
    let (server, path) = Server::of(&url, None, true).unwrap();
    let live = async {
        loop {
            let (server, path) = (server.clone(), Arc::clone(&path));
            let probe = move || probe::media_playlist(&server, &path);
            if tokio::task::spawn_blocking(probe).await.unwrap().is_ok() {
                break;
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    tokio::time::timeout(ANSWER_TIMEOUT, live).await.expect("the stream goes live");
    let target = Target {
        servers: vec![node.url()],
        paths: vec![path.to_string()],
        signalling: Signalling::default(),
        token: None,
        frame_interval_us: 33_333,
    };
    Show { node, publishers, target }
}

impl Show {
    async fn end(self) {
        self.publishers.stop().await;
        tokio::task::spawn_blocking(move || drop(self.node)).await.unwrap();
    }

    /// Lets viewers play for some parts. Returns their results, and the frames of the sampled ones.
    async fn play(&self, http: Http) -> (Summary, u64) {
        let options = HlsOptions { http, sample: 4, ..HlsOptions::default() };
        let mut crowd = HlsCrowd::start(&self.target, &options, 2).unwrap();
        crowd.join(VIEWERS as usize);
        let counters = Arc::clone(crowd.counters());
        until("all play", || get(&counters.active) == VIEWERS).await;
        // Viewers start behind the live edge, and only parts fetched there are measured.
        ten_parts(&counters).await;
        crowd.begin();
        ten_parts(&counters).await;
        tokio::task::spawn_blocking(move || {
            crowd.stop();
            assert_eq!(get(&counters.failed), 0, "{:?}", counters.problems());
            assert_eq!(get(&counters.active), 0, "all have left");
            (crowd.hls().unwrap(), counters.totals().counts.frames)
        })
        .await
        .unwrap()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn viewers_play_from_a_real_node_over_both_http_versions() {
    let show = show().await;
    for http in [Http::One, Http::Two] {
        let (found, frames) = show.play(http).await;
        // Until it knows a stream's keyframe interval, a node may hint a part that a keyframe makes
        // impossible.
        let mut faults = found.faults.0.clone();
        faults.remove("a hinted part never came");
        assert!(faults.is_empty(), "{http:?}: {found}");
        assert!(found.failures.is_empty(), "{http:?}: {found}");
        assert_eq!(found.statuses.keys().copied().collect::<Vec<_>>(), [200], "{http:?}: {found}");
        assert_eq!((found.gave_up, found.never_played, found.went_back), (0, 0, 0), "{found}");
        assert!(found.answers.count > VIEWERS * 5, "they waited for parts: {found}");
        assert!(found.parts.count > VIEWERS * 10, "video and audio: {found}");
        assert!(frames > 30, "{http:?}: stamps of {frames} frames were found");
        assert!(found.births.count > 0, "{http:?}: {found}");
    }
    show.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn blocking_requests_are_answered_when_their_segment_is_available() {
    let show = show().await;
    let target = show.target.clone();
    let poller_thread =
        tokio::task::spawn_blocking(move || poller_thread::waiting(&target)).await.unwrap();
    let mut poller_thread = poller_thread.unwrap();
    poller_thread.join(50);
    let counters = Arc::clone(poller_thread.counters());
    until("all wait", || get(&counters.active) == 50).await;
    until("answers to all, and all wait again", || {
        get(&counters.playlist_requests) > 100 && get(&counters.active) == 50
    })
    .await;
    assert_eq!(get(&counters.failed), 0, "{:?}", counters.problems());
    tokio::task::spawn_blocking(move || poller_thread.stop()).await.unwrap();
    show.end().await;
}
