//! Keys, revocations, certificates and the configuration change while viewers watch.

use std::sync::atomic::Ordering;
use std::time::Duration;

use headwater_tests::cluster::member::until;
use headwater_tests::options::is_strict;
use headwater_tests::webrtc::{Codec, Viewer};

use crate::access::pebble::Pebble;
use crate::access::players::Players;
use crate::access::support::{self, Key, PLAYLIST, STREAM, get, json_of};

/// The default buffer of a low-latency player: three parts.
const BUFFER: Duration = Duration::from_millis(600);

#[tokio::test(flavor = "multi_thread")]
async fn fifty_viewers_notice_no_rotation_revocation_renewal_or_reload() {
    let (mut nodes, https) = (support::nodes("changes"), support::free_address(0));
    let pebble = Pebble::start(nodes.folder(), nodes.members[0].http, https, 30).await;
    let tls = pebble.config_for(&mut nodes.members[0], https, "tls-alpn-01");
    let (old, new) = (Key::hs256(), Key::eddsa());
    support::start(&mut nodes, &format!("{tls}{}", old.config)).await;
    let node = &nodes.members[0];
    let _publishing = support::publish(node, &old).await;
    let play = async |token: String| {
        Viewer::play(&node.client(), &format!("{STREAM}?token={token}"), &[(Codec::H264, None)])
            .await
            .unwrap()
    };
    let mut viewers = Vec::new();
    for index in 0..10 {
        viewers.push(play(old.viewer(&format!("whep-{index}"))).await);
    }
    let _revoked = play(old.viewer("revoked")).await;
    let mut players = Players::default();
    let first_certificate = pebble.next_certificate(https, &[]).await;
    for index in 0..40 {
        players.add(https, &pebble.root, &old.viewer(&format!("hls-{index}"))).await;
    }
    let mut assert_unnoticed = async |what| {
        let frames = |viewer: &Viewer| viewer.video.frames.load(Ordering::Relaxed);
        let before: Vec<_> = viewers.iter().map(frames).collect();
        players.assert_playing().await;
        let advanced =
            || async { viewers.iter().zip(&before).all(|(viewer, then)| frames(viewer) > *then) };
        until("every WHEP viewer gets frames", advanced).await.unwrap();
        let stall = viewers
            .iter()
            .map(|viewer| viewer.video.stall_ms.swap(0, Ordering::Relaxed))
            .max()
            .unwrap();
        let longest = players.report(&format!("{what} (longest WHEP pause {stall} ms)"));
        assert!(
            !is_strict() || what == "start" || longest.max(Duration::from_millis(stall)) < BUFFER
        );
    };
    assert_unnoticed("start").await;
    let status =
        async |key: &Key| get(node, &format!("{PLAYLIST}?token={}", key.viewer("x"))).await.status;

    node.configure(&format!("{tls}{}{}", old.config, new.config)).unwrap();
    node.signal("HUP").await.unwrap();
    until("the new key works", || async { status(&new).await == 200 }).await.unwrap();
    assert_eq!(status(&old).await, 200);
    assert_unnoticed("a key is added").await;

    support::run(node, &format!("token revoke {}", old.viewer("revoked"))).await;
    let subjects = || async {
        let list = json_of(&get(node, "/api/v1/sessions").await);
        let sessions = list["sessions"].as_array().unwrap().iter();
        sessions
            .filter_map(|session| session["subject"].as_str().map(str::to_owned))
            .collect::<Vec<_>>()
    };
    until("the revoked session ends", || async {
        !subjects().await.contains(&"revoked".to_owned())
    })
    .await
    .unwrap();
    let refused = support::offer_to_play(node, &format!("token={}", old.viewer("revoked"))).await;
    assert_eq!(json_of(&refused)["detail"], "the token was revoked");
    assert_unnoticed("a token is revoked").await;

    node.configure(&format!("{tls}{}[ingest]\nreconnect_window = '5s'", new.config)).unwrap();
    let reloaded = node.command("reload").await.unwrap();
    assert!(
        reloaded.status.success() && reloaded.err.contains("ingest.reconnect_window"),
        "{reloaded:?}"
    );
    assert_eq!((status(&old).await, status(&new).await), (401, 200));
    assert_unnoticed("the old key is withdrawn").await;

    node.configure("[[auth.keys]]\npublic = 'nonsense'").unwrap();
    let refused = node.command("reload").await.unwrap();
    assert!(
        !refused.status.success() && refused.err.contains("headwater.toml:1: auth.keys"),
        "{refused:?}"
    );
    assert_eq!(status(&new).await, 200);
    assert_unnoticed("a broken file is refused").await;

    pebble.next_certificate(https, &first_certificate).await;
    assert_unnoticed("the certificate is renewed").await;
    assert_eq!(subjects().await.len(), viewers.len(), "no other session has ended");
    support::assert_hidden(node, &[&old.private, "eyJ", "PRIVATE KEY"]).await;
}
