//! Rights, a token's limits and the node's shares, over recordings, downloads and licences.

use std::path::PathBuf;

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use bytes::Bytes;
use headwater_media::WallTime;
use headwater_tests::cluster::Clip;
use headwater_tests::cluster::member::{Member, Trio, until};
use headwater_tests::conformance::client::Response;
use headwater_tests::program::Program;
use http::Request;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use crate::access::support::{self, Key, PLAYLIST, STREAM, get, json_of, metric};

/// The recording that [`Studio::store`] makes, and its start in Unix seconds.
const OLD: &str = "20200101T000000.000Z";
const OLD_START: i64 = 1_577_836_800;
const SECONDS_PER_FILE: i64 = 300;

/// A node that records a live stream. Clients name their address in `X-Forwarded-For`.
struct Studio {
    nodes: Trio,
    key: Key,
    /// The running recording.
    id: String,
    _publishing: (Clip, Program),
}

impl Studio {
    async fn start(name: &str, config: &str) -> Self {
        let (mut nodes, key) = (support::nodes(name), Key::eddsa());
        let to = nodes.folder().join("recordings");
        let record = format!("[[record]]\nstreams = '**'\nto = '{}'\nkeep = '0s'\n", to.display());
        let auth = format!("[auth]\nproxies = ['127.0.0.0/8']\n{}", key.config);
        support::start(&mut nodes, &format!("{config}\n{record}{auth}")).await;
        let node = &nodes.members[0];
        let publishing = support::publish(node, &key).await;
        let id =
            async || json_of(&get(node, "/api/v1/recordings").await)["recordings"][0]["id"].take();
        until("the stream is recorded", || async { id().await.is_string() }).await.unwrap();
        let id = id().await.as_str().unwrap().to_owned();
        let studio = Self { nodes, key, id, _publishing: publishing };
        until("video is stored", || async { studio.stored_video().is_some() }).await.unwrap();
        studio
    }

    fn node(&self) -> &Member {
        &self.nodes.members[0]
    }

    fn folder(&self, recording: &str) -> PathBuf {
        self.nodes.folder().join(format!("recordings/{STREAM}/-/{recording}"))
    }

    /// The format of the running recording's video, and its first segment.
    fn stored_video(&self) -> Option<(Value, Value)> {
        let mut files = std::fs::read_dir(self.folder(&self.id).join("index")).ok()?.flatten();
        let file = files.find(|file| file.path().extension().is_some_and(|it| it == "json"))?;
        let index: Value = serde_json::from_slice(&std::fs::read(file.path()).ok()?).ok()?;
        let video = index["tracks"].as_array()?.iter().find(|it| it[0]["track"] == "video")?;
        Some((video[0].clone(), video[1][0].clone()))
    }

    /// Stores [`OLD`], which repeats one second of video. Returns its index files.
    fn store(&self, files: i64) -> Vec<PathBuf> {
        let ((format, first), folder) = (self.stored_video().unwrap(), self.folder(OLD));
        let link = |from: String, to: String| {
            let from = self.folder(&self.id).join("video").join(from);
            std::fs::hard_link(from, folder.join("video").join(to)).unwrap();
        };
        for name in ["index", "video"] {
            std::fs::create_dir_all(folder.join(name)).unwrap();
        }
        let init = format!("init-{}.mp4", format["init"]);
        link(init.clone(), init);
        let segment = |seq: i64| {
            link(format!("{}.m4s", first["seq"]), format!("{seq}.m4s"));
            json!({
                "seq": seq, "discontinuity": seq, "date": (OLD_START + seq) * 1_000_000, "start": 0,
                "lead": 0, "duration": 1_000_000, "bytes": first["bytes"], "independent": true,
            })
        };
        let write = |file: i64| {
            let from = file * SECONDS_PER_FILE;
            let segments: Vec<_> = (from..from + SECONDS_PER_FILE).map(segment).collect();
            let path = folder.join(format!("index/{}000-0.json", OLD_START + from));
            let index = json!({ "version": 1, "tracks": [[format, segments]] });
            std::fs::write(&path, index.to_string()).unwrap();
            path
        };
        (0..files).map(write).collect()
    }

    fn ticket(&self, subject: &str) -> String {
        self.key.viewer(subject)
    }

    /// A request of the client at 192.0.2.`host`. With a body, it is a `POST`.
    async fn send(&self, (host, token): (u8, &str), path: &str, body: String) -> Response {
        let request = if body.is_empty() { Request::get(path) } else { Request::post(path) };
        let request = request
            .header("x-forwarded-for", format!("192.0.2.{host}"))
            .header("authorization", format!("Bearer {token}"));
        self.node().client().send(request, Bytes::from(body)).await.unwrap()
    }

