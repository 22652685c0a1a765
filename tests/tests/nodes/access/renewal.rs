//! Fresh tokens for open WHEP sessions and rooms, at an origin and at a relay.

use std::time::Duration;

use futures_util::{SinkExt as _, StreamExt as _};
use headwater_tests::cluster::member::{Member, TIMEOUT};
use http::Request;
use serde_json::{Value, json};
use tokio_tungstenite::connect_async;
use tokio_tungstenite::tungstenite::Message;

use crate::access::support::{self, Key, STREAM, get, json_of, now};

/// Long enough to open a session and renew it on a busy machine.
const SHORT_SECONDS: u64 = 6;

async fn outlast(expiry: u64) {
    tokio::time::sleep(Duration::from_secs(expiry.saturating_sub(now()) + 2)).await;
}

async fn renews_a_whep_session(node: &Member, key: &Key) {
    let expiry = now() + SHORT_SECONDS;
    let short = key.sign(json!({ "play": [STREAM], "sub": "ann", "exp": expiry }));
    let open = async || {
        let answer = support::offer_to_play(node, &format!("token={short}")).await;
        answer.headers["location"].to_str().unwrap().to_owned()
    };
    let (renewed, refused) = (open().await, open().await);
    let send = async |session: &str, token: &str| {
        let body = json!({ "token": token }).to_string().into();
        node.client().send(Request::post(format!("{session}/token")), body).await.unwrap()
    };
    assert_eq!(send(&renewed, &key.viewer("ann")).await.status, 204);
    let by_header = Request::post(format!("{renewed}/token"))
        .header("authorization", format!("Bearer {}", key.viewer("ann")));
    assert_eq!(node.client().send(by_header, "".into()).await.unwrap().status, 204);
    assert_eq!(send(&refused, &Key::hs256().viewer("ann")).await.status, 401);
    assert_eq!(send(&refused, "").await.status, 401);
    let other = send(&refused, &key.viewer("bob")).await;
    assert_eq!(other.status, 403);
    assert!(json_of(&other)["detail"].as_str().unwrap().contains("another subject"));
    outlast(expiry).await;
    assert_eq!(get(node, &renewed).await.status, 204);
    assert_eq!(send(&refused, &key.viewer("ann")).await.status, 404);
}

async fn renews_a_rooms_socket(node: &Member, key: &Key) {
    let expiry = now() + SHORT_SECONDS;
    let token = |paddle: &str, rights: &[&str], expiry: u64| {
        let claims = json!({ "play": [STREAM], "sub": "ann", "paddle": paddle, "room": rights, "exp": expiry });
        key.sign(claims)
    };
    let url = format!("ws://{}/rooms/{STREAM}?token={}", node.http, token("7", &["read"], expiry));
    let (mut socket, _) = connect_async(url).await.unwrap();
    let mut ask = async |message: Value| {
        socket.send(Message::text(message.to_string())).await.unwrap();
        loop {
            let frame = tokio::time::timeout(TIMEOUT, socket.next()).await.unwrap();
            let frame = frame.unwrap().unwrap();
            assert!(!frame.is_close(), "{frame:?}");
            let answer: Value = frame.to_text().unwrap().parse().unwrap_or_default();
            if answer["kind"] == "receipt" {
                return answer;
            }
        }
    };
    let chat = |id| json!({ "kind": "chat", "id": id, "text": "my \"token\"" });
    let renewal = |token: Value| json!({ "kind": "token", "id": "t", "token": token });
    assert_eq!(ask(chat("a")).await["reason"], "not-allowed");
    for (token, reason) in [
        (json!(token("8", &["chat"], expiry + 3_600)), "not-allowed"),
        (json!(token("7", &["chat"], 1)), "token-invalid"),
        (json!(7), "invalid"),
    ] {
        assert_eq!(ask(renewal(token)).await["reason"], reason);
    }
    let receipt = ask(renewal(token("7", &["chat"], expiry + 3_600).into())).await;
    assert_eq!(receipt["rights"], json!(["read", "chat"]), "{receipt}");
    outlast(expiry).await;
    let receipt = ask(chat("b")).await;
    assert_eq!(receipt["accepted"], true, "{receipt}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_session_with_a_fresh_token_of_its_subject_outlasts_its_first() {
    let (mut nodes, key) = (support::nodes("renewal"), Key::hs256());
    support::start(&mut nodes, &key.config).await;
    support::add_relay(&mut nodes, 1, "").await;
    let (origin, relay) = (&nodes.members[0], &nodes.members[1]);
    let _publishing = support::publish(origin, &key).await;
    support::wait_for_playlist(relay, &key.viewer("first")).await;
    tokio::join!(
        renews_a_whep_session(origin, &key),
        renews_a_whep_session(relay, &key),
        renews_a_rooms_socket(origin, &key),
        renews_a_rooms_socket(relay, &key),
    );
}
