//! A paid stream behind nginx, configured as in `docs/cdn.md`.

use futures_util::future::join_all;
use headwater_tests::cluster::cache::{Cache, Kind};
use headwater_tests::cluster::member::until;
use headwater_tests::conformance::client::Client;
use serde_json::json;

use crate::access::support::{self, Key, PLAYLIST, STREAM, metric, next_part, video_folder};

const VIEWERS: usize = 20;
const PARTS: usize = 5;

#[tokio::test(flavor = "multi_thread")]
async fn viewers_with_different_tokens_share_one_cached_copy() {
    let (mut nodes, key) = (support::nodes("cache"), Key::eddsa());
    support::start(&mut nodes, &key.config).await;
    let node = &nodes.members[0];
    let _publishing = support::publish(node, &key).await;
    let cache = Cache::start(Kind::Nginx, [node.http; 2]).await.unwrap();
    let client = Client::new(format!("http://{}", cache.http));
    let get = async |path: &str| client.get(path).await.unwrap();
    let requests = async |route| {
        metric(node, &format!("headwater_hls_requests_total{{route=\"{route}\"")).await as usize
    };

    let (mut folders, mut part) = (Vec::new(), String::new());
    for is_personal in [false, true] {
        folders.clear();
        for index in 0..VIEWERS {
            let token = key.sign(
                json!({ "play": [STREAM], "jti": format!("id-{index}"), "preview": is_personal }),
            );
            folders.push(video_folder(
                get(&format!("{PLAYLIST}?token={token}")).await.text().unwrap(),
            ));
        }
        assert_eq!(folders.iter().all(|folder| *folder == folders[0]), !is_personal);
        let before = (requests("part").await, requests("pass").await);
        for _ in 0..PARTS {
            let playlist = get(&format!("{}index.m3u8", folders[0])).await;
            part = next_part(playlist.text().unwrap()).unwrap().to_owned();
            let copies =
                join_all(folders.iter().map(async |folder| get(&format!("{folder}{part}")).await))
                    .await;
            assert!(
                copies.iter().all(|copy| copy.status == 200 && copy.body == copies[0].body),
                "{}",
                cache.log()
            );
            assert!(!copies[0].body.is_empty());
        }
        let (parts, checks) =
            (requests("part").await - before.0, requests("pass").await - before.1);
        println!(
            "personal passes: {is_personal}; {VIEWERS} viewers, {PARTS} parts each; at the node {parts} parts, {checks} pass checks"
        );
        assert_eq!(parts, PARTS);
    }

    let manifest = get(&format!("/dash/{STREAM}/manifest.mpd?token={}", key.viewer("dash"))).await;
    let location =
        manifest.text().unwrap().split("Location>").nth(1).unwrap().trim_end_matches("</");
    assert_eq!(get(location).await.status, 200, "DASH has a pass too");

    // The cache has all of this now, but not for strangers.
    let pass = folders[0].split('/').find(|element| element.starts_with('~')).unwrap();
    for path in [
        PLAYLIST.to_owned(),
        format!("/hls/{STREAM}/-/video/index.m3u8"),
        format!("/hls/{STREAM}/-/video/{part}"),
        format!("/hls/{STREAM}/-/~forged/video/{part}"),
        format!("/hls/{STREAM}/-/{pass}/../~forged/video/{part}"),
        format!("/hls/paid/other/-/{pass}/video/{part}"),
    ] {
        let refused = get(&path).await;
        assert!([401, 403, 404].contains(&refused.status), "{path}");
        assert_eq!(refused.headers["access-control-allow-origin"], "*", "{path}");
    }
    support::run(node, "token revoke id-0").await;
    let cached = |viewer: usize| format!("{}{part}", folders[viewer]);
    until("the cache refuses the revoked pass", || async { get(&cached(0)).await.status == 401 })
        .await
        .unwrap();
    assert_eq!(get(&cached(1)).await.status, 200);
}
