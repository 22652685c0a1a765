use std::net::SocketAddr;
use std::time::Duration;

use axum::body::{Body, to_bytes};
use headwater_access::Access;
use http::Request;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tower::ServiceExt as _;

use super::*;
use crate::Peer;

const LIMIT: Parameter<u32> = Parameter::new("limit", "At most so many");
const OWN: &str = "127.0.0.1:1";

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Terms {
    /// In cents.
    start: Option<u64>,
}

#[derive(Serialize, JsonSchema)]
struct Lot {
    room: String,
    lot: String,
    start: Option<u64>,
}

async fn put_lot(_: Arc<()>, call: Call<Terms>) -> Result<Created<Lot>, Problem> {
    let start = call.body().await?.start;
    Ok(Created(Lot { room: call.stream()?.to_string(), lot: call.name("lot")?, start }))
}

async fn close_lot(_: Arc<()>, call: Call) -> Result<Json<String>, Problem> {
    call.name("lot").map(Json)
}

async fn count(_: Arc<()>, call: Call) -> Result<Option<Json<u32>>, Problem> {
    Ok(call.query(&LIMIT)?.map(Json))
}

async fn send(peer: &str, method: &str, path: &str, body: &str) -> (u16, String, Value) {
    let mut api = Api::default();
    let mut scope = api.with(Arc::new(()));
    scope.add((Method::GET, "/rooms/{stream}"), "count", "Counts", count).parameter(&LIMIT);
    scope.add((Method::PUT, "/rooms/{stream}/-/lots/{lot}"), "putLot", "Puts", put_lot);
    scope.add((Method::POST, "/rooms/{stream}/-/lots/{lot}/close"), "close", "Closes", close_lot);
    let router = api.into_router(&Access::new(false), Duration::from_secs(5));
    let request = Request::builder().method(method).uri(path).header("host", "localhost");
    let request = request.header("content-type", "application/json");
    let request = request.extension(Peer(peer.parse::<SocketAddr>().unwrap()));
    let response =
        router.oneshot(request.body(Body::from(body.to_owned())).unwrap()).await.unwrap();
    let allowed = response.headers().get("allow").map_or("", |value| value.to_str().unwrap());
    let (status, allowed) = (response.status().as_u16(), allowed.to_owned());
    let body = to_bytes(response.into_body(), usize::MAX).await.unwrap();
    (status, allowed, serde_json::from_slice(&body).unwrap_or_default())
}

#[tokio::test]
async fn names_may_have_slashes_whether_or_not_a_client_escapes_them() {
    for path in
        ["/rooms/a/b/-/lots/7/x", "/rooms/a%2Fb/-/lots/7%2Fx", "/rooms/a%2Fb%2F-%2Flots%2F7%2Fx"]
    {
        let (status, _, lot) = send(OWN, "PUT", path, r#"{"start":5}"#).await;
        assert_eq!((status, lot), (201, json!({ "room": "a/b", "lot": "7/x", "start": 5 })));
    }
    assert_eq!(send(OWN, "POST", "/rooms/a/-/lots/7/x/close", "").await.2, "7/x");
}

#[tokio::test]
async fn a_handler_runs_only_for_a_caller_with_the_right() {
    for (method, path) in [("GET", "/rooms/a"), ("HEAD", "/rooms/a"), ("PUT", "/rooms/a/-/lots/1")]
    {
        assert_eq!(send("203.0.113.7:1", method, path, "{}").await.0, 401, "{method}");
    }
}

#[tokio::test]
async fn a_wrong_path_method_query_or_body_is_explained() {
    let (status, _, problem) = send(OWN, "GET", "/rooms/a/-/lot/1", "").await;
    assert_eq!(status, 404);
    assert!(problem["detail"].as_str().unwrap().contains("lots/{lot}/close"), "{problem}");
    let (status, allowed, _) = send(OWN, "POST", "/rooms/a", "").await;
    assert_eq!((status, &*allowed), (405, "GET,HEAD"));
    assert_eq!(send(OWN, "OPTIONS", "/rooms/a", "").await.0, 204);
    for (method, path, body, kind) in [
        ("GET", "/rooms/a?limit=x", "", "invalid-query"),
        ("PUT", "/rooms/a/-/lots/1", r#"{"other":1}"#, "invalid-request"),
        ("POST", "/rooms/a/-/lots/%ff/close", "", "invalid-request"),
        ("PUT", "/rooms/%ff/-/lots/1", "{}", "invalid-stream-name"),
    ] {
        let (status, _, problem) = send(OWN, method, path, body).await;
        assert_eq!((status, &problem["type"]), (400, &json!(kind)), "{path}");
    }
}

#[tokio::test]
async fn a_wrong_body_is_told_the_member_at_fault_and_no_name_of_a_rust_type() {
    for (body, expected) in [
        (r#"{"start":"5"}"#, "start: invalid type"),
        ("5", "expected an object"),
        ("", "expected an object"),
        ("{} {}", "trailing characters"),
    ] {
        let (status, _, problem) = send(OWN, "PUT", "/rooms/a/-/lots/1", body).await;
        let detail = problem["detail"].as_str().unwrap();
        assert!(
            status == 400 && detail.contains(expected) && !detail.contains("Terms"),
            "{detail}"
        );
    }
}

#[tokio::test]
async fn the_document_follows_the_types_of_the_handlers() {
    let (_, _, document) = send("203.0.113.7:1", "GET", document::PATH, "").await;
    let put = &document["paths"]["/rooms/{stream}/-/lots/{lot}"]["put"];
    assert_eq!(
        (&put["operationId"], &put["parameters"][1]["name"]),
        (&json!("putLot"), &json!("lot"))
    );
    let terms = &put["requestBody"]["content"]["application/json"]["schema"];
    assert_eq!(
        (&terms["required"], &terms["properties"]["start"]["description"]),
        (&Value::Null, &json!("In cents."))
    );
    let answer = &put["responses"]["201"]["content"]["application/json"]["schema"];
    assert_eq!(answer["$ref"], "#/components/schemas/Lot");
    assert_eq!(
        document["components"]["schemas"]["Lot"]["required"],
        json!(["room", "lot", "start"])
    );
    assert_eq!(put["tags"], json!(["rooms"]));
    assert!(put["responses"]["415"]["description"].as_str().unwrap().contains("application/json"));
    let get = &document["paths"]["/rooms/{stream}"]["get"];
    assert_eq!(get["parameters"][1]["in"], "query");
    assert!(get["responses"]["200"].is_object() && get["responses"]["204"].is_object());
}