    async fn get(&self, client: (u8, &str), path: &str) -> Response {
        let response = self.send(client, path, String::new()).await;
        let Some(location) = response.headers.get("location") else { return response };
        self.send(client, location.to_str().unwrap(), String::new()).await
    }

    /// Starts to download [`OLD`], and reads no further than the status.
    async fn download(&self, (host, token): (u8, &str)) -> (u16, TcpStream) {
        let mut socket = TcpStream::connect(self.node().http).await.unwrap();
        let request = format!(
            "GET /vod/{STREAM}/{OLD}/index.mp4?token={token} HTTP/1.1\r\nHost: localhost\r\n\
             X-Forwarded-For: 192.0.2.{host}\r\nConnection: close\r\n\r\n"
        );
        socket.write_all(request.as_bytes()).await.unwrap();
        let mut start = [0; b"HTTP/1.1 200".len()];
        socket.read_exact(&mut start).await.unwrap();
        (str::from_utf8(&start[9..]).unwrap().parse().unwrap(), socket)
    }

    /// Every address of the running recording, with those below its first playlist.
    fn recorded_paths(&self) -> Vec<String> {
        let ((_, first), id) = (self.stored_video().unwrap(), &self.id);
        let date = WallTime(first["date"].as_i64().unwrap());
        let clip = dates(date, date.plus_micros(500_000));
        let files = [
            format!("{id}/index.m3u8"),
            format!("{id}/index.mp4"),
            format!("clip.m3u8?{clip}"),
            format!("clip.mp4?{clip}"),
            format!("-/index.mp4?recording={id}"),
            format!("-/video.m3u8?recording={id}"),
            format!("-/video.m3u8?dvr=7200s&recording={id}"),
            format!("-/{id}/video/{}.m4s", first["seq"]),
        ];
        let paths = files.into_iter().map(|file| format!("/vod/{STREAM}/{file}"));
        paths.chain([format!("{PLAYLIST}?dvr=2h")]).collect()
    }
}

fn dates(from: WallTime, to: WallTime) -> String {
    format!("from={}&to={}", from.to_rfc3339_micros(), to.to_rfc3339_micros())
}

/// A clip of [`OLD`] that covers these index files.
fn old_clip(files: std::ops::Range<i64>, extension: &str) -> String {
    let date = |file| WallTime((OLD_START + file * SECONDS_PER_FILE) * 1_000_000);
    format!("/vod/{STREAM}/clip.{extension}?{}", dates(date(files.start), date(files.end)))
}

fn live_paths() -> [String; 3] {
    [
        PLAYLIST.into(),
        format!("/dash/{STREAM}/manifest.mpd"),
        format!("/api/v1/streams/{STREAM}/-/thumbnail.jpg"),
    ]
}

fn mediamtx(key: &Key, action: &str) -> String {
    key.sign(json!({ "mediamtx_permissions": [{ "action": action, "path": STREAM }] }))
}

