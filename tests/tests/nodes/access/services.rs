//! The operator's services: the webhook that decides, a key set, and receivers of events.

use std::sync::Arc;

use aws_lc_rs::hmac;
use axum::Router;
use axum::routing::{get as on_get, post};
use base64::Engine as _;
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD};
use headwater_tests::cluster::member::{Member, until};
use http::{HeaderMap, StatusCode};
use parking_lot::Mutex;
use serde_json::{Value, json};

use crate::access::support::{self, Key, PLAYLIST, STREAM, get, json_of, metric};

/// Serves `router` until the test ends, and returns its URL.
async fn serve(router: Router) -> String {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(axum::serve(listener, router).into_future());
    url
}

#[tokio::test(flavor = "multi_thread")]
async fn the_webhook_decides_what_no_token_does() {
    let asked = Arc::new(Mutex::new(Vec::<Value>::new()));
    let record = Arc::clone(&asked);
    let decide = async move |axum::Json(question): axum::Json<Value>| {
        record.lock().push(question.clone());
        match question["token"].as_str().unwrap() {
            "paid" => (StatusCode::OK, r#"{"subject": "customer-7", "expires_in": 3600}"#),
            "nonsense" => (StatusCode::OK, r#"{"expires_in": "soon"}"#),
            "broken" => (StatusCode::BAD_GATEWAY, ""),
            "hang" => std::future::pending().await,
            _ => (StatusCode::FORBIDDEN, ""),
        }
    };
    let url = serve(Router::new().route("/url-secret", post(decide))).await;
    let (mut nodes, key) = (support::nodes("webhook"), Key::eddsa());
    let config =
        format!("[auth]\nwebhook = '{url}/url-secret'\nwebhook_cache = '5m'\n{}", key.config);
    support::start(&mut nodes, &config).await;
    let node = &nodes.members[0];
    let _publishing = support::publish(node, &key).await;
    assert!(asked.lock().is_empty(), "valid tokens are not sent to it");

    for _ in 0..3 {
        support::wait_for_playlist(node, "paid").await;
    }
    let question = asked.lock().pop().unwrap();
    let expected = json!({
        "user": "", "password": "", "token": "paid", "ip": "127.0.0.1", "action": "read",
        "path": STREAM, "protocol": "hls", "id": null, "query": "token=paid", "userAgent": "",
    });
    assert_eq!(question, expected);
    assert_eq!(support::offer_to_play(node, "token=paid").await.status, 201);
    assert!(get(node, "/api/v1/sessions").await.text().unwrap().contains("customer-7"));
    for (token, cause) in [
        ("unpaid", "does not allow"),
        ("nonsense", "wrong type"),
        ("broken", "status 502"),
        ("hang", "no answer within 2s"),
    ] {
        let response = get(node, &format!("{PLAYLIST}?token={token}")).await;
        assert!(
            response.status == 403
                && json_of(&response)["detail"].as_str().unwrap().contains(cause),
            "{response:?}"
        );
    }
    support::assert_hidden(node, &["url-secret"]).await;
}

fn jwk(key: &Key) -> Value {
    let der = BASE64_STANDARD.decode(key.config.lines().nth(2).unwrap()).unwrap();
    json!({ "kty": "OKP", "crv": "Ed25519", "x": BASE64_URL_SAFE_NO_PAD.encode(&der[der.len() - 32..]) })
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_set_is_fetched_again_for_an_unknown_key() {
    let (old, new) = (Key::eddsa(), Key::eddsa());
    let set = Arc::new(Mutex::new(json!({ "keys": [jwk(&old)] })));
    let served = Arc::clone(&set);
    let url =
        serve(Router::new().route("/", on_get(async move || served.lock().to_string()))).await;
    let mut nodes = support::nodes("jwks");
    support::start(&mut nodes, &format!("[auth]\njwks = ['{url}']")).await;
    let node = &nodes.members[0];
    let status = async |key: &Key| {
        get(node, &format!("/play/{STREAM}/-/status?jwt={}", key.viewer("a"))).await.status
    };
    until("the old key works", || async { status(&old).await == 200 }).await.unwrap();
    assert_eq!(status(&new).await, 401);
    *set.lock() = json!({ "keys": [jwk(&new)] });
    until("the new key works", || async { status(&new).await == 200 }).await.unwrap();
    *set.lock() = json!("nonsense");
    until("a fetch fails", || async {
        status(&old).await != 200
            && metric(node, "headwater_access_jwks_fetches_total{result=\"failed\"").await > 0.0
    })
    .await
    .unwrap();
    assert_eq!(status(&new).await, 200);
}

#[tokio::test(flavor = "multi_thread")]
async fn events_arrive_signed_and_in_order_beside_a_receiver_that_hangs() {
    let received = Arc::new(Mutex::new(Vec::<(String, String)>::new()));
    let record = Arc::clone(&received);
    let receive = async move |headers: HeaderMap, body: String| {
        let mut received = record.lock();
        received.push((headers["headwater-signature"].to_str().unwrap().to_owned(), body));
        if received.len() == 1 { StatusCode::SERVICE_UNAVAILABLE } else { StatusCode::NO_CONTENT }
    };
    let url = serve(
        Router::new().route("/", post(receive)).route("/hang", post(std::future::pending::<()>)),
    )
    .await;
    let (mut nodes, key) = (support::nodes("events"), Key::eddsa());
    let hooks = format!(
        "[[webhooks]]\nurl = '{url}/hang'\n[[webhooks]]\nurl = '{url}/'\nsecret = 'hook-secret'\n"
    );
    support::start(
        &mut nodes,
        &format!("{hooks}[ingest]\nreconnect_window = '0s'\n{}", key.config),
    )
    .await;
    let node = &nodes.members[0];
    drop(support::publish(node, &key).await);
    until("four events and a retry arrive", || async { received.lock().len() == 5 }).await.unwrap();

    let received = received.lock().clone();
    let mut names = Vec::new();
    for (signature, body) in &received[1..] {
        let (time, tag) = signature.strip_prefix("t=").unwrap().split_once(",v1=").unwrap();
        let expected = hmac::sign(
            &hmac::Key::new(hmac::HMAC_SHA256, b"hook-secret"),
            format!("{time}.{body}").as_bytes(),
        );
        assert_eq!(
            tag,
            expected.as_ref().iter().map(|byte| format!("{byte:02x}")).collect::<String>()
        );
        assert!(time.parse::<u64>().unwrap().abs_diff(support::now()) < 600, "Unix seconds");
        let event: Value = serde_json::from_str(body).unwrap();
        assert_eq!(event["stream"], STREAM);
        names.push(event["event"].as_str().unwrap().to_owned());
    }
    names.sort_by_key(|name| name.starts_with("session"));
    assert_eq!(names, ["stream.started", "stream.ended", "session.started", "session.ended"]);
    assert!(
        received[1..].iter().any(|(_, body)| *body == received[0].1),
        "the refused event is repeated"
    );
    support::assert_hidden(node, &["hook-secret"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_show_goes_on_through_its_origins_restart_and_ends_if_its_publisher_stays_away() {
    let events = Arc::new(Mutex::new(Vec::<String>::new()));
    let received = Arc::clone(&events);
    let take = async move |body: String| {
        let event: Value = serde_json::from_str(&body).unwrap();
        received.lock().push(format!("{} {}", event["event"], event["stream"]).replace('"', ""));
    };
    let url = serve(Router::new().fallback(take)).await;
    let (mut nodes, key) = (support::nodes("restart"), Key::eddsa());
    let config = format!(
        "[[webhooks]]\nurl = '{url}'\nevents = ['stream.started', 'stream.ended', 'recording.finished']\n\
         [[record]]\nstreams = '{STREAM}'\nto = '{}/recordings'\n{}",
        nodes.folder().display(),
        key.config
    );
    support::start(&mut nodes, &config).await;
    let node = &mut nodes.members[0];
    let has = async |event: &str| events.lock().iter().any(|known| known == event);
    let (clip, _encoder) = support::publish(node, &key).await;
    let leaver =
        node.rtmp_url(&format!("leaver?token={}", key.sign(json!({ "publish": ["leaver"] }))));
    let _leaver = clip.publish(&leaver).unwrap();
    let recording = async |node: &Member| {
        json_of(&get(node, &format!("/api/v1/streams/{STREAM}")).await)["recording"]["id"].clone()
    };
    until("both have started", || async {
        events.lock().len() == 2 && recording(node).await.is_string()
    })
    .await
    .unwrap();
    let before = recording(node).await;
    node.kill().await.unwrap();
    node.restart().await.unwrap();
    let _again = support::publish(node, &key).await;
    until("the other show ends", || has("stream.ended leaver")).await.unwrap();
    assert!(
        !has(&format!("stream.ended {STREAM}")).await
            && !has(&format!("recording.finished {STREAM}")).await
    );
    assert_eq!(recording(node).await, before);
}
