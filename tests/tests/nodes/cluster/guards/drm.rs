//! A `[[drm]]` comes into force on a live stream, and a licence never has another cluster's key.

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use headwater_live::sessions::Role;
use headwater_tests::cluster::member::{TIMEOUT, until};
use headwater_tests::cluster::{Clip, Publisher, Trio};
use headwater_tests::conformance::client::Client;
use serde_json::json;

use super::support::{Embedded, Scratch, answer_with, get, send, session_info};

const DRM: &str =
    "[[drm]]\nstreams = \"fixed\"\n[[drm]]\nstreams = \"rotating\"\nrotate = \"5s\"\n";
const STREAMS: [&str; 2] = ["fixed", "rotating"];

/// The id of a key in a rendition's playlist.
async fn key_id(client: &Client, stream: &str, rendition: &str) -> u128 {
    let path = format!("/hls/{stream}/-/{rendition}/index.m3u8");
    let (_, playlist) = answer_with(client, &path, "KEYID=0x").await;
    let (_, rest) = playlist.split_once("KEYID=0x").expect("a key");
    u128::from_str_radix(&rest[..32], 16).expect("a key id")
}

async fn licence(client: &Client, stream: &str, id: u128) -> (u16, String) {
    let request = json!({ "kids": [BASE64_URL_SAFE_NO_PAD.encode(id.to_be_bytes())] });
    send(client, "POST", &format!("/drm/clearkey?stream={stream}"), &request.to_string()).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_cluster_refuses_the_key_ids_of_a_lost_one() {
    let scratches = ["keys-released", "keys-lost", "keys-new"].map(Scratch::new);
    let released = Embedded::start(&scratches[0], DRM).await;
    released.set_shared("drm/key-ids", "\"plain\"").await;
    let (lost, new) =
        (Embedded::start(&scratches[1], DRM).await, Embedded::start(&scratches[2], DRM).await);

    for stream in STREAMS {
        let _same_name = new.publish(stream).await;
        for old in [&released, &lost] {
            let _publisher = old.publish(stream).await;
            let id = key_id(&old.client, stream, "audio").await;
            assert_eq!(licence(&old.client, stream, id).await.0, 200);
            let (status, answer) = licence(&new.client, stream, id).await;
            // The short tag of a rotating key fits by chance once in 4,096 times, for one period.
            let next = licence(&new.client, stream, id - (4_096 * u128::from(stream != "fixed")));
            let (status, answer) = if status == 200 { next.await } else { (status, answer) };
            assert!(status == 503 && answer.contains("made by another cluster"), "{answer}");
        }
        let id = key_id(&new.client, stream, "audio").await;
        assert_eq!(licence(&new.client, stream, id).await.0, 200);
    }

    new.set_shared("drm/key-ids", "\"from a newer release\"").await;
    let untagged = key_id(&released.client, "rotating", "audio").await;
    let (status, answer) = licence(&new.client, "rotating", untagged - 10_000).await;
    assert!(status == 503 && answer.contains("cannot read drm/key-ids"), "{answer}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn viewers_without_drm_and_a_clear_broadcast_end_when_a_rule_appears() {
    let scratch = Scratch::new("rule-appears");
    let node = Embedded::start(&scratch, "").await;
    let publisher = node.publish("fixed").await;
    answer_with(&node.client, "/hls/fixed/-/audio/index.m3u8", "#EXTINF").await;
    let viewer = node.app.sessions.open(session_info(Role::Viewer, "fixed")).expect("a session");

    let terms = json!({
        "scheme": "cbcs", "systems": ["ClearKey"], "rotate": { "secs": 0, "nanos": 0 },
        "key_id": null, "clear_webrtc": false,
    });
    let entry = json!({ "drm": [[["fixed"], terms]], "ads": [] });
    node.set_shared("stream-rules/9", &entry.to_string()).await;
    tokio::time::timeout(TIMEOUT, viewer.kicked().cancelled()).await.expect("the viewer is ended");
    tokio::time::timeout(TIMEOUT, publisher).await.expect("it is ended").expect("no panic");
    let _next = node.publish("fixed").await;
    answer_with(&node.client, "/hls/fixed/index.m3u8", "key-unavailable").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_section_that_an_origin_gets_by_a_restart_comes_into_force_on_every_node() {
    let mut trio = Trio::start("drm-restart", &[]).await.expect("three origins");
    trio.add(3, &[("CLUSTER__ROLE", "relay")]).await.expect("a relay");
    let clip = std::sync::Arc::new(Clip::create().await.expect("a clip"));
    let urls = trio.members[..2].iter().map(|member| member.rtmp_url("fixed")).collect();
    let publisher = Publisher::start(&clip, urls, 0);
    let (relay, playlist) = (trio.members[3].client(), "/hls/fixed/-/video/index.m3u8");
    answer_with(&relay, playlist, "#EXTINF").await;

    trio.members[2].kill().await.expect("the node was running");
    trio.members[2].configure(DRM).expect("a file");
    trio.members[2].restart().await.expect("the node restarts");
    for member in trio.members.iter().rev() {
        let id = key_id(&member.client(), "fixed", "video").await;
        assert_eq!(licence(&member.client(), "fixed", id).await.0, 200);
    }
    until("the relay has no more warning", || async {
        get(&relay, "/api/v1/streams/fixed").await.1.contains("\"warnings\":[]")
    })
    .await
    .expect("no timeout");
    assert!(trio.members.iter().any(|member| member.log().contains("in the clear")));

    let id = key_id(&relay, "fixed", "video").await;
    let before = licence(&relay, "fixed", id).await;
    publisher.stop().await;
    trio.members[2].kill().await.expect("the node was running");
    trio.members[0].kill().await.expect("the node was running");
    trio.members[0].configure(DRM).expect("a file");
    trio.members[0].restart().await.expect("the node restarts");
    let again = licence(&trio.members[0].client(), "fixed", id).await;
    assert_eq!(again, before, "another origin, in another run, has the same key");
}
