//! One origin's `[auth]` and certificate hold on every node.

use std::path::Path;

use bytes::Bytes;
use headwater_tests::cluster::member::{Member, until};
use headwater_tests::webrtc::{Codec, Viewer};
use http::Request;
use serde_json::json;

use crate::access::pebble::Pebble;
use crate::access::support::{self, Key, PLAYLIST, STREAM, get, json_of, offer_to_play};

fn contains(folder: &Path, secret: &str) -> bool {
    std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).any(|path| {
        match std::fs::read(&path) {
            Ok(bytes) => bytes.windows(secret.len()).any(|window| window == secret.as_bytes()),
            Err(_) => path.is_dir() && contains(&path, secret),
        }
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_passes_session_limits_and_revocations_hold_on_every_node() {
    let (mut nodes, secret, public) = (support::nodes("cluster"), Key::hs256(), Key::eddsa());
    let user = "[[auth.users]]\nname = 'viewer'\npassword = 'user-secret'\nplay = '**'\n";
    support::start(&mut nodes, &format!("{}{}{user}", secret.config, public.config)).await;
    nodes.join(1, 0).await.unwrap();
    support::add_relay(&mut nodes, 2, "[auth]\nopen = true").await;
    let [first, second, relay] = &nodes.members[..] else { unreachable!() };
    for node in [second, relay] {
        until("the node is protected", || async { get(node, PLAYLIST).await.status == 401 })
            .await
            .unwrap();
    }
    let _publishing = support::publish(second, &secret).await;

    let folder =
        support::video_folder(&support::wait_for_playlist(first, &public.viewer("a")).await);
    for node in [first, second, relay] {
        for key in [&secret, &public] {
            support::wait_for_playlist(node, &key.viewer("b")).await;
        }
        assert_eq!(
            get(node, &format!("{folder}index.m3u8")).await.status,
            200,
            "the first node's pass"
        );
        assert_eq!(
            get(node, &format!("{PLAYLIST}?user=viewer&pass=user-secret")).await.status,
            200
        );
        assert_eq!(
            get(node, &format!("{PLAYLIST}?token={}", Key::hs256().viewer("c"))).await.status,
            401
        );
        for hidden in [&secret.private, "user-secret"] {
            assert!(!contains(&node.data(), hidden));
        }
    }

    let one = format!(
        "token={}",
        secret.sign(json!({ "play": [STREAM], "jti": "one", "max_sessions": 1 }))
    );
    let opened = offer_to_play(first, &one).await;
    assert_eq!(opened.status, 201);
    for refused in
        [offer_to_play(relay, &one).await, get(second, &format!("{PLAYLIST}?{one}")).await]
    {
        assert!(
            json_of(&refused)["detail"].as_str().unwrap().contains("max_sessions"),
            "{refused:?}"
        );
    }
    let session = opened.headers["location"].to_str().unwrap();
    assert_eq!(
        first.client().send(Request::delete(session), Bytes::new()).await.unwrap().status,
        200
    );
    until("the slot is free", || async {
        let Some(location) = offer_to_play(second, &one).await.headers.get("location").cloned()
        else {
            return false;
        };
        second
            .client()
            .send(Request::delete(location.to_str().unwrap()), Bytes::new())
            .await
            .is_ok()
    })
    .await
    .unwrap();

    let stream = format!("{STREAM}?token={}", public.viewer("revoked"));
    let _viewer = Viewer::play(&relay.client(), &stream, &[(Codec::H264, None)]).await.unwrap();
    support::run(second, "token revoke revoked").await;
    let sessions = || async { json_of(&get(relay, "/api/v1/sessions").await)["total"].clone() };
    until("the relay ends the session", || async { sessions().await == 0 }).await.unwrap();

    // The relay needs no origin to stay closed.
    until("the relay stores the revocation", || async { contains(&relay.data(), "revoked/") })
        .await
        .unwrap();
    for member in &mut nodes.members {
        member.kill().await.unwrap();
    }
    nodes.members[2].launch(None).unwrap();
    let (client, revoked) =
        (nodes.members[2].client(), format!("{PLAYLIST}?token={}", public.viewer("revoked")));
    until("the relay responds", || async { client.get("/healthz").await.is_ok() }).await.unwrap();
    assert_eq!(client.get(PLAYLIST).await.unwrap().status, 401);
    assert_eq!(json_of(&client.get(&revoked).await.unwrap())["detail"], "the token was revoked");
}

#[tokio::test(flavor = "multi_thread")]
async fn one_origin_orders_a_certificate_whose_challenge_reaches_a_relay() {
    let mut nodes = support::nodes("acme");
    let [relay_https, origin_https] = [1, 2].map(support::free_address);
    let pebble = Pebble::start(nodes.folder(), nodes.members[1].http, relay_https, 3_600).await;
    let relay = pebble.config_for(&mut nodes.members[1], relay_https, "http-01");
    let origin = pebble.config_for(&mut nodes.members[2], origin_https, "http-01");
    support::start(&mut nodes, "").await;
    support::add_relay(&mut nodes, 1, &relay).await;
    nodes.members[2].configure(&origin).unwrap();
    nodes.join(2, 0).await.unwrap();
    let certificate = pebble.next_certificate(origin_https, &[]).await;
    assert_eq!(pebble.next_certificate(relay_https, &[]).await, certificate);

    nodes.members[2].kill().await.unwrap();
    nodes.members[2].restart().await.unwrap();
    assert_eq!(pebble.next_certificate(origin_https, &[]).await, certificate, "it is stored");
}

#[tokio::test(flavor = "multi_thread")]
async fn any_node_ends_any_session_but_a_relay_only_for_an_admin() {
    let (mut nodes, key) = (support::nodes("kick"), Key::eddsa());
    support::start(&mut nodes, &key.config).await;
    nodes.join(1, 0).await.unwrap();
    support::add_relay(&mut nodes, 2, "").await;
    let _publishing = support::publish(&nodes.members[0], &key).await;
    let (viewer, admin) = (key.viewer("a"), key.sign(json!({ "admin": true })));
    let start_at = async |node| {
        support::wait_for_playlist(node, &viewer).await;
        assert_eq!(offer_to_play(node, &format!("token={viewer}")).await.status, 201);
        let sessions = json_of(&get(node, "/api/v1/sessions").await);
        sessions["sessions"].as_array().unwrap().last().unwrap()["id"].as_str().unwrap().to_owned()
    };
    let kick = async |node: &Member, session: &str, token: &str| {
        let mut request = Request::delete(format!("/api/v1/sessions/{session}"));
        if !token.is_empty() {
            request = request.header("authorization", format!("Bearer {token}"));
        }
        node.client().send(request, Bytes::new()).await.unwrap().status
    };
    let [first, second, relay] = &nodes.members[..] else { unreachable!() };
    for (owner, asked, token) in
        [(first, second, ""), (relay, second, ""), (second, relay, &*admin)]
    {
        let session = start_at(owner).await;
        assert_eq!(kick(asked, &session, token).await, 204);
        let is_gone = || async { kick(asked, &session, token).await == 404 };
        until("the session has ended", is_gone).await.unwrap();
    }
    let session = start_at(second).await;
    assert_eq!([kick(relay, &session, "").await, kick(relay, &session, &viewer).await], [403; 2]);
    assert_eq!(kick(second, &session, "").await, 204);

    let session = start_at(relay).await;
    relay.signal("KILL").await.unwrap();
    let is_down = || async { first.poll_status().await["nodes"][2]["state"] == "down" };
    until("the relay counts as down", is_down).await.unwrap();
    assert_eq!(kick(first, &session, "").await, 503);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_issuer_that_demands_an_account_binding_gives_a_certificate_for_it() {
    let (mut nodes, https) = (support::nodes("binding"), support::free_address(0));
    let key = "YS1tYWRlLXVwLWtleS1mb3ItdGhlLWFjY291bnQtYmluZGluZy1vZi10aGlzLXRlc3Qh";
    let demand =
        json!({ "externalAccountBindingRequired": true, "externalAccountMACKeys": { "ops": key } });
    let pebble = Pebble::start_with(nodes.folder(), (nodes.members[0].http, https), demand).await;
    let tls = pebble.config_for(&mut nodes.members[0], https, "http-01");
    support::start(&mut nodes, &tls).await;
    let node = &nodes.members[0];
    let problems =
        || async { json_of(&get(node, "/api/v1/node").await)["tls_problems"].to_string() };
    until("the node says why", || async { problems().await.contains("xternal") }).await.unwrap();
    node.configure(&format!("{tls}eab_key_id = 'ops'\neab_hmac_key = '{key}'\n")).unwrap();
    support::run(node, "reload").await;
    pebble.next_certificate(https, &[]).await;
    until("the problem is over", || async { problems().await == "[]" }).await.unwrap();
    support::assert_hidden(node, &[key]).await;
}