/// Whether the rest of a response arrives.
async fn is_completed(mut socket: TcpStream) -> bool {
    let mut rest = Vec::new();
    let has_ended = socket.read_to_end(&mut rest).await.is_ok();
    let body = rest.windows(4).position(|end| end == b"\r\n\r\n").unwrap() + 4;
    let length = format!("content-length: {}\r\n", rest.len() - body);
    has_ended && str::from_utf8(&rest[..body]).unwrap().contains(&length)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tokens_rights_and_limits_hold_at_every_address() {
    let studio = Studio::start("recorded-rights", "[limits]\nhttp_write_timeout = '1h'").await;
    let limited = |mut claims: Value| {
        claims["play"] = json!([STREAM]);
        studio.key.sign(claims)
    };
    support::run(studio.node(), "token revoke refunded").await;
    let one = limited(json!({ "sub": "buyer", "max_sessions": 1 }));
    // The buyer's download stalls, and so keeps its session.
    studio.store(6);
    let (status, _buyer) = studio.download((2, &one)).await;
    assert_eq!(status, 200);
    for (what, token, live, recorded) in [
        ("max_sessions", one, 403, 403),
        ("play", limited(json!({})), 200, 200),
        ("read", mediamtx(&studio.key, "read"), 200, 403),
        ("playback", mediamtx(&studio.key, "playback"), 403, 200),
        ("preview", limited(json!({ "preview": true })), 200, 403),
        ("networks", limited(json!({ "networks": ["192.0.2.2"] })), 403, 403),
        ("countries", limited(json!({ "countries": ["DE"] })), 403, 403),
        ("expired", limited(json!({ "exp": 1 })), 401, 401),
        ("revoked", limited(json!({ "jti": "refunded" })), 401, 401),
    ] {
        let live = live_paths().map(|path| (path, live));
        let recorded = studio.recorded_paths().into_iter().map(|path| (path, recorded));
        for (path, expected) in recorded.chain(live) {
            assert_eq!(studio.get((1, &token), &path).await.status, expected, "{what}: {path}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_licence_for_an_old_key_needs_the_right_to_recordings() {
    let studio = Studio::start("recorded-keys", "[[drm]]\nstreams = '**'\nrotate = '10m'").await;
    let keys = studio.stored_video().unwrap().0["keys"].take();
    let hex = &keys.as_str().unwrap().split_once("KEYID=0x").unwrap().1[..32];
    let current = u128::from_str_radix(hex, 16).unwrap();
    let licence = async |token: &str, id: u128| {
        let body = json!({ "kids": [BASE64_URL_SAFE_NO_PAD.encode(id.to_be_bytes())] });
        studio.send((1, token), &format!("/drm/clearkey?stream={STREAM}"), body.to_string()).await
    };
    // An id ends with the start of its period in milliseconds, whose last 12 bits are the cluster's tag.
    let (yesterday, token) = ((current - 86_400_000) & !0xfff, mediamtx(&studio.key, "playback"));
    let mut issued = Vec::new();
    for id in yesterday..=yesterday | 0xfff {
        match licence(&token, id).await.status {
            200 => issued.push(id),
            status => assert_eq!(status, 503),
        }
    }
    let [old] = issued[..] else { panic!("a period has one key, not {}", issued.len()) };
    for (action, id, expected) in [
        ("read", current, 200),
        ("read", old, 403),
        ("playback", current, 200),
        ("playback", old, 200),
    ] {
        assert_eq!(licence(&mediamtx(&studio.key, action), id).await.status, expected, "{action}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn downloads_have_a_share_and_end_with_their_token() {
    let limits = "[limits]\ndownloads = 3\nhttp_write_timeout = '1h'";
    let studio = Studio::start("downloads", limits).await;
    studio.store(6);
    let [greedy, other, late] = ["greedy", "other", "late"].map(|it| studio.ticket(it));
    let (mut statuses, mut sockets) = (Vec::new(), Vec::new());
    for client in [(1, &*other), (1, &greedy), (2, &greedy), (3, &greedy), (4, &late)] {
        let (status, socket) = studio.download(client).await;
        statuses.push(status);
        sockets.push(socket);
    }
    assert_eq!(statuses, [200, 200, 200, 429, 503]);

    support::run(studio.node(), "token revoke greedy").await;
    let ended = || metric(studio.node(), "headwater_access_sessions_ended_total");
    until("the downloads lose their token", || async { ended().await == 2.0 }).await.unwrap();
    for (socket, expected) in sockets.into_iter().zip([true, false, false]) {
        assert_eq!(is_completed(socket).await, expected);
    }
    assert_eq!(studio.download((4, &late)).await.0, 200);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_download_that_stalls_loses_its_slot() {
    let studio =
        Studio::start("stalled", "[limits]\ndownloads = 1\nhttp_write_timeout = '1s'").await;
    studio.store(6);
    let (status, stalled) = studio.download((1, &studio.ticket("stalls"))).await;
    assert_eq!(status, 200);
    let next = studio.ticket("next");
    until("the slot is free", || async { studio.download((2, &next)).await.0 == 200 })
        .await
        .unwrap();
    assert!(!is_completed(stalled).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recording_that_is_too_long_or_damaged_says_so_and_its_clips_play() {
    let studio = Studio::start("long", "[limits]\nplaylist_memory = '2MiB'").await;
    let (files, ticket) = (studio.store(20), studio.ticket("a"));
    let answer = async |path: &str| {
        let response = studio.get((1, &ticket), path).await;
        (response.status, json_of(&response)["type"].as_str().unwrap_or_default().to_owned())
    };
    for (file, kind) in [
        (format!("{OLD}/index.m3u8"), "playlist-too-long"),
        (format!("-/video.m3u8?recording={OLD}"), "playlist-too-long"),
        (format!("{OLD}/index.mp4"), "not-one-file"),
    ] {
        assert_eq!(answer(&format!("/vod/{STREAM}/{file}")).await, (422, kind.into()));
    }
    std::fs::write(&files[10], "{").unwrap();
    for extension in ["m3u8", "mp4"] {
        assert_eq!(answer(&old_clip(9..12, extension)).await, (500, "recording-damaged".into()));
    }
    let name = files[10].file_name().unwrap().to_str().unwrap();
    until("the log names the file", || async { studio.node().log().contains(name) }).await.unwrap();
    // More than one client's memory in all: each response gives its part back.
    for _ in 0..40 {
        assert_eq!(answer(&old_clip(1..4, "m3u8")).await.0, 200);
    }
}
