//! Every entry of a node asks access control.

use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use headwater_access::password;
use headwater_tests::cluster::member::{Member, TIMEOUT, until};
use headwater_tests::cluster::{Clip, claims};
use headwater_tests::program::{Program, static_ffmpeg};
use http::Request;
use serde_json::json;

use crate::access::https;
use crate::access::support::{self, Key, PLAYLIST, STREAM, get, json_of, now};

/// A request as a proxy forwards it, so that it does not count as the node's own machine.
async fn remote(node: &Member, method: &str, path: &str, token: &str, body: Bytes) -> u16 {
    let mut request = Request::builder().method(method).uri(path);
    request =
        request.header("x-forwarded-for", "192.0.2.1").header("content-type", "application/sdp");
    if !token.is_empty() {
        request = request.header("authorization", format!("Bearer {token}"));
    }
    node.client().send(request, body).await.unwrap().status
}

/// The outcome of an ffmpeg that is either refused or stays connected to `stream`.
async fn outcome(node: &Member, mut ffmpeg: Program, stream: &str, subject: &str) -> String {
    let is_listed = || async {
        let list = json_of(&get(node, &format!("/api/v1/sessions?stream={stream}")).await);
        list["sessions"].as_array().unwrap().iter().any(|session| session["subject"] == subject)
    };
    tokio::select! {
        listed = until("ffmpeg is connected", is_listed) => return listed.map(|()| "allowed".into()).unwrap(),
        ended = ffmpeg.ended() => drop(ended.unwrap()),
    }
    let error = ffmpeg.finish(TIMEOUT).await.unwrap().err;
    // libsrt's notation for 1401 and 1403.
    match error.split_once("PREDEFINED:") {
        Some((_, code)) => format!("1{}", &code[..3]),
        None if error.contains("Server error") && error.contains("token") => "refused".into(),
        None => error,
    }
}

struct Matrix<'a> {
    node: &'a Member,
    key: &'a Key,
    clip: &'a Clip,
    rtmps: SocketAddr,
    segment: String,
}

const ENTRIES: [&str; 16] = [
    "WHIP",
    "WHEP",
    "SRT, publish",
    "SRT, play",
    "RTMP",
    "RTMPS",
    "HLS, first playlist",
    "HLS, media without a pass",
    "status of the page to play",
    "status of the page to publish",
    "API, read",
    "metrics",
    "API, change",
    "DASH, manifest",
    "thumbnail",
    "room",
];

