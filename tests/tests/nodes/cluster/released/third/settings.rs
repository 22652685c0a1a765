//! Stored settings and their secrets, the cluster's tokens, and the audit log.

use aws_lc_rs::hmac;
use bytes::Bytes;
use headwater_tests::cluster::Member;
use headwater_tests::program::Program;
use serde_json::{Value, json};

use super::expected::{EXPECTED, assert_includes, list, members_of, text};
use super::listener::{Listener, Request};
use crate::cluster::kept::token;
use crate::cluster::released::data::hex;
use crate::cluster::rooms::call;

const WEBHOOK_SECRET: &[u8] = b"a-made-up-webhook-secret";

fn released_token(name: &str) -> &'static str {
    text(&EXPECTED["tokens"][name])
}

/// Calls the API from another machine, with the released token that has `admin`.
async fn as_admin(node: &Member, method: &str, resource: &str, body: &Value) -> Value {
    let joint = if resource.contains('?') { '&' } else { '?' };
    let path = format!("/api/v1/{resource}{joint}token={}", released_token("admin"));
    let (status, answer) = call(node, method, &path, body).await;
    assert_eq!(status, 200, "{method} {resource}: {answer}");
    answer
}

pub(super) async fn check_entries(node: &Member) {
    for (section, entries) in members_of(&EXPECTED["settings"]) {
        let answer = as_admin(node, "GET", &format!("settings/{section}"), &Value::Null).await;
        assert_includes(&answer["entries"], entries);
    }
}

/// The log begins with the first `count` released entries.
pub(super) async fn check_audit_log(node: &Member, count: usize) {
    let answer = as_admin(node, "GET", "audit?limit=1000", &Value::Null).await;
    assert_eq!(answer["unreadable"], json!([]));
    let oldest: Value = list(&answer["entries"]).iter().rev().take(count).cloned().collect();
    assert_includes(&oldest, &list(&EXPECTED["audit"])[..count].into());
}

/// Who may play the recording of `match/main` from another machine.
pub(super) async fn check_tokens_and_users(node: &Member) {
    let playlist = text(&EXPECTED["recordings"]["match/main"]["listed"]["playlist"]);
    let with_released = |name| format!("token={}", released_token(name));
    for (credentials, status) in [
        (with_released("viewer"), 200),
        (with_released("of the earlier key"), 401),
        (with_released("revoked"), 401),
        (with_released("revoked later"), 401),
        (format!("token={}", token(json!({}))), 200),
        ("user=studio&pass=a-made-up-password".to_owned(), 200),
        ("user=editor&pass=another-made-up-password".to_owned(), 200),
        ("user=editor&pass=a-made-up-password".to_owned(), 401),
        (String::new(), 401),
    ] {
        let request = http::Request::get(format!("{playlist}?{credentials}"));
        let request = request.header("x-forwarded-for", "203.0.113.9");
        let response = node.client().send(request, Bytes::new()).await.expect("a response");
        assert_eq!(response.status, status, "{credentials}");
    }
}

/// The two events that the webhook had not taken arrive, signed.
pub(super) async fn check_waiting_events(listener: &Listener) {
    let is_event = |request: &Request, name: &str, stream: &str| {
        let event: Value = serde_json::from_slice(&request.body).unwrap_or_default();
        request.path == "/hook" && event["event"] == name && event["stream"] == stream
    };
    let is_closed = |request: &Request| is_event(request, "lot.closed", "auction/spring");
    let closed = listener.wait_for("lot.closed", is_closed).await;
    let event: Value = serde_json::from_slice(&closed.body).expect("JSON");
    assert_includes(&event["lot"], &json!({ "seq": 53, "lot": "5", "outcome": "sold" }));
    assert_signed(&closed);
    let is_finished = |request: &Request| is_event(request, "recording.finished", "paid/film");
    assert_signed(&listener.wait_for("recording.finished", is_finished).await);
}

#[track_caller]
fn assert_signed(request: &Request) {
    let header = request.header("headwater-signature");
    let fields = header.strip_prefix("t=").and_then(|fields| fields.split_once(",v1="));
    let (time, signature) = fields.expect("t=UNIX,v1=HEX");
    let key = hmac::Key::new(hmac::HMAC_SHA256, WEBHOOK_SECRET);
    let signed = [time.as_bytes(), b".", &request.body].concat();
    assert_eq!(signature, hex(hmac::sign(&key, &signed).as_ref()));
}

/// The pull and the push use the URLs and tokens that the API hides.
pub(super) async fn check_remotes_secrets(origin: &Member, listener: &Listener) {
    as_admin(origin, "PATCH", "settings/pull/gate", &json!({ "enabled": true })).await;
    let is_pull = |request: &Request| request.path == "/gate?key=made-up-key";
    let pull = listener.wait_for("the pull", is_pull).await;
    assert_eq!(pull.header("authorization"), "Bearer made-up-camera-token");

    let options = "-v error -re -f lavfi -i testsrc=size=160x90 -t 60 -pix_fmt yuv420p \
                   -c:v libx264 -preset ultrafast -g 10 -f flv";
    let url = format!("{}?token={}", origin.rtmp_url("out/one"), token(json!({})));
    let arguments = options.split_whitespace().chain([&*url]);
    let _publisher = Program::start("ffmpeg", arguments).expect("ffmpeg");
    let is_push = |request: &Request| request.path == "/in/made-up-stream-key";
    let push = listener.wait_for("the push", is_push).await;
    assert_eq!(push.header("authorization"), "Bearer made-up-target-token");
}
