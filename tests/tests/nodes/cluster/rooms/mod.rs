//! Rooms on real nodes: an auction through the death of nodes, and what single clients can do.

mod auction;
mod backup;
mod clients;
mod full_disk;
mod history;
mod keeping;
pub(crate) mod socket;
mod storm;
mod wrong_clock;

use headwater_tests::cluster::Member;
use serde_json::Value;

const GUESTS: (&str, &str) = ("ROOMS__GUESTS", "sale/**");

/// Returns the status and the body.
pub(crate) async fn call(node: &Member, method: &str, path: &str, body: &Value) -> (u16, Value) {
    let body = if body.is_null() { String::new() } else { body.to_string() };
    let mut request = http::Request::builder()
        .method(method)
        .uri(path)
        .header("content-type", "application/json");
    if path.contains("token=") {
        // The node's own machine would need no token.
        request = request.header("x-forwarded-for", "203.0.113.9");
    }
    let response = node.client().send(request, body.into()).await.expect("a response");
    (response.status, serde_json::from_slice(&response.body).unwrap_or_default())
}

/// An operator's request, repeated while there is no leader.
pub(crate) async fn operate(node: &Member, method: &str, path: &str, body: &Value) -> Value {
    for _ in 0..20 {
        match call(node, method, &format!("/api/v1/rooms/{path}"), body).await {
            (200 | 204, answer) => return answer,
            (503, _) => tokio::time::sleep(std::time::Duration::from_millis(200)).await,
            refused => panic!("{method} {path}: {refused:?}"),
        }
    }
    panic!("{method} {path}: the cluster stays unavailable");
}

pub(crate) async fn log_of(node: &Member, room: &str) -> Vec<u8> {
    let response = node.client().get(&format!("/api/v1/rooms/{room}/-/log")).await.expect("a log");
    assert_eq!(response.status, 200);
    response.body.to_vec()
}