impl Matrix<'_> {
    async fn cell(&self, row: usize, column: usize) -> String {
        let (node, subject, own) =
            (self.node, format!("{row}-{column}"), format!("paid/{row}-{column}"));
        let mut claims =
            json!({ "sub": subject, "play": [STREAM], "publish": [own], "admin": true });
        let token = match column {
            0 => String::new(),
            1 => Key::eddsa().sign(claims),
            2 => {
                claims["exp"] = json!(now() - 1);
                self.key.sign(claims)
            }
            3 => self.key.sign(json!({ "play": ["other"], "publish": ["other"] })),
            _ => self.key.sign(claims),
        };
        let http = async |method, path: &str, body| {
            remote(node, method, path, &token, body).await.to_string()
        };
        let read = async |path: &str| http("GET", path, Bytes::new()).await;
        let publish = async |url: String| {
            outcome(node, self.clip.publish(&url).unwrap(), &own, &subject).await
        };
        match row {
            0 => http("POST", &format!("/whip/{own}"), claims::offer().into()).await,
            1 => http("POST", &format!("/whep/{STREAM}"), support::play_offer()).await,
            2 => publish(format!("srt://{}?streamid=publish:{own}:{token}", node.srt)).await,
            3 => {
                let line = format!(
                    "-nostdin -loglevel error -i srt://{}?streamid=read:{STREAM}:{token} -c copy -f null -",
                    node.srt
                );
                let ffmpeg = Program::start(&static_ffmpeg().unwrap(), line.split(' ')).unwrap();
                outcome(node, ffmpeg, STREAM, &subject).await
            }
            4 => publish(node.rtmp_url(&format!("{own}?token={token}"))).await,
            5 => {
                // Debian's ffmpeg, which does not verify certificates by default.
                let line = format!(
                    "-nostdin -loglevel error -re -f lavfi -i sine -c:a aac -f flv rtmps://{}/{own}?token={token}",
                    self.rtmps
                );
                outcome(node, Program::start("ffmpeg", line.split(' ')).unwrap(), &own, &subject)
                    .await
            }
            6 => read(PLAYLIST).await,
            7 => read(&self.segment).await,
            8 => read(&format!("/play/{STREAM}/-/status")).await,
            9 => read(&format!("/publish/{own}/-/status")).await,
            10 => read("/api/v1/streams").await,
            11 => read("/metrics").await,
            12 => http("DELETE", "/api/v1/tokens/unused", Bytes::new()).await,
            13 => read(&format!("/dash/{STREAM}/manifest.mpd")).await,
            14 => read(&format!("/api/v1/streams/{STREAM}/-/thumbnail.jpg")).await,
            _ => http("POST", &format!("/rooms/{STREAM}"), r#"{"kind":"ping"}"#.into()).await,
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_entry_answers_each_kind_of_token_as_the_manual_says() {
    let (mut nodes, key, rtmps) =
        (support::nodes("matrix"), Key::eddsa(), support::free_address(0));
    https::write_certificate(nodes.folder());
    let tls = https::config(nodes.folder(), support::free_address(0));
    let config = format!(
        "{tls}[rtmp.tls]\nlisten = '{rtmps}'\n[hls]\nsegments = 200\n[media]\nwindow = '5m'\n{}",
        key.config
    );
    support::start(&mut nodes, &config).await;
    let node = &nodes.members[0];
    let (clip, _encoder) = support::publish(node, &key).await;
    let folder = support::video_folder(&support::wait_for_playlist(node, &key.viewer("a")).await);
    let playlist = get(node, &format!("{folder}index.m3u8")).await;
    let init = playlist
        .text()
        .unwrap()
        .split("#EXT-X-MAP:URI=\"")
        .nth(1)
        .unwrap()
        .split('"')
        .next()
        .unwrap();
    let segment = format!("/hls/{STREAM}/-/video/{init}");
    let matrix = Matrix { node, key: &key, clip: &clip, rtmps, segment };

    let mut table = String::new();
    for (row, entry) in ENTRIES.iter().enumerate() {
        let cells = join_all((0..5).map(|column| matrix.cell(row, column))).await;
        table += &format!("| {entry} | {} |\n", cells.join(" | "));
    }
    assert!(
        include_str!("../../../../docs/access.md").contains(&table),
        "docs/access.md lacks:\n{table}"
    );
    assert!(
        support::metric(node, "headwater_access_refused_total").await >= (ENTRIES.len() * 4) as f64
    );
    // Every token starts like this.
    support::assert_hidden(node, &["eyJ"]).await;
}

/// The same for everybody, and nothing about any stream or client.
const PUBLIC: [&str; 19] = [
    "/",
    "/recordings",
    "/steering.json",
    "/healthz",
    "/readyz",
    "/favicon.ico",
    "/assets/{*file}",
    "/api/v1/openapi.json",
    "/play/{*stream}",
    "/embed/{*stream}",
    "/check/{*stream}",
    "/examples/{*page}",
    "/sdk/headwater.js",
    "/sdk/sports.js",
    "/sdk/vendors.js",
    "/sdk/publisher.js",
    "/sdk/headwater.d.ts",
    "/publish/{*stream}",
    "/.well-known/acme-challenge/{token}",
];

/// The paths of all `.route("…")` calls in the Rust source below `folder`.
fn routes_in(folder: &std::path::Path) -> Vec<String> {
    let mut routes = Vec::new();
    for path in std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()) {
        if path.is_dir() && !path.ends_with("web") && !path.ends_with("tests") {
            routes.extend(routes_in(&path));
        } else if path.extension().is_some_and(|kind| kind == "rs") && !path.ends_with("tests.rs") {
            let source = std::fs::read_to_string(path).unwrap();
            let calls = source
                .split(".route(")
                .skip(1)
                .filter_map(|rest| rest.trim_start().strip_prefix('"'));
            routes.extend(calls.map(|rest| rest.split('"').next().unwrap().to_owned()));
        }
    }
    routes
}

#[tokio::test(flavor = "multi_thread")]
async fn no_route_in_the_source_serves_a_client_without_credentials() {
    let (mut nodes, key) = (support::nodes("routes"), Key::eddsa());
    support::start(&mut nodes, &key.config).await;
    let node = &nodes.members[0];
    let _publishing = support::publish(node, &key).await;
    // A real session, opened with a header: its address alone must not be enough.
    let request =
        Request::post(format!("/whep/{STREAM}")).header("content-type", "application/sdp");
    let request = request.header("authorization", format!("Bearer {}", key.viewer("a")));
    let created = node.client().send(request, support::play_offer()).await.unwrap();
    let session = created.headers["location"].to_str().unwrap().rsplit('/').next().unwrap();
    let links = created
        .headers
        .get_all("link")
        .iter()
        .filter_map(|link| link.to_str().unwrap().split(['<', '>']).nth(1));

    let mut paths = routes_in(concat!(env!("CARGO_MANIFEST_DIR"), "/../origin").as_ref());
    let document = json_of(&get(node, "/api/v1/openapi.json").await);
    paths.extend(document["paths"].as_object().unwrap().keys().cloned());
    assert!(
        paths.len() > 55 && PUBLIC.iter().all(|public| paths.iter().any(|it| it == public)),
        "{paths:?}"
    );
    // These only explain that the stream's name is missing.
    let nameless = ["/whip", "/whip/", "/whep", "/whep/"];
    // A licence is asked for by the id of a key, which the browser tests of protected streams have.
    let others = [&PUBLIC[..], &nameless, &["/drm/clearkey"]].concat();
    paths.retain(|path| !others.contains(&path.as_str()));
    paths.extend(links.map(str::to_owned));
    for protocol in ["whip", "whep"] {
        paths
            .extend([format!("/{protocol}/{STREAM}/-/{session}"), format!("/{STREAM}/{protocol}")]);
    }
    for file in [
        "index.m3u8",
        "video/index.m3u8",
        "video/init-0.mp4",
        "video/1.m4s",
        "video/1.0.m4s",
        "valid",
    ] {
        paths.push(format!("/hls/{STREAM}/-/~forged/{file}"));
        paths.extend(file.contains('/').then(|| format!("/hls/{STREAM}/-/{file}")));
    }
    paths.extend([PLAYLIST.to_owned(), "/hls/paid%2Fcam/index.m3u8".to_owned()]);
    paths.extend(["", "-/~forged/"].map(|pass| format!("/dash/{STREAM}/{pass}manifest.mpd")));
    paths.extend(
        ["clip.m3u8", "clip.mp4", "-/video.m3u8", "-/~forged/video.m3u8"]
            .map(|file| format!("/vod/{STREAM}/{file}")),
    );
    for route in paths {
        let fill = |part| match part {
            "{*stream}" | "{stream}" | "{*path}" => STREAM,
            "{session}" => session,
            part if str::starts_with(part, '{') => "1",
            part => part,
        };
        let path = route.split('/').map(fill).collect::<Vec<_>>().join("/");
        let mut refusals = 0;
        for method in ["GET", "POST", "PUT", "PATCH", "DELETE"] {
            let is_endpoint = route.ends_with("{*path}") || route.starts_with("/paid");
            match remote(node, method, &path, "", Bytes::new()).await {
                // A redirect leads to a path that is tested too.
                401 | 403 | 307 | 308 => refusals += 1,
                405 => {}
                // RFC 9725 §4.1: an endpoint answers GET without content.
                200 | 204 if is_endpoint && method == "GET" => {}
                status => panic!("{method} {path}: {status}"),
            }
        }
        assert!(refusals > 0, "{path}");
    }
    assert_eq!(
        get(node, PLAYLIST).await.status,
        401,
        "the node's own machine needs a token to play"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn encoders_log_in_with_a_user_and_a_password() {
    let mut nodes = support::nodes("users");
    let user = |name, password: &str| {
        format!(
            "[[auth.users]]\nname = '{name}'\npassword = '{password}'\npublish = ['studio/**']\n"
        )
    };
    let config =
        user("plain", "plain-secret") + &user("hashed", &password::hash("hashed-secret").unwrap());
    support::start(&mut nodes, &config).await;
    let (node, clip) = (&nodes.members[0], Clip::create().await.unwrap());
    let (rtmp, srt) = (node.rtmp, node.srt);
    for (url, stream, user, expected) in [
        (format!("rtmp://plain:plain-secret@{rtmp}/studio/a"), "studio/a", "plain", "allowed"),
        (
            format!("rtmp://plain:guess@{rtmp}/studio/b"),
            "studio/b",
            "plain",
            "wrong user or password",
        ),
        (
            format!("rtmp://hashed:hashed-secret@{rtmp}/studio/c"),
            "studio/c",
            "hashed",
            "password is hashed",
        ),
        (
            format!("rtmp://{rtmp}/studio?user=hashed&pass=hashed-secret/d"),
            "studio/d",
            "hashed",
            "allowed",
        ),
        (
            format!("srt://{srt}?streamid=publish:studio/e:hashed:hashed-secret"),
            "studio/e",
            "hashed",
            "allowed",
        ),
        (
            format!("srt://{srt}?streamid=publish:studio/f:hashed:guess"),
            "studio/f",
            "hashed",
            "1401",
        ),
        (
            format!("srt://{srt}?streamid=publish:other:plain:plain-secret"),
            "other",
            "plain",
            "1403",
        ),
    ] {
        let outcome = outcome(node, clip.publish(&url).unwrap(), stream, user).await;
        assert!(outcome.contains(expected), "{url}: {outcome}");
    }
    support::assert_hidden(node, &["-secret"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stream_keys_and_an_encoders_log_in_fields_work_on_one_node() {
    let mut nodes = support::nodes("keys-and-users");
    let user = "[[auth.users]]\nname = 'hall'\npassword = 'hall-secret'\npublish = ['*/hall']\n";
    support::start(&mut nodes, user).await;
    let (node, clip) = (&nodes.members[0], Clip::create().await.unwrap());
    let claims = json!({ "publish": ["shop/cam"], "sub": "seller", "expires_in": "1h" });
    let request = Request::post("/api/v1/tokens").header("content-type", "application/json");
    let signed = json_of(&node.client().send(request, claims.to_string().into()).await.unwrap());
    let key = format!("shop/cam?token={}", signed["token"].as_str().unwrap());
    let log_in = |stream| format!("rtmp://hall:hall-secret@{}/{stream}", node.rtmp);
    for (url, stream, subject, is_allowed) in [
        (node.rtmp_url(&key), "shop/cam", "seller", true),
        (log_in("own/hall"), "own/hall", "hall", true),
        // Where there are keys too, it is asked only at its second attempt.
        (log_in("shop/hall"), "shop/hall", "hall", false),
        (log_in("shop/hall"), "shop/hall", "hall", true),
    ] {
        let outcome = outcome(node, clip.publish(&url).unwrap(), stream, subject).await;
        assert_eq!(outcome == "allowed", is_allowed, "{url}: {outcome}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_publisher_is_ended_when_its_token_expires() {
    let (mut nodes, key) = (support::nodes("expiry"), Key::eddsa());
    support::start(&mut nodes, &key.config).await;
    let (node, clip) = (&nodes.members[0], Clip::create().await.unwrap());
    let token = key.sign(json!({ "publish": ["**"], "exp": now() + 8 }));
    let urls = [
        node.rtmp_url(&format!("live/a?token={token}")),
        format!("srt://{}?streamid=publish:b:{token}", node.srt),
    ];
    let encoders =
        urls.map(|url| clip.publish(&url).unwrap().finish(TIMEOUT + Duration::from_secs(8)));
    assert!(join_all(encoders).await.into_iter().all(|output| !output.unwrap().status.success()));
    assert_eq!(
        support::metric(node, "headwater_access_sessions_ended_total{reason=\"token_expired\"}")
            .await,
        2.0
    );
}
